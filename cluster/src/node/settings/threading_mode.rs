//! The threading modes, each of which names a thread layout.

use taranis_runtime::{
    config::Setting,
    idle::IdleStrategy,
    layout::{Layout, ThreadSpec},
};

/// The assignment of agents to threads.
///
/// The first three modes are Aeron's. Aeron's `INVOKER` mode is meant for applications that embed a
/// driver. As in `aeronmd`, it is treated as [`Self::Shared`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ThreadingMode {
    /// The conductor, the sender and the receiver each have their own thread.
    #[default]
    Dedicated,
    /// The sender and the receiver share a thread, and the conductor has another.
    SharedNetwork,
    /// The driver runs on one thread, except for creating log buffers and sockets and resolving
    /// names.
    Shared,
    /// The whole process runs on one thread. A slow DNS server stalls all of it.
    OneCore,
    /// Behaves as [`Self::Dedicated`] if there is a core for each thread on a message's path.
    ///
    /// With fewer cores, every message would wait for context switches. The whole process then runs
    /// on one thread, except for blocking operations, and a slow service callback stalls its node.
    Auto,
}

/// The number of threads that a message passes through in [`ThreadingMode::Dedicated`].
pub(super) const DEDICATED_THREADS: usize = 6;
/// The roles of the agents that may block: the workers for blocking operations in general
/// (`blocking_ops`), for name lookups (`resolver`), for fsync (`flushes`), for password checks
/// (`passwords`) and for handshakes (`keys`).
pub(crate) const HELPERS: [&str; 5] = ["chores", "resolver", "flushes", "passwords", "keys"];

impl ThreadingMode {
    /// Returns the name of this mode's thread layout.
    pub(crate) fn layout_name(self) -> &'static str {
        match self {
            Self::Dedicated => "dedicated",
            Self::SharedNetwork => "shared-network",
            Self::Shared => "shared",
            Self::OneCore => "one-core",
            Self::Auto => "auto",
        }
    }

    /// Returns Aeron's name for this mode, as it appears in the labels of the driver's counters.
    pub(crate) fn aeron_name(self) -> &'static str {
        match self {
            Self::Dedicated => "DEDICATED",
            Self::SharedNetwork => "SHARED_NETWORK",
            Self::Shared | Self::OneCore | Self::Auto => "SHARED",
        }
    }

    /// Returns this mode's thread layout for the given number of cores.
    pub(super) fn layout(self, cores: usize, idle: IdleStrategy) -> Option<Layout> {
        let dedicated = || Layout::named(Self::Dedicated.layout_name(), idle);
        if self != Self::Auto {
            return Layout::named(self.layout_name(), idle);
        }
        if cores >= DEDICATED_THREADS {
            return dedicated();
        }
        let mut layout = Layout::named(Self::OneCore.layout_name(), idle)?;
        let is_helper = |thread: &ThreadSpec| HELPERS.iter().any(|role| has_role(thread, role));
        for helper in dedicated()?.threads.into_iter().filter(is_helper) {
            for thread in &mut layout.threads {
                thread.roles.retain(|role| !has_role(&helper, role));
            }
            layout.threads.push(helper);
        }
        Some(layout)
    }
}

pub(super) fn has_role(thread: &ThreadSpec, role: &str) -> bool {
    thread.roles.iter().any(|entry| entry == role)
}

impl Setting for ThreadingMode {
    fn parse(text: &str) -> Option<Self> {
        let name = text.to_ascii_lowercase().replace('_', "-");
        if name == "invoker" {
            return Some(Self::Shared);
        }
        let modes = [
            Self::Dedicated,
            Self::SharedNetwork,
            Self::Shared,
            Self::OneCore,
            Self::Auto,
        ];
        modes.into_iter().find(|mode| mode.layout_name() == name)
    }

    fn show(&self) -> String {
        self.layout_name().to_ascii_uppercase().replace('-', "_")
    }
}
