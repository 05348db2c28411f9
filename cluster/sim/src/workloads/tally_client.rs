//! A simulated exactly-once client. It checks that the sum of a [`Tally`] equals the requests that
//! were applied, plus at most those whose outcome is unknown.

use std::sync::mpsc::{Receiver, Sender, channel};

use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    clock::Now,
    config::Nanos,
    cycle::Cycle,
};
use taranis_transport::client::Aeron;

use super::tally::Tally;
use taranis_cluster::client::{ClientEvent, ClusterClient, ClusterContext, ClusterError};

/// The client gives up its session sooner than some faults end.
const SESSION_TIMEOUT: Nanos = Nanos(2_000_000_000);
/// One in this many requests makes the service close the session.
const CLOSES_EVERY: i64 = 40;
/// One in this many requests is long enough to have several fragments.
const LONG_EVERY: i64 = 16;
const LONG: usize = 3_000;

/// How the client behaves, and what it may expect.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(crate) struct TallyOptions {
    /// If this is not set, the client sends requests again without asking, which is a planted bug.
    pub(crate) is_exactly_once: bool,
    /// Whether a power failure may lose committed messages.
    pub(crate) may_lose_data: bool,
    /// Whether another cluster may answer at a member's address.
    pub(crate) may_meet_other: bool,
}

/// What the client has done so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct Progress {
    /// The number of requests that have ended, and of those among them that were answered.
    pub(crate) ended: i64,
    pub(crate) answered: i64,
    pub(crate) reconnections: i64,
    pub(crate) violation: Option<String>,
}

/// A scenario's handle to the client.
pub(crate) struct TallyControl {
    allow: Sender<i64>,
    allowed: i64,
    news: Receiver<Progress>,
    progress: Progress,
}

/// The agent that sends one request at a time.
pub(crate) struct TallyClient {
    aeron: Aeron,
    cluster_client: ClusterClient,
    options: TallyOptions,
    allow: Receiver<i64>,
    allowed: i64,
    news: Sender<Progress>,
    progress: Progress,
    /// The time at which the pending request times out.
    deadline_ns: Option<i64>,
    request_timeout_ns: i64,
    /// The bounds on the service's sum.
    least: i64,
    most: i64,
}

impl TallyControl {
    /// Lets the client begin requests up to this total.
    pub(crate) fn allow(&mut self, total: i64) {
        if total > self.allowed {
            self.allowed = total;
            // Sending fails only if the client's process has ended, which is reported as such.
            let _ = self.allow.send(total);
        }
    }

    pub(crate) fn progress(&mut self) -> &Progress {
        if let Some(latest) = self.news.try_iter().last() {
            self.progress = latest;
        }
        &self.progress
    }
}

impl TallyClient {
    pub(crate) fn new(
        aeron: Aeron,
        context: ClusterContext,
        options: TallyOptions,
    ) -> (Self, TallyControl) {
        let request_timeout_ns = context.request_timeout.0;
        let context = ClusterContext {
            message_timeout: SESSION_TIMEOUT,
            new_leader_timeout: Some(SESSION_TIMEOUT),
            client_name: "tally".to_owned(),
            ..context
        };
        let cluster_client = ClusterClient::new(context).expect("the simulated channels are valid");
        let cluster_client = if options.is_exactly_once {
            cluster_client.exactly_once()
        } else {
            cluster_client.at_least_once()
        };
        let ((allow, allowances), (tell, news)) = (channel(), channel());
        let client = Self {
            aeron,
            cluster_client,
            options,
            allow: allowances,
            allowed: 0,
            news: tell,
            progress: Progress::default(),
            deadline_ns: None,
            request_timeout_ns,
            least: 0,
            most: 0,
        };
        let control = TallyControl {
            allow,
            allowed: 0,
            news,
            progress: Progress::default(),
        };
        (client, control)
    }

    fn on_answer(&mut self, id: i64, tally: Option<Tally>) -> Result<(), String> {
        let tally = tally.ok_or_else(|| format!("the answer to request {id} is malformed"))?;
        let least = if self.options.may_lose_data {
            1
        } else {
            self.least + 1
        };
        let (sum, most) = (tally.sum, self.most + 1);
        if tally.twice != 0 {
            return Err(format!("request {} was applied twice", tally.twice));
        } else if tally.last_id != id {
            return Err(format!("request {id} got the answer to {}", tally.last_id));
        } else if !(least..=most).contains(&sum) {
            return Err(format!(
                "{sum} requests were applied up to request {id}; expected {least} to {most}"
            ));
        }
        (self.least, self.most) = (sum, sum);
        self.progress.answered += 1;
        Ok(())
    }

    fn on_error(&mut self, id: i64, error: &ClusterError, now: Now) -> Result<(), String> {
        let is_late = self.deadline_ns < Some(now.mono_ns);
        let is_answer_lost = id % CLOSES_EVERY == 0 || is_late || self.options.may_lose_data;
        let (least, most) = match error {
            ClusterError::AppliedUnanswered if is_answer_lost => (1, 1),
            ClusterError::ExactlyOnceUnavailable { may_be_applied, .. } => {
                (0, i64::from(*may_be_applied))
            }
            ClusterError::Unanswered { .. } => (0, 1),
            ClusterError::OtherCluster { .. } if self.options.may_meet_other => (0, 1),
            ClusterError::Expired | ClusterError::RolledBack { .. }
                if self.options.may_lose_data =>
            {
                (0, 1)
            }
            _ => return Err(format!("request {id} failed: {error}")),
        };
        (self.least, self.most) = (self.least + least, self.most + most);
        Ok(())
    }
}

impl Agent for TallyClient {
    fn name(&self) -> &str {
        "tally"
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let (now, id) = (cycle.now, self.progress.ended + 1);
        self.allowed = self.allow.try_iter().last().unwrap_or(self.allowed);
        let begins = self.deadline_ns.is_none() && id <= self.allowed;
        if begins {
            let length = if id % LONG_EVERY == 0 { LONG } else { 0 };
            let request = Tally::request(id, id % CLOSES_EVERY == 0, length);
            self.cluster_client.begin(&request, now);
            self.deadline_ns = Some(now.mono_ns + self.request_timeout_ns);
        }
        let polled = self.cluster_client.poll(&self.aeron, now, |event| {
            self.progress.reconnections += i64::from(matches!(event, ClientEvent::Reconnected(_)));
        });
        let checked = match polled.map(|answer| answer.map(Tally::decode)) {
            Ok(None) => return Ok(WorkStatus::Worked(begins.into())),
            Ok(Some(tally)) => self.on_answer(id, tally),
            Err(error) => self.on_error(id, &error, now),
        };
        self.progress.ended += i64::from(self.deadline_ns.take().is_some());
        self.progress.violation = self.progress.violation.take().or_else(|| checked.err());
        // The scenario may already have ended and dropped the receiver.
        let _ = self.news.send(self.progress.clone());
        Ok(WorkStatus::Worked(1))
    }
}
