//! Runs your service over the log of a member or a backup, on your own thread and at your own pace.
//!
//! A replay needs no running node, and writes nothing. It has no timeouts, so a debugger may stop it
//! for as long as you like.
//!
//! ```no_run
//! use taranis_cluster::replay::{RecordedLog, Replay};
//! # use taranis_cluster::demo::auction::Auction;
//!
//! let log = RecordedLog::open("copy/cluster", "copy/archive")?;
//! let mut replay = Replay::new(&log, Auction::new())?;
//! // `taranis cluster log` shows the position of each request.
//! replay.run_before(4_096)?;
//! let step = replay.step()?;
//! println!("{step:?}");
//! # Ok::<(), taranis_cluster::replay::ReplayError>(())
//! ```
//!
//! Start with [`RecordedLog`]. A [`Replay`] applies it to one service, and a [`Comparison`] finds the first
//! event at which two builds differ.

mod comparison;
pub mod recorded;
mod sandbox;
pub(crate) mod text;

pub use self::comparison::{Comparison, Difference};
use self::sandbox::Sandbox;
use crate::service::{ClusteredService, OfflineContainer, ServiceContext};
pub use crate::{
    replay::recorded::{Event, EventKind, Events, RecordedLog, ReplayError},
    service::Output,
};

/// A service that is being replayed.
///
/// Its callbacks run as they do on a member, except that it takes no snapshots. What it sends goes
/// nowhere. [`Cluster::aeron`](crate::service::Cluster::aeron) is the client of a simulated media
/// driver, on which it can add its counters and streams, but reaches nobody.
#[non_exhaustive]
pub struct Replay<S> {
    service: S,
    container: OfflineContainer,
    sandbox: Sandbox,
    events: Events,
    /// An event without content that stands for the start of the replay.
    start: Event,
    /// The position of the last event that has been passed to the service.
    pub(crate) position: i64,
}

/// An event that has been applied, and what the service has sent meanwhile.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Step<'a> {
    /// The event.
    pub event: &'a Event,
    /// The service's output, in order.
    pub outputs: &'a [Output],
}

impl<S: ClusteredService> Replay<S> {
    /// Starts a new instance of a service, and has it load the snapshot that `log` names, if any.
    ///
    /// # Errors
    /// Fails if the snapshot is missing or damaged, if the log that is needed has been purged, or if the
    /// service fails to start.
    pub fn new(log: &RecordedLog, mut service: S) -> Result<Self, ReplayError> {
        let (snapshot, events) = log.for_replay()?;
        let start = snapshot
            .as_ref()
            .map(|(at, _)| (at.log_position, at.timestamp));
        let (position, time) = start.unwrap_or_default();
        let (mut sandbox, aeron) = Sandbox::start()?;
        let context = ServiceContext {
            service_id: log.service_id,
            ..ServiceContext::default()
        };
        let container = OfflineContainer::start(
            aeron,
            &context,
            snapshot,
            log.role,
            &mut service,
            &mut sandbox,
        )?;
        Ok(Self {
            service,
            container,
            sandbox,
            events,
            start: Event::at(position, time, EventKind::Snapshot),
            position,
        })
    }

    /// Applies the next event. Returns `None` at the end of the log.
    ///
    /// # Errors
    /// [`ReplayError::Damaged`], or [`ReplayError::Service`] where a member would stop. Do not go on
    /// after an error.
    pub fn step(&mut self) -> Result<Option<Step<'_>>, ReplayError> {
        self.step_before(i64::MAX)
    }

    /// Applies all events before the one at `position`, so that the next [`Self::step`] applies that
    /// one.
    ///
    /// # Errors
    /// Fails like [`Self::step`].
    pub fn run_before(&mut self, position: i64) -> Result<(), ReplayError> {
        while self.step_before(position)?.is_some() {}
        Ok(())
    }

    /// Applies the rest of the log, and passes each step to `on_step`.
    ///
    /// # Errors
    /// Fails like [`Self::step`].
    pub fn run(&mut self, mut on_step: impl FnMut(Step<'_>)) -> Result<(), ReplayError> {
        while let Some(step) = self.step()? {
            on_step(step);
        }
        Ok(())
    }

    /// Returns the service, whose state reflects the events so far.
    pub const fn service(&self) -> &S {
        &self.service
    }

    /// Returns the version that is in force.
    #[cfg(feature = "main")]
    pub(crate) const fn version(&self) -> u16 {
        self.container.version()
    }

    #[inline]
    fn step_before(&mut self, position: i64) -> Result<Option<Step<'_>>, ReplayError> {
        let Some((event, entry)) = self.events.read_before(position)? else {
            return Ok(None);
        };
        self.position = event.position;
        let (service, sandbox) = (&mut self.service, &mut self.sandbox);
        self.container
            .apply(entry, event.position, service, sandbox)?;
        let outputs = self.container.outputs();
        Ok(Some(Step { event, outputs }))
    }
}
