//! The component that takes this member's snapshots, one at a time, and pauses the log for them
//! (09 §10.2).

use super::taking::{PendingSnapshot, SnapshotProgress};
use crate::{
    consensus::{
        codecs::repair::{NewestSnapshot, NewestSnapshotQuery},
        election::To,
    },
    module::{
        commands::outcome::OrderOutcome,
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
}

impl Component for Snapshots {
    type Needs<'a> = SnapshotsNeeds<'a>;

    #[inline]
    fn due(&self, _: &SnapshotsNeeds<'_>) -> Due {
        Due::busy_if(self.taking.is_some())
    }

    /// The log resumes as soon as the snapshot no longer needs the consensus module's state to stay
    /// unchanged. During a log replay it stays paused, because the election step after the replay
    /// would abandon an unfinished snapshot.
    fn poll(&mut self, needs: &mut SnapshotsNeeds<'_>) -> Result<usize, ModuleError> {
        let Some(taking) = &mut self.taking else {
            return Ok(0);
        };
        let log_position = taking.log_position();
        let is_replay = needs.control.has(Activity::Replay);
        let outcome = match taking.poll(needs, is_replay) {
            Ok(SnapshotProgress::InProgress { holds }) => {
                let is_last = needs.control.has(Activity::Termination);
                let may_go_on = !holds && !is_last && !is_replay && self.next.is_none();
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
                OrderOutcome::Done
            }
            Err(error) => {
                self.give_up_acks(needs);
                let is_left_out = matches!(error, ModuleError::SnapshotFailed { .. })
                    && log_position < self.superseded_before;
                if !is_left_out {
                    needs.faults.report(error);
                }
                OrderOutcome::Failed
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

    /// A snapshot in progress is abandoned. It is retaken if the member reads the snapshot action
    /// from the log again.
    fn on_election(&mut self, _: i64, needs: &mut SnapshotsNeeds<'_>) {
        self.give_up_acks(needs);
        self.end(needs.control);
        if let Some(next) = self.next.take() {
            needs.services.give_up_snapshot(next.log_position);
        }
        resume_log(needs);
    }

    fn on_event(
        &mut self,
        event: &Event,
        needs: &mut SnapshotsNeeds<'_>,
    ) -> Result<(), ModuleError> {
        match *event {
            Event::TakeSnapshot(at) => {
                let is_catching_up = !needs.election.is_closed() && needs.context.rules.ours();
                if is_catching_up && at.log_position > self.superseded_before {
                    let member_id = needs.own.id;
                    needs
                        .outbox
                        .send(To::All, &NewestSnapshotQuery { member_id });
                }
                self.begin(at, needs);
            }
            Event::NewestSnapshotQuery { member_id } => {
                if let Some(newest) = needs.recording_log.snapshot() {
                    let log_position = newest.log_position;
                    needs
                        .outbox
                        .send(To::Member(member_id), &NewestSnapshot { log_position });
                }
            }
            // Aeron's container takes every snapshot.
            Event::NewestSnapshot { log_position }
                if log_position > self.superseded_before && needs.services.read_from_archive() =>
            {
                let is_sent = needs
                    .services
                    .send_message(&NewestSnapshot { log_position })?;
                if is_sent {
                    self.superseded_before = log_position;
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
        if let Some(taking) = self.taking.take_if(|taking| taking.is_late()) {
            // The previous snapshot is still waiting for a late service. Abandon it rather than
            // wait for services at two positions.
            let given_up = taking.given_up(needs);
            needs.services.give_up_snapshot(taking.log_position());
            needs.faults.report(given_up);
        }
        match self.taking {
            Some(_) => self.next = Some(at),
            None => self.taking = Some(Box::new(PendingSnapshot::new(at, needs.now.mono_ns))),
        }
    }

    fn end(&mut self, control: &mut Control) {
        self.taking = None;
        control.set(Activity::Snapshot, false);
    }

    /// Marks the current snapshot's acks as abandoned, since services may still send them.
    fn give_up_acks(&self, needs: &mut SnapshotsNeeds<'_>) {
        if let Some(taking) = self.taking.as_ref().filter(|taking| taking.awaits_acks()) {
            needs.services.give_up_snapshot(taking.log_position());
        }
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
