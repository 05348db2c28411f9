//! Service snapshots (08 §5.4, 09 §14.5): the API for applications, and the container's code for
//! taking and loading them.

mod loading;
mod pace;
mod taking;

use super::{capture::Output, cluster::Cluster, clustered_service::ServiceError};
use crate::archive_ops::snapshot::{Next, SnapshotRecording, SnapshotReplay};

pub(super) use loading::{Loading, StoredState};
pub(super) use taking::Snapshots;

/// How a service provides its state for a snapshot.
#[non_exhaustive]
pub enum Snapshot {
    /// The service does not support snapshots. The cluster continues without this snapshot, and a
    /// restarted node replays its log from the beginning.
    NotSupported,
    /// The container reads the state from this iterator over several duty cycles, and the service
    /// keeps processing messages meanwhile.
    ///
    /// The pieces must describe the state at the time of `on_take_snapshot`, whatever events
    /// follow. The iterator should therefore own a copy, or share data that is never modified in
    /// place. After the snapshot, a helper thread drops it.
    InPieces(Box<dyn Iterator<Item = Vec<u8>> + Send>),
    /// The service writes its state in
    /// [`ClusteredService::write_snapshot`](super::ClusteredService::write_snapshot). This needs no
    /// copy, but no message is processed until the call returns.
    AtOnce,
    /// Like [`Self::InPieces`], but an error fails this snapshot. The cluster continues without it.
    TryInPieces(Pieces),
}

/// The pieces of a snapshot, each of which can fail.
pub type Pieces = Box<dyn Iterator<Item = Result<Vec<u8>, ServiceError>> + Send>;

impl Snapshot {
    /// Returns the pieces, or the snapshot itself if it has none.
    pub(crate) fn into_pieces(self) -> Result<Pieces, Self> {
        match self {
            Self::InPieces(pieces) => Ok(Box::new(pieces.map(Ok))),
            Self::TryInPieces(pieces) => Ok(pieces),
            other => Err(other),
        }
    }
}

/// The writer to which a service saves its state during a snapshot.
pub struct SnapshotWriter<'a> {
    pub(super) recording: &'a mut SnapshotRecording,
}

impl SnapshotWriter<'_> {
    /// Writes one piece of the snapshot, which is read back as one piece. Idles while the archive
    /// applies back pressure.
    ///
    /// A piece is limited to the maximum message length of the snapshot channel, which is an eighth
    /// of its term length.
    ///
    /// # Errors
    /// Fails if the snapshot cannot be written or the node is stopping. The callback must then
    /// return the error.
    pub fn write(&mut self, cluster: &mut Cluster<'_>, piece: &[u8]) -> Result<(), ServiceError> {
        if let Some(captured) = &mut cluster.state.digest().captured {
            captured.push(Output::Message(piece.to_vec()));
        }
        while !self.recording.offer(piece)? {
            cluster.idle()?;
        }
        Ok(())
    }
}

/// The reader from which a service restores its state from a snapshot.
pub struct SnapshotReader<'a> {
    pub(super) replay: &'a mut SnapshotReplay,
    /// Whether the last read has failed.
    pub(super) has_failed: bool,
}

impl SnapshotReader<'_> {
    /// Returns the next piece as it was written, or `None` after the last one. Idles until the
    /// archive has replayed the piece.
    ///
    /// # Errors
    /// Fails if the snapshot cannot be read or the node is stopping. The callback must then return
    /// the error.
    pub fn read(&mut self, cluster: &mut Cluster<'_>) -> Result<Option<&[u8]>, ServiceError> {
        self.has_failed = true;
        loop {
            match self.replay.next(cluster.now())? {
                Next::Nothing => cluster.idle()?,
                next => {
                    self.has_failed = false;
                    return Ok((next == Next::Piece).then(|| self.replay.piece()));
                }
            }
        }
    }

    /// Reads what the callback has left, because the consensus module may not have checked it. Also fails if the
    /// callback has ignored an error, and so has only a part of its state.
    pub(super) fn finish(mut self, cluster: &mut Cluster<'_>) -> Result<(), ServiceError> {
        if self.has_failed {
            return Err("it has ignored an error of `SnapshotReader::read`".into());
        }
        while self.read(cluster)?.is_some() {}
        Ok(())
    }
}
