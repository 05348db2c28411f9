//! The former names of released items, which keep older programs compiling.
//!
//! Each private module here is re-exported by the public module that it is named after. Enums,
//! traits and tuple structs are re-exported rather than aliased, because a type alias cannot stand
//! for them everywhere. The compiler does not warn about the use of a re-export.

use std::sync::Arc;

use taranis_runtime::wakers::RemoteWaker;

use crate::{
    cnc::{DriverHeartbeat, NewCnc},
    driver::DriverConductor,
    log::Reader,
};

pub(crate) mod cnc {
    #[doc(hidden)]
    pub use crate::cnc::CncProbe as Glance;
    #[doc(hidden)]
    pub use crate::cnc::probe_cnc as glance;
    #[doc(hidden)]
    #[deprecated(note = "use `DriverHeartbeat`")]
    pub type Heart = crate::cnc::DriverHeartbeat;
}

pub(crate) mod security {
    #[doc(hidden)]
    #[deprecated(note = "use `AccessControl`")]
    pub type Guards = crate::security::AccessControl;
    #[doc(hidden)]
    #[deprecated(note = "use `PasswordWorker`")]
    pub type PasswordDesk = crate::security::PasswordWorker;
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
