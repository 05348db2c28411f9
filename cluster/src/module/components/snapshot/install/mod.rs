//! Snapshot install (`SnapshotInstall`): a member that needs log data which its leader has
//! purged copies the leader's snapshot instead (09 §19.4 S). So may an empty one ([`empty_start`]).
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

mod empty_start;

use std::mem;

use self::empty_start::{Choice, EmptyStart, VersionProbe};
use crate::{
    archive_ops::{
        offer::{BackupInfo, Offer},
        replication::Origin,
        snapshot_fetch::{Copies, SnapshotFetch, Source},
    },
    consensus::{
        codecs::{ConsensusMessage, backup::BackupResponse, repair::SnapshotWanted},
        protocol::{Effect, ExecutorInput, Install, Outcome, Ticket, To},
    },
    module::{
        component::{Component, Create, Due, needs},
        control::Activity,
        error::ModuleError,
        events::Event,
        monitoring::alarm::STALL_NS,
        peers::origins::copy_timeout_ns,
        services::replays::Replays,
    },
    storage::recording_log::{At, Part, TermMetadata},
};

/// The interval between queries for the leader's snapshots.
const AGAIN_NS: i64 = 500_000_000;
/// The maximum wait for the archive to delete the replaced recordings.
const PURGING_NS: i64 = 5_000_000_000;

needs! {
    struct SnapshotInstallerNeeds;
    mut: archive, replays, recording_log, store, install_note, peers, control, faults, outbox;
    ref: aeron, context, own, members, login, recording, now, election, services;
}

/// A member's snapshot install state, which outlives a single attempt.
#[derive(Debug)]
pub(crate) struct SnapshotInstaller {
    /// The install in progress, if any.
    under_way: Option<SnapshotInstall>,
    copies: Copies,
    /// The latest backup response from a leader.
    response: Option<BackupInfo>,
    empty_start: EmptyStart,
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
    /// Whether the member is empty, and could also copy the log.
    is_optional: bool,
    began_ns: i64,
    step: Step,
}

#[derive(Debug)]
enum Step {
    /// Querying the leader. Holds the time and correlation id of the last query.
    Ask(i64, Option<i64>),
    /// Reading the service version with which the leader's log begins.
    ReadVersion(Box<VersionProbe>),
    /// The member replays the log instead.
    Declined,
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
        let copies = mem::take(&mut needs.install_note.found);
        let source = needs.election.common().first_source;
        let supported = needs.services.reports().supported();
        Self {
            under_way: None,
            empty_start: EmptyStart::new(source, supported, !copies.is_empty()),
            copies,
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
        let outcome = match advanced {
            Ok(Step::Declined) => Some(Outcome::Done),
            Ok(step) => {
                install.step = step;
                None
            }
            Err(error) => {
                needs.faults.report(error);
                Some(Outcome::Failed)
            }
        };
        if let Some(outcome) = outcome {
            if let Some(ticket) = install.ticket {
                needs.outbox.submit(ExecutorInput::Done(ticket, outcome));
            }
            return Ok(1);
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
        event: &Event<'_>,
        needs: &mut SnapshotInstallerNeeds<'_>,
    ) -> Result<(), ModuleError> {
        let install = |ticket: Option<_>, leader, committed| SnapshotInstall {
            ticket,
            leader,
            leadership_term_id: needs.election.common().leadership_term_id,
            committed,
            is_optional: ticket.is_some() && needs.election.common().install == Install::Optional,
            began_ns: needs.now.mono_ns,
            step: Step::Ask(0, None),
        };
        match *event {
            Event::Effect(Effect::TakeSnapshot {
                ticket,
                leader,
                committed,
            }) => {
                if !self.copies.take_interruption() {
                    self.empty_start.on_attempt();
                }
                self.under_way = Some(install(Some(ticket), leader, committed));
            }
            Event::InstallFrom { member } if self.under_way.is_none() => {
                self.under_way = Some(install(None, member, needs.election.append().position()));
            }
            Event::Message(ConsensusMessage::BackupResponse(it)) if self.awaits(&it) => {
                self.response = Some(BackupInfo::of(&it));
            }
            _ => {}
        }
        Ok(())
    }
}

impl SnapshotInstaller {
    fn awaits(&self, response: &BackupResponse<'_>) -> bool {
        let step = self.under_way.as_ref().map(|it| &it.step);
        matches!(step, Some(Step::Ask(_, Some(id))) if *id == response.correlation_id)
    }

    /// Whether the member has joined its cluster without the partial copy that it has.
    fn is_unneeded(&self, needs: &SnapshotInstallerNeeds<'_>) -> bool {
        !(self.copies.is_empty() && needs.install_note.is_empty()) && needs.election.is_closed()
    }

    /// Acts on the leader's response. Returns `None` if the leader must be asked again.
    fn on_response(
        &mut self,
        install: &SnapshotInstall,
        response: BackupInfo,
        needs: &mut SnapshotInstallerNeeds<'_>,
    ) -> Result<Option<Step>, ModuleError> {
        let (member, leader) = (needs.own.id, install.leader);
        let choice = match install.is_optional {
            true => self.empty_start.choose(!response.snapshots.is_empty()),
            false => Choice::Install,
        };
        match choice {
            Choice::Install => {}
            Choice::Replay => return Ok(Some(self.decline())),
            Choice::ReadVersion => {
                let start = At {
                    leadership_term_id: -1,
                    log_position: 0,
                    timestamp: 0,
                };
                let log = response.log_recording_id;
                let fetch = self.fetch(install, start, Vec::new(), log, needs)?;
                return Ok(Some(Step::ReadVersion(Box::new(VersionProbe::new(
                    fetch, log,
                )))));
            }
            Choice::AwaitSnapshot => {
                let wanted = SnapshotWanted { log_position: 0 };
                needs.outbox.send(To::Member(leader), &wanted);
                return Ok(None);
            }
        }
        let offer = response.into_offer(needs.context.service_count, install.committed);
        let offer = offer.inspect_err(|_| self.copies.on_refusal());
        let offer = offer.map_err(|what| ModuleError::SnapshotNotTaken { leader, what })?;
        let text = match install.is_optional {
            true => "this node is empty, so it copies the leader's snapshot and starts from that",
            false => {
                "the leader's log no longer has the data that this node needs, so its snapshot is copied and replaces this node's log"
            }
        };
        let log_position = offer.at.log_position;
        tracing::info!(member, leader, log_position, "{text}");
        self.begin_copy(install, offer, needs).map(Some)
    }

    fn decline(&mut self) -> Step {
        self.copies = Copies::default();
        Step::Declined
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
                let response = self.response.take();
                let response = response.filter(|it| Some(it.correlation_id) == correlation_id);
                // A Java leader may never answer.
                let gives_up = install.is_optional
                    && now_ns >= install.began_ns + STALL_NS
                    && self.empty_start.choose(false) == Choice::Replay;
                let is_waiting = correlation_id.is_some() && now_ns < requested_ns + AGAIN_NS;
                match response {
                    Some(response) => (self.on_response(install, response, needs)?)
                        .unwrap_or(Step::Ask(requested_ns, correlation_id)),
                    None if is_waiting => Step::Ask(requested_ns, correlation_id),
                    None if gives_up && correlation_id.is_some() => self.decline(),
                    None => Step::Ask(now_ns, Some(self.ask_for_snapshots(install, needs)?)),
                }
            }
            Step::ReadVersion(mut probe) => match probe.poll(&mut self.copies, needs)? {
                Some(version) => {
                    self.empty_start.on_first_version(version, needs.own.id);
                    self.copies = Copies::default();
                    Step::Ask(0, None)
                }
                None => Step::ReadVersion(probe),
            },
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
            step @ (Step::Write | Step::Declined | Step::Done | Step::Taken) => step,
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
        let source = Source::new(install.leader, install.leadership_term_id, offer.at);
        if (self.copies.resumable(needs.store)).is_some_and(|it| it != source) {
            // The leader has deleted the snapshot that was partly copied.
            self.copies = Copies::default();
            return Ok(Step::Ask(0, None));
        }
        let parts = offer.parts.clone();
        let fetch = self.fetch(install, offer.at, parts, offer.log_recording_id, needs)?;
        let log = (!offer.is_seed()).then_some((offer.log_recording_id, offer.at.log_position));
        Ok(Step::Copy(offer, Box::new(fetch.with_log(log))))
    }

    /// Begins an attempt to copy recordings from the leader's archive.
    fn fetch(
        &mut self,
        install: &SnapshotInstall,
        at: At,
        parts: Vec<Part>,
        log_recording_id: i64,
        needs: &mut SnapshotInstallerNeeds<'_>,
    ) -> Result<SnapshotFetch, ModuleError> {
        let leader = install.leader;
        let member = needs.members.get(leader).ok_or(ModuleError::NotCopied {
            leader,
            recording_id: log_recording_id,
            what: "has no source: there is no such member",
        })?;
        let origin = Origin::of(member, needs.context, needs.login, needs.archive)?;
        let source = Source::new(leader, install.leadership_term_id, at);
        let timeout_ns = copy_timeout_ns(needs.context);
        Ok((self.copies).fetch(source, parts, origin, timeout_ns, needs.store))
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
