//! A remote tool's session with one member.

use std::{collections::VecDeque, net::SocketAddr};

use taranis_runtime::sbe::{Decode as _, Message as _};
use taranis_transport::{
    client::{Aeron, ClientError, ExclusivePublication, RetriedRequest},
    security::channel_for_credentials,
};

use super::{RemoteContext, random, replies::Replies};
use crate::{
    admin::{
        MS, channel_to,
        messages::{ChangeOutcome, Goodbye, Outcome, Query, Refusal, Report, TimingReport},
    },
    client::password_hint,
    consensus::codecs::roster::ChangeVerdict,
};

/// The interval between queries, which also keep the session open.
pub(super) const QUERY_INTERVAL_NS: i64 = 250 * MS;
/// The age at which an answer no longer describes a member.
const STALE_NS: i64 = 3_000 * MS;
/// The time without an answer after which the other members' reports may overrule the last one.
const LATE_NS: i64 = 4 * QUERY_INTERVAL_NS;
/// The pause after the driver has refused the publication, for example for an unknown hostname.
const RETRY_NS: i64 = 2_000 * MS;

pub(super) struct Link {
    pub(super) endpoint: String,
    pub(super) token: i64,
    request: RetriedRequest<ExclusivePublication>,
    requests: Option<ExclusivePublication>,
    next_ns: i64,
    /// Why the driver has refused the publication.
    failure: Option<String>,
    /// The last report or refusal, and when it arrived.
    answer: Option<(Vec<u8>, i64)>,
    /// What to add to a refusal of the login.
    password_hint: &'static str,
    /// Whether several queries have gone unanswered since then.
    pub(super) is_late: bool,
    outcome: Vec<u8>,
    /// The last [`TimingReport`].
    pub(super) timings: Vec<u8>,
    /// The answers to changes that have not been taken, with their command ids.
    change_outcomes: VecDeque<(i64, ChangeVerdict, Vec<u8>)>,
}

impl Link {
    pub(super) fn new(endpoint: &str) -> Self {
        Self {
            endpoint: endpoint.to_owned(),
            token: random(),
            request: RetriedRequest::unsent(),
            requests: None,
            next_ns: i64::MIN,
            failure: None,
            answer: None,
            is_late: false,
            outcome: Vec::new(),
            timings: Vec::new(),
            password_hint: "",
            change_outcomes: VecDeque::new(),
        }
    }

    pub(super) fn report(&self) -> Option<Report<'_>> {
        Report::decode(&self.answer.as_ref()?.0).ok()
    }

    pub(super) fn outcome(&self) -> Option<Outcome<'_>> {
        Outcome::decode(&self.outcome).ok()
    }

    /// Takes the oldest answer to a request to change the members.
    pub(super) fn take_change_outcome(&mut self, id: i64) -> Option<(ChangeVerdict, Vec<u8>)> {
        self.change_outcomes.retain(|(of, ..)| *of == id);
        let (_, verdict, text) = self.change_outcomes.pop_front()?;
        Some((verdict, text))
    }

    /// Returns why the member has refused the login, or why it cannot be addressed.
    pub(super) fn problem(&self) -> Option<String> {
        match self.refusal() {
            Some(refusal) => Some(format!(
                "login refused: {}{}",
                printable(refusal.text),
                self.password_hint
            )),
            None => self.failure.clone(),
        }
    }

    pub(super) fn refusal(&self) -> Option<Refusal<'_>> {
        Refusal::decode(&self.answer.as_ref()?.0).ok()
    }

    /// Drops the last report, because the member has contradicted it.
    pub(super) fn forget_report(&mut self) {
        self.answer = None;
    }

    /// Keeps a message if it belongs to this session.
    pub(super) fn on_message(&mut self, message: &[u8], now_ns: i64) {
        if Report::decode(message).is_ok_and(|it| it.token == self.token)
            || Refusal::decode(message).is_ok_and(|it| it.token == self.token)
        {
            (self.answer, self.is_late) = (Some((message.to_vec(), now_ns)), false);
        } else if Outcome::decode(message).is_ok_and(|it| it.token == self.token) {
            self.outcome = message.to_vec();
        } else if TimingReport::decode(message).is_ok_and(|it| it.token == self.token) {
            self.timings = message.to_vec();
        } else if let Ok(it) = ChangeOutcome::decode(message)
            && it.token == self.token
        {
            self.change_outcomes
                .push_back((it.command_id, it.verdict, it.text.to_vec()));
        }
    }

    /// Connects, and sends a query when one is due.
    ///
    /// # Errors
    /// Fails if this machine cannot receive answers.
    pub(super) fn poll(
        &mut self,
        aeron: &Aeron,
        context: &RemoteContext,
        replies: &mut Replies,
        now_ns: i64,
    ) -> Result<(), ClientError> {
        self.answer.take_if(|(_, at_ns)| now_ns - *at_ns > STALE_NS);
        self.is_late = self
            .answer
            .as_ref()
            .is_some_and(|(_, at_ns)| now_ns - at_ns > LATE_NS);
        if now_ns < self.next_ns {
            return Ok(());
        }
        let Some(requests) = &self.requests else {
            self.connect(aeron, context, now_ns);
            return Ok(());
        };
        let Some(local) = requests.local_socket_addresses().pop() else {
            return Ok(());
        };
        let Some(reply_port) = replies.port(aeron, context, local.starts_with('['))? else {
            return Ok(());
        };
        self.password_hint = password_hint(context.credentials.as_bytes());
        let query = Query {
            token: self.token,
            cluster_id: context.cluster_id,
            reply_port,
            credentials: context.credentials.as_bytes(),
        };
        if self.send(&query.to_vec()) {
            self.next_ns = now_ns + QUERY_INTERVAL_NS;
        }
        Ok(())
    }

    /// Offers a message, and returns whether it was accepted.
    pub(super) fn send(&mut self, message: &[u8]) -> bool {
        let requests = self.requests.as_mut();
        requests.is_some_and(|requests| requests.offer(message).is_ok())
    }

    /// Ends the session, and returns whether there was one to end.
    pub(super) fn say_goodbye(&mut self) -> bool {
        self.send(&Goodbye { token: self.token }.to_vec())
    }

    fn connect(&mut self, aeron: &Aeron, context: &RemoteContext, now_ns: i64) {
        let send = || {
            let channel = channel_of(aeron, context, &self.endpoint)?;
            aeron.async_add_exclusive_publication(&channel, context.stream_id)
        };
        match self.request.poll(send) {
            Ok(None) => {}
            Ok(requests) => (self.requests, self.failure) = (requests, None),
            Err(error) => {
                self.failure = Some(printable(error.to_string().as_bytes()));
                (self.request, self.next_ns) = (RetriedRequest::unsent(), now_ns + RETRY_NS);
            }
        }
    }
}

/// Returns the channel for the queries to a member's endpoint.
pub(super) fn channel_of(
    aeron: &Aeron,
    context: &RemoteContext,
    endpoint: &str,
) -> Result<String, ClientError> {
    // Another member may answer at a stale address of this one.
    let mut channel = channel_to(endpoint) + "|follow-name=true";
    // A member answers to the address that the query came from.
    let host = context.reply_endpoint.map(|endpoint| endpoint.ip());
    if let Some(host) = host.filter(|host| !host.is_unspecified()) {
        channel += &format!("|control={}", SocketAddr::new(host, 0));
    }
    match context.credentials.as_bytes() {
        [] => Ok(channel),
        _ => channel_for_credentials(aeron, &channel),
    }
}

/// Converts text from the network into one line that cannot control a terminal.
pub(in crate::cli) fn printable(text: &[u8]) -> String {
    String::from_utf8_lossy(text).replace(char::is_control, " ")
}
