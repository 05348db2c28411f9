//! The consumer that takes a service's types.

use std::{collections::VecDeque, io, os::fd::BorrowedFd, time::Duration};

use rustix::event::{PollFd, PollFlags, poll};
use taranis_cluster::__private::{Exchange, client_of_consumer, declare_version};

use super::{
    agreement::Agreement,
    codec::decode,
    service::{Service, last_version},
    types::Types,
};
use crate::{
    Now,
    client::{Aeron, ClientError, SharedClient},
    cluster::{self, ClientDriver, ClusterError, Cursor, QueryOptions, client_of},
};

/// A reader of the events that the service `S` publishes. As an iterator, it blocks and never ends. An agent or a
/// loop [polls](Self::poll) it instead.
///
/// Each event comes with the cursor after it. Store the two together, and resume from that cursor.
#[non_exhaustive]
pub struct Consumer<S: Service> {
    /// It is `None` only while the consumer is dropped.
    consumer: Option<cluster::Consumer>,
    received: VecDeque<Result<(S::Event, Cursor), ClusterError>>,
    types: Types,
    agreement: Agreement,
    aeron: Aeron,
    _own: Option<(SharedClient, ClientDriver)>,
}

impl<S: Service> Consumer<S> {
    /// Reads the events after `cursor` from the members with these endpoints. It starts a media driver if
    /// none runs.
    ///
    /// # Errors
    /// Fails like [`client_of`] and [`Self::connect_with`].
    pub fn connect(endpoints: &str, cursor: Cursor) -> Result<Self, ClusterError> {
        Self::connect_with(cluster::Consumer::new(client_of(endpoints)?, cursor))
    }

    /// Reads with the options of `consumer`.
    ///
    /// # Errors
    /// Fails like [`ClientDriver::find_or_start`]. It does not wait for the cluster.
    pub fn connect_with(consumer: cluster::Consumer) -> Result<Self, ClusterError> {
        let driver = ClientDriver::find_or_start()?;
        let shared = driver.connect()?;
        let mut consumer = Self::new(shared.aeron(), consumer);
        consumer._own = Some((shared, driver));
        Ok(consumer)
    }

    /// Reads through your own Aeron client, such as an agent's or that of the builder's `add_invoked_client`. If your
    /// thread runs that client's conductor, only [poll](Self::poll) the consumer.
    pub fn new(aeron: &Aeron, mut consumer: cluster::Consumer) -> Self {
        let (client, service_id) = client_of_consumer(&mut consumer);
        declare_version(client, last_version::<S>());
        let target = QueryOptions::default().with_service(service_id);
        Self {
            consumer: Some(consumer),
            received: VecDeque::new(),
            types: Types::of::<S>(),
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
    /// cluster has another type of events. [`ClusterError::QueryRejected`] names the cursor at which a version has
    /// changed that type, if the next event is on the other side of it.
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
        let idle = self.consumer.as_mut().filter(|_| self.received.is_empty());
        idle.map_or(Duration::ZERO, |it| it.prepare_to_wait(&self.aeron, now))
    }

    /// Polls the cluster once, unless earlier events wait.
    fn receive(&mut self, now: Now) -> Result<(), ClusterError> {
        if !self.received.is_empty() {
            return Ok(());
        }
        let aeron = &self.aeron;
        let open = self.consumer.as_mut().filter(|_| !aeron.is_closed());
        let consumer = open.ok_or(ClientError::Closed)?;
        let (client, _) = client_of_consumer(consumer);
        if !self.agreement.holds_for(client) {
            client.poll(aeron, now, |_| {})?;
        }
        if self.agreement.poll(client, &self.types, now)? {
            let polled = consumer.poll(aeron, now, |bytes, cursor| {
                let event = decode(bytes);
                let event = event.map(|event| (event, cursor));
                self.received.push_back(event.map_err(Into::into));
            });
            // The error comes after the events that have preceded it.
            self.received.extend(polled.err().map(Err));
        }
        Ok(())
    }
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
