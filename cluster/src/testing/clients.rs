//! The test's view of its clients: what they have yet to send, and what they have received.

use std::{
    mem,
    sync::mpsc::{Receiver, Sender, channel},
};

use super::client_host::{Command, News};
use crate::client::ClusterError;

/// A handle to a client of a [`TestCluster`](super::TestCluster).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TestClient(pub(super) usize);

pub(super) struct Clients {
    commands: Sender<Command>,
    news: Receiver<News>,
    sessions: Vec<SessionView>,
    unsent: usize,
    received: usize,
    running: usize,
    response: Option<Result<Vec<u8>, ClusterError>>,
}

#[derive(Default)]
struct SessionView {
    term: Option<i64>,
    is_closed: bool,
    inbox: Vec<Vec<u8>>,
}

impl Clients {
    /// Also returns the other ends of the channels, for the agent that runs the clients.
    pub(super) fn new() -> (Self, (Receiver<Command>, Sender<News>)) {
        let ((commands, commanded), (news_sender, news)) = (channel(), channel());
        let clients = Self {
            commands,
            news,
            sessions: Vec::new(),
            unsent: 0,
            received: 0,
            running: 0,
            response: None,
        };
        (clients, (commanded, news_sender))
    }

    pub(super) fn command(&mut self, command: Command) {
        match command {
            Command::Connect(..) => self.sessions.push(SessionView::default()),
            Command::Send(..) => self.unsent += 1,
            Command::Request(..) | Command::Query(..) => self.response = None,
            Command::Close(index) => {
                self.sessions[index].is_closed = true;
                self.unsent += 1;
            }
            Command::Run(_) => self.running += 1,
        }
        // Sending fails only if the clients' process has stopped, which is reported as such.
        let _ = self.commands.send(command);
    }

    /// Reads what the clients have reported.
    ///
    /// # Errors
    /// Returns the error of a client that has failed.
    pub(super) fn read_news(&mut self) -> Result<(), String> {
        for news in self.news.try_iter() {
            match news {
                News::Term(index, term) => self.sessions[index].term = term,
                News::Sent => self.unsent -= 1,
                News::Message(index, message) => {
                    self.received += 1;
                    self.sessions[index].inbox.push(message);
                }
                News::Response(response) => self.response = Some(response),
                News::OwnClientFinished => self.running -= 1,
                News::Failed(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Returns the handle that the next client to connect will have.
    pub(super) fn next_handle(&self) -> TestClient {
        TestClient(self.sessions.len())
    }

    pub(super) fn is_open(&self, client: TestClient) -> bool {
        self.sessions.get(client.0).is_some_and(|it| !it.is_closed)
    }

    pub(super) const fn have_sent_all(&self) -> bool {
        self.unsent == 0
    }

    /// Returns whether every client has sent everything, and is connected to this term's leader.
    pub(super) fn are_ready_in(&self, term: i64) -> bool {
        let is_ready = |it: &SessionView| it.is_closed || it.term == Some(term);
        self.have_sent_all() && self.sessions.iter().all(is_ready)
    }

    /// Returns the number of messages that all clients have received so far.
    pub(super) const fn received(&self) -> usize {
        self.received
    }

    pub(super) const fn have_own_finished(&self) -> bool {
        self.running == 0
    }

    /// Takes the outcome of the pending request. A response leaves the client's inbox.
    pub(super) fn take_response(
        &mut self,
        client: TestClient,
    ) -> Option<Result<Vec<u8>, ClusterError>> {
        let response = self.response.take()?;
        let inbox = &mut self.sessions[client.0].inbox;
        if let Some(at) = inbox
            .iter()
            .rposition(|it| Some(it) == response.as_ref().ok())
        {
            inbox.remove(at);
        }
        Some(response)
    }

    /// Takes the outcome of the pending query.
    pub(super) fn take_answer(&mut self) -> Option<Result<Vec<u8>, ClusterError>> {
        self.response.take()
    }

    pub(super) fn take_inbox(&mut self, client: TestClient) -> Vec<Vec<u8>> {
        let session = self.sessions.get_mut(client.0);
        session.map_or_else(Vec::new, |it| mem::take(&mut it.inbox))
    }
}
