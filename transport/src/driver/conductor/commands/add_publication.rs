//! The handling of commands that add a publication (spec 04 §2.6).
//!
//! The conductor reuses an existing publication where it can. Otherwise it validates the request,
//! binds a socket if one is needed, creates the log buffer and the counters, and announces the
//! publication to the client.

use std::net::IpAddr;

use taranis_runtime::io::Outcome;

use super::{
    add_subscription::check_supported,
    reply::Refusal,
    work::{CommandIds, CommandStep, Progress},
};
use crate::{
    command::ErrorCode,
    driver::{
        conductor::{
            clients::Clients,
            context::Context,
            endpoints::send::{SendEndpoints, SendRoute, find_source},
            names::resolve::{Purpose, read_channel},
            streams::{
                images::Images,
                ipc::IpcPublications,
                network::NetworkPublications,
                pending_publications::PendingPublications,
                publication_counters::NewPublication,
                publication_setup::log_to_map,
                responses::{check_correlation, check_ipc_response, requester, shrink_prototype},
                subscriptions::Subscriptions,
            },
        },
        delegates::SendEndpointId,
        encryption::Binding,
    },
    uri::{
        PublicationParams, UdpChannel, check_original_publication, check_publication,
        check_stream_id,
    },
};

/// The validated arguments of a command that adds a publication.
#[derive(Debug)]
pub(crate) struct AddPublication {
    pub(crate) stream_id: i32,
    pub(crate) is_exclusive: bool,
    pub(crate) params: PublicationParams,
    /// The channel URI as the client sent it.
    pub(crate) channel: String,
    /// All addresses that the lookup of the endpoint's hostname has found.
    pub(crate) addresses: Vec<IpAddr>,
}

/// A new IPC publication whose log is being mapped.
#[derive(Debug)]
pub(crate) struct MapIpc {
    add: AddPublication,
    session_id: i32,
}

/// A new network publication whose socket is being bound.
#[derive(Debug)]
pub(crate) struct OpenSend {
    add: AddPublication,
    route: SendRoute,
}

/// A new network publication whose log is being mapped.
#[derive(Debug)]
pub(crate) struct MapNetwork {
    add: AddPublication,
    endpoint: SendEndpointId,
}

/// An add-publication command that waits until another client's publication has been created,
/// because it would share that publication or conflict with it. The command then runs again.
#[derive(Debug)]
pub(crate) struct AddAgain {
    add: AddPublication,
    /// The UDP channel, or `None` for IPC.
    channel: Option<UdpChannel>,
}

/// One step of a client's command that adds a publication, with the components that it involves.
pub(crate) struct PublicationCommand<'a> {
    pub(crate) request: CommandIds,
    pub(crate) context: &'a mut Context,
    pub(crate) clients: &'a mut Clients,
    pub(crate) pending: &'a mut PendingPublications,
    pub(crate) ipc: &'a mut IpcPublications,
    pub(crate) network: &'a mut NetworkPublications,
    pub(crate) endpoints: &'a mut SendEndpoints,
    /// The subscriptions, which get an image of the new publication.
    pub(crate) subscriptions: &'a mut Subscriptions,
    /// The images, one of which a response publication answers.
    pub(crate) images: &'a mut Images,
}

impl PublicationCommand<'_> {
    pub(crate) fn add(
        self,
        stream_id: i32,
        channel: &str,
        is_exclusive: bool,
    ) -> Result<Progress, Refusal> {
        let uri = read_channel(self.context, channel)?;
        if uri.is_spy() {
            let text = format!("a publication cannot use a spy channel: channel={channel}");
            return Err(Refusal::new(ErrorCode::InvalidChannel, text));
        }
        check_stream_id(&uri, stream_id)?;
        let defaults = self.context.settings.publication_defaults();
        let mut params =
            PublicationParams::evaluate(&uri, &defaults, |tag| self.network.tagged(tag))?;
        shrink_prototype(&mut params);
        let add = AddPublication {
            stream_id,
            is_exclusive,
            params,
            channel: channel.to_owned(),
            addresses: Vec::new(),
        };
        if uri.is_ipc() {
            return self.add_ipc(add);
        }
        Progress::resolve(&uri, Purpose::AddPublication(add))
    }

    /// Rejects a correlation id that a publication already has. Publications are indexed by that
    /// id, so a duplicate would make the first one unreachable.
    fn check_unused(&self) -> Result<(), Refusal> {
        let id = self.request.correlation_id;
        let is_publication = self.ipc.contains(id) || self.network.endpoint_of(id).is_some();
        if !is_publication && !self.images.contains(id) && !self.pending.contains(id) {
            return Ok(());
        }
        let text = format!("a publication already exists with correlation_id={id}");
        Err(Refusal::generic(text))
    }

    pub(crate) fn add_again(self, step: AddAgain) -> Result<Progress, Refusal> {
        match step.channel {
            Some(channel) => self.add_network(step.add, channel),
            None => self.add_ipc(step.add),
        }
    }

    fn add_ipc(self, add: AddPublication) -> Result<Progress, Refusal> {
        self.check_unused()?;
        if let Some(id) = self.pending.dependency(&add, None) {
            return Ok(follow(id, add, None));
        }
        if let Some(id) = self.ipc.find_shared(&add)? {
            self.ipc
                .announce(self.context, self.clients, id, self.request)?;
            return Ok(Progress::Done);
        }
        let is_used = |id| self.ipc.holds_session(add.stream_id, id);
        let session_id = match add.params.session_id {
            Some(id) if is_used(id) => return Err(clash(id, &add)),
            Some(id) => id,
            None => self
                .pending
                .take_session_id(&self.context.settings, is_used),
        };
        let answered = self.ipc.answered_subscription(&add.params);
        if let Some(subscription) = answered.and_then(|id| self.subscriptions.ipc(id)) {
            check_ipc_response(self.request, &add, subscription, session_id)?;
        }
        let id = self.request.correlation_id;
        self.pending.insert(id, &add, None, Some(session_id));
        let log = log_to_map(self.context, id, &add.params);
        let step = CommandStep::MapIpc(Box::new(MapIpc { add, session_id }));
        Ok(Progress::Maps(step, log))
    }

    pub(crate) fn on_ipc_log(self, step: &MapIpc, outcome: Outcome) -> Result<Progress, Refusal> {
        let Self {
            request, context, ..
        } = self;
        let id = request.correlation_id;
        let region = context.logs.mapped(id, outcome)?;
        let new = NewPublication {
            request,
            add: &step.add,
            session_id: step.session_id,
            receiver: Binding::default(),
        };
        if let Err(refusal) = self.ipc.create(context, new, region.clone()) {
            context.free_log(context.logs.publication_path(id), region);
            return Err(refusal);
        }
        self.ipc.announce(context, self.clients, id, request)?;
        if let Some(answered) = self.ipc.answered_subscription(&step.add.params) {
            self.subscriptions
                .direct_ipc_response(answered, step.session_id);
        }
        if let Some(source) = self.ipc.source(id) {
            self.subscriptions.link_all(context, source);
        }
        Ok(Progress::Done)
    }

    pub(crate) fn add_network(
        self,
        add: AddPublication,
        channel: UdpChannel,
    ) -> Result<Progress, Refusal> {
        self.check_unused()?;
        self.context.policy.of_endpoint(&channel)?;
        check_publication(&channel)?;
        check_correlation(&add.params, self.subscriptions, self.images)?;
        check_supported(&channel.uri)?;
        let policy = &self.context.policy;
        let Some(endpoint) = self.endpoints.find(&channel, &add.addresses, policy)? else {
            check_original_publication(&channel)?;
            self.context
                .policy
                .check_mtu(&channel, add.params.mtu_length.value)?;
            let (probe, source) = (find_source(&channel), None);
            let route = SendRoute { channel, source };
            let step = OpenSend { add, route };
            return match probe {
                Some(probe) => Ok(Progress::Waits(CommandStep::FindSource(step.into()), probe)),
                None => self.bind(step),
            };
        };
        if let Some(id) = self.pending.dependency(&add, Some(endpoint)) {
            return Ok(follow(id, add, Some(channel)));
        }
        self.endpoints
            .confirm(self.context, endpoint, &add, &channel)?;
        if let Some(peer) = self.endpoints.peer(endpoint, None) {
            peer.share_with(&channel.uri);
        }
        if let Some(id) = self.network.find_shared(endpoint, &add)? {
            let status_id = self.endpoints.status_id(endpoint);
            self.network
                .announce(self.context, self.clients, id, self.request, status_id)?;
            return Ok(Progress::Done);
        }
        match add.params.session_id {
            Some(id) if self.network.holds_session(endpoint, add.stream_id, id) => {
                Err(clash(id, &add))
            }
            Some(_) | None => Ok(self.map_network(add, endpoint)),
        }
    }

    /// Registers a pending publication, which keeps its endpoint open, and asks for its log buffer.
    fn map_network(self, add: AddPublication, endpoint: SendEndpointId) -> Progress {
        let id = self.request.correlation_id;
        self.endpoints.hold(endpoint);
        self.pending
            .insert(id, &add, Some(endpoint), add.params.session_id);
        let log = log_to_map(self.context, id, &add.params);
        let step = MapNetwork { add, endpoint };
        Progress::Maps(CommandStep::MapNetwork(Box::new(step)), log)
    }

    /// Continues with the source address of the route to a hostname. A missing route is no error,
    /// because the name may get another address.
    pub(crate) fn on_source(
        self,
        mut step: OpenSend,
        outcome: &Outcome,
    ) -> Result<Progress, Refusal> {
        if let Outcome::Socket(socket) = outcome {
            step.route.source = Some(socket.local_address().ip());
        }
        self.bind(step)
    }

    fn bind(self, step: OpenSend) -> Result<Progress, Refusal> {
        let bind = self.endpoints.bind(self.context, &step.route.channel)?;
        Ok(Progress::Waits(CommandStep::OpenSend(step.into()), bind))
    }

    pub(crate) fn on_socket(self, step: OpenSend, outcome: Outcome) -> Result<Progress, Refusal> {
        let OpenSend { add, route } = step;
        self.check_unused()?;
        let endpoint = self
            .endpoints
            .create(self.context, self.request, &add, route, outcome)?;
        Ok(self.map_network(add, endpoint))
    }

    pub(crate) fn on_network_log(
        self,
        step: &MapNetwork,
        outcome: Outcome,
    ) -> Result<Progress, Refusal> {
        let Self {
            request, context, ..
        } = self;
        let (add, endpoint) = (&step.add, step.endpoint);
        let id = request.correlation_id;
        let region = context.logs.mapped(id, outcome)?;
        let is_used = |id| self.network.holds_session(endpoint, add.stream_id, id);
        let session_id = match add.params.session_id {
            Some(session_id) => session_id,
            None => self.pending.take_session_id(&context.settings, is_used),
        };
        let new = NewPublication {
            request,
            add,
            session_id,
            receiver: requester(&add.params, self.images),
        };
        let created = self
            .network
            .create(context, self.endpoints, endpoint, new, region.clone());
        if let Err(refusal) = created {
            context.free_log(context.logs.publication_path(id), region);
            return Err(refusal);
        }
        let status_id = self.endpoints.status_id(endpoint);
        self.network
            .announce(context, self.clients, id, request, status_id)?;
        if let Some(source) = self.network.source(id) {
            let is_spied = |channel: &UdpChannel| self.endpoints.is_meant_by(endpoint, channel);
            self.subscriptions.link_spies(context, source, is_spied);
        }
        if let Some(image) = self.network.answered_image(id) {
            self.images.offer_responses(context, image, id, session_id);
        }
        Ok(Progress::Done)
    }
}

fn follow(id: i64, add: AddPublication, channel: Option<UdpChannel>) -> Progress {
    Progress::Follows(
        CommandStep::AddAgain(Box::new(AddAgain { add, channel })),
        id,
    )
}

fn clash(session_id: i32, add: &AddPublication) -> Refusal {
    let text = format!(
        "existing publication has clashing sessionId={session_id} for streamId={} channel={}",
        add.stream_id, add.channel
    );
    Refusal::new(ErrorCode::InvalidChannel, text)
}
