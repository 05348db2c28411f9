//! The stop flag (`Halt`) that all threads of a node share. It keeps the reason of the first stop
//! request.

use std::sync::{Arc, OnceLock};

use crate::{heartbeat::Heartbeats, wakers::Wakers};

/// The request to stop, shared by the threads of one node (and by nothing else: two nodes in one process have two).
#[derive(Clone, Debug, Default)]
pub struct Halt {
    reason: Arc<OnceLock<HaltReason>>,
    wakers: Wakers,
    heartbeats: Heartbeats,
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
    pub fn with_wakers(wakers: &Wakers) -> Self {
        Self {
            reason: Arc::default(),
            wakers: wakers.clone(),
            heartbeats: Heartbeats::default(),
        }
    }

    /// The same for threads whose signs of life somebody gives while they are held up.
    #[must_use]
    pub fn with_heartbeats(self, heartbeats: &Heartbeats) -> Self {
        let heartbeats = heartbeats.clone();
        Self { heartbeats, ..self }
    }

    /// Who gives its threads' signs of life while they are held up.
    pub fn heartbeats(&self) -> &Heartbeats {
        &self.heartbeats
    }

    /// What its threads wake each other by.
    pub fn wakers(&self) -> &Wakers {
        &self.wakers
    }

    /// Asks all threads to close their agents, and wakes them. Only the first reason is kept.
    pub fn request(&self, by: &str, why: &str) {
        // A second request changes nothing: the node is stopping already.
        let _ = self.reason.set(HaltReason {
            by: by.to_owned(),
            why: why.to_owned(),
        });
        self.wakers.wake_all();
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
