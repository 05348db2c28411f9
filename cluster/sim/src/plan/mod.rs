//! The plan of a run: the shape of its cluster, its features, and its faults with their times.
//!
//! A seed draws a plan (`draw`). Its text (`text`) can be saved, edited and run again, and a failing
//! plan can be reduced to the faults that matter (`shrink`).

mod circumstance;
mod draw;
mod kind;
mod shrink;
mod text;

use taranis_runtime::config::{Bytes, Nanos};

pub use self::draw::Constraints;
pub(super) use self::kind::Kind;
pub(crate) use self::shrink::shrink_plan;
use super::{bug::Bug, configs};
use taranis_cluster::node::ThreadingMode;

/// Declares an enum and the list of its variants. A plan names a variant by its name in kebab case.
macro_rules! listed {
    ($(#[$meta:meta])* $vis:vis enum $name:ident { $($(#[$doc:meta])* $variant:ident,)* }) => {
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        $vis enum $name {
            $($(#[$doc])* $variant,)*
        }

        impl $name {
            pub(crate) const ALL: &[Self] = &[$(Self::$variant,)*];
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.pad(&$crate::plan::kebab_case(&format!("{self:?}")))
            }
        }
    };
}
pub(super) use listed;

pub(super) fn kebab_case(name: &str) -> String {
    let mut text = String::new();
    for letter in name.chars() {
        if letter.is_ascii_uppercase() && !text.is_empty() {
            text.push('-');
        }
        text.push(letter.to_ascii_lowercase());
    }
    text
}

/// The greatest number of voters.
const VOTERS_MAX: usize = 5;

/// Everything that determines a run, apart from the service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// Determines what the plan leaves open, such as delays and the order of duty cycles.
    pub(super) seed: u64,
    pub(super) shape: Shape,
    pub(super) features: Vec<Feature>,
    pub(super) bug: Option<Bug>,
    /// The index of a bid in which one bit is flipped.
    pub(super) flipped: Option<usize>,
    /// The faults, in the order in which they begin.
    pub(super) faults: Vec<Fault>,
}

/// The size and the settings of a run's cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Shape {
    pub(super) voters: usize,
    pub(super) bids: usize,
    /// The length of the longest bid.
    pub(super) bid_length: usize,
    pub(super) threading_mode: ThreadingMode,
    pub(super) sync_level: u32,
    /// The other timeouts of an election are in proportion to this one.
    pub(super) heartbeat_timeout: Nanos,
    pub(super) term_length: Bytes,
    pub(super) segment_length: Bytes,
    /// The most datagrams in a million that a link loses, reorders and duplicates. Each link has its
    /// own rates up to this one.
    pub(super) link_faults_ppm: u32,
}

listed! {
    /// Something that only some runs have.
    pub(crate) enum Feature {
        Roster,
        Learner,
        Backup,
        Encryption,
        /// A client sends exactly-once requests.
        ExactlyOnce,
        /// A client has a window of orders, and a consumer reads the service's output stream.
        Gateway,
        /// Each member's service runs in a process of its own.
        ServiceProcesses,
        Hostnames,
        /// The network drops long datagrams, and the drivers have a lower MTU.
        SmallMtu,
        /// Machines send as few ICMP errors as Linux does.
        LimitedIcmp,
        /// Disks complete some writes only in part.
        ShortWrites,
        /// Members keep two snapshots, and purge the log before them.
        Purges,
        /// The leader delays a purge for only 50 ms, so a short absence needs a snapshot install.
        ImpatientPurges,
        /// The leader takes a snapshot for every 64 KiB of log.
        AutomaticSnapshots,
        /// A snapshot has 512 KiB.
        LargeSnapshots,
        /// One callback schedules 2,500 timers.
        TimerFlood,
        /// The members get a roster only through [`Kind::TurnOn`].
        LateRoster,
        /// The same for sector checksums.
        LateChecksums,
        /// The same for purges.
        LatePurges,
        /// The simulator also runs the agents that report no work, and fails if they find some.
        Audit,
        /// The members have the settings of `init-config --production`, whose sync level and timeouts
        /// replace the plan's.
        Production,
        /// The cluster is founded on one host, and then grows.
        OneHost,
        /// Once the cluster is complete, each member's settings list only itself.
        TrimmedMembers,
        /// The bids come one by one, so that a synced log gets zeros ahead of it. Each repeats one byte, and
        /// the disks tear blocks.
        Zeros,
        /// The service has a record of its types, and digests of its whole state.
        Typed,
        /// Frames have no checksums, except on disks that tear blocks.
        BareFrames,
    }
}

/// A fault or an operator's action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Fault {
    /// The time from the beginning of its period.
    pub(super) at_ns: u64,
    pub(super) period: Period,
    pub(super) lasts_ns: u64,
    pub(super) kind: Kind,
    pub(super) target: Target,
    /// Seeds what the kind leaves open, such as the other end of a link or the place in a file.
    pub(super) detail: u16,
    /// Whether the fault goes on after its time for as long as a sound majority owes an answer.
    pub(super) until_served: bool,
}

/// The part of a run in which a fault begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Period {
    /// From the first start of the members.
    Founding,
    /// From the moment at which all members have joined the new cluster, and those faults are over.
    Serving,
}

/// The node that a fault hits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target {
    /// The voter that is this many places after the latest leader.
    FromLeader(usize),
    /// The node with this index. The learner follows the voters, and the backup follows the learner.
    Node(usize),
}

impl Plan {
    pub(super) fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    pub(super) fn has_fault(&self, kinds: &[Kind]) -> bool {
        self.faults.iter().any(|it| kinds.contains(&it.kind))
    }

    /// Returns the faults of one period.
    pub(super) fn faults_of(&self, period: Period) -> &[Fault] {
        let founding = (self.faults).partition_point(|it| it.period == Period::Founding);
        match period {
            Period::Founding => &self.faults[..founding],
            Period::Serving => &self.faults[founding..],
        }
    }

    fn sort_faults(&mut self) {
        self.faults.sort_by_key(|it| (it.period, it.at_ns));
    }

    pub(super) const fn majority(&self) -> usize {
        self.shape.voters / 2 + 1
    }

    pub(super) const fn learner(&self) -> usize {
        self.shape.voters
    }

    pub(super) const fn backup(&self) -> usize {
        self.shape.voters + 1
    }

    /// Returns the indexes of the nodes that the run has.
    pub(super) fn nodes(&self) -> impl Iterator<Item = usize> + use<> {
        let backup = self.has(Feature::Backup).then_some(self.backup());
        self.members().chain(backup)
    }

    /// Returns the indexes of the voters and the learner.
    pub(super) fn members(&self) -> impl Iterator<Item = usize> + use<> {
        let learner = self.has(Feature::Learner).then_some(self.learner());
        (0..self.shape.voters).chain(learner)
    }

    pub(super) const fn heartbeat_timeout_ns(&self) -> u64 {
        self.shape.heartbeat_timeout.0.unsigned_abs()
    }

    /// Returns the number of members that the cluster is founded with.
    pub(super) fn founders(&self) -> usize {
        if self.has(Feature::OneHost) {
            1
        } else {
            self.shape.voters
        }
    }

    /// Takes from the production settings what the faults and the checks depend on.
    fn take_production_shape(&mut self) {
        let settings = configs::production(&configs::members(1), 0);
        self.shape.sync_level = settings.archive.storage.file_sync_level;
        self.shape.heartbeat_timeout = settings.cluster.context.leader_heartbeat_timeout;
    }

    /// Returns whether power failures or a restore may lose committed messages.
    pub(crate) fn may_lose_data(&self) -> bool {
        self.shape.sync_level == 0 && self.page_cache_losses() >= self.majority()
            || self.has_fault(&[Kind::Restore])
    }

    pub(super) fn page_cache_losses(&self) -> usize {
        let losses = self.faults.iter().filter(|it| it.kind.loses_page_cache());
        losses.count()
    }

    /// Returns what a feature lacks in this plan, if anything.
    fn obstacle_to(&self, feature: Feature) -> Option<&'static str> {
        let (is_possible, needs) = match feature {
            Feature::Encryption => (cfg!(feature = "encryption"), "a build with encryption"),
            Feature::Learner => (self.has(Feature::Roster), "the feature roster"),
            Feature::ImpatientPurges => (self.has(Feature::Purges), "the feature purges"),
            Feature::LateRoster => (!self.has(Feature::Roster), "a plan without roster"),
            Feature::LatePurges => (!self.has(Feature::Purges), "a plan without purges"),
            Feature::LateChecksums | Feature::BareFrames => {
                (!self.has(Feature::Production), "a plan without production")
            }
            Feature::Production => (
                self.has(Feature::Roster) && self.has(Feature::Purges),
                "the features roster and purges",
            ),
            Feature::Zeros => (
                self.shape.sync_level > 0 && !self.has(Feature::LateChecksums),
                "a sync level above 0, and checksums",
            ),
            Feature::OneHost | Feature::TrimmedMembers => {
                (self.has(Feature::Production), "the feature production")
            }
            _ => return None,
        };
        (!is_possible).then_some(needs)
    }

    /// Describes the first feature or fault that the rest of the plan rules out.
    fn contradiction(&self) -> Option<String> {
        let of_feature = |it: &Feature| Some(format!("{it} needs {}", self.obstacle_to(*it)?));
        let of_fault = |it: &Fault| match it.target {
            Target::Node(node) if self.nodes().all(|it| it != node) => {
                Some(format!("the plan has no node{node}"))
            }
            _ if it.period == Period::Founding && !it.kind.may_hit_founding() => {
                Some(format!("{} needs a cluster that is founded", it.kind))
            }
            _ => Some(format!("{} needs {}", it.kind, it.kind.obstacle_in(self)?)),
        };
        let Shape { bids, .. } = self.shape;
        let flipped = self.flipped.filter(|it| *it >= bids);
        (self.features.iter().find_map(of_feature))
            .or_else(|| self.faults.iter().find_map(of_fault))
            .or_else(|| flipped.map(|it| format!("flip {it} needs more than {bids} bids")))
    }
}
