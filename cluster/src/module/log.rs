//! The streams of the replicated log: the leader's publication, and the subscription and image from
//! which a member reads the live log or a replay (09 §13).

use taranis_transport::{
    client::{ClientError, Image, Pending, Subscription},
    log::{Action, Fragment, ImageAssembler},
};

use super::{
    asked::Asked,
    channels::Tags,
    destinations::Destinations,
    error::ModuleError,
    lag::{Lag, Positions},
    sessions::{LogPublisher, Sessions},
};
use crate::{
    codecs::{
        LogEvent,
        log::{ClusterActionRequest, NewLeadershipTermEvent},
    },
    election,
    rules::Rules,
    term_history::TermEvent,
    time_unit::LogCompatibility,
};

/// The log's streams.
#[derive(Debug, Default)]
pub(super) struct Log {
    /// A leader's, until its term has a number here.
    pub(super) publication: Option<taranis_transport::client::ExclusivePublication>,
    /// A leader's, from joining on.
    pub(super) publisher: Option<LogPublisher>,
    /// Where a leader's goes.
    pub(super) followers: Destinations,
    /// Endpoint of the publication or subscription.
    pub(super) tags: Option<Tags>,
    /// A follower's.
    pub(super) subscription: Option<Subscription>,
    /// Session of the leader's publication, for its followers.
    pub(super) session_id: i32,
    /// Where the subscription receives.
    pub(super) destinations: Vec<String>,
    /// Destinations that are being added and removed.
    pub(super) changes: Vec<Pending<()>>,
    /// What is read: the live log, or a replay.
    pub(super) reading: Option<Reading>,
    /// The greatest time in the log, as far as it was read or written here.
    pub(super) time: i64,
    /// How a follower keeps up with the live log.
    pub(super) lag: Lag,
    /// Of all images in turn: each begins where the one before ended, perhaps inside a message (09 §13.4).
    assembler: ImageAssembler,
}

/// An image of the log.
#[derive(Debug)]
pub(super) struct Reading {
    pub(super) image: Image,
    pub(super) is_live: bool,
    /// Nothing at or above it is read.
    pub(super) end: i64,
    /// The image of a replay lives as long as it.
    pub(super) _subscription: Option<Subscription>,
}

/// What reading came to.
#[derive(Debug, Default)]
pub(super) struct Read {
    pub(super) fragments: usize,
    /// The first event of a term, or something that all members do there: nothing behind it was read in this poll.
    pub(super) event: Option<Event>,
}

/// What of the log concerns more than those who follow it.
#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    Term(TermEvent),
    Action(ClusterActionRequest),
}

impl Log {
    /// Closes everything but what a service reads by itself.
    pub(super) fn close(&mut self) {
        if let Some(mut publisher) = self.publisher.take() {
            publisher.publication().close();
        }
        self.publication = None;
        self.followers = Destinations::default();
        self.subscription = None;
        self.reading = None;
        self.lag = Lag::default();
        self.destinations.clear();
        self.changes.clear();
        self.tags = None;
    }

    /// Has a leader's log go to all members that are there.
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

    /// Receives at one more place.
    pub(super) fn add_destination(&mut self, destination: String) -> Result<(), ClientError> {
        if let Some(subscription) = &self.subscription {
            let change = subscription.async_add_destination(&destination)?;
            self.changes.push(change);
            self.destinations.push(destination);
        }
        Ok(())
    }

    /// Receives at one place less.
    pub(super) fn remove_destination(&mut self, destination: &str) -> Result<(), ClientError> {
        self.destinations.retain(|other| other != destination);
        if let Some(subscription) = &self.subscription {
            let change = subscription.async_remove_destination(destination)?;
            self.changes.push(change);
        }
        Ok(())
    }

    /// How the election sees the log of a leader that is followed. One that its leader has ended is over once all of it is recorded here: what of it is not
    /// committed by then nobody will say to be, and readers that wait for that keep the image open.
    ///
    /// Except under Aeron's rules, an overrun image counts as closed, so that the follower catches up.
    pub(super) fn image(&self, recorded: i64, rules: Rules) -> Option<election::Image> {
        let reading = self.reading.as_ref().filter(|reading| reading.is_live)?;
        let end_of_stream = recorded >= reading.image.info().end_of_stream_position();
        let is_given_up = rules.ours() && self.lag.is_overrun();
        Some(election::Image {
            position: recorded,
            closed: end_of_stream || is_given_up || reading.image.is_closed(),
            end_of_stream,
        })
    }

    /// Compares what a follower has of the live log with its leader's commit position.
    pub(super) fn watch_lag(
        &mut self,
        (recorded, committed): (i64, i64),
        slowest_service: Option<i64>,
        now_ns: i64,
        heartbeat_interval_ns: i64,
    ) {
        let Some(Reading { image, .. }) = &self.reading else {
            return;
        };
        let longest_frame = usize::try_from(image.info().mtu_length()).unwrap_or(usize::MAX);
        let term_length = i64::from(image.info().shape().term_length());
        let consumed = image.position().min(slowest_service.unwrap_or(i64::MAX));
        // The driver accepts nothing that is more than half a term beyond the slowest subscriber.
        let is_held = recorded.saturating_sub(consumed) > term_length / 4;
        let positions = Positions {
            recorded,
            committed,
            term_length,
            waits_for_itself: is_held || image.block(recorded, longest_frame).is_some(),
        };
        self.lag.update(positions, now_ns, heartbeat_interval_ns);
    }

    /// Whether the leader that is followed has ended its log, or the driver has.
    pub(super) fn is_ending(&self) -> bool {
        self.reading.as_ref().is_some_and(|reading| {
            reading.image.is_closed() || reading.image.info().end_of_stream_position() < i64::MAX
        })
    }

    /// Where reading has come to.
    pub(super) fn position(&self) -> Option<i64> {
        self.reading
            .as_ref()
            .map(|reading| reading.image.position())
    }

    /// Takes destinations that have changed off the list.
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

    /// Reads up to the limit, and has sessions follow, timers and messages of services.
    ///
    /// # Errors
    /// An event that can't be followed: this member must stop, skipping it would diverge silently.
    pub(super) fn read(
        &mut self,
        limit: i64,
        fragment_limit: usize,
        convention: LogCompatibility,
        (sessions, asked): (&mut Sessions, &mut Asked),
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
                    assembler.on_controlled_fragment(fragment, &mut on_event)
                });
        read.fragments = fragments;
        failed.map_or(Ok(read), Err)
    }
}

/// What an event does to this member (09 §13.7).
fn follow(
    event: &Fragment<'_>,
    convention: LogCompatibility,
    (sessions, asked, time): (&mut Sessions, &mut Asked, &mut i64),
) -> Result<Option<Event>, ModuleError> {
    let log_position = event.header.position;
    let decoded = LogEvent::decode(event.payload).map_err(|malformed| ModuleError::Log {
        log_position,
        malformed,
    })?;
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
        // Of older clusters, or newer ones.
        LogEvent::MembershipChangeEvent(_) | LogEvent::Unknown(_) => {}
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

/// Compatible are equal major versions.
pub(super) const fn check_app_version(ours: i32, theirs: i32) -> Result<(), ModuleError> {
    if ours >> 16 == theirs >> 16 {
        return Ok(());
    }
    Err(ModuleError::AppVersion { ours, theirs })
}
