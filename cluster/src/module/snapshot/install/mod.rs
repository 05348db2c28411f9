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

use std::mem;

pub(crate) use note::NoteFile;

use crate::{
    archive_ops::{
        offer::{BackupInfo, Offer},
        replication::Origin,
        snapshot_fetch::{Copies, SnapshotFetch, Source},
    },
    consensus::election::{Effect, ExecutorInput, Outcome, Ticket, To},
    module::{
        component::{Component, Create, Due, needs},
        control::Activity,
        error::ModuleError,
        events::Event,
        peers::origins::copy_timeout_ns,
        services::replays::Replays,
    },
    storage::recording_log::TermMetadata,
};

/// The interval between queries for the leader's snapshots.
const AGAIN_NS: i64 = 500_000_000;
/// The maximum wait for the archive to delete the replaced recordings.
const PURGING_NS: i64 = 5_000_000_000;

needs! {
    struct SnapshotInstallerNeeds;
    mut: archive, replays, recording_log, store, install_note, peers, control, faults, outbox;
    ref: aeron, context, own, members, login, recording, now, election;
}

/// A member's snapshot install state, which outlives a single attempt.
#[derive(Debug)]
pub(crate) struct SnapshotInstaller {
    /// The install in progress, if any.
    under_way: Option<SnapshotInstall>,
    copies: Copies,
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
    Copy(Offer, Box<SnapshotFetch>),
    /// Writing the recording log that lists the copies.
    Write,
    /// Deleting the replaced recordings, until this deadline.
    Purge(i64),
    /// The node must restart on its new files.
    Done,
    /// A placeholder while the real step is moved out.
    Taken,
}

impl SnapshotInstall {
    /// Whether the recording log has been replaced, so that it differs from what the running
    /// election knows.
    const fn has_named(&self) -> bool {
        matches!(self.step, Step::Write | Step::Purge(..) | Step::Done)
    }
}

impl Create for SnapshotInstaller {
    fn new(needs: &mut SnapshotInstallerNeeds<'_>) -> Self {
        Self {
            under_way: None,
            copies: mem::take(&mut needs.install_note.found),
            response: None,
        }
    }
}

impl Component for SnapshotInstaller {
    type Needs<'a> = SnapshotInstallerNeeds<'a>;

    const OUTLIVES_FILES: bool = true;

    #[inline]
    fn due(&self, needs: &SnapshotInstallerNeeds<'_>) -> Due {
        Due::busy_if(self.under_way.is_some() || self.is_unneeded(needs))
    }

    fn poll(&mut self, needs: &mut SnapshotInstallerNeeds<'_>) -> Result<usize, ModuleError> {
        // A member that takes part in elections again may acknowledge more than the snapshot covers.
        let is_needless = |it: &mut SnapshotInstall| {
            it.ticket.is_none() && !it.has_named() && !needs.control.has(Activity::Abstaining)
        };
        self.under_way.take_if(is_needless);
        let Some(mut install) = self.under_way.take() else {
            let is_unneeded = self.is_unneeded(needs);
            if is_unneeded {
                self.copies = Copies::default();
                needs.install_note.update(&self.copies, needs.store);
            }
            return Ok(is_unneeded.into());
        };
        let step = mem::replace(&mut install.step, Step::Taken);
        let before = mem::discriminant(&step);
        let advanced = self.advance_install(&install, step, needs);
        needs.install_note.update(&self.copies, needs.store);
        match advanced {
            Ok(step) => install.step = step,
            Err(error) => {
                needs.faults.report(error);
                if let Some(ticket) = install.ticket {
                    needs
                        .outbox
                        .submit(ExecutorInput::Done(ticket, Outcome::Failed));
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
        !(self.copies.is_empty() && needs.install_note.is_empty()) && needs.election.is_closed()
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
        let offer = offer.inspect_err(|_| self.copies.on_refusal());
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
            // The copies that the previous process has left may be gone.
            step @ Step::Ask(..) if !needs.store.is_checked() => step,
            Step::Ask(requested_ns, correlation_id) => {
                match self.take_offer(install, correlation_id, needs)? {
                    Some(offer) => self.begin_copy(install, offer, needs)?,
                    None if correlation_id.is_some() && now_ns < requested_ns + AGAIN_NS => {
                        Step::Ask(requested_ns, correlation_id)
                    }
                    None => Step::Ask(now_ns, Some(self.ask_for_snapshots(install, needs)?)),
                }
            }
            Step::Copy(offer, mut fetch) => {
                if self.advance_copy(&offer, &mut fetch, needs)? {
                    Step::Write
                } else {
                    Step::Copy(offer, fetch)
                }
            }
            Step::Write if needs.recording_log.has_written_snapshots() => {
                // The replays that were kept for services belong to the old log.
                *needs.replays = Replays::default();
                self.copies = Copies::default();
                Step::Purge(now_ns.saturating_add(PURGING_NS))
            }
            Step::Purge(until_ns) if now_ns < until_ns && needs.store.has_unleased() => {
                Step::Purge(until_ns)
            }
            Step::Purge(_) => Step::Done,
            step @ (Step::Write | Step::Done | Step::Taken) => step,
        })
    }

    /// Queries the leader for the partly copied snapshot, even if a newer one exists, or otherwise
    /// for the newest. Returns the correlation id.
    fn ask_for_snapshots(
        &mut self,
        install: &SnapshotInstall,
        needs: &mut SnapshotInstallerNeeds<'_>,
    ) -> Result<i64, ModuleError> {
        let leader = (install.leader, install.leadership_term_id);
        let begun = self.copies.resumable(needs.store);
        let begun = begun.filter(|it| (it.member_id, it.leadership_term_id) == leader);
        if begun.is_none() {
            self.copies = Copies::default();
        }
        let correlation_id = needs.aeron.next_correlation_id();
        let up_to = begun.map_or(i64::MAX, |begun| begun.log_position);
        let query = needs.peers.snapshot_query(correlation_id, up_to, needs.own);
        needs.peers.send_bytes(To::Member(install.leader), &query)?;
        Ok(correlation_id)
    }

    /// Starts copying the snapshot, and after it the log that leads up to it.
    fn begin_copy(
        &mut self,
        install: &SnapshotInstall,
        offer: Offer,
        needs: &mut SnapshotInstallerNeeds<'_>,
    ) -> Result<Step, ModuleError> {
        let leader = install.leader;
        let source = Source::new(leader, install.leadership_term_id, offer.at);
        if (self.copies.resumable(needs.store)).is_some_and(|it| it != source) {
            // The leader has deleted the snapshot that was partly copied.
            self.copies = Copies::default();
            return Ok(Step::Ask(0, None));
        }
        let member = needs.members.get(leader).ok_or(ModuleError::NotCopied {
            leader,
            recording_id: offer.log_recording_id,
            what: "has no source: there is no such member",
        })?;
        let origin = Origin::of(member, needs.context, needs.login, needs.archive)?;
        let (parts, timeout_ns) = (offer.parts.clone(), copy_timeout_ns(needs.context));
        let fetch = (self.copies).fetch(source, parts, origin, timeout_ns, needs.store);
        let log = (!offer.is_seed()).then_some((offer.log_recording_id, offer.at.log_position));
        Ok(Step::Copy(offer, Box::new(fetch.with_log(log))))
    }

    /// Advances the copy. A single write of the recording log makes it valid, and this returns whether
    /// that write has begun.
    fn advance_copy(
        &mut self,
        offer: &Offer,
        fetch: &mut SnapshotFetch,
        needs: &mut SnapshotInstallerNeeds<'_>,
    ) -> Result<bool, ModuleError> {
        let (store, counters, now_ns) =
            (&mut *needs.store, needs.aeron.counters(), needs.now.mono_ns);
        let Some(fetched) = fetch.poll(&mut self.copies, store, needs.archive, counters, now_ns)?
        else {
            return Ok(false);
        };
        let stamp = fetched.log_recording_id.map(|recording_id| TermMetadata {
            recording_id,
            timestamp: offer.at.timestamp,
        });
        let copied = Offer {
            parts: fetched.parts,
            ..*offer
        };
        Ok(store.replace_all(needs.recording_log, needs.recording.id(), &copied, stamp))
    }
}
