//! Selects a thread's I/O backend. The automatic choice is `io_uring` if the kernel allows it, and
//! plain system calls otherwise.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use super::{
    blocking::BlockingOpCounter,
    busy_poll::BusyPoll,
    plain::PlainBackend,
    uring::{DormantRing, RingBackend, RingRefused, RingSizes},
};
use crate::{invoker::BackendMaker, mem::RegionMapper};

/// The requested I/O backend.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BackendChoice {
    /// Use `io_uring` if the kernel allows it. Otherwise use plain system calls, and log one
    /// warning with the cause.
    #[default]
    Auto,
    /// Use `io_uring`, and fail if it is unavailable.
    Ring,
    /// Use plain system calls.
    Plain,
}

/// A factory for the backends of a node's threads. With [`BackendChoice::Auto`], they use
/// `io_uring` until the kernel refuses a ring, and plain system calls from then on.
///
/// ```
/// use taranis_runtime::{io::{BackendChoice, Backends}, mem::RegionMapper};
///
/// let backends = Backends::choose(BackendChoice::Auto)?;
/// let maker = backends.maker(RegionMapper::of_files(), None)?;
/// assert!(["io_uring", "plain"].contains(&maker().kind()));
/// # Ok::<(), taranis_runtime::io::uring::RingRefused>(())
/// ```
#[derive(Clone, Debug)]
pub struct Backends {
    choice: BackendChoice,
    /// The kernel's first refusal to create a ring. Clones share it, so that only one warning is
    /// logged.
    refusal: Arc<OnceLock<RingRefused>>,
    busy_poll: BusyPoll,
}

impl Backends {
    /// Creates the factory for a node, and probes the kernel for `io_uring` support if needed.
    ///
    /// # Errors
    /// [`RingRefused`] if the choice is [`BackendChoice::Ring`] and the kernel refuses a ring.
    pub fn choose(choice: BackendChoice) -> Result<Self, RingRefused> {
        let backends = Self {
            choice,
            refusal: Arc::default(),
            busy_poll: BusyPoll::default(),
        };
        backends.next_ring()?;
        Ok(backends)
    }

    fn uses_rings(&self) -> bool {
        self.choice != BackendChoice::Plain && self.refusal().is_none()
    }

    /// Creates a ring, or returns `None` if plain system calls are to be used.
    fn next_ring(&self) -> Result<Option<DormantRing>, RingRefused> {
        if !self.uses_rings() {
            return Ok(None);
        }
        match DormantRing::create(RingSizes::default()) {
            Err(refusal) if self.choice == BackendChoice::Auto => {
                self.refusal.get_or_init(|| {
                    tracing::warn!("{refusal}; running on plain system calls");
                    refusal
                });
                Ok(None)
            }
            created => created.map(Some),
        }
    }

    /// Sets how long the kernel polls the network card's queues before a receive finds a socket
    /// empty or a thread sleeps (`SO_BUSY_POLL`). With zero, the system's settings apply. With any other
    /// duration, a thread that spins tries every socket in every duty cycle, so that it polls the card too.
    #[must_use]
    pub fn busy_polling(self, duration: Duration) -> Self {
        Self {
            busy_poll: BusyPoll::new(duration),
            ..self
        }
    }

    /// Returns `io_uring` or `plain`: the kind of the next backend.
    pub fn kind(&self) -> &'static str {
        if self.uses_rings() {
            "io_uring"
        } else {
            "plain"
        }
    }

    /// Returns the reason for falling back from `io_uring` to plain system calls, if that has
    /// happened.
    pub fn refusal(&self) -> Option<&RingRefused> {
        self.refusal.get()
    }

    /// Returns a function that creates one thread's backend. The ring is created now, so that a
    /// refusal is known immediately, and is bound to the thread that calls the function. If
    /// `blocking_ops` is `None`, blocking operations are performed inline.
    ///
    /// # Errors
    /// [`RingRefused`] for [`BackendChoice::Ring`] if the kernel refuses a further ring, for
    /// example for lack of memory.
    pub fn maker(
        &self,
        names: RegionMapper,
        blocking_ops: Option<BlockingOpCounter>,
    ) -> Result<BackendMaker, RingRefused> {
        let busy_poll = self.busy_poll.clone();
        let Some(ring) = self.next_ring()? else {
            return Ok(Box::new(move || {
                Box::new(PlainBackend::new(names, blocking_ops).busy_polling(busy_poll))
            }));
        };
        Ok(Box::new(move || {
            let backend =
                RingBackend::new(ring, names, blocking_ops).map(|it| it.busy_polling(busy_poll));
            Box::new(backend.expect("a ring that was granted and not enabled can be enabled"))
        }))
    }
}
