//! Read-only inspection of a log buffer file, whether or not its stream is still active
//! (spec 02 §3, §4.1).

#![expect(
    clippy::disallowed_types,
    reason = "terms are read from the file, because reading the holes of a mapping would allocate them in /dev/shm"
)]

use std::{
    fs::{self, File},
    io::{self, BufRead as _, BufReader, Read as _, Seek as _, SeekFrom},
    path::{Path, PathBuf},
};

use taranis_runtime::mem::RegionMapper;

use crate::{
    frame::DataHeader,
    log::{Constants, LogBuffer, Status, shape::PARTITIONS},
};

const HEADER: usize = DataHeader::LENGTH;
/// A block of zeros, which the file's contents are compared with to skip empty ranges. Its length
/// is also the size of each read, and equals the minimum term length.
static ZEROS: [u8; 1 << 16] = [0; 1 << 16];

/// A log buffer file that is open for read-only inspection.
#[derive(Debug)]
pub struct LogFile {
    path: PathBuf,
    log: LogBuffer,
}

/// A frame in a term.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LoggedFrame {
    /// The stream position at which the frame starts.
    pub position: i64,
    /// The frame's header. For an uncommitted frame, the length is the claimed length.
    pub header: DataHeader,
    /// Whether the publisher has committed the frame. Consumers stop at an uncommitted frame.
    pub is_committed: bool,
    /// The first bytes of the frame's payload.
    pub payload: Vec<u8>,
}

impl LogFile {
    /// Opens a log buffer file for reading.
    ///
    /// # Errors
    /// Fails on an I/O error, or if the file is not a valid log buffer.
    pub fn open(path: &Path) -> io::Result<Self> {
        let refused = |fault: &str| {
            let expected =
                "expected a log buffer from publications/ or images/ in a driver's directory";
            io::Error::new(io::ErrorKind::InvalidData, format!("{fault}; {expected}"))
        };
        let found = fs::metadata(path)
            .map_err(|error| taranis_runtime::io::permissions::explain(path, error))?;
        if !found.is_file() || found.len() == 0 {
            return Err(refused("the path is an empty file or not a regular file"));
        }
        let region = RegionMapper::of_files_to_read().open(path)?;
        let log = LogBuffer::attach(region).map_err(|error| refused(&error.to_string()))?;
        Ok(Self {
            path: path.to_owned(),
            log,
        })
    }

    /// Returns the metadata that was fixed when the log buffer was created.
    pub fn constants(&self) -> &Constants {
        self.log.constants()
    }

    /// Returns the stream status that the driver maintains in the log buffer's metadata, such as
    /// the connected flag and the end-of-stream position.
    pub fn status(&self) -> &Status {
        self.log.status()
    }

    /// Returns the position after the last claim, or `None` for an image.
    pub fn producer_position(&self) -> Option<i64> {
        Some(self.log.tails().ok()?.producer_position())
    }

    /// Returns the first `count` frames at or after position `from`, each with up to `bytes` of its
    /// payload. Cleaned, lost and corrupt ranges are skipped.
    ///
    /// # Errors
    /// Fails if the file cannot be read.
    pub fn frames(&self, from: i64, count: usize, bytes: usize) -> io::Result<Vec<LoggedFrame>> {
        let mut file = BufReader::with_capacity(ZEROS.len(), File::open(&self.path)?);
        let term_length = self.constants().term_length as usize;
        let mut frames = Vec::new();
        for partition in 0..PARTITIONS {
            file.seek(SeekFrom::Start((partition * term_length) as u64))?;
            let (mut offset, enough) = (0, frames.len().saturating_add(count));
            while offset < term_length && frames.len() < enough {
                let (length, frame) = self.next(&mut file, offset, bytes)?;
                frames.extend(frame.filter(|frame| frame.position >= from));
                offset += length;
            }
        }
        frames.sort_by_key(|frame| frame.position);
        frames.truncate(count);
        Ok(frames)
    }

    /// Reads the frame or skips the non-frame bytes at `offset` in a term. Returns the number of
    /// bytes consumed, and the frame if there was one.
    fn next(
        &self,
        file: &mut BufReader<File>,
        offset: usize,
        bytes: usize,
    ) -> io::Result<(usize, Option<LoggedFrame>)> {
        if file.fill_buf()? == ZEROS {
            file.consume(ZEROS.len());
            return Ok((ZEROS.len(), None));
        }
        let mut header = [0; HEADER];
        file.read_exact(&mut header)?;
        let Some(mut frame) = self.frame(header, offset) else {
            return Ok((HEADER, None));
        };
        let length = frame.header.frame_length as usize;
        if !frame.header.is_padding {
            frame.payload.resize(bytes.min(length - HEADER), 0);
            file.read_exact(&mut frame.payload)?;
        }
        let aligned = length.next_multiple_of(HEADER);
        file.seek_relative((aligned - HEADER - frame.payload.len()) as i64)?;
        Ok((aligned, Some(frame)))
    }

    /// Decodes a frame header. The zeroing of consumed data may have stopped inside a payload, so a
    /// header is accepted only if its term offset, session id and stream id match its location.
    fn frame(&self, mut bytes: [u8; HEADER], offset: usize) -> Option<LoggedFrame> {
        let word = bytes.first_chunk_mut()?;
        let length = i32::from_le_bytes(*word);
        *word = length.checked_abs()?.to_le_bytes();
        let (header, log) = (DataHeader::decode(&bytes).ok()?, self.constants());
        let fits =
            (HEADER..=log.term_length as usize - offset).contains(&(header.frame_length as usize));
        let is_here = usize::try_from(header.term_offset) == Ok(offset)
            && (header.session_id, header.stream_id) == (log.session_id, log.stream_id);
        let position = self
            .log
            .shape()
            .checked_position(header.term_id, header.term_offset)?;
        (fits && is_here).then(|| LoggedFrame {
            position,
            header,
            is_committed: length > 0,
            payload: Vec::new(),
        })
    }
}
