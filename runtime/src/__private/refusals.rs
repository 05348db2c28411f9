//! Reports of datagrams that their destination has refused with ICMP "port unreachable".

use std::net::SocketAddr;

use crate::{
    io::{CompletionQueue, IoFailure, Socket, SocketToken},
    sim::Simulation,
};

/// Makes a socket that receives report refusals to [`refused_sockets`], also if it is not connected. A send
/// may fail with `ECONNREFUSED` instead.
///
/// # Errors
/// Returns the operating system's error if it rejects the socket option.
pub fn report_refusals(socket: &mut SocketToken) -> Result<(), IoFailure> {
    socket.report_refusals()
}

/// Returns the sockets that have had a datagram refused since the agent's last duty cycle.
#[inline]
pub fn refused_sockets(mail: &CompletionQueue) -> &[Socket] {
    mail.refusals()
}

/// Gives the simulated socket with this address a refusal that no datagram has caused.
pub fn forge_refusal(simulation: &mut Simulation, socket: SocketAddr) {
    simulation.forge_refusal(socket);
}
