//! The mark files of consensus modules and service containers, which hold their owner's heartbeat
//! and error log (08 §2.2).

use std::{
    io,
    path::{Path, PathBuf},
};

use taranis_runtime::{
    clock::Now,
    heartbeat::Heartbeats,
    mem::{
        OutOfRegion, Region, RegionSource,
        dir_lock::{Owner, Predecessors},
        error_log::DistinctErrorLog,
        mark_file::{
            Activation, Kind, MarkFile, MarkFileError, MarkFileReader, MarkRelay, Readiness,
            layout::{self, cluster},
            link,
        },
    },
};

use super::{checked_word::CheckedWord, damage};
use crate::consensus::codecs::mark::ClusterComponentType;

/// The interval between updates of the activity timestamp.
const BEAT_NS: i64 = 1_000_000_000;
/// The age at which an activity timestamp is considered stale.
pub(crate) const LIVENESS_MS: i64 = 10_000;
/// An activity timestamp that is further ahead than this is damaged.
const AHEAD_MAX_MS: i64 = 24 * 60 * 60 * 1_000;
/// The value of a header field that does not apply to the file's owner.
pub(crate) const NONE: i32 = -1;
/// The last bytes of the header are a note that each process passes on to the file's next owner.
/// Aeron ignores it.
const NOTE_LEN: usize = 24;
const NOTE_AT: usize = layout::HEADER_LEN - NOTE_LEN;
/// Before the note stands the position of the entry at which a container's service has failed, followed
/// by its complement. The next owner inherits it too.
const FAILED_ENTRY_AT: usize = NOTE_AT - 16;
/// Before that, a container writes [`OWN_SERVICE`] unless its service is an example.
const SERVICE_KIND_AT: usize = FAILED_ENTRY_AT - 8;
const OWN_SERVICE: [u8; 8] = *b"own svc\0";
/// Before that, a container notes the work on its state that has begun. The next owner inherits it too.
const ATTEMPTS_LEN: usize = 32;
const ATTEMPTS_AT: usize = SERVICE_KIND_AT - ATTEMPTS_LEN;
const INHERITED_LEN: usize = layout::HEADER_LEN - ATTEMPTS_AT;

/// The path of a mark file and the header fields that describe its owner.
#[derive(Clone, Debug)]
pub struct MarkSpec {
    pub(crate) path: PathBuf,
    pub(crate) component: ClusterComponentType,
    pub(crate) archive_stream_id: i32,
    pub(crate) service_stream_id: i32,
    pub(crate) consensus_module_stream_id: i32,
    pub(crate) ingress_stream_id: i32,
    pub(crate) member_id: i32,
    pub(crate) service_id: i32,
    pub(crate) cluster_id: i32,
    pub(crate) error_buffer_length: usize,
    /// The header's strings, in order: Aeron directory, control channel, ingress channel, service
    /// name, authenticator and the services' cluster directory.
    pub(crate) texts: [String; 6],
}

/// The mark file of a consensus module or a service container.
#[derive(Debug)]
pub struct ClusterMark {
    file: MarkFile,
    errors: DistinctErrorLog,
    next_beat_ns: i64,
}

/// The error returned when a mark file cannot be created.
#[derive(Debug, thiserror::Error)]
#[error("{}: {cause}", path.display())]
pub struct ClusterMarkError {
    path: PathBuf,
    #[source]
    cause: Cause,
}

#[derive(Debug, thiserror::Error)]
enum Cause {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Mark(#[from] MarkFileError),
    #[error(transparent)]
    Region(#[from] OutOfRegion),
    #[error("the mark file has componentType={found}, expected {wanted}")]
    Component { found: i32, wanted: i32 },
    #[error(
        "the channels, directories and names take {len} bytes, but the header has room for {max}"
    )]
    TooLong { len: usize, max: usize },
}

impl ClusterMark {
    /// Creates the mark file in an existing directory, replacing one whose owner has exited. The
    /// file is not marked as ready until its owner starts.
    ///
    /// `page_size` is the driver's file page size, and `previous` identifies the earlier holders of
    /// the directory's lock. This function blocks, so call it only during startup.
    ///
    /// # Errors
    /// Returns [`ClusterMarkError`] if the file belongs to a live owner or to another type of
    /// component, if the header's strings are too long, or if an I/O operation fails.
    pub fn create(
        spec: &MarkSpec,
        page_size: usize,
        names: &dyn RegionSource,
        owner: Owner,
        previous: Predecessors,
    ) -> Result<Self, ClusterMarkError> {
        let activation = Activation {
            owner,
            timeout_ms: LIVENESS_MS,
            previous,
        };
        take_over(names, &spec.path, spec, activation)
            .and_then(|note| {
                end_link(names, spec, activation)?;
                let mark = Self::create_file(spec, page_size, names, owner)?;
                mark.file.region().write(ATTEMPTS_AT, &note)?;
                mark.file.region().write(SERVICE_KIND_AT, &[0; 8])?;
                Ok(mark)
            })
            .map_err(|cause| ClusterMarkError {
                path: spec.path.clone(),
                cause,
            })
    }

    fn create_file(
        spec: &MarkSpec,
        page_size: usize,
        names: &dyn RegionSource,
        owner: Owner,
    ) -> Result<Self, Cause> {
        let len = layout::file_len(spec.error_buffer_length, page_size.max(1));
        let region = names.create_own(&spec.path, len)?;
        let file = MarkFile::create(region, Kind::Cluster, owner, spec.error_buffer_length)?;
        for (field, value) in [
            (cluster::COMPONENT_TYPE, spec.component as i32),
            (cluster::ARCHIVE_STREAM_ID, spec.archive_stream_id),
            (cluster::SERVICE_STREAM_ID, spec.service_stream_id),
            (
                cluster::CONSENSUS_MODULE_STREAM_ID,
                spec.consensus_module_stream_id,
            ),
            (cluster::INGRESS_STREAM_ID, spec.ingress_stream_id),
            (cluster::MEMBER_ID, spec.member_id),
            (cluster::SERVICE_ID, spec.service_id),
            (cluster::CLUSTER_ID, spec.cluster_id),
        ] {
            file.set32(field, value)?;
        }
        file.set64(cluster::CANDIDATE_TERM_ID, NONE.into())?;
        let strings = strings(&spec.texts);
        let max = ATTEMPTS_AT.saturating_sub(layout::VARIABLE_DATA_OFFSET);
        if strings.len() > max {
            return Err(Cause::TooLong {
                len: strings.len(),
                max,
            });
        }
        file.region()
            .write(layout::VARIABLE_DATA_OFFSET, &strings)?;
        let errors = file.error_log().ok_or_else(|| MarkFileError::TooShort {
            len,
            min: len.saturating_add(spec.error_buffer_length),
        })?;
        Ok(Self {
            errors: DistinctErrorLog::new(errors)?,
            file,
            next_beat_ns: i64::MIN,
        })
    }

    /// Redirects heartbeats to memory, so that the owner never blocks on the disk. The returned
    /// relay copies them to the file.
    pub(crate) fn relay(&mut self) -> MarkRelay {
        self.file.relay()
    }

    /// Has the process's heartbeat thread write heartbeats while the owner's thread is stalled.
    /// Does nothing unless `relay` was called first.
    pub(crate) fn keep_up(&self, heartbeats: &Heartbeats) {
        if let Some(sign) = self.file.heartbeat_writer() {
            heartbeats.keep(sign);
        }
    }

    pub(crate) fn signal_ready(&self, now: Now) {
        self.file.signal_ready(now.epoch_ms());
    }

    pub(crate) fn signal_failed_start(&self) {
        self.file.signal_failed_start();
    }

    pub(crate) fn signal_terminated(&self) {
        self.file.signal_terminated();
    }

    /// Updates the activity timestamp if the heartbeat interval has elapsed.
    pub(crate) fn beat(&mut self, now: Now) {
        if now.mono_ns >= self.next_beat_ns {
            self.file.set_activity_ms(now.epoch_ms());
            self.next_beat_ns = now.mono_ns.saturating_add(BEAT_NS);
        }
    }

    pub(crate) fn set_member_id(&self, member_id: i32) {
        // This cannot fail: every file that was created is long enough to hold the field.
        let _ = self.file.set32(cluster::MEMBER_ID, member_id);
    }

    /// Notes that the container runs a user's service.
    pub(crate) fn set_own_service(&self) {
        // The write cannot fail, because the offset lies within every header.
        let _ = self.file.region().write(SERVICE_KIND_AT, &OWN_SERVICE);
    }

    pub(crate) fn failed_entry(&self) -> Option<i64> {
        failed_entry_in(self.file.region())
    }

    /// Notes the log position of the entry that the service has failed to apply, or that there is none.
    pub(crate) fn set_failed_entry(&self, position: Option<i64>) {
        failed_entry_word(self.file.region()).write(position);
    }

    /// Returns the last 24 bytes of the header, in which each owner of the file can leave a note
    /// for the next. They initially hold the previous owner's note.
    pub(crate) fn note(&self) -> Option<Region> {
        self.file.region().part(NOTE_AT, NOTE_LEN).ok()
    }

    /// Returns the 32 bytes in which a container notes the work on its state that has begun.
    pub(crate) fn attempts(&self) -> Option<Region> {
        self.file.region().part(ATTEMPTS_AT, ATTEMPTS_LEN).ok()
    }

    pub(crate) fn record(&mut self, now: Now, text: &str) {
        // A full error log drops new distinct errors, but the error counter still counts them.
        let _ = self.errors.record(now.epoch_ms(), 0, text);
    }
}

/// Checks that no live process owns an existing mark file, and returns the note that its last owner
/// left at the end of the header. A damaged file has no note, and is replaced like any other.
fn take_over(
    names: &dyn RegionSource,
    path: &Path,
    spec: &MarkSpec,
    activation: Activation,
) -> Result<[u8; INHERITED_LEN], Cause> {
    let mut note = [0; INHERITED_LEN];
    let damaged = || {
        damage::report(path, "it is replaced");
        Ok([0; INHERITED_LEN])
    };
    let region = match names.open_own(path) {
        Ok(region) => region,
        Err(error)
            if matches!(
                error.kind(),
                io::ErrorKind::NotFound | io::ErrorKind::InvalidData
            ) =>
        {
            return Ok(note);
        }
        Err(error) if damage::is_unreadable(&error) => return damaged(),
        Err(error) => return Err(error.into()),
    };
    let reader = MarkFileReader::open(region.clone(), Kind::Cluster).ok();
    let now_ms = activation.owner.start_ms;
    // The maximum marks a takeover that is in progress.
    let is_recent = |ms: i64| {
        ms == i64::MAX || (-AHEAD_MAX_MS..LIVENESS_MS).contains(&now_ms.saturating_sub(ms))
    };
    let may_be_live = |error| match (error, reader.as_ref().map(MarkFileReader::readiness)) {
        (MarkFileError::ConcurrentActivation, _) => true,
        (MarkFileError::Active { age_ms, .. }, _) => is_recent(now_ms.wrapping_sub(age_ms)),
        (_, Some(Readiness::Ready { activity_ms, .. })) => is_recent(activity_ms),
        _ => false,
    };
    let file = match MarkFile::activate(region, Kind::Cluster, activation) {
        Ok(file) => file,
        Err(error) if may_be_live(error) => return Err(error.into()),
        Err(_) => return damaged(),
    };
    if file.region().len() < layout::HEADER_LEN {
        return damaged();
    }
    let (found, wanted) = (file.get32(cluster::COMPONENT_TYPE)?, spec.component as i32);
    let is = |component: ClusterComponentType| found == component as i32;
    // A member may start in a backup's directory. The reverse would destroy the member's files.
    let is_seeded =
        is(ClusterComponentType::Backup) && spec.component == ClusterComponentType::ConsensusModule;
    if is(ClusterComponentType::Unknown) || found == wanted || is_seeded {
        // In Aeron's legacy layout, these bytes belong to the error log.
        if !file.is_legacy() {
            file.region().read(ATTEMPTS_AT, &mut note)?;
        }
        return Ok(note);
    }
    // The types of a member and a backup differ in one bit, but only a member has an id.
    let is_member =
        is(ClusterComponentType::ConsensusModule) && file.get32(cluster::MEMBER_ID)? != NONE;
    if is_member || is(ClusterComponentType::Standby) {
        return Err(Cause::Component { found, wanted });
    }
    damaged()
}

/// Removes the link that Aeron leaves if it kept the mark file in another directory (08 §2.3).
/// Otherwise tools would follow the link and keep reading the old file.
fn end_link(
    names: &dyn RegionSource,
    spec: &MarkSpec,
    activation: Activation,
) -> Result<(), Cause> {
    let link = link::path_of(&spec.path);
    match names.open(&link) {
        Ok(region) => {
            let mut text = vec![0; region.len()];
            region.read(0, &mut text)?;
            let linked = link::target(&spec.path, &text);
            if linked != spec.path {
                take_over(names, &linked, spec, activation)?;
            }
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => return Err(error.into()),
        // An empty link file has no target to check.
        Err(_) => {}
    }
    Ok(names.unlink(&link)?)
}

/// Encodes the header's variable-length data, with a length prefix before each string.
fn strings(texts: &[String; 6]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for text in texts {
        let length = u32::try_from(text.len()).unwrap_or(u32::MAX);
        bytes.extend_from_slice(&length.to_le_bytes());
        bytes.extend_from_slice(text.as_bytes());
    }
    bytes
}

fn word_at(file: &Region, at: usize) -> Option<[u8; 8]> {
    let mut word = [0; 8];
    file.read(at, &mut word).ok().map(|()| word)
}

/// Returns the log position of the entry that a container's service has failed to apply, if any.
pub(crate) fn failed_entry_in(file: &Region) -> Option<i64> {
    failed_entry_word(file).read()
}

fn failed_entry_word(file: &Region) -> CheckedWord {
    CheckedWord::new(Some(file.clone()), [FAILED_ENTRY_AT, FAILED_ENTRY_AT + 8])
}

/// Returns the image of a mark file that says only which service has used it, and that this has stopped.
pub(crate) fn without_history(mark: &MarkFileReader) -> Option<Vec<u8>> {
    /// The offset of the activity timestamp, which is -1 after a stop.
    const ACTIVITY_AT: usize = 16;
    let mut image = vec![0; mark.region().len()];
    let header = image
        .get_mut(..FAILED_ENTRY_AT)
        .filter(|_| !mark.is_legacy())?;
    mark.region().read(0, header).ok()?;
    header[ACTIVITY_AT..][..8].fill(0xFF);
    header[ATTEMPTS_AT..SERVICE_KIND_AT].fill(0);
    Some(image)
}

/// Returns whether a container's mark file shows that its service was no example. Only Aeron's
/// container stores an archive stream id there.
pub(crate) fn is_of_own_service(mark: &MarkFileReader) -> bool {
    let is_aerons = mark
        .get32(cluster::ARCHIVE_STREAM_ID)
        .is_some_and(|it| it > 0);
    is_aerons || word_at(mark.region(), SERVICE_KIND_AT) == Some(OWN_SERVICE)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use taranis_runtime::{mem::FileRegions, testing::FreshDir};

    use super::*;

    fn create(path: &Path) -> Result<ClusterMark, ClusterMarkError> {
        create_as(path, ClusterComponentType::Container, 0)
    }

    fn create_as(
        path: &Path,
        component: ClusterComponentType,
        member_id: i32,
    ) -> Result<ClusterMark, ClusterMarkError> {
        let spec = MarkSpec {
            path: path.to_owned(),
            component,
            archive_stream_id: 1,
            service_stream_id: 2,
            consensus_module_stream_id: 3,
            ingress_stream_id: 4,
            member_id,
            service_id: 0,
            cluster_id: 0,
            error_buffer_length: 1 << 20,
            texts: Default::default(),
        };
        let owner = Owner {
            pid: 1,
            start_ms: Now::read().epoch_ms(),
        };
        ClusterMark::create(&spec, 4096, &FileRegions, owner, Predecessors::default())
    }

    /// A link to a mark file in another directory blocks a new owner while that file's owner is
    /// alive, and is removed once that owner has terminated (08 §2.3).
    #[test]
    fn a_link_to_a_live_mark_file_blocks_a_new_owner_and_is_removed_after_termination() {
        let [own, elsewhere] = ["cluster-link", "cluster-linked"].map(FreshDir::on_disk);
        let former = create(&elsewhere.join("cluster-mark.dat")).unwrap();
        former.signal_ready(Now::read());
        let link = own.join("cluster-mark.lnk");
        std::fs::write(&link, elsewhere.path().to_str().unwrap()).unwrap();
        let refused = create(&own.join("cluster-mark.dat"))
            .unwrap_err()
            .to_string();
        assert!(refused.contains("active mark file"), "{refused}");
        former.signal_terminated();
        create(&own.join("cluster-mark.dat")).unwrap();
        assert!(!link.exists());
    }

    #[test]
    fn a_damaged_mark_file_is_replaced_but_a_backup_never_takes_a_members() {
        use ClusterComponentType::{Backup, ConsensusModule};
        let fresh = FreshDir::in_shm("cluster-mark-damage");
        let path = fresh.join("cluster-mark.dat");
        for (component, id) in [(Backup, NONE), (ConsensusModule, 0)] {
            let stop = || {
                let mark = create_as(&path, component, id).unwrap();
                mark.signal_ready(Now::read());
                mark.signal_terminated();
            };
            stop();
            let file = std::fs::read(&path).unwrap()[..layout::HEADER_LEN].to_vec();
            let flips = (0..96).map(|at| {
                let mut file = file.clone();
                file[at] ^= 2;
                file
            });
            let cuts = [0, 1, 20, 100, 4_096].map(|length| file[..length].to_vec());
            let fills = [0, 0x55, 0xff].map(|byte| [&[byte; 512], &file[512..]].concat());
            for damaged in flips.chain(cuts).chain(fills) {
                std::fs::write(&path, damaged).unwrap();
                stop();
            }
        }
        let refused = create_as(&path, Backup, NONE).unwrap_err().to_string();
        assert!(refused.contains("componentType=1, expected 3"), "{refused}");
    }

    /// If the file were sparse, logging a new error on a full disk would kill the process.
    #[test]
    fn a_mark_file_has_all_of_its_blocks_from_the_start() {
        let fresh = FreshDir::on_disk("cluster-mark");
        let path = fresh.join("cluster-mark.dat");
        let mark = create(&path).unwrap();
        let file = std::fs::OpenOptions::new().read(true).open(&path);
        let file = file.unwrap();
        // Force any delayed block allocation.
        file.sync_all().unwrap();
        let found = file.metadata().unwrap();
        assert!(found.blocks() * 512 >= found.len(), "{found:?}");
        drop(mark);
    }
}
