//! What a builder keeps of its member, so that the application can read its status and be its client.

use taranis_runtime::{cycle::Rng, mem::Word64};
use taranis_transport::{
    client::{Aeron, ClientConductor},
    uri::{ChannelUri, Media, keys},
};

use super::status::StatusReader;
use crate::{
    client::{
        ClusterClient, ClusterContext, ClusterError, Drain, EGRESS_TERM_LENGTH, INGRESS, local,
    },
    consensus::members::{Member, Members},
    module::{Embedding, ModuleContext, channels},
    node::{
        agents::{Agents, Connected},
        checks::listeners::host_of,
        error::NodeError,
        settings::NodeSettings,
    },
};

/// The role of the Aeron client of the caller's loop. By this name, it may stop with the services.
pub(in crate::node) const INVOKED_CLIENT_ROLE: &str = "service-caller";

/// The parts of a member that a builder has been given.
#[derive(Default)]
pub(in crate::node) struct OwnMember {
    module: Option<OwnModule>,
    /// The Aeron client of the caller's loop, and its conductor until that runs.
    aeron: Option<Aeron>,
    conductor: Option<ClientConductor>,
    applied_positions: Vec<Word64>,
    /// What a shutdown awaits of the clients in the caller's loop, and of all others.
    loop_drain: Drain,
    drain: Drain,
}

struct OwnModule {
    embedding: Embedding,
    /// The IPC stream on which it can listen.
    stream_id: i32,
    settings: Box<NodeSettings>,
}

impl OwnMember {
    /// Notes a consensus module whose Aeron client has this id.
    pub(in crate::node) fn add_module(
        &mut self,
        settings: &NodeSettings,
        client_id: i64,
    ) -> Embedding {
        let embedding = Embedding::default();
        self.module = Some(OwnModule {
            embedding: embedding.clone(),
            stream_id: local::ingress_stream_id(client_id),
            settings: Box::new(settings.clone()),
        });
        embedding
    }

    /// Notes a service, and returns the word for its applied position.
    pub(in crate::node) fn add_service(&mut self) -> Word64 {
        let word = Word64::alone(0);
        self.applied_positions.push(word.clone());
        word
    }

    /// Returns the member's settings, if the caller's loop has no Aeron client yet.
    pub(in crate::node) fn settings_to_connect(&self) -> Option<&NodeSettings> {
        let module = self.module.as_ref().filter(|_| self.aeron.is_none());
        module.map(|it| &*it.settings)
    }

    pub(in crate::node) fn set_invoked(&mut self, (aeron, conductor): Connected) {
        (self.aeron, self.conductor) = (Some(aeron), Some(conductor));
    }

    /// Adds the conductor of the loop's Aeron client to the agents that the loop invokes.
    pub(in crate::node) fn invoke_with(&mut self, agents: &mut Agents) {
        if let Some(conductor) = self.conductor.take() {
            // Agents close in reverse order. The member's must begin at once, because their own
            // conductors may be closing on another thread.
            let is_members =
                |role: &str| role.starts_with("consensus") || role.starts_with("service");
            let first = agents.iter().position(|(role, _)| is_members(role));
            let at = first.unwrap_or(agents.len());
            agents.insert(at, (INVOKED_CLIENT_ROLE, Box::new(conductor)));
        }
    }

    pub(in crate::node) fn check_none_invoked(&self) -> Result<(), NodeError> {
        if self.aeron.is_none() {
            return Ok(());
        }
        Err(NodeError::contradiction(
            "`run` cannot start a node after `add_invoked_client`; expected `invoke` or \
             `invoke_data_path`, or a client from `member_client`"
                .to_owned(),
        ))
    }

    pub(in crate::node) fn drains(&self) -> [Drain; 2] {
        [self.loop_drain.clone(), self.drain.clone()]
    }

    /// Notes that the caller has left its loop, and so polls its clients no more.
    pub(in crate::node) fn leave_loop(&self) {
        self.loop_drain.end();
    }

    /// Returns the reader of the status, if there is a consensus module.
    pub(in crate::node) fn status_reader(&self) -> Option<StatusReader> {
        self.module.as_ref().map(|module| StatusReader {
            member_id: module.settings.cluster.context.member_id,
            module: module.embedding.clone(),
            applied_positions: self.applied_positions.clone(),
        })
    }

    /// Creates a client for an agent or another thread.
    pub(in crate::node) fn client(
        &self,
        settings: &NodeSettings,
        rng: &mut Rng,
    ) -> Result<ClusterClient, NodeError> {
        Ok(self
            .listened_client(settings, rng)?
            .of_member(self.drain.clone()))
    }

    /// Creates a client for the caller's loop, with the member's settings unless there are others. Also returns
    /// the Aeron client to poll it with.
    pub(in crate::node) fn invoked_client(
        &self,
        settings: Option<&NodeSettings>,
        rng: &mut Rng,
    ) -> Result<(Aeron, ClusterClient), NodeError> {
        let (module, aeron) =
            (self.module.as_ref().zip(self.aeron.clone())).ok_or_else(no_member)?;
        let client = self.listened_client(settings.unwrap_or(&module.settings), rng)?;
        Ok((aeron, client.of_member(self.loop_drain.clone()).invoked()))
    }

    /// Creates a client, and has the consensus module listen for it.
    fn listened_client(
        &self,
        settings: &NodeSettings,
        rng: &mut Rng,
    ) -> Result<ClusterClient, NodeError> {
        let module = &settings.cluster.context;
        let members = module.members.as_ref();
        let own = members.and_then(|it| Some((it, it.get(module.member_id)?)));
        let (own_module, (members, own)) = self.module.as_ref().zip(own).ok_or_else(no_member)?;
        // A service in another process may be Aeron's, which would not respond over IPC as the module does.
        let has_all_services = self.applied_positions.len() >= module.service_count;
        let context = context(module, members, own, own_module.stream_id, has_all_services);
        let client = context.and_then(|context| {
            ClusterClient::new(ClusterContext {
                egress_stream_id: local::egress_stream_id(rng.i32(..)),
                ..context
            })
        });
        let client = client.map_err(|error| {
            NodeError::contradiction(format!("the member can have no client: {error}"))
        })?;
        own_module.embedding.listen_on(own_module.stream_id);
        Ok(client)
    }
}

fn no_member() -> NodeError {
    NodeError::contradiction(
        "this process has no member for a client; expected an earlier `add_member` with cluster.module=`own`, \
         and cluster.member_id among cluster.members"
            .to_owned(),
    )
}

/// Derives a client's settings from those of its member, which listens on the IPC stream `stream_id`.
fn context(
    module: &ModuleContext,
    members: &Members,
    own: &Member,
    stream_id: i32,
    has_ipc_egress: bool,
) -> Result<ClusterContext, ClusterError> {
    let mut context = ClusterContext {
        ingress_stream_id: module.ingress_stream_id,
        client_name: format!("member-{}", own.id),
        ..ClusterContext::default()
    };
    let of_member = ChannelUri::parse(&module.ingress_channel)?;
    if of_member.is_ipc() {
        context.ingress_channel = module.ingress_channel.clone();
        context.egress_channel = format!("aeron:ipc?term-length={EGRESS_TERM_LENGTH}");
        return Ok(context);
    }
    let (mut ingress, mut egress) = (ChannelUri::parse(INGRESS)?, ChannelUri::new(Media::Udp));
    let is_multicast = channels::is_multicast(&module.ingress_channel);
    for (key, value) in of_member.params() {
        let is_of_group =
            is_multicast && [keys::ENDPOINT, keys::INTERFACE, keys::TTL].contains(&key);
        if is_of_group || [keys::TERM_LENGTH, keys::MTU, keys::ATS].contains(&key) {
            ingress.put(key, value)?;
        }
    }
    ingress.put(keys::ALIAS, &local::ingress_alias(own.id, stream_id))?;
    if !is_multicast {
        context.ingress_endpoints = members.ingress_endpoints();
    }
    egress.put(keys::ENDPOINT, &format!("{}:0", host_of(own)))?;
    egress.put(keys::TERM_LENGTH, EGRESS_TERM_LENGTH)?;
    if let Some(ats) = of_member.get(keys::ATS) {
        egress.put(keys::ATS, ats)?;
    }
    if has_ipc_egress {
        egress.put(keys::ALIAS, &local::egress_alias(own.id))?;
    }
    (context.ingress_channel, context.egress_channel) = (ingress.to_string(), egress.to_string());
    Ok(context)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the ingress channel, the ingress endpoints and the egress channel of member 1's client.
    fn channels(ingress_channel: &str, has_ipc_egress: bool) -> [String; 3] {
        let members = "0,a:1,a:2,a:3,a:4,a:5|1,b:1,[::1]:2,b:3,b:4,b:5";
        let members: Members = members.parse().unwrap();
        let module = ModuleContext {
            ingress_channel: ingress_channel.to_owned(),
            ..ModuleContext::default()
        };
        let it = context(
            &module,
            &members,
            members.get(1).unwrap(),
            7,
            has_ipc_egress,
        )
        .unwrap();
        [it.ingress_channel, it.ingress_endpoints, it.egress_channel]
    }

    #[test]
    fn a_client_takes_from_the_ingress_channel_only_what_concerns_a_sender() {
        assert_eq!(
            channels(
                "aeron:udp?endpoint=0.0.0.0:1|peers=clients|ats=true|term-length=64k",
                true
            ),
            [
                "aeron:udp?term-length=64k|ats=true|alias=ipc-with-member-1-7",
                "0=a:1,1=b:1",
                "aeron:udp?endpoint=[::1]:0|term-length=4m|ats=true|alias=ipc-with-member-1",
            ]
        );
        assert_eq!(
            channels("aeron:udp?endpoint=224.0.1.1:1|ttl=2", false),
            [
                "aeron:udp?term-length=1m|endpoint=224.0.1.1:1|ttl=2|alias=ipc-with-member-1-7",
                "",
                "aeron:udp?endpoint=[::1]:0|term-length=4m",
            ]
        );
        assert_eq!(
            channels("aeron:ipc", true),
            ["aeron:ipc", "", "aeron:ipc?term-length=4m"]
        );
    }
}
