//! The stop flag (`Halt`) that all threads of a node share. It keeps the reason of the first stop
//! request.

use std::sync::{Arc, OnceLock};

use crate::{bells::Bells, pulse::Pulse};

/// The request to stop, shared by the threads of one node (and by nothing else: two nodes in one process have two).
#[derive(Clone, Debug, Default)]
pub struct Halt {
    reason: Arc<OnceLock<HaltReason>>,
    bells: Bells,
    pulse: Pulse,
}

/// Who asked first, and why.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HaltReason {
    /// The agent, or the application.
    pub by: String,
    /// In words.
    pub why: String,
}

impl Halt {
    /// A halt that nobody requested yet, of threads that look for work by themselves.
    pub fn new() -> Self {
        Self::default()
    }

    /// The same for threads that wake each other, and those of other halts with the same bells.
    pub fn with_bells(bells: &Bells) -> Self {
        Self {
            reason: Arc::default(),
            bells: bells.clone(),
            pulse: Pulse::default(),
        }
    }

    /// The same for threads whose signs of life somebody gives while they are held up.
    #[must_use]
    pub fn with_pulse(self, pulse: &Pulse) -> Self {
        let pulse = pulse.clone();
        Self { pulse, ..self }
    }

    /// Who gives its threads' signs of life while they are held up.
    pub fn pulse(&self) -> &Pulse {
        &self.pulse
    }

    /// What its threads wake each other by.
    pub fn bells(&self) -> &Bells {
        &self.bells
    }

    /// Asks all threads to close their agents, and wakes them. Only the first reason is kept.
    pub fn request(&self, by: &str, why: &str) {
        // A second request changes nothing: the node is stopping already.
        let _ = self.reason.set(HaltReason {
            by: by.to_owned(),
            why: why.to_owned(),
        });
        self.bells.ring_all();
    }

    /// Whether somebody asked.
    #[inline]
    pub fn is_requested(&self) -> bool {
        self.reason.get().is_some()
    }

    /// The first reason.
    #[inline]
    pub fn reason(&self) -> Option<&HaltReason> {
        self.reason.get()
    }
}
