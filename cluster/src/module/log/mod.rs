//! The replicated log as a member reads it, live or from a replay (09 §13). `leader` has the
//! leader's publication, and `local_replay` and `scan` read the local recording.

pub(super) mod destinations;
pub(super) mod leader;
pub(super) mod local_replay;
pub(super) mod scan;
mod version;

use std::mem;

use taranis_runtime::clock::Now;
use taranis_transport::{
    client::{ClientError, Image, Pending, Subscription},
    log::{Action, Fragment, ImageAssembler},
};

use self::version::LogVersion;
use super::{
    context::ModuleContext,
    error::ModuleError,
    faults::Faults,
    service_requests::ServiceRequests,
    sessions::{Time, access::LogAccess},
};
use crate::{
    archive_ops::recording::LogRecording,
    consensus::{
        codecs::{
            LogEvent,
            log::{ClusterActionRequest, NewLeadershipTermEvent},
            pack::Pack,
        },
        protocol,
        quorum::Committed,
        term_history::TermEvent,
        time_unit::LogCompatibility,
        versions::{LogFormat, is_activation, without_service_version},
    },
    storage::recording_log::At,
};

/// The streams from which a member reads the log, and how far it has come.
#[derive(Debug)]
pub(crate) struct Log {
    convention: LogCompatibility,
    version: LogVersion,
    fragment_limit: usize,
    /// The position up to which this member has consumed the log.
    applied: i64,
    /// The greatest timestamp that this member has read from or written to the log.
    latest_time: i64,
    /// The timestamp of the snapshot from which this member has started, or else of the log's first event.
    first_time: Option<i64>,
    /// Whether reading is paused while the state at `applied` is captured for a snapshot.
    is_held: bool,
    /// A follower's log subscription.
    subscription: Option<Subscription>,
    /// The session id of the leader's publication, which its followers subscribe to.
    session_id: i32,
    /// The destinations on which the subscription receives.
    destinations: Vec<String>,
    /// The endpoint on which this member receives a catch-up replay.
    catchup_endpoint: String,
    /// The pending requests to add or remove destinations.
    changes: Vec<Pending<()>>,
    /// The image being read: the live log or a replay.
    reading: Option<Reading>,
    /// Whether the live log will not deliver what this follower needs next.
    is_overrun: bool,
    /// The assembler that successive images share. Each image begins where the previous one ended,
    /// which may be inside a fragmented message (09 §13.4).
    assembler: ImageAssembler,
}

/// A subscription that stays open until the driver has removed its destinations.
#[derive(Debug)]
pub(crate) struct Leaving {
    removals: Vec<Pending<()>>,
    subscription: Option<Subscription>,
}

impl Leaving {
    /// Closes the subscription if its destinations are gone. Returns whether it is closed.
    pub(crate) fn poll(&mut self) -> bool {
        self.removals
            .retain_mut(|removal| matches!(removal.poll(), Ok(None)));
        if self.removals.is_empty() {
            self.subscription = None;
        }
        self.subscription.is_none()
    }
}

/// An image of the log that is being read.
#[derive(Debug)]
pub(crate) struct Reading {
    pub(crate) image: Image,
    pub(super) is_live: bool,
    /// The position at which reading stops.
    pub(crate) end: i64,
    /// The subscription of a replay, which keeps its image open.
    pub(super) _subscription: Option<Subscription>,
}

/// The result of one poll of the log.
#[derive(Debug, Default)]
pub(crate) struct Read {
    pub(super) fragments: usize,
    /// The new-term event or cluster action that ended this poll. Nothing after it was read.
    pub(super) event: Option<Event>,
}

/// A log event that the member itself must handle, rather than its sessions or timers.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Event {
    Term(TermEvent),
    Action(ClusterActionRequest),
}

impl Log {
    /// Creates the state of a member that starts at a snapshot, or else at position 0.
    pub(crate) fn new(
        context: &ModuleContext,
        convention: LogCompatibility,
        snapshot: Option<At>,
    ) -> Self {
        Self {
            convention,
            version: LogVersion::new(convention.format),
            fragment_limit: context.log_fragment_limit,
            applied: snapshot.map_or(0, |at| at.log_position),
            latest_time: snapshot.map_or(0, |at| at.timestamp),
            first_time: snapshot.map(|at| at.timestamp),
            is_held: false,
            subscription: None,
            session_id: 0,
            destinations: Vec::new(),
            catchup_endpoint: String::new(),
            changes: Vec::new(),
            reading: None,
            is_overrun: false,
            assembler: ImageAssembler::default(),
        }
    }

    /// Returns the position up to which this member has consumed the log.
    #[inline]
    pub(crate) const fn applied(&self) -> i64 {
        self.applied
    }

    /// Returns the service version that is in force at the applied position.
    #[inline]
    pub(crate) fn version(&self) -> u16 {
        self.format().version
    }

    /// Returns the format at the applied position.
    #[inline]
    pub(crate) fn format(&self) -> LogFormat {
        self.version.at(self.applied)
    }

    /// Returns the format after all that this leader has appended.
    #[inline]
    pub(crate) fn latest_format(&self) -> LogFormat {
        self.version.at(i64::MAX)
    }

    /// Returns the versions and the time unit at the applied position.
    pub(crate) fn convention(&self) -> LogCompatibility {
        LogCompatibility {
            format: self.format(),
            ..self.convention
        }
    }

    /// Notes that this leader has appended an activation that ends at `end`.
    pub(crate) fn on_activation(&mut self, end: i64, app_version: i32) {
        (self.version).on_appended(end, self.latest_format().after(app_version));
    }

    /// Advances the applied position of a leader, which does not read its own log.
    pub(crate) fn on_leader_commit(&mut self, committed: Committed) {
        self.applied = self.applied.max(committed.position());
    }

    pub(crate) fn on_truncated(&mut self, position: i64) {
        self.applied = self.applied.min(position);
    }

    /// Returns whether reading is paused for a snapshot.
    pub(crate) const fn is_held(&self) -> bool {
        self.is_held
    }

    pub(crate) const fn set_held(&mut self, is_held: bool) {
        self.is_held = is_held;
    }

    /// Returns the greatest timestamp that this member has read from or written to the log.
    #[inline]
    pub(crate) const fn latest_time(&self) -> i64 {
        self.latest_time
    }

    pub(crate) const fn first_time(&self) -> Option<i64> {
        self.first_time
    }

    /// Returns the cluster time in its configured unit: the clock's time, but never earlier than
    /// the log's latest timestamp.
    #[inline]
    pub(crate) fn timestamp(&self, now: Now) -> i64 {
        let unit = self.convention.time_unit;
        unit.of_nanos(now.epoch_ns).max(self.latest_time)
    }

    #[inline]
    pub(crate) fn time(&self, now: Now) -> Time {
        Time {
            mono_ns: now.mono_ns,
            timestamp: self.timestamp(now),
        }
    }

    /// Fixes the timestamp of the entries that a leader appends in this duty cycle.
    pub(crate) fn advance_time(&mut self, now: Now) {
        self.latest_time = self.timestamp(now);
    }

    pub(crate) const fn session_id(&self) -> i32 {
        self.session_id
    }

    pub(crate) const fn set_session_id(&mut self, session_id: i32) {
        self.session_id = session_id;
    }

    pub(crate) fn catchup_endpoint(&self) -> &str {
        &self.catchup_endpoint
    }

    pub(crate) fn set_catchup_endpoint(&mut self, endpoint: String) {
        self.catchup_endpoint = endpoint;
    }

    pub(crate) const fn subscription(&self) -> Option<&Subscription> {
        self.subscription.as_ref()
    }

    /// Takes a follower's subscription, which receives on `destination`.
    pub(crate) fn on_subscribed(&mut self, subscription: Subscription, destination: String) {
        self.subscription = Some(subscription);
        self.destinations = vec![destination];
    }

    pub(crate) fn receives_on(&self, destination: &str) -> bool {
        self.destinations.iter().any(|it| it == destination)
    }

    /// Takes the image of the leader's log from the subscription, once it has arrived.
    pub(crate) fn take_image(&mut self) -> Option<Image> {
        self.subscription
            .as_mut()?
            .take_image_by_session_id(self.session_id)
    }

    #[inline]
    pub(crate) const fn reading(&self) -> Option<&Reading> {
        self.reading.as_ref()
    }

    /// Replaces the image that is being read, and returns the former one.
    pub(crate) const fn replace_reading(&mut self, reading: Option<Reading>) -> Option<Reading> {
        mem::replace(&mut self.reading, reading)
    }

    /// Lets the current image be read up to `end`.
    pub(crate) const fn read_up_to(&mut self, end: i64) {
        if let Some(reading) = &mut self.reading {
            reading.end = end;
        }
    }

    /// Notes whether the live log has overrun this follower. Returns whether it has just done so.
    pub(super) const fn set_overrun(&mut self, is_overrun: bool) -> bool {
        !mem::replace(&mut self.is_overrun, is_overrun) && is_overrun
    }

    /// Begins to close the subscription. Its destinations are removed explicitly, because the
    /// archive and the services may keep the old log's endpoint open for longer, and the next log
    /// needs the same addresses.
    pub(crate) fn leave(&mut self, faults: &mut Faults) -> Leaving {
        for destination in mem::take(&mut self.destinations) {
            faults.check(self.remove_destination(&destination));
        }
        self.is_overrun = false;
        // An uncommitted activation is read from the log, if it survives.
        self.version = LogVersion::new(self.format());
        Leaving {
            removals: mem::take(&mut self.changes),
            subscription: self.subscription.take(),
        }
    }

    /// Closes the module's log streams at once. The services' own subscriptions are not affected.
    pub(crate) fn close(&mut self) {
        self.subscription = None;
        self.reading = None;
        self.changes.clear();
    }

    /// Adds a destination to the follower's subscription.
    pub(super) fn add_destination(&mut self, destination: String) -> Result<(), ClientError> {
        if let Some(subscription) = &self.subscription {
            let change = subscription.async_add_destination(&destination)?;
            self.changes.push(change);
            self.destinations.push(destination);
        }
        Ok(())
    }

    /// Removes a destination from the follower's subscription.
    pub(super) fn remove_destination(&mut self, destination: &str) -> Result<(), ClientError> {
        self.destinations.retain(|other| other != destination);
        if let Some(subscription) = &self.subscription {
            let change = subscription.async_remove_destination(destination)?;
            self.changes.push(change);
        }
        Ok(())
    }

    /// Returns the state of the live log image for the election.
    ///
    /// A log that its leader has ended counts as closed once all of it is recorded here. Its
    /// uncommitted tail will never be announced as committed, and readers that wait for that keep
    /// the image open.
    ///
    /// An image also counts as closed if it lacks data that the leader
    /// can no longer retransmit, so that the follower catches up from a replay.
    pub(crate) fn image(&self, recorded: i64) -> Option<protocol::Image> {
        let reading = self.reading.as_ref().filter(|reading| reading.is_live)?;
        let end_of_stream = recorded >= reading.image.info().end_of_stream_position();
        Some(protocol::Image {
            position: recorded,
            closed: end_of_stream || self.is_overrun || reading.image.is_closed(),
            end_of_stream,
        })
    }

    /// Returns whether a destination of the subscription is being added or removed.
    pub(super) const fn is_connecting(&self) -> bool {
        !self.changes.is_empty()
    }

    /// Returns whether the log was being recorded at the last reading of its position. A recording
    /// that ends with the leader's stream still counts.
    #[inline]
    pub(super) fn is_recorded_by(&self, recording: &LogRecording) -> bool {
        recording.is_active() || self.is_ending()
    }

    /// Returns whether the image being read is closed, or its publisher has signalled end of
    /// stream.
    pub(super) fn is_ending(&self) -> bool {
        self.reading.as_ref().is_some_and(|reading| {
            reading.image.is_closed() || reading.image.info().end_of_stream_position() < i64::MAX
        })
    }

    /// Polls the pending destination changes, removes the finished ones, and reports failures.
    pub(super) fn settle_changes(&mut self, faults: &mut Faults) {
        self.changes.retain_mut(|change| match change.poll() {
            Ok(Some(())) => false,
            Ok(None) => true,
            Err(error) => {
                faults.report(error);
                false
            }
        });
    }

    /// Reads the log up to `limit`, and applies its events to the sessions, timers and service
    /// messages.
    ///
    /// # Errors
    /// An event cannot be applied. The member must stop, because skipping it would diverge
    /// silently.
    pub(crate) fn read(
        &mut self,
        limit: i64,
        sessions: &mut LogAccess<'_>,
        requests: &mut ServiceRequests,
    ) -> Result<Read, ModuleError> {
        let Some(reading) = &mut self.reading else {
            return Ok(Read::default());
        };
        let limit = limit.min(reading.end);
        // The position also advances if only padding was read.
        self.applied = self.applied.max(reading.image.position());
        if reading.image.position() >= limit {
            return Ok(Read::default());
        }
        let (assembler, time) = (&mut self.assembler, &mut self.latest_time);
        let (convention, fragment_limit) = (self.convention, self.fragment_limit);
        let version = &mut self.version;
        let mut read = Read::default();
        let mut failed = None;
        let mut torn = sessions.callers().torn_entry();
        let mut on_event = |event: Fragment<'_>| match follow(
            &event, convention, sessions, requests, time, version,
        ) {
            Ok(None) => Action::Continue,
            Ok(Some(event)) => {
                read.event = Some(event);
                Action::Break
            }
            Err(error) => {
                failed = Some(error);
                Action::Abort
            }
        };
        let fragments =
            reading
                .image
                .bounded_controlled_poll_fragments(limit, fragment_limit, |fragment| {
                    if torn.ends_with(fragment.header.is_begin(), fragment.header.position) {
                        return Action::Break;
                    }
                    assembler.on_controlled_fragment(fragment, &mut on_event)
                });
        sessions.on_log_polled(torn);
        read.fragments = fragments;
        if let Some(Event::Term(TermEvent { base: 0, .. })) = read.event {
            self.first_time.get_or_insert(self.latest_time);
        }
        if let Some(error) = failed {
            return Err(error);
        }
        self.applied = self.applied.max(reading.image.position());
        Ok(read)
    }
}

/// Applies one log event. Returns the event if the member itself must handle it (09 §13.7).
fn follow(
    event: &Fragment<'_>,
    convention: LogCompatibility,
    sessions: &mut LogAccess<'_>,
    requests: &mut ServiceRequests,
    time: &mut i64,
    version: &mut LogVersion,
) -> Result<Option<Event>, ModuleError> {
    let log_position = event.header.position;
    let unreadable = |malformed| ModuleError::Log {
        log_position,
        malformed,
    };
    if Pack::is_pack(event.payload) {
        let Pack { header, items } = Pack::decode(event.payload).map_err(unreadable)?;
        *time = header.timestamp.max(*time);
        sessions.on_session_messages(header.cluster_session_id, header.timestamp, items.len());
        return Ok(None);
    }
    let decoded = LogEvent::decode_fast(event.payload).map_err(unreadable)?;
    *time = time_of(&decoded).map_or(*time, |its| its.max(*time));
    match decoded {
        LogEvent::SessionMessage(message) => {
            let header = &message.header;
            sessions.on_session_messages(header.cluster_session_id, header.timestamp, 1);
            requests.on_log_message(header, log_position);
        }
        LogEvent::SessionOpenEvent(open) => sessions.on_session_open(&open, log_position),
        LogEvent::SessionCloseEvent(close) => sessions.on_session_close(&close),
        LogEvent::TimerEvent(timer) => requests.on_timer_event(&timer, log_position),
        LogEvent::NewLeadershipTermEvent(term) => {
            let begun = begin(&term, convention)?;
            *version = LogVersion::new(version.at(log_position).after(term.app_version));
            return Ok((!is_activation(&term)).then_some(Event::Term(begun)));
        }
        LogEvent::ClusterActionRequest(action) => return Ok(Some(Event::Action(action))),
        LogEvent::Unknown(_) => sessions
            .on_caller_entry(event.payload)
            .map_err(unreadable)?,
        // This event comes from older versions of Aeron Cluster.
        LogEvent::MembershipChangeEvent(_) => {}
    }
    Ok(None)
}

const fn time_of(event: &LogEvent<'_>) -> Option<i64> {
    match event {
        LogEvent::SessionMessage(message) => Some(message.header.timestamp),
        LogEvent::TimerEvent(timer) => Some(timer.timestamp),
        LogEvent::SessionOpenEvent(open) => Some(open.timestamp),
        LogEvent::SessionCloseEvent(close) => Some(close.timestamp),
        LogEvent::ClusterActionRequest(action) => Some(action.timestamp),
        LogEvent::NewLeadershipTermEvent(term) => Some(term.timestamp),
        LogEvent::MembershipChangeEvent(change) => Some(change.timestamp),
        LogEvent::Unknown(_) => None,
    }
}

fn begin(
    event: &NewLeadershipTermEvent,
    convention: LogCompatibility,
) -> Result<TermEvent, ModuleError> {
    if event.time_unit != convention.time_unit {
        return Err(ModuleError::TimeUnit {
            theirs: format!("{:?}", event.time_unit),
        });
    }
    check_app_version(convention, event.app_version)?;
    Ok(TermEvent {
        term: event.leadership_term_id,
        base: event.term_base_log_position,
    })
}

/// Checks that this member accepts another application version.
pub(super) fn check_app_version(own: LogCompatibility, theirs: i32) -> Result<(), ModuleError> {
    let ours = own.app_version;
    if own.validator.accepts(ours, theirs) {
        return Ok(());
    }
    let theirs = without_service_version(theirs, ours);
    Err(ModuleError::AppVersion { ours, theirs })
}
