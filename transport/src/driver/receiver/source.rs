//! The origin of a received datagram.

use std::{collections::BTreeMap, net::SocketAddr};

use taranis_runtime::{
    idmap::IdMap,
    io::{Datagram, Socket},
};

use super::endpoint::Endpoint;
use crate::driver::delegates::ReceiveEndpointId;

/// The origin of a datagram, as an image knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Source {
    /// The registration id of the destination on which the datagram arrived.
    pub(super) destination: i64,
    /// The address for an image's control frames.
    pub(super) control: SocketAddr,
}

/// Returns the endpoint on which a datagram arrived, and its origin.
pub(super) fn endpoint_of<'e>(
    endpoints: &'e mut IdMap<Endpoint>,
    by_socket: &BTreeMap<Socket, ReceiveEndpointId>,
    datagram: &Datagram<'_>,
) -> Option<(&'e mut Endpoint, Source)> {
    let endpoint = endpoints.get_mut(by_socket.get(&datagram.socket)?.0)?;
    let destination = endpoint.destinations.by_socket(datagram.socket)?;
    let source = Source {
        destination: destination.registration_id,
        control: destination.control_for(datagram.from),
    };
    Some((endpoint, source))
}
