//! The account of what the faults have left of each voter's data. It keeps a run within the promises of
//! `docs/durability.md`, and tells the checks what must survive a power failure.

use std::{collections::VecDeque, ops::Range};

use super::{
    faults::Active,
    files::{Damaged, Stream},
    nodes::Nodes,
    settings::disk_faults,
};
use crate::{
    observer::MemberState,
    plan::{Kind, Plan},
};

/// All positions of a recording.
pub(super) const EVERYWHERE: Range<i64> = 0..i64::MAX;

/// The interval at which damaged places are read again.
const LOOK_NS: u64 = 50_000_000;

pub(super) struct Budget<'p> {
    plan: &'p Plan,
    copies: Vec<Data>,
    /// Whether a damaged sector of a log was incomplete, so that no disk need hold all of it.
    pub(super) has_partial_sector: bool,
    /// When the damaged places are next read.
    look_ns: u64,
}

/// What a cluster must still have after a majority has lost its page cache.
pub(super) struct Kept {
    pub(super) state: Option<MemberState>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Harm {
    None,
    /// The voter may have lost what it had not synced.
    Unsynced,
    /// It may have lost anything, or its vote.
    Lost,
}

/// One voter's copy of the cluster's data.
struct Data {
    /// This lasts until the voter has caught up with `goal`, and votes.
    harm: Harm,
    goal: i64,
    /// The position after which the voter could take damage in its log for a lost write.
    synced: i64,
    /// The most advanced state that the copy is known to hold.
    held: Option<MemberState>,
    /// The same for what the kernel has had time to write back, and the states since.
    written: Option<MemberState>,
    unwritten: VecDeque<(u64, MemberState)>,
    writeback_ns: u64,
    /// The places that were damaged. They count until the end of the faults.
    damage: Vec<(Stream, Range<i64>)>,
    /// Those of its log and its snapshots that it has neither rewritten nor deleted.
    unrepaired: Vec<Damaged>,
}

impl<'p> Budget<'p> {
    pub(super) fn new(plan: &'p Plan) -> Self {
        let copy = |voter| Data {
            // A member that has never followed a leader does not vote (09 §19.4 D).
            harm: Harm::Lost,
            goal: 0,
            synced: 0,
            held: None,
            written: None,
            unwritten: VecDeque::new(),
            writeback_ns: disk_faults(plan, voter).writeback_ns,
            damage: Vec::new(),
            unrepaired: Vec::new(),
        };
        Self {
            plan,
            copies: (0..plan.shape.voters).map(copy).collect(),
            has_partial_sector: false,
            look_ns: 0,
        }
    }

    /// Notes what each voter has, and which have recovered.
    pub(super) fn observe(&mut self, nodes: &mut Nodes<'_>, active: &[Active]) {
        let now_ns = nodes.cluster.now_ns();
        let committed = nodes.cluster.observer.rules.committed();
        if now_ns >= self.look_ns {
            self.look_ns = now_ns + LOOK_NS;
            for copy in &mut self.copies {
                copy.unrepaired.retain(|it| it.remains(&nodes.cluster));
            }
        }
        for (voter, copy) in self.copies.iter_mut().enumerate() {
            let is_harming = |it: &Active| it.harms(voter);
            let shown = (nodes.shown(voter)).filter(|_| !active.iter().any(is_harming));
            let commit = shown.map(|it| it.commit_position);
            if copy.harm == Harm::None {
                copy.goal = committed;
            } else if commit >= Some(copy.goal.min(committed)) && nodes.is_voting(voter) {
                copy.harm = Harm::None;
            } else if shown.is_some() {
                // A member that recovers may truncate its log, and copy it again.
                copy.forget();
            }
            copy.note(now_ns, shown.filter(|_| copy.harm == Harm::None));
        }
    }

    /// Returns whether a voter has all its data.
    pub(super) fn is_whole(&self, voter: usize) -> bool {
        let copy = &self.copies[voter];
        copy.harm == Harm::None && copy.unrepaired.is_empty()
    }

    /// Returns whether the promises cover one more fault, and then accounts for it.
    pub(super) fn admit(&mut self, kind: Kind, node: usize) -> bool {
        let all = || self.copies.iter().enumerate();
        let others = || all().filter_map(|(at, it)| (at != node).then_some(it));
        let harmed = 1 + others().filter(|it| it.harm != Harm::None).count();
        let is_minority = harmed <= self.copies.len() - self.plan.majority();
        match self.copies.get(node) {
            None => true,
            Some(_) if kind.loses_copy() => {
                let is_allowed = is_minority && others().all(Data::is_repaired);
                if is_allowed {
                    self.copies[node].harm = Harm::Lost;
                    self.copies[node].forget();
                }
                is_allowed
            }
            Some(copy) if kind.loses_page_cache() && self.plan.shape.sync_level == 0 => {
                let mut damage = copy.damage.iter();
                let is_ambiguous = damage.any(|it| it.0 == Stream::Log && it.1.end > copy.synced);
                let is_any_lost = self.copies.iter().any(|it| it.harm == Harm::Lost);
                !is_ambiguous && (is_minority || !is_any_lost && !self.has_partial_sector)
            }
            // A replacement removes a member with a new disk at once, which cannot be undone.
            Some(copy) => kind != Kind::UndoReplace || copy.harm != Harm::Lost,
        }
    }

    /// Returns what must survive, if committed messages may be lost.
    pub(super) fn on_lost_page_cache(&mut self, node: usize, leader: usize) -> Option<Kept> {
        let copy = self.copies.get_mut(node);
        let copy = copy.filter(|_| self.plan.shape.sync_level == 0)?;
        copy.harm = copy.harm.max(Harm::Unsynced);
        copy.held = copy.written;
        copy.unwritten.clear();
        let harmed = self.copies.iter().filter(|it| it.harm != Harm::None);
        let is_safe =
            harmed.count() < self.plan.majority() || self.copies[leader].harm == Harm::None;
        let held = self.copies.iter().filter_map(|it| it.held);
        (!is_safe).then(|| Kept {
            state: held.max_by_key(|it| it.commit_position),
        })
    }

    /// Returns what copies of all voters' files would hold, unless one of them is incomplete or damaged.
    pub(super) fn restorable(&self) -> Option<Kept> {
        let is_intact = |it: &Data| it.harm == Harm::None && it.damage.is_empty();
        let held = self.copies.iter().filter_map(|it| it.held);
        self.copies.iter().all(is_intact).then(|| Kept {
            state: held.max_by_key(|it| it.commit_position),
        })
    }

    /// Notes that all voters have got such copies, and must recover as after a power failure.
    pub(super) fn on_restore(&mut self, kept: &Kept) {
        for copy in &mut self.copies {
            copy.forget();
            (copy.harm, copy.synced) = (Harm::Unsynced, 0);
            copy.goal = kept.state.map_or(0, |it| it.commit_position);
        }
    }

    /// Notes that a node lacks some of its files for a while.
    pub(super) fn on_mistake(&mut self, node: usize) {
        if let Some(copy) = self.copies.get_mut(node) {
            copy.forget();
            copy.harm = Harm::Lost;
        }
    }

    /// Notes that the kernel has written back everything on a voter's machine.
    pub(super) fn on_write_back(&mut self, voter: usize) {
        let copy = &mut self.copies[voter];
        copy.written = copy.held;
        copy.unwritten.clear();
    }

    /// Notes a position up to which a voter knows that its log is on disk.
    pub(super) fn on_synced(&mut self, voter: usize, position: i64) {
        self.copies[voter].synced = position;
    }

    /// Returns the position up to which a voter's log is known to be committed.
    pub(super) fn committed(&self, voter: usize) -> i64 {
        self.copies[voter].held.map_or(0, |it| it.commit_position)
    }

    /// Returns whether the faults have left these positions of a voter's recording alone.
    pub(super) fn is_intact(&self, voter: usize, stream: Stream, range: &Range<i64>) -> bool {
        let Data { harm, damage, .. } = &self.copies[voter];
        let overlaps = |it: &Range<i64>| it.start < range.end && range.start < it.end;
        *harm == Harm::None && !damage.iter().any(|it| it.0 == stream && overlaps(&it.1))
    }

    pub(super) fn on_damage(&mut self, voter: usize, stream: Stream, range: Range<i64>) {
        self.copies[voter].damage.push((stream, range));
    }

    /// Notes damage that keeps a voter from being sound until it is repaired.
    pub(super) fn await_repair(&mut self, voter: usize, damaged: Damaged) {
        self.copies[voter].unrepaired.push(damaged);
    }
}

impl Data {
    /// Returns whether all damage is known to be gone. That of whole files and of the output is not followed.
    fn is_repaired(&self) -> bool {
        let is_followed = |it: &(Stream, Range<i64>)| it.0 != Stream::Output && it.1 != EVERYWHERE;
        self.unrepaired.is_empty() && self.damage.iter().all(is_followed)
    }

    fn forget(&mut self) {
        (self.held, self.written) = (None, None);
        self.unwritten.clear();
    }

    fn note(&mut self, now_ns: u64, shown: Option<MemberState>) {
        let progress = |it: MemberState| (it.commit_position, it.service.count);
        if let Some(shown) = shown.filter(MemberState::is_settled)
            && Some(progress(shown)) > self.held.map(progress)
        {
            self.held = Some(shown);
            self.unwritten.push_back((now_ns, shown));
        }
        while let Some(&(at_ns, shown)) = self.unwritten.front()
            && at_ns + self.writeback_ns < now_ns
        {
            self.unwritten.pop_front();
            self.written = Some(shown);
        }
    }
}
