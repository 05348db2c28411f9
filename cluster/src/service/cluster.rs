//! The handle through which a service's callbacks access the cluster (08 §5.2).

use taranis_runtime::{
    clock::Now,
    cycle::{Cycle, Stopping},
};
use taranis_transport::client::{Aeron, ClientError, Pending, Refused};

use super::{
    clustered_service::{Role, ServiceError},
    error::NotSent,
    node::Node,
    session::ClientSession,
};
use crate::codecs::{
    ClusterTimeUnit,
    service::{CancelTimer, ScheduleTimer},
};

/// The cluster in one callback.
pub struct Cluster<'a> {
    pub(super) node: &'a mut Node,
    turns: &'a mut dyn Turns,
}

/// Turns of others, for a callback that idles.
pub(super) trait Turns {
    fn run_peers(&mut self) -> Result<usize, Stopping>;
    fn now(&self) -> Now;
}

impl Turns for Cycle<'_> {
    fn run_peers(&mut self) -> Result<usize, Stopping> {
        Cycle::run_peers(self)
    }

    fn now(&self) -> Now {
        self.now
    }
}

impl<'a> Cluster<'a> {
    pub(super) fn new(node: &'a mut Node, turns: &'a mut dyn Turns) -> Self {
        Self { node, turns }
    }

    /// This member's id; `None` before it has joined a log.
    pub fn member_id(&self) -> Option<i32> {
        self.node.member_id
    }

    /// The cluster's id.
    pub fn cluster_id(&self) -> i32 {
        self.node.cluster_id
    }

    /// This service's id.
    pub fn service_id(&self) -> i32 {
        self.node.service_id
    }

    /// This member's role. State must not depend on it.
    pub fn role(&self) -> Role {
        self.node.role
    }

    /// The leadership term of the log here; −1 before the first.
    pub fn leadership_term_id(&self) -> i64 {
        self.node.leadership_term_id
    }

    /// Position in the log: behind the event that is being processed.
    pub fn log_position(&self) -> i64 {
        self.node.log_position
    }

    /// The cluster's time, in [`Self::time_unit`]s: that of the event that is being processed.
    pub fn time(&self) -> i64 {
        self.node.time
    }

    /// Unit of the cluster's time; `None` before the first leadership term of the log.
    pub fn time_unit(&self) -> Option<ClusterTimeUnit> {
        self.node.time_unit
    }

    /// The open sessions, by id.
    pub fn client_sessions(&self) -> impl Iterator<Item = ClientSession> + '_ {
        self.node.sessions.ids().map(ClientSession::of)
    }

    /// The session of an id, if it is open.
    pub fn client_session(&self, id: i64) -> Option<ClientSession> {
        self.node.sessions.get(id).map(|_| ClientSession::of(id))
    }

    /// Sends a message through the log to all services of the cluster, this one too: once, in the order in which they were sent. Every member's service has to
    /// send it, whoever leads.
    ///
    /// While the consensus module is busy, the call idles ([`Self::idle`]) and tries again.
    ///
    /// # Errors
    /// [`NotSent`], but never one that is worth a retry. [`Refused::Closed`] means that the node is
    /// stopping: the callback must return, and its error is not counted as a failure.
    pub fn offer(&mut self, message: &[u8]) -> Result<i64, NotSent> {
        self.ensure_may_send()?;
        self.send_to_module(|node| node.send_to_cluster(message))
    }

    /// Has [`ClusteredService::on_timer_event`] called on all members once the cluster's time has come to `deadline`, in [`Self::time_unit`]s. One that has
    /// passed already is due at once. A timer of the same id that is still to come is moved. Ids are one namespace for all services of the cluster, and may be
    /// used again. Every member's service has to schedule it.
    ///
    /// Like [`Self::offer`], the call waits while the consensus module is busy.
    ///
    /// [`ClusteredService::on_timer_event`]: super::ClusteredService::on_timer_event
    ///
    /// # Errors
    /// As [`Self::offer`]; [`NotSent::Timer`] for [`i64::MAX`], which Aeron takes for no number.
    pub fn schedule_timer(&mut self, correlation_id: i64, deadline: i64) -> Result<i64, NotSent> {
        ensure_number("correlation_id", correlation_id)?;
        ensure_number("deadline", deadline)?;
        self.ensure_may_send()?;
        let request = ScheduleTimer {
            correlation_id,
            deadline,
        };
        self.send_to_module(|node| node.ask((correlation_id, Some(deadline)), &request))
    }

    /// Cancels a timer, if there is one. Its event may be on its way already, and comes then.
    ///
    /// # Errors
    /// As [`Self::schedule_timer`].
    pub fn cancel_timer(&mut self, correlation_id: i64) -> Result<i64, NotSent> {
        ensure_number("correlation_id", correlation_id)?;
        self.ensure_may_send()?;
        let request = CancelTimer { correlation_id };
        self.send_to_module(|node| node.ask((correlation_id, None), &request))
    }

    /// Lets the thread's other agents work for a turn, for a callback that has to try again. To be called in every loop of a
    /// callback.
    ///
    /// # Errors
    /// [`Stopping`]: the callback must come back, with this error.
    pub fn idle(&mut self) -> Result<(), Stopping> {
        let turned = self.turns.run_peers();
        if turned.is_err() || self.node.aeron.is_closed() {
            self.node.was_stopped = true;
            return Err(Stopping);
        }
        self.node.beat(self.turns.now());
        Ok(())
    }

    /// Idles until an answer of [`Self::aeron`] is there.
    ///
    /// # Errors
    /// The driver's, or [`Stopping`].
    pub fn wait<T>(&mut self, mut pending: Pending<T>) -> Result<T, ServiceError> {
        loop {
            match pending.poll() {
                Ok(Some(answer)) => return Ok(answer),
                Ok(None) => self.idle()?,
                Err(error) => return Err(self.on_client_error(error)),
            }
        }
    }

    /// The container's Aeron client, for counters and streams of the service's own.
    pub fn aeron(&self) -> &Aeron {
        &self.node.aeron
    }

    /// For how long to wait; no state may come from it.
    pub(super) fn now(&self) -> Now {
        self.turns.now()
    }

    pub(super) fn mono_ns(&self) -> i64 {
        self.now().mono_ns
    }

    pub(super) fn ensure_may_send(&self) -> Result<(), NotSent> {
        match self.node.silent_in {
            Some(callback) => Err(NotSent::NotAllowed { callback }),
            None => Ok(()),
        }
    }

    /// Sends a request to the consensus module, and idles until the stream takes it. Back pressure
    /// depends on this member's timing alone, so a deterministic service must not see it. The
    /// consensus module reads this stream in every turn, also during elections and snapshots.
    #[inline]
    pub(super) fn send_to_module<T>(
        &mut self,
        send: impl Fn(&mut Node) -> Result<T, NotSent>,
    ) -> Result<T, NotSent> {
        // No request may follow one that was given up: the module numbers them as they arrive.
        while !self.node.was_stopped {
            match send(self.node) {
                Err(not_sent) if not_sent.is_retryable() => {
                    self.idle().map_err(|Stopping| Refused::Closed)?;
                }
                sent => return sent,
            }
        }
        Err(Refused::Closed.into())
    }

    fn on_client_error(&mut self, error: ClientError) -> ServiceError {
        self.node.was_stopped |= self.node.aeron.is_closed();
        error.into()
    }
}

const fn ensure_number(name: &'static str, value: i64) -> Result<(), NotSent> {
    if value == i64::MAX {
        return Err(NotSent::Timer { name });
    }
    Ok(())
}
