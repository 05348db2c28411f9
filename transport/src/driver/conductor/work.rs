//! The state of a client command that waits for a blocking operation (`BlockingOp`), such as resolving a
//! hostname, binding a socket or mapping a log buffer (spec 04 §2.3).
//!
//! [`order`](super::order) decides which commands may be in progress at the same time. The
//! conductor continues its other work while they wait.

use taranis_runtime::io::{BlockingOp, Outcome, Ticket};

use super::{
    add_publication::{AddAgain, MapIpc, MapNetwork, OpenSend},
    add_subscription::OpenReceive,
    core::Core,
    destinations::OpenDestination,
    interfaces::ChooseInterface,
    reply::Refusal,
    resolve::Resolve,
    storage::NewLog,
};

/// Who asked: client and correlation id.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Asked {
    pub(crate) client_id: i64,
    pub(crate) correlation_id: i64,
}

impl Asked {
    pub(crate) fn ids(self) -> (i64, i64) {
        (self.client_id, self.correlation_id)
    }
}

/// How far a command is.
#[derive(Debug)]
pub(crate) enum Step {
    Resolve(Box<Resolve>),
    ChooseInterface(Box<ChooseInterface>),
    AddAgain(Box<AddAgain>),
    OpenSend(Box<OpenSend>),
    MapIpc(Box<MapIpc>),
    MapNetwork(Box<MapNetwork>),
    OpenReceive(Box<OpenReceive>),
    OpenDestination(Box<OpenDestination>),
}

impl Step {
    /// Whether it waits for a socket.
    pub(super) fn binds(&self) -> bool {
        matches!(
            self,
            Self::OpenSend(_) | Self::OpenReceive(_) | Self::OpenDestination(_)
        )
    }

    /// Whether its next step may be to ask for one.
    pub(super) fn may_bind_next(&self) -> bool {
        matches!(
            self,
            Self::Resolve(_) | Self::ChooseInterface(_) | Self::AddAgain(_)
        )
    }
}

/// What became of a step.
#[derive(Debug)]
pub(crate) enum Progress {
    /// The command was answered.
    Done,
    /// It goes on when the chore is done.
    Waits(Step, BlockingOp),
    /// It goes on when the log buffer is there.
    Maps(Step, NewLog),
    /// It goes on when the publication that is promised under that id is there, or refused.
    Follows(Step, i64),
}

/// A command under way.
#[derive(Debug)]
pub(crate) struct Work {
    pub(crate) asked: Asked,
    pub(crate) step: Step,
    pub(crate) waiting: Waiting,
    /// When it began to wait for this step.
    pub(crate) since_ns: i64,
}

/// What it waits for.
#[derive(Debug)]
pub(crate) enum Waiting {
    /// Room among the chores.
    Room(BlockingOp),
    /// The outcome of a chore.
    Outcome(Ticket),
    /// The end of a promise.
    Promise(i64),
}

impl Core {
    /// Goes on with a command whose chore is done.
    pub(super) fn advance(
        &mut self,
        asked: Asked,
        step: Step,
        outcome: Outcome,
    ) -> Result<Progress, Refusal> {
        let ends_promise = matches!(step, Step::MapIpc(_) | Step::MapNetwork(_));
        let progress = match step {
            Step::AddAgain(step) => self.add_again(asked, *step),
            Step::Resolve(step) => self.on_resolved(asked, *step, &outcome),
            Step::ChooseInterface(step) => self.on_interfaces(asked, *step, &outcome),
            Step::OpenSend(step) => self.on_send_socket(asked, *step, outcome),
            Step::MapIpc(step) => self.on_ipc_log(asked, *step, outcome),
            Step::MapNetwork(step) => self.on_network_log(asked, *step, outcome),
            Step::OpenReceive(step) => self.on_receive_socket(asked, *step, outcome),
            Step::OpenDestination(step) => self.on_destination_socket(asked, *step, outcome),
        };
        if ends_promise {
            self.end_promise(asked.correlation_id);
        }
        progress
    }
}

/// The outcome of a chore that does not fit what was asked: a fault of ours, answered like one of the system's.
pub(super) fn unexpected(what: &str, outcome: &Outcome) -> Refusal {
    match outcome {
        Outcome::Failed(failure) => Refusal::system(failure.errno, format!("{what}: {failure}")),
        other => Refusal::invalid(format!("{what}: unexpected outcome {other:?}")),
    }
}
