//! Starts the drivers and archives of all available implementations, each with its clients. All of
//! them run at once, and each sleeps while another is being measured.

use taranis_cluster::demo::ports::{PORTS_NAME, free_ports};
use taranis_runtime::testing::peer::Peer;

use super::{
    contender::{Contender, Programs, START, java},
    outcome::Column,
};
use crate::{error::BenchError, rig::ScratchDir};

/// The running systems under test and their directories. Dropping it stops the processes.
pub(super) struct Contenders {
    pub(super) all: Vec<Contender>,
    _servers: Vec<Peer>,
    /// The shared-memory directory. It is declared after the processes so that it outlives them.
    pub(super) place: ScratchDir,
    _disk: Option<ScratchDir>,
}

/// A client that is starting: its column, its label, the index of its server and its process.
type StartingClient = (Column, &'static str, Option<usize>, Peer);

impl Contenders {
    /// Starts each available driver, with a client of the same implementation and a Taranis client.
    pub(super) fn drivers(programs: &Programs) -> Result<Self, BenchError> {
        let place = ScratchDir::make()?;
        let dir = |name: &str| place.join(name).display().to_string();
        let (ours, c, java_dir) = (dir("taranis"), dir("c"), dir("java"));
        let client = |dir: &str| programs.own("client", &[dir]);
        let mut servers = vec![programs.own("driver", &[&ours])?];
        let mut clients = vec![
            (Column::Taranis, "taranis", Some(0), client(&ours)?),
            (Column::Machine, "bare sockets", None, client(&ours)?),
        ];
        if let Some((driver, its)) = programs.c(&c)? {
            let at = Some(servers.len());
            servers.push(driver);
            clients.push((Column::C, "C driver, C client", at, its));
            clients.push((Column::C, "C driver, our client", at, client(&c)?));
        }
        if let Some(mut driver) = java(&place, "driver", &[&java_dir])? {
            // The Java client needs the driver to be running already.
            driver.ready(START)?;
            let at = Some(servers.len());
            if let Some(its) = java(&place, "client", &[&java_dir])? {
                clients.push((Column::Java, "Java driver, Java client", at, its));
            }
            clients.push((
                Column::Java,
                "Java driver, our client",
                at,
                client(&java_dir)?,
            ));
            servers.push(driver);
        }
        servers[0].ready(START)?;
        Self::when_ready(clients, servers, place, None)
    }

    /// Starts each available archive with a Taranis client.
    pub(super) fn archives(programs: &Programs) -> Result<Self, BenchError> {
        let (place, disk) = (ScratchDir::make()?, ScratchDir::on_disk()?);
        let ports = free_ports(2).map_err(BenchError::system(PORTS_NAME))?;
        let mut servers: Vec<Peer> = Vec::new();
        let floor = disk.join("floor").display().to_string();
        let floor = programs.own("client", &[&floor])?;
        let mut clients = vec![(Column::Machine, "bare file", None, floor)];
        let implementations = [
            (Column::Taranis, "taranis"),
            (Column::Java, "Java archive, our client"),
        ];
        for ((column, label), port) in implementations.into_iter().zip(ports) {
            let name = port.to_string();
            let [aeron, dir] = [&place, &disk].map(|place| place.join(&name).display().to_string());
            let channel = format!("aeron:udp?endpoint=127.0.0.1:{port}");
            let arguments = [aeron.as_str(), &dir, &channel];
            let server = match column {
                Column::Taranis => Some(programs.own("archive", &arguments)?),
                _ => java(&place, "archive", &arguments)?,
            };
            if let Some(mut server) = server {
                server.ready(START)?;
                let client = programs.own("keeper", &[&aeron, &channel])?;
                clients.push((column, label, Some(servers.len()), client));
                servers.push(server);
            }
        }
        Self::when_ready(clients, servers, place, Some(disk))
    }

    fn when_ready(
        clients: Vec<StartingClient>,
        servers: Vec<Peer>,
        place: ScratchDir,
        disk: Option<ScratchDir>,
    ) -> Result<Self, BenchError> {
        let mut all = Vec::new();
        for (column, label, server, mut client) in clients {
            client.ready(START)?;
            all.push(Contender {
                column,
                label,
                servers: server.map(|at| servers[at].pid()).into_iter().collect(),
                client,
            });
        }
        Ok(Self {
            all,
            _servers: servers,
            place,
            _disk: disk,
        })
    }
}
