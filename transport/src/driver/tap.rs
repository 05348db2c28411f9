//! The debugging hook (`Tap`) between the sender or receiver and its sockets. It injects loss and
//! writes frames to the event log. By default it does nothing.

use taranis_runtime::{config::ConfigError, cycle::Cycle, io::Run};

use super::{context::DriverSettings, event_log::EventLog, interceptors::Interceptor};

/// One agent's loss interceptors and event log. The default value does nothing.
#[derive(Debug, Default)]
pub(super) struct Tap {
    interceptors: Vec<Interceptor>,
    pub(super) events: EventLog,
}

impl Tap {
    pub(super) fn new(settings: &DriverSettings, events: &EventLog) -> Result<Self, ConfigError> {
        Ok(Self {
            interceptors: settings.interceptors()?,
            events: events.clone(),
        })
    }

    /// Returns the part of `run`, a batch of datagrams, to process next. Without loss interceptors
    /// that is the whole batch. Otherwise it is only the first datagram, or `None` if that datagram
    /// is dropped.
    #[inline]
    pub(super) fn pass<'a>(&mut self, run: Run<'a>) -> Option<Run<'a>> {
        if self.interceptors.is_empty() {
            return Some(run);
        }
        let bytes = run.first().bytes;
        (!self.drops(bytes)).then_some(Run { bytes, ..run })
    }

    /// Returns whether an interceptor drops an incoming datagram.
    #[inline]
    pub(super) fn drops(&mut self, datagram: &[u8]) -> bool {
        self.interceptors.iter_mut().any(|one| one.drops(datagram))
    }

    /// Logs the incoming and outgoing datagrams at the end of a duty cycle.
    #[inline]
    pub(super) fn log(&self, cycle: &Cycle<'_>) {
        if self.events.wants_frames() {
            self.events.frames(cycle);
        }
    }
}
