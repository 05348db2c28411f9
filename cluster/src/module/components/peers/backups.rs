//! Builds the response to a backup query, which describes this member's snapshot and log (08 §1.8,
//! 09 §6.6, §16.5).
//!
//! The queries come from backup nodes, and from members that need log data which has been purged.

use taranis_runtime::sbe::{Group, Message as _};
use taranis_transport::{
    client::Aeron,
    counters::type_id,
    uri::{ChannelUri, keys},
};

use crate::{
    archive_ops::offer::Appendix,
    consensus::{
        codecs::{
            ConsensusMessage,
            backup::{BackupResponse, Snapshot},
        },
        evidence::Rank,
        members::Members,
        protocol::To,
        term_history::TermHistory,
    },
    module::{
        component::{Component, Due, needs},
        context::ModuleContext,
        error::ModuleError,
        events::Event,
        member_list::MemberList,
        monitoring::counters::ModuleState,
        sessions::{NodeRequest, RequestKind},
    },
    storage::recording_log::{RecordingLog, SnapshotSet},
};

needs! {
    struct BackupQueriesNeeds;
    mut: peers, backups_file, outbox;
    ref: aeron, context, members, recording, log, now, recording_log, control, election, comparison,
        repair_start;
    sessions: BackupAccess;
}

/// The component that answers the requests of members, backup nodes and standby nodes.
#[derive(Debug, Default)]
pub(crate) struct BackupQueries;

/// A view of the member's state from which a backup response is built.
struct BackupView<'a> {
    aeron: &'a Aeron,
    context: &'a ModuleContext,
    members: &'a Members,
    log_recording_id: Option<i64>,
    log: &'a RecordingLog,
    term_history: &'a TermHistory,
    leader: i32,
}

impl Component for BackupQueries {
    type Needs<'a> = BackupQueriesNeeds<'a>;

    #[inline]
    fn due(&self, needs: &BackupQueriesNeeds<'_>) -> Due {
        if needs.sessions.nodes().has_pending() {
            Due::Pending
        } else {
            Due::Idle
        }
    }

    /// Advances the requests of backup and standby nodes. They are answered only outside elections,
    /// and once the log has a term. Unlike Aeron's, a suspended member answers too, so that a backup
    /// can tell it from one that is cut off. An unfit member does not, because its snapshot may be wrong.
    fn poll(&mut self, needs: &mut BackupQueriesNeeds<'_>) -> Result<usize, ModuleError> {
        let here = needs.view();
        let is_paused = matches!(
            needs.control.state(),
            ModuleState::Suspended | ModuleState::Snapshot
        );
        let is_settled = needs.election.is_closed()
            && (needs.control.is_active() || is_paused)
            && !needs.peers.identity().is_renewing();
        if !is_settled || needs.comparison.is_unfit() || here.term_history.last().is_none() {
            return Ok(0);
        }
        let (trailer, time) = (needs.peers.identity().trailer(), needs.log.time(*needs.now));
        let work = needs
            .sessions
            .answer_backups(time, |correlation_id, up_to, wants_voters| {
                let mut answer = here.answer(correlation_id, up_to);
                let appendix = Appendix {
                    commit_position: needs.election.common().commit(),
                    voters: wants_voters.then(|| voter_bits(needs.members)),
                };
                appendix.append_to(&mut answer);
                answer.extend(trailer.to_bytes());
                answer
            });
        if let Some(text) = needs.sessions.take_known_backups(*needs.now) {
            needs.backups_file.store(&text);
        }
        Ok(work)
    }

    /// Pending requests wait until the election has ended.
    fn on_election(&mut self, _: i64, _: &mut BackupQueriesNeeds<'_>) {}

    /// Members are answered on their existing consensus streams. Any other requester is a backup or
    /// standby node.
    fn on_event(
        &mut self,
        event: &Event<'_>,
        needs: &mut BackupQueriesNeeds<'_>,
    ) -> Result<(), ModuleError> {
        match event {
            Event::NodeRequest(request) => {
                match (member_at(needs.members, request), &request.request_kind) {
                    (Some(_), RequestKind::Backup { .. }) if !needs.vouches_for_snapshots() => {}
                    (Some(member), RequestKind::Backup { up_to, .. }) => {
                        answer_member(member, request.correlation_id, *up_to, needs)?;
                    }
                    _ => {
                        let mut request = request.clone();
                        if let RequestKind::Backup { state, .. } = &mut request.request_kind {
                            state.commit_position = needs.election.common().commit();
                        }
                        needs
                            .sessions
                            .on_node_request(request, needs.log.time(*needs.now));
                    }
                }
            }
            Event::Message(ConsensusMessage::ChallengeResponse(response)) => {
                let time = needs.log.time(*needs.now);
                needs.sessions.on_challenge_response(response, time);
            }
            _ => {}
        }
        Ok(())
    }
}

impl<'a> BackupQueriesNeeds<'a> {
    /// Returns whether this member has reason to believe that its snapshots are sound.
    fn vouches_for_snapshots(&self) -> bool {
        !self.comparison.is_unfit() && !self.repair_start.lacks_state()
    }

    fn view(&self) -> BackupView<'a> {
        BackupView {
            aeron: self.aeron,
            context: self.context,
            members: self.members.all(),
            log_recording_id: self.recording.id(),
            log: self.recording_log,
            term_history: self.election.common().term_history(),
            leader: self.election.leader(),
        }
    }
}

fn voter_bits(members: &MemberList) -> u32 {
    let all = members.all().iter().zip(0..u32::BITS);
    all.map(|(it, at)| u32::from(members.is_voter(it.id)) << at)
        .sum()
}

fn member_at(members: &MemberList, request: &NodeRequest) -> Option<i32> {
    let channel = ChannelUri::parse(&request.response_channel).ok()?;
    let endpoint = channel.get(keys::ENDPOINT)?;
    let asking = members.others().find(|other| other.consensus == endpoint);
    asking.map(|other| other.id)
}

fn answer_member(
    member: i32,
    correlation_id: i64,
    up_to: i64,
    needs: &mut BackupQueriesNeeds<'_>,
) -> Result<(), ModuleError> {
    // If an operator started this log from a snapshot and the log's start is unpurged, offer that
    // snapshot, because the start of the log is useless without it.
    let is_seed = needs.recording_log.is_seeded() && needs.election.common().log_start == 0;
    if let Some(newest) = needs.recording_log.snapshot() {
        let newest = Rank {
            term: newest.leadership_term_id,
            position: newest.log_position,
        };
        needs
            .outbox
            .publish(Event::SnapshotRequested { member, newest });
    }
    let answer = needs
        .view()
        .answer(correlation_id, if is_seed { 0 } else { up_to });
    needs.peers.send_bytes(To::Member(member), &answer)
}

impl BackupView<'_> {
    /// Encodes the response. It lists the newest snapshot at or before `up_to`, or the oldest
    /// snapshot if all are later.
    fn answer(&self, correlation_id: i64, up_to: i64) -> Vec<u8> {
        let sets = self.log.snapshots(self.context.service_count);
        let wanted = sets.iter().find(|set| set.at.log_position <= up_to);
        let snapshots = wanted.or_else(|| sets.last()).map(|set| self.entries(set));
        let last = self.term_history.last();
        let (last_term, last_base) = last.map_or((-1, -1), |last| (last.term, last.base));
        let mut counters = self.aeron.counters().iter();
        let commit = counters.find(|counter| {
            counter.type_id() == type_id::COMMIT_POSITION
                && counter.key().first_chunk() == Some(&self.context.cluster_id.to_le_bytes())
        });
        BackupResponse {
            correlation_id,
            log_recording_id: self.log_recording_id.unwrap_or(-1),
            log_leadership_term_id: last_term,
            log_term_base_log_position: last_base,
            last_leadership_term_id: last_term,
            last_term_base_log_position: last_base,
            commit_position_counter_id: commit.map_or(-1, |counter| counter.id()),
            leader_member_id: self.leader,
            member_id: Some(self.context.member_id),
            snapshots: Group::from(&snapshots.unwrap_or_default()[..]),
            cluster_members: &self.members.to_string(),
        }
        .to_vec()
    }

    /// Lists a snapshot's parts in Aeron's order: services by descending id, then the consensus
    /// module.
    fn entries(&self, set: &SnapshotSet) -> Vec<Snapshot> {
        let at = set.at;
        let term = self.term_history.entry(at.leadership_term_id);
        // A seed snapshot, from which an operator has started a new log, is at position 0 and
        // precedes the first term.
        let base = term.map_or(if at.log_position == 0 { 0 } else { -1 }, |term| term.base);
        let (module, services) = match set.parts.split_last() {
            Some((module, services)) => (Some(module), services),
            None => (None, [].as_slice()),
        };
        let parts = services.iter().rev().chain(module);
        parts
            .map(|part| Snapshot {
                recording_id: part.recording_id,
                leadership_term_id: at.leadership_term_id,
                term_base_log_position: base,
                log_position: at.log_position,
                timestamp: at.timestamp,
                service_id: part.service_id,
            })
            .collect()
    }
}
