//! Computes how much shared memory and disk space a node takes, as the manual does.

use taranis_transport::uri::{ChannelUri, keys, quantity::parse_size};

use crate::node::NodeSettings;

const MIB: u64 = 1 << 20;
/// The number of term buffers in a log buffer.
const TERMS: u64 = 3;
/// The driver's own files and the control streams.
const BASE: u64 = 50 * MIB;
/// The ingress of a session whose client has chosen Taranis's default term length.
const INGRESS: u64 = TERMS * MIB;

/// The bytes of shared memory and of disk space that a node needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SpaceNeeds {
    /// With less memory, a member cannot have its log and take a snapshot, and a driver cannot have a stream.
    pub(crate) least: u64,
    /// The memory in use if a snapshot, catch-ups and all sessions come together.
    pub(crate) peak: u64,
    /// The disk space of the log during a snapshot install, if the settings bound it.
    pub(crate) log: Option<u64>,
    /// The disk space of the output streams if all services publish, and if the settings bound it.
    pub(crate) output: Option<u64>,
}

impl SpaceNeeds {
    /// Returns the needs of a member, or of a plain driver if the settings name no members.
    pub(crate) fn of(settings: &NodeSettings) -> Self {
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
            return Self {
                least,
                peak,
                log: None,
                output: None,
            };
        };
        let (log, snapshot) = (
            buffer(&module.log_channel),
            buffer(&module.snapshot_channel),
        );
        let peers = members.len().saturating_sub(1) as u64;
        // Without a term length from the member or the client, the egress has the driver's default.
        let egress = Some(&*module.egress_channel).filter(|it| !it.is_empty());
        let session = buffer(egress.unwrap_or("aeron:udp")).saturating_add(INGRESS);
        let parts = [
            (1, BASE),
            // A replay to each follower, or else the log that lingers after an election.
            (1 + peers.max(1), log),
            (2 * peers, buffer(&module.consensus_channel)),
            (module.service_count as u64 + 1, snapshot),
            (module.max_sessions as u64, session),
        ];
        let parts = parts.map(|(count, length)| length.saturating_mul(count));
        let (kept, interval) = (module.snapshots_kept as u64, module.snapshot_log_length.0);
        let output = settings
            .output
            .for_archive(&settings.archive.storage.dir)
            .retention_size
            .0;
        Self {
            // Before a purge, there is one snapshot more. An install keeps the old log beside the new one.
            log: (kept > 0 && interval > 0).then(|| {
                interval
                    .saturating_mul(kept.saturating_add(1))
                    .saturating_mul(2)
            }),
            output: (output > 0).then(|| output.saturating_mul(module.service_count as u64)),
            least: log.saturating_add(snapshot),
            peak: parts.into_iter().fold(0, u64::saturating_add),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::Flag;

    fn needs(more: &[&str]) -> SpaceNeeds {
        let members = [0, 1, 2].map(|id| format!("{id},h{id}:1,h{id}:2,h{id}:3,h{id}:0,h{id}:5"));
        let members = [&*format!("cluster.members={}", members.join("|"))];
        let flags: Vec<_> = members
            .iter()
            .chain(more)
            .map(|it| Flag::parse(it).unwrap())
            .collect();
        SpaceNeeds::of(&NodeSettings::read(&[], |_| None, &flags).unwrap())
    }

    #[test]
    fn the_production_configuration_needs_what_the_manual_says() {
        let needs = needs(&[
            "cluster.max_sessions=100",
            "cluster.egress_channel=aeron:udp?term-length=1m",
            "cluster.snapshot_log_length=4g",
            "cluster.snapshots_kept=2",
        ]);
        let manual = include_str!("../../../../docs/configuration.md").replace(',', "");
        for (row, amount) in [
            ("| Total |", needs.peak / MIB),
            ("| The log |", needs.log.unwrap() >> 30),
            ("| [Output]", needs.output.unwrap() >> 30),
        ] {
            let is_stated =
                |it: &str| it.starts_with(row) && it.ends_with(&format!("| {amount} |"));
            assert!(manual.lines().any(is_stated), "{row} {amount}");
        }
        assert_eq!(needs.least, 384 * MIB);
    }

    #[test]
    fn a_session_takes_the_drivers_terms_unless_the_egress_channel_has_its_own() {
        for (setting, mib) in [
            ("cluster.egress_channel=", 51),
            ("cluster.egress_channel=aeron:udp?mtu=8k", 51),
            ("cluster.egress_channel=aeron:udp?term-length=1m", 6),
            ("driver.term_buffer_length=4m", 15),
        ] {
            let peak = |sessions| needs(&[setting, sessions]).peak / MIB;
            assert_eq!(
                peak("cluster.max_sessions=2") - peak("cluster.max_sessions=1"),
                mib,
                "{setting}"
            );
        }
    }
}
