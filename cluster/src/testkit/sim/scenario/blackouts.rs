//! Fault injection that cuts the power of several machines at once under load, and the check of
//! which data must survive.

use std::collections::VecDeque;

use super::{POWER_WITHIN_NS, Scenario, disks::faults_of, replicas};
use crate::testkit::sim::{
    error::SimError,
    observer::{MemberState, Observer},
    options::Options,
    workloads::bidder::ClientCommand,
};

/// Each machine restarts within this time after the previous one.
const DOWN_NS: u64 = 1_500_000_000;
/// The interval at which the members' counters are sampled.
const NOTE_NS: u64 = 100_000_000;

/// The set of machines that lose power.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Blackout {
    /// All members except the leader, or all except one follower.
    Majority,
    /// All members.
    All,
}

/// Samples of each member's counters since its last start. They reach back to the newest sample
/// that is so old that the kernel must have written its data to disk even without an fsync.
pub(super) struct History {
    members: Vec<MemberSamples>,
    next_ns: u64,
}

struct MemberSamples {
    writeback_ns: u64,
    unwritten: VecDeque<(u64, MemberState)>,
    written: Option<MemberState>,
}

impl History {
    pub(super) fn of(options: &Options) -> Self {
        let members = (0..options.members).map(|member| MemberSamples {
            writeback_ns: faults_of(options.seed, member).writeback_ns,
            unwritten: VecDeque::new(),
            written: None,
        });
        Self {
            members: members.collect(),
            next_ns: 0,
        }
    }

    pub(super) fn note(&mut self, now_ns: u64, observer: &mut Observer) {
        if now_ns < self.next_ns {
            return;
        }
        self.next_ns = now_ns + NOTE_NS;
        for (member, notes) in self.members.iter_mut().enumerate() {
            match observer.shown(member).filter(MemberState::is_settled) {
                Some(shown) => notes.add(now_ns, shown),
                // Discard the samples: a member that is down or in an election may truncate its log
                // and copy it again.
                None => (notes.unwritten, notes.written) = (VecDeque::new(), None),
            }
        }
    }
}

impl MemberSamples {
    fn add(&mut self, now_ns: u64, shown: MemberState) {
        self.unwritten.push_back((now_ns, shown));
        while let Some(&(at_ns, shown)) = self.unwritten.front()
            && at_ns + self.writeback_ns < now_ns
        {
            self.unwritten.pop_front();
            self.written = Some(shown);
        }
    }
}

impl Blackout {
    /// Cuts the power while the client sends requests (bids) up to a total of `bids`, then restarts
    /// the machines one by one.
    pub(super) fn inject(self, scenario: &mut Scenario<'_>, bids: usize) -> Result<(), SimError> {
        let (leader, follower) = scenario.leader_and_follower()?;
        let spared = if scenario.rng.bool() {
            leader
        } else {
            follower
        };
        let spared = (self == Self::Majority && leader != follower).then_some(spared);
        let mut down: Vec<_> = (0..scenario.options.members)
            .filter(|member| Some(*member) != spared)
            .collect();
        let answered = scenario.rng.usize(scenario.answered.min(bids)..=bids);
        scenario.let_send(bids);
        scenario.wait_for_bids("bids before a blackout", answered)?;
        Self::cut_power(scenario, &down, spared.map(|it| (it, it == leader)))?;
        scenario.rng.shuffle(&mut down);
        for member in down {
            let until_ns = scenario.cluster.now_ns() + scenario.rng.u64(1..DOWN_NS);
            scenario.pass_until(until_ns)?;
            scenario.start(member)?;
        }
        Ok(())
    }

    /// Cuts the power of these members, either simultaneously or within a few milliseconds.
    /// `spared` is the member that keeps its power, and whether it leads.
    pub(super) fn cut_power(
        scenario: &mut Scenario<'_>,
        members: &[usize],
        spared: Option<(usize, bool)>,
    ) -> Result<(), SimError> {
        let within_ns = if scenario.rng.bool() {
            POWER_WITHIN_NS
        } else {
            1
        };
        for member in members {
            let machine = &mut scenario.cluster.machines[*member];
            machine.lose_power_after(
                &mut scenario.cluster.simulation,
                scenario.rng.u64(0..within_ns),
            );
            machine.process = None;
        }
        scenario.pass_until(scenario.cluster.now_ns() + within_ns)?;
        if scenario.plan.sync_level() == 0 && spared.is_none_or(|(_, leads)| !leads) {
            Self::forget_unwritten(scenario, spared.map(|(member, _)| member));
            replicas::reset(scenario)?;
        }
        for member in members {
            scenario.cluster.observer.on_kill(*member);
        }
        Ok(())
    }

    /// Tells the invariant checks and the client to forget what a power failure may lose if members
    /// do not fsync. The cluster must still have what the member that kept its power (`spared`)
    /// committed, and what any kernel had time to write back.
    fn forget_unwritten(scenario: &mut Scenario<'_>, spared: Option<usize>) {
        let written = scenario
            .history
            .members
            .iter()
            .filter_map(|notes| notes.written);
        let spared = spared.and_then(|member| scenario.cluster.observer.shown(member));
        let kept = written
            .chain(spared)
            .max_by_key(|shown| shown.commit_position);
        scenario.cluster.observer.rules.forget_after(kept);
        scenario.order(ClientCommand::KeepOnly(
            kept.map_or(0, |kept| kept.service.count),
        ));
    }
}
