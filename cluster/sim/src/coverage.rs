//! The account of which faults and rare branches a set of runs has reached, and of how they have failed.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use super::{
    error::{Severity, SimError},
    plan::{Kind, listed},
};
use taranis_cluster::node::ThreadingMode;
use taranis_cluster::node::simulated::internals::layout_name;

listed! {
    /// Something that Taranis does only after certain faults.
    pub(crate) enum Branch {
        SnapshotInstalled,
        DamageRepaired,
        /// Recovery has saved the end of a recording that it has cut off.
        RecordingCut,
        /// A damaged file has been kept under another name.
        FileSetAside,
        StartRefused,
        ExitedByItself,
        /// The member has named a damaged file, and the operator has replaced its disk.
        DiskReplaced,
        /// A majority has lost its page cache, so committed messages could be lost.
        RollbackAllowed,
        VersionActivated,
        SessionLost,
        RequestsPacked,
        /// The service has had to wait for the client.
        EgressBackPressured,
        BackupRestored,
        /// A log has lost power while it had zeros ahead of it.
        ZeroedBlocks,
    }
}

/// What a set of runs has reached.
#[derive(Clone, Debug, Default)]
pub struct Coverage {
    runs: u64,
    failures: BTreeMap<Severity, u64>,
    begun: BTreeMap<Kind, u64>,
    /// The faults that were left out, because the promises would not have covered them.
    skipped: BTreeMap<Kind, u64>,
    /// The kinds that were in effect at the same time, in both orders.
    overlaps: BTreeSet<(Kind, Kind)>,
    modes: BTreeSet<(Kind, &'static str)>,
    /// The number of runs that have reached each branch.
    branches: BTreeMap<Branch, u64>,
    /// The longest time for which a sound majority has owed the client an answer.
    longest_wait_ns: u64,
    /// The rounds of duty cycles. A thread that spins multiplies them.
    pub(super) rounds: u64,
}

impl Coverage {
    /// Returns the coverage of a run that has reached nothing yet.
    pub(crate) fn of_one_run() -> Self {
        Self {
            runs: 1,
            ..Self::default()
        }
    }

    pub(super) fn on_fault(
        &mut self,
        kind: Kind,
        mode: ThreadingMode,
        others: impl Iterator<Item = Kind>,
    ) {
        *self.begun.entry(kind).or_default() += 1;
        self.modes.insert((kind, layout_name(mode)));
        let pairs = others.flat_map(|other| [(kind, other), (other, kind)]);
        self.overlaps.extend(pairs);
    }

    /// Counts a failure by its severity.
    pub(crate) fn on_failure(&mut self, error: &SimError) {
        *self.failures.entry(error.severity()).or_default() += 1;
    }

    pub(super) fn on_skipped(&mut self, kind: Kind) {
        *self.skipped.entry(kind).or_default() += 1;
    }

    pub(super) fn on_branch(&mut self, branch: Branch) {
        self.branches.insert(branch, 1);
    }

    pub(super) fn on_wait(&mut self, wait_ns: u64) {
        self.longest_wait_ns = self.longest_wait_ns.max(wait_ns);
    }

    /// Adds what other runs have reached.
    pub(crate) fn add(&mut self, other: Self) {
        fn sum<K: Ord>(all: &mut BTreeMap<K, u64>, more: BTreeMap<K, u64>) {
            for (key, count) in more {
                *all.entry(key).or_default() += count;
            }
        }
        self.runs += other.runs;
        self.rounds += other.rounds;
        self.on_wait(other.longest_wait_ns);
        sum(&mut self.failures, other.failures);
        sum(&mut self.begun, other.begun);
        sum(&mut self.skipped, other.skipped);
        sum(&mut self.branches, other.branches);
        self.overlaps.extend(other.overlaps);
        self.modes.extend(other.modes);
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("fault                    begun  skipped  modes  overlapped kinds\n")?;
        for kind in Kind::ALL {
            let count = |all: &BTreeMap<Kind, u64>| all.get(kind).copied().unwrap_or(0);
            let (begun, skipped) = (count(&self.begun), count(&self.skipped));
            let modes = self.modes.iter().filter(|it| it.0 == *kind).count();
            let others = self.overlaps.iter().filter(|it| it.0 == *kind).count();
            writeln!(
                f,
                "{kind:<22} {begun:>7} {skipped:>8} {modes:>6} {others:>17}"
            )?;
        }
        writeln!(f, "\nbranch                    runs")?;
        for branch in Branch::ALL {
            let runs = self.branches.get(branch).copied().unwrap_or(0);
            writeln!(f, "{branch:<22} {runs:>7}")?;
        }
        writeln!(f, "\nfailure                   runs")?;
        for severity in Severity::ALL {
            let runs = self.failures.get(severity).copied().unwrap_or(0);
            writeln!(f, "{severity:<22} {runs:>7}")?;
        }
        let rounds = self.rounds;
        let faults = self.begun.iter().filter(|it| *it.0 != Kind::Snapshot);
        writeln!(
            f,
            "\n{} runs had {} faults, without snapshots. A sound majority answered within {} ms.\n{rounds} rounds of duty cycles ran.",
            self.runs,
            faults.map(|it| it.1).sum::<u64>(),
            self.longest_wait_ns / 1_000_000
        )
    }
}
