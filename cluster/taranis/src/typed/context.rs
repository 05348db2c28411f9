//! The handle that a typed service's functions receive.

use std::{error::Error, marker::PhantomData};

use taranis_cluster::service::typed::{Exchange, converted_version, notify};

use super::{
    Service,
    data::{Encoder, Form},
    upgrade::Steps,
};
use crate::cluster::{ClientSession, Cluster, ClusterTimeUnit, Cursor, NotSent, Rejection, Role};

/// What a service can do during one event.
#[non_exhaustive]
pub struct Context<'a, 'c, S> {
    pub(super) cluster: &'a mut Cluster<'c>,
    pub(super) session: Option<ClientSession>,
    /// The first one has the last message.
    pub(super) buffers: &'a mut [Vec<u8>; 2],
    /// How what the service sends is encoded at this position of the log.
    pub(super) form: Form,
    pub(super) steps: &'a Steps,
    pub(super) service: PhantomData<fn() -> S>,
}

impl<S: Service> Context<'_, '_, S> {
    /// Returns the client that has caused the event. A timer and an [offer](Self::offer) have none.
    pub const fn session(&self) -> Option<ClientSession> {
        self.session
    }

    /// Returns who that client is: its user's name, or else `key:` and the name of its key. It is empty if the
    /// client has neither, if its session has closed, or if there is no client.
    pub fn principal(&self) -> &[u8] {
        (self.session.and_then(|it| self.principal_of(it))).unwrap_or_default()
    }

    /// Returns the [principal](Self::principal) of any session that is open.
    pub fn principal_of(&self, session: ClientSession) -> Option<&[u8]> {
        session.encoded_principal(self.cluster)
    }

    /// Returns the open sessions in ascending order of id.
    pub fn client_sessions(&self) -> impl Iterator<Item = ClientSession> + '_ {
        self.cluster.client_sessions()
    }

    /// Returns the session with this id, if it is open.
    pub fn client_session(&self, id: i64) -> Option<ClientSession> {
        self.cluster.client_session(id)
    }

    /// Asks for a session to be closed, unless it is already.
    pub fn close(&mut self, session: ClientSession) {
        // It can otherwise fail only because the node is stopping.
        let _ = session.close(self.cluster);
    }

    /// See [`Cluster::time`].
    #[inline]
    pub fn time(&self) -> i64 {
        self.cluster.time()
    }

    /// See [`Cluster::time_unit`].
    pub fn time_unit(&self) -> Option<ClusterTimeUnit> {
        self.cluster.time_unit()
    }

    /// See [`Cluster::log_position`].
    #[inline]
    pub fn log_position(&self) -> i64 {
        self.cluster.log_position()
    }

    /// See [`Cluster::version`].
    #[inline]
    pub fn version(&self) -> u16 {
        self.cluster.version()
    }

    /// See [`Cluster::leadership_term_id`].
    pub fn leadership_term_id(&self) -> i64 {
        self.cluster.leadership_term_id()
    }

    /// Returns this member's id, for logs and metrics. The state must not depend on it.
    pub fn member_id(&self) -> Option<i32> {
        self.cluster.member_id()
    }

    /// Returns this member's role, for logs and metrics. The state must not depend on it.
    pub fn role(&self) -> Role {
        self.cluster.role()
    }

    /// Has [`Service::on_timer`] called once the [time](Self::time) reaches `deadline`, or moves the timer with this id.
    ///
    /// # Errors
    /// Fails like [`Cluster::schedule_timer`].
    pub fn schedule_timer(&mut self, id: i64, deadline: i64) -> Result<i64, NotSent> {
        self.cluster.schedule_timer(id, deadline)
    }

    /// Cancels a timer. One that has expired may still fire.
    ///
    /// # Errors
    /// Fails like [`Cluster::cancel_timer`].
    pub fn cancel_timer(&mut self, id: i64) -> Result<i64, NotSent> {
        self.cluster.cancel_timer(id)
    }

    /// Appends an event to the output stream, and returns the cursor after it.
    ///
    /// # Errors
    /// Fails like [`Cluster::publish`].
    #[inline]
    pub fn publish(&mut self, event: &S::Event) -> Result<Cursor, Rejection> {
        Ok((self.cluster).publish(Encoder::encode(event, self.form, &mut self.buffers[0]))?)
    }

    /// Sends an event to one client, in order with its responses. It never waits, and does nothing if the session has
    /// closed. Keep a session in the state to notify it later.
    ///
    /// No member keeps a notification. A client that [may have missed one](super::Notification::Missed) is told so. It
    /// gets that in place of an event of over 8,000 bytes too, because the state has usually changed by now, and an error
    /// would report the request as rejected. The leader logs that once for each session.
    #[inline]
    pub fn notify(&mut self, session: ClientSession, event: &S::Event) {
        let [message, spare] = self.buffers;
        Encoder::encode(event, self.form, message);
        let version = converted_version(self.cluster, session, Exchange::Events)
            .filter(|it| *it < S::VERSION);
        let convert = |it| self.steps.back(it, Exchange::Events, message, spare);
        let converted = version.map_or(Ok(true), convert);
        let message = match &converted {
            Ok(true) => Ok(message.as_slice()),
            Ok(false) => return,
            Err(error) => Err(error as &dyn Error),
        };
        notify(
            self.cluster,
            session,
            version.unwrap_or(S::VERSION),
            message,
        );
    }

    /// Sends a request through the log to this service. Its response goes nowhere.
    ///
    /// # Errors
    /// Fails like [`Cluster::offer`].
    pub fn offer(&mut self, request: &S::Request) -> Result<i64, Rejection> {
        Ok((self.cluster).offer(Encoder::encode(request, self.form, &mut self.buffers[0]))?)
    }
}
