//! The conductor's record of subscriptions, and their registration and removal (spec 04 §2.9).

use super::{core::ConductorTables, reply::Refusal, responses::Handshake};
use crate::{
    command::{ErrorCode, Event},
    driver::{delegates::ReceiveEndpointId, event_log::Code},
    uri::{SubscriptionParams, UdpChannel},
};

/// A subscription, or one local (IPC or spy) destination of a multi-destination subscription.
#[derive(Debug)]
pub(crate) struct Subscription {
    pub(crate) registration_id: i64,
    pub(crate) client_id: i64,
    pub(crate) stream_id: i32,
    /// The session that the subscription is restricted to, if any.
    pub(crate) session_id: Option<i32>,
    /// The channel URI as the client sent it.
    pub(crate) channel: String,
    pub(crate) params: SubscriptionParams,
    pub(crate) kind: SubscriptionKind,
    /// The progress in learning the session id of the server's response publication. It is `None`
    /// unless the channel has `control-mode=response`.
    pub(crate) handshake: Option<Handshake>,
    /// Whether linking to a matching stream failed because no position counter was free.
    pub(crate) lacks_link: bool,
}

/// The kind of source that a subscription reads.
#[derive(Debug)]
pub(crate) enum SubscriptionKind {
    Ipc,
    Spy(Box<UdpChannel>),
    Network(ReceiveEndpointId),
}

impl Subscription {
    /// Returns whether the receiver must accept packets for this subscription. For a response
    /// subscription, that begins only once it has learned its session id.
    fn has_interest(&self) -> bool {
        matches!(self.handshake, None | Some(Handshake::Complete))
    }

    fn is_local_destination(&self, registration_id: i64, channel: &str) -> bool {
        let is_local = !matches!(self.kind, SubscriptionKind::Network(_));
        is_local && self.registration_id == registration_id && self.channel == channel
    }
}

impl ConductorTables {
    /// Registers a subscription, responds to the client, and then gives the subscription an image
    /// of each matching stream that already exists.
    pub(super) fn register_subscription(
        &mut self,
        subscription: Subscription,
    ) -> Result<(), Refusal> {
        if let Err(refusal) = self.client(subscription.client_id) {
            if let SubscriptionKind::Network(id) = subscription.kind {
                self.close_if_unused(id);
            }
            return Err(refusal);
        }
        let channel_status_id = match subscription.kind {
            SubscriptionKind::Ipc | SubscriptionKind::Spy(_) => -1,
            SubscriptionKind::Network(id) => self
                .receive_endpoints
                .get(id.0)
                .map_or(-1, |endpoint| endpoint.status.id),
        };
        if let SubscriptionKind::Network(id) = subscription.kind
            && subscription.has_interest()
        {
            self.add_interest(id, subscription.stream_id, subscription.session_id);
        }
        let correlation_id = subscription.registration_id;
        self.subscriptions.push(subscription);
        self.reply.send(&Event::SubscriptionReady {
            correlation_id,
            channel_status_id,
        });
        self.link_subscription(self.subscriptions.len() - 1);
        Ok(())
    }

    pub(super) fn remove_subscription(
        &mut self,
        (client_id, correlation_id): (i64, i64),
        registration_id: i64,
    ) -> Result<(), Refusal> {
        if !self.drop_subscription(|subscription| subscription.registration_id == registration_id) {
            let text = format!(
                "unknown subscription client_id={client_id} registration_id={registration_id}"
            );
            return Err(Refusal::new(ErrorCode::UnknownSubscription, text));
        }
        self.reply.success(correlation_id);
        Ok(())
    }

    /// Removes all subscriptions of a client that has closed or timed out.
    pub(super) fn remove_subscriptions_of(&mut self, client_id: i64) {
        self.drop_subscription(|subscription| subscription.client_id == client_id);
    }

    /// Returns the receive endpoint of a subscription with `control-mode=manual`.
    pub(super) fn manual_endpoint_of(
        &self,
        registration_id: i64,
    ) -> Result<ReceiveEndpointId, Refusal> {
        let mut of_it = self
            .subscriptions
            .iter()
            .filter(|one| one.registration_id == registration_id);
        let endpoint = of_it.find_map(|subscription| match subscription.kind {
            SubscriptionKind::Network(id) => Some(id),
            SubscriptionKind::Ipc | SubscriptionKind::Spy(_) => None,
        });
        let Some(id) = endpoint else {
            let text = format!("unknown subscription registration_id={registration_id}");
            return Err(Refusal::new(ErrorCode::UnknownSubscription, text));
        };
        let channel = self
            .receive_endpoints
            .get(id.0)
            .map(|endpoint| &endpoint.channel);
        match channel {
            Some(channel) if channel.control_mode == Some(crate::uri::ControlMode::Manual) => {
                Ok(id)
            }
            _ => Err(Refusal::new(
                ErrorCode::InvalidChannel,
                "channel does not allow manual control",
            )),
        }
    }

    /// Returns the first entry of a subscription, from which its local destinations inherit the
    /// client and stream ids.
    pub(super) fn subscription(&self, registration_id: i64) -> Option<&Subscription> {
        self.subscriptions
            .iter()
            .find(|subscription| subscription.registration_id == registration_id)
    }

    /// Returns whether a subscription has a local destination with exactly this channel.
    pub(super) fn has_local_destination(&self, registration_id: i64, channel: &str) -> bool {
        self.subscriptions
            .iter()
            .any(|one| one.is_local_destination(registration_id, channel))
    }

    /// Removes a local destination from a subscription, and unlinks its images.
    pub(super) fn remove_local_destination(&mut self, registration_id: i64, channel: &str) {
        let is_it = |one: &Subscription| one.is_local_destination(registration_id, channel);
        let Some(at) = self.subscriptions.iter().position(is_it) else {
            return;
        };
        let gone = self.subscriptions.remove(at);
        self.unlink_destination(&gone);
    }

    fn drop_subscription(&mut self, is_it: impl Fn(&Subscription) -> bool) -> bool {
        let (gone, left): (Vec<_>, Vec<_>) = std::mem::take(&mut self.subscriptions)
            .into_iter()
            .partition(|subscription| is_it(subscription));
        self.subscriptions = left;
        for subscription in &gone {
            self.note(Code::SubscriptionCleanup, &subscription.channel);
            self.unlink_subscription(subscription.registration_id);
            if let SubscriptionKind::Network(id) = subscription.kind {
                if subscription.has_interest() {
                    self.remove_interest(id, subscription.stream_id, subscription.session_id);
                } else {
                    self.close_if_unused(id);
                }
            }
        }
        !gone.is_empty()
    }
}
