//! Reads an archive's mark file, including its error log, for the archive tool (06 §3.3, §3.4).

use std::io;

use taranis_runtime::{
    mem::{
        Region,
        error_log::ErrorLogReader,
        mark_file::{Kind, MarkFileReader},
    },
    sbe::Decode as _,
};

use super::{ArchiveTool, ToolError, at};
use crate::{
    codecs::mark::MarkFileHeader,
    mark::{self, LIVENESS_MS},
};

/// The archive that uses a directory, or did last.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MarkFacts {
    /// Its id.
    pub archive_id: i64,
    /// Its process.
    pub pid: i64,
    /// When it started, in epoch milliseconds.
    pub start_ms: i64,
    /// Its last sign of life; −1 once it has ended.
    pub activity_ms: i64,
    /// Channel of its control requests.
    pub control_channel: String,
    /// Their stream.
    pub control_stream_id: i32,
    /// Its driver's directory.
    pub aeron_directory: String,
    /// Its error log.
    pub errors: Vec<LoggedError>,
}

/// One distinct error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedError {
    /// How often it was seen.
    pub count: i32,
    /// When first, in epoch milliseconds.
    pub first_ms: i64,
    /// When last.
    pub last_ms: i64,
    /// What it was.
    pub text: String,
}

impl MarkFacts {
    /// Whether its last sign of life is fresh.
    pub fn is_active(&self, now_ms: i64) -> bool {
        now_ms.saturating_sub(self.activity_ms) < LIVENESS_MS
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

impl ArchiveTool<'_> {
    /// Reads the mark file, wherever it is.
    ///
    /// # Errors
    /// [`ToolError::File`].
    pub fn mark(&self) -> Result<MarkFacts, ToolError> {
        let path = mark::path_of(self.disk, &self.directory).map_err(at(&self.directory))?;
        let facts = self.disk.read(&path).and_then(|file| MarkFacts::of(&file));
        Ok(facts.map_err(at(&path))?)
    }
}
