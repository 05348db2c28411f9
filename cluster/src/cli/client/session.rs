//! The flags and the steps with which a command opens a client's session with a cluster.

use std::{fmt::Display, process::ExitCode};

use clap::{ArgGroup, Args};
use taranis_runtime::{clock::Now, config::Nanos};

use super::{ClusterFlags, Connection, DriverFlag, Endpoint, refused};
use crate::{
    cli::remote::RemoteContext,
    client::{
        AWAITING_MEMBER, ClusterClient, ClusterContext, ClusterError, ClusterSession, Connect,
        ENDPOINTS_VARIABLE,
    },
    connection::egress::egress_towards,
    node::NodeError,
    program::number,
};

/// The timeout of one attempt to open a session.
const ATTEMPT_NS: i64 = 5_000_000_000;
/// The id under which a member is tried whose id the user has not given. No member has it, so a
/// follower's redirect is never mistaken for one to the same member.
const UNKNOWN_ID: i32 = i32::MAX;
const UNREACHABLE: &str = "Check the endpoints, and that the members can reach this machine. If they \
    require encryption, they must trust the key of this command's driver, or of --key. A node without \
    keys does not answer another user";

/// The flags for a session with a cluster.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("driver").args(["dir", "key"])))]
pub struct SessionFlags {
    #[command(flatten)]
    cluster: ClusterFlags,
    /// The channel for responses. Default: AERON_CLUSTER_EGRESS_CHANNEL, or else a free port on the
    /// address from which this machine reaches the members.
    #[arg(long, value_name = "CHANNEL")]
    egress_channel: Option<String>,
    #[command(flatten)]
    driver: DriverFlag,
    /// How long to wait for the session, and for each response.
    #[arg(long, value_name = "SECONDS", default_value_t = 30)]
    #[arg(value_parser = number::<i64>(1..=1_000_000))]
    timeout: i64,
}

/// Validated settings for a session, so that errors are reported before waiting for a driver.
pub struct SessionPlan<'a> {
    flags: &'a SessionFlags,
    /// The client's settings.
    pub context: ClusterContext,
    attempts: Vec<String>,
    /// How errors name the cluster.
    name: String,
}

impl SessionFlags {
    /// `needs_ids` is whether the command refuses endpoints without member ids.
    pub fn plan(&self, needs_ids: bool) -> Result<SessionPlan<'_>, NodeError> {
        let mut context = self.context()?;
        let name = format!("cluster {}", context.ingress_endpoints);
        let attempts = Self::attempts(&context.ingress_endpoints, needs_ids)?;
        context.ingress_endpoints.clone_from(&attempts[0]);
        if context.egress_channel.is_empty() {
            context.egress_channel = egress_towards(&attempts.join(",")).unwrap_or_default();
        }
        Connect::new(context.clone(), Now::read()).map_err(|error| refused(error.to_string()))?;
        Ok(SessionPlan {
            flags: self,
            context,
            attempts,
            name,
        })
    }

    fn context(&self) -> Result<ClusterContext, NodeError> {
        let timeout = Nanos(self.timeout * 1_000_000_000);
        let defaults = ClusterContext {
            message_timeout: Nanos(timeout.0.min(ATTEMPT_NS)),
            request_timeout: timeout,
            ..ClusterContext::new(self.cluster.endpoints().unwrap_or_default())
        };
        let mut context = defaults
            .with_env()
            .map_err(|error| NodeError::Settings(vec![error]))?;
        if let Some(credentials) = self.cluster.credentials("TARANIS_CLUSTER_CREDENTIALS")? {
            context.credentials = credentials;
        }
        if context.ingress_endpoints.is_empty() && context.ingress_channel.is_empty() {
            "0=localhost:9002".clone_into(&mut context.ingress_endpoints);
        }
        if let Some(channel) = &self.egress_channel {
            context.egress_channel.clone_from(channel);
        }
        Ok(context)
    }

    /// Returns the ingress endpoints for successive attempts to connect. Without ids, each attempt
    /// tries one member, because the leader's response does not say which endpoint has reached it.
    fn attempts(endpoints: &str, needs_ids: bool) -> Result<Vec<String>, NodeError> {
        let mut entries = endpoints.split(',').filter(|it| !it.trim().is_empty());
        if entries.all(|it| it.contains('=')) {
            return Ok(vec![endpoints.to_owned()]);
        }
        if needs_ids {
            return Err(refused(format!(
                "the endpoints `{}` lack member ids, which consume, --exactly-once and --member need; expected ID=HOST:PORT,…",
                endpoints.escape_debug()
            )));
        }
        let all = Endpoint::parse_all(ENDPOINTS_VARIABLE, endpoints)?.into_iter();
        Ok(all
            .map(|it| format!("{}={}", it.id.unwrap_or(UNKNOWN_ID), it.address))
            .collect())
    }
}

impl SessionPlan<'_> {
    /// Opens the session, lets `converse` use it, and closes it.
    pub fn with_session(
        &self,
        converse: impl FnOnce(&mut ClusterSession, &mut Connection) -> Result<(), NodeError>,
    ) -> Result<ExitCode, NodeError> {
        self.with_connection(|connection| {
            let mut session = self.connect(connection)?;
            let done = converse(&mut session, connection);
            session.close(Now::read());
            done
        })
    }

    /// Like [`Self::with_session`], with a client that has the `options` and replaces a session that ends.
    pub(crate) fn with_client(
        &self,
        options: impl FnOnce(ClusterClient) -> ClusterClient,
        converse: impl FnOnce(&mut ClusterClient, &mut Connection) -> Result<(), NodeError>,
    ) -> Result<ExitCode, NodeError> {
        self.with_connection(|connection| {
            let mut client = options(self.connect(connection)?.into());
            let done = converse(&mut client, connection);
            client.close(Now::read());
            done
        })
    }

    /// Connects to a driver for `converse`, which opens and closes a session itself.
    pub(crate) fn with_connection(
        &self,
        converse: impl FnOnce(&mut Connection) -> Result<(), NodeError>,
    ) -> Result<ExitCode, NodeError> {
        let is_ipc = self.context.ingress_channel.starts_with("aeron:ipc");
        let keys = Some(&self.flags.cluster).filter(|it| it.has_key());
        let mut connection = Connection::open_with_keys(&self.flags.driver, is_ipc, keys)?;
        converse(&mut connection).map(|()| ExitCode::SUCCESS)
    }

    /// Returns how to reach the admin channel of the same members, as the same user.
    pub fn remote(&self) -> Result<RemoteContext, NodeError> {
        let endpoints = Endpoint::parse_all(ENDPOINTS_VARIABLE, &self.attempts.join(","))?;
        let mut context = RemoteContext {
            endpoints: endpoints.into_iter().map(|it| it.address).collect(),
            credentials: self.context.credentials.clone(),
            ..RemoteContext::default()
        };
        context.encrypt_like(&self.flags.cluster.encryption()?)?;
        Ok(context)
    }

    /// Returns an error that names the cluster.
    pub(crate) fn fault(&self, why: impl Display) -> NodeError {
        NodeError::fault(self.name.trim_end(), why.to_string())
    }

    /// Opens a session. It tries again after an attempt's timeout, because a request for a session
    /// is lost if it reaches a member that is about to stop.
    fn connect(&self, connection: &mut Connection) -> Result<ClusterSession, NodeError> {
        let (context, attempts, fault) = (&self.context, &self.attempts, |error| self.fault(error));
        let (began, mut failed) = (Now::read(), 0);
        let mut attempt = Connect::new(context.clone(), began).map_err(fault)?;
        loop {
            let now = Now::read();
            match attempt.poll(connection.client.aeron(), now) {
                Ok(Some(session)) => return Ok(session),
                Ok(None) => connection.wait()?,
                Err(ClusterError::Timeout { waiting_for, .. }) => {
                    let timeout_ms = (now.mono_ns - began.mono_ns) / 1_000_000;
                    if timeout_ms >= self.flags.timeout * 1_000 {
                        return Err(match waiting_for {
                            AWAITING_MEMBER => self.fault(format!(
                                "not connected to the cluster within {timeout_ms} ms while \
                                 {waiting_for}. {UNREACHABLE}"
                            )),
                            _ => fault(ClusterError::Timeout {
                                waiting_for,
                                timeout_ms,
                            }),
                        });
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
}
