//! The subscriptions on which a remote tool receives the members' answers.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use taranis_transport::client::{Adding, Aeron, ClientError, ImageHandlers, Subscription};

use super::RemoteContext;

/// One subscription for IPv4 and one for IPv6, each added when a member needs it.
///
/// By default they are bound to all local addresses. The kernel chooses the source address of each
/// query from its routes, and the member answers to that address.
#[derive(Default)]
pub(super) struct Replies([Option<Adding<Subscription>>; 2]);

impl Replies {
    /// Returns the port for answers, or `None` while its socket is being bound.
    pub(super) fn port(
        &mut self,
        aeron: &Aeron,
        context: &RemoteContext,
        is_ipv6: bool,
    ) -> Result<Option<u16>, ClientError> {
        let endpoint = match context.reply_endpoint {
            Some(endpoint) => endpoint,
            None if is_ipv6 => SocketAddr::from((Ipv6Addr::UNSPECIFIED, 0)),
            None => SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)),
        };
        let slot = &mut self.0[usize::from(endpoint.is_ipv6())];
        let Some(adding) = slot else {
            let (channel, handlers) = (
                format!("aeron:udp?endpoint={endpoint}"),
                ImageHandlers::default(),
            );
            let pending = aeron.async_add_subscription(&channel, context.stream_id, handlers)?;
            *slot = Some(Adding::Pending(pending));
            return Ok(None);
        };
        let bound = (adding.poll_mut()?).and_then(|it| it.local_socket_addresses().pop());
        Ok(bound.and_then(|address| address.rsplit_once(':')?.1.parse().ok()))
    }

    pub(super) fn poll(&mut self, mut handler: impl FnMut(&[u8])) {
        for adding in self.0.iter_mut().flatten() {
            if let Adding::Added(subscription) = adding {
                subscription.poll(64, |message| handler(message.payload));
            }
        }
    }
}
