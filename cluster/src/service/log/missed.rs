//! Replay from the node's archive of the part of the log that a service has missed.
//!
//! ```text
//!   service position ──► [ missed range: replayed ] ──► [ live log ]
//! ```
//!
//! The consensus module does not wait for a service that is busy when a new log stream begins. The
//! node serves clients in the meantime, and the service catches up afterwards.

use std::ops::Range;

use taranis_archive::client::Connect;
use taranis_runtime::clock::Now;
use taranis_transport::client::Aeron;

use super::JoinedLog;
use crate::archive_ops::{
    login::ArchiveLogin,
    snapshot::{Replaying, SnapshotError, wait},
};

/// A pending archive replay of a missed range of the log.
#[derive(Debug)]
pub(crate) struct MissedReplay {
    recording_id: i64,
    stretch: Range<i64>,
    began_ns: i64,
    step: Step,
}

#[derive(Debug)]
enum Step {
    Connect(Box<Connect>),
    Replaying(Box<Replaying>),
}

impl MissedReplay {
    /// Starts to replay a range of the log's recording.
    pub(crate) fn begin(
        aeron: &Aeron,
        archive: &ArchiveLogin,
        recording_id: i64,
        stretch: Range<i64>,
        now: Now,
    ) -> Result<Self, SnapshotError> {
        Ok(Self {
            recording_id,
            stretch,
            began_ns: now.mono_ns,
            step: Step::Connect(Box::new(archive.connect(aeron, now)?)),
        })
    }

    /// Advances the request. Returns the replayed range once its image is available.
    pub(crate) fn poll(
        &mut self,
        aeron: &Aeron,
        now: Now,
    ) -> Result<Option<JoinedLog>, SnapshotError> {
        match &mut self.step {
            Step::Connect(connect) => {
                if let Some(session) = connect.poll(aeron, now)? {
                    let replaying =
                        Replaying::new(Box::new(session), self.recording_id, self.stretch.clone());
                    self.step = Step::Replaying(Box::new(replaying));
                }
            }
            Step::Replaying(replaying) => {
                if let Some(replayed) = replaying.poll(aeron)? {
                    return Ok(Some(JoinedLog::missed(replayed, self.stretch.end)));
                }
            }
        }
        wait(self.began_ns, now, "a replay of the log")?;
        Ok(None)
    }
}
