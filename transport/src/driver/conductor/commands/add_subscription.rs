//! The handling of commands that add a subscription, and that add and remove its destinations
//! (spec 04 §2.9, §2.12).
//!
//! An IPC subscription is added immediately, a spy once its hostnames are resolved, and a network
//! subscription once its socket is bound.

use taranis_runtime::io::Outcome;

use super::{
    reply::Refusal,
    work::{CommandIds, CommandStep, Progress},
};
use crate::{
    command::{ErrorCode, Event},
    driver::{
        conductor::{
            clients::Clients,
            context::Context,
            endpoints::{receive::ReceiveEndpoints, sockets, traffic_class},
            names::resolve::{Purpose, read_channel},
            streams::{
                responses::Handshake,
                sources::Streams,
                subscriptions::{
                    Subscription, SubscriptionKind, Subscriptions, unknown_subscription,
                },
            },
        },
        delegates::ReceiveEndpointId,
    },
    uri::{
        ChannelUri, ControlMode, SubscriptionParams, UdpChannel, check_destination,
        check_subscription,
    },
};

/// The validated arguments of a command that adds a subscription.
#[derive(Debug)]
pub(crate) struct AddSubscription {
    pub(crate) client_id: i64,
    pub(crate) registration_id: i64,
    pub(crate) stream_id: i32,
    pub(crate) params: SubscriptionParams,
    /// The channel URI as the client sent it.
    pub(crate) channel: String,
}

/// A new network subscription whose socket is being bound.
#[derive(Debug)]
pub(crate) struct OpenReceive {
    add: AddSubscription,
    channel: UdpChannel,
}

impl AddSubscription {
    fn into_subscription(self, kind: SubscriptionKind) -> Subscription {
        Subscription {
            registration_id: self.registration_id,
            client_id: self.client_id,
            stream_id: self.stream_id,
            session_id: self.params.session_id,
            channel: self.channel,
            params: self.params,
            kind,
            handshake: self.params.is_response.then_some(Handshake::Pending),
        }
    }
}

/// A receive destination whose socket is being bound.
#[derive(Debug)]
pub(crate) struct OpenDestination {
    pub(crate) endpoint: ReceiveEndpointId,
    pub(crate) subscription_id: i64,
    pub(crate) channel: UdpChannel,
}

/// One step of a client's command about a subscription, with the components that it involves.
pub(crate) struct SubscriptionCommand<'a> {
    pub(crate) request: CommandIds,
    pub(crate) context: &'a mut Context,
    pub(crate) clients: &'a mut Clients,
    pub(crate) subscriptions: &'a mut Subscriptions,
    pub(crate) endpoints: &'a mut ReceiveEndpoints,
    pub(crate) streams: &'a mut Streams,
}

impl SubscriptionCommand<'_> {
    pub(crate) fn add(self, stream_id: i32, channel: &str) -> Result<Progress, Refusal> {
        let uri = read_channel(self.context, channel)?;
        let defaults = self.context.settings.subscription_defaults_for(&uri);
        let add = AddSubscription {
            client_id: self.request.client_id,
            registration_id: self.request.correlation_id,
            stream_id,
            params: SubscriptionParams::evaluate(&uri, &defaults)?,
            channel: channel.to_owned(),
        };
        match (uri.is_ipc(), uri.is_spy()) {
            (true, true) => {
                let text = format!("a spy requires a UDP channel, not IPC: channel={channel}");
                Err(Refusal::new(ErrorCode::InvalidChannel, text))
            }
            (true, false) => self.register(add, SubscriptionKind::Ipc),
            (false, true) => Progress::resolve(&uri, Purpose::AddSpy(add)),
            (false, false) => Progress::resolve(&uri, Purpose::AddSubscription(add)),
        }
    }

    pub(crate) fn add_network(
        self,
        add: AddSubscription,
        channel: UdpChannel,
    ) -> Result<Progress, Refusal> {
        self.context.policy.of_endpoint(&channel)?;
        check_subscription(&channel)?;
        check_supported(&channel.uri)?;
        if let Some(endpoint) = self.endpoints.find(&channel)? {
            self.check_options(endpoint, &add)?;
            self.endpoints
                .confirm(self.context, endpoint, &add, &channel)?;
            return self.register(add, SubscriptionKind::Network(endpoint));
        }
        if channel.control_mode == Some(ControlMode::Manual) && !channel.has_explicit_endpoint() {
            let endpoint = self.endpoints.create(self.context, &add, channel, None)?;
            return self.register(add, SubscriptionKind::Network(endpoint));
        }
        let blocking_op = self.endpoints.bind(self.context, &channel, &channel.uri)?;
        let step = CommandStep::OpenReceive(Box::new(OpenReceive { add, channel }));
        Ok(Progress::Waits(step, blocking_op))
    }

    pub(crate) fn on_socket(
        self,
        step: OpenReceive,
        outcome: Outcome,
    ) -> Result<Progress, Refusal> {
        let OpenReceive { add, channel } = step;
        let what = format!("bind: uri = {}", add.channel);
        let mut socket = sockets::bound(&self.context.settings, outcome, &what)?;
        traffic_class::apply(&mut socket, &channel.uri)?;
        let endpoint = self
            .endpoints
            .create(self.context, &add, channel, Some(socket))?;
        self.register(add, SubscriptionKind::Network(endpoint))
    }

    /// Registers a subscription, responds to the client, and then gives the subscription an image
    /// of each matching stream that already exists.
    pub(crate) fn register(
        self,
        add: AddSubscription,
        kind: SubscriptionKind,
    ) -> Result<Progress, Refusal> {
        let subscription = add.into_subscription(kind);
        let registered = self.clients.register(self.context, subscription.client_id);
        let mut channel_status_id = -1;
        if let Some(endpoint) = subscription.endpoint() {
            channel_status_id = self.endpoints.status_id(endpoint);
            self.endpoints.hold(endpoint);
            if registered.is_err() {
                self.endpoints.release(self.context, endpoint);
            } else if subscription.has_interest() {
                let (stream_id, session_id) = (subscription.stream_id, subscription.session_id);
                self.endpoints
                    .add_interest(self.context, endpoint, stream_id, session_id);
            }
        }
        registered?;
        self.context.reply.send(&Event::SubscriptionReady {
            correlation_id: subscription.registration_id,
            channel_status_id,
        });
        self.subscriptions
            .add(self.context, self.streams, subscription);
        Ok(Progress::Done)
    }

    /// Checks that a new subscription's options match those of existing subscriptions to the same
    /// stream and endpoint (03 §6.5.4).
    fn check_options(
        &self,
        endpoint: ReceiveEndpointId,
        add: &AddSubscription,
    ) -> Result<(), Refusal> {
        let alike = self
            .subscriptions
            .oldest_alike(endpoint, add.stream_id, add.params.session_id);
        let Some(existing) = alike else {
            return Ok(());
        };
        let conflict = |key: &str, value: bool| {
            let text = format!(
                "option conflicts with existing subscription: {key}={value} \
                 existingChannel={} channel={}",
                existing.channel, add.channel
            );
            Err(Refusal::invalid(text))
        };
        if existing.params.is_reliable != add.params.is_reliable {
            return conflict("reliable", add.params.is_reliable);
        }
        if existing.params.is_rejoin != add.params.is_rejoin {
            return conflict("rejoin", add.params.is_rejoin);
        }
        if existing.params.is_response != add.params.is_response
            && existing.handshake != Some(Handshake::Complete)
        {
            return conflict("isResponse", add.params.is_response);
        }
        Ok(())
    }

    pub(crate) fn remove(self, registration_id: i64) -> Result<Progress, Refusal> {
        if !self
            .subscriptions
            .remove(self.context, self.streams, self.endpoints, registration_id)
        {
            let client_id = self.request.client_id;
            let text = format!(
                "unknown subscription client_id={client_id} registration_id={registration_id}"
            );
            return Err(Refusal::new(ErrorCode::UnknownSubscription, text));
        }
        Ok(self.request.succeed(self.context))
    }

    /// Returns the receive endpoint of a subscription with `control-mode=manual`.
    fn manual_endpoint(&self, subscription_id: i64) -> Result<ReceiveEndpointId, Refusal> {
        let id = self.subscriptions.endpoint_of(subscription_id);
        let id = id.ok_or_else(|| unknown_subscription(subscription_id))?;
        match self.endpoints.channel(id) {
            Some(channel) if channel.control_mode == Some(ControlMode::Manual) => Ok(id),
            _ => Err(Refusal::new(
                ErrorCode::InvalidChannel,
                "channel does not allow manual control",
            )),
        }
    }

    /// Starts to add a destination. An IPC or spy destination is stored as a separate subscription
    /// with the options of its own channel and the registration id of the parent subscription.
    pub(crate) fn add_destination(
        self,
        subscription_id: i64,
        channel: &str,
    ) -> Result<Progress, Refusal> {
        self.manual_endpoint(subscription_id)?;
        let uri = read_channel(self.context, channel)?;
        if !uri.is_ipc() && !uri.is_spy() {
            check_destination(&uri)?;
            return Progress::resolve(&uri, Purpose::AddReceiveDestination { subscription_id });
        }
        let defaults = self.context.settings.subscription_defaults_for(&uri);
        let params = SubscriptionParams::evaluate(&uri, &defaults)?;
        let whole = self.subscriptions.get(subscription_id);
        let whole = whole.ok_or_else(|| unknown_subscription(subscription_id))?;
        let add = AddSubscription {
            client_id: whole.client_id,
            registration_id: subscription_id,
            stream_id: whole.stream_id,
            params,
            channel: channel.to_owned(),
        };
        if uri.is_spy() {
            return Progress::resolve(&uri, Purpose::AddSpyDestination(add));
        }
        Ok(self.add_local_destination(add, SubscriptionKind::Ipc))
    }

    pub(crate) fn add_local_destination(
        self,
        add: AddSubscription,
        kind: SubscriptionKind,
    ) -> Progress {
        let done = self.request.succeed(self.context);
        self.subscriptions
            .add(self.context, self.streams, add.into_subscription(kind));
        done
    }

    pub(crate) fn open_destination(
        self,
        subscription_id: i64,
        channel: UdpChannel,
    ) -> Result<Progress, Refusal> {
        let endpoint = self.manual_endpoint(subscription_id)?;
        let blocking_op = self
            .endpoints
            .bind_destination(self.context, endpoint, &channel)?;
        let step = OpenDestination {
            endpoint,
            subscription_id,
            channel,
        };
        Ok(Progress::Waits(
            CommandStep::OpenDestination(Box::new(step)),
            blocking_op,
        ))
    }

    pub(crate) fn on_destination_socket(
        self,
        step: &OpenDestination,
        outcome: Outcome,
    ) -> Result<Progress, Refusal> {
        let what = format!("bind: uri = {}", step.channel.uri);
        let socket = sockets::bound(&self.context.settings, outcome, &what)?;
        let id = self.request.correlation_id;
        self.endpoints
            .add_destination(self.context, step, id, socket)?;
        Ok(self.request.succeed(self.context))
    }

    pub(crate) fn remove_destination(
        self,
        subscription_id: i64,
        channel: &str,
    ) -> Result<Progress, Refusal> {
        let uri = read_channel(self.context, channel)?;
        if !uri.is_ipc() && !uri.is_spy() {
            self.manual_endpoint(subscription_id)?;
            return Progress::resolve(&uri, Purpose::RemoveReceiveDestination { subscription_id });
        }
        if !self
            .subscriptions
            .has_local_destination(subscription_id, channel)
        {
            return Err(unknown_subscription(subscription_id));
        }
        let done = self.request.succeed(self.context);
        self.subscriptions.remove_local_destination(
            self.context,
            self.streams,
            subscription_id,
            channel,
        );
        Ok(done)
    }

    pub(crate) fn close_destination(
        self,
        subscription_id: i64,
        channel: &UdpChannel,
    ) -> Result<Progress, Refusal> {
        let endpoint = self.manual_endpoint(subscription_id)?;
        self.endpoints
            .remove_destination(self.context, endpoint, channel);
        Ok(self.request.succeed(self.context))
    }
}

/// Validates the channel parameters that only images use, so that an invalid value fails the
/// command rather than a later image.
pub(super) fn check_supported(uri: &ChannelUri) -> Result<(), Refusal> {
    uri.nak_delay_ns()?;
    uri.congestion_control()?;
    Ok(())
}
