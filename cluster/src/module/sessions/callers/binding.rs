//! Appends a leader's entries about callers to the log (09 §19.4 O 2, O 6).

use taranis_runtime::{readiness::Due, sbe::Message};

use super::{
    departures::Departures,
    replies::{Replies, Wait},
};
use crate::{
    consensus::{
        codecs::{
            CloseReason, ClusterAction, SessionMessageHeader,
            callers::{Bind, BindCode, Bound, CallerGone, CallerId},
        },
        exactly_once::Change,
        rules::Rules,
    },
    module::sessions::{
        LogPublisher, SessionState, Sessions, Time,
        access::CallerAccess,
        limits::{Limited, Places},
        open::check::SLICE,
    },
};

/// Binds sessions to callers, and forgets callers.
#[derive(Debug, Default)]
pub(crate) struct Binder {
    replies: Replies,
    departures: Departures,
    /// The buffer in which entries are encoded.
    encoded: Vec<u8>,
    /// The log position after this leader's last entry about callers, until another entry follows.
    last_entry_end: Option<i64>,
}

impl Binder {
    #[inline]
    pub(crate) fn due(&self, sessions: &Sessions) -> Due {
        if self.replies.has_unsent() {
            Due::Pending
        } else if sessions.callers.table.is_empty() {
            Due::Idle
        } else {
            Due::Periodic
        }
    }

    /// Returns whether the entry that a response waits for is committed.
    #[inline]
    pub(crate) fn has_committed_reply(&self, sessions: &Sessions) -> bool {
        self.replies.has_committed(sessions.open.committed())
    }

    /// Returns whether something waits to be appended.
    #[inline]
    pub(crate) fn has_entries(&self, sessions: &Sessions) -> bool {
        let callers = &sessions.callers;
        let is_empty =
            callers.binds.is_empty() && callers.gone.is_empty() && callers.receipts.is_empty();
        !is_empty || self.last_entry_end.is_some()
    }

    /// Notes which callers have no session. A leader queues those that have timed out.
    pub(crate) fn watch_departures(
        &mut self,
        access: &mut CallerAccess<'_>,
        leads: bool,
        now_ns: i64,
        timeout_ns: i64,
    ) {
        let Sessions { callers, open, .. } = &mut *access.0;
        if !callers.table.is_empty() {
            self.departures
                .poll(callers, open, leads, now_ns, timeout_ns);
        }
    }

    /// See [`Replies::send`].
    pub(crate) fn send_replies(
        &mut self,
        sessions: &Sessions,
        services_position: impl Fn() -> Option<i64>,
    ) -> usize {
        self.replies.send(&sessions.open, services_position)
    }

    /// Rolls the callers back to `log_position`, and drops all requests. Clients bind again in the next
    /// term, and a caller that was not forgotten times out.
    pub(crate) fn on_election(&mut self, access: &mut CallerAccess<'_>, log_position: i64) {
        let callers = &mut access.0.callers;
        callers.table.roll_back(log_position);
        callers.binds.clear();
        callers.gone.clear();
        callers.receipts.clear();
        callers.wants_packing = false;
        (self.replies, self.last_entry_end) = (Replies::default(), None);
    }

    /// Notes that this member has become the leader.
    pub(crate) fn lead(access: &mut CallerAccess<'_>) {
        access.0.callers.table.lead();
    }

    /// Handles the next slice of the queued requests, and returns the work count.
    pub(crate) fn append(
        &mut self,
        access: &mut CallerAccess<'_>,
        log: &mut LogPublisher,
        time: Time,
        supports_packs: bool,
    ) -> usize {
        let sessions = &mut *access.0;
        let mut work = 0;
        while work < SLICE
            && let Some((session, &bind)) = sessions.callers.binds.first()
            && self.bind(&bind, sessions, log, time, supports_packs)
        {
            sessions.callers.binds.remove(session);
            work += 1;
        }
        while work < SLICE
            && let Some(&session) = sessions.callers.gone.front()
            && self.forget(session, sessions, log)
        {
            sessions.callers.gone.pop_front();
            work += 1;
        }
        while work < SLICE
            && let Some((session, &receipt)) = sessions.callers.receipts.first()
            && self.append_entry(&receipt, None, sessions, log).is_some()
        {
            sessions.callers.receipts.remove(session);
            work += 1;
        }
        work + usize::from(self.end_with_known_entry(sessions, log, time))
    }

    /// Carries out or refuses a `Bind`. Returns `false` if the log has no room for that.
    fn bind(
        &mut self,
        bind: &Bind,
        sessions: &mut Sessions,
        log: &mut LogPublisher,
        time: Time,
        supports_packs: bool,
    ) -> bool {
        let session = sessions.open.get(bind.cluster_session_id);
        let Some(session) = session.filter(|it| it.is_open() && !self.replies.is_answering(bind))
        else {
            return true;
        };
        let has_room = Places(sessions, Limited::Callers).has_room(session.response());
        let (callers, ids) = (&sessions.callers, &mut sessions.ids);
        let mut half = || ids.draw_token().unwrap_or_default();
        let settings = sessions.messenger.settings();
        let (principal, has_others) = (session.encoded_principal(), settings.service_count > 1);
        let judged = match settings.rules {
            Rules::Strict => callers
                .table
                .judge(bind, principal, has_room, || CallerId(half(), half())),
            Rules::Mixed | Rules::Aeron => Err(BindCode::NotStrict),
        };
        let grant = match judged {
            Ok(grant) => grant,
            Err(code) => {
                if code == BindCode::TooManyCallers {
                    sessions.refused_for = Some(Limited::Callers);
                }
                self.replies.refuse(Bound::refusing(bind, code));
                return true;
            }
        };
        if grant
            .former_session
            .is_some_and(|former| !close(former, sessions, log, time))
        {
            return false;
        }
        let entry = grant.entry(bind);
        let Some(end) = self.append_entry(&entry, Some(Change::bound(&entry)), sessions, log)
        else {
            return false;
        };
        let longest = log.publication().max_message_length();
        let longest = longest.saturating_sub(SessionMessageHeader::LENGTH);
        let bound = Bound::confirming(&entry, longest, supports_packs);
        sessions.callers.wants_packing |= entry.keeps_outcomes();
        let wait = match entry.has_wanted() {
            true => Wait::BeforeEnd,
            false if has_others && entry.wanted == i64::MAX => Wait::BeforeBound,
            false => Wait::None,
        };
        self.replies.confirm(bound, end, wait);
        true
    }

    /// Forgets the caller of a session, unless it has moved on to another one. Returns `false` if
    /// the log has no room for that.
    fn forget(&mut self, session: i64, sessions: &mut Sessions, log: &mut LogPublisher) -> bool {
        let caller = sessions.callers.table.caller_of(session);
        caller.is_none_or(|caller| {
            let (entry, change) = (CallerGone { caller }, Change::Gone(caller));
            self.append_entry(&entry, Some(change), sessions, log)
                .is_some()
        })
    }

    fn append_entry(
        &mut self,
        entry: &impl Message,
        change: Option<Change>,
        sessions: &mut Sessions,
        log: &mut LogPublisher,
    ) -> Option<i64> {
        let start = log.position();
        self.encoded.resize(entry.encoded_len(), 0);
        (entry.encode(&mut self.encoded)).expect("the buffer has the entry's length");
        let appended = log.offer(&[&self.encoded]);
        let end = (appended.map_err(|refused| sessions.messenger.report_lasting(refused))).ok()?;
        if let Some(change) = change {
            sessions.callers.table.on_appended(start..end, change);
        }
        self.last_entry_end = Some(end);
        Some(end)
    }

    /// Appends a `RESUME` action, which changes nothing in an active cluster, if the log ends with
    /// an entry about callers. A service's log position advances only with entries that Aeron
    /// defines, so it would otherwise never reach the position at which it is told to terminate.
    fn end_with_known_entry(
        &mut self,
        sessions: &mut Sessions,
        log: &mut LogPublisher,
        time: Time,
    ) -> bool {
        let Some(end) = self.last_entry_end else {
            return false;
        };
        if log.position() == end
            && let Err(refused) =
                log.append_cluster_action(time.timestamp, ClusterAction::Resume, 0)
        {
            sessions.messenger.report_lasting(refused);
            return false;
        }
        self.last_entry_end = None;
        true
    }
}

/// Closes a caller's former session, whose messages are dropped from now on. Returns whether its
/// close event is in the log.
fn close(id: i64, sessions: &mut Sessions, log: &mut LogPublisher, time: Time) -> bool {
    let Some(session) = sessions.open.get_mut(id) else {
        return true;
    };
    let reason = match session.state() {
        SessionState::Open => CloseReason::ClientAction,
        SessionState::Closing(reason) => reason,
    };
    sessions.upkeep.close(session, reason);
    let (open, messenger) = (&mut sessions.open, &mut sessions.messenger);
    sessions.upkeep.append_close(id, open, messenger, log, time)
}
