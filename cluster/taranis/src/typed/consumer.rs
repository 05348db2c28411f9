//! The consumer that takes a service's types.

use std::{collections::VecDeque, io, os::fd::BorrowedFd, time::Duration};

use rustix::event::{PollFd, PollFlags, poll};
use taranis_cluster::{
    client::typed::{client_of_consumer, declare_version, is_outdated, redeclare_version},
    connection::{ClientDriver, client_of},
    service::typed::Exchange,
};

use super::{
    agreement::{Agreement, RETRY_NS},
    service::{Service, last_version},
    state::{ClientState, Trouble},
    upgrade::Reading,
};
use crate::{
    Now,
    client::{Aeron, ClientError, SharedClient},
    cluster::{self, ClusterError, Cursor, QueryOptions},
    node::{Invoked, NodeError},
};

/// A reader of the events that the service `S` publishes. As an iterator, it blocks and never ends. An agent or a
/// loop [polls](Self::poll) it instead.
///
/// Each event comes with the cursor after it. Store the two together, and resume from that cursor. Events of earlier
/// versions are converted as [`Service::upgrade`] says.
#[non_exhaustive]
pub struct Consumer<S: Service> {
    /// It is `None` only while the consumer is dropped.
    consumer: Option<cluster::Consumer>,
    received: VecDeque<Result<(S::Event, Cursor), ClusterError>>,
    reading: Reading,
    agreement: Agreement,
    trouble: Trouble,
    aeron: Aeron,
    _own: Option<(SharedClient, ClientDriver)>,
}

impl<S: Service> Consumer<S> {
    /// Reads the events after `cursor` from the members with these endpoints. It starts a media driver if
    /// none runs.
    ///
    /// # Errors
    /// Fails if the endpoints are invalid, and like [`Self::connect_with`].
    pub fn connect(endpoints: &str, cursor: Cursor) -> Result<Self, ClusterError> {
        Self::connect_with(cluster::Consumer::new(client_of(endpoints)?, cursor))
    }

    /// Reads with the options of `consumer`.
    ///
    /// # Errors
    /// Fails if a variable is invalid, if a running driver does not encrypt as the variables say, or if no driver
    /// can be started. It does not wait for the cluster.
    pub fn connect_with(consumer: cluster::Consumer) -> Result<Self, ClusterError> {
        let driver = ClientDriver::find_or_start()?;
        let shared = driver.connect()?;
        let mut consumer = Self::new(shared.aeron(), consumer);
        consumer._own = Some((shared, driver));
        Ok(consumer)
    }

    /// Reads the events after `cursor` in the loop that invokes `node`, as its member's own client. Only
    /// [poll](Self::poll) it.
    ///
    /// # Errors
    /// Fails like [`Invoked::client`].
    pub fn on_node(node: &Invoked, cursor: Cursor) -> Result<Self, NodeError> {
        let (aeron, client) = node.client()?;
        Ok(Self::new(&aeron, cluster::Consumer::new(client, cursor)))
    }

    /// Reads through your own Aeron client, such as an agent's. If your thread runs that client's conductor, only
    /// [poll](Self::poll) the consumer.
    pub fn new(aeron: &Aeron, mut consumer: cluster::Consumer) -> Self {
        let (client, service_id) = client_of_consumer(&mut consumer);
        declare_version(client, last_version::<S>());
        let target = QueryOptions::default().with_service(service_id);
        Self {
            trouble: Trouble::new(client.shutdown_hold().map(|_| "consumer")),
            consumer: Some(consumer),
            received: VecDeque::new(),
            reading: Reading::of::<S>(),
            agreement: Agreement::with_target(Exchange::Events, target),
            aeron: aeron.clone(),
            _own: None,
        }
    }

    /// Returns the next event, or `None` if there is none within `timeout`.
    ///
    /// # Errors
    /// Fails like [`cluster::Consumer::poll`], or if the media driver is gone. After
    /// [`ClusterError::Codec`], the next call returns the event after the one that does not decode, unless the
    /// cluster has another type of events. [`ClusterError::OtherVersion`] names the cursor at which a version has
    /// changed that type without a conversion, if the next event is on the other side of it.
    ///
    /// A member's own consumer fails only if its Aeron client is closed. It shows all else in its [state](Self::state),
    /// and ends before an event that does not decode.
    pub fn next_within(
        &mut self,
        timeout: Duration,
    ) -> Result<Option<(S::Event, Cursor)>, ClusterError> {
        let began_ns = Now::read().mono_ns;
        loop {
            let now = Now::read();
            self.receive(now)?;
            let waited = Duration::from_nanos((now.mono_ns - began_ns).unsigned_abs());
            if !self.received.is_empty() || waited >= timeout {
                return self.received.pop_front().transpose();
            }
            let pause = self.prepare_to_wait(now).min(timeout - waited);
            wait(self.descriptor(), pause)?;
        }
    }

    /// Passes the events that have arrived to `handler`, each with the cursor after it, and returns their number.
    /// It never blocks.
    ///
    /// # Errors
    /// Fails like [`Self::next_within`]. The events before the error have then been passed on.
    pub fn poll(
        &mut self,
        now: Now,
        mut handler: impl FnMut(S::Event, Cursor),
    ) -> Result<usize, ClusterError> {
        self.receive(now)?;
        let count = self.received.len();
        while let Some((event, cursor)) = self.received.pop_front().transpose()? {
            handler(event, cursor);
        }
        Ok(count)
    }

    /// Returns what the consumer can do. One that is [outdated](ClientState::Outdated) has read all events before the
    /// activation.
    pub fn state(&self) -> ClientState {
        let member = self
            .consumer
            .as_ref()
            .and_then(cluster::Consumer::member_id);
        let state = member.map_or(ClientState::Connecting, |_| ClientState::Ready);
        self.trouble.state().unwrap_or(state)
    }

    /// Returns the error behind the [state](Self::state) of a member's own consumer.
    pub const fn error(&self) -> Option<&ClusterError> {
        self.trouble.error()
    }

    /// See [`ClusterClient::descriptor`](cluster::ClusterClient::descriptor).
    ///
    /// # Errors
    /// The first call fails if the process can open no more descriptors.
    pub fn descriptor(&mut self) -> io::Result<BorrowedFd<'_>> {
        let consumer = self.consumer.as_mut().ok_or(io::ErrorKind::NotConnected)?;
        consumer.descriptor()
    }

    /// See [`ClusterClient::prepare_to_wait`](cluster::ClusterClient::prepare_to_wait).
    pub fn prepare_to_wait(&mut self, now: Now) -> Duration {
        let retry = Duration::from_nanos(RETRY_NS.unsigned_abs());
        let has_stopped = self.has_stopped();
        let is_waiting =
            self.trouble.is_pausing(now) || self.state() == ClientState::AwaitingActivation;
        match self.consumer.as_mut().filter(|_| self.received.is_empty()) {
            None => Duration::ZERO,
            Some(_) if has_stopped => retry,
            Some(it) if is_waiting => {
                retry.min(client_of_consumer(it).0.prepare_to_wait(&self.aeron, now))
            }
            Some(it) => it.prepare_to_wait(&self.aeron, now),
        }
    }

    /// Returns whether this is a member's own consumer that can read nothing more.
    fn has_stopped(&self) -> bool {
        let state = self.trouble.state().filter(|_| self.trouble.is_own());
        matches!(state, Some(ClientState::Outdated | ClientState::Ended))
    }

    /// Polls the cluster once, unless earlier events wait.
    fn receive(&mut self, now: Now) -> Result<(), ClusterError> {
        if !self.received.is_empty() {
            return Ok(());
        }
        if self.aeron.is_closed() {
            return Err(ClientError::Closed.into());
        }
        if !self.has_stopped()
            && let Err((state, error)) = self.read(now)
            && !self.changes_version(&error, now)
        {
            // The error comes after the events that have preceded it.
            let noted = self.trouble.note(state, error, now);
            self.received.extend(noted.err().map(Err));
        }
        Ok(())
    }

    /// Goes on in another version if the cluster has refused the one that was read, and returns whether it does.
    #[cold]
    fn changes_version(&mut self, error: &ClusterError, now: Now) -> bool {
        let cursor = self
            .consumer
            .as_ref()
            .map_or(Cursor::START, cluster::Consumer::cursor);
        let has_changed = match error {
            _ if is_outdated(error) => self.reading.go_on(cursor),
            ClusterError::OtherVersion { .. } => self.reading.go_back(),
            ClusterError::Codec(_) => !self.agreement.is_reached() && self.reading.go_back(),
            _ => false,
        };
        if has_changed {
            self.declare(now);
        }
        has_changed
    }

    fn declare(&mut self, now: Now) {
        if let Some((client, service_id)) = self.consumer.as_mut().map(client_of_consumer) {
            redeclare_version(client, self.reading.types().1, now);
            let target = QueryOptions::default().with_service(service_id);
            self.agreement = Agreement::with_target(Exchange::Events, target);
        }
    }

    /// Returns an error with the state that follows from it.
    fn read(&mut self, now: Now) -> Result<(), (ClientState, ClusterError)> {
        let Some(consumer) = &mut self.consumer else {
            return Ok(());
        };
        let (client, _) = client_of_consumer(consumer);
        let is_pausing = self.trouble.is_pausing(now);
        if !self.agreement.holds_for(client) || is_pausing {
            client.poll(&self.aeron, now, |_| {}).map_err(classified)?;
        }
        match self.agreement.poll(client, self.reading.types().0, now) {
            Ok(is_agreed) if !is_agreed || is_pausing => return Ok(()),
            Ok(_) => {}
            Err(error @ (ClusterError::Codec(_) | ClusterError::OtherVersion { .. })) => {
                return Err((self.agreement.conflict_state(), error));
            }
            Err(error) => return Err(classified(error)),
        }
        let mut undecoded = None;
        let polled = consumer.poll(&self.aeron, now, |bytes, cursor| {
            match self.reading.decode(bytes) {
                _ if undecoded.is_some() => {}
                // No poll would tell the application that it has missed this event.
                Err(error) if self.trouble.is_own() => undecoded = Some(error),
                event => {
                    (self.received).push_back(event.map(|it| (it, cursor)).map_err(Into::into))
                }
            }
        });
        if let Some(error) = undecoded {
            return Err((ClientState::Ended, error.into()));
        }
        polled.map_err(classified)?;
        if consumer.member_id().is_some() {
            self.trouble.clear();
        }
        Ok(())
    }
}

/// Returns an error of the untyped consumer with the state that follows from it.
fn classified(error: ClusterError) -> (ClientState, ClusterError) {
    let state = match &error {
        _ if is_outdated(&error) => ClientState::Outdated,
        ClusterError::Closed { .. } => ClientState::Ended,
        _ => ClientState::Retrying,
    };
    (state, error)
}

impl<S: Service> Iterator for Consumer<S> {
    type Item = Result<(S::Event, Cursor), ClusterError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_within(Duration::MAX).transpose()
    }
}

impl<S: Service> Drop for Consumer<S> {
    fn drop(&mut self) {
        if let Some(consumer) = self.consumer.take() {
            consumer.close(Now::read());
        }
    }
}

/// Waits until a client's descriptor is readable, or a signal arrives.
pub(super) fn wait(
    descriptor: io::Result<BorrowedFd<'_>>,
    timeout: Duration,
) -> Result<(), ClusterError> {
    let descriptor = descriptor.map_err(|error| ClusterError::Setup(error.into()))?;
    let mut descriptors = [PollFd::from_borrowed_fd(descriptor, PollFlags::IN)];
    match poll(&mut descriptors, timeout.try_into().ok().as_ref()) {
        Ok(_) | Err(rustix::io::Errno::INTR) => Ok(()),
        Err(error) => Err(ClusterError::Setup(error.into())),
    }
}
