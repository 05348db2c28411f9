//! The control streams between a service container and its consensus module (08 §1.5–§1.7).

use std::collections::VecDeque;

use taranis_runtime::sbe::{Decode as _, Message};
use taranis_transport::{
    client::{Adding, Aeron, ImageHandlers, Publication, Refused, Subscription},
    log::Action,
};

use super::{
    clustered_service::Role, context::ServiceContext, error::ContainerError,
    failure::ServiceFailure, output::Source, queries::Queries, session::MOCKED_OFFER,
};
use crate::consensus::{
    checkpoint::{Checkpoint, CheckpointQuery},
    codecs::{
        ServiceControl, SessionMessageHeader,
        digest::{EndReads, ServiceDigest},
        query::Query,
        repair::{KeepSnapshot, NewestSnapshot},
        service::{CloseSession, JoinLog, ServiceAck, recording_of},
        snapshot::SnapshotMarker,
    },
    output::OutputSource,
    versions::{ServiceVersions, Supported},
};

/// The size of the encoding buffer. A [`ServiceAck`] is the longest fixed-length message to the
/// consensus module.
const MESSAGE_MAX: usize = 72;
/// The maximum length in bytes of a failure cause that is sent to the consensus module.
const CAUSE_MAX: usize = 1_000;

/// The control streams while they are being added.
#[derive(Debug)]
pub(crate) struct Connecting {
    control: Adding<Subscription>,
    module: Adding<Publication>,
}

impl Connecting {
    pub(super) fn new(aeron: &Aeron, context: &ServiceContext) -> Result<Self, ContainerError> {
        let channel = &context.control_channel;
        let control = aeron.async_add_subscription(
            channel,
            context.service_stream_id,
            ImageHandlers::default(),
        )?;
        let module = aeron.async_add_publication(channel, context.consensus_module_stream_id)?;
        Ok(Self {
            control: Adding::Pending(control),
            module: Adding::Pending(module),
        })
    }

    /// Returns both streams once the driver has added them, or else `self` to be polled again.
    pub(super) fn poll(
        mut self,
        service_id: i32,
    ) -> Result<Result<(ControlAdapter, ModuleProxy), Self>, ContainerError> {
        self.control = self.control.poll()?;
        self.module = self.module.poll()?;
        Ok(match (self.control, self.module) {
            (Adding::Added(control), Adding::Added(module)) => {
                let mut proxy = ModuleProxy::offline(service_id);
                proxy.publication = Some(module);
                Ok((ControlAdapter(control), proxy))
            }
            (control, module) => Err(Self { control, module }),
        })
    }
}

/// Sends messages to the consensus module.
#[derive(Debug)]
pub(crate) struct ModuleProxy {
    /// `None` in an offline replay, where every message counts as sent.
    publication: Option<Publication>,
    service_id: i32,
    next_ack_id: i64,
    /// The acks that the publication has not yet accepted, oldest first. No work that produces
    /// another ack starts while one is queued, so the queue holds at most the acks of one duty
    /// cycle.
    unsent: VecDeque<ServiceAck>,
    /// The checkpoints that the publication has not yet accepted. They go before the acks, and the log
    /// is not read while one is queued.
    checkpoints: VecDeque<Checkpoint>,
    /// The parts of a record of types that the publication has not yet accepted.
    types: VecDeque<Vec<u8>>,
    /// What follows the ack of the start, in the same message: the [`ServiceVersions`], or a
    /// [`ServiceFailure`].
    ack_trailer: Vec<u8>,
}

impl ModuleProxy {
    /// Creates a proxy without a consensus module.
    pub(super) const fn offline(service_id: i32) -> Self {
        Self {
            publication: None,
            service_id,
            next_ack_id: 0,
            unsent: VecDeque::new(),
            checkpoints: VecDeque::new(),
            types: VecDeque::new(),
            ack_trailer: Vec::new(),
        }
    }

    /// Sends a checkpoint, or queues it if the publication is full.
    pub(super) fn queue_checkpoint(&mut self, checkpoint: Checkpoint) {
        if !self.checkpoints.is_empty() || self.send(&checkpoint).is_err() {
            self.checkpoints.push_back(checkpoint);
        }
    }

    /// Queues the parts of a record of types, for the leader to append.
    pub(super) fn queue_types(&mut self, parts: Vec<Vec<u8>>) {
        self.types.extend(parts);
    }

    /// Queues an ack that the service has reached `log_position`.
    pub(super) fn ack(&mut self, log_position: i64, timestamp: i64, relevant_id: i64) {
        self.unsent.push_back(ServiceAck {
            log_position,
            timestamp,
            ack_id: self.next_ack_id,
            relevant_id,
            service_id: self.service_id,
        });
        self.next_ack_id = self.next_ack_id.saturating_add(1);
    }

    pub(super) fn has_unsent(&self) -> bool {
        !self.unsent.is_empty() || !self.checkpoints.is_empty() || !self.types.is_empty()
    }

    /// Sends as many queued checkpoints and acks as the publication accepts. Returns whether none is
    /// left.
    #[inline]
    pub(super) fn flush(&mut self) -> Result<bool, ContainerError> {
        if !self.has_unsent() {
            return Ok(true);
        }
        match self.send_queued() {
            Ok(()) => Ok(true),
            Err(refused) if refused.is_temporary() => Ok(false),
            Err(refused) => Err(ContainerError::Ack(refused)),
        }
    }

    fn send_queued(&mut self) -> Result<(), Refused> {
        while let Some(checkpoint) = self.checkpoints.front() {
            self.send(checkpoint)?;
            self.checkpoints.pop_front();
        }
        while let Some(part) = self.types.front() {
            self.offer(&[part])?;
            self.types.pop_front();
        }
        while let Some(ack) = self.unsent.front() {
            self.send_with(ack, &self.ack_trailer)?;
            self.unsent.pop_front();
            self.ack_trailer.clear();
        }
        Ok(())
    }

    /// Reports that the service has captured its state for a snapshot, so that the log may advance
    /// while the snapshot is written. If this message is lost, the log resumes only when the
    /// finished snapshot is acknowledged. Aeron's consensus modules ignore it.
    pub(super) fn send_snapshot_begun(&self, marker: &SnapshotMarker) {
        let _ = self.send(marker);
    }

    /// Sends the digests of the service's output and state. If this message is lost, members
    /// compare the next one.
    pub(super) fn send_digest(&self, digest: &ServiceDigest) {
        // It must not overtake the checkpoint that decides whether it counts.
        if self.checkpoints.is_empty() {
            let _ = self.send(digest);
        }
    }

    /// Reports why the service stops. If this message is lost, the cause appears only in the
    /// service's own error log.
    pub(super) fn send_failure(&self, cause: &str) {
        let message = self.failure(cause);
        if self.offer(&[&message]) == Err(Refused::AdminAction) {
            let _ = self.offer(&[&message]);
        }
    }

    /// Attaches the reason for a failed start to the next ack. The consensus module stops at that
    /// ack, and reads no later message.
    pub(super) fn explain_ack(&mut self, cause: &str) {
        self.ack_trailer = self.failure(cause);
    }

    /// Attaches the versions that the service supports to the next ack, which is that of its start.
    pub(super) fn declare(&mut self, supported: Supported, is_typed: bool, conversions: &[u8]) {
        let versions = ServiceVersions {
            service_id: self.service_id,
            lowest: supported.lowest,
            highest: supported.highest,
            packs: supported.packs,
            budgets: supported.budgets,
            is_typed,
            conversions,
        };
        self.ack_trailer = versions.to_vec();
    }

    fn failure(&self, cause: &str) -> Vec<u8> {
        let cause = cause.as_bytes();
        let failure = ServiceFailure {
            service_id: self.service_id,
            cause: cause.get(..CAUSE_MAX).unwrap_or(cause),
        };
        failure.to_vec()
    }

    /// Asks the consensus module to close a client session.
    pub(super) fn close_session(&self, cluster_session_id: i64) -> Result<i64, Refused> {
        self.send(&CloseSession { cluster_session_id })
    }

    /// Sends a timer request followed by the service's log position
    /// ([`service_position`](crate::consensus::codecs::service::service_position)). The consensus
    /// module needs that position to tell whether the timer has already fired.
    pub(super) fn send_at_position(
        &self,
        log_position: i64,
        request: &impl Message,
    ) -> Result<i64, Refused> {
        self.send_with(request, &log_position.to_le_bytes())
    }

    /// Sends a service's message, to be appended to the log.
    pub(super) fn send_message(
        &self,
        header: &SessionMessageHeader,
        message: &[u8],
    ) -> Result<i64, Refused> {
        self.offer(&[&header.encoded(), message])
    }

    pub(super) fn send(&self, message: &impl Message) -> Result<i64, Refused> {
        self.send_with(message, &[])
    }

    fn send_with(&self, message: &impl Message, behind: &[u8]) -> Result<i64, Refused> {
        let mut bytes = [0; MESSAGE_MAX];
        let length = message
            .encode(&mut bytes)
            .expect("acks, digests and requests have at most 72 bytes");
        self.offer(&[bytes.split_at(length).0, behind])
    }

    fn offer(&self, parts: &[&[u8]]) -> Result<i64, Refused> {
        let publication = self.publication.as_ref();
        publication.map_or(Ok(MOCKED_OFFER), |it| it.offer_parts(parts))
    }
}

impl Drop for ModuleProxy {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.send_failure("its thread panicked; the output of its process has the message");
        }
    }
}

/// A command from the consensus module to a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ControlCommand {
    Join(Join),
    Terminate(Termination),
    Ack { log_position: i64 },
    Checkpoint(CheckpointQuery),
    OutputSource(Source),
    NewestSnapshot(NewestSnapshot),
    KeepSnapshot(KeepSnapshot),
    EndReads,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Termination {
    pub(super) log_position: i64,
    pub(super) ack_required: bool,
}

/// A request to join a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Join {
    /// The log's recording, from which missed ranges can be replayed. A consensus module that
    /// provides it does not wait for the service to join.
    pub(super) recording_id: Option<i64>,
    pub(super) log_position: i64,
    pub(super) max_log_position: i64,
    pub(super) member_id: i32,
    pub(super) session_id: i32,
    pub(super) stream_id: i32,
    pub(super) is_startup: bool,
    pub(super) role: Role,
    pub(super) channel: String,
}

/// Receives commands from the consensus module.
#[derive(Debug)]
pub(crate) struct ControlAdapter(Subscription);

impl ControlAdapter {
    #[inline]
    pub(super) fn has_work(&mut self) -> bool {
        self.0.has_work()
    }

    /// Returns the fragment count and the next command, if any. It reads at most one message, so
    /// that each command is handled before the next is decoded. Queries go to `queries`.
    pub(super) fn poll(
        &mut self,
        queries: &mut Queries,
    ) -> Result<(usize, Option<ControlCommand>), ContainerError> {
        let mut command = Ok(None);
        let polled = self.0.controlled_poll(1, |message| {
            if let Ok(query) = Query::decode(message.payload) {
                queries.on_message(&query);
                return Action::Continue;
            }
            if EndReads::decode(message.payload).is_ok() {
                command = Ok(Some(ControlCommand::EndReads));
                return Action::Continue;
            }
            command = ServiceControl::decode(message.payload)
                .map_err(ContainerError::Control)
                .and_then(|control| to_command(&control, message.payload));
            Action::Continue
        });
        Ok((polled, command?))
    }
}

fn to_command(
    control: &ServiceControl<'_>,
    message: &[u8],
) -> Result<Option<ControlCommand>, ContainerError> {
    Ok(match control {
        ServiceControl::JoinLog(join) => Some(ControlCommand::Join(to_join(join, message)?)),
        ServiceControl::ServiceTerminationPosition(termination) => {
            Some(ControlCommand::Terminate(Termination {
                log_position: termination.log_position,
                ack_required: termination.ack_required,
            }))
        }
        ServiceControl::RequestServiceAck(request) => Some(ControlCommand::Ack {
            log_position: request.log_position,
        }),
        // Ignore responses to tools, and messages from a newer consensus module.
        ServiceControl::ClusterMembersResponse(_)
        | ServiceControl::ClusterMembersExtendedResponse(_) => None,
        ServiceControl::Unknown(_) => {
            let query = CheckpointQuery::decode(message).ok();
            let source = || OutputSource::decode(message).ok().map(Source::from);
            let newest = || NewestSnapshot::decode(message).ok();
            let kept = || KeepSnapshot::decode(message).ok();
            query
                .map(ControlCommand::Checkpoint)
                .or_else(|| source().map(ControlCommand::OutputSource))
                .or_else(|| newest().map(ControlCommand::NewestSnapshot))
                .or_else(|| kept().map(ControlCommand::KeepSnapshot))
        }
    })
}

fn to_join(join: &JoinLog<'_>, message: &[u8]) -> Result<Join, ContainerError> {
    Ok(Join {
        recording_id: recording_of(join, message),
        log_position: join.log_position,
        max_log_position: join.max_log_position,
        member_id: join.member_id,
        session_id: join.log_session_id,
        stream_id: join.log_stream_id,
        is_startup: join.is_startup,
        role: Role::from_code(join.role).ok_or(ContainerError::Role { code: join.role })?,
        channel: join.log_channel.to_owned(),
    })
}

/// Returns the id by which the ack of a join identifies the log: a hash of the log's channel. The
/// channel includes the session id and tags; a session id alone could be joined twice. Aeron's
/// consensus modules ignore the value, and Aeron's services send -1.
pub(crate) fn joined_log(channel: &str) -> i64 {
    let mix = |digest: i64, byte: u8| (digest ^ i64::from(byte)).wrapping_mul(0x100_0000_01b3);
    channel.bytes().fold(0x811c_9dc5, mix) & i64::MAX
}
