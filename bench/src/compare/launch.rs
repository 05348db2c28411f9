//! Starts the processes of one system under test.
//!
//! No two systems share a driver. A closed publication keeps its socket for some seconds, and
//! Aeron's drivers try every socket in each duty cycle, so the client that came second would be
//! slower for no fault of its own.

use std::{path::Path, process::Command, time::Duration};

use taranis_cluster::cli::remote::{Remote, RemoteContext, parse_endpoint};
use taranis_runtime::{pin, signals::Signals, testing::peer::Peer};
use taranis_transport::driver::encryption::EncryptionSettings;

use super::{
    contender::Contender,
    production::volumes::Volumes,
    programs::{self, Programs, java, java_node},
    rows::{Setup, Stage},
    system::System,
};
use crate::{
    affinity::on_cores,
    error::BenchError,
    part::{
        cycles_file,
        guarantees::Guarantees::{self, Synced, Unsynced},
        ports::{ClusterEndpoints, free_endpoints},
        production::{self, write_keys},
        site::{self, Membership},
    },
    rig::ScratchDir,
};

const NODES: usize = 3;

/// The directories and the parameters of a system that is being started.
pub(super) struct Launch<'a> {
    programs: &'a Programs,
    system: System,
    /// The settings of encryption and of the scenario if the system is a build of Taranis, followed by those of
    /// `--set` if it is this build.
    settings: Vec<String>,
    encryption: Option<EncryptionSettings>,
    setup: Setup,
    /// The timeout for each process to become ready.
    timeout: Duration,
    /// The ingress endpoints of a cluster that must be healthy before its client starts.
    awaited: Vec<String>,
    // Field order matters: the processes must end before their directories are removed.
    servers: Vec<Peer>,
    place: ScratchDir,
    disk: ScratchDir,
    /// A directory on each member's own file system, in a production cluster.
    volumes: Vec<ScratchDir>,
}

fn text(path: &Path) -> String {
    path.display().to_string()
}

impl<'a> Launch<'a> {
    pub(super) fn new(
        programs: &'a Programs,
        system: System,
        setup: Setup,
        settings: &[String],
        timeout: Duration,
    ) -> Result<Self, BenchError> {
        let place = ScratchDir::make()?;
        let encryption = (system == System::Encrypted).then(|| write_keys(&place.join("bench")));
        let encryption = encryption.transpose()?;
        let mut all: Vec<_> = encryption.iter().flat_map(production::encryption).collect();
        // From here on, the encrypted form differs only in its settings.
        let system = encryption.as_ref().map_or(system, |_| System::Taranis);
        if matches!(system, System::Taranis | System::Baseline) {
            all.extend(setup.settings.iter().copied().map(str::to_owned));
        }
        if system == System::Taranis {
            all.extend_from_slice(settings);
        }
        Ok(Self {
            programs,
            system,
            settings: all,
            encryption,
            setup,
            timeout,
            awaited: Vec::new(),
            servers: Vec::new(),
            place,
            disk: ScratchDir::on_disk()?,
            volumes: Vec::new(),
        })
    }

    /// Starts the servers that `stage` needs and then their client, and waits until all are ready.
    /// Returns `None` if the system is not installed.
    pub(super) fn start(
        mut self,
        stage: Stage,
        volumes: Option<&Volumes>,
    ) -> Result<Option<Contender>, BenchError> {
        self.volumes = volumes.map_or(Ok(Vec::new()), Volumes::directories)?;
        let client = match (stage, self.system) {
            (Stage::Production(_), System::Machine) => Some(self.bare_synced(&self.volumes)),
            (Stage::Production(_), _) => self.production()?,
            (Stage::Cluster(Synced), System::Machine) => {
                Some(self.bare_synced([&self.disk; NODES]))
            }
            (Stage::Cluster(guarantees), System::Machine) => Some(self.bare_cluster(guarantees)?),
            (Stage::Roster | Stage::Scale, System::Machine) => Some(self.bare_cluster(Unsynced)?),
            (Stage::Scale, _) => self.scale_client()?,
            (Stage::Roster, _) => Some(self.own_client("roster")),
            (Stage::Embedded, _) | (_, System::Machine) => Some(self.own_client("client")),
            (Stage::Drivers, _) => self.driver()?,
            (Stage::Archives, _) => self.archive()?,
            (Stage::Cluster(guarantees), _) => self.cluster(guarantees)?,
            (Stage::SpinningNode, _) => self.spinning_node()?,
        };
        let Some(client) = client else {
            return Ok(None);
        };
        // `taranis` prints no `READY`. Its clients wait for it themselves.
        if self.system != System::Baseline {
            for server in &mut self.servers {
                server.ready(self.timeout)?;
            }
        }
        self.await_health()?;
        let mut contender = Contender {
            label: self.system.label(stage),
            client: programs::start("the client", client)?,
            servers: self.servers,
            place: self.place,
            _disks: [self.disk].into_iter().chain(self.volumes).collect(),
        };
        match contender.client.ready(self.timeout) {
            Ok(_) => Ok(Some(contender)),
            Err(error) => Err(contender.explain(error.into())),
        }
    }

    /// Waits until every member has joined the leader. One that is still catching up for the first
    /// time may not vote, so the cluster would not survive the kill of its leader.
    fn await_health(&self) -> Result<(), BenchError> {
        if self.awaited.is_empty() {
            return Ok(());
        }
        let mut context = RemoteContext::default();
        context.endpoints.clone_from(&self.awaited);
        context.encryption.clone_from(&self.encryption);
        let status = Remote::connect(context, Signals::default())?.await_health(self.timeout)?;
        if status.is_healthy() {
            return Ok(());
        }
        Err(BenchError::Failed(format!(
            "the cluster did not become healthy:\n{}",
            status.to_text()
        )))
    }

    /// Starts a server, and returns whether there was a command for it.
    fn serve(&mut self, name: &str, command: Option<Command>) -> Result<bool, BenchError> {
        let server = command.map(|it| programs::start(name, it)).transpose()?;
        Ok(server.map(|server| self.servers.push(server)).is_some())
    }

    fn own(&self, part: &str, arguments: &[&str]) -> Command {
        self.programs.own(part, arguments, &self.settings)
    }

    fn own_client(&self, part: &str) -> Command {
        let (aeron, disk) = (self.place.join("aeron"), self.disk.join("files"));
        self.own(part, &[&text(&aeron), &text(&disk)])
    }

    /// Returns the client that starts its own nodes. For Java's, it gets their command line.
    fn scale_client(&self) -> Result<Option<Command>, BenchError> {
        let mut client = self.own_client("scale");
        if self.system != System::Taranis {
            let Some(node) = java(&self.place, "default-node", &[])? else {
                return Ok(None);
            };
            client
                .arg("--")
                .arg(node.get_program())
                .args(node.get_args());
        }
        Ok(Some(client))
    }

    fn driver(&mut self) -> Result<Option<Command>, BenchError> {
        let aeron = self.place.join("aeron");
        let dir = text(&aeron);
        let (c_driver, c_client) = self.programs.c(&dir).unzip();
        let (name, driver) = match self.system {
            System::Baseline => {
                let settings = [&site::driver(&aeron)[..], &self.settings].concat();
                ("the driver", self.programs.baseline("driver", &settings))
            }
            System::C | System::COurClient => ("the C driver", c_driver),
            System::Java | System::JavaOurClient => {
                ("the Java driver", java(&self.place, "driver", &[&dir])?)
            }
            _ => ("the driver", Some(self.own("driver", &[&dir]))),
        };
        if !self.serve(name, driver)? {
            return Ok(None);
        }
        match self.system {
            System::C => Ok(c_client),
            System::Java => java(&self.place, "client", &[&dir]),
            _ => Ok(Some(self.own_client("client"))),
        }
    }

    fn archive(&mut self) -> Result<Option<Command>, BenchError> {
        let (aeron, dir) = (self.place.join("aeron"), self.disk.join("archive"));
        let channel = format!("aeron:udp?endpoint={}", free_endpoints(1)?.concat());
        let settings = [&site::archive(&aeron, &dir, &channel)[..], &self.settings].concat();
        let (aeron, dir) = (text(&aeron), text(&dir));
        let arguments = [aeron.as_str(), &dir, &channel];
        let archive = match self.system {
            System::Taranis => Some(self.own("archive", &arguments)),
            System::Baseline => self.programs.baseline("archive", &settings),
            _ => java(&self.place, "archive", &arguments)?,
        };
        let is_java = !matches!(self.system, System::Taranis | System::Baseline);
        let files = if is_java {
            format!("{dir}/archive")
        } else {
            dir
        };
        let client = self.own("keeper", &[&aeron, &channel, &files]);
        Ok(self.serve("the archive", archive)?.then_some(client))
    }

    /// Returns the command for one node. `more` adds settings to a node of Taranis.
    fn node(
        &self,
        membership: Membership<'_>,
        more: &[String],
    ) -> Result<Option<Command>, BenchError> {
        let name = membership.member.to_string();
        let (aeron, dir) = (self.place.join(&name), self.disk.join(&name));
        let more = [more, &self.settings].concat();
        let all = [&site::node(&aeron, &dir, membership)[..], &more].concat();
        let (aeron, dir, level) = (text(&aeron), text(&dir), membership.guarantees.sync_level());
        let arguments = [aeron.as_str(), &dir, &name, membership.members, level];
        match self.system {
            System::Taranis => Ok(Some(self.programs.own("node", &arguments, &more))),
            System::Baseline => Ok(self.programs.baseline_node(&all)),
            _ => java_node(&self.place, &arguments, membership.guarantees),
        }
    }

    fn bidder(&self, endpoints: &ClusterEndpoints) -> Command {
        let aeron = text(&self.place.join("client"));
        self.own("bidder", &[&aeron, &endpoints.ingress.join(",")])
    }

    fn cluster(&mut self, guarantees: Guarantees) -> Result<Option<Command>, BenchError> {
        let is_java = self.system == System::JavaOurClient;
        let guarantees = self.setup.java.filter(|_| is_java).unwrap_or(guarantees);
        let mut endpoints = ClusterEndpoints::of(NODES)?;
        if self.setup.has_hostnames {
            endpoints.members = endpoints.members.replace("127.0.0.1", "localhost");
        }
        for member in 0..NODES {
            let membership = Membership {
                member,
                members: &endpoints.members,
                guarantees,
            };
            if !self.serve(&format!("node {member}"), self.node(membership, &[])?)? {
                return Ok(None);
            }
        }
        // Java's members answer no status queries.
        if !is_java {
            let ingress = endpoints.ingress.iter();
            self.awaited = ingress.filter_map(|it| parse_endpoint(it).ok()).collect();
        }
        Ok(Some(self.bidder(&endpoints)))
    }

    /// Starts a member on each volume. Java's have neither encryption nor a typed service.
    fn production(&mut self) -> Result<Option<Command>, BenchError> {
        let endpoints = ClusterEndpoints::of(self.volumes.len())?;
        if matches!(self.system, System::Taranis | System::Baseline) {
            let keys = write_keys(&self.place.join("bench"))?;
            self.settings.splice(..0, production::encryption(&keys));
            self.encryption = Some(keys);
            let ingress = endpoints.ingress.iter();
            self.awaited = ingress.filter_map(|it| parse_endpoint(it).ok()).collect();
        }
        for member in 0..self.volumes.len() {
            let membership = Membership {
                member,
                members: &endpoints.members,
                guarantees: Synced,
            };
            if !self.serve(&format!("node {member}"), self.production_node(membership)?)? {
                return Ok(None);
            }
        }
        Ok(Some(self.bidder(&endpoints)))
    }

    fn production_node(&self, membership: Membership<'_>) -> Result<Option<Command>, BenchError> {
        let name = membership.member.to_string();
        let (aeron, dir) = (
            self.place.join(&name),
            self.volumes[membership.member].join("data"),
        );
        let config = self.place.join(&format!("node-{name}"));
        let generated = production::settings(&config, &aeron, &dir, membership)?;
        // The baseline's program may derive other checksums from the sync level.
        let settings = [
            &membership.guarantees.to_vec()[..],
            &generated,
            &self.settings,
        ]
        .concat();
        let (aeron, dir, level) = (text(&aeron), text(&dir), membership.guarantees.sync_level());
        let arguments = [aeron.as_str(), &dir, &name, membership.members, level];
        match self.system {
            System::Taranis => Ok(Some(self.programs.own("node", &arguments, &settings))),
            System::Baseline => self.programs.baseline_part("node", &arguments, &settings),
            _ => java_node(&self.place, &arguments, membership.guarantees),
        }
    }

    fn bare_synced<'f>(&self, folders: impl IntoIterator<Item = &'f ScratchDir>) -> Command {
        let folders: Vec<_> = folders.into_iter().map(|it| text(&it.join("."))).collect();
        self.own(
            "bare-synced",
            &Vec::from_iter(folders.iter().map(String::as_str)),
        )
    }

    /// Starts a cluster of one node, in which the cycle timer turns yielding into spinning.
    fn spinning_node(&mut self) -> Result<Option<Command>, BenchError> {
        let endpoints = ClusterEndpoints::of(1)?;
        let membership = Membership {
            member: 0,
            members: &endpoints.members,
            guarantees: Unsynced,
        };
        let cores: Vec<_> = pin::present_cores().into_iter().take(2).collect();
        let first = cores.first().map_or(0, |core| core.0);
        let more = [
            "process.shared_idle_strategy=yield".to_owned(),
            format!("process.conductor_core={first}"),
        ];
        let Some(mut node) = self.node(membership, &more)? else {
            return Ok(None);
        };
        node.env("LD_PRELOAD", programs::cycle_timer(&self.disk)?)
            .env("CYCLES_FILE", cycles_file(&self.place.join("client")));
        // With only two cores, `AUTO` puts the node on one thread on any machine.
        on_cores(&cores, || self.serve("the node", Some(node)))??;
        Ok(Some(self.bidder(&endpoints)))
    }

    fn bare_cluster(&mut self, guarantees: Guarantees) -> Result<Command, BenchError> {
        let endpoints = free_endpoints(NODES + 1)?.join(",");
        let (log, level) = (text(&self.disk.join("log")), guarantees.sync_level());
        for member in 0..NODES {
            let arguments = [log.as_str(), &member.to_string(), &endpoints, level];
            let node = self.own("bare-node", &arguments);
            self.serve(&format!("node {member}"), Some(node))?;
        }
        Ok(self.own(
            "bare-bidder",
            &[&endpoints, &text(&self.disk.join(".")), level],
        ))
    }
}
