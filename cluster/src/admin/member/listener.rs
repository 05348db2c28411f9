//! The subscription on which a member receives queries and commands.

use std::ops::ControlFlow;

use taranis_runtime::{cycle::Cycle, retry_backoff::RetryBackoff};
use taranis_transport::{
    client::{Aeron, ImageHandlers, ImageInfo, RetriedRequest, Subscription},
    uri::{ChannelUri, HostPort, Media, keys},
};

use super::BUSY_NS;
use crate::{
    admin::{MS, TERM_LENGTH},
    module::ModuleContext,
};

/// The maximum number of messages that are read from one image in a duty cycle.
const MESSAGES_PER_IMAGE: usize = 4;

pub(super) struct Listener {
    aeron: Aeron,
    /// The channel, unless the member has no unicast ingress endpoint.
    channel: Option<String>,
    stream_id: i32,
    request: RetriedRequest<Subscription>,
    backoff: RetryBackoff,
    subscription: Option<Subscription>,
}

impl Listener {
    pub(super) fn new(aeron: Aeron, context: &ModuleContext, stream_id: i32) -> Self {
        let members = context.members.as_ref();
        let own = members.and_then(|members| members.get(context.member_id));
        Self {
            aeron,
            channel: own.and_then(|own| channel(&context.ingress_channel, &own.ingress)),
            stream_id,
            request: RetriedRequest::unsent(),
            backoff: RetryBackoff::new(1_000 * MS, 60_000 * MS),
            subscription: None,
        }
    }

    #[inline]
    pub(super) fn has_work(&mut self) -> bool {
        let subscription = self.subscription.as_mut();
        subscription.is_some_and(Subscription::has_work)
    }

    /// Passes messages to `handler`, and returns their number. An image is never read again after
    /// the handler has returned `Break` for it.
    pub(super) fn poll(
        &mut self,
        cycle: &mut Cycle<'_>,
        mut handler: impl FnMut(&mut Cycle<'_>, &ImageInfo, &[u8]) -> ControlFlow<()>,
    ) -> usize {
        let Some(subscription) = &mut self.subscription else {
            self.subscribe(cycle);
            return 0;
        };
        let (mut count, mut ended) = (0, Vec::new());
        for image in subscription.images() {
            let info = image.info().clone();
            // The sender chooses the term length. An image that is not read holds only a window.
            let mut has_ended = info.shape().term_length() > TERM_LENGTH;
            if !has_ended {
                // Every request fits one frame, so nothing is reassembled.
                count += image.poll_fragments(MESSAGES_PER_IMAGE, |fragment| {
                    has_ended = has_ended || handler(cycle, &info, fragment.payload).is_break();
                });
            }
            ended.extend(has_ended.then(|| info.correlation_id()));
        }
        for image_id in ended {
            subscription.take_image(image_id);
        }
        count
    }

    fn subscribe(&mut self, cycle: &mut Cycle<'_>) {
        let (Some(channel), now_ns) = (&self.channel, cycle.now.mono_ns) else {
            return;
        };
        if self.backoff.is_due(now_ns) {
            let (aeron, handlers) = (&self.aeron, ImageHandlers::default());
            let send = || aeron.async_add_subscription(channel, self.stream_id, handlers);
            match self.request.poll(send) {
                Ok(subscription) => self.subscription = subscription,
                Err(error) => {
                    tracing::warn!("remote administration cannot listen on {channel}: {error}");
                    self.request = RetriedRequest::unsent();
                    self.backoff.failed(now_ns);
                }
            }
        }
        if self.subscription.is_none() {
            cycle.wake.at(self.backoff.again_ns().max(now_ns + BUSY_NS));
        }
    }
}

/// Returns the channel to listen on. It shares the socket of a unicast ingress, and must therefore
/// have the same parameters. With multicast or IPC ingress, it uses the member's own endpoint.
fn channel(ingress_channel: &str, own_endpoint: &str) -> Option<String> {
    let is_multicast = |endpoint: &str| {
        let address = HostPort::parse(keys::ENDPOINT, endpoint).ok();
        let address = address.and_then(|address| address.literal());
        address.is_some_and(|address| address.ip().is_multicast())
    };
    let mut channel = ChannelUri::parse(ingress_channel).ok()?;
    if !channel.is_udp() || channel.get(keys::ENDPOINT).is_some_and(is_multicast) {
        let ingress = std::mem::replace(&mut channel, ChannelUri::new(Media::Udp));
        // The drivers that may use the ingress may ask for the status too.
        if let Some(peers) = ingress.get(keys::PEERS) {
            channel.put(keys::PEERS, peers).ok()?;
        }
        if ingress.bool(keys::ATS) == Ok(Some(true)) {
            channel.put(keys::ATS, "true").ok()?;
        }
    }
    if !channel.contains(keys::ENDPOINT) {
        channel.put(keys::ENDPOINT, own_endpoint).ok()?;
    }
    channel.remove(keys::SESSION_ID);
    (!is_multicast(channel.get(keys::ENDPOINT)?)).then(|| channel.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_listener_shares_a_unicast_ingress_socket_and_joins_no_multicast_group() {
        for (ingress, expected) in [
            ("aeron:udp?so-rcvbuf=1m", "so-rcvbuf=1m|endpoint=own:1"),
            ("aeron:udp?endpoint=0.0.0.0:2", "endpoint=0.0.0.0:2"),
            ("aeron:udp?endpoint=224.0.1.1:2|ttl=1", "endpoint=own:1"),
            (
                "aeron:udp?endpoint=224.0.1.1:2|peers=eu|ats=true",
                "peers=eu|ats=true|endpoint=own:1",
            ),
            ("aeron:ipc", "endpoint=own:1"),
        ] {
            let expected = format!("aeron:udp?{expected}");
            assert_eq!(channel(ingress, "own:1"), Some(expected));
        }
        assert_eq!(channel("aeron:udp", "224.0.1.1:2"), None);
    }
}
