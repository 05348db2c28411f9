//! The typed client that has many requests in flight, and never blocks.

use std::{
    collections::VecDeque,
    fs,
    io::{self, Write as _},
    os::fd::BorrowedFd,
    path::{Path, PathBuf},
    time::Duration,
};

use taranis_cluster::__private::{Exchange, OTHER_TYPES, declare_version, take_replies};

use super::{
    agreement::Agreement,
    consumer::wait,
    service::{Service, last_version},
    types::{Root, Types},
};
use crate::{
    Now,
    client::{Aeron, ClientError, Refused, SharedClient},
    cluster::{CallerId, ClientDriver, ClientEvent, ClusterClient, ClusterError, client_of},
};

/// A client of the service `S` with a window of requests in flight, for gateways and agents. It never blocks.
///
/// Each request is applied exactly once and in order, whatever happens to the leader, and comes back once with
/// its outcome. The members must have the default `cluster.rules = "strict"`.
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
    flight: Flight<S::Request>,
    /// The request that waits for room on the ingress. Its bytes are in `buffer`.
    unsent: Option<S::Request>,
    buffer: Vec<u8>,
    /// The file that has yet to get the caller id.
    id_file: Option<PathBuf>,
    aeron: Aeron,
    _own: Option<(SharedClient, ClientDriver)>,
}

/// The requests that have no outcome yet.
struct Flight<R> {
    requests: VecDeque<R>,
    /// The number of the first, once the cluster has said how many it has.
    first: Option<u64>,
}

impl<S: Service> Gateway<S> {
    /// Creates a gateway to the members with these ingress endpoints, written as `0=host:port,1=host:port`, with
    /// up to `window` requests in flight. It starts a media driver if none runs, and connects when it is polled.
    ///
    /// # Errors
    /// Fails like [`client_of`] and [`ClientDriver::find_or_start`].
    pub fn connect(endpoints: &str, window: usize) -> Result<Self, ClusterError> {
        let (client, driver) = (client_of(endpoints)?, ClientDriver::find_or_start()?);
        let shared = driver.connect()?;
        let mut gateway = Self::new(shared.aeron(), client, window);
        gateway._own = Some((shared, driver));
        Ok(gateway)
    }

    /// Creates a gateway with your own Aeron client, such as an agent's, and with the options of `client`. In a
    /// member's process, get `client` from the builder's `member_client` or `add_invoked_client`.
    pub fn new(aeron: &Aeron, mut client: ClusterClient, window: usize) -> Self {
        declare_version(&mut client, last_version::<S>());
        Self {
            client: Some(client.with_window(window)),
            window: window.max(1),
            types: Types::of::<S>(),
            agreement: Agreement::new(Exchange::Requests),
            flight: Flight {
                requests: VecDeque::new(),
                first: None,
            },
            unsent: None,
            buffer: Vec::new(),
            id_file: None,
            aeron: aeron.clone(),
            _own: None,
        }
    }

    /// Continues the gateway of another process, which has stored its [`Self::caller_id`]. That process can never
    /// send again, and [`Self::next_number`] follows its last request. Call it before the first poll.
    #[must_use]
    pub fn resume(mut self, caller_id: CallerId) -> Self {
        self.client = self
            .client
            .take()
            .map(|it| it.resume(caller_id, self.window));
        self
    }

    /// [Resumes](Self::resume) the gateway whose id is in this file. If there is no file, the poll that gets an id
    /// writes and syncs it, and so blocks once.
    ///
    /// # Errors
    /// Fails if the file cannot be read, or holds no id.
    pub fn with_id_file(mut self, path: impl Into<PathBuf>) -> Result<Self, ClusterError> {
        let path = path.into();
        match fs::read_to_string(&path) {
            Ok(text) => {
                let id = text.trim_start_matches('\u{feff}').trim().parse();
                Ok(self.resume(id.map_err(|error| file_error(&path, error))?))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.id_file = Some(path);
                Ok(self)
            }
            Err(error) => Err(file_error(&path, error)),
        }
    }

    /// Returns the number that the next request will have, or `None` while the gateway connects or its window is
    /// full. The first request of a new gateway has the number 1.
    #[inline]
    pub fn next_number(&self) -> Option<u64> {
        let length = self.flight.requests.len();
        let has_room = length < self.window && self.unsent.is_none() && self.agreement.is_reached();
        Some(self.flight.first.filter(|_| has_room)? + length as u64)
    }

    /// Returns the number of requests that have no outcome yet.
    pub fn in_flight(&self) -> usize {
        self.flight.requests.len() + usize::from(self.unsent.is_some())
    }

    /// Returns how many requests are committed, including those of the gateways that this one has resumed. It is
    /// `None` until the cluster has accepted the gateway.
    pub fn committed(&self) -> Option<u64> {
        self.client.as_ref()?.committed()
    }

    /// Returns the id for [`Self::resume`], once the cluster has accepted the gateway. Store it before the first
    /// request.
    pub fn caller_id(&self) -> Option<CallerId> {
        self.client.as_ref()?.caller_id()
    }

    /// Sends a request. A later [poll](Self::poll) returns it with its outcome.
    ///
    /// # Errors
    /// The request is not sent after an error. That is [`ClusterError::NotTaken`] if there is no
    /// [next number](Self::next_number) or the request is too long, and otherwise [`ClusterError::Codec`].
    #[inline]
    pub fn send(&mut self, request: S::Request, now: Now) -> Result<(), ClusterError> {
        if self.next_number().is_none() {
            return Err(ClusterError::NotTaken(Refused::BackPressured));
        }
        (self.types).encode(Root::Request, &request, &mut self.buffer)?;
        self.offer(request, now).map_err(|(_, error)| error)
    }

    /// Does the gateway's work, and passes each request that has ended to `handler`, in order. Returns their number.
    ///
    /// | The outcome | The request was |
    /// |---|---|
    /// | A response | applied |
    /// | An error with a [`rejection`](ClusterError::rejection) | rejected by the service |
    /// | [`ClusterError::AppliedUnanswered`] | applied or rejected, but a leader has failed before it could say which |
    /// | [`ClusterError::NotTaken`] | too long, and its number goes to the next one |
    /// | Any other error | applied, but its response is too long or does not decode |
    ///
    /// # Errors
    /// Fails like [`ClusterClient::poll`] with a [window](ClusterClient::with_window), with
    /// [`ClusterError::Codec`] if the cluster's types differ, and if the Aeron client is closed. After
    /// [`ClusterError::ExactlyOnceUnavailable`], a later poll may succeed.
    pub fn poll(
        &mut self,
        now: Now,
        mut handler: impl FnMut(S::Request, Result<S::Response, ClusterError>),
    ) -> Result<usize, ClusterError> {
        let Some(client) = self.client.as_mut().filter(|_| !self.aeron.is_closed()) else {
            return Err(ClientError::Closed.into());
        };
        let (flight, mut lost) = (&mut self.flight, 0);
        let before = flight.requests.len();
        let polled = client.poll(&self.aeron, now, |event| {
            if let ClientEvent::ResponsesLost { last, .. } = event {
                lost = last;
            }
        });
        let polled = polled.map(drop);
        take_replies(client, |number, reply| {
            // All further requests would be refused too, so the comparison must end them.
            if reply.is_err_and(|it| it.contains(OTHER_TYPES)) && self.agreement.is_reached() {
                self.agreement = Agreement::new(Exchange::Requests);
            }
            flight.end_unanswered(number - 1, &mut handler);
            if let Some(request) = flight.take(number) {
                let outcome = match reply {
                    Ok(bytes) => self.types.decode(Root::Response, bytes).map_err(Into::into),
                    Err(detail) => Err(ClusterError::Unanswerable {
                        detail: detail.to_owned(),
                    }),
                };
                handler(request, outcome);
            }
        });
        flight.end_unanswered(lost, &mut handler);
        let ended = before - flight.requests.len();
        polled?;
        if self.agreement.poll(client, &self.types, now)?
            && flight.first.is_none()
            && let Some((committed, id)) = client.committed().zip(client.caller_id())
        {
            if let Some(path) = &self.id_file {
                store(path, &id.to_string()).map_err(|error| file_error(path, error))?;
            }
            flight.first = Some(committed + 1);
        }
        match self.unsent.take().map(|it| self.offer(it, now)) {
            Some(Err((request, error))) => {
                handler(request, Err(error));
                Ok(ended + 1)
            }
            _ => Ok(ended),
        }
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
        let client = self.client.as_mut();
        client.map_or(Duration::ZERO, |it| it.prepare_to_wait(&self.aeron, now))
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

impl<S: Service> Drop for Gateway<S> {
    /// Closes the session.
    fn drop(&mut self) {
        if let Some(client) = self.client.take() {
            client.close(Now::read());
        }
    }
}

impl<R> Flight<R> {
    /// Removes the oldest request if it has this number. Any other message to the client is no outcome.
    #[inline]
    fn take(&mut self, number: u64) -> Option<R> {
        let request = (self.first == Some(number)).then(|| self.requests.pop_front())??;
        self.first = Some(number + 1);
        Some(request)
    }

    /// Ends the requests up to the number `last`, whose responses will not arrive.
    #[inline]
    fn end_unanswered<T>(
        &mut self,
        last: u64,
        handler: &mut impl FnMut(R, Result<T, ClusterError>),
    ) {
        while let Some(request) = self
            .first
            .filter(|it| *it <= last)
            .and_then(|it| self.take(it))
        {
            handler(request, Err(ClusterError::AppliedUnanswered));
        }
    }
}

fn file_error(path: &Path, error: impl std::fmt::Display) -> ClusterError {
    ClusterError::Setup(format!("the gateway's id file {}: {error}", path.display()).into())
}

/// Creates a file in such a way that a crash leaves either none or all of it.
fn store(path: &Path, text: &str) -> io::Result<()> {
    let mut staging = path.as_os_str().to_owned();
    staging.push(".new");
    let mut options = fs::OpenOptions::new();
    let mut file = options
        .write(true)
        .create(true)
        .truncate(true)
        .open(&staging)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(staging, path)?;
    let directory = fs::OpenOptions::new()
        .read(true)
        .open(path.with_file_name("."));
    directory?.sync_all()
}
