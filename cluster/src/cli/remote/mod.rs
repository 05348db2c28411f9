//! The tool's side of remote administration (`Remote`).

mod change;
pub(super) mod link;
mod links;
mod replies;
pub mod scrub;
mod status;
pub mod timings;

use std::{
    hash::{BuildHasher as _, RandomState},
    net::SocketAddr,
    thread,
    time::Duration,
};

use taranis_runtime::{
    clock::Now,
    sbe::{Decode as _, Message as _},
    signals::Signals,
};
use taranis_transport::{
    driver::encryption::EncryptionSettings,
    security::Secret,
    uri::{HostPort, keys},
};

use link::{Link, QUERY_INTERVAL_NS, printable};
use links::Links;
pub use status::ClusterStatus;

use crate::{
    admin::{
        AdminSettings, MS,
        local::{AdminCommand, OperatorError},
        messages::{Action, Command, TimingQuery, TimingReport, Verdict},
        output::Progress,
    },
    node::{NodeError, NodeSettings, encryption_of_driver},
};

const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// How long the other members may take to answer, after the first one has.
const OTHERS_NS: i64 = 2_000 * MS;
/// How long the result of a command may take to arrive, after its timeout.
const RESULT_NS: i64 = 3_000 * MS;
/// The maximum length of `NAME:PASSWORD`, with which a query fits one frame.
const CREDENTIALS_MAX: usize = 1_024;

/// How to reach a cluster.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RemoteContext {
    /// The ingress endpoints of one or more members, as [`parse_endpoint`] returns them.
    pub endpoints: Vec<String>,
    /// The local address from which queries are sent, and the port to which members answer. By
    /// default, the kernel chooses both.
    pub(crate) reply_endpoint: Option<SocketAddr>,
    /// The members' `admin.stream_id`.
    pub(crate) stream_id: i32,
    /// The cluster id, if several clusters share the endpoints.
    pub(crate) cluster_id: Option<i32>,
    /// `NAME:PASSWORD`, or nothing.
    pub(crate) credentials: Secret,
    /// The encryption of the private driver, if the members encrypt their traffic. Unless its
    /// `peers` names others, the credentials go only to drivers in the group `members`.
    pub encryption: Option<EncryptionSettings>,
}

impl Default for RemoteContext {
    fn default() -> Self {
        Self {
            endpoints: Vec::new(),
            reply_endpoint: None,
            stream_id: AdminSettings::default().stream_id,
            cluster_id: None,
            credentials: Secret::default(),
            encryption: None,
        }
    }
}

impl RemoteContext {
    /// Sets `encryption` to that of a driver with these settings.
    ///
    /// # Errors
    /// [`NodeError::Settings`] if encryption is on, but a key file is not named.
    pub fn encrypt_like(&mut self, settings: &NodeSettings) -> Result<(), NodeError> {
        self.encryption = encryption_of_driver(settings)?;
        Ok(())
    }
}

/// Parses `HOST:PORT`, or `ID=HOST:PORT` as in a client's ingress endpoints, and returns
/// `HOST:PORT`.
///
/// # Errors
/// A description of what is allowed.
pub fn parse_endpoint(text: &str) -> Result<String, &'static str> {
    let endpoint = match text.trim().split_once('=') {
        Some((id, endpoint)) if id.parse::<u32>().is_ok() => endpoint,
        _ => text.trim(),
    };
    let is_plain = |it: char| it.is_ascii_alphanumeric() || ".-_:[]%".contains(it);
    let has_port = HostPort::parse(keys::ENDPOINT, endpoint).is_ok_and(|it| it.port != 0);
    (has_port && !endpoint.starts_with(':') && endpoint.chars().all(is_plain))
        .then(|| endpoint.to_owned())
        .ok_or("expected HOST:PORT, with a port from 1 to 65535")
}

/// Returns a number that others cannot predict. The operating system seeds `RandomState`.
pub(super) fn random() -> i64 {
    RandomState::new().hash_one(0).cast_signed()
}

/// A connection to all members of a cluster, through a private media driver. Its methods block.
pub struct Remote {
    links: Links,
    signals: Signals,
    command_id: i64,
}

/// The time that an operation has taken, and its limit.
#[derive(Clone, Copy)]
pub(super) struct Wait {
    began_ns: i64,
    limit_ns: i64,
}

impl Wait {
    pub(super) fn of(timeout: Duration) -> Self {
        Self::of_ns(i64::try_from(timeout.as_nanos()).unwrap_or(i64::MAX))
    }

    pub(super) fn of_ns(limit_ns: i64) -> Self {
        let began_ns = Now::read().mono_ns;
        Self { began_ns, limit_ns }
    }

    fn waited_ms(self) -> i64 {
        (Now::read().mono_ns - self.began_ns) / MS
    }

    fn left_ns(self) -> i64 {
        self.limit_ns - (Now::read().mono_ns - self.began_ns)
    }

    pub(super) fn is_over(self) -> bool {
        self.left_ns() < 0
    }
}

impl Remote {
    /// Starts the private driver. Every method fails with [`OperatorError::Interrupted`] once one
    /// of `signals` is raised.
    ///
    /// # Errors
    /// [`NodeError::Settings`] if the credentials are too long, and a driver's start-up errors.
    pub fn connect(context: RemoteContext, signals: Signals) -> Result<Self, NodeError> {
        let length = context.credentials.as_bytes().len();
        if length > CREDENTIALS_MAX {
            return Err(NodeError::contradiction(format!(
                "NAME:PASSWORD has {length} bytes; expected at most {CREDENTIALS_MAX}"
            )));
        }
        Ok(Self {
            links: Links::open(context)?,
            signals,
            command_id: 0,
        })
    }

    /// Waits up to `timeout` for a first answer, and briefly for the other members' answers.
    ///
    /// # Errors
    /// [`OperatorError::NoAnswer`] if no member answers or accepts the login.
    pub fn status(&mut self, timeout: Duration) -> Result<ClusterStatus, NodeError> {
        self.await_members(Wait::of(timeout))?;
        let others = Wait::of_ns(OTHERS_NS);
        loop {
            let status = self.links.status();
            if self.is_confirmed()? && status.is_complete() || others.is_over() {
                return Ok(status);
            }
            self.poll()?;
        }
    }

    /// Keeps querying the members for `interval`, and returns their status.
    ///
    /// # Errors
    /// Fails if this machine cannot receive answers.
    pub fn status_after(&mut self, interval: Duration) -> Result<ClusterStatus, NodeError> {
        let wait = Wait::of(interval);
        while !wait.is_over() {
            self.poll()?;
        }
        Ok(self.links.status())
    }

    /// Waits up to `timeout` until the cluster [is healthy](ClusterStatus::is_healthy), and returns
    /// the last status.
    ///
    /// # Errors
    /// As [`Self::status`].
    pub fn await_health(&mut self, timeout: Duration) -> Result<ClusterStatus, NodeError> {
        let (wait, mut progress) = (Wait::of(timeout), Progress::start());
        self.await_cluster(wait)?;
        let mut others = None;
        loop {
            let status = self.links.status();
            // A learner does not count for the health, but would be shown as silent before it has answered.
            let mut has_waited = || {
                others
                    .get_or_insert_with(|| Wait::of_ns(OTHERS_NS))
                    .is_over()
            };
            if status.is_healthy() && (status.is_complete() || has_waited()) || wait.is_over() {
                return Ok(status);
            }
            progress.update(|| status.summary());
            self.poll()?;
        }
    }

    /// Sends an admin command to the leader, waits up to `timeout` for it to complete, and returns
    /// a description of the result.
    ///
    /// # Errors
    /// [`NodeError::Operator`] if there is no leader, or the command does not succeed in time.
    pub fn command(
        &mut self,
        command: AdminCommand,
        timeout: Duration,
    ) -> Result<String, NodeError> {
        let (text, _) = self.carry_out(Action::Toggle(command), None, Wait::of(timeout))?;
        Ok(text)
    }

    /// Transfers the leadership to the member `to`, or to any other, and returns the new leader's
    /// id. If `from` is set and another member leads, this only returns that member's id.
    ///
    /// # Errors
    /// As [`Self::command`].
    pub fn transfer(
        &mut self,
        from: Option<i32>,
        to: Option<i32>,
        timeout: Duration,
    ) -> Result<i32, NodeError> {
        let (_, leader) = self.carry_out(Action::Transfer(to), from, Wait::of(timeout))?;
        Ok(leader)
    }

    /// Activates a version of the services' logic, as
    /// [`Member::activate`](crate::admin::local::Member::activate) does.
    ///
    /// # Errors
    /// As [`Self::command`].
    pub fn activate(&mut self, version: u16, timeout: Duration) -> Result<String, NodeError> {
        let (text, _) = self.carry_out(Action::Activate(version), None, Wait::of(timeout))?;
        Ok(text)
    }

    /// Runs a command on the leader, unless `only_on` names another member. Returns the result, and
    /// the id of the member that leads afterwards.
    fn carry_out(
        &mut self,
        action: Action,
        only_on: Option<i32>,
        wait: Wait,
    ) -> Result<(String, i32), NodeError> {
        let mut progress = Progress::start();
        self.await_cluster(wait)?;
        if let Some(id) = only_on {
            self.links.status().check_member(id)?;
        }
        let others = Wait::of_ns(OTHERS_NS);
        loop {
            let status = self.links.status();
            if let Some(leader) = status.leader() {
                if let Some(id) = only_on.filter(|id| *id != leader) {
                    // The first report may come from a deposed leader, whom `id` has succeeded.
                    if status.has_report_of(id) || others.is_over() {
                        return Ok((String::new(), leader));
                    }
                    self.poll()?;
                    continue;
                }
                if let Some(index) = self.links.index_of(leader)
                    && let Some((text, successor)) = self.run(index, action, wait, &mut progress)?
                {
                    return Ok((text, successor.unwrap_or(leader)));
                }
            }
            if wait.is_over() {
                let (waited_ms, members) = (wait.waited_ms(), status.summary());
                return Err(OperatorError::NoLeader { waited_ms, members }.into());
            }
            progress.update(|| format!("waiting for a leader: {}", status.summary()));
            self.poll()?;
        }
    }

    /// Runs a command on one link. Returns `None` if it has certainly not run, because the member
    /// does not lead or has not answered yet. In no other case may it be sent again under a new id.
    fn run(
        &mut self,
        index: usize,
        action: Action,
        wait: Wait,
        progress: &mut Progress,
    ) -> Result<Option<(String, Option<i32>)>, NodeError> {
        let may_answer_elsewhere = self.links.has_unanswered() && !wait.is_over();
        let link = self.links.get_mut(index);
        let endpoint = link.endpoint.clone();
        let failed = |why| NodeError::from(OperatorError::Remote { endpoint, why });
        let Some(report) = link.report() else {
            let is_final = link.refusal().is_some() || !may_answer_elsewhere;
            let problem = link.problem().filter(|_| is_final);
            return problem.map_or(Ok(None), |why| Err(failed(why)));
        };
        self.command_id += 1;
        let command = Command {
            token: link.token,
            challenge: report.challenge,
            command_id: self.command_id,
            timeout_ms: wait.left_ns().max(0) / MS,
            code: action.code(),
            to: action.argument(),
        };
        let result = Wait::of_ns(wait.left_ns().max(0).saturating_add(RESULT_NS));
        let (mut resend, mut written) = (Wait::of_ns(-1), None);
        loop {
            let link = self.links.get_mut(index);
            if let Some(outcome) = link
                .outcome()
                .filter(|it| it.command_id == command.command_id)
            {
                return match outcome.verdict {
                    Verdict::Done => Ok(Some((printable(outcome.text), outcome.leader_member_id))),
                    Verdict::Failed => Err(failed(printable(outcome.text))),
                    Verdict::NotLeader => {
                        link.forget_report();
                        Ok(None)
                    }
                };
            }
            let is_new_session = link
                .report()
                .is_some_and(|it| it.challenge != command.challenge);
            if is_new_session || result.is_over() {
                let whose = if action == Action::Scrub {
                    "member"
                } else {
                    "leader"
                };
                return Err(failed(format!(
                    "{} was sent, but its result is unknown; the {whose}'s log shows whether it ran",
                    action.name()
                )));
            }
            if resend.is_over() && link.send(&command.to_vec()) {
                resend = Wait::of_ns(QUERY_INTERVAL_NS);
            }
            written = written.max(link.report().and_then(|it| it.snapshot_bytes));
            progress.update(|| crate::admin::local::progress_of(action.name(), written));
            self.poll()?;
        }
    }

    /// Returns the ids of all members, or the one that is named, once those that run have answered.
    fn member_ids(&mut self, only: Option<i32>, timeout: Duration) -> Result<Vec<i32>, NodeError> {
        // This drops the reports that have become stale since the last call.
        self.poll()?;
        self.await_cluster(Wait::of(timeout))?;
        let status = self.status(timeout)?;
        Ok(match only {
            Some(id) => status.check_member(id).map(|()| vec![id])?,
            None => self.links.member_ids().collect(),
        })
    }

    /// Returns a member's encoded answer, unless it gives none in time.
    fn ask_timings(
        &mut self,
        member_id: i32,
        mut query: TimingQuery,
    ) -> Result<Option<Vec<u8>>, NodeError> {
        let (wait, mut resend) = (Wait::of_ns(OTHERS_NS), Wait::of_ns(-1));
        self.command_id += 1;
        while let Some(index) = self.links.index_of(member_id).filter(|_| !wait.is_over()) {
            let link = self.links.get_mut(index);
            (query.token, query.id) = (link.token, self.command_id);
            if TimingReport::decode(&link.timings).is_ok_and(|it| it.id == query.id) {
                return Ok(Some(std::mem::take(&mut link.timings)));
            }
            if resend.is_over() && link.send(&query.to_vec()) {
                resend = Wait::of_ns(QUERY_INTERVAL_NS);
            }
            self.poll()?;
        }
        Ok(None)
    }

    /// Waits until a majority of the user's endpoints is known to belong to one cluster. A mistyped one may lead
    /// to another, which answers first. A cluster that has lost its majority cannot show one, so it is enough that no
    /// other cluster answers.
    fn await_cluster(&mut self, wait: Wait) -> Result<(), NodeError> {
        self.await_members(wait)?;
        let (others, mut progress) = (Wait::of_ns(OTHERS_NS), Progress::start());
        while !(self.is_confirmed()? || others.is_over() && self.links.awaits_voters()) {
            let [confirmed, given] = self.links.confirmed()?;
            if wait.is_over() {
                return Err(OperatorError::UnknownEndpoints { confirmed, given }.into());
            }
            progress.update(|| {
                format!("only {confirmed} of the {given} endpoints are known to belong to the cluster that has answered")
            });
            self.poll()?;
        }
        Ok(())
    }

    /// Returns whether a majority of the user's endpoints is known to belong to the cluster.
    fn is_confirmed(&self) -> Result<bool, OperatorError> {
        self.links
            .confirmed()
            .map(|[confirmed, given]| confirmed > given / 2)
    }

    /// Waits for the first report, which names all members.
    fn await_members(&mut self, wait: Wait) -> Result<(), NodeError> {
        while !self.links.knows_members() {
            let links = self.links.all();
            // A hostname that cannot be resolved yet is retried, but a refused login is final.
            if wait.is_over() || links.iter().all(|it| it.refusal().is_some()) {
                let describe = |link: &Link| {
                    let silent = || format!("no answer within {} ms", wait.waited_ms());
                    let problem = link.problem().unwrap_or_else(silent);
                    format!("{}: {problem}", link.endpoint)
                };
                let problems = self.links.problems();
                return Err(OperatorError::NoAnswer {
                    is_silent: problems.is_empty() && links.iter().all(|it| it.problem().is_none()),
                    endpoints: links.iter().map(describe).chain(problems).collect(),
                }
                .into());
            }
            self.poll()?;
        }
        Ok(())
    }

    fn poll(&mut self) -> Result<(), NodeError> {
        if let Some(signal) = self.signals.raised() {
            return Err(OperatorError::Interrupted { signal }.into());
        }
        thread::park_timeout(POLL_INTERVAL);
        self.links.poll()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_is_a_host_and_a_port_and_never_part_of_a_channel() {
        for (text, endpoint) in [("a-1.b:9", "a-1.b:9"), (" 2=[::1]:9", "[::1]:9")] {
            assert_eq!(parse_endpoint(text).as_deref(), Ok(endpoint));
        }
        for text in [
            "",
            "a",
            ":9",
            "a:0",
            "a:65536",
            "a:9|ttl=1",
            "a|b:9",
            "x=a:9",
        ] {
            assert!(parse_endpoint(text).is_err(), "{text}");
        }
    }
}
