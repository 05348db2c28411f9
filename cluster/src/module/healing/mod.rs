//! A member whose leader has purged what it lacks takes the leader's snapshot (09 §19.4 S).
//!
//! ```text
//!   this member ── BackupQuery ──► leader ── BackupResponse: recordings of its newest snapshot, and of its log ──► this member
//!   its archive ◄── replicates the snapshot's parts, then the log up to there ── leader's archive
//!   a new recording.log names them ──► what was before is deleted ──► the node begins anew
//! ```
//!
//! Whatever ends this before the file is written leaves the member as it was.

mod offer;

use std::mem;

use taranis_runtime::cycle::Cycle;

pub(super) use offer::AboutSnapshots;

pub(crate) use offer::{Offer, Told};

use super::{
    copying::Copy, error::ModuleError, member::Member, node::Node, purging::Purging,
    replication::Origin,
};
use crate::{
    codecs::backup::BackupQuery,
    election::{Input, Outcome, Ticket, To},
    recording_log::{Part, SnapshotSet, Stamp},
};

/// Of clients, which backup nodes say too: 0.3.0.
const PROTOCOL_VERSION: i32 = 3 << 8;
/// Between two questions for the leader's snapshots.
const AGAIN_NS: i64 = 500_000_000;
/// How long it is waited until the archive has deleted what was before.
const PURGING_NS: i64 = 5_000_000_000;

/// What a member knows of leaders' snapshots.
#[derive(Debug, Default)]
pub(super) struct Healings {
    /// One that is to take the place of its log.
    under_way: Option<Healing>,
    /// What a leader said last.
    told: Option<Told>,
    /// What was copied in vain.
    leftovers: Option<Purging>,
}

/// A snapshot of the leader's on its way here.
#[derive(Debug)]
struct Healing {
    ticket: Ticket,
    leader: i32,
    /// What this member knows to be committed: no snapshot without that is taken.
    committed: i64,
    /// Recordings that were made for it.
    copied: Vec<i64>,
    step: Step,
}

#[derive(Debug)]
enum Step {
    /// The leader is asked, since then.
    Ask(i64, Option<i64>),
    /// Its recordings are copied, the log last.
    Copy(Offer, Vec<Part>, Box<Copy>),
    /// They are named.
    Write(Vec<i64>),
    /// What was before is deleted, until then.
    Purge(i64, Purging),
    /// The node is to start again on its new files.
    Done,
    /// Only while a step is being taken.
    Taken,
}

impl Healings {
    /// Whether it waits for the archive.
    pub(super) const fn is_busy(&self) -> bool {
        self.under_way.is_some() || self.leftovers.is_some()
    }
}

impl Healing {
    const fn new(ticket: Ticket, leader: i32, committed: i64) -> Self {
        Self {
            ticket,
            leader,
            committed,
            copied: Vec::new(),
            step: Step::Ask(0, None),
        }
    }

    /// Whether the files are other ones than those that this process's election knows.
    const fn has_named(&self) -> bool {
        matches!(self.step, Step::Write(_) | Step::Purge(..) | Step::Done)
    }
}

impl Member {
    /// Has the leader's newest snapshot take the place of this member's log; what is known to be committed is to be in it.
    pub(super) fn begin_to_heal(&mut self, ticket: Ticket, leader: i32, committed: i64) {
        self.healing.under_way = Some(Healing::new(ticket, leader, committed));
    }

    /// Whether the node is to start again.
    pub(super) fn begins_anew(&self) -> bool {
        let healing = self.healing.under_way.as_ref();
        healing.is_some_and(|healing| matches!(healing.step, Step::Done))
    }

    /// Whether this member has written files that its election knows nothing of: it takes part in nothing any more.
    pub(super) fn has_new_files(&self) -> bool {
        self.healing
            .under_way
            .as_ref()
            .is_some_and(Healing::has_named)
    }

    /// A turn of such a member.
    pub(super) fn finish_healing(&mut self, cycle: &mut Cycle<'_>) -> Result<usize, ModuleError> {
        self.files.work(cycle)?;
        while self.files.next_done().is_some() {}
        let work = self.node.archive.poll(&mut self.node.faults)?;
        self.heal(cycle);
        self.has_ended = self.begins_anew();
        Ok(work)
    }

    /// One turn's work on it.
    pub(super) fn heal(&mut self, cycle: &mut Cycle<'_>) {
        let Some(mut healing) = self.healing.under_way.take() else {
            return;
        };
        let step = mem::replace(&mut healing.step, Step::Taken);
        match self.heal_on(&mut healing, step) {
            Ok(step) => {
                healing.step = step;
                self.healing.under_way = Some(healing);
            }
            Err(error) => {
                let ticket = healing.ticket;
                self.node.report(error);
                self.delete_copies(healing.copied);
                self.step(cycle, Input::Done(ticket, Outcome::Failed));
            }
        }
    }

    /// An election begins: what was copied is of no use to the next one, which may have another leader.
    pub(super) fn give_up_healing(&mut self) {
        if let Some(healing) = self.healing.under_way.take() {
            self.delete_copies(healing.copied);
        }
    }

    /// Has recordings go that were made in vain. Their replications end with the orders.
    pub(super) fn delete_copies(&mut self, recordings: Vec<i64>) {
        match &mut self.healing.leftovers {
            Some(leftovers) => leftovers.add(recordings),
            None if recordings.is_empty() => {}
            None => self.healing.leftovers = Some(Purging::new(recordings)),
        }
    }

    /// Deletes what was copied in vain. What the archive refuses is left to it.
    pub(super) fn delete_leftovers(&mut self) {
        if let Some(leftovers) = &mut self.healing.leftovers {
            let now_ns = self.node.now.mono_ns;
            match leftovers.poll(&mut self.node.archive, now_ns) {
                Ok(false) => {}
                Ok(true) => self.healing.leftovers = None,
                Err(error) => {
                    self.healing.leftovers = None;
                    self.node.report(error);
                }
            }
        }
    }

    fn heal_on(&mut self, healing: &mut Healing, step: Step) -> Result<Step, ModuleError> {
        let now_ns = self.node.now.mono_ns;
        Ok(match step {
            Step::Ask(asked_ns, correlation_id) => {
                match self.take_offer(healing, correlation_id)? {
                    Some(offer) => self.begin_copy(healing, offer, Vec::new())?,
                    None if now_ns < asked_ns.saturating_add(AGAIN_NS) => {
                        Step::Ask(asked_ns, correlation_id)
                    }
                    None => Step::Ask(now_ns, Some(self.ask_for_snapshots(healing.leader)?)),
                }
            }
            Step::Copy(offer, mut parts, mut copy) => {
                let Node {
                    archive,
                    signals,
                    aeron,
                    ..
                } = &mut self.node;
                let copied = copy.poll((archive, signals), aeron.counters(), now_ns)?;
                if let Some(id) = copy.recording_id()
                    && !healing.copied.contains(&id)
                {
                    healing.copied.push(id);
                }
                let Some(recording) = copied else {
                    return Ok(Step::Copy(offer, parts, copy));
                };
                if let Some(part) = offer.parts.get(parts.len()) {
                    parts.push(Part {
                        service_id: part.service_id,
                        recording_id: recording.id,
                        end: Some(recording.end),
                    });
                    if offer.is_seed() && parts.len() == offer.parts.len() {
                        return Ok(self.name(&offer, parts, None));
                    }
                    self.begin_copy(healing, offer, parts)?
                } else {
                    self.name(&offer, parts, Some(recording.id))
                }
            }
            Step::Write(before) if self.files.log.has_written_snapshots() => {
                // Replays that were kept for services are of the old log.
                self.node.replays = super::replays::Replays::default();
                let until_ns = now_ns.saturating_add(PURGING_NS);
                Step::Purge(until_ns, Purging::new(before))
            }
            Step::Purge(until_ns, mut purging) => {
                let is_done = purging.poll(&mut self.node.archive, now_ns);
                let is_done = is_done.unwrap_or(true);
                if is_done || now_ns >= until_ns {
                    Step::Done
                } else {
                    Step::Purge(until_ns, purging)
                }
            }
            step @ (Step::Write(_) | Step::Done | Step::Taken) => step,
        })
    }

    fn ask_for_snapshots(&mut self, leader: i32) -> Result<i64, ModuleError> {
        let correlation_id = self.node.aeron.next_correlation_id();
        let channel = format!("aeron:udp?endpoint={}", self.node.own.consensus);
        let query = BackupQuery {
            correlation_id,
            response_stream_id: self.node.context.consensus_stream_id,
            version: PROTOCOL_VERSION,
            log_position: Some(i64::MAX),
            response_channel: &channel,
            encoded_credentials: &[],
        };
        self.peers.tell(To::Member(leader), &query)?;
        Ok(correlation_id)
    }

    /// The next part of the snapshot; behind the last the log that leads to it.
    fn begin_copy(
        &mut self,
        healing: &Healing,
        offer: Offer,
        parts: Vec<Part>,
    ) -> Result<Step, ModuleError> {
        let wanted = match offer.parts.get(parts.len()) {
            Some(part) => (part.recording_id, None),
            None => (offer.log_recording_id, Some(offer.at.log_position)),
        };
        let leader = healing.leader;
        let origin = Origin::of(leader, &mut self.node)?;
        let origin = origin.ok_or(ModuleError::NotCopied {
            leader,
            recording_id: wanted.0,
            what: "has no source: there is no such member",
        })?;
        let copy = Copy::for_member(&self.node, origin, wanted);
        Ok(Step::Copy(offer, parts, Box::new(copy)))
    }

    /// All is there: one write has it count.
    fn name(&mut self, offer: &Offer, parts: Vec<Part>, log: Option<i64>) -> Step {
        let files = &mut self.files.log;
        let mut before = files.recordings_before(i64::MAX);
        before.extend(self.node.recording.id());
        let set = SnapshotSet {
            at: offer.at,
            parts,
        };
        let stamp = log.map(|recording_id| Stamp {
            recording_id,
            timestamp: offer.at.timestamp,
        });
        match stamp {
            Some(stamp) => files.take_over(&set, offer.term_base_log_position, stamp),
            None => files.take_seed(&set),
        }
        Step::Write(before)
    }
}
