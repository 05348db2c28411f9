//! The handling of commands that add and remove destinations of publications and subscriptions
//! (spec 04 §2.12, 03 §2.11, §4.12).

use std::net::SocketAddr;

use taranis_runtime::io::Outcome;

use super::{
    add_subscription::{AddSubscription, buffer_of, control_of, new_destination},
    core::ConductorTables,
    endpoints::{Destination, SendDestination, SendEndpoint, check_destinations, closing},
    names::PeerAddress,
    reply::Refusal,
    resolve::{Key, Purpose},
    subscriptions::SubscriptionKind,
    traffic_class,
    work::{CommandIds, CommandStep, Progress, unexpected},
};
use crate::{
    command::ErrorCode,
    driver::delegates::{ReceiveEndpointId, SendEndpointId, ToReceiver, ToSender},
    uri::{
        ChannelUri, SubscriptionParams, UdpChannel, check_destination, check_send_destination, keys,
    },
};

/// A receive destination whose socket is being bound.
#[derive(Debug)]
pub(crate) struct OpenDestination {
    endpoint: ReceiveEndpointId,
    subscription_id: i64,
    channel: UdpChannel,
}

impl ConductorTables {
    /// Validates a send destination that is to be added, and starts to resolve its hostnames.
    pub(super) fn begin_add_destination(
        &mut self,
        request: CommandIds,
        publication_id: i64,
        channel: &str,
    ) -> Result<Progress, Refusal> {
        let uri = self.checked_destination(publication_id, channel)?;
        self.with_channel(request, &uri, Purpose::AddDestination { publication_id })
    }

    /// Starts to remove a send destination. A destination that was added by hostname is matched by
    /// that name, whatever the name resolves to now.
    pub(super) fn begin_remove_destination(
        &mut self,
        request: CommandIds,
        publication_id: i64,
        channel: &str,
    ) -> Result<Progress, Refusal> {
        let uri = self.checked_destination(publication_id, channel)?;
        let name = uri.get(keys::ENDPOINT).unwrap_or_default();
        let is_it = |one: &SendDestination| one.place.is_named(name);
        if self.remove_destinations(publication_id, is_it)? > 0 {
            self.reply.success(request.correlation_id);
            return Ok(Progress::Done);
        }
        self.with_channel(request, &uri, Purpose::RemoveDestination { publication_id })
    }

    fn checked_destination(
        &mut self,
        publication_id: i64,
        channel: &str,
    ) -> Result<ChannelUri, Refusal> {
        self.manual_send_endpoint(publication_id)?;
        let uri = self.read_channel(channel)?;
        check_send_destination(&uri)?;
        Ok(uri)
    }

    /// Adds a send destination. `address` is `None` if its hostname could not be resolved yet.
    pub(super) fn add_destination(
        &mut self,
        request: CommandIds,
        publication_id: i64,
        channel: &UdpChannel,
        address: Option<SocketAddr>,
    ) -> Result<Progress, Refusal> {
        let now_ns = self.now_ns();
        let (endpoint, existing) = self.manual_send_endpoint(publication_id)?;
        let registration_id = request.correlation_id;
        check_destinations(existing.destinations.len(), &existing.channel)?;
        let Some(place) = PeerAddress::of(&channel.uri, Key::Endpoint, address, now_ns) else {
            let text = format!("a destination needs an endpoint: channel={}", channel.uri);
            return Err(Refusal::invalid(text));
        };
        let is_named = place.host().is_some();
        existing.destinations.push(SendDestination {
            registration_id,
            place,
        });
        self.to_sender.send(ToSender::AddDestination {
            endpoint,
            registration_id,
            address,
            is_named,
        });
        self.reply.success(request.correlation_id);
        Ok(Progress::Done)
    }

    pub(super) fn remove_destination(
        &mut self,
        request: CommandIds,
        publication_id: i64,
        channel: &UdpChannel,
    ) -> Result<Progress, Refusal> {
        let address = Some(channel.remote_data);
        self.remove_destinations(publication_id, |one| one.place.address() == address)?;
        self.reply.success(request.correlation_id);
        Ok(Progress::Done)
    }

    pub(super) fn remove_destination_by_id(
        &mut self,
        request: CommandIds,
        publication_id: i64,
        destination_id: i64,
    ) -> Result<Progress, Refusal> {
        self.remove_destinations(publication_id, |one| one.registration_id == destination_id)?;
        self.reply.success(request.correlation_id);
        Ok(Progress::Done)
    }

    /// Removes the send destinations that match `is_it`, and returns their number.
    fn remove_destinations(
        &mut self,
        publication_id: i64,
        is_it: impl Fn(&SendDestination) -> bool,
    ) -> Result<usize, Refusal> {
        let (endpoint, existing) = self.manual_send_endpoint(publication_id)?;
        let gone = existing.destinations.extract_if(.., |one| is_it(one));
        let registration_ids: Box<[_]> = gone.map(|one| one.registration_id).collect();
        let count = registration_ids.len();
        if count > 0 {
            self.to_sender.send(ToSender::RemoveDestinations {
                endpoint,
                registration_ids,
            });
        }
        Ok(count)
    }

    fn manual_send_endpoint(
        &mut self,
        publication_id: i64,
    ) -> Result<(SendEndpointId, &mut SendEndpoint), Refusal> {
        let Some(publication) = self.network.get(publication_id) else {
            let text = format!("unknown publication registration_id={publication_id}");
            return Err(Refusal::new(ErrorCode::UnknownPublication, text));
        };
        let endpoint = publication.endpoint;
        let Some(existing) = self
            .send_endpoints
            .get_mut(endpoint.0)
            .filter(|one| !one.is_closing)
        else {
            return Err(closing("send_channel_endpoint"));
        };
        if !existing.is_manual() {
            let text = format!(
                "channel does not allow manual control of destinations: \
                 publication_registration_id={publication_id}"
            );
            return Err(Refusal::invalid(text));
        }
        Ok((endpoint, existing))
    }

    pub(super) fn begin_add_receive_destination(
        &mut self,
        request: CommandIds,
        subscription_id: i64,
        channel: &str,
    ) -> Result<Progress, Refusal> {
        self.manual_endpoint_of(subscription_id)?;
        let uri = self.read_channel(channel)?;
        if uri.is_ipc() || uri.is_spy() {
            return self.add_local_destination(request, subscription_id, channel, &uri);
        }
        check_destination(&uri)?;
        self.with_channel(
            request,
            &uri,
            Purpose::AddReceiveDestination { subscription_id },
        )
    }

    /// Adds an IPC or spy destination. It is stored as a separate subscription with the options of
    /// its own channel and the registration id of the parent subscription.
    fn add_local_destination(
        &mut self,
        request: CommandIds,
        subscription_id: i64,
        channel: &str,
        uri: &ChannelUri,
    ) -> Result<Progress, Refusal> {
        let params = SubscriptionParams::evaluate(uri, &self.settings.subscription_defaults())?;
        let Some(whole) = self.subscription(subscription_id) else {
            let text = format!("unknown subscription registration_id={subscription_id}");
            return Err(Refusal::new(ErrorCode::UnknownSubscription, text));
        };
        let add = AddSubscription {
            client_id: whole.client_id,
            registration_id: subscription_id,
            stream_id: whole.stream_id,
            params,
            channel: channel.to_owned(),
        };
        if uri.is_spy() {
            return self.with_channel(request, uri, Purpose::AddSpyDestination(add));
        }
        self.reply.success(request.correlation_id);
        self.subscriptions
            .push(add.into_subscription(SubscriptionKind::Ipc));
        self.link_subscription(self.subscriptions.len() - 1);
        Ok(Progress::Done)
    }

    pub(super) fn add_spy_destination(
        &mut self,
        request: CommandIds,
        add: AddSubscription,
        channel: UdpChannel,
    ) -> Result<Progress, Refusal> {
        self.reply.success(request.correlation_id);
        self.subscriptions
            .push(add.into_subscription(SubscriptionKind::Spy(Box::new(channel))));
        self.link_subscription(self.subscriptions.len() - 1);
        Ok(Progress::Done)
    }

    pub(super) fn open_receive_destination(
        &mut self,
        subscription_id: i64,
        channel: UdpChannel,
    ) -> Result<Progress, Refusal> {
        let endpoint = self.manual_endpoint_of(subscription_id)?;
        let Some(existing) = self.receive_endpoints.get(endpoint.0) else {
            return Err(closing("receive_channel_endpoint"));
        };
        let open = existing.destinations.iter().filter(|one| !one.is_closing);
        check_destinations(open.count(), &existing.channel)?;
        let blocking_op = self.bind_receive(&channel, &existing.channel.uri)?;
        Ok(Progress::Waits(
            CommandStep::OpenDestination(Box::new(OpenDestination {
                endpoint,
                subscription_id,
                channel,
            })),
            blocking_op,
        ))
    }

    pub(super) fn on_destination_socket(
        &mut self,
        request: CommandIds,
        step: OpenDestination,
        outcome: Outcome,
    ) -> Result<Progress, Refusal> {
        let OpenDestination {
            endpoint: id,
            subscription_id,
            channel,
        } = step;
        let mut socket = match outcome {
            Outcome::Socket(socket) => socket.offloaded(self.settings.socket_offload),
            other => return Err(unexpected(&format!("bind: uri = {}", channel.uri), &other)),
        };
        if let Some(endpoint) = self.receive_endpoints.get(id.0) {
            traffic_class::apply(&mut socket, &endpoint.channel.uri)?;
        }
        let (now_ms, bound) = (self.now_ms(), socket.local_address().to_string());
        let control = control_of(&channel, self.now_ns());
        let port = socket.local_address().port();
        let granted = buffer_of(&socket);
        let destination = new_destination(&channel, request.correlation_id, socket);
        let Some(endpoint) = self
            .receive_endpoints
            .get_mut(id.0)
            .filter(|one| !one.is_closing)
        else {
            return Err(closing("receive_channel_endpoint"));
        };
        let local_address = self.counters.local_address(
            now_ms,
            "rcv-local-sockaddr",
            endpoint.status.id,
            &bound,
            // Register the counter under the subscription's id, not the destination's, because
            // Aeron's Java consensus module looks up the bound port by that id.
            subscription_id,
        )?;
        let wanted = *endpoint.receive_buffer.get_or_insert(granted);
        self.reply.note_buffer(now_ms, wanted, granted);
        endpoint.destinations.push(Destination {
            registration_id: request.correlation_id,
            canonical_form: channel.canonical_form,
            control,
            local_address,
            port,
            is_closing: false,
        });
        self.to_receiver.send(ToReceiver::AddDestination {
            endpoint: id,
            destination: Box::new(destination),
        });
        self.reply.success(request.correlation_id);
        Ok(Progress::Done)
    }

    pub(super) fn begin_remove_receive_destination(
        &mut self,
        request: CommandIds,
        subscription_id: i64,
        channel: &str,
    ) -> Result<Progress, Refusal> {
        let uri = self.read_channel(channel)?;
        if uri.is_ipc() || uri.is_spy() {
            if !self.has_local_destination(subscription_id, channel) {
                let text = format!("unknown subscription registration_id={subscription_id}");
                return Err(Refusal::new(ErrorCode::UnknownSubscription, text));
            }
            self.reply.success(request.correlation_id);
            self.remove_local_destination(subscription_id, channel);
            return Ok(Progress::Done);
        }
        self.with_channel(
            request,
            &uri,
            Purpose::RemoveReceiveDestination { subscription_id },
        )
    }

    pub(super) fn remove_receive_destination(
        &mut self,
        request: CommandIds,
        subscription_id: i64,
        channel: &UdpChannel,
    ) -> Result<Progress, Refusal> {
        let id = self.manual_endpoint_of(subscription_id)?;
        let endpoint = self.receive_endpoints.get_mut(id.0);
        let destination = endpoint.and_then(|endpoint| {
            let mut open = endpoint.open_destinations();
            open.find(|one| one.canonical_form == channel.canonical_form)
        });
        if let Some(destination) = destination {
            destination.is_closing = true;
            self.to_receiver.send(ToReceiver::RemoveDestination {
                endpoint: id,
                destination: destination.registration_id,
            });
        }
        self.reply.success(request.correlation_id);
        Ok(Progress::Done)
    }
}
