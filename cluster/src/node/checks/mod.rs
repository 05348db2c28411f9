//! The checks that refuse to start a node whose settings cannot work on its machine.

pub(super) mod channels;
pub(crate) mod example;
pub(crate) mod listeners;
pub(super) mod mtu;
pub(crate) mod safety;
pub(super) mod session_capacity;
pub(super) mod shared_driver;
pub(crate) mod space;
