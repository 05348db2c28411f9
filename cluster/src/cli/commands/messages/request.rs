//! The `taranis request` command.

use std::{ffi::OsString, process::ExitCode};

use clap::Args;
use taranis_runtime::clock::Now;

use super::{
    Format, Hint,
    input::{Input, Next},
    output::Output,
};
use crate::{
    cli::client::{Connection, SessionFlags},
    client::{ClusterClient, ClusterError, Level, QueryOptions},
    node::NodeError,
    program::number,
};

const AUCTION_HINT: &str =
    "The example auction answers only bids, and `taranis dev --echo` anything";

/// Send requests to a clustered service, and print its responses.
///
/// The requests are the arguments, or else the lines of standard input. The service must answer
/// each with one message. No request is applied twice: if the cluster cannot tell what became of one
/// after a change of leader, the command fails. Without endpoints, the cluster is 0=localhost:9002.
///
/// With --query, each message is a query, which reads the service's state without a write to the
/// log.
///
/// A pipe or a file gets the bytes unchanged. On a terminal, unprintable bytes are escaped.
#[derive(Debug, Args)]
#[command(after_help = "Example: taranis request --endpoints localhost:9002 hello")]
pub(crate) struct Request {
    /// The requests.
    #[arg(value_name = "MESSAGE")]
    messages: Vec<OsString>,
    #[command(flatten)]
    session: SessionFlags,
    /// Send nothing to a cluster that could not tell what became of a request, such as Aeron's.
    #[arg(long)]
    exactly_once: bool,
    /// Send an unanswered request again after a change of leader or session, so that it may be applied
    /// twice.
    #[arg(long, conflicts_with = "exactly_once")]
    at_least_once: bool,
    #[command(flatten)]
    query: QueryFlags,
    #[command(flatten)]
    format: Format,
}

#[derive(Debug, Args)]
struct QueryFlags {
    /// Send queries instead of requests.
    #[arg(long)]
    query: bool,
    /// The member that answers the queries. Default: the leader.
    #[arg(long, value_name = "ID", requires = "query")]
    #[arg(value_parser = number::<i32>(0..=i32::MAX as u64))]
    member: Option<i32>,
    /// Accept answers that may be stale, if they reflect the log up to this position.
    #[arg(long, value_name = "POSITION", requires = "query")]
    #[arg(value_parser = number::<i64>(0..=i64::MAX as u64))]
    at_least: Option<i64>,
    /// The service that answers the queries. Default: 0.
    #[arg(long, value_name = "ID", requires = "query")]
    #[arg(value_parser = number::<i32>(0..=i32::MAX as u64))]
    service: Option<i32>,
}

impl QueryFlags {
    /// Returns the options of the queries, or `None` if the messages are requests.
    fn options(&self) -> Option<QueryOptions> {
        let mut options = QueryOptions::default().with_service(self.service.unwrap_or(0));
        options.member = self.member;
        options.level = self.at_least.map_or(Level::Linearizable, Level::AtLeast);
        self.query.then_some(options)
    }
}

impl Request {
    pub(crate) fn run(self) -> Result<ExitCode, NodeError> {
        let plan = self
            .session
            .plan(self.exactly_once || self.query.member.is_some())?;
        let input = Input::open(&self.messages, self.format)?;
        let options = |client: ClusterClient| match (self.exactly_once, self.at_least_once) {
            (true, _) => client.exactly_once(),
            (_, true) => client.at_least_once(),
            _ => client,
        };
        plan.with_client(options, |client, connection| {
            self.converse(input, client, connection, &|error| match error {
                ClusterError::Unanswered { .. } => plan.fault(format!("{error}. {AUCTION_HINT}")),
                _ => plan.fault(error),
            })
        })
    }

    /// Sends one request at a time. It also polls between requests, to keep the session alive.
    fn converse(
        &self,
        mut input: Input,
        client: &mut ClusterClient,
        connection: &mut Connection,
        fault: &impl Fn(ClusterError) -> NodeError,
    ) -> Result<(), NodeError> {
        let mut output = Output::new(self.format);
        let (mut is_waiting, mut hint) =
            (false, Hint::new(format!("no response yet. {AUCTION_HINT}")));
        loop {
            if !is_waiting {
                match input.poll()? {
                    Next::Message(request) => {
                        match self.query.options() {
                            Some(options) => client.begin_query(options, &request, Now::read()),
                            None => client.begin(&request, Now::read()),
                        }
                        is_waiting = true;
                        connection.pause(1)?;
                    }
                    Next::NotYet => {}
                    Next::End => return Ok(()),
                }
            }
            let polled = client.poll(connection.client.aeron(), Now::read(), |_| {});
            let response = match polled.map_err(fault)? {
                Some(response) => Some(response),
                None => {
                    let answer = client.poll_query(Now::read());
                    answer.map_err(fault)?.map(|answer| answer.bytes)
                }
            };
            let Some(response) = response else {
                hint.on_wait(is_waiting);
                connection.wait()?;
                continue;
            };
            hint.dismiss();
            is_waiting = false;
            output.push(response);
            if !output.flush()? {
                return Ok(());
            }
        }
    }
}
