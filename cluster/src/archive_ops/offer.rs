//! The exchange in which one member describes its newest snapshot to another. It uses Aeron's
//! messages for backup nodes (08 §1.8, 09 §18).

use taranis_runtime::sbe::Message as _;

use crate::{
    consensus::{
        codecs::backup::{BackupResponse, Snapshot},
        identity::Trailer,
    },
    storage::recording_log::{At, Part, SnapshotSet, layout::NO_SERVICE},
};

/// The maximum number of snapshot entries read from one response.
const SNAPSHOTS_MAX: usize = 64;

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

/// What a Taranis member sends to a backup node, between its response and the trailer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Appendix {
    pub(crate) commit_position: i64,
    /// A bit for each listed member, which is set if it votes. Only a backup that reports its revocations
    /// gets them, because an older one expects the trailer in their place.
    pub(crate) voters: Option<u32>,
}

impl Appendix {
    pub(crate) fn of(response: &BackupResponse<'_>, message: &[u8]) -> Option<Self> {
        let bytes = message.get(response.encoded_len()..)?;
        let (position, voters) = bytes
            .strip_suffix(&Trailer::of(message)?.to_bytes())?
            .split_first_chunk()?;
        Some(Self {
            commit_position: i64::from_le_bytes(*position),
            voters: voters.first_chunk().copied().map(u32::from_le_bytes),
        })
    }

    pub(crate) fn append_to(self, response: &mut Vec<u8>) {
        response.extend(self.commit_position.to_le_bytes());
        response.extend(self.voters.into_iter().flat_map(u32::to_le_bytes));
    }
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

impl Offer {
    pub(crate) fn set(&self) -> SnapshotSet {
        SnapshotSet {
            at: self.at,
            parts: self.parts.clone(),
        }
    }

    /// Whether an operator started a new log from this snapshot, so that no log precedes it.
    pub(crate) const fn is_seed(&self) -> bool {
        self.at.log_position == 0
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

#[cfg(test)]
mod tests {
    use super::*;

    fn backup_info(parts: &[(i32, i64, i64)], base: i64) -> BackupInfo {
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
    fn a_leaders_snapshot_is_accepted_only_if_complete_and_not_behind_the_commit_09_19_4_s() {
        // Aeron's nodes list services from the highest id down.
        let two = backup_info(&[(1, 4, 960), (0, 3, 960), (-1, 5, 960)], 96);
        let offer = two.clone().into_offer(2, 960).unwrap();
        let recordings: Vec<i64> = offer.parts.iter().map(|part| part.recording_id).collect();
        assert_eq!(recordings, [3, 4, 5]);
        assert_eq!(two.clone().into_offer(1, 0).unwrap().parts.len(), 2);
        for (info, services, committed) in [
            (two.clone(), 3, 0),
            (two, 2, 961),
            (backup_info(&[], 96), 0, 0),
            (backup_info(&[(0, 3, 960)], 96), 1, 0),
            (backup_info(&[(0, 3, 800), (-1, 5, 960)], 96), 1, 0),
            (backup_info(&[(0, -1, 960), (-1, 5, 960)], 96), 1, 0),
            (backup_info(&[(-1, 5, 960)], 961), 0, 0),
            (backup_info(&[(-1, 5, 960)], -1), 0, 0),
        ] {
            let shown = format!("{info:?}");
            let refused = info.into_offer(services, committed);
            assert!(refused.is_err(), "{services} {committed} {shown}");
        }
    }
}
