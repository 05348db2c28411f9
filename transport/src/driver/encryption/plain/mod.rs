//! Where a driver without encryption may carry plain traffic (spec 03 §11.10).

mod local_users;

use std::sync::{Arc, OnceLock};

pub(crate) use self::local_users::LocalUsers;
use crate::driver::DriverConductor;

/// Where a driver without encryption may carry traffic. Clients may send credentials in either case.
///
/// A driver for which nobody has chosen carries traffic anywhere, as Aeron's does, but Taranis's clients
/// send no credentials to other machines through it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlainTraffic {
    /// The driver binds only loopback addresses, and refuses every channel that needs another. It may also
    /// [keep other users out](crate::driver::MediaDriver::with_local_users_checked).
    Loopback,
    /// The user has turned encryption off.
    Anywhere,
}

/// The choice of a driver's [`PlainTraffic`]. It can be made until the driver starts to run.
#[derive(Clone, Debug, Default)]
pub struct PlainTrafficChoice(Arc<OnceLock<PlainTraffic>>);

impl PlainTrafficChoice {
    /// Returns the choice of the driver with this conductor.
    pub fn of(conductor: &DriverConductor) -> Self {
        conductor.plain_traffic.clone()
    }

    /// Makes the choice, unless it has been made. It has no effect on a driver with encryption.
    pub fn choose(&self, traffic: PlainTraffic) {
        self.0.get_or_init(|| traffic);
    }

    pub(crate) fn get(&self) -> Option<PlainTraffic> {
        self.0.get().copied()
    }
}
