//! The state of a client command that waits for a blocking operation (`BlockingOp`), such as
//! resolving a hostname, binding a socket or mapping a log buffer (spec 04 §2.3).
//!
//! [`order`](super::order) decides which commands may be in progress at the same time. The
//! conductor continues its other work while they wait.

use taranis_runtime::io::{BlockingOp, Outcome, Ticket};

use super::{
    add_publication::{AddAgain, MapIpc, MapNetwork, OpenSend},
    add_subscription::{OpenDestination, OpenReceive},
    references::References,
    reply::Refusal,
};
use crate::{
    driver::conductor::{
        context::Context,
        endpoints::interfaces::ChooseInterface,
        names::resolve::{PendingChannel, Purpose, Resolve},
        storage::NewLog,
    },
    uri::{ChannelUri, LocalInterface, Resolved, UdpNames},
};

/// The client id and correlation id of a command.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CommandIds {
    pub(crate) client_id: i64,
    pub(crate) correlation_id: i64,
}

impl CommandIds {
    /// Tells the client that its command has succeeded.
    pub(crate) fn succeed(self, context: &mut Context) -> Progress {
        context.reply.success(self.correlation_id);
        Progress::Done
    }
}

/// The step at which a waiting command resumes.
#[derive(Debug)]
pub(crate) enum CommandStep {
    Resolve(Box<Resolve>),
    ChooseInterface(Box<ChooseInterface>),
    AddAgain(Box<AddAgain>),
    FindSource(Box<OpenSend>),
    OpenSend(Box<OpenSend>),
    MapIpc(Box<MapIpc>),
    MapNetwork(Box<MapNetwork>),
    OpenReceive(Box<OpenReceive>),
    OpenDestination(Box<OpenDestination>),
}

impl CommandStep {
    /// Returns whether the step waits for a socket to be bound.
    pub(super) fn binds(&self) -> bool {
        matches!(
            self,
            Self::FindSource(_)
                | Self::OpenSend(_)
                | Self::OpenReceive(_)
                | Self::OpenDestination(_)
        )
    }

    /// Returns whether the step waits for a hostname.
    pub(super) fn is_lookup(&self) -> bool {
        matches!(self, Self::Resolve(_))
    }

    /// Returns whether the following step may bind a socket.
    pub(super) fn may_bind_next(&self) -> bool {
        matches!(
            self,
            Self::Resolve(_) | Self::ChooseInterface(_) | Self::AddAgain(_)
        )
    }
}

/// The result of running one step of a command.
#[derive(Debug)]
pub(crate) enum Progress {
    /// The command is finished, and its response has been sent.
    Done,
    /// The command resumes when the blocking operation completes.
    Waits(CommandStep, BlockingOp),
    /// The command resumes when the log buffer has been mapped.
    Maps(CommandStep, NewLog),
    /// The command resumes when the publication with this id, whose log buffer is still being
    /// mapped, has been created or has failed.
    Follows(CommandStep, i64),
    /// The command continues at once with the resolution of a channel.
    Resolves(Box<PendingChannel>),
    /// The command continues at once with its resolved channel and the chosen interface.
    Resolved(Box<PendingChannel>, LocalInterface),
}

impl Progress {
    /// Lets a command continue as `purpose` says, once its UDP channel is resolved.
    pub(crate) fn resolve(uri: &ChannelUri, purpose: Purpose) -> Result<Self, Refusal> {
        Ok(Self::Resolves(Box::new(PendingChannel {
            purpose,
            names: UdpNames::of(uri)?,
            resolved: Resolved::default(),
        })))
    }
}

/// A client command in progress.
#[derive(Debug)]
pub(crate) struct PendingCommand {
    pub(crate) request: CommandIds,
    pub(crate) references: References,
    pub(crate) step: CommandStep,
    pub(crate) waiting: WaitReason,
    /// The time at which the command began to wait for this step.
    pub(crate) since_ns: i64,
}

/// The event that a command in progress waits for.
#[derive(Debug)]
pub(crate) enum WaitReason {
    /// The command waits for room in the queue of blocking operations, to submit this operation.
    Room(BlockingOp),
    /// The command waits for the result of the blocking operation with this id.
    Outcome(Ticket),
    /// The command waits until the publication with this id has been created or has failed.
    Promise(i64),
}

/// Converts a blocking operation's failure into an error. A result of the wrong kind is a bug in
/// the driver, and is reported like an OS error.
pub(crate) fn unexpected(what: &str, outcome: &Outcome) -> Refusal {
    match outcome {
        Outcome::Failed(failure) => Refusal::system(failure.errno, format!("{what}: {failure}")),
        other => Refusal::invalid(format!("{what}: unexpected outcome {other:?}")),
    }
}
