//! The component that takes this member's snapshots, one at a time, and pauses the log for them
//! (09 §10.2, §19.4 B).

use super::{
    retake::Retake,
    taking::{PendingSnapshot, SnapshotProgress},
};
use crate::{
    consensus::{
        codecs::{
            ConsensusMessage,
            repair::{NewestSnapshot, NewestSnapshotQuery, SnapshotWanted},
        },
        protocol::{Effect, To},
    },
    module::{
        commands::outcome::CommandOutcome,
        component::{Component, Due, needs},
        control::{Activity, Control},
        error::ModuleError,
        events::Event,
        monitoring::counters::ModuleState,
    },
    storage::recording_log::At,
};

needs! {
    struct SnapshotsNeeds;
    mut: archive, services, requests, log, recording_log, store, counters, control, faults,
        outbox;
    ref: aeron, context, own, local_login, now, sessions, election, comparison;
}

/// The snapshot in progress, and the one that waits for it to finish.
#[derive(Debug, Default)]
pub(crate) struct Snapshots {
    taking: Option<Box<PendingSnapshot>>,
    next: Option<At>,
    /// The position of the newest snapshot that another member has reported. A member that catches
    /// up leaves out the earlier ones.
    superseded_before: i64,
    retake: Retake,
}

impl Component for Snapshots {
    type Needs<'a> = SnapshotsNeeds<'a>;

    #[inline]
    fn due(&self, _: &SnapshotsNeeds<'_>) -> Due {
        match self.taking {
            Some(_) => Due::Busy,
            None if self.retake.abandoned().is_some() => Due::Periodic,
            None => Due::Idle,
        }
    }

    /// The log resumes as soon as the snapshot no longer needs the consensus module's state to stay
    /// unchanged. A replay waits for the end of a snapshot that no service writes in the background.
    fn poll(&mut self, needs: &mut SnapshotsNeeds<'_>) -> Result<usize, ModuleError> {
        let Some(taking) = &mut self.taking else {
            self.ask_for_retake(needs);
            return Ok(0);
        };
        let log_position = taking.log_position();
        let is_replay = needs.control.has(Activity::Replay);
        let outcome = match taking.poll(needs, is_replay) {
            Ok(SnapshotProgress::InProgress { holds }) => {
                let is_last = needs.control.has(Activity::Termination);
                let is_awaited = is_last || is_replay && !taking.is_background();
                let may_go_on = !holds && !is_awaited && self.next.is_none();
                let resumes = may_go_on && needs.log.is_held();
                if resumes {
                    resume_log(needs);
                }
                return Ok(resumes.into());
            }
            Ok(SnapshotProgress::Done { took_ns }) => {
                let (member, took_ms) = (needs.own.id, took_ns / 1_000_000);
                tracing::info!(member, log_position, took_ms, "took a snapshot");
                needs.counters.on_snapshot(took_ns);
                needs.outbox.publish(Event::SnapshotStored);
                self.retake = Retake::default();
                CommandOutcome::Done
            }
            Err(error) => {
                let has_failed = matches!(error, ModuleError::SnapshotFailed { .. });
                let is_left_out = has_failed && log_position < self.superseded_before;
                if matches!(error, ModuleError::SnapshotGivenUp { .. }) {
                    let took_ns = taking.waited_ns(needs);
                    (self.retake).on_abandoned(log_position, took_ns, needs.now.mono_ns);
                }
                // The acks of a snapshot that a service has failed are consumed.
                if taking.awaits_acks() && !has_failed {
                    give_up(log_position, needs);
                }
                if !is_left_out {
                    needs.faults.report(error);
                }
                CommandOutcome::Failed
            }
        };
        self.end(needs.control);
        needs.outbox.publish(Event::SnapshotEnded {
            log_position,
            outcome,
        });
        match self.next.take() {
            Some(at) => self.begin(at, needs),
            None => resume_log(needs),
        }
        Ok(1)
    }

    /// A snapshot goes on if its acks cannot be confused with those of a join, and no other waits for it.
    fn on_election(&mut self, _: i64, needs: &mut SnapshotsNeeds<'_>) {
        let survives = self
            .taking
            .as_mut()
            .is_some_and(|it| it.survives_election());
        if !survives || self.next.is_some() {
            self.abandon(needs);
        }
        resume_log(needs);
    }

    fn on_event(
        &mut self,
        event: &Event<'_>,
        needs: &mut SnapshotsNeeds<'_>,
    ) -> Result<(), ModuleError> {
        match *event {
            Event::TakeSnapshot(at) => {
                let is_catching_up = !needs.election.is_closed();
                if is_catching_up && at.log_position > self.superseded_before {
                    let member_id = needs.own.id;
                    needs
                        .outbox
                        .send(To::All, &NewestSnapshotQuery { member_id });
                }
                self.begin(at, needs);
            }
            // The log that leads up to the snapshot is about to be replaced.
            Event::Effect(Effect::TakeSnapshot { .. }) | Event::InstallFrom { .. } => {
                self.abandon(needs);
            }
            Event::Effect(Effect::TruncateLog { to, .. })
                if (self.taking.as_ref()).is_some_and(|it| it.log_position() > to) =>
            {
                self.abandon(needs);
            }
            Event::SnapshotStored => {
                let newest = needs.recording_log.snapshot();
                (self.retake).on_replacement(newest.map_or(-1, |it| it.log_position));
            }
            Event::Message(ConsensusMessage::NewestSnapshotQuery(query)) => {
                if let Some(newest) = needs.recording_log.snapshot() {
                    let log_position = newest.log_position;
                    needs.outbox.send(
                        To::Member(query.member_id),
                        &NewestSnapshot { log_position },
                    );
                }
            }
            // Aeron's container takes every snapshot.
            Event::Message(ConsensusMessage::NewestSnapshot(newest))
                if newest.log_position > self.superseded_before
                    && needs.services.read_from_archive() =>
            {
                let is_sent = needs.services.send_message(&newest)?;
                if is_sent {
                    self.superseded_before = newest.log_position;
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl Snapshots {
    fn begin(&mut self, at: At, needs: &mut SnapshotsNeeds<'_>) {
        needs.control.enter(ModuleState::Snapshot, needs.counters);
        needs.control.set(Activity::Snapshot, true);
        needs.log.set_held(true);
        self.retake.on_replacement(at.log_position);
        // The log does not wait for the previous snapshot if that still awaits a late service, or has
        // been carried over from an election.
        if let Some(taking) = (self.taking).take_if(|it| it.is_late() || it.is_carried_over()) {
            if taking.is_late() {
                let given_up = taking.given_up(needs);
                needs.faults.report(given_up);
            }
            give_up(taking.log_position(), needs);
        }
        if self.taking.is_some() {
            self.next = Some(at);
        } else {
            let taking = PendingSnapshot::new(at, !needs.election.is_closed(), needs.now.mono_ns);
            self.taking = Some(Box::new(taking));
        }
    }

    fn end(&mut self, control: &mut Control) {
        self.taking = None;
        control.set(Activity::Snapshot, false);
    }

    /// Abandons the snapshot in progress and the one that waits. One beyond the applied position needs no
    /// replacement, because the member reads its action again if that is ever committed.
    fn abandon(&mut self, needs: &mut SnapshotsNeeds<'_>) {
        let Some(taking) = self.taking.take() else {
            return;
        };
        self.end(needs.control);
        let mut last = taking.log_position();
        if taking.awaits_acks() {
            give_up(last, needs);
        }
        if let Some(next) = self.next.take() {
            last = next.log_position;
            give_up(last, needs);
        }
        if (self.superseded_before..=needs.log.applied()).contains(&last) {
            (self.retake).on_abandoned(last, taking.waited_ns(needs), needs.now.mono_ns);
        }
    }

    /// Asks the leader for a snapshot in place of an abandoned one, once the services could take it.
    fn ask_for_retake(&mut self, needs: &mut SnapshotsNeeds<'_>) {
        let Some(abandoned) = self.retake.abandoned() else {
            return;
        };
        let is_ready = needs.election.is_closed()
            && needs
                .services
                .least_position(needs.log.applied())
                .is_some_and(|least| least >= abandoned)
            && !needs.comparison.is_unfit();
        if !is_ready || !self.retake.take_request(needs.now.mono_ns) {
            return;
        }
        // The leader may have completed the abandoned snapshot. This member will read any later one.
        let log_position = needs.log.applied() + 1;
        needs.outbox.send(To::All, &SnapshotWanted { log_position });
        needs.outbox.publish(Event::SnapshotWanted { log_position });
        if self.retake.has_become_overdue() {
            let (log_position, outcome) = (abandoned, CommandOutcome::Failed);
            (needs.faults).report(ModuleError::SnapshotNotRetaken { log_position });
            needs.outbox.publish(Event::SnapshotEnded {
                log_position,
                outcome,
            });
        }
    }
}

/// Stops waiting for the services' acks of a snapshot. If the member will not read its action again, the
/// services are told to drop it, so that it does not hold up the next one.
fn give_up(log_position: i64, needs: &mut SnapshotsNeeds<'_>) {
    needs.services.give_up_snapshot(log_position);
    if log_position <= needs.log.applied() {
        let log_position = log_position + 1;
        let sent = (needs.services).send_message(&NewestSnapshot { log_position });
        needs.faults.check(sent);
    }
}

fn resume_log(needs: &mut SnapshotsNeeds<'_>) {
    needs.log.set_held(false);
    if needs.control.state() != ModuleState::Snapshot {
        return;
    }
    // Nothing may be appended after a leader's final snapshot.
    let is_last = needs.election.leads() && needs.control.has(Activity::Termination);
    let state = if is_last {
        ModuleState::Terminating
    } else {
        ModuleState::Active
    };
    needs.control.enter(state, needs.counters);
}
