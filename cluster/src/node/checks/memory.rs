//! Computes how much shared memory a node's log buffers take, as in the manual's table.

use taranis_transport::uri::{ChannelUri, keys, quantity::parse_size};

use crate::node::{NodeSettings, environment::Environment};

const MIB: u64 = 1 << 20;
/// The number of term buffers in a log buffer.
const TERMS: u64 = 3;
/// The driver's own files and the control streams.
const BASE: u64 = 50 * MIB;
/// Both directions of a session whose client has chosen Taranis's default term length.
const SESSION: u64 = 2 * TERMS * MIB;

/// The bytes of shared memory that a node needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryNeeds {
    /// With less, a member cannot have its log and take a snapshot, and a driver cannot have a stream.
    pub least: u64,
    /// What is in use if a snapshot, catch-ups and all sessions come together.
    pub peak: u64,
}

impl MemoryNeeds {
    /// Returns the needs of a member, or of a plain driver if the settings name no members.
    pub fn of(settings: &NodeSettings) -> Self {
        let (driver, module) = (&settings.driver, &settings.cluster.context);
        let buffer = |channel: &str| {
            let uri = ChannelUri::parse(channel).ok();
            let default = match uri.as_ref().is_some_and(ChannelUri::is_udp) {
                true => driver.term_buffer_length.0,
                false => driver.ipc_term_buffer_length.0,
            };
            let own = uri.and_then(|it| parse_size(it.get(keys::TERM_LENGTH)?));
            TERMS.saturating_mul(own.unwrap_or(default))
        };
        let Some(members) = &module.members else {
            let least = buffer("aeron:udp").max(buffer("aeron:ipc"));
            let peak = least.saturating_mul(2);
            return Self { least, peak };
        };
        let (log, snapshot) = (
            buffer(&module.log_channel),
            buffer(&module.snapshot_channel),
        );
        let peers = members.len().saturating_sub(1) as u64;
        let parts = [
            (1, BASE),
            // A replay to each follower, or else the log that lingers after an election.
            (1 + peers.max(1), log),
            (2 * peers, buffer(&module.consensus_channel)),
            (module.service_count as u64 + 1, snapshot),
            (module.max_sessions as u64, SESSION),
        ];
        let parts = parts.map(|(count, length)| length.saturating_mul(count));
        Self {
            least: log.saturating_add(snapshot),
            peak: parts.into_iter().fold(0, u64::saturating_add),
        }
    }
}

/// Warns if the driver's file system has no room for a member's log and a snapshot.
pub(crate) fn check_at_start(settings: &NodeSettings, environment: &Environment) {
    let (dir, needs) = (settings.aeron_dir(), MemoryNeeds::of(settings));
    if let Some(free) = environment
        .names
        .free_bytes(&dir)
        .ok()
        .filter(|it| *it < needs.least)
    {
        tracing::warn!(
            "{} has {} MiB free, so snapshots may fail; this member needs up to {} MiB. Enlarge it, \
             or shorten driver.ipc_term_buffer_length and the terms of cluster.log_channel",
            dir.display(),
            free / MIB,
            needs.peak / MIB
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::Flag;

    #[test]
    fn three_members_with_a_hundred_sessions_need_what_the_manual_says() {
        let members = [0, 1, 2].map(|id| format!("{id},h{id}:1,h{id}:2,h{id}:3,h{id}:0,h{id}:5"));
        let members = format!("cluster.members={}", members.join("|"));
        let flags = [&members, "cluster.max_sessions=100"].map(|it| Flag::parse(it).unwrap());
        let needs = MemoryNeeds::of(&NodeSettings::read(&[], |_| None, &flags).unwrap());
        let manual = include_str!("../../../../docs/configuration.md").replace(',', "");
        assert!(
            manual.contains(&format!("| Total | | {} |", needs.peak / MIB)),
            "{needs:?}"
        );
        assert_eq!(needs.least, 384 * MIB);
    }
}
