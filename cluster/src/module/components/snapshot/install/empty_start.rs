//! Decides whether an empty member installs a snapshot although its leader still has the whole log
//! (09 §19.4 S 6).

use super::SnapshotInstallerNeeds;
use crate::{
    archive_ops::snapshot_fetch::{Copies, SnapshotFetch},
    consensus::{
        protocol::FirstSource,
        versions::{FIRST_VERSION, Supported},
    },
    module::{
        error::ModuleError,
        log::scan::{EVENT_LENGTH, Scan},
    },
};

/// The number of attempts after which a member that can replay the log does so.
const ATTEMPTS_MAX: u32 = 3;

/// What an empty member does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Choice {
    Install,
    Replay,
    /// Finds out with which service version the log begins.
    ReadVersion,
    /// Has the leader take its first snapshot.
    AwaitSnapshot,
}

/// What an empty member knows about its two ways to get a state.
#[derive(Debug)]
pub(super) struct EmptyStart {
    prefers_snapshot: bool,
    attempts: u32,
    lowest_version: u16,
    /// Whether the services support the log's first version, once that is known.
    can_replay: Option<bool>,
}

impl EmptyStart {
    /// `is_resumed` is whether an earlier process has begun an install.
    pub(super) fn new(source: FirstSource, supported: Supported, is_resumed: bool) -> Self {
        Self {
            prefers_snapshot: source == FirstSource::Snapshot || is_resumed,
            attempts: 0,
            lowest_version: supported.lowest,
            can_replay: (supported.lowest <= FIRST_VERSION).then_some(true),
        }
    }

    pub(super) const fn on_attempt(&mut self) {
        self.attempts = self.attempts.saturating_add(1);
    }

    pub(super) fn on_first_version(&mut self, version: u16, member: i32) {
        let lowest = self.lowest_version;
        self.can_replay = Some(version >= lowest);
        if version < lowest {
            tracing::info!(
                target: crate::NOTICE,
                "member {member} needs a snapshot from its leader, because the log begins with \
                 service version {version}, and the lowest version of this build is {lowest}"
            );
        }
    }

    pub(super) const fn choose(&self, leader_has_snapshot: bool) -> Choice {
        let tries_snapshot = self.prefers_snapshot && self.attempts <= ATTEMPTS_MAX;
        match self.can_replay {
            _ if leader_has_snapshot && tries_snapshot => Choice::Install,
            None => Choice::ReadVersion,
            Some(true) => Choice::Replay,
            Some(false) if leader_has_snapshot => Choice::Install,
            Some(false) => Choice::AwaitSnapshot,
        }
    }
}

/// Copies the first event of the leader's log, and reads its service version.
#[derive(Debug)]
pub(super) struct VersionProbe {
    fetch: SnapshotFetch,
    scan: Scan,
}

impl VersionProbe {
    /// `fetch` has no parts.
    pub(super) fn new(fetch: SnapshotFetch, log_recording_id: i64) -> Self {
        Self {
            fetch: fetch.with_log(Some((log_recording_id, EVENT_LENGTH))),
            scan: Scan::at(0, EVENT_LENGTH),
        }
    }

    pub(super) fn poll(
        &mut self,
        copies: &mut Copies,
        needs: &mut SnapshotInstallerNeeds<'_>,
    ) -> Result<Option<u16>, ModuleError> {
        let (aeron, now_ns) = (needs.aeron, needs.now.mono_ns);
        let (store, counters) = (&mut *needs.store, aeron.counters());
        let Some(copy) = (self.fetch).poll(copies, store, needs.archive, counters, now_ns)? else {
            return Ok(None);
        };
        let read = (self.scan).poll(aeron, needs.context, needs.archive, copy.log_recording_id)?;
        Ok(read.map(|_| self.scan.version().unwrap_or(FIRST_VERSION)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_installs_end_in_a_replay_only_if_the_build_can_replay_the_log() {
        for (lowest, first, last) in [
            (1, 1, Choice::Replay),
            (2, 2, Choice::Replay),
            (2, 1, Choice::Install),
        ] {
            let supported = Supported::of(&(lowest..=2));
            let mut start = EmptyStart::new(FirstSource::Snapshot, supported, false);
            for _ in 0..ATTEMPTS_MAX {
                start.on_attempt();
                assert_eq!(start.choose(true), Choice::Install);
            }
            start.on_attempt();
            if start.choose(true) == Choice::ReadVersion {
                start.on_first_version(first, 0);
            }
            assert_eq!(start.choose(true), last);
        }
    }
}
