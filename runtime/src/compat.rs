//! The former names of released items, which keep older programs compiling.
//!
//! Each private module here is re-exported by the public module that it is named after. Enums,
//! traits and tuple structs are re-exported rather than aliased, because a type alias cannot stand
//! for them everywhere. The compiler does not warn about the use of a re-export.

use crate::{
    halt::Halt,
    heartbeat::{HeartbeatWriter, Heartbeats},
    io::{BlockingOp, Ticket},
    log_limiter::{LogLimiter, RepeatCount},
    mem::mark_file::MarkFile,
    testing::held::HeldQueues,
    wakers::{Listener, RemoteWaker, Waker, WakerRegistry, Wakers},
};

pub(crate) mod root {

    #[doc(hidden)]
    #[deprecated(note = "use `wakers`")]
    pub mod bells {
        pub use crate::wakers::*;
        #[doc(hidden)]
        #[deprecated(note = "use `Waker`")]
        pub type Bell = Waker;
        #[doc(hidden)]
        #[deprecated(note = "use `Wakers`")]
        pub type Bells = Wakers;
        #[doc(hidden)]
        #[deprecated(note = "use `WakerRegistry`")]
        pub type Household = WakerRegistry;
        #[doc(hidden)]
        #[deprecated(note = "use `RemoteWaker`")]
        pub type Knocker = RemoteWaker;
    }

    #[doc(hidden)]
    #[deprecated(note = "use `retry_backoff`")]
    pub mod pacer {
        pub use crate::retry_backoff::*;
        #[doc(hidden)]
        #[deprecated(note = "use `RetryBackoff`")]
        pub type Pacer = RetryBackoff;
    }

    #[doc(hidden)]
    #[deprecated(note = "use `heartbeat`")]
    pub mod pulse {
        #[doc(hidden)]
        pub use crate::heartbeat::HeartbeatWriter as SignOfLife;
        pub use crate::heartbeat::*;
        #[doc(hidden)]
        #[deprecated(note = "use `Heartbeats`")]
        pub type Pulse = Heartbeats;
        #[doc(hidden)]
        #[deprecated(note = "use `HeartbeatAgent`")]
        pub type PulseAgent = HeartbeatAgent;
    }

    #[doc(hidden)]
    #[deprecated(note = "use `log_limiter`")]
    pub mod said {
        pub use crate::log_limiter::*;
        #[doc(hidden)]
        #[deprecated(note = "use `LogLimiter`")]
        pub type Said = LogLimiter;
        #[doc(hidden)]
        #[deprecated(note = "use `RepeatCount`")]
        pub type Again = RepeatCount;
    }
}

pub(crate) mod agent {
    #[doc(hidden)]
    pub use crate::agent::WorkStatus as Turn;
}

pub(crate) mod invoker {
    #[doc(hidden)]
    pub use crate::invoker::CycleStatus as Cycled;
}

pub(crate) mod io {
    #[doc(hidden)]
    pub use crate::io::BlockingOp as Chore;
    #[doc(hidden)]
    #[deprecated(note = "use `BlockingOps`")]
    pub type Chores = crate::io::BlockingOps;
    #[doc(hidden)]
    #[deprecated(note = "use `BlockingOpCounter`")]
    pub type ChoreCounter = crate::io::BlockingOpCounter;
    #[doc(hidden)]
    #[deprecated(note = "use `BlockingWorker`")]
    pub type ChoreDesk = crate::io::BlockingWorker;
    #[doc(hidden)]
    #[deprecated(note = "use `IoQueues`")]
    pub type Desk = crate::io::IoQueues;
    #[doc(hidden)]
    #[deprecated(note = "use `FsyncWorker`")]
    pub type FlushDesk = crate::io::FsyncWorker;
    #[doc(hidden)]
    #[deprecated(note = "use `CompletionQueue`")]
    pub type Mail = crate::io::CompletionQueue;

    #[doc(hidden)]
    #[deprecated(note = "use `blocking`")]
    pub mod chores {
        #[expect(deprecated, reason = "both paths were released")]
        pub use super::{Chore, ChoreCounter, ChoreDesk, Chores};
        pub use crate::io::blocking::*;
        #[doc(hidden)]
        #[deprecated(note = "use `BLOCKING_OPS_PER_AGENT`")]
        pub const CHORES_PER_AGENT: usize = BLOCKING_OPS_PER_AGENT;
    }

    #[doc(hidden)]
    #[deprecated(note = "use `queues`")]
    pub mod desk {
        pub use crate::io::queues::*;
        #[doc(hidden)]
        #[deprecated(note = "use `IoQueues`")]
        pub type Desk = IoQueues;
    }

    #[doc(hidden)]
    #[deprecated(note = "use `completions`")]
    pub mod mail {
        pub use crate::io::completions::*;
        #[doc(hidden)]
        #[deprecated(note = "use `CompletionQueue`")]
        pub type Mail = CompletionQueue;
    }
}

pub(crate) mod names {
    #[doc(hidden)]
    pub use crate::mem::FileRegions as FileNames;
    #[doc(hidden)]
    pub use crate::mem::RegionSource as NameSource;
    #[doc(hidden)]
    #[deprecated(note = "use `RegionMapper`")]
    pub type Names = crate::mem::RegionMapper;
}

pub(crate) mod held {
    #[doc(hidden)]
    #[deprecated(note = "use `HeldQueues`")]
    pub type HeldDesk = crate::testing::held::HeldQueues;
}

pub(crate) mod waiting {
    #[doc(hidden)]
    #[deprecated(note = "use `TIMEOUT`")]
    pub const PATIENCE: std::time::Duration = crate::testing::TIMEOUT;
}

pub(crate) mod runner {
    #[doc(hidden)]
    #[deprecated(note = "use `BlockedThread`")]
    pub type Left = crate::runner::BlockedThread;
}

pub(crate) mod config {
    #[doc(hidden)]
    #[deprecated(note = "use `MatchedKey`")]
    pub type Taken = crate::config::MatchedKey;
}

impl Halt {
    #[doc(hidden)]
    #[deprecated(note = "use `with_wakers`")]
    pub fn with_bells(wakers: &Wakers) -> Self {
        Self::with_wakers(wakers)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `with_heartbeats`")]
    #[must_use]
    pub fn with_pulse(self, heartbeats: &Heartbeats) -> Self {
        self.with_heartbeats(heartbeats)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `heartbeats`")]
    pub fn pulse(&self) -> &Heartbeats {
        self.heartbeats()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `wakers`")]
    pub fn bells(&self) -> &Wakers {
        self.wakers()
    }
}

impl HeldQueues {
    #[doc(hidden)]
    #[deprecated(note = "use `take_blocking_ops`")]
    pub fn take_chores(&mut self) -> Vec<(Ticket, BlockingOp)> {
        self.take_blocking_ops()
    }
}

impl LogLimiter {
    #[doc(hidden)]
    #[deprecated(note = "use `admit`")]
    pub fn hear(&mut self, text: &str, now_ns: i64) -> Option<RepeatCount> {
        self.admit(text, now_ns)
    }
}

impl MarkFile {
    #[doc(hidden)]
    #[deprecated(note = "use `heartbeat_writer`")]
    pub fn sign_of_life(&self) -> Option<Box<dyn HeartbeatWriter>> {
        self.heartbeat_writer()
    }
}

impl RemoteWaker {
    #[doc(hidden)]
    #[deprecated(note = "use `wake`")]
    pub fn knock(&self) {
        self.wake();
    }

    #[doc(hidden)]
    #[deprecated(note = "use `wake_readers`")]
    pub fn knock_for_readers(&self) {
        self.wake_readers();
    }
}

impl Waker {
    #[doc(hidden)]
    #[deprecated(note = "use `detached`")]
    pub fn unheard() -> Self {
        Self::detached()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `is_woken`")]
    pub fn is_rung(&self) -> bool {
        self.is_woken()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `wake_others`")]
    pub fn ring_others(&self) {
        self.wake_others();
    }

    #[doc(hidden)]
    #[deprecated(note = "use `wake_helpers`")]
    pub fn ring_helpers(&self) {
        self.wake_helpers();
    }

    #[doc(hidden)]
    #[deprecated(note = "use `wakes_sent`")]
    pub fn rung(&self) -> u64 {
        self.wakes_sent()
    }
}

impl WakerRegistry {
    #[doc(hidden)]
    #[deprecated(note = "use `retain_remote_wakers`")]
    pub fn retain_knockers(&self, keeps: impl FnMut(i64) -> bool) {
        self.retain_remote_wakers(keeps);
    }
}

impl Wakers {
    #[doc(hidden)]
    #[deprecated(note = "use `register`")]
    pub fn hang(&self, listener: Listener) -> Option<Waker> {
        self.register(listener)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `wake`")]
    pub fn ring(&self) {
        self.wake();
    }

    #[doc(hidden)]
    #[deprecated(note = "use `wake_all`")]
    pub fn ring_all(&self) {
        self.wake_all();
    }

    #[doc(hidden)]
    #[deprecated(note = "use `waker_registry`")]
    pub fn household(&self) -> WakerRegistry {
        self.waker_registry()
    }
}
