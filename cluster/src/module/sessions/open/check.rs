//! The leader's upkeep of open sessions: timing them out, closing them, and sending events to their
//! clients (09 §6.3, §6.4).
//!
//! It never scans the session table. A session that only sends messages or keep-alives is visited
//! once per session timeout.

use std::{
    cmp::Reverse,
    collections::{BinaryHeap, VecDeque},
};

use super::OpenSessions;
use crate::{
    consensus::codecs::{CloseReason, EventCode, egress::NewLeaderEvent},
    module::sessions::{
        egress::Progress,
        log_publisher::LogPublisher,
        messenger::Messenger,
        pending::is_over,
        session::{ClusterSession, SessionState, UnsentEvents},
        table::Time,
        transfer::Handover,
    },
};

/// The maximum number of entries of one list that a duty cycle visits.
pub(crate) const SLICE: usize = 128;
/// An image counts as held back for this part of the session timeout after a message has been left in it.
const HOLD_DIVISOR: i64 = 8;

/// The sessions that need the leader's attention. The lists are empty on a follower, and may name
/// sessions that are gone.
#[derive(Debug, Default)]
pub(crate) struct Upkeep {
    is_leading: bool,
    /// Each session's id, ordered by a time at or before its last message.
    silent_since: BinaryHeap<Reverse<(i64, i64)>>,
    /// The sessions whose close event has yet to be appended.
    closing: VecDeque<i64>,
    /// The sessions with unsent events.
    untold: VecDeque<i64>,
    /// The number of entries of `untold` that the current pass has yet to visit.
    untold_left: usize,
    /// Whether the last check left timeouts or closes that did not fit into its slices.
    is_behind: bool,
    /// Until when some image counts as held back.
    held_until_ns: Option<i64>,
    timed_out: i64,
}

impl Upkeep {
    /// Returns the number of clients that have timed out.
    pub(crate) const fn timed_out(&self) -> i64 {
        self.timed_out
    }

    pub(crate) const fn count_timeout(&mut self) {
        self.timed_out += 1;
    }

    pub(crate) const fn is_behind(&self) -> bool {
        self.is_behind || self.untold_left > 0
    }

    /// Begins a pass in which `send_events` visits each session with unsent events once.
    pub(crate) fn begin_pass(&mut self) {
        self.untold_left = self.untold.len();
    }

    /// Returns whether a close event has yet to be appended.
    #[inline]
    pub(crate) fn has_closing(&self) -> bool {
        !self.closing.is_empty()
    }

    /// Returns whether a close or an event is waiting to be sent.
    pub(crate) fn has_pending(&self) -> bool {
        self.has_closing() || !self.untold.is_empty()
    }

    /// Starts watching all sessions, because this member has become the leader.
    pub(crate) fn lead(&mut self, open: &OpenSessions) {
        self.stop();
        self.is_leading = true;
        open.iter().for_each(|session| self.watch(session));
    }

    /// Forgets all sessions, because this member does not lead.
    pub(crate) fn stop(&mut self) {
        *self = Self {
            timed_out: self.timed_out,
            ..Self::default()
        };
    }

    /// Starts watching a new session if this member leads.
    pub(crate) fn watch(&mut self, session: &ClusterSession) {
        if !self.is_leading {
            return;
        }
        if !session.is_open() {
            return self.closing.push_back(session.id());
        }
        self.silent_since
            .push(Reverse((session.heard_ns(), session.id())));
        if session.unsent() != UnsentEvents::default() {
            self.untold.push_back(session.id());
        }
    }

    /// Tells the client of an open session once more that the session is open.
    pub(crate) fn confirm_again(&mut self, session: &mut ClusterSession) {
        if session.unsent() == UnsentEvents::default() {
            self.untold.push_back(session.id());
        }
        session.confirm_again();
    }

    /// Marks a session as closing. A leader appends its close event in a later check at the latest.
    pub(crate) fn close(&mut self, session: &mut ClusterSession, reason: CloseReason) {
        if self.is_leading && session.is_open() {
            self.closing.push_back(session.id());
        }
        session.close(reason);
    }

    /// Notes that a message of session `id` stays in its image, and with it the keep-alives of all sessions
    /// that share the image (09 §19.4 L 5). The hold extends their timeouts. If it restarted them, occasional
    /// short holds would keep dead sessions open.
    #[cold]
    pub(crate) fn on_held(
        &mut self,
        id: i64,
        open: &mut OpenSessions,
        now_ns: i64,
        timeout_ns: i64,
    ) {
        let hold_ns = timeout_ns / HOLD_DIVISOR;
        self.held_until_ns = Some(now_ns.saturating_add(hold_ns));

        let sender = open
            .get(id)
            .filter(|it| it.since_held_ns(now_ns) >= hold_ns / 2);
        let Some(image) = sender.and_then(ClusterSession::ingress_image) else {
            return;
        };
        open.for_each_of_image(image, |session| {
            // The sender's own silence counts if it is the cause. Otherwise the caller has heard it.
            if session.id() != id {
                session.extend_timeout(session.since_held_ns(now_ns).min(hold_ns), now_ns);
            }
            session.on_held(now_ns);
        });
    }

    /// Closes the next slice of the sessions that have timed out or are closing. Returns how many.
    pub(crate) fn check(
        &mut self,
        open: &mut OpenSessions,
        messenger: &mut Messenger,
        log: &mut LogPublisher,
        time: Time,
    ) -> usize {
        let timeout_ns = messenger.settings().session_timeout.0;
        self.is_behind = self.time_out(open, time.mono_ns, timeout_ns);
        let mut closed = 0;
        for _ in 0..SLICE {
            let Some(&id) = self.closing.front() else {
                return closed;
            };
            if open.get(id).is_some_and(|session| !session.is_open()) {
                if !self.append_close(id, open, messenger, log, time) {
                    return closed;
                }
                closed += 1;
            }
            self.closing.pop_front();
        }
        self.is_behind |= !self.closing.is_empty();
        closed
    }

    /// Visits the next slice of the sessions that may have timed out. Returns whether the slice was
    /// full.
    fn time_out(&mut self, open: &mut OpenSessions, now_ns: i64, timeout_ns: i64) -> bool {
        let is_held = self.held_until_ns.is_some_and(|until_ns| now_ns < until_ns);
        let is_silent = |since_ns| is_over(Some(since_ns), now_ns, timeout_ns);
        for _ in 0..SLICE {
            let next = self.silent_since.peek().map(|next| next.0);
            let Some((_, id)) = next.filter(|(since_ns, _)| is_silent(*since_ns)) else {
                return false;
            };
            self.silent_since.pop();
            match open.get_mut(id).filter(|session| session.is_open()) {
                // After an election, its first message may wait in any image.
                Some(session) if session.is_claimable() && is_held => {
                    session.on_heard(now_ns);
                    self.silent_since.push(Reverse((now_ns, id)));
                }
                Some(session) if is_silent(session.heard_ns()) => {
                    self.close(session, CloseReason::Timeout);
                }
                Some(session) => self.silent_since.push(Reverse((session.heard_ns(), id))),
                None => {}
            }
        }
        true
    }

    /// Appends a closing session's close event and removes the session. If the append fails,
    /// returns `false`; the session stays closing and the next check retries.
    pub(crate) fn append_close(
        &mut self,
        id: i64,
        open: &mut OpenSessions,
        messenger: &mut Messenger,
        log: &mut LogPublisher,
        time: Time,
    ) -> bool {
        let Some(session) = open.get(id) else {
            return false;
        };
        let SessionState::Closing(reason) = session.state() else {
            return false;
        };
        let position = match log.append_session_close(id, time.timestamp, reason) {
            Ok(position) => position,
            Err(not_appended) => {
                messenger.report_lasting(not_appended);
                return false;
            }
        };
        let detail = match reason {
            CloseReason::ClientAction => "CLIENT_ACTION",
            CloseReason::ServiceAction => "SERVICE_ACTION",
            CloseReason::Timeout => "TIMEOUT",
        };
        if reason == CloseReason::Timeout {
            self.count_timeout();
        }
        messenger.send_event(
            session.egress(),
            id,
            session.correlation_id(),
            EventCode::Closed,
            detail,
        );
        open.on_close_appended(id, position);
        true
    }

    /// Sends the pending events of the next slice of the pass, and returns how many. Nothing is
    /// sent until the open event is committed, or a client could wait for a new leader that does
    /// not know its session.
    pub(crate) fn send_events(
        &mut self,
        open: &mut OpenSessions,
        messenger: &mut Messenger,
        handover: &Handover,
    ) -> usize {
        let committed = open.committed();
        let mut sent = 0;
        let slice = self.untold_left.min(SLICE);
        self.untold_left -= slice;
        for _ in 0..slice {
            let session = self.untold.pop_front().and_then(|id| open.get_mut(id));
            let Some(session) = session.filter(|session| session.is_open()) else {
                continue;
            };
            if session.opened_log_position() <= committed {
                // There are up to two: the open event, then the new-leader event.
                let twice = (0..2).filter(|_| send_next_event(session, messenger, handover));
                sent += twice.count();
            }
            if session.unsent() != UnsentEvents::default() {
                self.untold.push_back(session.id());
            }
        }
        sent
    }
}

/// Sends the next pending event of a session, and returns whether one was sent.
fn send_next_event(
    session: &mut ClusterSession,
    messenger: &mut Messenger,
    handover: &Handover,
) -> bool {
    let id = session.id();
    if session.unsent() == UnsentEvents::default()
        || session.poll_egress(messenger) != Progress::Connected
    {
        return false;
    }
    if session.unsent().open {
        let is_sent = messenger.send_event(
            session.egress(),
            id,
            session.correlation_id(),
            EventCode::Ok,
            "",
        );
        if is_sent {
            session.on_open_sent();
        }
        return is_sent;
    }
    handover.confirm_invitation(session, messenger);
    let (leadership_term_id, settings) = (messenger.leadership_term_id(), messenger.settings());
    let is_sent = session.send_token(messenger)
        && messenger.send_named(
            session.egress(),
            &NewLeaderEvent {
                leadership_term_id,
                cluster_session_id: id,
                leader_member_id: settings.member_id,
                ingress_endpoints: messenger.ingress_endpoints(),
            },
        );
    if is_sent {
        session.on_new_leader_sent();
    }
    is_sent
}
