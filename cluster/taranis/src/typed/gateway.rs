//! The typed client that has many requests in flight, and never blocks.

use std::{io, os::fd::BorrowedFd, path::PathBuf, time::Duration};

use taranis_cluster::{
    client::{
        ShutdownHold,
        typed::{
            Reply, cluster_of, declare_gateway, is_outdated, passed, renew_if_forgotten,
            take_replies,
        },
    },
    connection::{ClientDriver, client_of},
    service::typed::Exchange,
};

use super::{
    Notification, Outcome, Received,
    agreement::{Agreement, RETRY_NS, warn},
    codec::encode_into,
    consumer::wait,
    flight::{Ending, Flight},
    id_file::{Acceptance, IdFile, Refusal},
    queries::Queries,
    service::{Service, last_version},
    state::{ClientState, Trouble},
    types::{Root, Types},
};
use crate::{
    Now,
    client::{Aeron, ClientError, Refused, SharedClient},
    cluster::{CallerId, ClientEvent, ClusterClient, ClusterError, QueryOptions},
    node::{Invoked, NodeError},
};

/// A client of the service `S` with a window of requests in flight, for gateways and agents. It never blocks.
///
/// Each request is applied exactly once and in order, whatever happens to the leader, and comes back once with
/// its outcome. The members must have the default `cluster.rules = "strict"`.
///
/// A member's [own gateway](Self::on_node) never stops that member: its polls fail only once the node has stopped.
///
/// ```no_run
/// # use std::time::Duration;
/// # use taranis::{Now, cluster::ClusterError, typed::{Gateway, Service}};
/// # fn run<Book: Service<Request = u64, Response = u64>>() -> Result<(), ClusterError> {
/// let mut gateway = Gateway::<Book>::connect("0=localhost:9002", 1_024)?;
/// loop {
///     let now = Now::read();
///     gateway.poll(now, |request, outcome| println!("{request}: {outcome:?}"))?;
///     while let Some(number) = gateway.next_number() {
///         gateway.send(number, now)?;
///     }
///     gateway.wait(Duration::MAX)?;
/// }
/// # }
/// ```
#[non_exhaustive]
pub struct Gateway<S: Service> {
    /// It is `None` only while the gateway is replaced or closed.
    client: Option<ClusterClient>,
    window: usize,
    types: Types,
    agreement: Agreement,
    flight: Flight<S::Request, S::Response>,
    queries: Queries<S>,
    /// The request that waits for room on the ingress. Its bytes are in `buffer`.
    unsent: Option<S::Request>,
    buffer: Vec<u8>,
    /// It is given up at a final error.
    id_file: Option<IdFile>,
    /// The number of requests under earlier caller ids, which the cluster does not count.
    earlier: u64,
    /// Why the gateway has ended. The client does not know a refusal by the id file.
    refusal: Option<Refusal>,
    trouble: Trouble,
    /// The state after the last poll, unless there is trouble.
    state: ClientState,
    /// Whether the application has passed a caller id that it stores itself.
    is_resumed: bool,
    /// Whether [`Self::poll`] has dropped a notification.
    has_dropped: bool,
    /// Set for a member's own gateway.
    hold: Option<ShutdownHold>,
    aeron: Aeron,
    _own: Option<(SharedClient, ClientDriver)>,
}

impl<S: Service> Gateway<S> {
    /// Creates a gateway to the members with these ingress endpoints, written as `0=host:port,1=host:port`, with
    /// up to `window` requests in flight. It starts a media driver if none runs, and connects when it is polled.
    ///
    /// # Errors
    /// Fails if an endpoint or a variable is invalid, if a running driver does not encrypt as the variables say,
    /// or if no driver can be started.
    pub fn connect(endpoints: &str, window: usize) -> Result<Self, ClusterError> {
        let (client, driver) = (client_of(endpoints)?, ClientDriver::find_or_start()?);
        let shared = driver.connect()?;
        let mut gateway = Self::new(shared.aeron(), client, window);
        gateway._own = Some((shared, driver));
        Ok(gateway)
    }

    /// Creates a gateway for the loop that invokes `node`, at any time. If its requests are those of a later
    /// version, it waits for the activation.
    ///
    /// As its member's own gateway, it shows failures in its [state](Self::state) and in the outcomes of its requests.
    /// If the cluster has forgotten it, the requests in flight end with [`ClusterError::Expired`], and it goes on
    /// under a new [id](Self::caller_id). It ends instead if it was [resumed](Self::resume), or if the count in its
    /// [file](Self::with_id_file) would be uncertain. An orderly shutdown waits up to 5 s for its requests.
    ///
    /// # Errors
    /// Fails like [`Invoked::client`].
    pub fn on_node(node: &Invoked, window: usize) -> Result<Self, NodeError> {
        let (aeron, client) = node.client()?;
        Ok(Self::new(&aeron, client, window))
    }

    /// Creates a gateway with your own Aeron client, such as an agent's, and with the options of `client`. If that
    /// comes from a node or its builder, this is a member's [own gateway](Self::on_node).
    pub fn new(aeron: &Aeron, mut client: ClusterClient, window: usize) -> Self {
        declare_gateway(&mut client, last_version::<S>());
        let hold = client.shutdown_hold();
        Self {
            client: Some(client.with_window(window)),
            window: window.max(1),
            types: Types::of_client::<S>(),
            agreement: Agreement::new(Exchange::Requests),
            flight: Flight::new(),
            queries: Queries::new(),
            unsent: None,
            buffer: Vec::new(),
            id_file: None,
            earlier: 0,
            refusal: None,
            trouble: Trouble::new(hold.as_ref().map(|_| "gateway")),
            state: ClientState::Connecting,
            is_resumed: false,
            has_dropped: false,
            hold,
            aeron: aeron.clone(),
            _own: None,
        }
    }

    /// Continues the gateway of another process, which has stored its [`Self::caller_id`]. That process can never
    /// send again, and [`Self::next_number`] follows its last request. Call it before the first poll.
    #[must_use]
    pub fn resume(mut self, caller_id: CallerId) -> Self {
        self.begin_as(Some(caller_id));
        self.is_resumed = true;
        self
    }

    /// [Resumes](Self::resume) the gateway whose id is in this file, if that exists. The poll in which the cluster
    /// accepts the gateway writes and syncs the file, and so blocks once.
    ///
    /// A gateway that is dropped with no request [in flight](Self::in_flight) adds its count to the file. The next one
    /// then continues the numbering even if the cluster has forgotten the id. A file that is ahead of the cluster, or
    /// comes from another, ends the gateway with [`ClusterError::RolledBack`] or [`ClusterError::OtherCluster`]. If [`Self::poll`] fails for good, the
    /// gateway logs or prints the name of the file and the remedy.
    ///
    /// # Errors
    /// Fails if the file cannot be read, or holds no id.
    pub fn with_id_file(mut self, path: impl Into<PathBuf>) -> Result<Self, ClusterError> {
        self.use_id_file(IdFile::read(path.into())?);
        Ok(self)
    }

    /// Returns what the gateway can do. It finds out that it is [outdated](ClientState::Outdated) when a request is
    /// rejected for that, or on a new session.
    pub fn state(&self) -> ClientState {
        self.trouble.state().unwrap_or(self.state)
    }

    /// Returns the error behind the [state](Self::state) of a member's own gateway.
    pub const fn error(&self) -> Option<&ClusterError> {
        self.trouble.error()
    }

    /// Returns the number that the next request will have, or `None` if the gateway takes none now, as when it
    /// connects or its window is full. The first request of a new gateway has the number 1.
    #[inline]
    pub fn next_number(&self) -> Option<u64> {
        let length = self.flight.requests.len();
        let has_room = length < self.window && self.unsent.is_none() && self.agreement.is_reached();
        let is_open = !matches!(self.state, ClientState::Closing | ClientState::Ended);
        Some(self.earlier + self.flight.first.filter(|_| has_room && is_open)? + length as u64)
    }

    /// Returns the number of requests that have no outcome yet.
    pub fn in_flight(&self) -> usize {
        self.flight.requests.len() + usize::from(self.unsent.is_some())
    }

    /// Returns how many requests are committed, including those of the gateways that this one has resumed. It is
    /// `None` until the cluster has accepted the gateway.
    pub fn committed(&self) -> Option<u64> {
        Some(self.earlier + self.client.as_ref()?.committed()?)
    }

    /// Returns the id for [`Self::resume`], once the cluster has accepted the gateway. Store it before the first
    /// request. The cluster forgets a dropped gateway at once if it has no file, and this has not returned its id.
    pub fn caller_id(&self) -> Option<CallerId> {
        self.client.as_ref()?.caller_id()
    }

    /// Sends a request. A later [poll](Self::poll) returns it with its outcome.
    ///
    /// # Errors
    /// The request is not sent after an error. That is [`ClusterError::NotTaken`] if there is no
    /// [next number](Self::next_number) or the request is too long.
    #[inline]
    pub fn send(&mut self, request: S::Request, now: Now) -> Result<(), ClusterError> {
        if self.next_number().is_none() {
            return Err(ClusterError::NotTaken(Refused::BackPressured));
        }
        encode_into(&request, &mut self.buffer);
        self.offer(request, now).map_err(|(_, error)| error)?;
        self.hold.iter_mut().for_each(|it| it.set(true));
        Ok(())
    }

    /// Does the gateway's work, and passes each request that has ended to `handler`, in order. Returns their number.
    /// For notifications, and for the numbers and log positions of the requests, call [`Self::receive`] instead.
    ///
    /// | The outcome | The request was |
    /// |---|---|
    /// | A response | applied |
    /// | [`ClusterError::Rejected`] | rejected by the service |
    /// | [`ClusterError::OtherVersion`], [`ClusterError::Undecodable`] | refused before the service saw it |
    /// | [`ClusterError::AppliedUnanswered`] | applied or rejected, but the leader has not kept the outcome |
    /// | [`ClusterError::NotTaken`] | never sent. If it is too long, its number goes to the next one |
    /// | [`ClusterError::Expired`], or the error that has ended a member's own gateway | applied at most once |
    /// | Any other error | applied, but its response is too long, was beyond what members keep, or cannot be decoded |
    ///
    /// # Errors
    /// Fails like [`ClusterClient::poll`] with a [window](ClusterClient::with_window), with
    /// [`ClusterError::OtherVersion`] or [`ClusterError::Codec`] if the cluster's types differ, and if the Aeron client is closed. After
    /// [`ClusterError::ExactlyOnceUnavailable`], a later poll may succeed. A member's [own gateway](Self::on_node) fails
    /// only if its Aeron client is closed.
    pub fn poll(
        &mut self,
        now: Now,
        mut handler: impl FnMut(S::Request, Result<S::Response, ClusterError>),
    ) -> Result<usize, ClusterError> {
        let (mut count, mut has_dropped) = (0, false);
        let received = self.receive(now, |received| match received {
            Received::Outcome(it) => {
                count += 1;
                handler(it.request, it.result);
            }
            Received::Notification(it) => has_dropped |= !matches!(it, Notification::Missed),
        });
        if has_dropped && !std::mem::replace(&mut self.has_dropped, true) {
            warn(
                "this gateway drops the service's notifications; to get them, call `receive` in place of `poll`",
            );
        }
        received.map(|_| count)
    }

    /// Like [`Self::poll`], and also passes on the service's notifications, in the order in which it has sent both.
    /// Returns how many it has passed on in all.
    ///
    /// # Errors
    /// Fails like [`Self::poll`].
    pub fn receive(
        &mut self,
        now: Now,
        mut handler: impl FnMut(Received<S>),
    ) -> Result<usize, ClusterError> {
        let Some(client) = self.client.as_mut().filter(|_| !self.aeron.is_closed()) else {
            return Err(ClientError::Closed.into());
        };
        if let Some(refusal) = self.refusal {
            return Err(refusal.into());
        }
        if self.state == ClientState::Ended {
            return Ok(0);
        }
        let flight = &mut self.flight;
        let before = flight.requests.len() + usize::from(self.unsent.is_some());
        let mut is_bound = false;
        let polled = client.poll(&self.aeron, now, |event| match event {
            ClientEvent::ResponsesLost { last, .. } => flight.lost = flight.lost.max(last),
            ClientEvent::NewLeader { .. } | ClientEvent::Reconnected(_) => is_bound = true,
            _ => {}
        });
        let polled = polled.map(drop);
        let mut notified = 0;
        take_replies(client, |reply| {
            let Reply::Outcome {
                number,
                log_position,
                result,
            } = reply
            else {
                if let Some(notification) = self.agreement.notification(&reply, &self.types) {
                    notified += 1;
                    handler(Received::Notification(notification));
                }
                return;
            };
            // All further requests would be refused too, so the comparison must end them.
            if result.as_ref().is_err_and(is_outdated) {
                self.agreement.reopen();
            }
            let decode = |bytes| Ok(self.types.decode_output(Root::Response, bytes)?);
            let outcome = || (log_position, result.and_then(decode));
            flight.on_reply(number, outcome, &mut ending(self.earlier, &mut handler));
        });
        if flight.is_unsettled() {
            flight.settle(passed(client), &mut ending(self.earlier, &mut handler));
        }
        self.queries.advance(client, &self.types, now);
        let has_session = client.session().is_some();
        let polled = polled.and_then(|()| self.await_acceptance(now));
        let is_accepted = self.flight.first.is_some() && self.agreement.is_reached();
        let is_stopping = self.hold.as_ref().is_some_and(ShutdownHold::is_stopping);
        self.state = match is_accepted && has_session {
            _ if is_stopping => ClientState::Closing,
            true => ClientState::Ready,
            false => ClientState::Connecting,
        };
        match polled {
            Err(error) => self.on_error(error, now, &mut handler)?,
            Ok(()) if is_accepted && (is_bound || self.in_flight() < before) => {
                self.trouble.clear();
            }
            Ok(()) => {}
        }
        if self.flight.first.is_some()
            && let Some(Err((request, error))) = self.unsent.take().map(|it| self.offer(it, now))
        {
            self.end_unsent(request, error, &mut handler);
        }
        let in_flight = self.in_flight();
        self.hold.iter_mut().for_each(|it| it.set(in_flight > 0));
        Ok(before - in_flight + notified)
    }

    /// Returns whether [`Self::send_query`] takes a query. Queries have a window of their own, as long as that of
    /// the requests.
    #[inline]
    pub fn has_room_for_query(&self) -> bool {
        self.queries.in_flight() < self.window
    }

    /// Returns the number of queries that [`Self::poll_answers`] has yet to pass on.
    pub fn queries_in_flight(&self) -> usize {
        self.queries.in_flight()
    }

    /// Sends a query beside others, and repeats it if it is lost. By default, the leader answers, and the answer
    /// reflects every request that has had its outcome. Requests go on meanwhile.
    ///
    /// # Errors
    /// Fails with [`ClusterError::NotTaken`] unless there is [room](Self::has_room_for_query).
    #[inline]
    pub fn send_query(
        &mut self,
        options: QueryOptions,
        query: S::Query,
        now: Now,
    ) -> Result<(), ClusterError> {
        if !self.has_room_for_query() {
            return Err(ClusterError::NotTaken(Refused::BackPressured));
        }
        let client = self.client.as_mut().ok_or(ClientError::Closed)?;
        self.queries.add(client, options, Some(query), now);
        Ok(())
    }

    /// Passes each query that has ended to `handler`, with its answer and the log position whose state that
    /// reflects. Returns their number. Call it after each [poll](Self::poll), which receives the answers.
    ///
    /// Queries end in any order. An error is one of [`Self::poll_query`], and ends only its query.
    #[inline]
    pub fn poll_answers(
        &mut self,
        now: Now,
        mut handler: impl FnMut(S::Query, Result<(S::Answer, i64), ClusterError>),
    ) -> usize {
        if let Some(client) = &mut self.client {
            self.queries.advance(client, &self.types, now);
        }
        let ended = std::iter::from_fn(|| self.queries.take_next());
        ended
            .map(|(query, outcome)| handler(query, outcome))
            .count()
    }

    /// Starts a query outside the window, and abandons the last such one if that is still pending. Otherwise it is
    /// like [`Self::send_query`].
    ///
    /// # Errors
    /// Fails if the gateway is closed.
    pub fn begin_query(
        &mut self,
        options: QueryOptions,
        query: &S::Query,
        now: Now,
    ) -> Result<(), ClusterError> {
        let client = self.client.as_mut().ok_or(ClientError::Closed)?;
        self.queries.replace_single(client, query);
        self.queries.add(client, options, None, now);
        Ok(())
    }

    /// Returns the answer to the pending query once it has arrived, with the log position whose state it reflects.
    /// Call it after each [poll](Self::poll), which receives the answer.
    ///
    /// # Errors
    /// Fails like [`ClusterClient::poll_query`], or with [`ClusterError::Codec`]. An error ends only the query.
    pub fn poll_query(&mut self, now: Now) -> Result<Option<(S::Answer, i64)>, ClusterError> {
        let client = self.client.as_mut().ok_or(ClientError::Closed)?;
        self.queries.advance(client, &self.types, now);
        self.queries.take_single().transpose()
    }

    /// Sleeps until a poll may have work, or for `timeout`. An agent or an event loop does not call this.
    ///
    /// # Errors
    /// Fails if the process can open no more descriptors.
    pub fn wait(&mut self, timeout: Duration) -> Result<(), ClusterError> {
        let timeout = self.prepare_to_wait(Now::read()).min(timeout);
        wait(self.descriptor(), timeout)
    }

    /// See [`ClusterClient::descriptor`].
    ///
    /// # Errors
    /// The first call fails if the process can open no more descriptors.
    pub fn descriptor(&mut self) -> io::Result<BorrowedFd<'_>> {
        let client = self.client.as_mut().ok_or(io::ErrorKind::NotConnected)?;
        client.descriptor()
    }

    /// See [`ClusterClient::prepare_to_wait`].
    pub fn prepare_to_wait(&mut self, now: Now) -> Duration {
        let retry = Duration::from_nanos(RETRY_NS.unsigned_abs());
        let client = self
            .client
            .as_mut()
            .filter(|_| self.state != ClientState::Ended);
        let timeout = client.map_or(retry, |it| it.prepare_to_wait(&self.aeron, now));
        self.trouble.state().map_or(timeout, |_| timeout.min(retry))
    }

    /// Compares the types with the cluster's, and lets the gateway send once it is accepted and its id is stored.
    #[inline]
    fn await_acceptance(&mut self, now: Now) -> Result<(), ClusterError> {
        let client = self.client.as_mut().ok_or(ClientError::Closed)?;
        let had_agreed = self.agreement.is_reached();
        let is_agreed = self.agreement.poll(client, &self.types, now);
        if !had_agreed && self.agreement.is_reached() {
            self.trouble.clear();
        }
        if self.flight.first.is_some() {
            return is_agreed.map(drop);
        }
        let Some(committed) = client.committed() else {
            return is_agreed.map(drop);
        };
        // Reading the id keeps the cluster from forgetting the gateway at its end.
        let id = self.id_file.as_ref().and_then(|_| client.caller_id());
        self.earlier =
            (self.id_file.as_ref().zip(id)).map_or(self.earlier, |(file, id)| file.began_after(id));
        // Writing the file blocks, so a failure is not repeated at once.
        if is_agreed? && !(self.id_file.is_some() && self.trouble.is_pausing(now)) {
            if let Some((file, id)) = self.id_file.as_mut().zip(id) {
                let (cluster, accepts_other_cluster) = cluster_of(client);
                file.begin(Acceptance {
                    id,
                    committed,
                    cluster,
                    accepts_other_cluster,
                })?;
            }
            self.flight.first = Some(committed + 1);
            self.trouble.clear();
        }
        Ok(())
    }

    /// Has the client bind as this caller, or as a new one.
    fn begin_as(&mut self, caller_id: Option<CallerId>) {
        self.client = self.client.take().map(|client| match caller_id {
            Some(id) => client.resume(id, self.window),
            None => client.with_window(self.window),
        });
    }

    fn use_id_file(&mut self, file: IdFile) {
        if file.id().is_some() {
            self.begin_as(file.id());
        }
        if let Some(client) = self.client.as_mut().filter(|_| file.has_count()) {
            renew_if_forgotten(client);
        }
        self.id_file = Some(file);
    }

    /// Takes an error of a poll, and returns it unless this is a member's own gateway.
    #[cold]
    fn on_error(
        &mut self,
        error: ClusterError,
        now: Now,
        handler: &mut impl FnMut(Received<S>),
    ) -> Result<(), ClusterError> {
        let (refusal, is_own) = (Refusal::of(&error), self.trouble.is_own());
        let is_expired = matches!(error, ClusterError::Expired);
        let state = match error {
            ClusterError::Codec(_) | ClusterError::OtherVersion { .. } => {
                self.agreement.conflict_state()
            }
            ClusterError::Closed { .. } => ClientState::Ended,
            _ if is_expired || refusal.is_some() => ClientState::Ended,
            _ => ClientState::Retrying,
        };
        if is_own && state == ClientState::Outdated {
            self.agreement.release_outdated();
        } else if is_own && state == ClientState::Ended {
            let committed = self.client.as_ref().and_then(ClusterClient::committed);
            self.flight.lost = committed.unwrap_or(0);
            self.flight
                .settle(self.flight.lost, &mut ending(self.earlier, handler));
            let is_count_known = self.flight.requests.is_empty();
            let copy = || match (refusal, &error) {
                (Some(refusal), _) => refusal.into(),
                (None, ClusterError::Closed { why }) => ClusterError::Closed { why },
                (None, _) => ClusterError::Expired,
            };
            self.flight
                .abandon(copy, &mut ending(self.earlier, handler));
            let may_renew = !self.is_resumed && (is_count_known || self.id_file.is_none());
            if is_expired && may_renew && self.renew() {
                return self.trouble.note(ClientState::Retrying, error, now);
            }
            if let Some(request) = self.unsent.take() {
                self.end_unsent(request, ClusterError::NotTaken(Refused::Closed), handler);
            }
            self.state = state;
        }
        self.refusal = refusal.filter(|_| !is_own);
        let file = self.id_file.take().and_then(|it| it.after(&error));
        self.id_file = file.filter(|_| self.state != ClientState::Ended);
        self.trouble.note(state, error, now)
    }

    /// Ends the request after all those in flight, which was never sent.
    #[cold]
    fn end_unsent(
        &self,
        request: S::Request,
        error: ClusterError,
        handler: &mut impl FnMut(Received<S>),
    ) {
        let number = self.flight.first.unwrap_or(1) + self.flight.requests.len() as u64;
        ending(self.earlier, handler)(request, number, (None, Err(error)));
    }

    /// Goes on under a new caller id, and returns whether that is possible.
    fn renew(&mut self) -> bool {
        let Some(next) = self.flight.first.take() else {
            return false;
        };
        self.earlier += next - 1;
        match self.id_file.take().map(|it| it.reopen(self.earlier)) {
            None => self.begin_as(None),
            Some(Ok(file)) if file.id().is_some() => self.use_id_file(file),
            Some(_) => return false,
        }
        true
    }

    /// Offers the request whose bytes are in the buffer, or keeps it for the next poll.
    #[inline]
    fn offer(&mut self, request: S::Request, now: Now) -> Result<(), (S::Request, ClusterError)> {
        let client = self.client.as_mut().ok_or(Refused::Closed);
        match client.and_then(|it| it.offer(&self.buffer, now)) {
            Ok(_) => self.flight.requests.push_back(request),
            Err(refused @ Refused::MessageTooLong { .. }) => {
                return Err((request, ClusterError::NotTaken(refused)));
            }
            // If the client has ended, the next poll says why.
            Err(_) => self.unsent = Some(request),
        }
        Ok(())
    }
}

/// Returns the handler for a flight whose numbers follow `earlier` requests.
#[inline]
fn ending<S: Service>(
    earlier: u64,
    handler: &mut impl FnMut(Received<S>),
) -> impl FnMut(S::Request, u64, Ending<S::Response>) {
    move |request, number, (log_position, result)| {
        handler(Received::Outcome(Outcome {
            request,
            number: earlier + number,
            log_position,
            result,
        }));
    }
}

impl<S: Service> Drop for Gateway<S> {
    /// Closes the session. If every request has its outcome, it also stores their count in the id file.
    fn drop(&mut self) {
        let next = self.flight.first.filter(|_| self.in_flight() == 0);
        if let Some((file, next)) = self.id_file.take().zip(next) {
            file.end(self.earlier + next - 1);
        }
        if let Some(client) = self.client.take() {
            client.close(Now::read());
        }
    }
}
