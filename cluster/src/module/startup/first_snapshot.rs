//! Chooses the snapshot from which a member starts, and names it to the services.

use taranis_archive::client::ArchiveContext;
use taranis_runtime::config::Nanos;
use taranis_transport::{
    client::{Aeron, Counter, Pending},
    counters::type_id,
};

use super::{
    restoring::{LoadedSnapshot, SnapshotLoader},
    single_read::SingleRead,
};
use crate::{
    archive_ops::{link::RecordingInfo, login::ArchiveLogin},
    consensus::{
        protocol::FirstSource,
        rules::Rules,
        versions::{FIRST_VERSION, Supported, Validator},
    },
    module::{context::ModuleContext, error::ModuleError, faults::Faults, files::ModuleFiles},
    storage::recording_log::{At, SnapshotSet},
};

/// The archive's response timeout while a snapshot is being loaded.
const SNAPSHOT_TIMEOUT: Nanos = Nanos(10_000_000_000);

/// Starts loading the newest usable snapshot. A snapshot beyond the log's end is skipped, because
/// the log data that leads up to it has been lost.
pub(super) fn load(
    files: &ModuleFiles,
    context: &ModuleContext,
    validator: Validator,
    archive: &ArchiveLogin,
    log: Option<RecordingInfo>,
    faults: &mut Faults,
) -> Box<SnapshotLoader> {
    let end = log.map_or(0, |log| log.stop_position);
    let service_count = context.service_count;
    let term_history = files.log.term_history();
    // After a power failure, the recording log may list snapshots of a term whose own entry was
    // lost. Skip those snapshots if the log can be replayed from position 0.
    let has_gaps = files.may_have_lost_data() && log.is_some_and(|log| log.start_position == 0);
    let of = |services| {
        let mut sets = files.log.snapshots(services);
        sets.retain(|set| {
            let is_known = term_history.entry(set.at.leadership_term_id).is_some();
            set.at.log_position <= end && (is_known || !has_gaps)
        });
        sets
    };
    let (sets, newest) = (of(service_count), of(0).into_iter().next());
    let newest = newest.map(|newest| newest.at.log_position);
    if let Some(log_position) = newest
        && sets.first().map(|set| set.at.log_position) != newest
    {
        faults.report(ModuleError::SnapshotLacksService {
            log_position,
            service_count,
        });
    }
    let archive = archive.with(ArchiveContext {
        message_timeout: SNAPSHOT_TIMEOUT,
        ..archive.context().clone()
    });
    Box::new(SnapshotLoader::new(
        sets,
        archive,
        context.convention(validator),
    ))
}

/// Fails unless the log continues from the position at which the node starts. A node that cannot
/// read any snapshot keeps its log, because the same cause may affect all members. If it
/// `may_copy` another member's snapshot, it starts only for that. Returns the snapshots that the node
/// has failed to start from.
pub(super) fn check_beginning(
    files: &ModuleFiles,
    log: Option<RecordingInfo>,
    restored: Option<&LoadedSnapshot>,
    loader: &SnapshotLoader,
    may_copy: impl FnOnce() -> bool,
) -> Result<Vec<At>, ModuleError> {
    let position = log.map_or(0, |log| log.start_position);
    if files.log.is_enough(restored.map(|it| &it.set), position) {
        return Ok(loader.skipped().to_vec());
    }
    let end = log.map_or(0, |log| log.stop_position);
    let all = files.log.snapshots(0).into_iter().map(|set| set.at);
    let (unusable, others): (Vec<At>, Vec<At>) =
        all.partition(|at| at.log_position > end || loader.skipped().contains(at));
    let is_unreadable = !files.log.recordings_before(i64::MAX).is_empty()
        && others.iter().all(|at| at.log_position < position);
    if is_unreadable && log.is_some() && may_copy() {
        return Ok(unusable);
    }
    let term = files.log.term_history().last_term();
    Err(ModuleError::SnapshotNeeded { term, position })
}

/// Returns where the member gets its state from if it is empty. The snapshot saves a replay, but needs a
/// restart, and the service of a Java member may have written it in another format.
pub(super) fn first_source(
    context: &ModuleContext,
    files: &ModuleFiles,
    node: &SingleRead,
    supported: Supported,
) -> FirstSource {
    let is_empty = files.log.recording_id().is_none() && files.log.recordings().next().is_none();
    let is_worthwhile = context.snapshots_kept > 0 && node.restarts_services(context.service_count);
    match context.rules {
        Rules::Strict if is_empty && is_worthwhile => FirstSource::Snapshot,
        Rules::Strict | Rules::Mixed if is_empty && supported.lowest > FIRST_VERSION => {
            FirstSource::SnapshotIfNeeded
        }
        Rules::Strict | Rules::Mixed | Rules::Aeron => FirstSource::Log,
    }
}

/// Adds the counter that tells services where to start (08 §6.2).
pub(super) fn add_recovery_counter(
    aeron: &Aeron,
    cluster_id: i32,
    set: Option<&SnapshotSet>,
) -> Result<Pending<Counter>, ModuleError> {
    let (term, position, timestamp) = set.map_or((-1, 0, 0), |set| {
        let at = set.at;
        (at.leadership_term_id, at.log_position, at.timestamp)
    });
    let services: Vec<i64> = set.into_iter().flat_map(SnapshotSet::of_services).collect();
    let count = i32::try_from(services.len()).unwrap_or(i32::MAX);
    let mut key = [term, position, timestamp].map(i64::to_le_bytes).concat();
    key.extend(cluster_id.to_le_bytes());
    key.extend(count.to_le_bytes());
    key.extend(services.iter().flat_map(|id| id.to_le_bytes()));
    let label = format!(
        "Cluster recovery: leadershipTermId={term} logPosition={position} clusterId={cluster_id}"
    );
    Ok(aeron.async_add_counter(type_id::RECOVERY_STATE, &key, &label)?)
}
