//! Builds the response to a backup query, which describes this member's snapshot and log (08 §1.8,
//! 09 §6.6, §16.5).
//!
//! The queries come from backup nodes, and from members that need log data which has been purged.

use taranis_runtime::sbe::{Group, Message as _};
use taranis_transport::counters::type_id;

use super::{member::Member, node::Node, sessions::Time};
use crate::{
    codecs::backup::{BackupResponse, Snapshot},
    election::State,
    recording_log::{RecordingLog, SnapshotSet},
    term_history::TermHistory,
};

/// A view of the member's state from which a backup response is built.
pub(super) struct BackupView<'a> {
    node: &'a Node,
    log: &'a RecordingLog,
    term_history: &'a TermHistory,
    leader: i32,
}

impl Member {
    pub(super) fn backup_view(&self) -> BackupView<'_> {
        BackupView {
            node: &self.node,
            log: &self.files.log,
            term_history: self.common.term_history(),
            leader: self.leader(),
        }
    }

    /// Advances each pending backup query. Queries are answered only outside elections, and once
    /// the log has a term.
    pub(super) fn answer_backups(&mut self, time: Time) -> usize {
        let is_settled = matches!(self.state, State::Closed(_)) && self.control.is_active();
        if !is_settled || self.common.term_history().last().is_none() {
            return 0;
        }
        let here = BackupView {
            leader: self.leader(),
            node: &self.node,
            log: &self.files.log,
            term_history: self.common.term_history(),
        };
        let trailer = self.peers.introductions.trailer();
        self.sessions.answer_backups(time, |correlation_id, up_to| {
            let mut answer = here.answer(correlation_id, up_to);
            answer.extend(trailer.to_bytes());
            answer
        })
    }
}

impl BackupView<'_> {
    /// Encodes the response. It lists the newest snapshot at or before `up_to`, or the oldest
    /// snapshot if all are later.
    pub(super) fn answer(&self, correlation_id: i64, up_to: i64) -> Vec<u8> {
        let sets = self.log.snapshots(self.node.context.service_count);
        let wanted = sets.iter().find(|set| set.at.log_position <= up_to);
        let snapshots = wanted.or_else(|| sets.last()).map(|set| self.entries(set));
        let last = self.term_history.last();
        let (last_term, last_base) = last.map_or((-1, -1), |last| (last.term, last.base));
        let mut counters = self.node.aeron.counters().iter();
        let commit = counters.find(|counter| {
            counter.type_id() == type_id::COMMIT_POSITION
                && counter.key().first_chunk() == Some(&self.node.context.cluster_id.to_le_bytes())
        });
        BackupResponse {
            correlation_id,
            log_recording_id: self.node.recording.id().unwrap_or(-1),
            log_leadership_term_id: last_term,
            log_term_base_log_position: last_base,
            last_leadership_term_id: last_term,
            last_term_base_log_position: last_base,
            commit_position_counter_id: commit.map_or(-1, |counter| counter.id()),
            leader_member_id: self.leader,
            member_id: Some(self.node.own.id),
            snapshots: Group::from(&snapshots.unwrap_or_default()[..]),
            cluster_members: &self.node.members.to_string(),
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
