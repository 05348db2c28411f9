//! Lists the backups that have queried any member.

use crate::{
    admin::{
        local::{ago, size},
        messages::Report,
        output::Table,
    },
    cli::remote::link::printable,
    consensus::known_nodes::{BACKUP_SILENT_MS, KnownBackup},
};

const NOT_BEGUN: &str = "; it does not copy the log. If that lasts, its own log says why";
const SILENT: &str = "; it has gone silent, so check its process and its network";

/// Each backup, as of its latest query to any member.
#[derive(Clone, Debug)]
pub(super) struct Backups(Vec<Backup>);

#[derive(Clone, Debug)]
struct Backup {
    host: String,
    lag: Option<i64>,
    /// Whether it reports its progress. Java's backups do not, and seldom ask.
    reports: bool,
    age_ms: i64,
    free_bytes: Option<i64>,
    /// The number of keys that its trust file revokes, unless it has not said.
    revocations: Option<i64>,
}

/// Describes a disk that is full.
pub(super) fn full_disk(free_bytes: i64) -> String {
    format!("its disk is full ({} free)", size(free_bytes))
}

impl Backups {
    pub(super) fn of(reports: &[Report<'_>]) -> Self {
        let known = reports.iter().filter_map(Report::known_nodes);
        let all: Vec<_> = known.flat_map(|it| it.backups).collect();
        // Some members may not have heard from a backup since the upgrade that gave it an id.
        let is_outdated = |old: &KnownBackup<'_>| {
            let mut later = all
                .iter()
                .filter(|it| it.host == old.host && it.age_ms < old.age_ms);
            old.backup_id.is_none() && later.any(|it| it.backup_id.is_some())
        };
        let mut latest: Vec<_> = all.iter().filter(|it| !is_outdated(it)).collect();
        latest.sort_by_key(|it| (it.host, it.backup_id, it.age_ms));
        latest.dedup_by_key(|it| (it.host, it.backup_id));
        let backups = latest.into_iter().map(|it| Backup {
            host: printable(it.host.as_bytes()),
            lag: it.lag,
            reports: it.backup_id.is_some(),
            age_ms: it.age_ms,
            free_bytes: it.free_bytes,
            revocations: it.revocations,
        });
        Self(backups.collect())
    }

    /// Returns the host of each backup that reports its progress, and the number of its revocations.
    pub(super) fn revocations(&self) -> impl Iterator<Item = (&str, i64)> {
        let reporting = self.0.iter().filter(|it| it.reports);
        reporting.map(|it| (&*it.host, it.revocations.unwrap_or(0)))
    }

    /// Returns a line for each backup.
    pub(super) fn to_text(&self) -> String {
        let lines = self.0.iter().map(|it| {
            let lag = it.lag.map_or_else(|| "unknown".to_owned(), size);
            let full = it.free_bytes.map(|it| format!("; {}", full_disk(it)));
            let (host, age, full) = (&it.host, ago(it.age_ms), full.unwrap_or_default());
            let idle = match it.lag {
                _ if it.reports && it.age_ms >= BACKUP_SILENT_MS => SILENT,
                None if it.reports => NOT_BEGUN,
                _ => "",
            };
            format!("backup on {host}: lag {lag}, contact {age}{full}{idle}\n")
        });
        lines.collect()
    }

    pub(super) fn to_table(&self) -> Table {
        Table::of(&self.0)
            .column("host", |it| it.host.as_str())
            .column("lag_bytes", |it| it.lag)
            .column("last_contact_ms", |it| it.age_ms)
            .column("disk_full", |it| it.free_bytes.is_some())
            .column("revocations", |it| it.revocations)
            .build()
    }
}
