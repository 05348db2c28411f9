//! The streams of the replicated log: the leader's publication, and the subscription and image from
//! which a member reads the live log or a replay (09 §13).

pub(super) mod destinations;
pub(super) mod lag;
pub(super) mod positions;
mod purge_hold;
pub(super) mod reader;
pub(super) mod retention;

use taranis_transport::{
    client::{ClientError, Image, Pending, Subscription},
    log::{Action, Fragment, ImageAssembler},
};

use super::{
    channels::Tags,
    error::ModuleError,
    services::requests::ServiceRequests,
    sessions::{LogPublisher, SessionRole, Sessions},
};
use crate::consensus::{
    codecs::{
        LogEvent,
        log::{ClusterActionRequest, NewLeadershipTermEvent},
    },
    election,
    rules::Rules,
    term_history::TermEvent,
    time_unit::LogCompatibility,
};
use destinations::Destinations;

/// The streams through which a member writes or reads the log.
#[derive(Debug, Default)]
pub(crate) struct Log {
    /// The leader's log publication, until `publisher` takes it over.
    pub(super) publication: Option<taranis_transport::client::ExclusivePublication>,
    /// The leader's log publisher, which exists once the leader has joined its log.
    pub(super) publisher: Option<LogPublisher>,
    /// The followers' destinations on the leader's publication.
    pub(super) followers: Destinations,
    /// The tags of the driver endpoint that the publication or subscription uses.
    pub(super) tags: Option<Tags>,
    /// A follower's log subscription.
    pub(super) subscription: Option<Subscription>,
    /// The session id of the leader's publication, which its followers subscribe to.
    pub(crate) session_id: i32,
    /// The destinations on which the subscription receives.
    pub(super) destinations: Vec<String>,
    /// The pending requests to add or remove destinations.
    pub(super) changes: Vec<Pending<()>>,
    /// The image being read: the live log or a replay.
    pub(super) reading: Option<Reading>,
    /// The greatest timestamp that this member has read from or written to the log.
    pub(super) time: i64,
    /// Whether the live log will not deliver what this follower needs next.
    pub(super) is_overrun: bool,
    /// The assembler that successive images share. Each image begins where the previous one ended,
    /// which may be inside a fragmented message (09 §13.4).
    assembler: ImageAssembler,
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
    /// Closes the module's log streams. The services' own subscriptions are not affected.
    pub(crate) fn close(&mut self) {
        if let Some(mut publisher) = self.publisher.take() {
            publisher.publication().close();
        }
        self.publication = None;
        self.followers = Destinations::default();
        self.subscription = None;
        self.reading = None;
        self.is_overrun = false;
        self.destinations.clear();
        self.changes.clear();
        self.tags = None;
    }

    /// Adds a destination to the leader's publication for each member from which a message has
    /// recently arrived, as reported by `is_there`.
    pub(super) fn reach_followers(
        &mut self,
        now_ns: i64,
        is_there: impl Fn(i32) -> bool,
        report: &mut Vec<ModuleError>,
    ) {
        let publisher = self.publisher.as_mut().map(LogPublisher::publication);
        if let Some(publication) = publisher.or(self.publication.as_mut()) {
            self.followers.poll(publication, now_ns, is_there, report);
        }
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
    /// Except under Aeron's rules, an image also counts as closed if it lacks data that the leader
    /// can no longer retransmit, so that the follower catches up from a replay.
    pub(crate) fn image(&self, recorded: i64, rules: Rules) -> Option<election::Image> {
        let reading = self.reading.as_ref().filter(|reading| reading.is_live)?;
        let end_of_stream = recorded >= reading.image.info().end_of_stream_position();
        let is_given_up = rules.ours() && self.is_overrun;
        Some(election::Image {
            position: recorded,
            closed: end_of_stream || is_given_up || reading.image.is_closed(),
            end_of_stream,
        })
    }

    /// Returns whether a destination of the log is being added or removed.
    pub(super) fn is_connecting(&self, is_there: impl Fn(i32) -> bool) -> bool {
        !self.changes.is_empty() || self.followers.is_connecting(is_there)
    }

    /// Returns the role in which this member handles the requests of clients and services.
    pub(super) const fn session_role(&mut self, leads: bool) -> SessionRole<'_> {
        match &mut self.publisher {
            Some(publisher) if leads => SessionRole::Leader(publisher),
            Some(_) | None => SessionRole::Follower,
        }
    }

    /// Returns whether the image being read is closed, or its publisher has signalled end of
    /// stream.
    pub(super) fn is_ending(&self) -> bool {
        self.reading.as_ref().is_some_and(|reading| {
            reading.image.is_closed() || reading.image.info().end_of_stream_position() < i64::MAX
        })
    }

    /// Returns the position up to which the current image has been read.
    pub(crate) fn position(&self) -> Option<i64> {
        self.reading
            .as_ref()
            .map(|reading| reading.image.position())
    }

    /// Polls the pending destination changes, removes the finished ones, and reports failures.
    pub(super) fn settle_changes(&mut self, report: &mut Vec<ModuleError>) {
        self.changes.retain_mut(|change| match change.poll() {
            Ok(Some(())) => false,
            Ok(None) => true,
            Err(error) => {
                report.push(error.into());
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
        fragment_limit: usize,
        convention: LogCompatibility,
        (sessions, asked): (&mut Sessions, &mut ServiceRequests),
    ) -> Result<Read, ModuleError> {
        let Some(reading) = &mut self.reading else {
            return Ok(Read::default());
        };
        let limit = limit.min(reading.end);
        if reading.image.position() >= limit {
            return Ok(Read::default());
        }
        let (assembler, time) = (&mut self.assembler, &mut self.time);
        let mut read = Read::default();
        let mut failed = None;
        let mut torn = sessions.callers.table.torn_entry();
        let mut on_event =
            |event: Fragment<'_>| match follow(&event, convention, (sessions, asked, time)) {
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
        sessions.callers.table.on_polled(torn);
        read.fragments = fragments;
        failed.map_or(Ok(read), Err)
    }
}

/// Applies one log event. Returns the event if the member itself must handle it (09 §13.7).
fn follow(
    event: &Fragment<'_>,
    convention: LogCompatibility,
    (sessions, asked, time): (&mut Sessions, &mut ServiceRequests, &mut i64),
) -> Result<Option<Event>, ModuleError> {
    let log_position = event.header.position;
    let unreadable = |malformed| ModuleError::Log {
        log_position,
        malformed,
    };
    let decoded = LogEvent::decode(event.payload).map_err(unreadable)?;
    *time = time_of(&decoded).map_or(*time, |its| its.max(*time));
    match decoded {
        LogEvent::SessionMessage(message) => {
            sessions.on_session_message(&message.header);
            asked.on_log_message(&message.header, log_position);
        }
        LogEvent::SessionOpenEvent(open) => sessions.on_session_open(&open, log_position),
        LogEvent::SessionCloseEvent(close) => sessions.on_session_close(&close),
        LogEvent::TimerEvent(timer) => asked.on_timer_event(&timer, log_position),
        LogEvent::NewLeadershipTermEvent(term) => {
            return begin(&term, convention).map(|term| Some(Event::Term(term)));
        }
        LogEvent::ClusterActionRequest(action) => return Ok(Some(Event::Action(action))),
        LogEvent::Unknown(_) => (sessions.callers.on_entry(event.payload)).map_err(unreadable)?,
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
    check_app_version(convention.app_version, event.app_version)?;
    Ok(TermEvent {
        term: event.leadership_term_id,
        base: event.term_base_log_position,
    })
}

/// Checks that two application versions have the same major version.
pub(super) const fn check_app_version(ours: i32, theirs: i32) -> Result<(), ModuleError> {
    if ours >> 16 == theirs >> 16 {
        return Ok(());
    }
    Err(ModuleError::AppVersion { ours, theirs })
}
