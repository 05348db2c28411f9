//! The component that starts a task for each of the election's longer effects, and runs them.

use super::{
    JoinLog, OpenLog, Prepare, Progress, Replay, Replicate, SubscribeLog, Task, TaskNeeds,
    TruncateLog,
};
use crate::{
    consensus::{
        protocol::{Effect, ExecutorInput, Ticket},
        quorum::Committed,
    },
    module::{
        component::{Component, Due},
        control::{Activity, Control},
        error::ModuleError,
        events::Event,
    },
};

/// The tasks in progress, each with the ticket under which the election awaits its outcome.
#[derive(Debug, Default)]
pub(crate) struct RunningTasks(Vec<(Ticket, Task)>);

impl Component for RunningTasks {
    type Needs<'a> = TaskNeeds<'a>;

    #[inline]
    fn due(&self, _: &TaskNeeds<'_>) -> Due {
        Due::busy_if(!self.0.is_empty())
    }

    fn poll(&mut self, needs: &mut TaskNeeds<'_>) -> Result<usize, ModuleError> {
        let mut outcomes = 0;
        self.0.retain_mut(|(ticket, task)| {
            let (outcome, stays) = match task.poll(needs) {
                Progress::Pending => return true,
                Progress::Intermediate(outcome) => (outcome, true),
                Progress::Done(outcome) => (outcome, false),
            };
            outcomes += 1;
            needs.outbox.submit(ExecutorInput::Done(*ticket, outcome));
            stays
        });
        self.show(needs.control);
        Ok(outcomes)
    }

    fn on_election(&mut self, _: i64, needs: &mut TaskNeeds<'_>) {
        self.0.clear();
        self.show(needs.control);
    }

    fn on_event(
        &mut self,
        event: &Event<'_>,
        needs: &mut TaskNeeds<'_>,
    ) -> Result<(), ModuleError> {
        match event {
            // The archive link notices the dropped handle and stops the replication.
            Event::Effect(Effect::StopReplication) => {
                self.0
                    .retain(|(_, task)| !matches!(task, Task::Replicate(_)));
            }
            Event::Effect(effect) => self.0.extend(begin(*effect, needs)),
            _ => return Ok(()),
        }
        self.show(needs.control);
        Ok(())
    }
}

impl RunningTasks {
    fn show(&self, control: &mut Control) {
        let is_replay = |(_, task): &(_, Task)| matches!(task, Task::Replay(_));
        control.set(Activity::Task, !self.0.is_empty());
        control.set(Activity::Replay, self.0.iter().any(is_replay));
    }
}

/// Creates the task for an effect, if a task carries it out.
fn begin(effect: Effect, needs: &mut TaskNeeds<'_>) -> Option<(Ticket, Task)> {
    Some(match effect {
        Effect::Prepare { ticket, .. } => (ticket, Task::Prepare(Prepare::new(needs))),
        Effect::TruncateLog { ticket, to } => {
            let member = needs.own.id;
            tracing::info!(
                member,
                to,
                "truncating the log; the rest will be copied from the leader"
            );
            (ticket, Task::Truncate(TruncateLog::new(to)))
        }
        Effect::OpenLog { ticket, position } => (ticket, Task::Open(OpenLog::new(position))),
        Effect::JoinAsLeader {
            ticket,
            leadership_term_id: term,
            position,
        } => {
            needs.counters.set_term(term);
            (ticket, Task::JoinLog(JoinLog::as_leader(term, position)))
        }
        // The range counts as committed: either the leader has reported it as such, or this member
        // is about to lead from it.
        Effect::Replay { ticket, from, to } => {
            let committed = Committed::from_leader(to, needs.recording.recorded());
            *needs.bound = committed.max(*needs.bound);
            (ticket, Task::Replay(Replay::new(from, to)))
        }
        Effect::Replicate {
            ticket,
            leader,
            recording_id,
            to,
        } => (
            ticket,
            Task::Replicate(Replicate::new(leader, recording_id, to)),
        ),
        Effect::SubscribeLog {
            ticket,
            source,
            log_session_id,
        } => (
            ticket,
            Task::Subscribe(SubscribeLog::new(source, log_session_id)),
        ),
        Effect::JoinLog {
            ticket,
            position,
            is_startup,
        } => (
            ticket,
            Task::JoinLog(JoinLog::as_follower(position, is_startup)),
        ),
        _ => return None,
    })
}
