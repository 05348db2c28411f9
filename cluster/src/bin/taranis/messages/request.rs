//! The `taranis request` command.

use std::{ffi::OsString, process::ExitCode};

use clap::{ArgGroup, Args};
use taranis_cluster::{
    client::{ClusterContext, ClusterError, Connect, Level, Querier, QueryOptions, Requester},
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
use crate::{
    cluster::flags::{ClusterFlags, ENDPOINTS_VARIABLE, Endpoint},
    member_files::refused,
};

/// The timeout of one attempt to open a session.
const ATTEMPT_NS: i64 = 5_000_000_000;
/// The id under which a member is tried whose id the user has not given. No member has it, so a
/// follower's redirect is never mistaken for one to the same member.
const UNKNOWN_ID: i32 = i32::MAX;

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
#[command(group(ArgGroup::new("driver").args(["dir", "key"])), after_help = "Example: taranis request --endpoints localhost:9002 hello")]
pub(crate) struct Request {
    /// The requests.
    #[arg(value_name = "MESSAGE")]
    messages: Vec<OsString>,
    #[command(flatten)]
    cluster: ClusterFlags,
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
        let mut context = self.context()?;
        let by = format!("cluster {}", context.ingress_endpoints);
        let attempts = self.attempts(&context.ingress_endpoints)?;
        context.ingress_endpoints.clone_from(&attempts[0]);
        if context.egress_channel.is_empty() {
            context.egress_channel = egress_towards(&attempts.join(",")).unwrap_or_default();
        }
        let fault = |error: ClusterError| NodeError::Fault {
            by: by.trim_end().to_owned(),
            why: error.to_string(),
        };
        let is_ipc = context.ingress_channel.starts_with("aeron:ipc");
        // Validate the context now, so that errors are reported before waiting for a driver.
        Connect::new(context.clone(), Now::read()).map_err(|error| refused(error.to_string()))?;
        let input = Input::open(&self.messages, self.format)?;
        let keys = Some(&self.cluster).filter(|it| it.has_key());
        let mut connection = Connection::open_with_keys(&self.driver, is_ipc, keys)?;
        let mut requester = self.connect(&context, &attempts, &mut connection, &fault)?;
        if self.exactly_once {
            requester = requester.exactly_once();
        }
        let querier = Querier::new(&context);
        let done = self.converse(input, &mut requester, querier, &mut connection, &fault);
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
        if let Some(credentials) = self.cluster.credentials("TARANIS_CLUSTER_CREDENTIALS")? {
            context.credentials = credentials;
        }
        if let Some(endpoints) = self.cluster.endpoints() {
            context.ingress_endpoints = endpoints;
        } else if context.ingress_endpoints.is_empty() && context.ingress_channel.is_empty() {
            "0=localhost:9002".clone_into(&mut context.ingress_endpoints);
        }
        if let Some(channel) = &self.egress_channel {
            context.egress_channel.clone_from(channel);
        }
        Ok(context)
    }

    /// Returns the ingress endpoints for successive attempts to connect. Without ids, each attempt
    /// tries one member, because the leader's response does not say which endpoint has reached it.
    fn attempts(&self, endpoints: &str) -> Result<Vec<String>, NodeError> {
        let mut entries = endpoints.split(',').filter(|it| !it.trim().is_empty());
        if entries.all(|it| it.contains('=')) {
            return Ok(vec![endpoints.to_owned()]);
        }
        if self.exactly_once || self.query.member.is_some() {
            return Err(refused(format!(
                "the endpoints `{}` lack member ids, which --exactly-once and --member need; expected ID=HOST:PORT,…",
                endpoints.escape_debug()
            )));
        }
        let all = Endpoint::parse_all(ENDPOINTS_VARIABLE, endpoints)?.into_iter();
        Ok(all
            .map(|it| format!("{}={}", it.id.unwrap_or(UNKNOWN_ID), it.address))
            .collect())
    }

    /// Opens a session. It tries again after an attempt's timeout, because a request for a session
    /// is lost if it reaches a member that is about to stop.
    fn connect(
        &self,
        context: &ClusterContext,
        attempts: &[String],
        connection: &mut Connection,
        fault: &impl Fn(ClusterError) -> NodeError,
    ) -> Result<Requester, NodeError> {
        let (began, mut failed) = (Now::read(), 0);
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
                    failed += 1;
                    let next = ClusterContext {
                        ingress_endpoints: attempts[failed % attempts.len()].clone(),
                        ..context.clone()
                    };
                    attempt = Connect::new(next, now).map_err(fault)?;
                }
                Err(error) => return Err(fault(error)),
            }
        }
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
