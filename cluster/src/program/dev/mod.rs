//! The `dev` command, which runs a local three-node cluster to try things on.

mod process;

use std::{
    env,
    ffi::OsStr,
    fs,
    path::{Path, PathBuf},
    process::ExitCode,
    thread,
    time::Duration,
};

use clap::Args;
use taranis_runtime::{mem::space::free_bytes, signals::Signals};
use tempfile::TempDir;

use self::process::NodeProcess;
use super::{
    CLI,
    member_files::{self, Host, NewFile, PORTS_PER_MEMBER, quoted, system},
};
use crate::{
    node::{Members, NodeError, NodeSettings},
    program::{
        number,
        ports::{PORTS_NAME, free_ports},
    },
    storage::temporary::temporary_directory,
};

const NODES: u16 = 3;
/// The settings that let admin and membership commands be tried.
const ADMINISTRATION: &str =
    "\n[membership]\nmode = \"roster\"\nfounder = 0\n\n[admin]\nusers = \"$CONFIG_DIR/admins\"\n";
const PASSWORD_FILE: &str = "password";
/// The free shared memory below which the drivers use the temporary directory instead.
const SHM_NEEDED: u64 = 512 << 20;
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Run a local three-node cluster until Ctrl-C, and print how to use it.
///
/// Each node is a process with this program's service. A node that is killed starts again after a few
/// seconds, so you can watch a failover.
#[derive(Debug, Args)]
#[group(skip)]
pub(crate) struct Dev {
    /// Keep the nodes' settings, data and logs in this directory, and continue with those that it
    /// has. By default, they are removed at the end.
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// The first UDP port of node 0. The other nodes begin 100 and 200 higher. With 0, all ports
    /// are free ones. Default: 9002.
    #[arg(long, value_parser = number::<u16>(0..=65_332))]
    port: Option<u16>,
    /// Set any setting of the nodes, such as cluster.snapshot_interval=10s.
    #[arg(long, value_name = "SECTION.KEY=VALUE")]
    set: Vec<String>,
}

/// The program whose service the nodes run.
#[derive(Clone, Copy)]
pub(crate) struct DevProgram<'a> {
    /// The word by which it was started.
    pub(crate) started_as: &'a OsStr,
    /// The further arguments of its `node` command.
    pub(crate) node_flags: &'a [&'a str],
    /// Returns the commands that use the service, given the word for the program, the first node's driver
    /// directory and the endpoints. It is `None` unless the program is `taranis`.
    pub(crate) examples: Option<fn([&str; 3]) -> String>,
}

impl Dev {
    /// Runs the cluster until a signal arrives.
    pub(crate) fn run(self, dev: DevProgram<'_>) -> Result<ExitCode, NodeError> {
        // Install the handlers first, so that a signal cannot leave processes or files behind.
        let signals = Signals::take_over().map_err(system(Path::new("signal handlers")))?;
        let is_on_path = !dev.started_as.as_encoded_bytes().contains(&b'/');
        let program = match is_on_path {
            true => env::current_exe(),
            false => std::path::absolute(dev.started_as),
        };
        let program = program.map_err(system(Path::new("this program's path")))?;
        // The word must work in another terminal, whatever its working directory is.
        let word = quoted(if is_on_path {
            Path::new(dev.started_as)
        } else {
            &program
        });
        self.refuse_shared_core()?;
        let set = self.set.iter().flat_map(|it| ["--set", it]);
        let flags: Vec<_> = set.chain(dev.node_flags.iter().copied()).collect();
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
            nodes.push(NodeProcess::start(&program, &flags, &root, driver, id)?);
        }
        let text = |nodes: &[NodeProcess]| self.instructions(&word, dev, &root, &members, nodes);
        let watched = watch(&mut nodes, &signals, text);
        let stopped = process::stop_all(&mut nodes);
        watched.and(stopped)?;
        CLI.print_info("All nodes have stopped.\n");
        Ok(ExitCode::SUCCESS)
    }

    /// Fails if `--set` would make all nodes spin on one core. The nodes report any other mistake.
    fn refuse_shared_core(&self) -> Result<(), NodeError> {
        let flags: Vec<_> = self.set.iter().filter_map(|it| it.parse().ok()).collect();
        if NodeSettings::read(&[], |_| None, &flags).is_ok_and(|it| it.process.pins_data_path()) {
            return Err(NodeError::contradiction(format!(
                "--set process.data_path_core would make {NODES} nodes spin on one core; use --dir, and \
                 give each node a core of its own in its file there"
            )));
        }
        Ok(())
    }

    /// Returns the members of the cluster in `root`, and writes their settings if there is none.
    fn members_in(&self, root: &Path) -> Result<Members, NodeError> {
        let first = root.join(member_files::name(0));
        if fs::exists(&first).is_ok_and(|exists| exists) {
            let name = first.display();
            if self.port.is_some() {
                return Err(NodeError::contradiction(format!(
                    "--port is only for a new cluster; this one has its ports in {name}"
                )));
            }
            let settings = NodeSettings::read(std::slice::from_ref(&first), |_| None, &[])?;
            let members = settings.cluster.context.members;
            return members.ok_or_else(|| {
                NodeError::contradiction(format!("{name}: cluster.members is not set"))
            });
        }
        let hosts = vec![Host::loopback(); NODES.into()];
        let ports = match self.port {
            Some(0) => free_ports((NODES * PORTS_PER_MEMBER).into())
                .map_err(system(Path::new(PORTS_NAME)))?,
            port => member_files::ports_from(port.unwrap_or(9002), &hosts)?,
        };
        let members = member_files::members(&hosts, &ports)?;
        let mut files = member_files::settings_files(&members, |_| ADMINISTRATION.to_owned());
        let (password, admins) = member_files::draw_password("dev")?;
        files.push(NewFile::private("admins", admins));
        files.push(NewFile::private(PASSWORD_FILE, password + "\n"));
        member_files::write_all(&files, root)?;
        Ok(members)
    }

    /// Returns the text for a running cluster.
    fn instructions(
        &self,
        word: &str,
        dev: DevProgram<'_>,
        root: &Path,
        members: &Members,
        nodes: &[NodeProcess],
    ) -> String {
        let taranis = dev.examples.map_or("taranis", |_| word);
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
        let examples = dev.examples.map(|text| text([word, &driver, &endpoints]));
        let examples = examples.unwrap_or_default();
        let list: String = nodes.iter().map(|node| format!("  {node}\n")).collect();
        format!(
            "The cluster is ready. Its settings, data and logs are in {} ({fate}).\n{list}\n\
             {examples}\
             In another terminal, look at the nodes:\n  \
             {taranis} cluster status --endpoints {endpoints}\n  \
             {taranis} top --aeron-dir {driver}\n  \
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
            for warning in process::common_warnings(nodes) {
                CLI.note(&format!("warning: {warning}"));
            }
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
    temporary_directory("taranis-dev-", parent).map_err(system(parent))
}
