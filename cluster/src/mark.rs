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
        OutOfRegion, RegionSource,
        dir_lock::{Owner, Predecessors},
        error_log::DistinctErrorLog,
        mark_file::{
            Activation, Kind, MarkFile, MarkFileError, MarkRelay,
            layout::{self, cluster},
        },
    },
};

use crate::codecs::mark::ClusterComponentType;

/// Between two signs of life.
const BEAT_NS: i64 = 1_000_000_000;
/// Age from which an activity timestamp is stale.
pub(crate) const LIVENESS_MS: i64 = 10_000;
/// A number that a mark file does not have.
pub(crate) const NONE: i32 = -1;

/// What a mark file says of its owner.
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
    /// Aeron's directory, control channel, ingress channel, name of the service, authenticator, the services' directory.
    pub(crate) texts: [String; 6],
}

/// The mark file of a consensus module or of a container.
#[derive(Debug)]
pub struct ClusterMark {
    file: MarkFile,
    errors: DistinctErrorLog,
    next_beat_ns: i64,
}

/// Why a mark file can't be had.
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
    #[error("componentType={found}: its owner's is {wanted}")]
    Component { found: i32, wanted: i32 },
    #[error(
        "channels, directory and name take {len} bytes: at most {max} have room before the error log"
    )]
    TooLong { len: usize, max: usize },
}

impl ClusterMark {
    /// Makes the file in its directory, which exists; a file whose owner ended is replaced. Not ready until its owner starts.
    ///
    /// `page_size` is the driver's; `previous` held the directory's lock before. Blocks: for start-up code.
    ///
    /// # Errors
    /// [`ClusterMarkError`]: another owner lives there, or what the system reports.
    pub fn create(
        spec: &MarkSpec,
        page_size: usize,
        names: &dyn RegionSource,
        (owner, previous): (Owner, Predecessors),
    ) -> Result<Self, ClusterMarkError> {
        let activation = Activation {
            owner,
            timeout_ms: LIVENESS_MS,
            previous,
        };
        take_over(names, &spec.path, spec, activation)
            .and_then(|()| end_link(names, spec, activation))
            .and_then(|()| Self::create_file(spec, page_size, names, owner))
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
        let max = layout::HEADER_LEN.saturating_sub(layout::VARIABLE_DATA_OFFSET);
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

    /// Has its signs of life go by way of memory, for who must not wait for a disk; what comes out copies them.
    pub(crate) fn relay(&mut self) -> MarkRelay {
        self.file.relay()
    }

    /// Has them given while the owner's thread is held up, if they go that way.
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

    /// Says that its owner lives, when it is time to.
    pub(crate) fn beat(&mut self, now: Now) {
        if now.mono_ns >= self.next_beat_ns {
            self.file.set_activity_ms(now.epoch_ms());
            self.next_beat_ns = now.mono_ns.saturating_add(BEAT_NS);
        }
    }

    pub(crate) fn set_member_id(&self, member_id: i32) {
        // The field lies in every file that could be made.
        let _ = self.file.set32(cluster::MEMBER_ID, member_id);
    }

    pub(crate) fn record(&mut self, now: Now, text: &str) {
        // A full log takes no new kind of error; the counter has counted it.
        let _ = self.errors.record(now.epoch_ms(), 0, text);
    }
}

/// Makes sure that nobody lives in a file that is there.
fn take_over(
    names: &dyn RegionSource,
    path: &Path,
    spec: &MarkSpec,
    activation: Activation,
) -> Result<(), Cause> {
    let region = match names.open_own(path) {
        Ok(region) => region,
        Err(error)
            if matches!(
                error.kind(),
                io::ErrorKind::NotFound | io::ErrorKind::InvalidData
            ) =>
        {
            return Ok(());
        }
        Err(error) => return Err(error.into()),
    };
    let file = MarkFile::activate(region, Kind::Cluster, activation)?;
    let found = file.get32(cluster::COMPONENT_TYPE)?;
    // A member may start from what a backup has copied; the other way round its own files would be lost.
    let is_seeded = found == ClusterComponentType::Backup as i32
        && spec.component == ClusterComponentType::ConsensusModule;
    let is_ours = found == ClusterComponentType::Unknown as i32
        || found == spec.component as i32
        || is_seeded;
    if is_ours {
        Ok(())
    } else {
        let wanted = spec.component as i32;
        Err(Cause::Component { found, wanted })
    }
}

/// Aeron may have kept the file elsewhere, and left a link (08 §2.3): tools would go on reading that one.
fn end_link(
    names: &dyn RegionSource,
    spec: &MarkSpec,
    activation: Activation,
) -> Result<(), Cause> {
    let link = spec.path.with_extension("lnk");
    match names.open(&link) {
        Ok(region) => {
            let mut text = vec![0; region.len()];
            region.read(0, &mut text)?;
            let home = PathBuf::from(String::from_utf8_lossy(&text).trim());
            let linked = home.join(spec.path.file_name().unwrap_or_default());
            if linked != spec.path {
                take_over(names, &linked, spec, activation)?;
            }
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        // An empty one leads nowhere.
        Err(_) => {}
    }
    Ok(names.unlink(&link)?)
}

/// The variable data: each text with its length.
fn strings(texts: &[String; 6]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for text in texts {
        let length = u32::try_from(text.len()).unwrap_or(u32::MAX);
        bytes.extend_from_slice(&length.to_le_bytes());
        bytes.extend_from_slice(text.as_bytes());
    }
    bytes
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use taranis_runtime::{mem::FileRegions, testing::FreshDir};

    use super::*;

    fn create(path: &Path) -> Result<ClusterMark, ClusterMarkError> {
        let spec = MarkSpec {
            path: path.to_owned(),
            component: ClusterComponentType::Container,
            archive_stream_id: 1,
            service_stream_id: 2,
            consensus_module_stream_id: 3,
            ingress_stream_id: 4,
            member_id: 0,
            service_id: 0,
            cluster_id: 0,
            error_buffer_length: 1 << 20,
            texts: Default::default(),
        };
        let owner = Owner {
            pid: 1,
            start_ms: Now::read().epoch_ms(),
        };
        ClusterMark::create(&spec, 4096, &FileRegions, (owner, Predecessors::default()))
    }

    /// 08 §2.3
    #[test]
    fn an_owner_is_found_by_its_link_which_goes_once_it_has_ended() {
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

    /// A page without a block would be one for which a full disk ends the process, at the first error of its kind.
    #[test]
    fn a_mark_file_has_all_of_its_blocks_from_the_start() {
        let fresh = FreshDir::on_disk("cluster-mark");
        let path = fresh.join("cluster-mark.dat");
        let mark = create(&path).unwrap();
        let file = std::fs::OpenOptions::new().read(true).open(&path);
        let file = file.unwrap();
        // What is allocated late is so now.
        file.sync_all().unwrap();
        let found = file.metadata().unwrap();
        assert!(found.blocks() * 512 >= found.len(), "{found:?}");
        drop(mark);
    }
}
