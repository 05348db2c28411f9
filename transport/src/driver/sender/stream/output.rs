//! What the duty cycle of a publication writes to.

use taranis_runtime::io::Ticket;

use crate::driver::{
    encryption::Outlet, network_counters::SenderSystem, sender::flights::SendKind,
};

/// The outputs of a stream's duty cycle: the send queue, a callback that records in-flight sends,
/// and the system counters.
pub(in crate::driver::sender) struct StreamOutput<'a> {
    pub(in crate::driver::sender) net: Outlet<'a>,
    pub(in crate::driver::sender) flights: &'a mut dyn FnMut(Ticket, i64, SendKind),
    pub(in crate::driver::sender) system: &'a SenderSystem,
    /// The wall-clock time, for send timestamps.
    pub(in crate::driver::sender) epoch_ns: i64,
}
