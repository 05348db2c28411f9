//! The handle through which a service's callbacks access the cluster (08 §5.2).

use taranis_runtime::{
    clock::Now,
    cycle::{Cycle, Stopping},
};
use taranis_transport::client::{Aeron, ClientError, Pending, Refused};

use super::{
    clustered_service::{Role, ServiceError},
    error::NotSent,
    session::ClientSession,
    state::ServiceState,
};
use crate::consensus::codecs::{
    ClusterTimeUnit,
    service::{CancelTimer, ScheduleTimer},
};
use crate::consensus::output::Cursor;

/// A service's handle to the cluster, valid for the duration of one callback.
///
/// It provides the cluster time, the log position and the open client sessions. A service also uses
/// it to schedule timers, to append messages to the log, and to idle while it waits.
pub struct Cluster<'a> {
    pub(super) state: &'a mut ServiceState,
    peers: &'a mut dyn PeerRunner,
}

/// Runs the thread's other agents while a callback idles.
pub(crate) trait PeerRunner {
    fn run_peers(&mut self) -> Result<usize, Stopping>;
    fn now(&self) -> Now;
}

impl PeerRunner for Cycle<'_> {
    fn run_peers(&mut self) -> Result<usize, Stopping> {
        Cycle::run_peers(self)
    }

    fn now(&self) -> Now {
        self.now
    }
}

impl<'a> Cluster<'a> {
    pub(super) fn new(state: &'a mut ServiceState, peers: &'a mut dyn PeerRunner) -> Self {
        Self { state, peers }
    }

    /// Returns this member's id, or `None` before the service has joined a log.
    pub fn member_id(&self) -> Option<i32> {
        self.state.standing().member_id
    }

    /// Returns the cluster id.
    pub fn cluster_id(&self) -> i32 {
        self.state.context().cluster_id
    }

    /// Returns this service's id.
    pub fn service_id(&self) -> i32 {
        self.state.context().service_id
    }

    /// Returns this member's role. The replicated state must not depend on it.
    pub fn role(&self) -> Role {
        self.state.standing().role
    }

    /// Returns the leadership term id at the current log position, or −1 before the first term.
    pub fn leadership_term_id(&self) -> i64 {
        self.state.standing().leadership_term_id
    }

    /// Returns the log position at the end of the event that is being processed. Requests that share a log entry
    /// have rising positions within it.
    pub fn log_position(&self) -> i64 {
        self.state.standing().log_position
    }

    /// Returns the cluster time, which is the timestamp of the event that is being processed. Its
    /// unit is [`Self::time_unit`].
    pub fn time(&self) -> i64 {
        self.state.standing().time
    }

    /// Returns the unit of cluster time, or `None` before the service has seen a leadership term
    /// event or loaded a snapshot.
    pub fn time_unit(&self) -> Option<ClusterTimeUnit> {
        self.state.standing().time_unit
    }

    /// Returns the version of the service's logic that is in force at the current log position. It is
    /// the same on all members and in every replay, and is 1 before the first event or snapshot. See
    /// [`ClusteredService::versions`](super::ClusteredService::versions).
    pub fn version(&self) -> u16 {
        self.state.standing().version
    }

    /// Returns the open client sessions in ascending order of id.
    pub fn client_sessions(&self) -> impl Iterator<Item = ClientSession> + '_ {
        self.state.sessions().ids().map(ClientSession::of)
    }

    /// Returns the client session with the given id, if it is open.
    pub fn client_session(&self, id: i64) -> Option<ClientSession> {
        self.state.sessions().get(id).map(|_| ClientSession::of(id))
    }

    /// Sends a message through the log to all services of the cluster, including this one.
    ///
    /// Messages are delivered exactly once, in the order in which they were sent. The service must
    /// make this call on every member, whatever the member's role.
    ///
    /// While the consensus module is busy, the call idles ([`Self::idle`]) and retries.
    ///
    /// # Errors
    /// Returns [`NotSent`], but never a retryable one. [`Refused::Closed`] means that the node is
    /// stopping: the callback must return, and its error is not counted as a failure.
    pub fn offer(&mut self, message: &[u8]) -> Result<i64, NotSent> {
        self.state.ensure_may_send()?;
        self.send_to_module(|state| state.send_to_cluster(message))
    }

    /// Appends a message to this service's output stream, and returns the cursor after it. It never
    /// waits.
    ///
    /// Every member records the stream, and a [`Consumer`](crate::client::Consumer) reads it from any of
    /// them. The service must make this call on every member, whatever the member's role.
    ///
    /// # Errors
    /// Returns [`Refused::MessageTooLong`] for more than 128 KiB, and [`NotSent::PublishNotAllowed`] in a
    /// callback that does not apply an event of the log. The result is the same on all members.
    #[inline]
    pub fn publish(&mut self, message: &[u8]) -> Result<Cursor, NotSent> {
        self.state.publish(message)
    }

    /// Schedules a timer. [`ClusteredService::on_timer_event`] is called on all members once the
    /// cluster time reaches `deadline`, whose unit is [`Self::time_unit`].
    ///
    /// A deadline in the past is due immediately. If a timer with the same `correlation_id` is
    /// pending, it is rescheduled. All services of the cluster share one namespace of ids, and an
    /// id may be reused. The service must make this call on every member, whatever the member's
    /// role.
    ///
    /// Like [`Self::offer`], the call waits while the consensus module is busy.
    ///
    /// [`ClusteredService::on_timer_event`]: super::ClusteredService::on_timer_event
    ///
    /// # Errors
    /// Fails like [`Self::offer`]. Returns [`NotSent::Timer`] if either argument is [`i64::MAX`],
    /// which Aeron reserves as a null value.
    pub fn schedule_timer(&mut self, correlation_id: i64, deadline: i64) -> Result<i64, NotSent> {
        ensure_number("correlation_id", correlation_id)?;
        ensure_number("deadline", deadline)?;
        self.state.ensure_may_send()?;
        let request = ScheduleTimer {
            correlation_id,
            deadline,
        };
        self.send_to_module(|state| {
            state.send_timer_request(correlation_id, Some(deadline), &request)
        })
    }

    /// Cancels the timer with this id, if there is one. If the timer has already expired, its event
    /// may still be delivered.
    ///
    /// # Errors
    /// Fails like [`Self::schedule_timer`].
    pub fn cancel_timer(&mut self, correlation_id: i64) -> Result<i64, NotSent> {
        ensure_number("correlation_id", correlation_id)?;
        self.state.ensure_may_send()?;
        let request = CancelTimer { correlation_id };
        self.send_to_module(|state| state.send_timer_request(correlation_id, None, &request))
    }

    /// Runs one duty cycle of the other agents on this thread, and then follows the thread's idle
    /// strategy. Call this in every iteration of a loop in which a callback waits or retries.
    ///
    /// # Errors
    /// Returns [`Stopping`] if the node is stopping. The callback must then return that error.
    pub fn idle(&mut self) -> Result<(), Stopping> {
        let turned = self.peers.run_peers();
        if turned.is_err() || self.state.aeron().is_closed() {
            self.state.on_stopping();
            return Err(Stopping);
        }
        self.state.beat(self.peers.now());
        Ok(())
    }

    /// Idles until an asynchronous request made through [`Self::aeron`] completes, and returns its
    /// result.
    ///
    /// # Errors
    /// Returns the request's error, or [`Stopping`] if the node is stopping.
    pub fn wait<T>(&mut self, mut pending: Pending<T>) -> Result<T, ServiceError> {
        loop {
            match pending.poll() {
                Ok(Some(answer)) => return Ok(answer),
                Ok(None) => self.idle()?,
                Err(error) => return Err(self.on_client_error(error)),
            }
        }
    }

    /// Returns the container's Aeron client, with which the service can add its own counters and
    /// streams.
    pub fn aeron(&self) -> &Aeron {
        self.state.aeron()
    }

    /// Has the work of the helper thread done at once, as virtual time requires.
    pub(crate) const fn work_inline(&mut self) {
        self.state.helper().work_inline();
    }

    /// Returns the local time, for timeouts only. The replicated state must not depend on it.
    pub(super) fn now(&self) -> Now {
        self.peers.now()
    }

    /// Sends a request to the consensus module, and idles until the publication accepts it. Back
    /// pressure depends on this member's timing alone, so a deterministic service must not see it.
    /// The consensus module polls this stream in every duty cycle, even during elections and
    /// snapshots.
    #[inline]
    pub(super) fn send_to_module<T>(
        &mut self,
        send: impl Fn(&mut ServiceState) -> Result<T, NotSent>,
    ) -> Result<T, NotSent> {
        // Send nothing once a request was abandoned because the node is stopping. The consensus
        // module numbers requests as they arrive, so a later request would get the number that the
        // abandoned one has on other members.
        while !self.state.was_stopped() {
            match send(self.state) {
                Err(not_sent) if not_sent.is_retryable() => {
                    self.idle().map_err(|Stopping| Refused::Closed)?;
                }
                sent => return sent,
            }
        }
        Err(Refused::Closed.into())
    }

    fn on_client_error(&mut self, error: ClientError) -> ServiceError {
        if self.state.aeron().is_closed() {
            self.state.on_stopping();
        }
        error.into()
    }
}

const fn ensure_number(name: &'static str, value: i64) -> Result<(), NotSent> {
    if value == i64::MAX {
        return Err(NotSent::Timer { name });
    }
    Ok(())
}

#[cfg(feature = "cli")]
impl Cluster<'_> {
    /// Keeps the snapshot that is being begun unfinished while `work` lives. Virtual time has no helper
    /// thread that could.
    pub(crate) fn delay_snapshot(&mut self, work: std::sync::Weak<()>) {
        self.state.helper().delay_snapshot(work);
    }
}
