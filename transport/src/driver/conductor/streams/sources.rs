//! The publications and images as a group: the operations that may concern any kind of them, and
//! the lookups with which subscriptions find those that they can read.

use taranis_runtime::composite;

use super::{
    images::Images,
    ipc::IpcPublications,
    links::{Place, Source},
    network::NetworkPublications,
};
use crate::{
    counters::SystemCounter,
    driver::conductor::{
        clients::PublicationRef, commands::reply::Refusal, context::Context,
        endpoints::send::SendEndpoints,
    },
    uri::UdpChannel,
};

/// The maximum length of the reason for rejecting an image, in bytes.
const REASON_MAX: usize = 1023;

composite! {
    /// The three kinds of source, and the endpoints by which spies choose among publications.
    pub(crate) struct Streams {
        data {
            pub(crate) send_endpoints: SendEndpoints,
        }
        pub(crate) ipc: IpcPublications,
        pub(crate) network: NetworkPublications,
        pub(crate) images: Images,
    }
}

impl Streams {
    pub(crate) fn release(
        &mut self,
        context: &mut Context,
        publication: PublicationRef,
        client_id: i64,
        revoke: bool,
    ) {
        match publication {
            PublicationRef::Ipc(id) => self.ipc.release(context, id, client_id, revoke),
            PublicationRef::Network(id) => self.network.release(context, id, revoke),
        }
    }

    pub(crate) fn end_response_setup(&mut self, context: &mut Context, publication_id: i64) {
        if let Some(image) = self.network.answered_image(publication_id) {
            self.images.end_offer(context, image, publication_id);
        }
    }

    pub(crate) fn reject_image(
        &mut self,
        context: &mut Context,
        id: i64,
        reason: &[u8],
    ) -> Result<(), Refusal> {
        let text = if reason.len() > REASON_MAX {
            format!("Invalidation reason_text must be {REASON_MAX} bytes or less")
        } else if self.images.reject(context, id, reason) || self.ipc.reject(context, id, reason) {
            context.count(SystemCounter::ImagesRejected);
            return Ok(());
        } else {
            format!("Unable to resolve image for correlationId={id}")
        };
        Err(Refusal::generic(text))
    }

    pub(crate) fn has_session(&self, stream_id: i32, session_id: i32) -> bool {
        !self.ipc.ids(stream_id, Some(session_id)).is_empty()
            || !self.network.ids(stream_id, Some(session_id)).is_empty()
    }

    /// Returns the ids of the sources with this stream id, of one session or of all, oldest first.
    pub(crate) fn ids(&self, place: Place, stream_id: i32, session_id: Option<i32>) -> Vec<i64> {
        match place {
            Place::Ipc => self.ipc.ids(stream_id, session_id),
            Place::Spied => self.network.ids(stream_id, session_id),
            Place::Endpoint(endpoint) => self.images.ids(endpoint, stream_id, session_id),
        }
    }

    pub(crate) fn get_mut(&mut self, place: Place, id: i64) -> Option<&mut dyn Source> {
        match place {
            Place::Ipc => self.ipc.source(id),
            Place::Spied => self.network.source(id),
            Place::Endpoint(_) => self.images.source(id),
        }
    }

    /// Returns whether a spy's `channel` refers to the endpoint of publication `id`.
    pub(super) fn is_spied_by(&self, id: i64, channel: &UdpChannel) -> bool {
        let endpoint = self.network.endpoint_of(id);
        endpoint.is_some_and(|endpoint| self.send_endpoints.is_meant_by(endpoint, channel))
    }
}
