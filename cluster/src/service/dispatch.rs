//! Dispatch of log events to a service (09 §14.4). Each event first updates the service's position
//! in the log and then invokes the matching callback.

use taranis_runtime::{
    invoker::{SlowEntry, SlowKind},
    sbe::{Decode as _, Malformed},
};
use taranis_transport::log::Action;

use super::{
    cluster::PeerRunner,
    clustered_service::ClusteredService,
    error::ContainerError,
    repeats,
    safeguards::Safeguards,
    session::ClientSession,
    snapshot::Snapshots,
    state::{CallbackFailure, ServiceState, rejection::Rejection},
    typed::Exchange,
};
use crate::{
    consensus::codecs::{
        ClusterAction, LogEvent,
        log::{
            ClusterActionRequest, NewLeadershipTermEvent, SessionCloseEvent, SessionOpenEvent,
            TimerEvent,
        },
        pack::Pack,
    },
    consensus::types::TypesPart,
    consensus::versions::{is_activation, is_mark, without_service_version},
    storage::recording_log::At,
};

/// The flag of a cluster action that applies only to standby nodes.
const ACTION_ON_STANDBY: i32 = 1;

/// Delivers log events to the service.
pub(crate) struct Dispatch<'a> {
    pub(super) state: &'a mut ServiceState,
    pub(super) safeguards: &'a mut Safeguards,
    pub(super) service: &'a mut dyn ClusteredService,
    pub(super) peers: &'a mut dyn PeerRunner,
    pub(super) snapshots: &'a mut Snapshots,
    /// The number of events so far. Each request of a pack is one.
    pub(super) events: usize,
    /// Whether the callbacks take so long that a response must not wait for the next request.
    pub(super) is_slow: bool,
}

impl Dispatch<'_> {
    /// Applies the log event that ends at `position`. A malformed event stops the node, because
    /// skipping it would let the state diverge silently. Returns [`Action::Break`] if a snapshot
    /// request or an error must be handled before the next event.
    #[inline(always)]
    pub(super) fn on_event(
        &mut self,
        event: &[u8],
        position: i64,
    ) -> Result<Action, CallbackFailure> {
        if self.events == 0 {
            self.state.stopwatch().start();
        }
        if Pack::is_pack(event) {
            return self.on_pack(event, position);
        }
        self.end_pack();
        self.events = self.events.saturating_add(1);
        match LogEvent::decode_fast(event) {
            Ok(LogEvent::SessionMessage(message)) => {
                let (id, timestamp) = (message.header.cluster_session_id, message.header.timestamp);
                self.on_message(id, position, timestamp, message.payload)?;
                self.lap(position, id, 1);
                Ok(self.next_action())
            }
            Ok(LogEvent::Unknown(_)) => self.on_own_entry(event, position),
            Ok(event) => self.on_other(&event, position),
            Err(malformed) => Err(unreadable(position, malformed)),
        }
    }

    /// Applies all requests of a pack, so that nothing falls between them.
    #[inline(never)]
    fn on_pack(&mut self, entry: &[u8], end: i64) -> Result<Action, CallbackFailure> {
        let pack = Pack::decode(entry).map_err(|malformed| unreadable(end, malformed))?;
        let (id, timestamp) = (pack.header.cluster_session_id, pack.header.timestamp);
        let count = pack.items.len();
        self.events = self.events.saturating_add(count);
        if !self.is_slow {
            let (sessions, mut sending, _) = self.state.sending();
            sessions.begin_pack(id, &mut sending);
        }
        for (request, position) in pack.requests(end) {
            self.on_message(id, position, timestamp, request)?;
        }
        self.lap(end, id, count);
        Ok(self.next_action())
    }

    /// Notes the time of an entry's callbacks. Reading the clock for each request of a pack would slow a flood down.
    #[inline(always)]
    fn lap(&mut self, position: i64, session: i64, count: usize) {
        self.state.stopwatch().lap(|| SlowEntry {
            kind: SlowKind::Callback,
            who: count as i64,
            position,
            session,
            ..SlowEntry::default()
        });
    }

    /// Sends the responses that wait to be packed with later ones. Call it after the last event of a poll.
    #[inline]
    pub(super) fn end_pack(&mut self) {
        if self.state.sessions().is_packing() {
            let (sessions, mut sending, _) = self.state.sending();
            sessions.end_pack(&mut sending);
        }
    }

    #[inline(always)]
    fn on_message(
        &mut self,
        id: i64,
        position: i64,
        timestamp: i64,
        message: &[u8],
    ) -> Result<(), CallbackFailure> {
        let state = &mut *self.state;
        self.safeguards
            .enter(state, position, timestamp, self.service);
        let session = state.on_message(id).then(|| ClientSession::of(id));
        let mismatch = self.safeguards.mismatch(state, id, Exchange::Requests);
        state.apply(self.peers, "on_session_message", session, |cluster| {
            if let Some(reason) = mismatch {
                return Err(Rejection::new(reason).into());
            }
            self.service
                .on_session_message(cluster, session, timestamp, message)
        })
    }

    /// Takes an entry that is none of Aeron's events.
    #[cold]
    fn on_own_entry(&mut self, entry: &[u8], position: i64) -> Result<Action, CallbackFailure> {
        repeats::on_entry(self.state, self.peers, entry, position)?;
        if TypesPart::decode(entry).is_ok_and(|it| self.safeguards.on_types_part(self.state, &it)) {
            self.safeguards
                .check_types(self.state, self.service, position)?;
        }
        Ok(self.next_action())
    }

    #[cold]
    fn on_other(&mut self, event: &LogEvent<'_>, position: i64) -> Result<Action, CallbackFailure> {
        let mut action = None;
        match event {
            LogEvent::SessionOpenEvent(open) => self.on_open(open, position)?,
            LogEvent::SessionCloseEvent(close) => self.on_close(close, position)?,
            LogEvent::NewLeadershipTermEvent(term) => self.on_term(term)?,
            LogEvent::ClusterActionRequest(request) => action = Some(self.on_action(request)),
            LogEvent::TimerEvent(timer) => self.on_timer(timer, position)?,
            LogEvent::SessionMessage(_)
            | LogEvent::MembershipChangeEvent(_)
            | LogEvent::Unknown(_) => {}
        }
        self.lap(position, 0, 1);
        Ok(action.unwrap_or_else(|| self.next_action()))
    }

    fn on_open(
        &mut self,
        event: &SessionOpenEvent<'_>,
        position: i64,
    ) -> Result<(), CallbackFailure> {
        let state = &mut *self.state;
        self.safeguards
            .enter(state, position, event.timestamp, self.service);
        self.safeguards.await_record(state, self.service);
        let id = event.cluster_session_id;
        if !state.open_session(event) {
            state.report(ContainerError::ClashingSession { id });
            return Ok(());
        }
        state.apply(self.peers, "on_session_open", None, |cluster| {
            self.service
                .on_session_open(cluster, ClientSession::of(id), event.timestamp)
        })
    }

    fn on_close(
        &mut self,
        event: &SessionCloseEvent,
        position: i64,
    ) -> Result<(), CallbackFailure> {
        let state = &mut *self.state;
        self.safeguards
            .enter(state, position, event.timestamp, self.service);
        self.safeguards.await_record(state, self.service);
        let (id, reason) = (event.cluster_session_id, event.close_reason);
        if !state.remove_session(id) {
            state.report(ContainerError::UnknownSession { id, reason });
            return Ok(());
        }
        state.apply(self.peers, "on_session_close", None, |cluster| {
            self.service
                .on_session_close(cluster, ClientSession::of(id), event.timestamp, reason)
        })
    }

    fn on_timer(&mut self, event: &TimerEvent, position: i64) -> Result<(), CallbackFailure> {
        let state = &mut *self.state;
        self.safeguards
            .enter(state, position, event.timestamp, self.service);
        state.apply(self.peers, "on_timer_event", None, |cluster| {
            self.service
                .on_timer_event(cluster, event.correlation_id, event.timestamp)
        })
    }

    fn on_term(&mut self, event: &NewLeadershipTermEvent) -> Result<(), CallbackFailure> {
        let state = &mut *self.state;
        let (convention, previous) = (state.convention(), state.standing().version);
        let own = convention.app_version;
        let actual = without_service_version(event.app_version, own);
        if !convention.validator.accepts(own, actual) {
            return Err(ContainerError::AppVersion { actual, own }.into());
        }
        let format = convention.format.after(event.app_version);
        ensure_supported(self.service, format.version, event.log_position)?;
        state.begin_term(event);
        self.safeguards
            .enter(state, event.log_position, event.timestamp, self.service);
        state.set_format(format);
        if is_mark(event) {
            // No callback tells the service of it.
            return Ok(());
        }
        if is_activation(event) {
            self.safeguards
                .on_activation(state, self.service, previous)?;
        }
        self.safeguards.record_types(state, self.service);
        if is_activation(event) {
            return state.apply(self.peers, "on_version_change", None, |cluster| {
                self.service.on_version_change(cluster, previous)
            });
        }
        let event = &NewLeadershipTermEvent {
            app_version: actual,
            ..*event
        };
        state.apply(
            self.peers,
            "on_new_leadership_term_event",
            None,
            |cluster| self.service.on_new_leadership_term_event(cluster, event),
        )
    }

    fn on_action(&mut self, request: &ClusterActionRequest) -> Action {
        let state = &mut *self.state;
        self.safeguards
            .enter(state, request.log_position, request.timestamp, self.service);
        let is_for_us = request.flags & ACTION_ON_STANDBY == 0;
        if request.action != ClusterAction::Snapshot || !is_for_us {
            return self.next_action();
        }
        self.safeguards.checkpoint(state, self.service);
        state.on_snapshot();
        self.snapshots.request(At {
            leadership_term_id: request.leadership_term_id,
            log_position: request.log_position,
            timestamp: request.timestamp,
        });
        Action::Break
    }

    const fn next_action(&self) -> Action {
        if self.state.has_faults() || self.safeguards.hold_log() {
            Action::Break
        } else {
            Action::Continue
        }
    }
}

fn unreadable(log_position: i64, malformed: Malformed) -> CallbackFailure {
    CallbackFailure::Failed(ContainerError::Log {
        log_position,
        malformed,
    })
}

/// Fails unless the service supports the version that is in force at a log position.
pub(super) fn ensure_supported(
    service: &dyn ClusteredService,
    version: u16,
    log_position: i64,
) -> Result<(), ContainerError> {
    let supported = service.versions();
    if supported.contains(&version) {
        return Ok(());
    }
    Err(ContainerError::Version {
        version,
        log_position,
        supported,
    })
}
