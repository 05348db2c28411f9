//! The former names of released items, which keep older programs compiling.
//!
//! Each private module here is re-exported by the public module that it is named after. Enums,
//! traits and tuple structs are re-exported rather than aliased, because a type alias cannot stand
//! for them everywhere. The compiler does not warn about the use of a re-export.

use std::sync::Arc;

use taranis_runtime::{agent::WorkStatus, clock::Now, mem::RegionMapper, wakers::RemoteWaker};

use crate::{
    client::{Aeron, ClientConductor, Connect},
    cnc::{Attach, DriverHeartbeat, NewCnc},
    driver::DriverConductor,
    log::Reader,
};

pub(crate) mod attach {
    #[doc(hidden)]
    pub use crate::cnc::CncProbe as Glance;
    #[doc(hidden)]
    pub use crate::cnc::probe_cnc as glance;
}

pub(crate) mod create {
    #[doc(hidden)]
    #[deprecated(note = "use `DriverHeartbeat`")]
    pub type Heart = crate::cnc::DriverHeartbeat;
}

pub(crate) mod security {
    #[doc(hidden)]
    #[deprecated(note = "use `PasswordQueue`")]
    pub type PasswordCounter = crate::security::PasswordQueue;
    #[doc(hidden)]
    #[deprecated(note = "use `AccessControl`")]
    pub type Guards = crate::security::AccessControl;
    #[doc(hidden)]
    #[deprecated(note = "use `PasswordWorker`")]
    pub type PasswordDesk = crate::security::PasswordWorker;
}

pub(crate) mod client {
    #[doc(hidden)]
    #[deprecated(note = "use `PublicationInfo`")]
    pub type PublicationFacts = crate::client::PublicationInfo;
}

impl DriverConductor {
    #[doc(hidden)]
    #[deprecated(note = "use `driver_heartbeat`")]
    pub fn heart(&self) -> DriverHeartbeat {
        self.driver_heartbeat()
    }
}

impl NewCnc {
    #[doc(hidden)]
    #[deprecated(note = "use `driver_heartbeat`")]
    pub fn heart(&self) -> DriverHeartbeat {
        self.driver_heartbeat()
    }
}

impl Reader {
    #[doc(hidden)]
    #[deprecated(note = "use `with_remote_waker`")]
    #[must_use]
    pub fn knocking(self, is_ipc: bool, remote_waker: Arc<RemoteWaker>) -> Self {
        self.with_remote_waker(is_ipc, remote_waker)
    }
}

impl Aeron {
    #[doc(hidden)]
    #[deprecated(note = "use `is_terminated`")]
    pub fn is_at_end(&self) -> bool {
        self.is_terminated()
    }
}

impl Attach {
    #[doc(hidden)]
    #[deprecated(note = "use `next_poll_ns`")]
    pub fn next_look_ns(&self) -> i64 {
        self.next_poll_ns()
    }
}

impl ClientConductor {
    #[doc(hidden)]
    #[deprecated(note = "use `is_terminated`")]
    pub fn is_at_end(&self) -> bool {
        self.is_terminated()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `do_cycle`")]
    pub fn turn(&mut self, now: Now, names: &RegionMapper) -> WorkStatus {
        self.do_cycle(now, names)
    }
}

impl Connect {
    #[doc(hidden)]
    #[deprecated(note = "use `next_poll_ns`")]
    pub fn next_look_ns(&self) -> i64 {
        self.next_poll_ns()
    }
}
