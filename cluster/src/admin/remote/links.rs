//! A remote tool's sessions with all members, which it finds from the first report.

use std::{thread, time::Duration};

use taranis_runtime::clock::Now;
use taranis_transport::client::ClientError;

use super::{
    RemoteContext,
    driver::PrivateDriver,
    link::{Link, printable},
    parse_endpoint,
    replies::Replies,
    status::{ClusterStatus, Sighting},
};
use crate::{admin::messages::Report, node::NodeError};

/// The maximum number of members that are contacted.
const MEMBERS_MAX: usize = 64;
/// The time that the driver gets to send the last messages before it stops.
const LAST_SEND: Duration = Duration::from_millis(20);

pub(super) struct Links {
    context: RemoteContext,
    links: Vec<Link>,
    /// The members' ids and ingress endpoints, according to the first report.
    members: Vec<(i32, String)>,
    replies: Replies,
    driver: PrivateDriver,
}

impl Links {
    pub(super) fn open(context: RemoteContext) -> Result<Self, NodeError> {
        Ok(Self {
            links: context.endpoints.iter().map(|it| Link::new(it)).collect(),
            context,
            members: Vec::new(),
            replies: Replies::default(),
            driver: PrivateDriver::start()?,
        })
    }

    pub(super) fn all(&self) -> &[Link] {
        &self.links
    }

    pub(super) fn get_mut(&mut self, index: usize) -> &mut Link {
        &mut self.links[index]
    }

    /// Returns whether any member has sent a report yet.
    pub(super) const fn knows_members(&self) -> bool {
        !self.members.is_empty()
    }

    /// Receives answers, and sends the queries that are due.
    pub(super) fn poll(&mut self) -> Result<(), NodeError> {
        let now_ns = Now::read().mono_ns;
        self.replies.poll(|message| {
            for link in &mut self.links {
                link.on_message(message, now_ns);
            }
        });
        if !self.knows_members() {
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

    fn learn_members(&mut self) {
        let Some(report) = self.links.iter().find_map(Link::report) else {
            return;
        };
        let answering = report.member_id;
        self.context.cluster_id = Some(report.cluster_id);
        self.members = members_of(&report);
        // Keep the address that has reached a member, even if it knows itself by another.
        for (_, endpoint) in self.members.iter().filter(|(id, _)| *id != answering) {
            let is_new = self.links.iter().all(|link| link.endpoint != *endpoint);
            if is_new && parse_endpoint(endpoint).is_ok() {
                self.links.push(Link::new(endpoint));
            }
        }
    }

    /// Returns the index of the link on which a member answers, or else of the one to its endpoint.
    pub(super) fn index_of(&self, member_id: i32) -> Option<usize> {
        let (_, endpoint) = self.members.iter().find(|(id, _)| *id == member_id)?;
        let answers = |link: &Link| {
            link.report().is_some_and(|report| {
                // An endpoint that the user gave may belong to another cluster.
                report.member_id == member_id
                    && Some(report.cluster_id) == self.context.cluster_id
                    && (link.endpoint == *endpoint || members_of(&report) == self.members)
            })
        };
        let is_its = |link: &Link| link.endpoint == *endpoint && link.report().is_none();
        let find = |wanted: &dyn Fn(&Link) -> bool| self.links.iter().position(wanted);
        find(&answers).or_else(|| find(&is_its))
    }

    pub(super) fn status(&self) -> ClusterStatus {
        let sightings: Vec<_> = (self.members.iter())
            .map(|(id, endpoint)| {
                let link = self.index_of(*id).map(|index| &self.links[index]);
                Sighting {
                    id: *id,
                    endpoint,
                    report: link.and_then(Link::report),
                    is_late: link.is_some_and(|link| link.is_late),
                    problem: link.and_then(Link::problem),
                }
            })
            .collect();
        ClusterStatus::of(sightings)
    }
}

fn members_of(report: &Report<'_>) -> Vec<(i32, String)> {
    let peers = report.members.into_iter().take(MEMBERS_MAX);
    peers
        .map(|peer| (peer.member_id, peer.ingress_endpoint.to_owned()))
        .collect()
}

impl Drop for Links {
    fn drop(&mut self) {
        let ended = self.links.iter_mut().map(Link::say_goodbye);
        if ended.filter(|has_ended| *has_ended).count() > 0 {
            thread::park_timeout(LAST_SEND);
        }
    }
}
