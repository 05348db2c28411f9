//! Service snapshots (08 §5.4, 09 §14.5): the API for applications, and the container's code for
//! taking and loading them.

mod loading;
mod pace;
mod taking;

use super::{cluster::Cluster, clustered_service::ServiceError};
use crate::snapshot::{Next, SnapshotError, SnapshotRecording, SnapshotReplay};

pub(super) use loading::Loading;
pub(super) use taking::Snapshots;

/// How a service hands over its state for a snapshot.
#[non_exhaustive]
pub enum Snapshot {
    /// Not at all. The cluster goes on without this snapshot, and a node that starts again applies its log from the beginning.
    NotSupported,
    /// In pieces, which are asked for from turn to turn until there are no more: clients are served meanwhile. They are of the state as it is now, whatever comes
    /// between them: of a copy, or of parts that are shared and never changed in place.
    InPieces(Box<dyn Iterator<Item = Vec<u8>> + Send>),
    /// At once, by [`ClusteredService::write_snapshot`](super::ClusteredService::write_snapshot): without a copy, and no message comes before it is done.
    AtOnce,
}

/// Where a service writes its state to.
pub struct SnapshotWriter<'a> {
    pub(super) recording: &'a mut SnapshotRecording,
}

impl SnapshotWriter<'_> {
    /// Writes a piece, which is read again as one. Idles while the archive is behind. A piece may have as many bytes as a message of the driver's IPC streams: an
    /// eighth of their terms.
    ///
    /// # Errors
    /// The snapshot can't be taken, or the node stops: the callback must come back with it.
    pub fn write(&mut self, cluster: &mut Cluster<'_>, piece: &[u8]) -> Result<(), ServiceError> {
        while !self.recording.offer(piece)? {
            cluster.idle()?;
        }
        Ok(())
    }
}

/// Where a service reads its state from.
pub struct SnapshotReader<'a> {
    pub(super) replay: &'a mut SnapshotReplay,
}

impl SnapshotReader<'_> {
    /// The next piece, as it was written; `None` behind the last one. Idles while the archive is behind.
    ///
    /// # Errors
    /// The snapshot can't be read, or the node stops: the callback must come back with it.
    pub fn read(&mut self, cluster: &mut Cluster<'_>) -> Result<Option<&[u8]>, ServiceError> {
        loop {
            match self.replay.next(cluster.now())? {
                Next::Piece => return Ok(Some(self.replay.piece())),
                Next::Nothing => cluster.idle()?,
                Next::End => return Ok(None),
            }
        }
    }
}

/// A snapshot that is not to be.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failed {
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    #[error("another log is to be joined")]
    Overtaken,
}
