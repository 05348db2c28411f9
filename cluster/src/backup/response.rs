//! Validates a member's backup response, and extracts the details of the member's log and snapshot.

use std::str::FromStr as _;

use crate::{
    archive_ops::offer::{BackupInfo, Offer},
    consensus::{
        members::{Member, Members},
        term_history::TermEvent,
    },
    storage::recording_log::layout::NO_SERVICE,
};

/// A member to copy from.
#[derive(Clone, Debug)]
pub(super) struct Source {
    pub(super) member: Member,
    pub(super) leader_member_id: i32,
    pub(super) log_recording_id: i64,
    /// The id and base position of the member's last leadership term.
    pub(super) last_term: (i64, i64),
    /// The log position and the term of the snapshot that it offers.
    pub(super) snapshot: Option<(i64, TermEvent)>,
    /// Its commit position, which Java's members do not send.
    pub(super) committed: Option<i64>,
    /// The id of the commit position counter in the member's driver.
    pub(super) commit_position_counter_id: i32,
}

/// Validates a backup response. Returns the source member and its snapshot, if it has one.
pub(super) fn read(
    info: BackupInfo,
    committed: Option<i64>,
) -> Result<(Source, Option<Offer>), String> {
    let member_id = info
        .member_id
        .ok_or("it has no member id; Aeron 1.46 or later is required")?;
    let members = Members::from_str(&info.cluster_members)
        .map_err(|bad| format!("its member list is invalid: {bad}"))?;
    let member = members
        .get(member_id)
        .ok_or_else(|| format!("member {member_id} is not in its own list of members"))?;
    if info.log_recording_id < 0 || info.commit_position_counter_id < 0 {
        return Err("it has no log".to_owned());
    }
    let mut source = Source {
        member: member.clone(),
        leader_member_id: info.leader_member_id,
        log_recording_id: info.log_recording_id,
        last_term: info.last_term,
        snapshot: None,
        committed,
        commit_position_counter_id: info.commit_position_counter_id,
    };
    if info.snapshots.is_empty() {
        return Ok((source, None));
    }
    let is_service =
        |one: &&crate::consensus::codecs::backup::Snapshot| one.service_id != NO_SERVICE;
    let services = info.snapshots.iter().filter(is_service).count();
    let offer = info.into_offer(services, 0);
    let offer = offer.map_err(|what| format!("its snapshot is invalid: {what}"))?;
    let (term, base) = (offer.at.leadership_term_id, offer.term_base_log_position);
    source.snapshot = Some((offer.at.log_position, TermEvent { term, base }));
    Ok((source, Some(offer)))
}
