//! Repairs the damage that a member's archive finds, with the help of the other members
//! (09 §19.4 V). None of it needs a leader.
//!
//! | Damage | Remedy |
//! |---|---|
//! | In the log | [`log`]: the same range from any member that has it in the same term |
//! | In a tail of the log whose checksums were lost | [`tail`]: a comparison with the other members' copies, before the first election |
//! | In an end of the log that no other voter has | [`lost_end`]: a [`cut`], unless it is known to be committed |
//! | In a service's output stream | [`output`]: the same range from any member that has the same hash after it |
//! | In a snapshot, or in a range of the log that no member supplies | [`snapshot`]: a member's snapshot from that position on, or else a new one |
//!
//! A member that cannot replay its log *abstains*: it stays out of elections, so that the others can elect
//! one of themselves. It keeps its log, and goes on answering their queries.

mod cut;
mod frames;
mod log;
mod lost_end;
mod output;
mod ranges;

mod snapshot;
mod sources;
mod tail;
mod tail_supply;
mod validation;

use std::ops::Range;

use taranis_archive::conductor::inspector::{RepairLink, Report};
use taranis_runtime::clock::Now;

use self::{
    cut::Cut,
    log::LogRepair,
    lost_end::LostEnd,
    output::OutputRepair,
    snapshot::SnapshotRepair,
    tail::TailCheck,
    tail_supply::{Sound, TailSupply},
    validation::Validation,
};
use crate::{
    consensus::{
        codecs::ConsensusMessage,
        protocol::{ExecutorInput, State},
    },
    module::{
        component::{Component, Create, Due, needs},
        control::Activity,
        error::ModuleError,
        events::Event,
        repair::reads::Purpose,
    },
    storage::recording_log::SnapshotSet,
};

needs! {
    struct RepairNeeds;
    mut: archive, recording_log, store, control, faults, outbox, repair_start;
    ref: aeron, context, own, members, login, recording, log, now, election, peers, counters,
        services;
}

/// A leadership term. Two logs that have the same one at a position are equal up to there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Term {
    id: i64,
    base: i64,
}

/// The component that has damage repaired, and supplies sound data to other members.
#[derive(Debug)]
pub(crate) struct Repair {
    log: LogRepair,
    output: OutputRepair,
    snapshot: SnapshotRepair,
    tail: Option<TailCheck>,
    lost_end: Option<LostEnd>,
    cut: Option<Cut>,
    tail_supply: TailSupply,
    validation: Validation,
    /// The damaged ranges of the log that no member has supplied in time.
    unreadable: Vec<Range<i64>>,
}

impl Repair {
    /// Returns the position before which the log's checksums can show damage.
    fn verified(&self) -> i64 {
        self.tail.as_ref().map_or(i64::MAX, TailCheck::position)
    }

    fn on_report(&mut self, report: Report, needs: &mut RepairNeeds<'_>) {
        let now_ns = needs.now.mono_ns;
        match report {
            Report::Read {
                token,
                position,
                bytes,
                is_early,
                is_damaged,
            } => match needs.repair_start.take_read(token) {
                Some(Purpose::Log {
                    member_id,
                    elections,
                }) => {
                    self.log
                        .supply(member_id, elections, position, &bytes, needs);
                }
                Some(Purpose::OwnTail) => {
                    if let Some(tail) = &mut self.tail {
                        tail.on_read(position, bytes, is_early);
                    }
                }
                Some(Purpose::LostEnd) => {
                    (self.lost_end.iter_mut()).for_each(|it| it.on_read(position, &bytes));
                }
                Some(Purpose::Tail { member_id }) => {
                    let sound = Sound {
                        position,
                        bytes: &bytes,
                        follows_damage: is_damaged,
                    };
                    let (read, verified) = ((!is_early).then_some(sound), self.verified());
                    self.tail_supply
                        .on_read(member_id, token, read, verified, needs);
                }
                Some(Purpose::Output(purpose)) => {
                    self.output.on_read(purpose, position, &bytes, needs)
                }
                None => {}
            },
            Report::Damage(mut damage) => {
                let in_output: Vec<_> = damage.extract_if(.., |it| it.is_output).collect();
                self.output.set_damage(&in_output, now_ns);
                for other in
                    damage.extract_if(.., |it| Some(it.recording_id) != needs.recording.id())
                {
                    self.snapshot.on_damage(other.recording_id, needs);
                }
                self.log.damage.set(damage, now_ns);
            }
            Report::Saved(position) => Cut::on_saved(&mut self.cut, position, needs),
            Report::Recovered(_) => {}
        }
    }

    /// Advances the first of these that applies: a cut, the comparison of an unverified tail, and the check
    /// of an end whose damage nothing else can repair.
    fn check_end(&mut self, is_stuck: bool, needs: &mut RepairNeeds<'_>) {
        if let Some(cut) = &mut self.cut {
            cut.request(needs);
        } else if let Some(tail) = &mut self.tail {
            let is_complete = tail.poll(needs);
            self.cut = tail.cut.take();
            self.tail.take_if(|_| is_complete);
        } else {
            let damage = is_stuck.then(|| self.log.damage.first_after(needs.log.applied()));
            self.cut = LostEnd::poll(&mut self.lost_end, damage.flatten(), needs);
        }
    }
}

impl Create for Repair {
    fn new(needs: &mut RepairNeeds<'_>) -> Self {
        let unverified = (needs.repair_start.unverified().cloned()).zip(needs.repair_start.shape());
        let tail = unverified.and_then(|(range, shape)| TailCheck::new(range, shape));
        let abstains = needs.repair_start.lacks_state() || tail.is_some();
        needs.control.set(Activity::Abstaining, abstains);
        Self {
            tail,
            lost_end: None,
            cut: None,
            tail_supply: TailSupply::default(),
            log: LogRepair::default(),
            output: OutputRepair::default(),
            snapshot: SnapshotRepair::new(
                needs.repair_start.unloadable().to_vec(),
                needs.now.mono_ns,
            ),
            unreadable: Vec::new(),
            validation: Validation::default(),
        }
    }
}

impl Component for Repair {
    type Needs<'a> = RepairNeeds<'a>;

    #[inline]
    fn due(&self, needs: &RepairNeeds<'_>) -> Due {
        if self.snapshot.is_copying() || self.validation.is_busy() {
            Due::Busy
        } else if !self.log.damage.is_empty()
            || self.tail.is_some()
            || self.cut.is_some()
            || self.output.has_damage()
            || self.snapshot.has_losses()
            || needs.repair_start.lacks_state()
        {
            Due::Pending
        } else {
            Due::Idle
        }
    }

    #[inline]
    fn has_input(&mut self, needs: &mut RepairNeeds<'_>, _: Now) -> bool {
        needs.repair_start.link().is_some_and(RepairLink::has_input)
            || Validation::is_requested(needs)
    }

    fn poll(&mut self, needs: &mut RepairNeeds<'_>) -> Result<usize, ModuleError> {
        let (now_ns, lacks_state) = (needs.now.mono_ns, needs.repair_start.lacks_state());
        let report = needs.repair_start.link().and_then(RepairLink::receive);
        let work = usize::from(report.is_some()) + self.validation.poll(needs);
        if let Some(report) = report {
            self.on_report(report, needs);
        }
        self.log.query(needs);
        self.output.query(needs);
        let unreadable = self.log.damage.unreadable(now_ns);
        if unreadable != self.unreadable {
            let is_new = |new: &&Range<i64>| self.unreadable.iter().all(|it| it.start != new.start);
            if let Some(range) = unreadable.iter().find(is_new) {
                let (from, to) = (range.start, range.end);
                needs.faults.report(ModuleError::LogDamaged { from, to });
            }
            self.unreadable.clone_from(&unreadable);
            needs.outbox.publish(Event::Unreadable(unreadable));
        }
        // A snapshot at or after this position would make the damage irrelevant.
        let damage_end = self.unreadable.last().map(|it| it.end);
        let is_blocked = lacks_state
            || damage_end.is_some_and(|end| end > needs.log.applied())
                && !needs.election.is_closed();
        let log_start = lacks_state.then_some(needs.election.common().log_start);
        let needed = damage_end.into_iter().chain(log_start).max();
        let is_restored = self.snapshot.poll(needed, is_blocked, needs)?;
        // Under a leader, the member may learn that the damaged range was never committed.
        let follows =
            self.log.hears_leader(now_ns) && !lacks_state && !self.snapshot.has_offer(now_ns);
        let is_stuck = is_blocked && !lacks_state && !self.log.hears_leader(now_ns);
        self.check_end(is_stuck && !self.snapshot.has_offer(now_ns), needs);
        let abstains = is_blocked && !follows || self.tail.is_some() || self.cut.is_some();
        if abstains && !matches!(needs.election.state(), State::Init(_)) {
            needs.outbox.submit(ExecutorInput::Abstain);
        }
        needs.control.set(Activity::Abstaining, abstains);
        needs.control.set(Activity::Restored, is_restored);
        Ok(work)
    }

    fn on_election(&mut self, _: i64, _: &mut RepairNeeds<'_>) {
        self.log.on_election();
        self.tail_supply.on_election();
        self.validation.on_election();
        self.snapshot.on_election();
    }

    fn on_event(
        &mut self,
        event: &Event<'_>,
        needs: &mut RepairNeeds<'_>,
    ) -> Result<(), ModuleError> {
        match event {
            Event::Elected { .. } => self.validation.on_elected(needs),
            Event::Message(message) => match message {
                ConsensusMessage::LogQuery(query) => {
                    self.log.on_query(query, self.verified(), needs)
                }
                ConsensusMessage::TailQuery(query) => self.tail_supply.on_query(query, needs),
                ConsensusMessage::BackupResponse(response) => self.snapshot.on_response(response),
                _ => self.output.on_message(message, needs),
            },
            Event::LogBytes(supplied, sender) => self.log.on_bytes(supplied, *sender, needs),
            Event::TailAnswer(answer) => {
                if let (Some(tail), None) = (&mut self.tail, &self.cut) {
                    tail.on_answer(answer, needs);
                    self.cut = tail.cut.take();
                }
                self.lost_end.iter_mut().for_each(|it| it.on_answer(answer));
            }
            Event::OutputSourceQuery(query) => sources::answer(*query, needs)?,
            _ => {}
        }
        Ok(())
    }
}

impl RepairNeeds<'_> {
    /// Returns whether the own log is known to be committed up to `end`.
    fn is_committed(&self, end: i64) -> bool {
        let in_log = end..=self.election.append().position();
        let covers = |set: &SnapshotSet| in_log.contains(&set.at.log_position);
        !self.election.is_truncating()
            && (end <= self.log.applied() || self.recording_log.snapshots(0).iter().any(covers))
    }

    /// Returns the position at which the own log leaves the term that it has at `position`, or ends.
    fn term_end(&self, position: i64) -> i64 {
        let entries = self.election.common().term_history().entries().iter();
        let bounds = entries.flat_map(|it| [Some(it.base), it.end]).flatten();
        let append = self.election.append().position();
        bounds.filter(|it| *it > position).fold(append, i64::min)
    }

    /// Returns the term of the byte before `end`. It is unknown during a truncation, which changes
    /// the log and its terms one after the other.
    fn term_before(&self, end: i64) -> Option<Term> {
        let mut entries = self.election.common().term_history().entries().iter();
        let entry = entries.rfind(|it| it.base < end)?;
        let is_known = entry.end.is_none_or(|it| end <= it) && !self.election.is_truncating();
        is_known.then_some(Term {
            id: entry.term,
            base: entry.base,
        })
    }
}
