//! The trait that an application implements to run as a replicated state machine (08 §5.1).

use std::error::Error;

use super::{
    cluster::Cluster,
    session::ClientSession,
    snapshot::{Snapshot, SnapshotReader, SnapshotWriter},
};
use crate::codecs::{CloseReason, log::NewLeadershipTermEvent};

/// Why a callback could not do its work. It stops the node: skipping a message would let its state diverge silently.
/// A callback that has changed nothing can return a [`Rejection`](super::Rejection) instead.
pub type ServiceError = Box<dyn Error + Send + Sync>;

/// A deterministic state machine that every member of a cluster feeds with the same log.
///
/// Its state may depend on nothing but the callbacks' arguments and what [`Cluster`] says of the log: no clock, no random
/// numbers, no iteration over randomly hashed maps. A message is delivered once it is committed.
///
/// # Threading
/// All callbacks come from the container's thread. They may idle ([`Cluster::idle`]), nothing else may wait. One that takes long
/// holds up whoever shares that thread; the log names it, its node's signs of life go on ([`taranis_runtime::heartbeat`]), and an end
/// waits for it for five seconds, and for `on_terminate` for sixty.
///
/// # Errors
/// An error stops the node if the callback may have left the replicated state incomplete; each
/// callback says whether it does. An error that comes of [`Cluster::idle`] saying that the node is
/// stopping is not counted as one, so `?` is the right thing to do with it.
///
/// # Panics
/// A panic in any callback stops the node. If it happens while a snapshot is taken, or in
/// [`Self::digest`], the node leaves that work out when it replays the log after its restart.
pub trait ClusteredService: Send {
    /// Once, before anything else. Sending is not allowed here; asking for counters is.
    ///
    /// # Errors
    /// The container does not start, and the consensus module is told.
    fn on_start(&mut self, _cluster: &mut Cluster<'_>) -> Result<(), ServiceError> {
        Ok(())
    }

    /// A client's session was opened; it comes before the session's first message. `timestamp` is the cluster's time.
    ///
    /// # Errors
    /// The node stops, unless the error is a [`Rejection`](super::Rejection).
    fn on_session_open(
        &mut self,
        _cluster: &mut Cluster<'_>,
        _session: ClientSession,
        _timestamp: i64,
    ) -> Result<(), ServiceError> {
        Ok(())
    }

    /// A client's session was closed: nothing can be sent to it any more.
    ///
    /// # Errors
    /// The node stops, unless the error is a [`Rejection`](super::Rejection).
    fn on_session_close(
        &mut self,
        _cluster: &mut Cluster<'_>,
        _session: ClientSession,
        _timestamp: i64,
        _reason: CloseReason,
    ) -> Result<(), ServiceError> {
        Ok(())
    }

    /// A message of a client, or of a service of the cluster, which has no session.
    ///
    /// # Errors
    /// The node stops, unless the error is a [`Rejection`](super::Rejection).
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError>;

    /// A timer has fired ([`Cluster::schedule_timer`]), at the same place of the log on all members. `timestamp` is the cluster's time, which is the deadline or
    /// later. Where several services schedule timers, each is told of all.
    ///
    /// One that a callback has moved or cancelled when its time had come may still fire once: `timestamp` is before the deadline that it was moved to.
    ///
    /// # Errors
    /// The node stops, unless the error is a [`Rejection`](super::Rejection).
    fn on_timer_event(
        &mut self,
        _cluster: &mut Cluster<'_>,
        _correlation_id: i64,
        _timestamp: i64,
    ) -> Result<(), ServiceError> {
        Ok(())
    }

    /// The cluster takes a snapshot here: the state of all that has come so far. A service that hands it over must be able to load it, too. Sending is possible, and
    /// wrong: it is not done again by a node that starts from the snapshot.
    ///
    /// # Errors
    /// There will be no such snapshot; the cluster goes on.
    fn on_take_snapshot(&mut self, _cluster: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        Ok(Snapshot::NotSupported)
    }

    /// The rest of a snapshot that is taken [`Snapshot::AtOnce`]: writes all of the state.
    ///
    /// # Errors
    /// As [`Self::on_take_snapshot`].
    fn write_snapshot(
        &mut self,
        _cluster: &mut Cluster<'_>,
        _snapshot: &mut SnapshotWriter<'_>,
    ) -> Result<(), ServiceError> {
        Err("this service writes no snapshots".into())
    }

    /// The cluster starts from a snapshot: reads the state back, as it was written. It comes once, after [`Self::on_start`], and [`Cluster::log_position`] is that
    /// of the snapshot. Sending is not allowed here.
    ///
    /// # Errors
    /// The container does not start, and the consensus module is told.
    fn on_load_snapshot(
        &mut self,
        _cluster: &mut Cluster<'_>,
        _snapshot: &mut SnapshotReader<'_>,
    ) -> Result<(), ServiceError> {
        Err("this service loads no snapshots, and the cluster starts from one".into())
    }

    /// This member's role changed. It comes between messages, but not at the same place of the log on all members. Sending
    /// is not allowed here.
    ///
    /// # Errors
    /// The error is recorded and the node goes on, because the replicated state must not depend on
    /// this callback.
    fn on_role_change(
        &mut self,
        _cluster: &mut Cluster<'_>,
        _role: Role,
    ) -> Result<(), ServiceError> {
        Ok(())
    }

    /// A leader began its term.
    ///
    /// # Errors
    /// The node stops, unless the error is a [`Rejection`](super::Rejection).
    fn on_new_leadership_term_event(
        &mut self,
        _cluster: &mut Cluster<'_>,
        _event: &NewLeadershipTermEvent,
    ) -> Result<(), ServiceError> {
        Ok(())
    }

    /// A digest of the state, where the service keeps one up to date: members compare it about once a second of the log's time, and who differs from a majority is
    /// named. What it sends is compared without it. It must depend on the state alone, and be quick.
    fn digest(&self) -> Option<u64> {
        None
    }

    /// The container ends, at the position the consensus module named or because its node stops. Not after a callback that
    /// failed. Sending is not allowed here, and idling is refused when the node stops.
    ///
    /// # Errors
    /// Are recorded.
    fn on_terminate(&mut self, _cluster: &mut Cluster<'_>) -> Result<(), ServiceError> {
        Ok(())
    }
}

/// What a member is in its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// It follows a leader; what it sends to clients goes nowhere.
    Follower,
    /// It stands for election.
    Candidate,
    /// It leads: its answers reach the clients.
    Leader,
}

impl Role {
    /// Of a `JoinLog`'s code (08 §1.6).
    pub(super) fn from_code(code: i32) -> Option<Self> {
        match code {
            0 => Some(Self::Follower),
            1 => Some(Self::Candidate),
            2 => Some(Self::Leader),
            _ => None,
        }
    }
}
