//! Reads an archive's mark file, including its error log, for the archive tool (06 §3.3, §3.4).

use std::{io, path::Path};

use taranis_runtime::{
    io::Disk,
    mem::{
        Region,
        error_log::ErrorLogReader,
        mark_file::{Kind, MarkFileReader},
    },
    sbe::Decode as _,
};

use super::{ToolError, at};
use crate::{
    codecs::mark::MarkFileHeader,
    mark::{self, LIVENESS_MS},
};

/// The contents of a mark file, which describe the archive that uses or last used a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MarkInfo {
    /// The archive id.
    pub archive_id: i64,
    /// The id of the archive's process.
    pub pid: i64,
    /// The start time in epoch milliseconds.
    pub start_ms: i64,
    /// The time of the last heartbeat in epoch milliseconds, or −1 once the archive has terminated.
    pub activity_ms: i64,
    /// The channel for control requests.
    pub control_channel: String,
    /// The stream id for control requests.
    pub control_stream_id: i32,
    /// The directory of the archive's media driver.
    pub aeron_directory: String,
    /// The entries of the error log.
    pub errors: Vec<LoggedError>,
}

/// One distinct error in the error log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedError {
    /// The number of times that the error occurred.
    pub count: i32,
    /// The time of the first occurrence, in epoch milliseconds.
    pub first_ms: i64,
    /// The time of the last occurrence, in epoch milliseconds.
    pub last_ms: i64,
    /// The error message.
    pub text: String,
}

impl MarkInfo {
    /// Returns whether the last heartbeat is recent enough for the archive to count as running.
    pub fn is_active(&self, now_ms: i64) -> bool {
        now_ms.saturating_sub(self.activity_ms) < LIVENESS_MS
    }

    /// Reads the mark file of an archive directory.
    pub(super) fn read(disk: &dyn Disk, directory: &Path) -> Result<Self, ToolError> {
        let path = mark::path_of(disk, directory).map_err(at(directory))?;
        let info = disk.read(&path).and_then(|file| Self::of(&file));
        Ok(info.map_err(at(&path))?)
    }

    fn of(file: &[u8]) -> io::Result<Self> {
        let header = MarkFileHeader::decode(file).map_err(io::Error::other)?;
        let region = Region::heap(file.len());
        let reader = region
            .write(0, file)
            .and_then(|()| MarkFileReader::open(region, Kind::Archive));
        let mut errors = Vec::new();
        if let Some(log) = reader.map_err(io::Error::other)?.error_log() {
            ErrorLogReader::new(log).read(0, |seen| {
                errors.push(LoggedError {
                    count: seen.count,
                    first_ms: seen.first_ms,
                    last_ms: seen.last_ms,
                    text: seen.lossy_text().trim_end().to_owned(),
                });
            });
        }
        Ok(Self {
            archive_id: header.archive_id,
            pid: header.pid,
            start_ms: header.start_timestamp,
            activity_ms: header.activity_timestamp,
            control_channel: header.control_channel.to_owned(),
            control_stream_id: header.control_stream_id,
            aeron_directory: header.aeron_directory.to_owned(),
            errors,
        })
    }
}
