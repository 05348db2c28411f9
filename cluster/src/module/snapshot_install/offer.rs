//! The exchange in which one member describes its newest snapshot to another. It uses Aeron's
//! messages for backup nodes (08 §1.8, 09 §18).

use taranis_transport::uri::{ChannelUri, keys};

use super::SnapshotInstall;
use crate::{
    codecs::{
        backup::{BackupResponse, Snapshot},
        ingress::ChallengeResponse,
    },
    election::To,
    evidence::Rank,
    module::{
        error::ModuleError,
        member::Member,
        sessions::{NodeRequest, RequestKind},
    },
    recording_log::{Part, layout::NO_SERVICE},
    snapshot::At,
};

/// The maximum number of snapshot entries read from one response.
const SNAPSHOTS_MAX: usize = 64;

/// A received request or response about snapshots.
#[derive(Clone, Debug)]
pub(in crate::module) enum SnapshotMessage {
    Asked(NodeRequest),
    /// A requester's response to an authentication challenge.
    Proved(Proof),
    BackupInfo(BackupInfo),
}

/// A response to an authentication challenge.
#[derive(Clone, Debug)]
pub(in crate::module) struct Proof {
    correlation_id: i64,
    session_id: i64,
    encoded_credentials: Vec<u8>,
}

/// An owned copy of a `BackupResponse`, which describes a member's log and snapshots.
#[derive(Clone, Debug, Default)]
pub(crate) struct BackupInfo {
    pub(crate) correlation_id: i64,
    pub(crate) log_recording_id: i64,
    /// The id and base position of the member's last term.
    pub(crate) last_term: (i64, i64),
    /// The id of the commit position counter in the member's driver.
    pub(crate) commit_position_counter_id: i32,
    pub(crate) leader_member_id: i32,
    /// The id of the responding member. Aeron versions before 1.46 do not send it.
    pub(crate) member_id: Option<i32>,
    pub(crate) cluster_members: String,
    pub(crate) snapshots: Vec<Snapshot>,
}

/// A snapshot that another member offers to this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Offer {
    pub(crate) at: At,
    pub(crate) term_base_log_position: i64,
    /// The services' parts in order of service id, followed by the consensus module's part.
    pub(crate) parts: Vec<Part>,
    pub(crate) log_recording_id: i64,
}

impl SnapshotMessage {
    pub(in crate::module) fn proved(response: &ChallengeResponse<'_>) -> Self {
        Self::Proved(Proof {
            correlation_id: response.correlation_id,
            session_id: response.cluster_session_id,
            encoded_credentials: response.encoded_credentials.to_vec(),
        })
    }

    pub(in crate::module) fn told(response: &BackupResponse<'_>) -> Self {
        Self::BackupInfo(BackupInfo::of(response))
    }
}

impl Offer {
    /// Returns the recording to copy after `copied` parts, with a stop position unless it is copied
    /// whole.
    pub(super) fn recording(&self, copied: usize) -> (i64, Option<i64>) {
        match self.parts.get(copied) {
            Some(part) => (part.recording_id, None),
            None => (self.log_recording_id, Some(self.at.log_position)),
        }
    }

    /// Whether an operator started a new log from this snapshot, so that no log precedes it.
    pub(crate) const fn is_seed(&self) -> bool {
        self.at.log_position == 0
    }
}

impl Proof {
    fn message(&self) -> ChallengeResponse<'_> {
        ChallengeResponse {
            correlation_id: self.correlation_id,
            cluster_session_id: self.session_id,
            encoded_credentials: &self.encoded_credentials,
        }
    }
}

impl BackupInfo {
    pub(crate) fn of(response: &BackupResponse<'_>) -> Self {
        Self {
            correlation_id: response.correlation_id,
            log_recording_id: response.log_recording_id,
            last_term: (
                response.last_leadership_term_id,
                response.last_term_base_log_position,
            ),
            commit_position_counter_id: response.commit_position_counter_id,
            leader_member_id: response.leader_member_id,
            member_id: response.member_id,
            cluster_members: response.cluster_members.to_owned(),
            snapshots: response.snapshots.iter().take(SNAPSHOTS_MAX).collect(),
        }
    }

    /// Returns the offered snapshot if it has a part for each of `services` services and is at or
    /// after the position `committed`. Otherwise returns the reason why it is unusable.
    pub(crate) fn into_offer(self, services: usize, committed: i64) -> Result<Offer, &'static str> {
        // Aeron 1.47 lists the consensus module's entry first, and newer releases list it last.
        let mut entries = self.snapshots.iter().copied();
        let module = entries.rfind(|entry| entry.service_id == NO_SERVICE);
        let module = module.ok_or("it has none")?;
        let place = |one: &Snapshot| (one.leadership_term_id, one.log_position);
        let part = |service_id| {
            let mut parts = self.snapshots.iter().rev();
            let part = parts
                .find(|one| one.service_id == service_id && place(one) == place(&module))
                .filter(|one| one.recording_id >= 0);
            part.map(|part| Part {
                service_id,
                recording_id: part.recording_id,
                end: None,
            })
        };
        let ids = (0..).take(services).chain([NO_SERVICE]);
        let parts = ids.map(part).collect::<Option<Vec<_>>>();
        let parts = parts.ok_or("it lacks a service")?;
        let base = module.term_base_log_position;
        if module.leadership_term_id < 0 || !(0..=module.log_position).contains(&base) {
            return Err("its term or log position is invalid");
        }
        if module.log_position < committed {
            return Err("it is older than what this member knows to be committed");
        }
        Ok(Offer {
            at: At {
                leadership_term_id: module.leadership_term_id,
                log_position: module.log_position,
                timestamp: module.timestamp,
            },
            term_base_log_position: base,
            parts,
            log_recording_id: self.log_recording_id,
        })
    }
}

impl Member {
    /// Takes the leader's response to the last query, if it has arrived.
    pub(super) fn take_offer(
        &mut self,
        snapshot_install: &SnapshotInstall,
        correlation_id: Option<i64>,
    ) -> Result<Option<Offer>, ModuleError> {
        let told = self.snapshot_install.told.take();
        let Some(told) = told.filter(|told| Some(told.correlation_id) == correlation_id) else {
            return Ok(None);
        };
        let services = self.node.context.service_count;
        let offer = told.into_offer(services, snapshot_install.committed);
        let offer = offer.map_err(|what| ModuleError::SnapshotNotTaken {
            leader: snapshot_install.leader,
            what,
        })?;
        let (member, leader) = (self.node.own.id, snapshot_install.leader);
        let log_position = offer.at.log_position;
        tracing::info!(
            member,
            leader,
            log_position,
            "the leader's log no longer has the data that this node needs, so its snapshot is copied and replaces this node's log"
        );
        Ok(Some(offer))
    }

    /// Answers queries and stores responses about snapshots. Members are answered on their existing
    /// consensus streams. Any other requester is a backup or standby node.
    pub(in crate::module) fn poll_snapshot_messages(&mut self) -> Result<(), ModuleError> {
        while let Some(heard) = self.peers.next_snapshot_message() {
            match heard {
                SnapshotMessage::BackupInfo(told) => self.snapshot_install.told = Some(told),
                SnapshotMessage::Asked(question) => {
                    match (self.member_at(&question), &question.request_kind) {
                        (Some(id), RequestKind::Backup { up_to }) => {
                            // If an operator started this log from a snapshot and the log's start
                            // is unpurged, offer that snapshot, because the start of the log is
                            // useless without it.
                            let is_seed = self.files.log.is_seeded() && self.common.log_start == 0;
                            let up_to = if is_seed { 0 } else { *up_to };
                            if let Some(newest) = self.files.log.snapshot() {
                                let (term, position) =
                                    (newest.leadership_term_id, newest.log_position);
                                self.purge_holds
                                    .on_snapshot_request(id, Rank { term, position });
                            }
                            let log = self.backup_view();
                            let answer = log.answer(question.correlation_id, up_to);
                            self.peers.send_bytes(To::Member(id), &answer)?;
                        }
                        _ => self.sessions.on_node_request(question, self.time()),
                    }
                }
                SnapshotMessage::Proved(response) => {
                    let time = self.time();
                    let response = response.message();
                    self.sessions.on_challenge_response(&response, time);
                }
            }
        }
        Ok(())
    }

    fn member_at(&self, question: &NodeRequest) -> Option<i32> {
        let channel = ChannelUri::parse(&question.response_channel).ok()?;
        let endpoint = channel.get(keys::ENDPOINT)?;
        let mut others = self.node.members.others(self.node.own.id);
        let asking = others.find(|other| other.consensus == endpoint);
        asking.map(|other| other.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(parts: &[(i32, i64, i64)], base: i64) -> BackupInfo {
        let snapshot = |&(service_id, recording_id, log_position): &(i32, i64, i64)| Snapshot {
            recording_id,
            leadership_term_id: 2,
            term_base_log_position: base,
            log_position,
            timestamp: 7,
            service_id,
        };
        BackupInfo {
            correlation_id: 1,
            snapshots: parts.iter().map(snapshot).collect(),
            ..BackupInfo::default()
        }
    }

    #[test]
    fn a_leaders_newest_snapshot_is_taken_if_it_is_whole_and_has_what_is_committed_09_19_4_s() {
        // Aeron's nodes list services from the highest id down.
        let two = told(&[(1, 4, 960), (0, 3, 960), (-1, 5, 960)], 96);
        let offer = two.clone().into_offer(2, 960).unwrap();
        let recordings: Vec<i64> = offer.parts.iter().map(|part| part.recording_id).collect();
        assert_eq!(recordings, [3, 4, 5]);
        assert_eq!(two.clone().into_offer(1, 0).unwrap().parts.len(), 2);
        for (told, services, committed) in [
            (two.clone(), 3, 0),
            (two, 2, 961),
            (told(&[], 96), 0, 0),
            (told(&[(0, 3, 960)], 96), 1, 0),
            (told(&[(0, 3, 800), (-1, 5, 960)], 96), 1, 0),
            (told(&[(0, -1, 960), (-1, 5, 960)], 96), 1, 0),
            (told(&[(-1, 5, 960)], 961), 0, 0),
            (told(&[(-1, 5, 960)], -1), 0, 0),
        ] {
            let shown = format!("{told:?}");
            let refused = told.into_offer(services, committed);
            assert!(refused.is_err(), "{services} {committed} {shown}");
        }
    }
}
