//! Three nodes with the default term and segment lengths, as child processes.

use std::{env, fs, path::Path, process::Command, time::Duration};

use taranis_cluster::admin::local::Member;
use taranis_runtime::{
    clock::cpu_ns_of,
    mem::{RegionMapper, counters::open_counters},
    signals::end_with_this_thread,
    testing::peer::{Peer, PeerError},
};
use taranis_transport::{
    cnc::{CNC_FILE, CncProbe, probe_cnc},
    counters::type_id,
};

use crate::{
    error::BenchError,
    part::{
        SET, guarantees::Guarantees::Unsynced, ports::ClusterEndpoints, roster::failed, site::Site,
    },
};

pub(super) const COUNT: usize = 3;
const EXIT_TIMEOUT: Duration = Duration::from_secs(60);
/// These undo the short terms and segments of the other scenarios.
const DEFAULT_LENGTHS: [&str; 4] = [
    "driver.term_buffer_length=16m",
    "driver.ipc_term_buffer_length=64m",
    "archive.segment_file_length=128m",
    "cluster.log_channel=aeron:udp?term-length=64m",
];
/// The values of the role's and the election's counters (08 §6.1).
const LEADER: i64 = 2;
const CLOSED: i64 = 17;

/// What the nodes run.
pub(super) enum Program<'a> {
    Echo,
    /// The store, with a state of this many MiB.
    Store(usize),
    /// This command line, which starts a node of Aeron for Java.
    Java(&'a str, &'a [&'a str]),
}

/// What a member's counters show.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shown {
    pub(super) leads: bool,
    pub(super) is_settled: bool,
    pub(super) commit_position: i64,
    pub(super) snapshots: i64,
}

/// The CPU time of some processes, and the most memory that one of them has had.
#[derive(Clone, Copy, Default)]
pub(super) struct Usage {
    pub(super) cpu_ns: i64,
    pub(super) peak_bytes: u64,
}

impl Usage {
    fn and(self, other: Self) -> Self {
        Self {
            cpu_ns: self.cpu_ns + other.cpu_ns,
            peak_bytes: self.peak_bytes.max(other.peak_bytes),
        }
    }
}

pub(super) struct Nodes<'a> {
    site: &'a Site,
    program: Program<'a>,
    pub(super) endpoints: ClusterEndpoints,
    processes: [Option<Peer>; COUNT],
    /// What the processes that have ended have used.
    ended: Usage,
}

impl<'a> Nodes<'a> {
    pub(super) fn new(site: &'a Site, program: Program<'a>) -> Result<Self, BenchError> {
        let mut nodes = Self {
            site,
            program,
            endpoints: ClusterEndpoints::of(COUNT)?,
            processes: Default::default(),
            ended: Usage::default(),
        };
        (0..COUNT).try_for_each(|id| nodes.start(id))?;
        Ok(nodes)
    }

    fn site(&self, id: usize) -> Site {
        self.site.named(&id.to_string())
    }

    /// Starts a node, and does not wait for it.
    pub(super) fn start(&mut self, id: usize) -> Result<(), BenchError> {
        let (site, own) = (
            self.site(id),
            env::current_exe().map_err(BenchError::system("this program"))?,
        );
        let (program, part) = match self.program {
            Program::Echo => (&*own, &["part", "node"][..]),
            Program::Store(_) => (&*own, &["part", "store-node"][..]),
            Program::Java(program, arguments) => (Path::new(program), arguments),
        };
        let mut node = Command::new(program);
        node.args(part).args([&site.aeron_dir, &site.disk]);
        node.args([
            &id.to_string(),
            &self.endpoints.members,
            Unsynced.sync_level(),
        ]);
        if let Program::Store(mib) = self.program {
            node.arg(mib.to_string());
        }
        // The Java program ignores these.
        let settings = DEFAULT_LENGTHS
            .into_iter()
            .chain(site.overrides.iter().map(String::as_str));
        node.args(settings.map(|it| format!("{SET}{it}")));
        end_with_this_thread(&mut node);
        self.processes[id] = Some(Peer::start(format!("node {id}"), node)?);
        Ok(())
    }

    /// Returns the work of stopping a node in order, which another thread may do.
    pub(super) fn stop(
        &mut self,
        id: usize,
    ) -> Result<impl FnOnce() -> Result<(), BenchError> + use<>, BenchError> {
        self.ended = self.ended.and(self.usage(id)?);
        let (process, aeron_dir) = (self.processes[id].take(), self.site(id).aeron_dir);
        Ok(move || {
            process.map(|it| it.finish(EXIT_TIMEOUT)).transpose()?;
            // The next process must not be judged by this one's counters. A driver may have removed them.
            let _ = fs::remove_dir_all(aeron_dir);
            Ok(())
        })
    }

    pub(super) fn wipe(&self, id: usize) -> Result<(), BenchError> {
        fs::remove_dir_all(self.site(id).disk).map_err(BenchError::system("a node's directory"))
    }

    /// Fails if a node has ended by itself.
    pub(super) fn check(&mut self) -> Result<(), BenchError> {
        for process in self.processes.iter_mut().flatten() {
            if let Err(ended @ PeerError::Ended { .. }) = process.line(Duration::ZERO) {
                return Err(ended.into());
            }
        }
        Ok(())
    }

    /// Adds the nodes' last log lines to an error.
    pub(super) fn explain(&mut self, error: &BenchError) -> BenchError {
        let mut text = String::new();
        for process in self.processes.iter_mut().flatten() {
            if let Err(PeerError::Silent {
                name, complaints, ..
            }) = process.line(Duration::ZERO)
            {
                text += &format!("{name} logged: {}\n", complaints.replace('\n', "; "));
            }
        }
        BenchError::Failed(format!("{text}{error}"))
    }

    pub(super) fn shown(&self, id: usize) -> Option<Shown> {
        let path = self.site(id).aeron_dir.join(CNC_FILE);
        let Ok(CncProbe::Found(cnc)) = probe_cnc(&RegionMapper::of_files(), &path) else {
            return None;
        };
        let (values, metadata) = (cnc.counters_values(), cnc.counters_metadata());
        let counters = open_counters(values.clone(), metadata.clone()).ok()?;
        let value = |type_id| Some(counters.iter().find(|it| it.type_id() == type_id)?.value());
        Some(Shown {
            leads: value(type_id::CLUSTER_NODE_ROLE)? == LEADER,
            is_settled: value(type_id::ELECTION_STATE)? == CLOSED,
            commit_position: value(type_id::COMMIT_POSITION)?,
            snapshots: value(type_id::SNAPSHOT_COUNT)?,
        })
    }

    /// Returns the leader and its commit position.
    pub(super) fn leader(&self) -> Result<(usize, i64), BenchError> {
        let leader = (0..COUNT).find_map(|id| {
            let shown = self.shown(id).filter(|it| it.leads && it.is_settled)?;
            Some((id, shown.commit_position))
        });
        leader.ok_or_else(|| BenchError::Failed("the cluster has lost its leader".to_owned()))
    }

    /// Returns whether all members follow a leader, and have what it has committed.
    pub(super) fn are_level(&self) -> bool {
        self.leader().is_ok_and(|(_, position)| {
            (0..COUNT).all(|id| {
                self.shown(id)
                    .is_some_and(|it| it.is_settled && it.commit_position >= position)
            })
        })
    }

    pub(super) fn leading_member(&self) -> Result<Member, BenchError> {
        Member::find(&self.site(self.leader()?.0).aeron_dir, None).map_err(failed)
    }

    /// Returns what a node's current process has used.
    pub(super) fn usage(&self, id: usize) -> Result<Usage, BenchError> {
        let read = |pid| {
            let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
            let line = status.lines().find_map(|it| it.strip_prefix("VmHWM:"))?;
            let kib: u64 = line.split_whitespace().next()?.parse().ok()?;
            Some(Usage {
                cpu_ns: cpu_ns_of(pid)?,
                peak_bytes: kib << 10,
            })
        };
        let usage = self.processes[id].as_ref().map(Peer::pid).and_then(read);
        usage.ok_or_else(|| BenchError::Failed(format!("node {id} does not run")))
    }

    /// Returns what all processes have used since the first start.
    pub(super) fn total_usage(&self) -> Result<Usage, BenchError> {
        (0..COUNT).try_fold(self.ended, |sum, id| Ok(sum.and(self.usage(id)?)))
    }
}
