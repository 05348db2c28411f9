//! The `taranis request` command.

use std::{ffi::OsString, process::ExitCode};

use clap::Args;
use taranis_cluster::{
    client::{
        ClusterContext, ClusterError, Connect, Endpoints, Level, Querier, QueryOptions, Requester,
    },
    command_line::number,
    node::NodeError,
};
use taranis_runtime::{clock::Now, config::Nanos};

use super::{
    Format,
    connection::{Connection, DriverFlag},
    egress::egress_towards,
    input::{Input, Next},
    output::Output,
};
use crate::member_files::refused;

/// The timeout of one attempt to open a session.
const ATTEMPT_NS: i64 = 5_000_000_000;

/// Send requests to a clustered service, and print its responses.
///
/// The requests are the arguments, or else the lines of standard input. The service must answer
/// each with one message. A request is sent again after a change of leader, so it may be applied
/// twice, unless you give --exactly-once. TARANIS_CLUSTER_CREDENTIALS holds NAME:PASSWORD for a
/// cluster that has users.
///
/// With --query, each message is a query, which reads the service's state without a write to the
/// log.
///
/// A pipe or a file gets the bytes unchanged. On a terminal, unprintable bytes are escaped.
#[derive(Debug, Args)]
#[command(after_help = "Example: taranis request --ingress-endpoints 0=localhost:9002 hello")]
pub(crate) struct Request {
    /// The requests.
    #[arg(value_name = "MESSAGE")]
    messages: Vec<OsString>,
    /// The members' ingress endpoints. Default: AERON_CLUSTER_INGRESS_ENDPOINTS, or else
    /// 0=localhost:9002.
    #[arg(long, value_name = "ID=HOST:PORT,…")]
    ingress_endpoints: Option<Endpoints>,
    /// The channel for responses. Default: AERON_CLUSTER_EGRESS_CHANNEL, or else a free port on the
    /// address from which this machine reaches the members.
    #[arg(long, value_name = "CHANNEL")]
    egress_channel: Option<String>,
    /// Never apply a request twice, and open a new session if the session ends. The members must
    /// run Taranis.
    #[arg(long)]
    exactly_once: bool,
    #[command(flatten)]
    query: QueryFlags,
    #[command(flatten)]
    format: Format,
    #[command(flatten)]
    driver: DriverFlag,
    /// How long to wait for the session, and for each response.
    #[arg(long, value_name = "SECONDS", default_value_t = 30)]
    #[arg(value_parser = number::<i64>(1..=1_000_000))]
    timeout: i64,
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
        let context = self.context()?;
        let by = format!("cluster {}", context.ingress_endpoints);
        let fault = |error: ClusterError| NodeError::Fault {
            by: by.trim_end().to_owned(),
            why: error.to_string(),
        };
        let is_ipc = context.ingress_channel.starts_with("aeron:ipc");
        // Validate the context now, so that errors are reported before waiting for a driver.
        Connect::new(context.clone(), Now::read()).map_err(|error| refused(error.to_string()))?;
        let input = Input::open(&self.messages, self.format)?;
        let mut connection = Connection::open(&self.driver, is_ipc)?;
        let mut requester = self.connect(&context, &mut connection, &fault)?;
        if self.exactly_once {
            requester = requester.exactly_once();
        }
        let clients = (&mut requester, Querier::new(&context));
        let done = self.converse(input, clients, &mut connection, &fault);
        requester.close(Now::read());
        // A cluster has few sessions. Without the close, it would keep this one until its timeout.
        connection.finish_sending();
        done.map(|()| ExitCode::SUCCESS)
    }

    fn context(&self) -> Result<ClusterContext, NodeError> {
        let timeout = Nanos(self.timeout * 1_000_000_000);
        let defaults = ClusterContext {
            message_timeout: Nanos(timeout.0.min(ATTEMPT_NS)),
            request_timeout: timeout,
            ..ClusterContext::default()
        };
        let mut context = defaults
            .with_env()
            .map_err(|error| NodeError::Settings(vec![error]))?;
        if let Some(endpoints) = &self.ingress_endpoints {
            context.ingress_endpoints = endpoints.to_string();
        } else if context.ingress_endpoints.is_empty() && context.ingress_channel.is_empty() {
            "0=localhost:9002".clone_into(&mut context.ingress_endpoints);
        }
        if let Some(channel) = &self.egress_channel {
            context.egress_channel.clone_from(channel);
        } else if context.egress_channel.is_empty() {
            context.egress_channel = egress_towards(&context.ingress_endpoints).unwrap_or_default();
        }
        Ok(context)
    }

    /// Opens a session. It tries again after an attempt's timeout, because a request for a session
    /// is lost if it reaches a member that is about to stop.
    fn connect(
        &self,
        context: &ClusterContext,
        connection: &mut Connection,
        fault: &impl Fn(ClusterError) -> NodeError,
    ) -> Result<Requester, NodeError> {
        let began = Now::read();
        let mut attempt = Connect::new(context.clone(), began).map_err(fault)?;
        loop {
            let now = Now::read();
            match attempt.poll(connection.client.aeron(), now) {
                Ok(Some(session)) => return Ok(session.into()),
                Ok(None) => connection.wait()?,
                Err(ClusterError::Timeout { waiting_for, .. }) => {
                    let timeout_ms = (now.mono_ns - began.mono_ns) / 1_000_000;
                    if timeout_ms >= self.timeout * 1_000 {
                        return Err(fault(ClusterError::Timeout {
                            waiting_for,
                            timeout_ms,
                        }));
                    }
                    attempt = Connect::new(context.clone(), now).map_err(fault)?;
                }
                Err(error) => return Err(fault(error)),
            }
        }
    }

    /// Sends one request at a time. It also polls between requests, to keep the session alive.
    fn converse(
        &self,
        mut input: Input,
        (requester, mut querier): (&mut Requester, Querier),
        connection: &mut Connection,
        fault: &impl Fn(ClusterError) -> NodeError,
    ) -> Result<(), NodeError> {
        let mut output = Output::new(self.format);
        let mut is_waiting = false;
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
                connection.wait()?;
                continue;
            };
            is_waiting = false;
            output.push(response);
            if !output.flush()? {
                return Ok(());
            }
        }
    }
}
