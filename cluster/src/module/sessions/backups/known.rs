//! The backups whose queries this member has answered, for the status.

use taranis_transport::uri::{ChannelUri, keys};

use crate::consensus::known_nodes::{BackupProgress, KnownBackup};

/// The number of backups that are remembered. The one that has been silent for longest makes room.
const BACKUPS_MAX: usize = 8;
/// How long a backup that no longer asks is remembered.
const KEPT_NS: i64 = 7 * 86_400 * 1_000_000_000;
/// The longest name in the DNS.
const HOST_MAX: usize = 253;

/// What a backup has said in a query, and how far this member had committed then.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct BackupState {
    pub(in crate::module) progress: Option<BackupProgress>,
    pub(in crate::module) commit_position: i64,
}

#[derive(Debug)]
struct Backup {
    host: String,
    state: BackupState,
    query_ns: i64,
}

/// The known backups, in the order of their last queries.
#[derive(Debug)]
pub(crate) struct KnownBackups(Vec<Backup>);

impl BackupState {
    fn id(&self) -> Option<i64> {
        self.progress.map(|it| it.backup_id)
    }
}

impl KnownBackups {
    pub(super) const fn new() -> Self {
        Self(Vec::new())
    }

    /// Notes an answered query. A backup's port changes at each start, so only its host counts.
    pub(super) fn on_query(&mut self, response_channel: &str, state: BackupState, now_ns: i64) {
        let channel = ChannelUri::parse(response_channel).ok();
        let endpoint = channel.as_ref().and_then(|it| it.get(keys::ENDPOINT));
        let host = endpoint.and_then(|it| it.rsplit_once(':')).map(|it| it.0);
        let host = host.filter(|it| it.len() <= HOST_MAX).unwrap_or("local");
        // A backup gets its id in an upgrade.
        let is_it = |it: &Backup| it.state.id().is_none_or(|id| Some(id) == state.id());
        self.0.retain(|it| it.host != host || !is_it(it));
        if self.0.len() == BACKUPS_MAX {
            self.0.remove(0);
        }
        self.0.push(Backup {
            host: host.to_owned(),
            state,
            query_ns: now_ns,
        });
    }

    pub(crate) fn list(&self, now_ns: i64) -> Vec<KnownBackup<'_>> {
        let recent = self.0.iter().filter(|it| now_ns - it.query_ns < KEPT_NS);
        recent.map(|it| it.describe(now_ns)).collect()
    }
}

impl Backup {
    fn describe(&self, now_ns: i64) -> KnownBackup<'_> {
        let BackupState {
            progress,
            commit_position,
        } = self.state;
        let position = progress.and_then(|it| it.log_position);
        KnownBackup {
            age_ms: (now_ns - self.query_ns) / 1_000_000,
            backup_id: self.state.id(),
            lag: position.map(|it| commit_position.saturating_sub(it).max(0)),
            free_bytes: progress.and_then(|it| it.free_bytes),
            host: &self.host,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ask(known: &mut KnownBackups, endpoint: &str, id: Option<i64>, now_ns: i64) {
        let progress = id.map(|backup_id| BackupProgress {
            backup_id,
            log_position: Some(64),
            free_bytes: None,
        });
        let state = BackupState {
            progress,
            commit_position: 96,
        };
        known.on_query(&format!("aeron:udp?endpoint={endpoint}"), state, now_ns);
    }

    #[test]
    fn a_backup_is_listed_once_through_restarts_and_an_upgrade_until_it_has_long_been_silent() {
        let mut known = KnownBackups::new();
        ask(&mut known, "a:1", None, 0);
        ask(&mut known, "a:2", Some(7), 0);
        ask(&mut known, "a:3", Some(7), 0);
        ask(&mut known, "a:4", Some(8), 0);
        ask(&mut known, "[::1]:1", None, 1);
        let listed = |now_ns| {
            let all = known.list(now_ns).into_iter();
            all.map(|it| (it.host, it.lag)).collect::<Vec<_>>()
        };
        assert_eq!(
            listed(1),
            [("a", Some(32)), ("a", Some(32)), ("[::1]", None)]
        );
        assert_eq!(listed(KEPT_NS), [("[::1]", None)]);

        (0..100).for_each(|id| ask(&mut known, "b:1", Some(id), 2));
        assert_eq!(known.list(2).len(), BACKUPS_MAX);
    }
}
