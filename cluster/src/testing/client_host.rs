//! The agent that runs a test's clients on the simulated client machine.

use std::{
    collections::VecDeque,
    sync::mpsc::{Receiver, Sender},
};

use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    clock::Now,
    cycle::Cycle,
};
use taranis_transport::client::Aeron;

use crate::{
    client::{ClientEvent, ClusterClient, ClusterError, QueryOptions, State},
    service::ServiceError,
};

/// The longest time between two polls of an application's own client.
const POLL_INTERVAL_NS: i64 = 1_000_000;

/// An application's own client. It is polled until it returns `true`.
pub(super) type OwnClient = Box<dyn FnMut(&Aeron, Now) -> Result<bool, ServiceError> + Send>;

/// What the test tells the agent. Sessions are numbered in the order in which they were added.
pub(super) enum Command {
    Connect(Box<ClusterClient>),
    Send(usize, Vec<u8>),
    Request(usize, Vec<u8>),
    Query(usize, QueryOptions, Vec<u8>),
    Close(usize),
    Run(OwnClient),
}

/// What the agent tells the test.
pub(super) enum News {
    /// The leadership term in which a session is connected, or `None` if it has no leader.
    Term(usize, Option<i64>),
    Sent,
    Message(usize, Vec<u8>),
    Response(Result<Vec<u8>, ClusterError>),
    OwnClientFinished,
    Failed(String),
}

pub(super) struct ClientHost {
    aeron: Aeron,
    commands: Receiver<Command>,
    news: Sender<News>,
    sessions: Vec<Option<HostedSession>>,
    own: Vec<OwnClient>,
}

struct HostedSession {
    cluster_client: Box<ClusterClient>,
    unsent: VecDeque<Vec<u8>>,
    term: Option<i64>,
}

impl ClientHost {
    pub(super) fn new(aeron: Aeron, commands: Receiver<Command>, news: Sender<News>) -> Self {
        Self {
            aeron,
            commands,
            news,
            sessions: Vec::new(),
            own: Vec::new(),
        }
    }

    fn obey(&mut self, command: Command, now: Now) {
        match command {
            Command::Connect(cluster_client) => self.sessions.push(Some(HostedSession {
                cluster_client,
                unsent: VecDeque::new(),
                term: None,
            })),
            Command::Send(index, message) => {
                if let Some(session) = &mut self.sessions[index] {
                    session.unsent.push_back(message);
                }
            }
            Command::Request(index, request) => {
                if let Some(session) = &mut self.sessions[index] {
                    session.cluster_client.begin(&request, now);
                }
            }
            Command::Query(index, options, query) => {
                if let Some(session) = &mut self.sessions[index] {
                    session.cluster_client.begin_query(options, &query, now);
                }
            }
            Command::Close(index) => {
                if let Some(session) = self.sessions[index].take() {
                    session.cluster_client.close(now);
                }
                // Sending fails only after the test has ended.
                let _ = self.news.send(News::Sent);
            }
            Command::Run(client) => self.own.push(client),
        }
    }
}

impl Agent for ClientHost {
    fn name(&self) -> &str {
        "clients"
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let (now, mut work) = (cycle.now, 0);
        while let Ok(command) = self.commands.try_recv() {
            self.obey(command, now);
            work += 1;
        }
        let mut tell = |news| {
            work += 1;
            // Sending fails only after the test has ended.
            let _ = self.news.send(news);
        };
        for (index, session) in self.sessions.iter_mut().enumerate() {
            if let Some(session) = session {
                session.poll(index, &self.aeron, now, &mut tell);
            }
        }
        self.own.retain_mut(|client| {
            match client(&self.aeron, now) {
                Ok(false) => return true,
                Ok(true) => tell(News::OwnClientFinished),
                Err(error) => tell(News::Failed(error.to_string())),
            }
            false
        });
        if !self.own.is_empty() {
            cycle.wake.at(now.mono_ns + POLL_INTERVAL_NS);
        }
        Ok(WorkStatus::Worked(work))
    }
}

impl HostedSession {
    fn poll(&mut self, index: usize, aeron: &Aeron, now: Now, tell: &mut impl FnMut(News)) {
        let polled = self.cluster_client.poll(aeron, now, |event| {
            if let ClientEvent::Message { payload, .. } = event {
                tell(News::Message(index, payload.to_vec()));
            }
        });
        match polled {
            Ok(None) => {}
            Ok(Some(response)) => tell(News::Response(Ok(response.to_vec()))),
            Err(
                error @ (ClusterError::Unanswered { .. }
                | ClusterError::Unanswerable { .. }
                | ClusterError::Rejected { .. }
                | ClusterError::OtherVersion { .. }
                | ClusterError::Undecodable { .. }
                | ClusterError::AppliedUnanswered
                | ClusterError::Expired
                | ClusterError::OutcomeUnknown
                | ClusterError::NotTaken(_)),
            ) => tell(News::Response(Err(error))),
            Err(error) => tell(News::Failed(error.to_string())),
        }
        if let Some(answer) = self.cluster_client.poll_query(now).transpose() {
            let answer = answer.map(|answer| answer.bytes.to_vec());
            tell(News::Response(answer));
        }
        while let Some(message) = self.unsent.front() {
            match self.cluster_client.offer(message, now) {
                Ok(_) => tell(News::Sent),
                Err(refused) if refused.is_temporary() => break,
                Err(refused) => tell(News::Failed(ClusterError::NotTaken(refused).to_string())),
            }
            self.unsent.pop_front();
        }
        let session = self.cluster_client.session();
        let connected = session.filter(|session| session.state() == State::Connected);
        let term = connected.map(|session| session.leadership_term_id());
        if std::mem::replace(&mut self.term, term) != term {
            tell(News::Term(index, term));
        }
    }
}
