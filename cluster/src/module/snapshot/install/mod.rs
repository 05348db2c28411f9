//! Snapshot install (`SnapshotInstall`): a member that needs log data which its leader has
//! purged copies the leader's snapshot instead (09 §19.4 S).
//!
//! ```text
//!   1. member ── BackupQuery ──► leader
//!   2. member ◄── BackupResponse: the recordings of the newest snapshot and of the log ── leader
//!   3. local archive ◄── the snapshot's recordings, then the log up to it ── leader's archive
//!   4. a new recording.log lists the copies ──► old recordings are deleted ──► node restarts
//! ```
//!
//! An install that ends before `recording.log` is written leaves the member's state unchanged. The
//! data that was copied is kept, and the next attempt resumes after it if that attempt is for the
//! same snapshot from the same leader in the same term.

mod note;
mod partial_copy;

use std::mem;

pub(crate) use note::NoteFile;
use note::Source;
use partial_copy::PartialCopy;

use crate::{
    archive_ops::{
        copying::Copy,
        offer::{BackupInfo, Offer},
        replication::Origin,
    },
    consensus::election::{Effect, Input, Outcome, Ticket, To},
    module::{
        component::{Component, Create, Due, needs},
        control::Activity,
        error::ModuleError,
        events::Event,
        services::replays::Replays,
    },
    storage::recording_log::{Part, SnapshotSet, Stamp},
};

/// The interval between queries for the leader's snapshots.
const AGAIN_NS: i64 = 500_000_000;
/// The maximum wait for the archive to delete the replaced recordings.
const PURGING_NS: i64 = 5_000_000_000;

needs! {
    struct SnapshotInstallerNeeds;
    mut: archive, replays, recording_log, garbage, install_note, peers, control, faults, outbox;
    ref: aeron, context, own, members, login, recording, now, election;
}

/// A member's snapshot install state, which outlives a single attempt.
#[derive(Debug)]
pub(crate) struct SnapshotInstaller {
    /// The install in progress, if any.
    under_way: Option<SnapshotInstall>,
    begun: PartialCopy,
    /// The latest backup response from a leader.
    response: Option<BackupInfo>,
}

/// One attempt to replace this member's log with the leader's snapshot.
#[derive(Debug)]
struct SnapshotInstall {
    /// The request of the election, unless a repair has asked for the install.
    ticket: Option<Ticket>,
    leader: i32,
    leadership_term_id: i64,
    /// The commit position that this member knows. An older snapshot is rejected.
    committed: i64,
    step: Step,
}

#[derive(Debug)]
enum Step {
    /// Querying the leader. Holds the time and correlation id of the last query.
    Ask(i64, Option<i64>),
    /// Copying the snapshot's recordings, and then the log.
    Copy(Offer, Vec<Part>, Box<Copy>),
    /// Noting on disk the old recordings that the copies will replace. The `Option` is the
    /// recording id of the copied log.
    Note(Offer, Vec<Part>, Option<i64>),
    /// Writing the recording log that lists the copies. Holds the replaced recordings.
    Write(Vec<i64>),
    /// Deleting the replaced recordings, until this deadline.
    Purge(i64),
    /// The node must restart on its new files.
    Done,
    /// A placeholder while the real step is moved out.
    Taken,
}

impl SnapshotInstall {
    fn leader_in_term(&self) -> (i64, i64) {
        (self.leader.into(), self.leadership_term_id)
    }

    fn source_of(&self, offer: &Offer) -> Source {
        Source {
            leader: self.leader_in_term(),
            log_position: offer.at.log_position,
            timestamp: offer.at.timestamp,
        }
    }

    /// Whether the recording log has been replaced, so that it differs from what the running
    /// election knows.
    const fn has_named(&self) -> bool {
        matches!(self.step, Step::Write(_) | Step::Purge(..) | Step::Done)
    }
}

impl Create for SnapshotInstaller {
    fn new(needs: &mut SnapshotInstallerNeeds<'_>) -> Self {
        Self {
            under_way: None,
            begun: PartialCopy::found_in(needs.install_note),
            response: None,
        }
    }
}

impl Component for SnapshotInstaller {
    type Needs<'a> = SnapshotInstallerNeeds<'a>;

    const OUTLIVES_FILES: bool = true;

    #[inline]
    fn due(&self, needs: &SnapshotInstallerNeeds<'_>) -> Due {
        Due::busy_if(
            self.under_way.is_some() || !self.begun.is_checked() || self.is_unneeded(needs),
        )
    }

    fn poll(&mut self, needs: &mut SnapshotInstallerNeeds<'_>) -> Result<usize, ModuleError> {
        self.begun.check(needs.archive, needs.install_note);
        // A member that takes part in elections again may acknowledge more than the snapshot covers.
        let is_needless = |it: &mut SnapshotInstall| {
            it.ticket.is_none() && !it.has_named() && !needs.control.has(Activity::Abstaining)
        };
        self.under_way.take_if(is_needless);
        let Some(mut install) = self.under_way.take() else {
            let is_unneeded = self.is_unneeded(needs);
            if is_unneeded {
                self.discard_partial_copy(needs);
            }
            return Ok(is_unneeded.into());
        };
        let step = mem::replace(&mut install.step, Step::Taken);
        let before = mem::discriminant(&step);
        match self.advance_install(&install, step, needs) {
            Ok(step) => install.step = step,
            Err(error) => {
                self.begun.on_failure(&error);
                needs.faults.report(error);
                if let Some(ticket) = install.ticket {
                    needs.outbox.submit(Input::Done(ticket, Outcome::Failed));
                }
                return Ok(1);
            }
        }
        let has_advanced = mem::discriminant(&install.step) != before;
        needs
            .control
            .set(Activity::FilesReplaced, install.has_named());
        needs
            .control
            .set(Activity::Installed, matches!(install.step, Step::Done));
        self.under_way = Some(install);
        Ok(has_advanced.into())
    }

    /// The attempt is abandoned, and what it has copied is kept.
    fn on_election(&mut self, _: i64, _: &mut SnapshotInstallerNeeds<'_>) {
        self.under_way = None;
    }

    fn on_event(
        &mut self,
        event: &Event,
        needs: &mut SnapshotInstallerNeeds<'_>,
    ) -> Result<(), ModuleError> {
        let install = |ticket, leader, committed| SnapshotInstall {
            ticket,
            leader,
            leadership_term_id: needs.election.common().leadership_term_id,
            committed,
            step: Step::Ask(0, None),
        };
        match *event {
            Event::Effect(Effect::TakeSnapshot {
                ticket,
                leader,
                committed,
            }) => {
                self.under_way = Some(install(Some(ticket), leader, committed));
            }
            Event::InstallFrom { member } if self.under_way.is_none() => {
                self.under_way = Some(install(None, member, needs.election.append().position()));
            }
            Event::BackupInfo(ref response) if self.awaits(response) => {
                self.response = Some(response.clone())
            }
            _ => {}
        }
        Ok(())
    }
}

impl SnapshotInstaller {
    fn awaits(&self, response: &BackupInfo) -> bool {
        let step = self.under_way.as_ref().map(|it| &it.step);
        matches!(step, Some(Step::Ask(_, Some(id))) if *id == response.correlation_id)
    }

    /// Whether the member has joined its cluster without the partial copy that it has.
    fn is_unneeded(&self, needs: &SnapshotInstallerNeeds<'_>) -> bool {
        !self.begun.is_empty() && self.begun.is_checked() && needs.election.is_closed()
    }

    /// Schedules the recordings of the partial copy for deletion. Their replications stop when
    /// their `Order` handles are dropped.
    fn discard_partial_copy(&mut self, needs: &mut SnapshotInstallerNeeds<'_>) {
        let recordings = self.begun.forget(needs.install_note);
        needs.garbage.discard(recordings);
    }

    /// Takes the leader's response to the last query, if it has arrived.
    fn take_offer(
        &mut self,
        install: &SnapshotInstall,
        correlation_id: Option<i64>,
        needs: &SnapshotInstallerNeeds<'_>,
    ) -> Result<Option<Offer>, ModuleError> {
        let response = self.response.take();
        let Some(response) =
            response.filter(|response| Some(response.correlation_id) == correlation_id)
        else {
            return Ok(None);
        };
        let (member, leader) = (needs.own.id, install.leader);
        let offer = response.into_offer(needs.context.service_count, install.committed);
        let offer = offer.map_err(|what| ModuleError::SnapshotNotTaken { leader, what })?;
        let log_position = offer.at.log_position;
        tracing::info!(
            member,
            leader,
            log_position,
            "the leader's log no longer has the data that this node needs, so its snapshot is copied and replaces this node's log"
        );
        Ok(Some(offer))
    }

    fn advance_install(
        &mut self,
        install: &SnapshotInstall,
        step: Step,
        needs: &mut SnapshotInstallerNeeds<'_>,
    ) -> Result<Step, ModuleError> {
        let now_ns = needs.now.mono_ns;
        Ok(match step {
            // Wait for the search for orphaned snapshot recordings. It could mistake a copy for an
            // orphan, and after the install it would miss the old orphans.
            step @ Step::Ask(..) if needs.control.has(Activity::OrphanSearch) => step,
            // Wait until the recordings that the previous process listed have been looked up in the
            // archive. Otherwise one of them could be mistaken for a new copy.
            step @ Step::Ask(..) if !needs.garbage.is_checked() => step,
            step @ Step::Ask(..) if !self.begun.is_checked() => step,
            Step::Ask(requested_ns, correlation_id) => {
                let begun = self.begun.source();
                match self.take_offer(install, correlation_id, needs)? {
                    Some(offer) if begun.is_none_or(|it| it == install.source_of(&offer)) => {
                        self.begin_copy(install, offer, Vec::new(), needs)?
                    }
                    // The leader has deleted the snapshot that was partly copied.
                    Some(_) => {
                        self.discard_partial_copy(needs);
                        Step::Ask(0, None)
                    }
                    None if correlation_id.is_some() && now_ns < requested_ns + AGAIN_NS => {
                        Step::Ask(requested_ns, correlation_id)
                    }
                    None => Step::Ask(now_ns, Some(self.ask_for_snapshots(install, needs)?)),
                }
            }
            Step::Copy(offer, parts, copy) => {
                self.advance_copy(install, offer, parts, copy, needs)?
            }
            Step::Note(offer, parts, log) => Self::name(offer, parts, log, needs),
            Step::Write(before) if needs.recording_log.has_written_snapshots() => {
                self.begun.forget(needs.install_note);
                // The replays that were kept for services belong to the old log.
                *needs.replays = Replays::default();
                needs.garbage.discard(before);
                Step::Purge(now_ns.saturating_add(PURGING_NS))
            }
            Step::Purge(until_ns) if now_ns < until_ns && needs.garbage.has_unwanted() => {
                Step::Purge(until_ns)
            }
            Step::Purge(_) => Step::Done,
            step @ (Step::Write(_) | Step::Done | Step::Taken) => step,
        })
    }

    /// Queries the leader for the partly copied snapshot, even if a newer one exists, or otherwise
    /// for the newest. Returns the correlation id.
    fn ask_for_snapshots(
        &mut self,
        install: &SnapshotInstall,
        needs: &mut SnapshotInstallerNeeds<'_>,
    ) -> Result<i64, ModuleError> {
        let begun = self.begun.source();
        let begun = begun.filter(|it| it.leader == install.leader_in_term());
        if begun.is_none() {
            self.discard_partial_copy(needs);
        }
        let correlation_id = needs.aeron.next_correlation_id();
        let up_to = begun.map_or(i64::MAX, |begun| begun.log_position);
        let query = needs.peers.snapshot_query(correlation_id, up_to, needs.own);
        needs.peers.send_bytes(To::Member(install.leader), &query)?;
        Ok(correlation_id)
    }

    /// Starts copying the next part of the snapshot or, after the last part, the log that leads up
    /// to it.
    fn begin_copy(
        &mut self,
        install: &SnapshotInstall,
        offer: Offer,
        parts: Vec<Part>,
        needs: &mut SnapshotInstallerNeeds<'_>,
    ) -> Result<Step, ModuleError> {
        let wanted = offer.recording(parts.len());
        let leader = install.leader;
        let member = needs.members.get(leader).ok_or(ModuleError::NotCopied {
            leader,
            recording_id: wanted.0,
            what: "has no source: there is no such member",
        })?;
        let origin = Origin::of(member, needs.context, needs.login, needs.archive)?;
        let mut copy = Copy::for_member(needs.context, needs.archive, origin, wanted);
        if let Some(recording_id) = self.begun.own(wanted.0) {
            let member = needs.own.id;
            tracing::info!(member, recording_id, "resuming an interrupted copy");
            copy.resume(needs.archive.archive_id(), recording_id);
        }
        Ok(Step::Copy(offer, parts, Box::new(copy)))
    }

    fn advance_copy(
        &mut self,
        install: &SnapshotInstall,
        offer: Offer,
        mut parts: Vec<Part>,
        mut copy: Box<Copy>,
        needs: &mut SnapshotInstallerNeeds<'_>,
    ) -> Result<Step, ModuleError> {
        let begun = &mut self.begun;
        let copied = copy.poll(needs.archive, needs.aeron.counters(), needs.now.mono_ns);
        if let Some(own) = copy.recording_id() {
            let (theirs, _) = offer.recording(parts.len());
            begun.add(install.source_of(&offer), theirs, own);
        }
        if copy.has_grown() {
            begun.on_growth();
        }
        let Some(recording) = copied? else {
            return Ok(Step::Copy(offer, parts, copy));
        };
        let Some(part) = offer.parts.get(parts.len()) else {
            return Ok(Step::Note(offer, parts, Some(recording.id)));
        };
        parts.push(Part {
            service_id: part.service_id,
            recording_id: recording.id,
            end: Some(recording.end),
        });
        if offer.is_seed() && parts.len() == offer.parts.len() {
            return Ok(Step::Note(offer, parts, None));
        }
        self.begin_copy(install, offer, parts, needs)
    }

    /// Makes the complete copy valid with a single write of the recording log.
    fn name(
        offer: Offer,
        parts: Vec<Part>,
        log: Option<i64>,
        needs: &mut SnapshotInstallerNeeds<'_>,
    ) -> Step {
        let files = &mut *needs.recording_log;
        let mut before = files.recordings_before(i64::MAX);
        before.extend(needs.recording.id());
        let successor = log.or_else(|| parts.first().map(|part| part.recording_id));
        if !needs.garbage.prepare_replacement(&before, successor) {
            return Step::Note(offer, parts, log);
        }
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
