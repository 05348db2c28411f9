//! Keeps the nodes that share a media driver off each other's streams (`DriverClaims`).
//!
//! Two nodes with the same stream read each other's messages, and a node that reaches another
//! node's archive concludes that its own log is lost. The streams cannot follow from the cluster
//! id, because services in other processes, including Aeron's, expect the configured ones.
//!
//! A node locks one byte of the driver's `CnC` file for each resource, which also decides between
//! nodes that start at the same time. Aeron takes no locks, so a node on another
//! process's driver also looks for them in the driver's counters.

use std::collections::BTreeMap;

use taranis_runtime::mem::{ByteLocks, Sharing, counters::CountersReader};
use taranis_transport::{
    client::{Client, ExclusivePublication, Handlers},
    cnc::CNC_FILE,
    counters::{StreamKey, heartbeat_client_id, type_id},
    uri::{ChannelUri, keys},
};

use super::listeners::own_member;
use crate::node::{
    agents::client_context,
    environment::{Environment, Network, Time},
    error::NodeError,
    settings::{NodeSettings, cluster::ModuleChoice},
};

const IPC: &str = "aeron:ipc";
const PROBE: &str = "aeron:ipc?term-length=64k";
const PROBE_TIMEOUT_NS: i64 = 3_000_000_000;
/// How long a lock may stay taken. The kernel releases a killed process's locks with a delay.
const LOCK_RELEASE_TIMEOUT_NS: i64 = 1_000_000_000;
/// How long the driver may take to free the streams of a client that it has timed out.
const CLEAN_UP_NS: i64 = 10_000_000_000;

/// The resources of a driver that this process has reserved. Dropping the value releases them.
#[derive(Debug, Default)]
pub(crate) struct DriverClaims {
    locks: Vec<ByteLocks>,
    /// The shared lock of an archive that no node in this process uses yet. Several archives that
    /// serve only remote clients may have the same local control stream.
    archive: Option<ByteLocks>,
    has_archive: bool,
}

/// A resource that only one node on a driver may use.
struct Claim {
    /// The name from which every release derives the same lock.
    resource: String,
    /// The setting and its value, as an error message names them.
    setting: String,
    /// The counter type and the IPC stream id by which the driver shows another user, if it does.
    sign: Option<(i32, i32)>,
}

impl DriverClaims {
    /// Refuses an archive whose local control stream belongs to a node in another process.
    pub(crate) fn add_archive(
        &mut self,
        settings: &NodeSettings,
        environment: &Environment,
    ) -> Result<(), NodeError> {
        self.has_archive = true;
        let claims = [Claim::of_archive(settings)];
        self.archive = lock(&claims, Sharing::Shared, settings, environment)?;
        Ok(())
    }

    /// Reserves the streams of a member. This blocks while the driver still has those of a node that
    /// has ended.
    pub(crate) fn add_member(
        &mut self,
        settings: &NodeSettings,
        environment: &Environment,
    ) -> Result<(), NodeError> {
        let claims = match settings.cluster.components.module {
            ModuleChoice::Own => Claim::of_module(settings),
            ModuleChoice::None => Vec::new(),
        };
        self.add(claims, settings, environment)
    }

    /// Reserves the archive of a backup.
    pub(crate) fn add_backup(
        &mut self,
        settings: &NodeSettings,
        environment: &Environment,
    ) -> Result<(), NodeError> {
        self.add(Vec::new(), settings, environment)
    }

    fn add(
        &mut self,
        mut claims: Vec<Claim>,
        settings: &NodeSettings,
        environment: &Environment,
    ) -> Result<(), NodeError> {
        drop(self.archive.take());
        if std::mem::take(&mut self.has_archive) {
            claims.push(Claim::of_archive(settings));
        }
        if claims.is_empty() {
            return Ok(());
        }
        // Connect first, because a driver that is still starting replaces its CnC file.
        let client = (environment.network == Network::OfAnotherProcess)
            .then(|| Client::invoked(client_context(settings, "start-up"), Handlers::default()))
            .transpose()?;
        let locks = lock(&claims, Sharing::Exclusive, settings, environment)?;
        self.locks.extend(locks);
        let Some(mut client) = client else {
            return Ok(());
        };
        let awaited = await_unused(&claims, &mut client, settings, environment);
        client.close();
        awaited
    }
}

impl Claim {
    fn of_archive(settings: &NodeSettings) -> Self {
        let stream_id = settings.archive.server.local_control_stream_id;
        let key = "archive.local_control_stream_id";
        Self::of_ipc(key, stream_id, Some(type_id::SUBSCRIBER_POSITION))
    }

    fn of_module(settings: &NodeSettings) -> Vec<Self> {
        let context = &settings.cluster.context;
        let mut claims = vec![Self {
            resource: format!("cluster {}", context.cluster_id),
            setting: format!("cluster.cluster_id=`{}`", context.cluster_id),
            sign: None,
        }];
        if context.control_channel.starts_with(IPC) {
            // Services and tools use the other end of each stream.
            let (publishes, reads) = (type_id::PUBLISHER_LIMIT, type_id::SUBSCRIBER_POSITION);
            let (key, stream_id) = ("cluster.service_stream_id", context.service_stream_id);
            claims.push(Self::of_ipc(key, stream_id, Some(publishes)));
            let key = "cluster.consensus_module_stream_id";
            let stream_id = context.consensus_module_stream_id;
            claims.push(Self::of_ipc(key, stream_id, Some(reads)));
        }
        if context.ingress_ipc_allowed || context.ingress_channel.starts_with(IPC) {
            let (key, stream_id) = ("cluster.ingress_stream_id", context.ingress_stream_id);
            claims.push(Self::of_ipc(key, stream_id, None));
        }
        // A driver binds an endpoint once for all of its clients, so a port in use is no error.
        if let Some(own) = own_member(settings) {
            claims.extend(Self::of_udp(
                "ingress",
                &own.ingress,
                &context.ingress_channel,
                context.ingress_stream_id,
            ));

            claims.extend(Self::of_udp(
                "consensus",
                &own.consensus,
                &context.consensus_channel,
                context.consensus_stream_id,
            ));
            let server = &settings.archive.server;
            let channel = Some(&*server.control_channel).filter(|it| !it.is_empty());
            let channel = channel.unwrap_or("aeron:udp");
            if server.control_channel_enabled {
                claims.extend(Self::of_udp(
                    "archive",
                    &own.archive,
                    channel,
                    server.control_stream_id,
                ));
            }
        }
        claims
    }

    fn of_ipc(key: &str, stream_id: i32, counter_type: Option<i32>) -> Self {
        Self {
            resource: format!("{IPC} {stream_id}"),
            setting: format!("{key}=`{stream_id}`"),
            sign: counter_type.map(|counter_type| (counter_type, stream_id)),
        }
    }

    /// Returns `None` for a channel that is not UDP, and for an ephemeral port.
    fn of_udp(name: &str, endpoint: &str, channel: &str, stream_id: i32) -> Option<Self> {
        let channel = ChannelUri::parse(channel).ok().filter(ChannelUri::is_udp)?;
        let endpoint = channel.get(keys::ENDPOINT).unwrap_or(endpoint);
        (!endpoint.ends_with(":0")).then(|| Self {
            resource: format!("{endpoint} {stream_id}"),
            setting: format!("cluster.members, {name} endpoint `{endpoint}`,"),
            sign: None,
        })
    }

    /// Returns the id of a client that uses this resource.
    fn user(&self, counters: &CountersReader) -> Option<i64> {
        let (counter_type, stream_id) = self.sign?;
        let is_its = |key: StreamKey<'_>| {
            key.stream_id == stream_id && key.channel.starts_with(IPC.as_bytes())
        };
        let mut of_type = counters.iter().filter(|it| it.type_id() == counter_type);
        let found = of_type.find(|it| StreamKey::decode(&it.key()).is_some_and(is_its));
        found.map(|counter| counter.owner_id())
    }

    fn refusal(&self, settings: &NodeSettings) -> NodeError {
        NodeError::contradiction(format!(
            "{} is in use by another node or archive on the driver in {}. Give each cluster on a \
             driver its own ports, cluster.cluster_id, cluster.service_stream_id, \
             cluster.consensus_module_stream_id and archive.local_control_stream_id, such as 1, \
             204, 205 and 110",
            self.setting,
            settings.aeron_dir().display()
        ))
    }
}

/// Locks the resources. Returns `None` if the driver has not started or its file has no locks.
fn lock(
    claims: &[Claim],
    sharing: Sharing,
    settings: &NodeSettings,
    environment: &Environment,
) -> Result<Option<ByteLocks>, NodeError> {
    if environment.network == Network::Simulated {
        return Ok(None);
    }
    let Ok(locks) = ByteLocks::open(&settings.aeron_dir().join(CNC_FILE)) else {
        return Ok(None);
    };
    let is_taken = |claim: &&Claim| {
        let offset = crc32fast::hash(claim.resource.as_bytes());
        matches!(locks.try_lock(offset.into(), sharing), Ok(false))
    };
    let time = &environment.time;
    let deadline_ns = time.now().mono_ns + LOCK_RELEASE_TIMEOUT_NS;
    time.until(|now| match claims.iter().find(is_taken) {
        Some(claim) if now.mono_ns >= deadline_ns => Err(claim.refusal(settings)),
        taken => Ok(taken.is_none().then_some(())),
    })?;
    Ok(Some(locks))
}

/// Waits until no client uses the resources, and fails as soon as one that does shows a heartbeat.
///
/// The driver keeps a stopped consensus module's stream to its services for a few seconds. A new
/// service would read the old module's last message there, which tells it to stop. After a kill,
/// the driver keeps all streams and counters until the client times out.
fn await_unused(
    claims: &[Claim],
    client: &mut Client,
    settings: &NodeSettings,
    environment: &Environment,
) -> Result<(), NodeError> {
    let time = &environment.time;
    let _probes = probe(claims, client, time)?;
    let timeout_ns = settings.driver.client_liveness_timeout.0;
    let deadline_ns = (time.now().mono_ns + CLEAN_UP_NS).saturating_add(timeout_ns);
    let mut first_heartbeats = BTreeMap::new();
    time.until(|now| {
        client.invoke();
        let counters = client.aeron().counters();
        let mut is_unused = true;
        for (claim, user) in claims
            .iter()
            .filter_map(|it| Some((it, it.user(counters)?)))
        {
            if first_heartbeats.is_empty() {
                tracing::info!(
                    target: crate::NOTICE,
                    "waiting for the driver to drop the streams of an earlier node"
                );
            }
            let heartbeat = heartbeat_of(counters, user);
            let first = *first_heartbeats.entry(user).or_insert(heartbeat);
            if heartbeat > first {
                return Err(claim.refusal(settings));
            }
            is_unused = false;
        }
        // The components report a driver that has died, or that keeps a dead module's counters.
        let is_hopeless = client.aeron().is_closed() || now.mono_ns >= deadline_ns;
        Ok((is_unused || is_hopeless).then_some(()))
    })
}

/// Adds a publication to each stream whose subscribers matter, because the driver shows a
/// subscriber only while its stream has one.
fn probe(
    claims: &[Claim],
    client: &mut Client,
    time: &Time,
) -> Result<Vec<ExclusivePublication>, NodeError> {
    let signs = claims.iter().filter_map(|claim| claim.sign);
    let read = signs.filter(|(counter_type, _)| *counter_type == type_id::SUBSCRIBER_POSITION);
    // A driver may link the subscribers after its response, so await one more response.
    let stream_ids = read.map(|(_, stream_id)| stream_id).chain([i32::MIN]);
    // The caller may run the driver itself, and only after the node has been built.
    let deadline_ns = time.now().mono_ns + PROBE_TIMEOUT_NS;
    let mut probes = Vec::new();
    for stream_id in stream_ids {
        let mut pending = client
            .aeron()
            .async_add_exclusive_publication(PROBE, stream_id)?;
        let added = time.until(|now| {
            client.invoke();
            let is_late = now.mono_ns >= deadline_ns;
            pending
                .poll()
                .map(|added| (added.is_some() || is_late).then_some(added))
        })?;
        probes.extend(added);
    }
    Ok(probes)
}

/// Returns the time of a client's last heartbeat, or `None` if the client is gone.
fn heartbeat_of(counters: &CountersReader, client_id: i64) -> Option<i64> {
    let mut heartbeats = counters
        .iter()
        .filter(|it| it.type_id() == type_id::CLIENT_HEARTBEAT);
    let found = heartbeats.find(|it| heartbeat_client_id(&it.key()) == client_id);
    found.map(|counter| counter.value())
}
