//! The backups whose queries this member has answered, for the status and the metrics.

use taranis_runtime::clock::Now;
use taranis_transport::uri::{ChannelUri, keys};

use crate::consensus::known_nodes::{BACKUP_SILENT_MS, BackupProgress, KnownBackup};

/// The number of backups that are remembered. The one that has been silent for longest makes room.
const BACKUPS_MAX: usize = 8;
/// How long a backup that no longer asks is remembered.
const KEPT_NS: i64 = 7 * 86_400 * 1_000_000_000;
/// How often the times and positions are stored, as long as backups ask.
const STORE_INTERVAL_NS: i64 = 300 * 1_000_000_000;
const MS: i64 = 1_000_000;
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
    /// When it last had all that was committed at its query before, or else when it first asked.
    current_ns: i64,
}

#[derive(Debug)]
pub(crate) struct KnownBackups {
    /// The backups, in the order of their last queries.
    all: Vec<Backup>,
    /// When the list is stored next.
    store_ns: i64,
}

impl BackupState {
    fn id(&self) -> Option<i64> {
        self.progress.map(|it| it.backup_id)
    }

    pub(super) fn revocations(&self) -> Option<i64> {
        self.progress?.revocations
    }

    fn position(&self) -> Option<i64> {
        self.progress?.log_position
    }
}

impl KnownBackups {
    pub(super) const fn new() -> Self {
        Self {
            all: Vec::new(),
            store_ns: i64::MAX,
        }
    }

    /// Notes an answered query. A backup's port changes at each start, so only its host counts.
    pub(super) fn on_query(&mut self, response_channel: &str, state: BackupState, now_ns: i64) {
        let channel = ChannelUri::parse(response_channel).ok();
        let endpoint = channel.as_ref().and_then(|it| it.get(keys::ENDPOINT));
        let host = endpoint.and_then(|it| it.rsplit_once(':')).map(|it| it.0);
        let host = host.filter(|it| it.len() <= HOST_MAX && !it.contains(char::is_control));
        let host = host.unwrap_or("local");
        // A backup gets its id in an upgrade.
        let is_it = |it: &Backup| it.state.id().is_none_or(|id| Some(id) == state.id());
        let before = (self.all.extract_if(.., |it| it.host == host && is_it(it))).last();
        if self.all.len() == BACKUPS_MAX {
            self.all.remove(0);
        }
        let is_known = before
            .as_ref()
            .is_some_and(|it| it.state.id() == state.id());
        let wait_ns = if is_known { STORE_INTERVAL_NS } else { 0 };
        self.store_ns = self.store_ns.min(now_ns.saturating_add(wait_ns));
        let lacks = |committed| state.position().is_none_or(|position| position < committed);
        let lagging = before.filter(|it| is_known && lacks(it.state.commit_position));
        self.all.push(Backup {
            host: host.to_owned(),
            state,
            query_ns: now_ns,
            current_ns: lagging.map_or(now_ns, |it| it.current_ns),
        });
    }

    fn recent(&self, now_ns: i64) -> impl Iterator<Item = &Backup> {
        self.all
            .iter()
            .filter(move |it| now_ns - it.query_ns < KEPT_NS)
    }

    /// Describes the backups of a member that has `committed` up to this position.
    pub(crate) fn list(&self, committed: i64, now_ns: i64) -> Vec<KnownBackup<'_>> {
        self.recent(now_ns)
            .map(|it| it.describe(committed, now_ns))
            .collect()
    }

    /// Returns the time since any backup has kept up. Java's backups report no progress, and do not count.
    pub(crate) fn behind_ms(&self, now_ns: i64) -> Option<i64> {
        let reporting = self.recent(now_ns).filter(|it| it.state.id().is_some());
        reporting.map(|it| (now_ns - it.current_ns) / MS).min()
    }

    /// Returns a line for each backup, if the list should be stored now.
    pub(crate) fn take_text(&mut self, now: Now) -> Option<String> {
        (now.mono_ns >= self.store_ns).then(|| {
            self.store_ns = i64::MAX;
            self.recent(now.mono_ns).map(|it| it.to_line(now)).collect()
        })
    }

    /// Takes the list that an earlier process has stored.
    pub(crate) fn load(&mut self, text: &str, now: Now) {
        let backups = text.lines().filter_map(|it| Backup::of_line(it, now));
        self.all = backups.take(BACKUPS_MAX).collect();
    }
}

impl Backup {
    fn describe(&self, committed: i64, now_ns: i64) -> KnownBackup<'_> {
        let (state, age_ms) = (self.state, (now_ns - self.query_ns) / MS);
        let goal = match age_ms {
            ..BACKUP_SILENT_MS => state.commit_position,
            _ => state.commit_position.max(committed),
        };
        KnownBackup {
            age_ms,
            backup_id: state.id(),
            lag: state.position().map(|it| goal.saturating_sub(it).max(0)),
            free_bytes: state.progress.and_then(|it| it.free_bytes),
            revocations: state.revocations(),
            host: &self.host,
        }
    }

    /// Returns the id, both positions, both times in epoch milliseconds, and the host. -1 stands for none.
    fn to_line(&self, now: Now) -> String {
        let Self { host, state, .. } = self;
        let [id, position] = [state.id(), state.position()].map(|it| it.unwrap_or(-1));
        let [query_ms, current_ms] =
            [self.query_ns, self.current_ns].map(|it| now.epoch_ms() - (now.mono_ns - it) / MS);
        let committed = state.commit_position;
        format!("{id} {position} {committed} {query_ms} {current_ms} {host}\n")
    }

    fn of_line(line: &str, now: Now) -> Option<Self> {
        let mut words = line.splitn(6, ' ');
        let mut number = || words.next()?.parse::<i64>().ok();
        let (backup_id, position, commit_position) = (number()?, number()?, number()?);
        let [query_ns, current_ns] = [number()?, number()?].map(|epoch_ms| {
            let age_ms = now.epoch_ms().saturating_sub(epoch_ms);
            now.mono_ns - age_ms.clamp(0, KEPT_NS / MS) * MS
        });
        let progress = (backup_id != -1).then_some(BackupProgress {
            backup_id,
            log_position: (position != -1).then_some(position),
            free_bytes: None,
            revocations: None,
        });
        Some(Self {
            host: words.next()?.to_owned(),
            state: BackupState {
                progress,
                commit_position,
            },
            query_ns,
            current_ns,
        })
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
            revocations: None,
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
            let all = known.list(96, now_ns).into_iter();
            all.map(|it| (it.host, it.lag)).collect::<Vec<_>>()
        };
        assert_eq!(
            listed(1),
            [("a", Some(32)), ("a", Some(32)), ("[::1]", None)]
        );
        assert_eq!(listed(KEPT_NS), [("[::1]", None)]);

        (0..100).for_each(|id| ask(&mut known, "b:1", Some(id), 2));
        assert_eq!(known.list(96, 2).len(), BACKUPS_MAX);
    }

    #[test]
    fn a_silent_backup_lacks_what_has_been_committed_since_even_after_a_restart() {
        let at = |mono_ms, epoch_ms| Now {
            mono_ns: mono_ms * MS,
            epoch_ns: epoch_ms * MS,
        };
        let mut known = KnownBackups::new();
        ask(&mut known, "a:1", Some(7), 0);
        let text = known.take_text(at(0, 1_000_000)).unwrap();
        ask(&mut known, "a:1", Some(7), MS);
        assert_eq!(known.take_text(at(1, 1_000_001)), None);
        assert_eq!(known.list(960, 2 * MS)[0].lag, Some(32));
        // It asks, but does not get on.
        assert_eq!(known.behind_ms(2 * MS), Some(2));

        known.load(&format!("x\n{text}1 2\n"), at(5, 1_030_000));
        let [backup] = known.list(960, 5 * MS)[..] else {
            panic!("{known:?}");
        };
        assert_eq!(
            (backup.host, backup.age_ms, backup.lag),
            ("a", 30_000, Some(896))
        );
    }
}
