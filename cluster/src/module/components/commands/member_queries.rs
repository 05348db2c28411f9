//! Answers the cluster membership queries that Aeron's tools send to a consensus module (09 §9.5),
//! and passes on the queries of services that lack output.

use taranis_runtime::sbe::{Decode as _, Message as _};

use crate::{
    consensus::{
        codecs::service::{ClusterMembersExtendedResponse, ClusterMembersResponse, MemberEntry},
        known_nodes::{KnownNodes, KnownPhase},
        members,
        output::OutputSource,
        recorded::Recorded,
    },
    module::{
        component::{Component, Due, needs},
        error::ModuleError,
        events::Event,
    },
};

/// Aeron's `NULL_VALUE`, for a member from which no message has been received.
const NEVER: i64 = -1;

needs! {
    struct ToolQueriesNeeds;
    mut: services, recording, faults, outbox;
    ref: own, members, member_states, peers, sessions, now, election;
}

/// The component that answers membership queries with the members and their positions.
#[derive(Debug, Default)]
pub(crate) struct ToolQueries;

impl Component for ToolQueries {
    type Needs<'a> = ToolQueriesNeeds<'a>;

    #[inline]
    fn due(&self, needs: &ToolQueriesNeeds<'_>) -> Due {
        Due::busy_if(needs.services.has_queries())
    }

    /// If the offer fails, the tool asks again.
    fn poll(&mut self, needs: &mut ToolQueriesNeeds<'_>) -> Result<usize, ModuleError> {
        let mut work = 0;
        while let Some(query) = needs.services.next_query() {
            let members = needs.members.all();
            let sent = if query.extended {
                let recorded = needs.recording.recorded();
                let entry = |member| needs.entry(member, recorded);
                let votes = |entry: &MemberEntry<'_>| needs.members.is_voter(entry.member_id);
                let (voters, learners): (Vec<_>, Vec<_>) =
                    members.iter().map(entry).partition(votes);
                let answer = ClusterMembersExtendedResponse {
                    correlation_id: query.correlation_id,
                    current_time_ns: needs.now.epoch_ns,
                    leader_member_id: needs.election.leader(),
                    member_id: needs.own.id,
                    active_members: voters.as_slice().into(),
                    passive_members: learners.as_slice().into(),
                };
                let known = needs.known_nodes();
                needs.services.send_with_trailer(&answer, &known)
            } else {
                let answer = ClusterMembersResponse {
                    correlation_id: query.correlation_id,
                    leader_member_id: needs.election.leader(),
                    active_members: &members.to_string(),
                    passive_followers: "",
                };
                needs.services.send_message(&answer)
            };
            needs.faults.check(sent);
            work += 1;
        }
        while let Some(query) = needs.services.next_source_query() {
            needs.outbox.publish(Event::OutputSourceQuery(query));
            work += 1;
        }
        Ok(work)
    }

    /// Queries are answered during elections too.
    fn on_election(&mut self, _: i64, _: &mut ToolQueriesNeeds<'_>) {}

    fn on_event(
        &mut self,
        event: &Event<'_>,
        needs: &mut ToolQueriesNeeds<'_>,
    ) -> Result<(), ModuleError> {
        if let Event::OutputSource(bytes) = event
            && let Ok(source) = OutputSource::decode(bytes)
        {
            needs.services.send_message(&source)?;
        }
        Ok(())
    }
}

impl ToolQueriesNeeds<'_> {
    fn known_nodes(&self) -> Vec<u8> {
        let phases = self
            .member_states
            .phases()
            .map(|(member_id, phase)| KnownPhase {
                member_id,
                phase: phase as i32,
            });
        let phases: Vec<_> = phases.collect();
        let backups = self.sessions.nodes().known();
        let backups = backups.list(self.election.common().commit(), self.now.mono_ns);
        let known = KnownNodes {
            identity: self
                .peers
                .identity()
                .identity()
                .map_or(0, |it| it.get().cast_signed()),
            member_id: self.own.id,
            phases: phases.as_slice().into(),
            backups: backups.as_slice().into(),
        };
        known.to_vec()
    }

    fn entry<'a>(&self, member: &'a members::Member, recorded: Recorded) -> MemberEntry<'a> {
        let now = *self.now;
        let (leadership_term_id, log_position, heard_ns) = if member.id == self.own.id {
            let rank = self.election.common().rank(recorded);
            (rank.term, rank.position, Some(now.mono_ns))
        } else if let Some(following) = self.election.following()
            && member.id == self.election.leader()
        {
            // A leader sends its followers no log position, only its commit position.
            let position = following.leader_commit.unwrap_or(following.base);
            (following.term, position, Some(following.heard_ns))
        } else {
            let heard = self.election.common().evidence_of(member.id);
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
