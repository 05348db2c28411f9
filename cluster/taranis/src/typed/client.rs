//! Blocking clients that take a service's types.

use std::{collections::VecDeque, io, marker::PhantomData, time::Duration};

use rustix::event::{PollFd, PollFlags, poll};

use super::{CodecError, decode, encode_into, service::Service};
use crate::{
    Now,
    client::{ClientError, SharedClient},
    cluster::{
        self, ClientDriver, ClusterClient, ClusterConnection, ClusterError, Cursor, QueryOptions,
        client_of,
    },
};

/// A blocking client of the service `S`. It starts a media driver if none runs, and leaves signals alone.
#[non_exhaustive]
pub struct Client<S> {
    connection: ClusterConnection,
    buffer: Vec<u8>,
    service: PhantomData<fn() -> S>,
}

/// A blocking reader of the events that the service `S` publishes. As an iterator, it never ends.
///
/// Each event comes with the cursor after it. Store the two together, and resume from that cursor.
#[non_exhaustive]
pub struct Consumer<S: Service> {
    /// It is `None` only while the consumer is dropped.
    consumer: Option<cluster::Consumer>,
    received: VecDeque<Result<(S::Event, Cursor), CodecError>>,
    aeron: SharedClient,
    _driver: ClientDriver,
}

impl<S: Service> Client<S> {
    /// Connects to the members with these ingress endpoints, written as `0=host:port,1=host:port`. Each
    /// request is applied [exactly once](ClusterClient::exactly_once), even if the leader fails.
    ///
    /// # Errors
    /// Fails like [`ClusterConnection::open`].
    pub fn connect(endpoints: &str) -> Result<Self, ClusterError> {
        Self::connect_with(client_of(endpoints)?.exactly_once())
    }

    /// Connects with the options of `client`, such as its credentials.
    ///
    /// # Errors
    /// Fails like [`ClusterConnection::open_with`].
    pub fn connect_with(client: ClusterClient) -> Result<Self, ClusterError> {
        Ok(Self {
            connection: ClusterConnection::open_with(client)?,
            buffer: Vec::new(),
            service: PhantomData,
        })
    }

    /// Sends a request, and waits for its response.
    ///
    /// # Errors
    /// Fails like [`BlockingClient::request`](cluster::BlockingClient::request), or with
    /// [`ClusterError::Codec`].
    pub fn request(&mut self, request: &S::Request) -> Result<S::Response, ClusterError> {
        let request = encode_into(request, &mut self.buffer)?;
        Ok(decode(self.connection.request(request)?)?)
    }

    /// Asks the leader. The answer reflects every request that has had its response.
    ///
    /// # Errors
    /// Fails like [`BlockingClient::query`](cluster::BlockingClient::query), or with
    /// [`ClusterError::Codec`].
    pub fn query(&mut self, query: &S::Query) -> Result<S::Answer, ClusterError> {
        Ok(self.query_with(QueryOptions::default(), query)?.0)
    }

    /// Asks as the options say, and also returns the log position whose state the answer reflects.
    ///
    /// # Errors
    /// Fails like [`Self::query`].
    pub fn query_with(
        &mut self,
        options: QueryOptions,
        query: &S::Query,
    ) -> Result<(S::Answer, i64), ClusterError> {
        let query = encode_into(query, &mut self.buffer)?;
        let answer = self.connection.query_with(options, query)?;
        Ok((decode(answer.bytes)?, answer.log_position))
    }

    /// Returns the client that takes bytes, to which [`encode`](super::encode) and [`decode`] lead.
    pub const fn connection(&mut self) -> &mut ClusterConnection {
        &mut self.connection
    }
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
        Ok(Self {
            consumer: Some(consumer),
            received: VecDeque::new(),
            aeron: driver.connect()?,
            _driver: driver,
        })
    }

    /// Returns the next event, or `None` if there is none within `timeout`.
    ///
    /// # Errors
    /// Fails like [`cluster::Consumer::poll`], or if the media driver is gone. After
    /// [`ClusterError::Codec`], the next call returns the event after the one that does not decode.
    pub fn next_within(
        &mut self,
        timeout: Duration,
    ) -> Result<Option<(S::Event, Cursor)>, ClusterError> {
        let (aeron, began_ns) = (self.aeron.aeron(), Now::read().mono_ns);
        while self.received.is_empty()
            && let Some(consumer) = &mut self.consumer
        {
            if aeron.is_closed() {
                return Err(ClientError::Closed.into());
            }
            let now = Now::read();
            consumer.poll(aeron, now, |bytes, cursor| {
                self.received
                    .push_back(decode(bytes).map(|event| (event, cursor)));
            })?;
            let waited = Duration::from_nanos((now.mono_ns - began_ns).unsigned_abs());
            if !self.received.is_empty() || waited >= timeout {
                break;
            }
            let pause = consumer.prepare_to_wait(aeron, now).min(timeout - waited);
            wait(consumer, pause).map_err(|error| ClusterError::Setup(error.into()))?;
        }
        Ok(self.received.pop_front().transpose()?)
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

fn wait(consumer: &mut cluster::Consumer, timeout: Duration) -> io::Result<()> {
    let mut descriptors = [PollFd::from_borrowed_fd(
        consumer.descriptor()?,
        PollFlags::IN,
    )];
    match poll(&mut descriptors, timeout.try_into().ok().as_ref()) {
        Ok(_) | Err(rustix::io::Errno::INTR) => Ok(()),
        Err(error) => Err(error.into()),
    }
}
