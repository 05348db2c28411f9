//! Identifies services' snapshot recordings, so that they can be deleted if their snapshot is
//! interrupted. It covers those that the store's search of the archive cannot find: those of
//! Aeron's containers, whose channels do not name this member, and those on a stream that is not
//! searched.
//!
//! A recording is known to be such a snapshot if the service has acknowledged it, or if it records
//! a publication that the service's client has on the snapshot channel during a snapshot.

use taranis_archive::recorder::RecPosKey;
use taranis_runtime::mem::counters::CountersReader;
use taranis_transport::counters::{StreamKey, type_id};

use super::collector::CollectorNeeds;
use crate::archive_ops::{snapshot::SERVICE_STREAM, store::Lease};

/// The time between two searches through the counters.
const LOOK_INTERVAL_NS: i64 = 1_000_000;

/// The recordings that services have made since the end of the last snapshot.
#[derive(Debug, Default)]
pub(super) struct ServiceRecordings {
    leases: Vec<Lease>,
    was_taking: bool,
    look_ns: i64,
}

impl ServiceRecordings {
    /// Returns whether `poll` has work although no snapshot is in progress.
    pub(super) fn has_work(&self, needs: &CollectorNeeds<'_>) -> bool {
        self.was_taking || needs.services.acks().has_recordings_of_aerons()
    }

    /// Leases new recordings until the snapshot ends. Those of a complete snapshot then stay, because
    /// the recording log names them.
    pub(super) fn poll(&mut self, needs: &mut CollectorNeeds<'_>, is_taking: bool) {
        let mut found = needs.services.take_recordings_of_aerons();
        if is_taking && needs.now.mono_ns >= self.look_ns {
            self.look_ns = needs.now.mono_ns.saturating_add(LOOK_INTERVAL_NS);
            found.extend(being_recorded(needs));
        }
        for recording_id in found {
            if self.leases.iter().all(|it| it.id() != recording_id) {
                self.leases.push(needs.store.lease(recording_id));
            }
        }
        if std::mem::replace(&mut self.was_taking, is_taking) && !is_taking {
            self.leases.clear();
        }
    }
}

fn being_recorded(needs: &CollectorNeeds<'_>) -> Vec<i64> {
    let acks = needs.services.acks();
    let searched = needs.context.snapshot_stream_id.unwrap_or(SERVICE_STREAM);
    let aerons = acks.clients_of_aerons().map(|client| (client, searched));
    // Also look at the default snapshot stream, because a service in another process may not have
    // the configured stream id.
    let all = acks.clients().flatten();
    let on_default = all.filter(|_| searched != SERVICE_STREAM);
    let streams = aerons.chain(on_default.map(|client| (client, SERVICE_STREAM)));
    let (counters, archive_id) = (needs.aeron.counters(), needs.archive.archive_id());
    let channel = &needs.context.snapshot_channel;
    streams
        .flat_map(|(client_id, stream_id)| sessions_of(counters, client_id, stream_id, channel))
        .filter_map(|session_id| only_recording_of(counters, archive_id, session_id))
        .collect()
}

/// Returns the session ids of a client's publications on a stream.
fn sessions_of(
    counters: &CountersReader,
    client_id: i64,
    stream_id: i32,
    channel: &str,
) -> Vec<i32> {
    let limits = counters.iter().filter(|counter| {
        counter.type_id() == type_id::PUBLISHER_LIMIT && counter.owner_id() == client_id
    });
    let sessions = limits.filter_map(|counter| {
        let bytes = counter.key();
        let key = StreamKey::decode(&bytes)?;
        let is_snapshot = key.stream_id == stream_id && key.channel.starts_with(channel.as_bytes());
        is_snapshot.then_some(key.session_id)
    });
    sessions.collect()
}

/// Returns the id of a session's recording, or `None` if there are several, because it is then
/// unknown which one is the service's.
fn only_recording_of(counters: &CountersReader, archive_id: i64, session_id: i32) -> Option<i64> {
    let mut keys = counters
        .iter()
        .filter(|counter| counter.type_id() == type_id::RECORDING_POSITION)
        .filter_map(|counter| RecPosKey::decode(&counter.key()))
        .filter(|key| (key.archive_id, key.session_id) == (archive_id, session_id));
    let first = keys.next()?;
    keys.next().is_none().then_some(first.recording_id)
}
