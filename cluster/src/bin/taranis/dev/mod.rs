//! The `taranis dev` command, which runs a local three-node cluster to try things on.

mod process;

use std::{
    env,
    ffi::OsString,
    fs,
    path::{Path, PathBuf},
    process::ExitCode,
    thread,
    time::Duration,
};

use clap::Args;
use taranis_cluster::{
    command_line::number,
    demo::ports::{PORTS_NAME, free_ports},
    node::{Members, NodeError, NodeSettings},
    operator::StoppedMember,
};
use taranis_runtime::{mem::space::free_bytes, signals::Signals};
use tempfile::TempDir;

use self::process::NodeProcess;
use crate::{
    CLI,
    member_files::{self, Host, NewFile, PORTS_PER_MEMBER, quoted, refused, system},
    messages::EXAMPLE_BID,
};
use taranis_transport::security::Secret;

const NODES: u16 = 3;
/// The settings that let admin and membership commands be tried.
const ADMINISTRATION: &str = "\n[membership]\nmode = \"roster\"\n\n[admin]\nusers = \"admins\"\n";
/// The user `dev` with the password `dev`. The cluster listens only on the loopback address.
const ADMINS: &str = "dev:$2b$04$TaranisDevClusterSalteCnI20/BO95eT62L.vV95KwmGczkmvCC\n";
const PASSWORD_FILE: &str = "password";
/// The free shared memory below which the drivers use the temporary directory instead.
const SHM_NEEDED: u64 = 512 << 20;
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Run a local three-node cluster until Ctrl-C, and print how to use it.
///
/// Each node is a process with the example auction service. A node that is killed starts again
/// after a few seconds, so you can watch a failover.
#[derive(Debug, Args)]
#[command(after_help = "Example: taranis dev --dir my-cluster")]
pub(crate) struct Dev {
    /// Keep the nodes' settings, data and logs in this directory, and continue with those that it
    /// has. By default, they are removed at the end.
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// The first UDP port of node 0. The other nodes begin 100 and 200 higher. With 0, all ports
    /// are free ones. Default: 9002.
    #[arg(long, value_parser = number::<u16>(0..=65_332))]
    port: Option<u16>,
}

impl Dev {
    pub(crate) fn run(self) -> Result<ExitCode, NodeError> {
        // Install the handlers first, so that a signal cannot leave processes or files behind.
        let signals = Signals::take_over().map_err(system(Path::new("signal handlers")))?;
        let program = env::current_exe().map_err(system(Path::new("this program's path")))?;
        let temporary = fresh_in(&env::temp_dir())?;
        let shm = Path::new("/dev/shm");
        let has_room = free_bytes(shm).is_ok_and(|free| free >= SHM_NEEDED);
        let drivers = fresh_in(if has_room { shm } else { temporary.path() })?;
        let root = self.dir.as_deref().unwrap_or_else(|| temporary.path());
        let root = std::path::absolute(root).map_err(system(root))?;
        let members = self.members_in(&root)?;
        let mut nodes = Vec::new();
        for id in members.ids() {
            let driver = drivers.path().join(format!("node-{id}"));
            nodes.push(NodeProcess::start(&program, (&root, driver), id)?);
        }
        let text = |nodes: &[NodeProcess]| self.instructions(&program, &root, &members, nodes);
        let watched = watch(&mut nodes, &signals, text);
        let stopped = process::stop_all(&mut nodes);
        watched.and(stopped)?;
        CLI.print_info("All nodes have stopped.\n");
        Ok(ExitCode::SUCCESS)
    }

    /// Returns the members of the cluster in `root`, and writes their settings if there is none.
    fn members_in(&self, root: &Path) -> Result<Members, NodeError> {
        let first = root.join(member_files::name(0));
        if fs::exists(&first).is_ok_and(|exists| exists) {
            let name = first.display();
            if self.port.is_some() {
                return Err(refused(format!(
                    "--port is only for a new cluster; this one has its ports in {name}"
                )));
            }
            let settings = NodeSettings::read(std::slice::from_ref(&first), |_| None, &[])?;
            let members = settings.cluster.context.members;
            return members.ok_or_else(|| refused(format!("{name}: cluster.members is not set")));
        }
        let hosts = vec![Host::loopback(); NODES.into()];
        let ports = match self.port {
            Some(0) => free_ports((NODES * PORTS_PER_MEMBER).into())
                .map_err(system(Path::new(PORTS_NAME)))?,
            port => member_files::ports_from(port.unwrap_or(9002), &hosts)?,
        };
        let members = member_files::members(&hosts, &ports)?;
        let mut files = member_files::settings_files(&members, |_| ADMINISTRATION.to_owned());
        files.extend(
            [("admins", ADMINS), (PASSWORD_FILE, "dev\n")].map(|(name, text)| NewFile {
                name: name.to_owned(),
                text: Secret(text.to_owned()),
                is_private: true,
            }),
        );
        member_files::write_all(&files, root)?;
        let founder = NodeSettings::load(&[first], |_| None, &[])?;
        StoppedMember::init(&founder.with_data_dir(root.join("node-0")))?;
        Ok(members)
    }

    /// Returns the text for a running cluster.
    fn instructions(
        &self,
        program: &Path,
        root: &Path,
        members: &Members,
        nodes: &[NodeProcess],
    ) -> String {
        let taranis = command_name(program);
        let endpoints = format!("'{}'", members.ingress_endpoints());
        let driver = nodes
            .first()
            .map(|node| quoted(&node.driver))
            .unwrap_or_default();
        let fate = if self.dir.is_some() {
            "kept"
        } else {
            "removed at the end"
        };
        let password = root.join(PASSWORD_FILE);
        // A cluster that an earlier release has set up has neither users nor a roster.
        let administration = if password.exists() {
            let flags = format!(
                "--endpoints {endpoints} --user dev --password-file {}",
                quoted(&password)
            );
            format!(
                "Move the leadership, and change the members:\n  \
                 {taranis} cluster transfer {flags}\n  \
                 {taranis} cluster demote 2 {flags}\n  \
                 {taranis} cluster promote 2 {flags}\n\n"
            )
        } else {
            String::new()
        };
        let list: String = nodes.iter().map(|node| format!("  {node}\n")).collect();
        format!(
            "The cluster is ready. Its settings, data and logs are in {} ({fate}).\n{list}\n\
             In another terminal, place bids, send a request of your own, and look at the nodes:\n  \
             {taranis} auction bid --aeron-dir {driver} --endpoints {endpoints} --bids 3\n  \
             {taranis} request --endpoints {endpoints} --hex {EXAMPLE_BID}\n  \
             {taranis} cluster status --endpoints {endpoints}\n  \
             {taranis} cluster describe --aeron-dir {driver}\n\n{administration}\
             Connect a client of your own with:\n  \
             export AERON_DIR={driver} AERON_CLUSTER_INGRESS_ENDPOINTS={endpoints}\n\n\
             Press Ctrl-C to stop.\n",
            root.display()
        )
    }
}

/// Looks after the nodes until a signal, or until all have stopped. It prints the instructions as
/// soon as all nodes have joined the cluster.
fn watch(
    nodes: &mut [NodeProcess],
    signals: &Signals,
    instructions: impl Fn(&[NodeProcess]) -> String,
) -> Result<(), NodeError> {
    let (mut is_ready, mut leader) = (false, None);
    while signals.raised().is_none() && !nodes.iter().all(NodeProcess::has_stopped) {
        for node in &mut *nodes {
            node.supervise(is_ready)?;
        }
        let states: Vec<_> = nodes.iter().map(NodeProcess::leads).collect();
        let leading = states.iter().position(|leads| *leads == Some(true));
        // A member that has been removed stops again at once.
        let mut all = nodes.iter().zip(&states);
        let have_joined = all.all(|(node, state)| state.is_some() || node.has_stopped());
        if !is_ready && leading.is_some() && have_joined {
            is_ready = true;
            CLI.print(&instructions(nodes))?;
        }
        if let Some(at) = leading.filter(|at| is_ready && leader != Some(*at)) {
            leader = Some(at);
            CLI.print_info(&format!("Node {} leads.\n", nodes[at].id));
        }
        thread::park_timeout(if is_ready {
            10 * POLL_INTERVAL
        } else {
            POLL_INTERVAL
        });
    }
    Ok(())
}

fn fresh_in(parent: &Path) -> Result<TempDir, NodeError> {
    TempDir::with_prefix_in("taranis-dev-", parent).map_err(system(parent))
}

/// Returns the word that runs this program in another terminal, whatever its working directory is.
fn command_name(program: &Path) -> String {
    let typed = env::args_os().next().unwrap_or_else(|| OsString::from("/"));
    let is_on_path = !typed.as_encoded_bytes().contains(&b'/');
    quoted(if is_on_path {
        Path::new(&typed)
    } else {
        program
    })
}
