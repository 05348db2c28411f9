//! The state machine of one replication, driven by the source archive's responses and the local
//! recorder's progress (07 §8.2).

use taranis_runtime::clock::Now;
use taranis_transport::client::{Aeron, Subscription};

use super::{
    order::ReplicationOrder,
    source::Source,
    steps::{Connected, ReplicationStep},
};
use crate::{
    catalog::{Mark, Recording},
    client::{ArchiveError, Connect},
    error::{ErrorCode, Refusal},
};

/// The state machine of one replication. It never blocks, and each step has a timeout.
#[derive(Debug)]
pub(crate) struct ReplicationSession {
    /// The replication id. The response carries it, and later signals and errors use it as their
    /// correlation id.
    pub(crate) id: i64,
    /// The id of the control session that requested the replication.
    pub(crate) control_session_id: i64,
    pub(crate) order: ReplicationOrder,
    state: State,
    /// The time at which the current state was entered or its request was sent.
    since_ns: i64,
    is_aborted: bool,
}

#[derive(Debug)]
enum State {
    Connecting(Box<Connect>),
    Connected(Box<Connected>),
    Done,
}

/// The parameters of the copy, which are known once the source has described its recording.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CopyParams {
    pub(crate) dst_recording_id: i64,
    /// The position at which the replay starts.
    pub(crate) position: i64,
    /// The stop position of the source recording, or `None` if it was active.
    pub(crate) src_stop: Option<i64>,
    pub(crate) session_id: i32,
    pub(crate) stream_id: i32,
}

/// The current state of the local recording that a replication feeds, provided by the conductor.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LocalRecording<'a> {
    /// The recording subscription, once the driver has added it.
    pub(crate) subscription: Option<&'a Subscription>,
    /// Whether the subscription has been stopped or removed.
    pub(crate) is_gone: bool,
    pub(crate) image: Option<ImageProgress>,
    /// The position at which the copy has proved to be in sync without being extended.
    pub(crate) synced_at: Option<i64>,
    /// Whether the catalog write that the replication waits for ([`ReplicationSession::mark`]) has
    /// completed, and the end of the copy has been read.
    pub(crate) is_prepared: bool,
}

/// The state of the image that a replication records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ImageProgress {
    pub(crate) session_id: i32,
    pub(crate) position: i64,
    /// Whether the image has closed or reached the end of the stream.
    pub(crate) is_over: bool,
    pub(crate) is_closed: bool,
    pub(crate) term_length: i32,
    /// The number of transports that are currently active.
    pub(crate) transports: i32,
}

/// The result of one duty cycle of a replication.
#[derive(Debug)]
pub(crate) enum Replicating {
    Worked(usize),
    /// The source has described its recording. The conductor must prepare the destination and then
    /// call [`ReplicationSession::destination_prepared`].
    Found(Box<Recording>),
    /// The destination's catalog entry has been written, as durably as the sync level requires.
    DestinationPrepared(CopyParams),
    /// The conductor must extend the destination from this channel and then call
    /// [`ReplicationSession::extended`].
    Extend {
        copying: CopyParams,
        channel: String,
    },
    /// The live stream now feeds the recording. The replication ends, and the recording continues.
    Merged {
        position: i64,
    },
    /// The replication has ended. `synced` is its position if it caught up with a stopped source.
    Ended {
        synced: Option<i64>,
    },
}

/// Creates a generic error in the format of Aeron's exception messages.
pub(super) fn failure(problem: impl std::fmt::Display) -> Refusal {
    Refusal::generic(format!("ERROR - {problem}"))
}

fn connection_failure(error: &ArchiveError) -> Refusal {
    let words = match error {
        ArchiveError::Challenged => {
            "Replication does not support challenge/response authentication".to_owned()
        }
        other => other.to_string(),
    };
    let words = format!("Replication connection failed=ERROR - {words}");
    Refusal::new(ErrorCode::ReplicationConnectionFailure, words)
}

impl ReplicationSession {
    pub(crate) fn new(
        id: i64,
        control_session_id: i64,
        order: ReplicationOrder,
        connect: Connect,
        now: Now,
    ) -> Self {
        Self {
            id,
            control_session_id,
            order,
            state: State::Connecting(Box::new(connect)),
            since_ns: now.mono_ns,
            is_aborted: false,
        }
    }

    /// Makes the replication end in its next duty cycle.
    pub(crate) fn abort(&mut self) {
        self.is_aborted = true;
    }

    pub(crate) fn is_aborted(&self) -> bool {
        self.is_aborted
    }

    /// Returns the id of the local recording subscription, once it has been requested.
    pub(crate) fn subscription_id(&self) -> Option<i64> {
        self.connected()?.subscription_id
    }

    /// Returns the id of the destination recording, whether it was requested or newly created.
    pub(crate) fn dst_recording_id(&self) -> Option<i64> {
        self.connected()
            .and_then(|it| it.copying)
            .map(|copying| copying.dst_recording_id)
            .or(self.order.dst_recording_id)
    }

    /// Returns the catalog write that must complete before the replication's next step.
    pub(crate) fn mark(&self) -> Option<Mark> {
        match self.connected()?.step {
            ReplicationStep::DestinationPrepared(known) => Some(known),
            _ => None,
        }
    }

    /// Notifies the replication that its destination is in the in-memory catalog.
    pub(crate) fn destination_prepared(&mut self, copying: CopyParams, known: Mark, now: Now) {
        self.enter(
            ReplicationStep::DestinationPrepared(known),
            copying,
            None,
            now,
        );
    }

    /// Notifies the replication that the subscription `to` now records into the destination.
    pub(crate) fn extended(&mut self, copying: CopyParams, to: i64, now: Now) {
        self.enter(ReplicationStep::Replaying, copying, Some(to), now);
    }

    /// Runs one duty cycle.
    pub(crate) fn turn(
        &mut self,
        aeron: &Aeron,
        now: Now,
        local: LocalRecording<'_>,
    ) -> Result<Replicating, Refusal> {
        if self.is_aborted {
            return Ok(Replicating::Ended { synced: None });
        }
        if local.synced_at.is_some() || self.subscription_id().is_some() && local.is_gone {
            let synced = local.synced_at.or_else(|| self.synced(local.image));
            return Ok(Replicating::Ended { synced });
        }
        let turned = match &mut self.state {
            State::Connecting(connect) => match connect.poll(aeron, now) {
                Ok(None) => Replicating::Worked(0),
                Ok(Some(session)) => {
                    let source = Source::new(session, now.mono_ns);
                    self.state = State::Connected(Box::new(Connected::new(source)));
                    Replicating::Worked(1)
                }
                Err(error) => return Err(connection_failure(&error)),
            },
            State::Connected(connected) => {
                let is_late = now.mono_ns >= self.since_ns.saturating_add(self.order.timeout_ns);
                let turned = connected.turn(&self.order, local, is_late)?;
                if matches!(turned, Replicating::Worked(_)) {
                    connected.listen(now.mono_ns)?;
                }
                turned
            }
            State::Done => Replicating::Ended { synced: None },
        };
        if matches!(turned, Replicating::Worked(1..)) {
            self.since_ns = now.mono_ns;
        }
        Ok(turned)
    }

    /// Closes the session with the source archive, and stops its replay unless `is_finished`.
    pub(crate) fn close(&mut self, is_finished: bool) {
        let state = std::mem::replace(&mut self.state, State::Done);
        if let State::Connected(connected) = state {
            let unfinished = connected.replay_id.filter(|_| !is_finished);
            connected.source.close(unfinished);
        }
    }

    fn connected(&self) -> Option<&Connected> {
        match &self.state {
            State::Connected(connected) => Some(connected),
            State::Connecting(_) | State::Done => None,
        }
    }

    fn enter(&mut self, step: ReplicationStep, copying: CopyParams, to: Option<i64>, now: Now) {
        if let State::Connected(connected) = &mut self.state {
            connected.enter(step);
            (connected.copying, connected.subscription_id) = (Some(copying), to);
            self.since_ns = now.mono_ns;
        }
    }

    /// Returns the recorded position if the copy has caught up with a stopped source.
    fn synced(&self, image: Option<ImageProgress>) -> Option<i64> {
        self.connected()?.copying?.synced(image?)
    }
}

impl CopyParams {
    pub(super) fn synced(&self, image: ImageProgress) -> Option<i64> {
        let stop = self.src_stop?;
        (image.position >= stop).then_some(image.position)
    }
}
