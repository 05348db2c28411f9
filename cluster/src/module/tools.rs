//! Answers the cluster membership queries that Aeron's tools send to a consensus module (09 §9.5).

use super::member::Member;
use crate::{
    codecs::service::{
        ClusterMembersExtendedResponse, ClusterMembersQuery, ClusterMembersResponse, MemberEntry,
    },
    election::{Closed, State},
    members,
    recorded::Recorded,
};

/// Aeron's `NULL_VALUE`, for no leader (`NOBODY`) or no message received (`NEVER`).
pub(super) const NOBODY: i32 = -1;
const NEVER: i64 = -1;

impl Member {
    /// Answers membership queries with the members and their positions. If the offer fails, the
    /// tool asks again.
    pub(super) fn answer_tools(&mut self) {
        while let Some(query) = self.node.services.next_query() {
            let members = self.node.members.clone();
            let told = if query.extended {
                let recorded = self.node.recording.recorded();
                let entry = |member| self.entry(member, recorded);
                let entries: Vec<_> = members.iter().map(entry).collect();
                let answer = self.extended(&query, &entries);
                self.node.services.send_message(&answer)
            } else {
                let answer = ClusterMembersResponse {
                    correlation_id: query.correlation_id,
                    leader_member_id: self.leader(),
                    active_members: &members.to_string(),
                    passive_followers: "",
                };
                self.node.services.send_message(&answer)
            };
            if let Err(error) = told {
                self.node.report(error);
            }
        }
    }

    fn extended<'a>(
        &self,
        query: &ClusterMembersQuery,
        entries: &'a [MemberEntry<'a>],
    ) -> ClusterMembersExtendedResponse<'a> {
        ClusterMembersExtendedResponse {
            correlation_id: query.correlation_id,
            current_time_ns: self.node.now.epoch_ns,
            leader_member_id: self.leader(),
            member_id: self.node.own.id,
            active_members: entries.into(),
            passive_members: [].as_slice().into(),
        }
    }

    pub(super) fn leader(&self) -> i32 {
        match &self.state {
            State::Closed(Closed::Leader(_)) => self.node.own.id,
            State::Closed(Closed::Follower(following)) => {
                let leader = self.common.members.get(following.leader);
                leader.map_or(NOBODY, |member| member.id)
            }
            _ => NOBODY,
        }
    }

    fn entry<'a>(&self, member: &'a members::Member, recorded: Recorded) -> MemberEntry<'a> {
        let now = self.node.now;
        let (leadership_term_id, log_position, heard_ns) = if member.id == self.node.own.id {
            let rank = self.common.rank(recorded);
            (rank.term, rank.position, Some(now.mono_ns))
        } else if let State::Closed(Closed::Follower(following)) = &self.state
            && member.id == self.leader()
        {
            // A leader sends its followers no log position, only its commit position.
            let position = following.told.unwrap_or(following.base);
            (following.term, position, Some(following.heard_ns))
        } else {
            let heard = self.common.evidence_of(member.id);
            heard.map_or((NEVER, NEVER, None), |it| {
                (it.term, it.position, Some(it.at_ns))
            })
        };
        // Convert to epoch time, because tools compare it with the response's timestamp.
        let at = |heard_ns| now.epoch_ns - (now.mono_ns - heard_ns);
        MemberEntry {
            leadership_term_id,
            log_position,
            time_of_last_append_ns: heard_ns.map_or(NEVER, at),
            member_id: member.id,
            ingress_endpoint: &member.ingress,
            consensus_endpoint: &member.consensus,
            log_endpoint: &member.log,
            catchup_endpoint: &member.catchup,
            archive_endpoint: &member.archive,
        }
    }
}
