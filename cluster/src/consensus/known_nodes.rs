//! What members know about other nodes, for the status. Each message follows the end of one of Aeron's, where
//! Java ignores it (08 §1.1).

use taranis_runtime::{
    mem::counters::CountersReader,
    sbe::{self, Group},
};
use taranis_transport::counters::type_id;

use super::codecs::CLUSTER;

/// A Taranis backup queries some member every few seconds. It counts as stopped after this time without a query.
pub(crate) const BACKUP_SILENT_MS: i64 = 25_000;

/// Returns the number of keys that a driver's trust file revokes.
pub(crate) fn revocations(counters: &CountersReader) -> i64 {
    let found = counters
        .iter()
        .find(|it| it.type_id() == type_id::REVOKED_KEYS);
    found.map_or(0, |it| it.value())
}

sbe::messages! {
    schema CLUSTER;

    /// A backup's progress, which follows its `BackupQuery`.
    BackupProgress = 1086 version 26, block 32 {
        /// A hash of the path of its cluster directory, which tells apart the backups of one machine.
        backup_id: i64,
        /// The position up to which it restores the log, once a member has continued its copy.
        log_position: Option<i64>,
        /// The free space, if its disk is full.
        free_bytes: Option<i64>,
        /// The number of keys that its trust file revokes.
        revocations: Option<i64> = since 26 or None,
    }

    /// What a consensus module has heard from other nodes. It follows its `ClusterMembersExtendedResponse`.
    KnownNodes<'a> = 1087 version 26, block 12 {
        /// The identity of its cluster, or 0 if it knows none.
        identity: i64,
        member_id: i32,
        ;
        phases: Group<'a, KnownPhase>,
        backups: Group<'a, KnownBackup<'a>>,
    }
}

sbe::entries! {
    /// The phase that another member has announced.
    KnownPhase, block 8 {
        member_id: i32,
        phase: i32,
    }

    /// A backup at its last query. Java's backups report none of the optional values.
    KnownBackup<'a>, block 40 {
        age_ms: i64,
        backup_id: Option<i64>,
        /// The committed bytes that it lacked, or that it lacks now if it has long been silent.
        lag: Option<i64>,
        free_bytes: Option<i64>,
        revocations: Option<i64> = since 26 or None,
        ;
        host: &'a str,
    }
}
