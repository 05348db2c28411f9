//! The handling of commands that add a publication (spec 04 §2.6).
//!
//! The conductor reuses an existing publication where it can. Otherwise it validates the request,
//! binds a socket if one is needed, creates the log buffer and the counters, and announces the
//! publication to the client.

use taranis_runtime::{io::Outcome, mem::Region};

use super::{
    add_subscription::{check_supported, confirm_timestamp},
    core::ConductorTables,
    endpoints::closing,
    ipc::IpcPublication,
    links::Source,
    network::NetworkPublication,
    publication_counters::NewPublication,
    publication_log::PublicationLog,
    reply::Refusal,
    resolve::Purpose,
    responses::{check_sharing, shrink_prototype},
    traffic_class,
    work::{CommandIds, CommandStep, Progress, unexpected},
};
use crate::{
    command::ErrorCode,
    driver::{
        delegates::{SendEndpointId, SenderCounters, SenderSeed, ToSender},
        stream_state::stream_state,
    },
    uri::{
        PublicationParams, TaggedPublication, UdpChannel, check_original_publication,
        check_publication, keys,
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
    channel: UdpChannel,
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

impl ConductorTables {
    pub(super) fn add_publication(
        &mut self,
        request: CommandIds,
        (stream_id, channel): (i32, &str),
        is_exclusive: bool,
    ) -> Result<Progress, Refusal> {
        let uri = self.read_channel(channel)?;
        if uri.is_spy() {
            let text = format!("a publication cannot use a spy channel: channel={channel}");
            return Err(Refusal::new(ErrorCode::InvalidChannel, text));
        }
        let defaults = self.settings.publication_defaults();
        let mut params =
            PublicationParams::evaluate(&uri, &defaults, |tag| self.tagged_publication(tag))?;
        shrink_prototype(&mut params);
        let add = AddPublication {
            stream_id,
            is_exclusive,
            params,
            channel: channel.to_owned(),
        };
        if uri.is_ipc() {
            return self.add_ipc(request, add);
        }
        self.with_channel(request, &uri, Purpose::AddPublication(add))
    }

    /// Rejects a correlation id that a publication already has. Publications are indexed by that
    /// id, so a duplicate would make the first one unreachable.
    fn check_unused(&self, correlation_id: i64) -> Result<(), Refusal> {
        if !self.ipc.contains_key(correlation_id)
            && !self.network.contains_key(correlation_id)
            && !self.images.contains_key(correlation_id)
            && !self.pending_publications.contains_key(correlation_id)
        {
            return Ok(());
        }
        let text = format!("a publication already exists with correlation_id={correlation_id}");
        Err(Refusal::new(ErrorCode::GenericError, text))
    }

    fn tagged_publication(&self, tag: i64) -> Option<TaggedPublication> {
        let tagged = self
            .network
            .values()
            .find(|publication| publication.params.entity_tag == Some(tag))?;
        Some(TaggedPublication {
            session_id: tagged.session_id,
            mtu_length: tagged.log.mtu(),
            term_length: tagged.params.term_length.value,
        })
    }

    pub(super) fn add_again(
        &mut self,
        request: CommandIds,
        step: AddAgain,
    ) -> Result<Progress, Refusal> {
        match step.channel {
            Some(channel) => self.add_network_publication(request, step.add, channel),
            None => self.add_ipc(request, step.add),
        }
    }

    fn add_ipc(&mut self, request: CommandIds, add: AddPublication) -> Result<Progress, Refusal> {
        self.check_unused(request.correlation_id)?;
        if let Some(id) = self.pending_dependency(&add, None) {
            return Ok(follow(id, add, None));
        }
        let of_stream = |publication: &&IpcPublication| publication.stream_id == add.stream_id;
        if !add.is_exclusive {
            let shared = self
                .ipc
                .values()
                .filter(of_stream)
                .filter(|one| one.params.response_correlation == add.params.response_correlation)
                .find(|one| one.is_active() && !one.is_exclusive);
            if let Some(existing) = shared {
                let id = existing.registration_id;
                confirm_match(
                    &existing.params,
                    existing.session_id,
                    &existing.log,
                    &add.params,
                )?;
                self.announce_ipc(id, request.ids())?;
                return Ok(Progress::Done);
            }
        }
        let is_used = |core: &Self, id: i32| {
            core.ipc.values().any(|one| {
                one.stream_id == add.stream_id && one.holds_session() && one.session_id == id
            })
        };
        let session_id = match add.params.session_id {
            Some(id) if is_used(self, id) => return Err(clash(id, &add)),
            Some(id) => id,
            None => self.take_session_id(is_used),
        };
        self.check_ipc_response(request, &add, session_id)?;
        self.register_pending(request.correlation_id, &add, None, Some(session_id));
        let log = self.log_to_map(request.correlation_id, &add.params);
        let step = CommandStep::MapIpc(Box::new(MapIpc { add, session_id }));
        Ok(Progress::Maps(step, log))
    }

    pub(super) fn on_ipc_log(
        &mut self,
        request: CommandIds,
        step: MapIpc,
        outcome: Outcome,
    ) -> Result<Progress, Refusal> {
        let region = self.mapped_log(outcome)?;
        let MapIpc { add, session_id } = step;
        let id = request.correlation_id;
        let new = NewPublication {
            request,
            add: &add,
            session_id,
        };
        let made = self.init_ipc_log(new, region.clone());
        let log = made.inspect_err(|_| self.free_log(self.publication_path(id), region))?;
        let publication = IpcPublication::new(
            id,
            (session_id, add.stream_id),
            add.is_exclusive,
            add.params,
            log,
        );
        self.ipc.insert(id, publication);
        self.announce_ipc(id, request.ids())?;
        self.direct_ipc_response(&add.params, session_id);
        self.link_all(Source::Ipc(id));
        Ok(Progress::Done)
    }

    fn init_ipc_log(
        &mut self,
        new: NewPublication<'_>,
        region: Region,
    ) -> Result<PublicationLog, Refusal> {
        let (log, start) = self.init_log(new, region, false)?;
        let path = self.publication_path(new.request.correlation_id);
        let mut batch = self.counters.batch(self.now.epoch_ms());
        let shown = new.log_counters(&mut batch, start)?;
        let begin = (start, new.add.is_exclusive);
        let log = PublicationLog::new(path, log, shown, begin, self.now.mono_ns)?
            .cleaned_ahead(self.settings.clean_ahead);
        batch.keep();
        Ok(log)
    }

    pub(super) fn add_network_publication(
        &mut self,
        request: CommandIds,
        add: AddPublication,
        channel: UdpChannel,
    ) -> Result<Progress, Refusal> {
        self.check_unused(request.correlation_id)?;
        check_publication(&channel)?;
        self.check_correlation(&add.params)?;
        check_supported(&channel.uri)?;
        let Some(endpoint) = self.find_send_endpoint(&channel)? else {
            check_original_publication(&channel)?;
            let blocking_op = self.bind_send(&channel)?;
            return Ok(Progress::Waits(
                CommandStep::OpenSend(Box::new(OpenSend { add, channel })),
                blocking_op,
            ));
        };
        if let Some(id) = self.pending_dependency(&add, Some(endpoint)) {
            return Ok(follow(id, add, Some(channel)));
        }
        if let Some(existing) = self.send_endpoints.get(endpoint.0) {
            check_sharing(&existing.channel, &add)?;
            confirm_timestamp(
                keys::CHANNEL_SND_TS_OFFSET,
                &existing.channel.uri,
                &channel.uri,
            )?;
            self.confirm_buffers(&existing.channel.uri, &channel.uri, true)?;
            traffic_class::confirm(&existing.channel.uri, &channel.uri)?;
            self.check_mtu(
                &add,
                ("endpoint", &existing.channel.uri),
                existing.send_buffer,
            )?;
        }
        if !add.is_exclusive {
            let shared = self.network.values().find(|one| {
                one.endpoint == endpoint
                    && one.stream_id == add.stream_id
                    && one.params.response_correlation == add.params.response_correlation
                    && one.is_active()
                    && !one.is_exclusive
            });
            if let Some(existing) = shared {
                let id = existing.registration_id;
                confirm_match(
                    &existing.params,
                    existing.session_id,
                    &existing.log,
                    &add.params,
                )?;
                confirm_spies(&existing.params, &add.params)?;
                self.announce_network(id, request.ids())?;
                return Ok(Progress::Done);
            }
        }
        self.check_session(endpoint, &add)?;
        Ok(self.map_network(request, add, endpoint))
    }

    fn map_network(
        &mut self,
        request: CommandIds,
        add: AddPublication,
        endpoint: SendEndpointId,
    ) -> Progress {
        let id = request.correlation_id;
        self.register_pending(id, &add, Some(endpoint), add.params.session_id);
        let log = self.log_to_map(id, &add.params);
        let step = MapNetwork { add, endpoint };
        Progress::Maps(CommandStep::MapNetwork(Box::new(step)), log)
    }

    pub(super) fn on_send_socket(
        &mut self,
        request: CommandIds,
        step: OpenSend,
        outcome: Outcome,
    ) -> Result<Progress, Refusal> {
        let OpenSend { add, channel } = step;
        let mut socket = match outcome {
            Outcome::Socket(socket) => socket.offloaded(self.settings.socket_offload),
            other => return Err(unexpected(&format!("bind: uri={}", add.channel), &other)),
        };
        traffic_class::apply(&mut socket, &channel.uri)?;
        self.check_mtu(
            &add,
            ("channel", &channel.uri),
            socket.granted().send_buffer_bytes,
        )?;
        self.check_unused(request.correlation_id)?;
        let endpoint = self.create_send_endpoint(request, &add, channel, socket)?;
        Ok(self.map_network(request, add, endpoint))
    }

    pub(super) fn on_network_log(
        &mut self,
        request: CommandIds,
        step: MapNetwork,
        outcome: Outcome,
    ) -> Result<Progress, Refusal> {
        let region = self.mapped_log(outcome)?;
        let id = request.correlation_id;
        let created = self.create_network(request, step, region.clone());
        created.inspect_err(|_| self.free_log(self.publication_path(id), region))?;
        self.announce_network(id, request.ids())?;
        self.link_all(Source::Spied(id));
        self.begin_response_setup(id);
        Ok(Progress::Done)
    }

    fn create_network(
        &mut self,
        request: CommandIds,
        step: MapNetwork,
        region: Region,
    ) -> Result<(), Refusal> {
        let MapNetwork { add, endpoint } = step;
        let id = request.correlation_id;
        let (publication, seed) = self.init_network_publication(request, &add, endpoint, region)?;
        if let Some(endpoint) = self.send_endpoints.get_mut(endpoint.0) {
            endpoint.users += 1;
        }
        self.network.insert(id, publication);
        self.to_sender
            .send(ToSender::AddPublication(Box::new(seed)));
        Ok(())
    }

    fn init_network_publication(
        &mut self,
        request: CommandIds,
        add: &AddPublication,
        endpoint: SendEndpointId,
        region: Region,
    ) -> Result<(NetworkPublication, SenderSeed), Refusal> {
        let id = request.correlation_id;
        let Some(existing) = self.send_endpoints.get(endpoint.0) else {
            return Err(closing("send_channel_endpoint"));
        };
        let group = existing.channel.has_group_semantics();
        let endpoint_uri = existing.channel.uri.to_string();
        let settings = self.sender_settings(&add.params, &existing.channel)?;
        let stream_id = add.stream_id;
        let is_used = |core: &Self, session: i32| core.holds_session(endpoint, stream_id, session);
        let session_id = match add.params.session_id {
            Some(session_id) => session_id,
            None => self.take_session_id(is_used),
        };
        let new = NewPublication {
            request,
            add,
            session_id,
        };
        let (log, start) = self.init_log(new, region.clone(), group)?;
        let (mut shared, mut state) =
            stream_state(start).map_err(|error| Refusal::invalid(error.to_string()))?;
        shared.notifier = self.notifications.sender.notifier(id);
        state.notifier = self.notifications.conductor.notifier(id);
        let path = self.publication_path(id);
        let mut batch = self.counters.batch(self.now.epoch_ms());
        let receivers =
            new.flow_control_counter(&mut batch, &endpoint_uri, &settings.flow_control)?;
        let shown = new.log_counters(&mut batch, start)?;
        let counters = new.sender_counters(&mut batch, start, receivers)?;
        let begin = (start, add.is_exclusive);
        let log = PublicationLog::new(path, log, shown, begin, self.now.mono_ns)?
            .cleaned_ahead(self.settings.clean_ahead);
        batch.keep();
        let seed = SenderSeed {
            endpoint,
            registration_id: id,
            session_id,
            stream_id,
            log: region,
            state,
            counters: SenderCounters {
                position: counters.sender_position.word.clone(),
                limit: counters.sender_limit.word.clone(),
                back_pressure: counters.back_pressure.word.clone(),
                naks_received: counters.naks_received.word.clone(),
                receivers: counters
                    .receivers
                    .as_ref()
                    .map(|counter| counter.word.clone()),
            },
            settings,
        };
        let ids = (id, session_id, stream_id);
        let publication = NetworkPublication::new(
            ids,
            (endpoint, add.is_exclusive),
            add.params,
            log,
            counters,
            shared,
        );
        Ok((publication, seed))
    }

    fn check_session(&self, endpoint: SendEndpointId, add: &AddPublication) -> Result<(), Refusal> {
        match add.params.session_id {
            Some(id) if self.holds_session(endpoint, add.stream_id, id) => Err(clash(id, add)),
            Some(_) | None => Ok(()),
        }
    }

    fn holds_session(&self, endpoint: SendEndpointId, stream_id: i32, session_id: i32) -> bool {
        let mut of_stream = self
            .network
            .values()
            .filter(|one| one.endpoint == endpoint && one.stream_id == stream_id);
        of_stream.any(|one| one.holds_session() && one.session_id == session_id)
    }

    /// Returns the session id for a GET_NEXT_AVAILABLE_SESSION_ID command.
    pub(super) fn next_session_id_of(&mut self, stream_id: i32) -> i32 {
        self.take_session_id(|core, id| {
            core.ipc
                .values()
                .any(|one| one.stream_id == stream_id && one.session_id == id)
                || core
                    .network
                    .values()
                    .any(|one| one.stream_id == stream_id && one.session_id == id)
        })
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

/// Checks that every parameter that the channel sets explicitly matches the existing publication
/// that it would share (04 §2.6).
fn confirm_match(
    existing: &PublicationParams,
    session_id: i32,
    log: &PublicationLog,
    requested: &PublicationParams,
) -> Result<(), Refusal> {
    let differs = |key: &str, existing: i64, requested: i64| {
        let text = format!(
            "existing publication has different '{key}': existing={existing} requested={requested}"
        );
        Err(Refusal::invalid(text))
    };
    if let Some(id) = requested.session_id.filter(|id| *id != session_id) {
        return differs("session-id", session_id.into(), id.into());
    }
    if requested.mtu_length.is_explicit && requested.mtu_length.value != existing.mtu_length.value {
        return differs(
            "mtu",
            existing.mtu_length.value.into(),
            requested.mtu_length.value.into(),
        );
    }
    if requested.term_length.is_explicit
        && requested.term_length.value != existing.term_length.value
    {
        return differs(
            "term-length",
            existing.term_length.value.into(),
            requested.term_length.value.into(),
        );
    }
    if let Some(position) = requested.position {
        let initial = log.initial_term_id();
        if position.initial_term_id != initial {
            return differs(
                "init-term-id",
                initial.into(),
                position.initial_term_id.into(),
            );
        }
        // Compare with the publication's initial position, since its current one may be anywhere.
        let (term_id, term_offset) = existing
            .position
            .map_or((initial, 0), |start| (start.term_id, start.term_offset));
        if position.term_id != term_id {
            return differs("term-id", term_id.into(), position.term_id.into());
        }
        if position.term_offset != term_offset {
            return differs(
                "term-offset",
                term_offset.into(),
                position.term_offset.into(),
            );
        }
    }
    Ok(())
}

fn confirm_spies(
    existing: &PublicationParams,
    requested: &PublicationParams,
) -> Result<(), Refusal> {
    if existing.spies_simulate_connection == requested.spies_simulate_connection {
        return Ok(());
    }
    let requested = requested.spies_simulate_connection;
    let text = format!(
        "existing publication has different spies simulate connection: requested={requested}"
    );
    Err(Refusal::invalid(text))
}
