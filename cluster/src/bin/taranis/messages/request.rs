//! The `taranis request` command.

use std::{ffi::OsString, process::ExitCode};

use clap::Args;
use taranis_cluster::{
    __private::{Connection, SessionFlags},
    client::{ClusterError, Level, Querier, QueryOptions, Requester},
    command_line::number,
    node::NodeError,
};
use taranis_runtime::clock::Now;

use super::{
    Format, Hint,
    input::{Input, Next},
    output::Output,
};

const AUCTION_HINT: &str =
    "The example auction answers only bids, and `taranis dev --echo` anything";

/// Send requests to a clustered service, and print its responses.
///
/// The requests are the arguments, or else the lines of standard input. The service must answer
/// each with one message. A request is sent again after a change of leader, so it may be applied
/// twice, unless you give --exactly-once. Without endpoints, the cluster is 0=localhost:9002.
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
    /// Never apply a request twice, and open a new session if the session ends. The members must
    /// run Taranis.
    #[arg(long)]
    exactly_once: bool,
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
        plan.with_session(self.exactly_once, |requester, connection| {
            let querier = Querier::new(&plan.context);
            self.converse(
                input,
                requester,
                querier,
                connection,
                &|error| match error {
                    ClusterError::Unanswered { .. } => {
                        plan.fault(format!("{error}. {AUCTION_HINT}"))
                    }
                    _ => plan.fault(error),
                },
            )
        })
    }

    /// Sends one request at a time. It also polls between requests, to keep the session alive.
    fn converse(
        &self,
        mut input: Input,
        requester: &mut Requester,
        mut querier: Querier,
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
                            Some(options) => querier.begin(options, &request, Now::read()),
                            None => requester.begin(&request, Now::read()),
                        }
                        is_waiting = true;
                        connection.pause(1)?;
                    }
                    Next::NotYet => {}
                    Next::End => return Ok(()),
                }
            }
            let response = match requester.poll(Now::read()).map_err(fault)? {
                Some(response) => Some(response),
                None => {
                    let answer = querier.poll(requester.session(), Now::read());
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
