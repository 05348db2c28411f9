//! Runs the three-node Taranis and Java clusters of a comparison. They run one at a time, because
//! they would otherwise compete for the same cores.

use taranis_cluster::demo::ports::{PORTS_NAME, free_ports};
use taranis_runtime::testing::peer::Peer;

use super::{
    contender::{Contender, Programs, START, java},
    outcome::Column,
};
use crate::{error::BenchError, rig::ScratchDir};

const NODES: usize = 3;
/// The number of ports per member: ingress, consensus, log, catch-up and archive.
const PORTS: usize = 5;
const HOST: &str = "127.0.0.1";

/// The cluster implementations to compare, with their labels.
pub(super) const IMPLEMENTATIONS: [(Column, &str); 2] = [
    (Column::Taranis, "taranis"),
    (Column::Java, "Java cluster, our client"),
];

/// A running cluster and its benchmark client. Dropping it stops their processes.
pub(super) struct Cluster {
    pub(super) contender: Contender,
    nodes: Vec<Option<Peer>>,
    /// The shared-memory directory. It is declared after the processes so that it outlives them.
    pub(super) place: ScratchDir,
    _disk: ScratchDir,
}

impl Cluster {
    /// Starts three nodes with the given file sync level and waits until they accept messages.
    /// Returns `None` if the implementation is not installed.
    pub(super) fn start(
        (column, label): (Column, &'static str),
        sync_level: u32,
        programs: &Programs,
    ) -> Result<Option<Self>, BenchError> {
        let (place, disk) = (ScratchDir::make()?, ScratchDir::on_disk()?);
        let ports = free_ports(NODES * PORTS).map_err(BenchError::system(PORTS_NAME))?;
        let (mut members, mut endpoints) = (Vec::new(), Vec::new());
        for (member, ports) in ports.chunks(PORTS).enumerate() {
            let all: Vec<_> = ports.iter().map(|port| format!("{HOST}:{port}")).collect();
            members.push(format!("{member},{}", all.join(",")));
            endpoints.push(format!("{member}={}", all[0]));
        }
        let (members, level) = (members.join("|"), sync_level.to_string());
        let mut nodes = Vec::new();
        for member in 0..NODES {
            let name = member.to_string();
            let [aeron, dir] = [&place, &disk].map(|place| place.join(&name).display().to_string());
            let arguments = [aeron.as_str(), &dir, &name, &members, &level];
            let node = match column {
                Column::Taranis => Some(programs.own("node", &arguments)?),
                _ => java(&place, "node", &arguments)?,
            };
            let Some(node) = node else {
                return Ok(None);
            };
            nodes.push(Some(node));
        }
        for node in nodes.iter_mut().flatten() {
            node.ready(START)?;
        }
        let client = place.join("client").display().to_string();
        let mut client = programs.own("bidder", &[&client, &endpoints.join(",")])?;
        client.ready(START)?;
        Ok(Some(Self {
            contender: Contender {
                column,
                label,
                servers: nodes.iter().flatten().map(Peer::pid).collect(),
                client,
            },
            nodes,
            place,
            _disk: disk,
        }))
    }

    /// Runs a measurement and kills the leader after the warm-up, to simulate a crash. The client
    /// names the leader in the line that ends its warm-up.
    pub(super) fn measure_outage(
        &mut self,
        command: &str,
    ) -> Result<super::SampleWithCost, BenchError> {
        let (nodes, mut killed) = (&mut self.nodes, Ok(()));
        let measured = self.contender.measure(command, &mut |leader| {
            let leader = leader
                .parse()
                .ok()
                .and_then(|leader: usize| nodes.get_mut(leader)?.take());
            killed = leader.map_or(Ok(()), |leader| leader.kill().map(|_| ()));
        })?;
        killed?;
        Ok(measured)
    }
}
