//! Tasks, which carry out the election's effects that take more than one duty cycle. An effect is
//! an action that the election's state machine asks for, such as truncating or replaying the log.
//!
//! Each task is a small state machine that operates on the resources of [`TaskNeeds`] and is
//! polled once per duty cycle.

mod catchups;
mod join_log;
mod join_services;
mod open_log;
mod prepare;
mod record;
mod replay;
mod replicate;
mod running;
mod subscribe;
mod truncate;

use crate::{
    consensus::protocol::Outcome,
    module::{component::needs, error::ModuleError},
};

pub(crate) use catchups::Catchups;
pub(crate) use join_log::JoinLog;
pub(crate) use open_log::OpenLog;
pub(crate) use prepare::Prepare;
pub(crate) use replay::Replay;
pub(crate) use replicate::Replicate;
pub(crate) use running::RunningTasks;
pub(crate) use subscribe::SubscribeLog;
pub(crate) use truncate::TruncateLog;

needs! {
    struct TaskNeeds;
    mut: archive, services, recording, leader_log, log, replays, control, bound, store, faults,
        outbox;
    ref: aeron, context, own, members, login, now, counters;
}

impl TaskNeeds<'_> {
    /// Returns whether the archive may be asked to record the log. A kill must not leave a first
    /// recording that no file accounts for.
    fn may_record(&mut self) -> bool {
        self.recording.id().is_some() || self.store.announce_log()
    }
}

/// The result of polling a task.
#[derive(Debug)]
pub(crate) enum Progress {
    /// The task is still running.
    Pending,
    /// The task has an intermediate outcome and is still running.
    Intermediate(Outcome),
    /// The task has finished or failed.
    Done(Outcome),
}

/// An action in progress that the election has asked for.
#[derive(Debug)]
pub(crate) enum Task {
    Prepare(Prepare),
    Truncate(TruncateLog),
    Open(OpenLog),
    Replay(Replay),
    Replicate(Replicate),
    Subscribe(SubscribeLog),
    JoinLog(JoinLog),
}

impl Task {
    /// Advances the task. An error is reported and ends the task with `Outcome::Failed`, and the
    /// election decides what follows.
    pub(crate) fn poll(&mut self, needs: &mut TaskNeeds<'_>) -> Progress {
        let progress = match self {
            Self::Prepare(task) => task.poll(needs),
            Self::Truncate(task) => task.poll(needs),
            Self::Open(task) => task.poll(needs),
            Self::Replay(task) => task.poll(needs),
            Self::Replicate(task) => task.poll(needs),
            Self::Subscribe(task) => task.poll(needs),
            Self::JoinLog(task) => task.poll(needs),
        };
        progress.unwrap_or_else(|error| {
            needs.faults.report(error);
            Progress::Done(Outcome::Failed)
        })
    }
}

type Polled = Result<Progress, ModuleError>;
