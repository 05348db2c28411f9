//! The component that appends a leader's entries about callers to the log (09 §19.4 O 2, O 6).

use taranis_runtime::{clock::Now, sbe::Message};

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
    module::{
        component::{Component, Due, needs},
        error::ModuleError,
        events::Event,
        sessions::{
            LogPublisher, SessionState, Sessions, Time,
            limits::{Limited, Places},
            open::check::SLICE,
        },
    },
};

needs! {
    struct CallerBindingNeeds;
    mut: leader_log, sessions;
    ref: context, own, services, log, now, control, election;
}

/// The component that binds sessions to callers, and forgets callers.
#[derive(Debug, Default)]
pub(crate) struct CallerBinding {
    replies: Replies,
    departures: Departures,
    /// The buffer in which entries are encoded.
    encoded: Vec<u8>,
    /// The log position after this leader's last entry about callers, until another entry follows.
    last_entry_end: Option<i64>,
}

impl Component for CallerBinding {
    type Needs<'a> = CallerBindingNeeds<'a>;

    #[inline]
    fn due(&self, needs: &CallerBindingNeeds<'_>) -> Due {
        if self.replies.has_unsent() {
            Due::Pending
        } else if needs.sessions.callers.table.is_empty() {
            Due::Idle
        } else {
            Due::Periodic
        }
    }

    #[inline]
    fn has_input(&mut self, needs: &mut CallerBindingNeeds<'_>, _: Now) -> bool {
        self.replies.has_committed(needs.sessions.open.committed()) || self.can_append(needs)
    }

    #[inline]
    fn is_urgent(&mut self, needs: &mut CallerBindingNeeds<'_>, now: Now) -> bool {
        self.has_input(needs, now)
    }

    fn poll(&mut self, needs: &mut CallerBindingNeeds<'_>) -> Result<usize, ModuleError> {
        let time = needs.log.time(*needs.now);
        let Sessions { callers, open, .. } = &mut *needs.sessions;
        if !callers.table.is_empty() {
            let (leads, timeout_ns) = (needs.election.leads(), needs.context.caller_timeout.0);
            self.departures
                .poll(callers, open, leads, time.mono_ns, timeout_ns);
        }
        let mut work = 0;
        if self.can_append(needs)
            && let Some(log) = needs.leader_log.publisher_mut()
        {
            let supports_packs = needs.services.reports().supported().packs;
            work += self.append(needs.sessions, log, time, supports_packs);
        }
        let services_position = || needs.services.slowest_position(needs.log);
        Ok(work + self.replies.send(&needs.sessions.open, services_position))
    }

    /// Clients bind again in the next term, and a caller that was not forgotten times out.
    fn on_election(&mut self, log_position: i64, needs: &mut CallerBindingNeeds<'_>) {
        let callers = &mut needs.sessions.callers;
        callers.table.roll_back(log_position);
        callers.binds.clear();
        callers.gone.clear();
        callers.receipts.clear();
        callers.wants_packing = false;
        (self.replies, self.last_entry_end) = (Replies::default(), None);
    }

    fn on_event(
        &mut self,
        event: &Event<'_>,
        needs: &mut CallerBindingNeeds<'_>,
    ) -> Result<(), ModuleError> {
        if matches!(event, Event::Elected { leader, .. } if *leader == needs.own.id) {
            needs.sessions.callers.table.lead();
        }
        Ok(())
    }
}

impl CallerBinding {
    /// Returns whether something waits to be appended, and the log has room.
    #[inline]
    fn can_append(&self, needs: &CallerBindingNeeds<'_>) -> bool {
        let callers = &needs.sessions.callers;
        let is_empty =
            callers.binds.is_empty() && callers.gone.is_empty() && callers.receipts.is_empty();
        if is_empty && self.last_entry_end.is_none() {
            return false;
        }

        needs.election.leads() && needs.control.is_active() && needs.leader_log.has_room()
    }

    /// Handles the next slice of the queued requests, and returns the work count.
    fn append(
        &mut self,
        sessions: &mut Sessions,
        log: &mut LogPublisher,
        time: Time,
        supports_packs: bool,
    ) -> usize {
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
        let has_room = Places(sessions, Limited::Callers).has_room(&session.response);
        let (callers, ids) = (&sessions.callers, &mut sessions.ids);
        let mut half = || ids.draw_token().unwrap_or_default();
        let settings = sessions.messenger.settings();
        let (principal, has_others) = (&session.encoded_principal, settings.service_count > 1);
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
    let reason = match session.state {
        SessionState::Open => CloseReason::ClientAction,
        SessionState::Closing(reason) => reason,
    };
    sessions.upkeep.close(session, reason);
    let (open, messenger) = (&mut sessions.open, &mut sessions.messenger);
    sessions.upkeep.append_close(id, open, messenger, log, time)
}
