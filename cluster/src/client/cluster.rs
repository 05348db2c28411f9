//! The blocking cluster client.

use std::time::Duration;

use taranis_runtime::{clock::Now, config::Nanos};
use taranis_transport::{
    client::{Client, HeldClient},
    security::CredentialsSupplier,
};

use super::{
    connect::Connect,
    context::ClusterContext,
    egress::Egress,
    error::ClusterError,
    requester::{Matcher, Requester},
    session::{ClusterSession, State},
};

/// A session whose offers wait until they are taken. The Aeron client must have a thread of its own, or be invoked here.
#[derive(Debug)]
pub struct AeronCluster<'c> {
    client: HeldClient<'c>,
    requester: Requester,
}

impl<'c> AeronCluster<'c> {
    /// Opens a session, waiting up to the message timeout.
    ///
    /// # Errors
    /// As [`Connect::poll`].
    pub fn connect(client: &'c mut Client, context: ClusterContext) -> Result<Self, ClusterError> {
        let client = HeldClient::borrowed(client, context.idle_strategy);
        let connect = Connect::new(context, Now::read())?;
        Self::open(client, connect)
    }

    /// The same for a client that shows who it is.
    ///
    /// # Errors
    /// As [`Connect::poll`].
    pub fn connect_with(
        client: &'c mut Client,
        context: ClusterContext,
        credentials: Box<dyn CredentialsSupplier>,
    ) -> Result<Self, ClusterError> {
        let client = HeldClient::borrowed(client, context.idle_strategy);
        let connect = Connect::new(context, Now::read())?.with_credentials(credentials);
        Self::open(client, connect)
    }

    /// Opens a session over a client that it keeps: a [`Client`], or a share of a [`SharedClient`](taranis_transport::client::SharedClient).
    /// It borrows nothing, so it is an `AeronCluster<'static>`.
    ///
    /// # Errors
    /// As [`Connect::poll`].
    pub fn with_client(
        client: impl Into<Client>,
        context: ClusterContext,
    ) -> Result<Self, ClusterError> {
        let client = HeldClient::owned(client.into(), context.idle_strategy);
        Self::open(client, Connect::new(context, Now::read())?)
    }

    fn open(mut client: HeldClient<'c>, mut connect: Connect) -> Result<Self, ClusterError> {
        let aeron = client.aeron().clone();
        loop {
            if let Some(session) = connect.poll(&aeron, Now::read())? {
                return Ok(Self {
                    client,
                    requester: session.into(),
                });
            }
            client.idle(0);
        }
    }

    /// The session, for what has no waiting form.
    pub fn session(&mut self) -> &mut ClusterSession {
        self.requester.session()
    }

    /// Requests that don't wait, for a loop of one's own.
    pub fn requester(&mut self) -> &mut Requester {
        &mut self.requester
    }

    /// Sends a request and waits for its answer; meanwhile it keeps the session alive, and sends the request again to each new leader.
    /// A service that must not apply it twice knows it by an id of the application's.
    ///
    /// Answers are known by their order: the service answers each request with one message, and sends nothing else. Where it does
    /// otherwise, or [`Self::offer`] or [`Self::poll`] are used too, take [`Self::request_matching`].
    ///
    /// # Errors
    /// As [`Requester::poll`].
    pub fn request(&mut self, request: &[u8]) -> Result<&[u8], ClusterError> {
        self.await_answer(request, None)
    }

    /// The same for any service: `is_answer` is shown every message, and knows the answer by what is in it.
    ///
    /// # Errors
    /// As [`Requester::poll`].
    pub fn request_matching(
        &mut self,
        request: &[u8],
        mut is_answer: impl FnMut(&[u8]) -> bool,
    ) -> Result<&[u8], ClusterError> {
        self.await_answer(request, Some(&mut is_answer))
    }

    /// Lets time pass between requests, and keeps the session alive; egress goes to `handler`. A cluster closes a session that it does
    /// not hear of for its session time-out (10 s).
    ///
    /// # Errors
    /// As [`ClusterSession::poll`].
    pub fn idle_for(
        &mut self,
        time: Duration,
        mut handler: impl FnMut(Egress<'_>),
    ) -> Result<(), ClusterError> {
        let until_ns = Now::read().mono_ns.saturating_add(Nanos::from(time).0);
        loop {
            let now = Now::read();
            let work = self.requester.work(now, &mut None, &mut handler)?;
            self.client.idle(work);
            if now.mono_ns >= until_ns {
                return Ok(());
            }
        }
    }

    /// Offers a message until it is taken, with egress going to `handler` meanwhile.
    ///
    /// # Errors
    /// [`ClusterError::Closed`] when the session is over.
    pub fn offer(
        &mut self,
        message: &[u8],
        mut handler: impl FnMut(Egress<'_>),
    ) -> Result<i64, ClusterError> {
        loop {
            match self.session().offer(message, Now::read()) {
                Ok(position) => {
                    self.client.expect_answer();
                    return Ok(position);
                }
                Err(refused)
                    if self.is_closed() || !(refused.is_temporary()) && self.is_connected() =>
                {
                    return Err(ClusterError::NotTaken(refused));
                }
                Err(_) => {
                    let polled = self.session().poll(Now::read(), &mut handler)?;
                    self.client.idle(polled);
                }
            }
        }
    }

    /// Takes egress; gives the number of fragments. Without any the client works, or other threads do. It never sleeps, as the
    /// caller's loop may have other work; [`Self::idle_for`] does.
    ///
    /// # Errors
    /// As [`ClusterSession::poll`].
    pub fn poll(&mut self, handler: impl FnMut(Egress<'_>)) -> Result<usize, ClusterError> {
        let polled = self.session().poll(Now::read(), handler)?;
        if polled == 0 && self.client.invoke() == 0 {
            std::thread::yield_now();
        }
        Ok(polled)
    }

    /// Ends the session.
    pub fn close(self) {
        self.requester.close(Now::read());
    }

    fn await_answer(
        &mut self,
        request: &[u8],
        mut matcher: Matcher<'_>,
    ) -> Result<&[u8], ClusterError> {
        self.requester.begin(request, Now::read());
        self.client.expect_answer();
        loop {
            let now = Now::read();
            let work = self.requester.work(now, &mut matcher, |_| {})?;
            if self.requester.conclude(now)? {
                return Ok(self.requester.answer());
            }
            self.client.idle(work);
        }
    }

    fn is_closed(&mut self) -> bool {
        matches!(self.session().state(), State::Closed { .. })
    }

    fn is_connected(&mut self) -> bool {
        self.session().state() == State::Connected
    }
}
