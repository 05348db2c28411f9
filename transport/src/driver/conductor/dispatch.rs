//! The owner of the conductor's components. It passes each command, event and timer check to the
//! component that handles it, and lends that component the others that it needs.

use std::path::Path;

use taranis_runtime::{
    agent::Fault,
    composite,
    cycle::{Cycle, Rng},
    io::{Outcome, Ticket},
    scheduler::Probe,
    wakers::WakerRegistry,
};

use super::{
    clients::{Clients, NewCounter},
    commands::{
        add_publication::PublicationCommand,
        add_subscription::{AddSubscription, SubscriptionCommand},
        destinations::DestinationCommand,
        reply::Refusal,
        work::{CommandIds, CommandStep, Progress},
    },
    completions::Completions,
    context::Context,
    endpoints::{receive::ReceiveEndpoints, send::SendEndpoints},
    names::{
        Names, Peers,
        peer_address::PeerOwner,
        resolve::{PendingChannel, Purpose, Resolution, Resolve},
    },
    streams::{
        image_requests::{ImageRequests, ImageTables},
        images::Images,
        ipc::IpcPublications,
        network::NetworkPublications,
        pending_publications::PendingPublications,
        sources::Streams,
        subscriptions::{SubscriptionKind, Subscriptions},
    },
};
use crate::{
    cnc::Cnc,
    cnc::presence::Presence,
    command::{CommandBody, Event},
    driver::{
        delegates::{FromReceiver, FromSender},
        encryption::Links,
        silence::Doubt,
    },
    loss_report::LossReport,
    uri::{CanonicalSuffixes, LocalInterface},
};

composite! {
    /// The conductor's components. Only this file can reach them all.
    pub(crate) struct Components {
        data {
            pending: PendingPublications,
            receive_endpoints: ReceiveEndpoints,
            suffixes: CanonicalSuffixes,
        }
        clients: Clients,
        streams: Streams,
        subscriptions: Subscriptions,
        image_requests: ImageRequests,
        names: Names,
    }
}

impl Components {
    pub(crate) fn new(
        cnc: Cnc,
        path: &Path,
        loss_report: LossReport,
        names: Names,
        rng: &mut Rng,
    ) -> Self {
        Self {
            clients: Clients::new(Presence::open(&cnc, path)),
            pending: PendingPublications::new(rng.i32(..)),
            streams: Streams {
                ipc: IpcPublications::default(),
                network: NetworkPublications::default(),
                images: Images::new(loss_report),
                send_endpoints: SendEndpoints::default(),
            },
            subscriptions: Subscriptions::default(),
            // Start above 0, because an RTTM frame with receiver id 0 addresses all receivers.
            receive_endpoints: ReceiveEndpoints::new(rng.i64(1..)),
            image_requests: ImageRequests::new(cnc),
            names,
            suffixes: CanonicalSuffixes::default(),
        }
    }

    fn publication<'a>(
        &'a mut self,
        context: &'a mut Context,
        request: CommandIds,
    ) -> PublicationCommand<'a> {
        PublicationCommand {
            request,
            context,
            clients: &mut self.clients,
            pending: &mut self.pending,
            ipc: &mut self.streams.ipc,
            network: &mut self.streams.network,
            endpoints: &mut self.streams.send_endpoints,
            subscriptions: &mut self.subscriptions,
            images: &mut self.streams.images,
        }
    }

    fn subscription<'a>(
        &'a mut self,
        context: &'a mut Context,
        request: CommandIds,
    ) -> SubscriptionCommand<'a> {
        SubscriptionCommand {
            request,
            context,
            clients: &mut self.clients,
            subscriptions: &mut self.subscriptions,
            endpoints: &mut self.receive_endpoints,
            streams: &mut self.streams,
        }
    }

    fn destination<'a>(
        &'a mut self,
        context: &'a mut Context,
        request: CommandIds,
        publication_id: i64,
    ) -> Result<DestinationCommand<'a>, Refusal> {
        let (endpoints, network) = (&mut self.streams.send_endpoints, &self.streams.network);
        DestinationCommand::new(request, context, endpoints, network, publication_id)
    }

    fn names(&mut self) -> (&mut Names, Peers<'_>) {
        let peers = Peers {
            send: &mut self.streams.send_endpoints,
            receive: &mut self.receive_endpoints,
        };
        (&mut self.names, peers)
    }

    fn image_requests(&mut self) -> (&mut ImageRequests, ImageTables<'_>) {
        let tables = ImageTables {
            images: &mut self.streams.images,
            subscriptions: &mut self.subscriptions,
            endpoints: &mut self.receive_endpoints,
        };
        (&mut self.image_requests, tables)
    }

    /// Runs the first step of a command.
    pub(super) fn execute(
        &mut self,
        context: &mut Context,
        request: CommandIds,
        body: CommandBody<'_>,
    ) -> Result<Progress, Refusal> {
        let client_id = request.client_id;
        match body {
            CommandBody::AddPublication { stream_id, channel } => self
                .publication(context, request)
                .add(stream_id, channel, false),
            CommandBody::AddExclusivePublication { stream_id, channel } => self
                .publication(context, request)
                .add(stream_id, channel, true),
            CommandBody::RemovePublication {
                registration_id: id,
                revoke,
            } => self.remove_publication(context, request, id, revoke),
            CommandBody::AddDestination {
                registration_id: id,
                channel,
            } => self.destination(context, request, id)?.begin_add(channel),
            CommandBody::RemoveDestination {
                registration_id: id,
                channel,
            } => self
                .destination(context, request, id)?
                .begin_remove(channel),
            CommandBody::RemoveDestinationById {
                registration_id,
                destination_id,
            } => {
                let command = self.destination(context, request, registration_id)?;
                Ok(command.remove_by_id(destination_id))
            }
            CommandBody::AddSubscription { stream_id, channel } => {
                self.subscription(context, request).add(stream_id, channel)
            }
            CommandBody::RemoveSubscription { registration_id } => {
                self.subscription(context, request).remove(registration_id)
            }
            CommandBody::AddRcvDestination {
                registration_id,
                channel,
            } => self
                .subscription(context, request)
                .add_destination(registration_id, channel),
            CommandBody::RemoveRcvDestination {
                registration_id,
                channel,
            } => self
                .subscription(context, request)
                .remove_destination(registration_id, channel),
            CommandBody::RejectImage {
                image_correlation_id: id,
                reason,
                ..
            } => {
                self.streams.reject_image(context, id, reason)?;
                Ok(request.succeed(context))
            }
            CommandBody::GetNextAvailableSessionId { stream_id } => {
                Ok(self.next_session_id(context, request, stream_id))
            }
            CommandBody::AddCounter {
                type_id,
                key,
                label,
            } => {
                let counter = NewCounter {
                    type_id,
                    key,
                    label,
                };
                self.clients.add_counter(context, request, counter)?;
                Ok(Progress::Done)
            }
            CommandBody::AddStaticCounter {
                registration_id: id,
                type_id,
                key,
                label,
            } => {
                let counter = NewCounter {
                    type_id,
                    key,
                    label,
                };
                self.clients
                    .add_static_counter(context, request, id, counter)?;
                Ok(Progress::Done)
            }
            CommandBody::RemoveCounter {
                registration_id: id,
            } => self.clients.remove_counter(context, request, id),
            CommandBody::ClientKeepalive => {
                self.clients.keepalive(client_id, context.now_ms());
                Ok(Progress::Done)
            }
            CommandBody::ClientClose => {
                self.clients.close(context, client_id);
                Ok(Progress::Done)
            }
            // The application's termination validator has already seen this command.
            CommandBody::TerminateDriver { .. } => Ok(Progress::Done),
        }
    }

    fn remove_publication(
        &mut self,
        context: &mut Context,
        request: CommandIds,
        id: i64,
        revoke: bool,
    ) -> Result<Progress, Refusal> {
        let client_id = request.client_id;
        let publication = self.clients.unlink_publication(client_id, id)?;
        self.streams
            .release(context, publication, client_id, revoke);
        Ok(request.succeed(context))
    }

    fn next_session_id(
        &mut self,
        context: &mut Context,
        request: CommandIds,
        stream_id: i32,
    ) -> Progress {
        let is_used = |id| self.streams.has_session(stream_id, id);
        let session_id = self.pending.take_session_id(&context.settings, is_used);
        context.reply.send(&Event::NextAvailableSessionId {
            correlation_id: request.correlation_id,
            session_id,
        });
        Progress::Done
    }

    /// Resumes a command with the result that it was waiting for.
    pub(super) fn advance(
        &mut self,
        context: &mut Context,
        request: CommandIds,
        step: CommandStep,
        outcome: Outcome,
    ) -> Result<Progress, Refusal> {
        let ends_pending = matches!(step, CommandStep::MapIpc(_) | CommandStep::MapNetwork(_));
        let progress = match step {
            CommandStep::Resolve(step) => self
                .resolution(context, request)
                .on_resolved(*step, &outcome),
            CommandStep::ChooseInterface(step) => step.choose(&outcome),
            CommandStep::AddAgain(step) => self.publication(context, request).add_again(*step),
            CommandStep::FindSource(step) => self
                .publication(context, request)
                .on_source(*step, &outcome),
            CommandStep::OpenSend(step) => {
                self.publication(context, request).on_socket(*step, outcome)
            }
            CommandStep::MapIpc(step) => self
                .publication(context, request)
                .on_ipc_log(&step, outcome),
            CommandStep::MapNetwork(step) => self
                .publication(context, request)
                .on_network_log(&step, outcome),
            CommandStep::OpenReceive(step) => self
                .subscription(context, request)
                .on_socket(*step, outcome),
            CommandStep::OpenDestination(step) => self
                .subscription(context, request)
                .on_destination_socket(&step, outcome),
        };
        if ends_pending {
            self.end_pending(context, request.correlation_id);
        }
        progress
    }

    pub(super) fn resolution<'a>(
        &'a mut self,
        context: &'a mut Context,
        request: CommandIds,
    ) -> Resolution<'a> {
        Resolution {
            request,
            context,
            names: &mut self.names,
        }
    }

    pub(super) fn fall_back(
        &mut self,
        step: &mut Resolve,
        ticket: Ticket,
        now_ns: i64,
    ) -> Option<Outcome> {
        let (names, mut peers) = self.names();
        step.fall_back(names, &mut peers, ticket, now_ns)
    }

    /// Abandons lookups whose commands were dropped.
    pub(super) fn give_up(&mut self, lookups: Vec<Ticket>) {
        lookups.into_iter().for_each(|it| self.names.give_up(it));
    }

    /// Returns whether the publication or subscription whose destinations a command changes was
    /// removed during the command's lookup.
    fn has_lost_owner(&self, purpose: &Purpose) -> bool {
        match *purpose {
            Purpose::AddPublication(_) | Purpose::AddSubscription(_) | Purpose::AddSpy(_) => false,
            Purpose::AddDestination { publication_id: id }
            | Purpose::AddLostDestination { publication_id: id }
            | Purpose::RemoveDestination { publication_id: id } => {
                let endpoint = self.streams.network.endpoint_of(id);
                endpoint.is_none_or(|it| self.streams.send_endpoints.check_manual(it, id).is_err())
            }
            Purpose::AddSpyDestination(AddSubscription {
                registration_id: id,
                ..
            })
            | Purpose::AddReceiveDestination {
                subscription_id: id,
            }
            | Purpose::RemoveReceiveDestination {
                subscription_id: id,
            } => self.subscriptions.endpoint_of(id).is_none(),
        }
    }

    /// Continues a command whose channel is resolved.
    pub(super) fn on_channel(
        &mut self,
        context: &mut Context,
        request: CommandIds,
        pending: PendingChannel,
        interface: LocalInterface,
    ) -> Result<Progress, Refusal> {
        let (names, purpose, suffixes) = (pending.names, pending.purpose, &mut self.suffixes);
        let mut channel = names.channel(&pending.resolved, interface, purpose.role(), suffixes)?;
        self.names().1.recognise(&mut channel);
        if self.has_lost_owner(&purpose) {
            return Ok(request.succeed(context));
        }
        match purpose {
            Purpose::AddPublication(add) => {
                self.publication(context, request).add_network(add, channel)
            }
            Purpose::AddSubscription(add) => self
                .subscription(context, request)
                .add_network(add, channel),
            Purpose::AddSpy(add) => {
                let kind = SubscriptionKind::Spy(Box::new(channel));
                self.subscription(context, request).register(add, kind)
            }
            Purpose::AddSpyDestination(add) => {
                let kind = SubscriptionKind::Spy(Box::new(channel));
                Ok(self
                    .subscription(context, request)
                    .add_local_destination(add, kind))
            }
            Purpose::AddDestination { publication_id } => self
                .destination(context, request, publication_id)?
                .add(&channel, Some(channel.remote_data)),
            Purpose::AddLostDestination { publication_id } => self
                .destination(context, request, publication_id)?
                .add(&channel, None),
            Purpose::RemoveDestination { publication_id } => {
                let command = self.destination(context, request, publication_id)?;
                Ok(command.remove_by_address(channel.remote_data))
            }
            Purpose::AddReceiveDestination { subscription_id } => self
                .subscription(context, request)
                .open_destination(subscription_id, channel),
            Purpose::RemoveReceiveDestination { subscription_id } => self
                .subscription(context, request)
                .close_destination(subscription_id, &channel),
        }
    }

    /// Returns whether the log buffer of the publication with this id is still being created.
    pub(super) fn is_pending(&self, id: i64) -> bool {
        self.pending.contains(id)
    }

    /// Removes a pending publication after it has been created or has failed.
    pub(super) fn end_pending(&mut self, context: &mut Context, id: i64) {
        if let Some(endpoint) = self.pending.remove(id) {
            self.streams.send_endpoints.release(context, endpoint, &[]);
        }
    }

    pub(super) fn on_sender_event(&mut self, context: &mut Context, event: FromSender) {
        let streams = &mut self.streams;
        match event {
            FromSender::EndpointClosed(id) => streams.send_endpoints.on_closed(context, id),
            FromSender::PublicationReleased { registration_id } => {
                streams.end_response_setup(context, registration_id);
                streams
                    .network
                    .on_released(context, &mut streams.send_endpoints, registration_id);
            }
            FromSender::PublicationError(error) => context
                .reply
                .publication_error(context.now.epoch_ms(), &error),
            FromSender::ResponseSetup {
                subscription_id,
                session_id,
            } => self.subscriptions.on_response_setup(
                context,
                streams,
                &mut self.receive_endpoints,
                subscription_id,
                session_id,
            ),
            FromSender::ResponseConnected { registration_id } => {
                streams.end_response_setup(context, registration_id)
            }
            FromSender::Doubt {
                endpoint,
                destination,
                doubt,
            } => self.on_doubt(context, PeerOwner::Send(endpoint, destination), doubt),
            FromSender::Problem(text) => self.names.on_problem(context, &text),
        }
    }

    /// Returns whether the next event from the receiver can be handled now.
    pub(super) fn takes_receiver_events(&self) -> bool {
        !self.image_requests.is_blocked()
    }

    pub(super) fn on_receiver_event(
        &mut self,
        context: &mut Context,
        cycle: &mut Cycle<'_>,
        event: FromReceiver,
    ) {
        match event {
            FromReceiver::CreateImage(request) => {
                let (requests, tables) = self.image_requests();
                requests.begin(context, &tables, cycle, request);
            }
            FromReceiver::ImageReleased { correlation_id } => {
                self.streams.images.on_released(correlation_id)
            }
            FromReceiver::EndpointClosed(id) => self.receive_endpoints.on_closed(context, id),
            FromReceiver::DestinationClosed {
                endpoint,
                destination,
            } => self
                .receive_endpoints
                .on_destination_closed(context, endpoint, destination),
            FromReceiver::Silent {
                endpoint,
                destination,
            } => {
                let owner = PeerOwner::Control(endpoint, destination);
                self.on_doubt(context, owner, Doubt::Silent);
            }
            FromReceiver::Problem(text) => self.names.on_problem(context, &text),
        }
    }

    fn on_doubt(&mut self, context: &Context, owner: PeerOwner, doubt: Doubt) {
        let (names, mut peers) = self.names();
        names.on_doubt(context, &mut peers, owner, doubt);
    }

    pub(super) fn poll_images(
        &mut self,
        context: &mut Context,
        cycle: &mut Cycle<'_>,
        completions: &mut Completions,
    ) -> usize {
        let (requests, mut tables) = self.image_requests();
        requests.poll(context, &mut tables, cycle, completions)
    }

    pub(super) fn encrypt_gossip(&mut self, links: Box<Links>) {
        self.names.encrypt_gossip(links);
    }

    pub(super) fn poll_names(
        &mut self,
        context: &mut Context,
        cycle: &mut Cycle<'_>,
        completions: &mut Completions,
    ) -> Result<usize, Fault> {
        let (names, mut peers) = self.names();
        names.poll(context, &mut peers, cycle, completions)
    }

    /// Visits the streams that have changed, and returns the work count.
    pub(super) fn visit(&mut self, context: &mut Context, probe: Probe) -> usize {
        let streams = &mut self.streams;
        context.visits.run(probe, |id, watches| {
            let visited = streams
                .images
                .visit(id, watches, context.now, &mut context.rng)
                .or_else(|| streams.network.visit(id, watches))
                .or_else(|| streams.ipc.visit(id, watches))?;
            context.prefaults.on_position(id, visited.position);
            Some(visited)
        })
    }

    pub(super) fn was_given_up(&mut self, ticket: Ticket) -> bool {
        self.names.was_given_up(ticket)
    }

    /// Runs one slice of each component's periodic checks (04 §2.3.2), and returns the work count.
    pub(super) fn check(&mut self, context: &mut Context, wakers: &WakerRegistry) -> usize {
        let (streams, subscriptions) = (&mut self.streams, &mut self.subscriptions);
        let endpoints = &mut self.receive_endpoints;
        let mut work = self
            .clients
            .check(context, wakers, |context, client_id, publications| {
                for publication in publications {
                    streams.release(context, publication, client_id, false);
                }
                subscriptions.remove_of_client(context, streams, endpoints, client_id);
            });
        work += streams.ipc.check(context, subscriptions);
        work += streams.network.check(context);
        work += streams.images.check(context, endpoints);
        work + subscriptions.check(context, streams)
    }

    /// Returns the clients, whose wakers the conductor tracks.
    pub(super) fn clients(&mut self) -> &mut Clients {
        &mut self.clients
    }
}
