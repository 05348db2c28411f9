//! A remote tool's sessions with all members, which it finds from their reports.

use std::{thread, time::Duration};

use taranis_runtime::clock::Now;
use taranis_transport::client::ClientError;

use super::{
    RemoteContext,
    link::{Link, channel_of, printable},
    parse_endpoint,
    replies::Replies,
    status::{ClusterStatus, Sighting},
};
use crate::{
    admin::{
        local::{LEADER, OperatorError},
        messages::Report,
    },
    cli::tool_client::ToolClient,
    consensus::protocol::Code,
    module::{
        MemberRole,
        monitoring::problem::{Cause, Problem},
    },
    node::NodeError,
    node::checks::listeners::is_same_endpoint,
};

/// The maximum number of members that are contacted.
const MEMBERS_MAX: usize = 64;
/// The maximum number of endpoints that are contacted, including those of former members.
const LINKS_MAX: usize = 4 * MEMBERS_MAX;
/// The time that the driver gets to send the last messages before it stops.
const LAST_SEND: Duration = Duration::from_millis(20);

/// A member, as a report lists it.
#[derive(Debug, PartialEq, Eq)]
struct Listed {
    id: i32,
    endpoint: String,
    role: MemberRole,
}

/// Orders reports by how current their lists of members are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Freshness {
    /// The term, if the member has a roster and its election has ended.
    term: Option<i64>,
    roster_version: i64,
    leads: bool,
}

pub(super) struct Links {
    context: RemoteContext,
    links: Vec<Link>,
    members: Vec<Listed>,
    /// The freshness of the report that `members` comes from.
    freshness: Freshness,
    replies: Replies,
    driver: ToolClient,
}

impl Links {
    pub(super) fn open(context: RemoteContext) -> Result<Self, NodeError> {
        let driver = ToolClient::start(context.encryption.as_ref())?;
        for endpoint in &context.endpoints {
            channel_of(driver.aeron(), &context, endpoint)?;
        }
        Ok(Self {
            driver,
            links: context.endpoints.iter().map(|it| Link::new(it)).collect(),
            context,
            members: Vec::new(),
            freshness: Freshness::default(),
            replies: Replies::default(),
        })
    }

    pub(super) fn all(&self) -> &[Link] {
        &self.links
    }

    pub(super) fn get_mut(&mut self, index: usize) -> &mut Link {
        &mut self.links[index]
    }

    /// Returns what the private driver has logged, such as a handshake that a member has refused.
    pub(super) fn problems(&self) -> Vec<String> {
        let is_encrypted = self.context.encryption.is_some();
        let logged = is_encrypted.then(|| self.driver.errors());
        logged.unwrap_or_default()
    }

    /// Returns whether any member has sent a report yet.
    pub(super) const fn knows_members(&self) -> bool {
        !self.members.is_empty()
    }

    /// Returns whether an endpoint that the user gave has neither answered nor failed. It may be the
    /// address of a member whose own name does not resolve here.
    pub(super) fn has_unanswered(&self) -> bool {
        let mut given = self.links.iter().take(self.context.endpoints.len());
        given.any(|link| link.report().is_none() && link.problem().is_none())
    }

    /// Returns how many of the endpoints that the user gave are known to be of the members' cluster, and how many
    /// there are.
    ///
    /// # Errors
    /// Fails if one that is not a member's has answered for another cluster.
    pub(super) fn confirmed(&self) -> Result<[usize; 2], OperatorError> {
        let of_members: Vec<_> = self
            .member_ids()
            .filter_map(|id| self.index_of(id))
            .collect();
        let named = |index: &usize| Some((*index, self.links[*index].report()?.identity()?));
        let own = of_members.iter().find_map(named);
        let (mut count, given) = (0, self.context.endpoints.len());
        for (index, link) in self.links.iter().enumerate().take(given) {
            let mut listed = self.members.iter().map(|it| &it.endpoint);
            let is_listed = listed.clone().any(|it| *it == link.endpoint);
            match own.zip(named(&index)) {
                _ if is_listed || of_members.contains(&index) => count += 1,
                Some(((_, ours), (_, theirs))) if ours == theirs => count += 1,
                Some(((member, _), _)) => {
                    let (one, other) = (self.links[member].endpoint.clone(), link.endpoint.clone());
                    return Err(OperatorError::TwoClusters { one, other });
                }
                None => count += usize::from(listed.any(|it| is_same_endpoint(it, &link.endpoint))),
            }
        }
        Ok([count, given])
    }

    /// Returns whether the cluster waits for its voters, as after `force`, which leaves the lost ones out of its list.
    pub(super) fn awaits_voters(&self) -> bool {
        let cause = |id| {
            let report = self.links[self.index_of(id)?].report()?;
            Problem::of(report.commit_problem)?.cause()
        };
        (self.member_ids()).any(|id| cause(id) == Some(Cause::VotersAwaited))
    }

    /// Returns whether a leader's roster lacks this member.
    #[cfg(feature = "cli")]
    pub(super) fn is_unlisted(&self, id: i32) -> bool {
        self.freshness.leads && self.member_ids().all(|it| it != id)
    }

    pub(super) fn member_ids(&self) -> impl Iterator<Item = i32> {
        self.members.iter().map(|member| member.id)
    }

    /// Receives answers, and sends the queries that are due.
    pub(super) fn poll(&mut self) -> Result<(), NodeError> {
        let now_ns = Now::read().mono_ns;
        let mut has_news = false;
        self.replies.poll(|message| {
            has_news = true;
            for link in &mut self.links {
                link.on_message(message, now_ns);
            }
        });
        if has_news {
            self.learn_members();
        }
        self.send_queries(now_ns).map_err(|error| NodeError::Fault {
            by: match self.context.reply_endpoint {
                Some(endpoint) => format!("answers cannot be received on {endpoint}"),
                None => "answers cannot be received".to_owned(),
            },
            why: printable(error.to_string().as_bytes()),
        })
    }

    fn send_queries(&mut self, now_ns: i64) -> Result<(), ClientError> {
        let (aeron, context) = (self.driver.aeron(), &self.context);
        // Bind an endpoint that the user has chosen first, so that a mistake in it is named.
        if let Some(endpoint) = context.reply_endpoint
            && (self.replies.port(aeron, context, endpoint.is_ipv6())?).is_none()
        {
            return Ok(());
        }
        let mut links = self.links.iter_mut();
        links.try_for_each(|link| link.poll(aeron, context, &mut self.replies, now_ns))
    }

    /// Takes the members from the first report, and later from the members' newest roster.
    fn learn_members(&mut self) {
        let report = if self.knows_members() {
            let of_members = self.member_ids().filter_map(|id| self.index_of(id));
            let mut reports: Vec<_> = of_members
                .filter_map(|it| self.links[it].report())
                .collect();
            // Nodes that wait to be added list only their own settings, which may lack the leader.
            let is_in_cluster = |it: &Report<'_>| it.roster_version > 0 || it.commit_position > 0;
            if self.freshness.roster_version == 0 && !reports.iter().any(is_in_cluster) {
                reports = self.links.iter().filter_map(Link::report).collect();
                reports.retain(|it| Some(it.cluster_id) == self.context.cluster_id);
            }
            let reports = reports.into_iter();
            let newest = (reports.filter(|it| it.roster_version > 0)).max_by_key(freshness);
            newest.filter(|it| freshness(it) >= self.freshness)
        } else {
            self.links.iter().find_map(Link::report)
        };
        let Some(report) = report else {
            return;
        };
        self.context.cluster_id = Some(report.cluster_id);
        (self.freshness, self.members) = (freshness(&report), members_of(&report));
        for member in &self.members {
            // Keep the address that has reached a member, even if it knows itself by another.
            let is_new = self.index_of(member.id).is_none()
                && self.links.iter().all(|it| it.endpoint != member.endpoint);
            if is_new && self.links.len() < LINKS_MAX && parse_endpoint(&member.endpoint).is_ok() {
                self.links.push(Link::new(&member.endpoint));
            }
        }
    }

    /// Returns the index of the link on which a member answers, or else of the one to its endpoint.
    pub(super) fn index_of(&self, member_id: i32) -> Option<usize> {
        let Listed { endpoint, .. } = self.members.iter().find(|it| it.id == member_id)?;
        let is_alike = |report: &Report<'_>| {
            let theirs = members_of(report);
            // The members' rosters differ during a change.
            let is_it = |it: &Listed| (it.id, &it.endpoint) == (member_id, endpoint);
            theirs == self.members || report.roster_version > 0 && theirs.iter().any(is_it)
        };
        let answers = |link: &Link| {
            link.report().is_some_and(|report| {
                // An endpoint that the user gave may belong to another cluster.
                report.member_id == member_id
                    && Some(report.cluster_id) == self.context.cluster_id
                    && (link.endpoint == *endpoint || is_alike(&report))
            })
        };
        let is_its = |link: &Link| link.endpoint == *endpoint && link.report().is_none();
        let find = |wanted: &dyn Fn(&Link) -> bool| self.links.iter().position(wanted);
        find(&answers).or_else(|| find(&is_its))
    }

    pub(super) fn status(&self) -> ClusterStatus {
        let sightings: Vec<_> = self
            .members
            .iter()
            .map(|Listed { id, endpoint, role }| {
                let link = self.index_of(*id).map(|index| &self.links[index]);
                Sighting {
                    id: *id,
                    endpoint,
                    roster_role: *role,
                    report: link.and_then(Link::report),
                    is_late: link.is_some_and(|link| link.is_late),
                    problem: link.and_then(Link::problem),
                }
            })
            .collect();
        ClusterStatus::of(sightings)
    }
}

fn members_of(report: &Report<'_>) -> Vec<Listed> {
    let peers = report.members.into_iter().take(MEMBERS_MAX);
    let listed = peers.map(|peer| Listed {
        id: peer.member_id,
        endpoint: peer.ingress_endpoint.to_owned(),
        role: MemberRole::from_code(peer.roster_role.into()).unwrap_or(MemberRole::Voter),
    });
    listed.collect()
}

fn freshness(report: &Report<'_>) -> Freshness {
    let is_elected = report.roster_version > 0 && report.election == Code::Closed as i64;
    Freshness {
        term: is_elected.then_some(report.leadership_term_id),
        roster_version: report.roster_version,
        leads: is_elected && report.role == LEADER,
    }
}

impl Drop for Links {
    fn drop(&mut self) {
        let ended = self.links.iter_mut().map(Link::say_goodbye);
        if ended.filter(|has_ended| *has_ended).count() > 0 {
            thread::park_timeout(LAST_SEND);
        }
    }
}
