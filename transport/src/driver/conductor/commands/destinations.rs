//! The handling of commands that add and remove the destinations of a publication (spec 04 §2.12,
//! 03 §2.11).

use std::net::SocketAddr;

use super::{
    reply::Refusal,
    work::{CommandIds, Progress},
};
use crate::{
    command::ErrorCode,
    driver::{
        conductor::{
            context::Context,
            endpoints::send::SendEndpoints,
            names::resolve::{Purpose, read_channel},
            streams::network::NetworkPublications,
        },
        delegates::SendEndpointId,
    },
    uri::{UdpChannel, check_send_destination, keys},
};

/// One step of a client's command about the destinations of a publication.
pub(crate) struct DestinationCommand<'a> {
    request: CommandIds,
    context: &'a mut Context,
    endpoints: &'a mut SendEndpoints,
    endpoint: SendEndpointId,
    publication_id: i64,
}

impl<'a> DestinationCommand<'a> {
    /// Fails unless the publication exists and has `control-mode=manual`.
    pub(crate) fn new(
        request: CommandIds,
        context: &'a mut Context,
        endpoints: &'a mut SendEndpoints,
        publications: &NetworkPublications,
        publication_id: i64,
    ) -> Result<Self, Refusal> {
        let Some(endpoint) = publications.endpoint_of(publication_id) else {
            let text = format!("unknown publication registration_id={publication_id}");
            return Err(Refusal::new(ErrorCode::UnknownPublication, text));
        };
        endpoints.check_manual(endpoint, publication_id)?;
        Ok(Self {
            request,
            context,
            endpoints,
            endpoint,
            publication_id,
        })
    }

    /// Validates a destination that is to be added, and starts to resolve its hostnames.
    pub(crate) fn begin_add(self, channel: &str) -> Result<Progress, Refusal> {
        let uri = read_channel(self.context, channel)?;
        check_send_destination(&uri)?;
        let publication_id = self.publication_id;
        Progress::resolve(&uri, Purpose::AddDestination { publication_id })
    }

    /// Adds a destination. `address` is `None` if its hostname could not be resolved yet.
    pub(crate) fn add(
        self,
        channel: &UdpChannel,
        address: Option<SocketAddr>,
    ) -> Result<Progress, Refusal> {
        let id = self.request.correlation_id;
        self.endpoints
            .add_destination(self.context, self.endpoint, id, channel, address)?;
        Ok(self.request.succeed(self.context))
    }

    /// Starts to remove a destination. A destination that was added by hostname is matched by that
    /// name, whatever the name resolves to now.
    pub(crate) fn begin_remove(self, channel: &str) -> Result<Progress, Refusal> {
        let uri = read_channel(self.context, channel)?;
        check_send_destination(&uri)?;
        let name = uri.get(keys::ENDPOINT).unwrap_or_default();
        let removed = self
            .endpoints
            .remove_destinations(self.context, self.endpoint, |_, peer| peer.is_named(name));
        if removed > 0 {
            return Ok(self.request.succeed(self.context));
        }
        let publication_id = self.publication_id;
        Progress::resolve(&uri, Purpose::RemoveDestination { publication_id })
    }

    pub(crate) fn remove_by_address(self, address: SocketAddr) -> Progress {
        self.endpoints
            .remove_destinations(self.context, self.endpoint, |_, peer| {
                peer.address() == Some(address)
            });
        self.request.succeed(self.context)
    }

    pub(crate) fn remove_by_id(self, destination_id: i64) -> Progress {
        self.endpoints
            .remove_destinations(self.context, self.endpoint, |id, _| id == destination_id);
        self.request.succeed(self.context)
    }
}
