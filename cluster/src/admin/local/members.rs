//! The membership query, which asks one member for the list of all members, as Aeron's
//! `ClusterTool` does (08 §7.3).

use std::{
    path::{Path, PathBuf},
    thread,
    time::Duration,
};

use taranis_runtime::{clock::Now, sbe::Message as _};
use taranis_transport::client::{Client, Context, Handlers, Publication, Subscription};

use super::{POLL_INTERVAL, error::OperatorError};
use crate::{
    admin::output::{Cell, Table},
    consensus::codecs::{
        ServiceControl,
        service::{ClusterMembersExtendedResponse, ClusterMembersQuery},
    },
    module::ModuleContext,
};

/// The interval at which the query is resent. A member in an election may miss a query.
const RESEND_INTERVAL_NS: i64 = 200_000_000;
const HEADS: [&str; 8] = [
    "id",
    "leads",
    "leadership_term_id",
    "log_position",
    "silent_ms",
    "ingress_endpoint",
    "archive_endpoint",
    "votes",
];

/// The indexes of columns in `HEADS`.
const ID: usize = 0;
const LOG_POSITION: usize = 3;
const SILENT_MS: usize = 4;
const VOTES: usize = 7;

/// The cluster's members, as one member sees them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Members {
    /// The id of the member that was queried.
    pub(crate) member_id: i32,
    /// The id of the leader, if the queried member knows one.
    pub(crate) leader: Option<i32>,
    /// A table with one row for each member.
    pub(crate) table: Table,
}

/// The channel and streams on which a consensus module communicates with its services and tools.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Control {
    /// The value of `cluster.control_channel`.
    pub(crate) channel: String,
    /// The value of `cluster.consensus_module_stream_id`.
    pub(crate) module_stream_id: i32,
    /// The value of `cluster.service_stream_id`.
    pub(crate) service_stream_id: i32,
}

impl Default for Control {
    /// Returns Aeron's defaults.
    fn default() -> Self {
        Self::of(&ModuleContext::default())
    }
}

impl Control {
    pub(crate) fn of(context: &ModuleContext) -> Self {
        Self {
            channel: context.control_channel.clone(),
            module_stream_id: context.consensus_module_stream_id,
            service_stream_id: context.service_stream_id,
        }
    }
}

/// A connection to a member's control streams, for sending one query or request at a time.
pub(crate) struct MembersQueryClient {
    aeron_dir: PathBuf,
    answers: Subscription,
    questions: Publication,
    client: Client,
}

impl MembersQueryClient {
    pub(super) fn connect(aeron_dir: &Path, control: &Control) -> Result<Self, OperatorError> {
        let mut client = Client::launch(Context::new(aeron_dir), Handlers::default())?;
        Ok(Self {
            aeron_dir: aeron_dir.to_owned(),
            answers: client.add_subscription(&control.channel, control.service_stream_id)?,
            questions: client.add_publication(&control.channel, control.module_stream_id)?,
            client,
        })
    }

    pub(super) fn next_correlation_id(&self) -> i64 {
        self.client.aeron().next_correlation_id()
    }

    /// Offers a message once its answer can be received, and returns whether it was accepted.
    pub(super) fn send(&mut self, message: &[u8]) -> bool {
        self.answers.is_connected() && self.questions.offer(message).is_ok()
    }

    pub(super) fn poll(&mut self, mut handler: impl FnMut(&[u8])) {
        self.answers.poll(64, |message| handler(message.payload));
    }

    pub(super) fn ask(&mut self, timeout: Duration) -> Result<Members, OperatorError> {
        let correlation_id = self.next_correlation_id();
        let question = ClusterMembersQuery {
            correlation_id,
            extended: true,
        }
        .to_vec();
        let began_ns = Now::read().mono_ns;
        let (mut next_ns, mut found) = (began_ns, None);
        loop {
            let now_ns = Now::read().mono_ns;
            if now_ns >= next_ns && self.questions.offer(&question).is_ok() {
                next_ns = now_ns + RESEND_INTERVAL_NS;
            }
            self.answers.poll(10, |message| {
                if let Ok(ServiceControl::ClusterMembersExtendedResponse(answer)) =
                    ServiceControl::decode(message.payload)
                    && answer.correlation_id == correlation_id
                {
                    found = Some(Members::of(&answer));
                }
            });
            if let Some(found) = found {
                return Ok(found);
            }
            let waited_ns = now_ns - began_ns;
            if u128::try_from(waited_ns).unwrap_or(0) > timeout.as_nanos() {
                return Err(OperatorError::Silent {
                    aeron_dir: self.aeron_dir.clone(),
                    waited_ms: waited_ns / 1_000_000,
                });
            }
            thread::park_timeout(POLL_INTERVAL);
        }
    }
}

impl Members {
    /// Queries the member that uses the driver in `aeron_dir`.
    ///
    /// # Errors
    /// [`OperatorError::Client`] if the Aeron client for the query fails, or
    /// [`OperatorError::Silent`] if there is no response within `timeout`.
    pub(crate) fn ask(
        aeron_dir: &Path,
        control: &Control,
        timeout: Duration,
    ) -> Result<Self, OperatorError> {
        MembersQueryClient::connect(aeron_dir, control)?.ask(timeout)
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = i32> {
        self.table.numbers(ID).filter_map(|id| id.try_into().ok())
    }

    /// Returns the reason, if any, why the queried member cannot transfer the leadership to `to`.
    pub(super) fn transfer_refusal(&self, to: Option<i32>) -> Option<String> {
        let own = i64::from(self.member_id);
        let ids = || self.table.numbers(ID);
        let voters = || {
            let all = ids().zip(self.table.flags(VOTES));
            all.filter_map(|(id, votes)| votes.then_some(id))
        };
        match to.map(i64::from) {
            Some(id) if id == own => {
                Some("the leader cannot transfer the leadership to itself".to_owned())
            }
            Some(id) if !ids().any(|known| known == id) => {
                let known: Vec<String> = ids().map(|id| id.to_string()).collect();
                Some(format!(
                    "there is no such member; the members are {}",
                    known.join(", ")
                ))
            }
            Some(id) if !voters().any(|voter| voter == id) => {
                Some("it is a learner; promote it first".to_owned())
            }
            None if ids().count() < 2 => Some("the cluster has only one member".to_owned()),
            None if voters().count() < 2 => Some("the cluster has only one voter".to_owned()),
            Some(_) | None => None,
        }
    }

    /// Describes how far the leader and each possible successor have come: each one's log position,
    /// and the time since it last reported.
    pub(super) fn describe_progress(&self, to: Option<i32>) -> String {
        let rows = (self.table.numbers(ID))
            .zip(self.table.numbers(LOG_POSITION))
            .zip(self.table.numbers(SILENT_MS));
        let is_involved = |id: i64| match to {
            Some(to) => id == i64::from(to) || id == i64::from(self.member_id),
            None => true,
        };
        let descriptions =
            rows.filter(|((id, _), _)| is_involved(*id))
                .map(|((id, position), silent_ms)| match silent_ms {
                    -1 => format!("member {id} has never reported its position"),
                    _ => format!(
                        "member {id} is at log position {position}, reported {silent_ms} ms ago"
                    ),
                });
        descriptions.collect::<Vec<_>>().join(", ")
    }

    pub(crate) fn of(answer: &ClusterMembersExtendedResponse<'_>) -> Self {
        let mut table = Table::new(&HEADS);
        let voters = answer.active_members.into_iter().map(|it| (it, true));
        let learners = answer.passive_members.into_iter().map(|it| (it, false));
        for (member, votes) in voters.chain(learners) {
            let heard_ns = member.time_of_last_append_ns;
            let silent_ms = match heard_ns {
                -1 => -1,
                heard_ns => answer.current_time_ns.saturating_sub(heard_ns) / 1_000_000,
            };
            table.add(vec![
                Cell::Number(member.member_id.into()),
                Cell::Is(member.member_id == answer.leader_member_id),
                Cell::Number(member.leadership_term_id),
                Cell::Number(member.log_position),
                Cell::Number(silent_ms),
                Cell::Text(member.ingress_endpoint.to_owned()),
                Cell::Text(member.archive_endpoint.to_owned()),
                Cell::Is(votes),
            ]);
        }
        Self {
            member_id: answer.member_id,
            leader: Some(answer.leader_member_id).filter(|id| *id >= 0),
            table,
        }
    }
}
