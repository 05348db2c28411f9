//! The trait that an application implements to run as a replicated state machine (08 §5.1).

use std::{error::Error, ops::RangeInclusive, time::Duration};

use taranis_runtime::clock::Now;

use super::{
    cluster::Cluster,
    queries::api::{Query, QueryError},
    session::ClientSession,
    snapshot::{Snapshot, SnapshotReader, SnapshotWriter},
    typed::ServiceTypes,
};
use crate::consensus::codecs::{CloseReason, log::NewLeadershipTermEvent};

/// The error type of a service's callbacks.
///
/// An error from a callback for a log event stops the node, because skipping the event would let
/// its state diverge silently. A callback that has changed nothing can return a
/// [`Rejection`](super::Rejection) instead.
pub type ServiceError = Box<dyn Error + Send + Sync>;

/// A deterministic state machine to which every member of a cluster applies the same log.
///
/// Log events are delivered only after they are committed. The service's state may depend only on
/// the callbacks' arguments and on the values that [`Cluster`] derives from the log. It must not
/// depend on a local clock, on random numbers, or on the iteration order of a randomly seeded hash
/// map.
///
/// # Threading
/// All callbacks run on the container's thread. A callback must not block; to wait, it calls
/// [`Cluster::idle`] in a loop. A slow callback stalls the other agents on that thread. The stall
/// is logged, and the node's heartbeats continue. Shutdown waits
/// up to five seconds for a running callback, and up to sixty for `on_terminate`.
///
/// # Errors
/// An error stops the node if the callback may have left the replicated state incomplete; each
/// callback documents whether it does. The error that [`Cluster::idle`] returns when the node is
/// stopping is not counted as a failure, so propagate it with `?`.
///
/// # Panics
/// A panic in [`Self::on_query`], [`Self::may_consume`] or [`Self::digest`] is counted as an error,
/// and the node continues: the query fails, the consumer is denied, or this process calls `digest`
/// no more. These callbacks must therefore not change the replicated state through interior
/// mutability, or poison a lock that other callbacks need.
///
/// A panic in any other callback stops the node. If it happens while a snapshot is taken, the
/// service fails that snapshot and all earlier ones when it replays the log after its restart.
///
/// All of this needs unwinding. In a build with `panic = "abort"`, every panic ends the process, so
/// a query that panics stops each member that a client asks.
pub trait ClusteredService: Send {
    /// Called once, before any other callback. The service may add counters here, but must not send
    /// messages or schedule timers.
    ///
    /// # Errors
    /// An error prevents the container from starting, and is reported to the consensus module.
    fn on_start(&mut self, _cluster: &mut Cluster<'_>) -> Result<(), ServiceError> {
        Ok(())
    }

    /// Called when a client session has opened, before the session's first message. `timestamp` is
    /// the cluster time.
    ///
    /// # Errors
    /// An error stops the node, unless it is a [`Rejection`](super::Rejection).
    fn on_session_open(
        &mut self,
        _cluster: &mut Cluster<'_>,
        _session: ClientSession,
        _timestamp: i64,
    ) -> Result<(), ServiceError> {
        Ok(())
    }

    /// Called when a client session has closed. Nothing more can be sent to the session.
    ///
    /// # Errors
    /// An error stops the node, unless it is a [`Rejection`](super::Rejection).
    fn on_session_close(
        &mut self,
        _cluster: &mut Cluster<'_>,
        _session: ClientSession,
        _timestamp: i64,
        _reason: CloseReason,
    ) -> Result<(), ServiceError> {
        Ok(())
    }

    /// Called for each committed message. `session` is the client that sent it, or `None` if a
    /// service sent it with `Cluster::offer`. `timestamp` is the cluster time.
    ///
    /// # Errors
    /// An error stops the node, unless it is a [`Rejection`](super::Rejection).
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError>;

    /// Answers a client's query from the current state, by writing to the empty buffer `answer`.
    ///
    /// A query is not in the log. Only the member that the client has asked runs it, between two
    /// events, and possibly more than once. It must not change the replicated state. Answers are
    /// not part of the output that members compare.
    ///
    /// # Errors
    /// The error is sent to the client, and has no other effect.
    fn on_query(&self, _query: &Query<'_>, _answer: &mut Vec<u8>) -> Result<(), QueryError> {
        Err(QueryError::Unsupported)
    }

    /// Called when a timer ([`Cluster::schedule_timer`]) expires, at the same log position on all
    /// members.
    ///
    /// `timestamp` is the cluster time, which is at or after the deadline. If the cluster has
    /// several services, each receives the timer events of all of them.
    ///
    /// A timer that was already due when it was rescheduled or cancelled may still fire once. For a
    /// rescheduled timer, `timestamp` is then earlier than the new deadline.
    ///
    /// # Errors
    /// An error stops the node, unless it is a [`Rejection`](super::Rejection).
    fn on_timer_event(
        &mut self,
        _cluster: &mut Cluster<'_>,
        _correlation_id: i64,
        _timestamp: i64,
    ) -> Result<(), ServiceError> {
        Ok(())
    }

    /// Called when the cluster takes a snapshot at the current log position. Returns how the
    /// service provides its state, which must reflect every event so far.
    ///
    /// A service that provides snapshots must also implement `on_load_snapshot`. Do not send
    /// messages or schedule timers here. The calls succeed, but a node that starts from the
    /// snapshot does not repeat them.
    ///
    /// # Errors
    /// An error fails this snapshot. The cluster continues without it.
    fn on_take_snapshot(&mut self, _cluster: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        Ok(Snapshot::NotSupported)
    }

    /// Writes the service's entire state. Called after `on_take_snapshot` has returned
    /// [`Snapshot::AtOnce`], before any further log event.
    ///
    /// # Errors
    /// An error has the same effect as in [`Self::on_take_snapshot`].
    fn write_snapshot(
        &mut self,
        _cluster: &mut Cluster<'_>,
        _snapshot: &mut SnapshotWriter<'_>,
    ) -> Result<(), ServiceError> {
        Err("this service does not implement write_snapshot".into())
    }

    /// Restores the service's state when the node starts from a snapshot. The pieces are read in
    /// the order in which they were written.
    ///
    /// Called at most once, after [`Self::on_start`]. [`Cluster::log_position`] is the snapshot's
    /// position, and [`Cluster::version`] is the version that wrote it. The service must not send
    /// messages or schedule timers here.
    ///
    /// # Errors
    /// An error prevents the container from starting, and is reported to the consensus module.
    fn on_load_snapshot(
        &mut self,
        _cluster: &mut Cluster<'_>,
        _snapshot: &mut SnapshotReader<'_>,
    ) -> Result<(), ServiceError> {
        Err("cannot start from a snapshot: this service does not implement on_load_snapshot".into())
    }

    /// Called when this member's role has changed. The call comes between log events, but not at
    /// the same log position on all members. The service must not send messages or schedule timers
    /// here.
    ///
    /// # Errors
    /// The error is recorded and the node continues, because the replicated state must not depend
    /// on this callback.
    fn on_role_change(
        &mut self,
        _cluster: &mut Cluster<'_>,
        _role: Role,
    ) -> Result<(), ServiceError> {
        Ok(())
    }

    /// Called when a new leadership term begins in the log.
    ///
    /// # Errors
    /// An error stops the node, unless it is a [`Rejection`](super::Rejection).
    fn on_new_leadership_term_event(
        &mut self,
        _cluster: &mut Cluster<'_>,
        _event: &NewLeadershipTermEvent,
    ) -> Result<(), ServiceError> {
        Ok(())
    }

    /// Does work that is no part of the replicated state, such as polling a gateway, as Aeron's
    /// `doBackgroundWork` does. Returns the time after which it is to be called again, or `None` for never.
    ///
    /// The first call follows the start of the service. The calls come between events, at other log
    /// positions on each member, and not in an offline replay. They must neither block nor change the
    /// replicated state. With [`Duration::ZERO`], the thread never sleeps.
    fn do_background_work(&mut self, _now: Now) -> Option<Duration> {
        None
    }

    /// Returns whether a client with this principal may consume the [output stream](Cluster::publish).
    /// It is called several times per second for each consumer, on that consumer's member.
    fn may_consume(&self, _encoded_principal: &[u8]) -> bool {
        true
    }

    /// Returns a digest of the replicated state, if the service maintains one.
    ///
    /// Members compare digests about once per second of cluster time, and report a member that
    /// differs from the majority. They also keep them, and compare every later replay of the log with
    /// them. The result must depend only on the log, and the call must be fast. Without a digest, the
    /// service's output stands for its state: a member whose output differs does not serve.
    ///
    /// The output includes the responses of followers, which are never transmitted. A service that
    /// responds only while it leads does not count as diverged.
    fn digest(&self) -> Option<u64> {
        None
    }

    /// Returns the version of [`Self::digest`]. Raise it in a build that gives another digest for the
    /// same state. Only digests of the same version are compared.
    fn digest_version(&self) -> u16 {
        0
    }

    /// Returns what [`Invoked::state`](crate::node::Invoked::state) lends to the loop that invokes this
    /// service. That is usually `Some(self)`. A typed service returns its state.
    fn state_for_invoker(&self) -> Option<&dyn std::any::Any> {
        None
    }

    /// Returns whether this is one of the services that are built into `taranis node`. Only they override it.
    fn is_built_in(&self) -> bool {
        false
    }

    /// Returns the types that the service has in this version. Only `typed::Typed` overrides it.
    fn types(&self, _version: u16) -> Option<ServiceTypes<'_>> {
        None
    }

    /// Returns the versions of its logic that this build supports. It must not change while the
    /// service runs.
    ///
    /// The service must behave as [`Cluster::version`] says, so that old entries are replayed with the
    /// old logic. A new log begins with the lowest version that its first leader supports, and an
    /// operator activates each later one. The node stops before an event or a snapshot of a version
    /// that is not supported.
    fn versions(&self) -> RangeInclusive<u16> {
        1..=1
    }

    /// Called when a new [version](Cluster::version) comes into force, at the same log position on all
    /// members. `previous` was in force until now. Convert the state here, if the new version needs
    /// that.
    ///
    /// # Errors
    /// An error stops the node, unless it is a [`Rejection`](super::Rejection). The version changes in
    /// either case.
    fn on_version_change(
        &mut self,
        _cluster: &mut Cluster<'_>,
        _previous: u16,
    ) -> Result<(), ServiceError> {
        Ok(())
    }

    /// Called when the container terminates, either at the log position that the consensus module
    /// requested or because the node is stopping.
    ///
    /// It is not called after a callback's error has stopped the node. The service must not send
    /// messages or schedule timers here, and `Cluster::idle` fails if the node is stopping.
    ///
    /// # Errors
    /// An error is recorded and has no other effect.
    fn on_terminate(&mut self, _cluster: &mut Cluster<'_>) -> Result<(), ServiceError> {
        Ok(())
    }
}

/// The Raft role of a cluster member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The member follows a leader. Its service's messages to clients are discarded.
    Follower,
    /// The member is a candidate in an election.
    Candidate,
    /// The member is the leader. Its service's messages are sent to clients.
    Leader,
}

impl Role {
    /// Converts the role code of a `JoinLog` message (08 §1.6).
    pub(crate) fn from_code(code: i32) -> Option<Self> {
        match code {
            0 => Some(Self::Follower),
            1 => Some(Self::Candidate),
            2 => Some(Self::Leader),
            _ => None,
        }
    }
}
