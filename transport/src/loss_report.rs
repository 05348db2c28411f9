//! The loss report, `loss-report.dat`, which records how much data each image of a driver has lost,
//! and when (spec 02 §8.1). [`read`] returns its entries.
//!
//! | field | only writer | ordering | readers |
//! |---|---|---|---|
//! | observation count | the driver's conductor | release, after the rest of the entry | tools, acquire |
//! | bytes lost, time of last observation | the driver's conductor | release | tools |

use std::{io, path::Path};

use taranis_runtime::mem::{OutOfRegion, Region, RegionMapper};

use crate::{
    log::Gap,
    tools::{date, printable},
};

/// The name of the loss report file in a driver's directory.
pub const LOSS_REPORT_FILE: &str = "loss-report.dat";

const COUNT: usize = 0;
const BYTES: usize = 8;
const FIRST_MS: usize = 16;
const LAST_MS: usize = 24;
const SESSION_ID: usize = 32;
const STREAM_ID: usize = 36;
/// The offset of the channel and source strings, each of which is prefixed with its length.
const TEXTS: usize = 40;
const ENTRY_ALIGNMENT: usize = 64;

/// A summary of the gaps detected in one image, including gaps that were filled later.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LossEntry {
    /// The number of gaps observed.
    pub observation_count: i64,
    /// The total length of the gaps in bytes.
    pub total_bytes_lost: i64,
    /// The time of the first observation, in epoch milliseconds.
    pub first_observation_ms: i64,
    /// The time of the last observation, in epoch milliseconds.
    pub last_observation_ms: i64,
    /// The image's session id.
    pub session_id: i32,
    /// The image's stream id.
    pub stream_id: i32,
    /// The channel on which the image was received.
    pub channel: String,
    /// The sender's address and port.
    pub source: String,
}

impl LossEntry {
    /// The CSV header line that Aeron's `LossStat` prints.
    pub const HEADING: &str = "#OBSERVATION_COUNT,TOTAL_BYTES_LOST,FIRST_OBSERVATION,LAST_OBSERVATION,SESSION_ID,STREAM_ID,CHANNEL,SOURCE";

    /// Formats the entry as a CSV line that matches `HEADING`, with times in UTC.
    pub fn line(&self) -> String {
        format!(
            "{},{},{},{},{},{},{},{}",
            self.observation_count,
            self.total_bytes_lost,
            date::text(self.first_observation_ms),
            date::text(self.last_observation_ms),
            self.session_id,
            self.stream_id,
            printable::line(&self.channel),
            printable::line(&self.source)
        )
    }
}

/// Reads the loss report in the directory of an Aeron or Taranis driver, oldest entry first. The
/// driver does not have to be running.
///
/// # Errors
/// Returns any I/O error, or [`io::ErrorKind::InvalidData`] if an entry extends beyond the file.
pub fn read(names: &RegionMapper, aeron_dir: &Path) -> io::Result<Vec<LossEntry>> {
    let report = names.open(&aeron_dir.join(LOSS_REPORT_FILE))?;
    let (mut entries, mut at) = (Vec::new(), 0);
    while (report.word64(at + COUNT)).is_ok_and(|count| count.load_acquire() > 0) {
        let (entry, end) = read_entry(&report, at).map_err(|cause| {
            let text = format!("the entry at offset {at} must end inside the file: {cause}");
            io::Error::new(io::ErrorKind::InvalidData, text)
        })?;
        entries.push(entry);
        at = end.next_multiple_of(ENTRY_ALIGNMENT);
    }
    Ok(entries)
}

fn read_entry(report: &Region, at: usize) -> Result<(LossEntry, usize), OutOfRegion> {
    let (channel, end) = read_text(report, at + TEXTS)?;
    let (source, end) = read_text(report, end)?;
    let entry = LossEntry {
        observation_count: report.word64(at + COUNT)?.load_acquire(),
        total_bytes_lost: report.word64(at + BYTES)?.load_acquire(),
        first_observation_ms: report.word64(at + FIRST_MS)?.load_relaxed(),
        last_observation_ms: report.word64(at + LAST_MS)?.load_acquire(),
        session_id: report.word32(at + SESSION_ID)?.load_relaxed(),
        stream_id: report.word32(at + STREAM_ID)?.load_relaxed(),
        channel,
        source,
    };
    Ok((entry, end))
}

fn read_text(report: &Region, at: usize) -> Result<(String, usize), OutOfRegion> {
    let len = report.word32(at)?.load_relaxed().cast_unsigned() as usize;
    let span = report.span(at + 4, len)?;
    let mut text = vec![0; len];
    span.read(&mut text);
    Ok((String::from_utf8_lossy(&text).into(), text_end(at, len)))
}

fn text_end(at: usize, len: usize) -> usize {
    at + 4 + len.next_multiple_of(4)
}

/// The writer of the loss report. It does not allocate.
#[derive(Debug)]
pub(crate) struct LossReport {
    region: Region,
    next: usize,
}

/// The loss reporting state of one image.
#[derive(Debug)]
pub(crate) struct ImageLoss {
    session_id: i32,
    stream_id: i32,
    /// The image's channel and source address.
    texts: [String; 2],
    /// The offset of the image's entry in the report, or `None` before the first loss.
    entry: Option<usize>,
    /// The term id and end offset of the last recorded gap. A gap is NAKed repeatedly until it is
    /// filled, but must be counted only once.
    counted: Option<(i32, i32)>,
}

impl ImageLoss {
    pub(crate) fn new(session_id: i32, stream_id: i32, channel: String, source: String) -> Self {
        Self {
            session_id,
            stream_id,
            texts: [channel, source],
            entry: None,
            counted: None,
        }
    }
}

impl LossReport {
    /// Creates a writer over `region`, which must be zeroed.
    pub(crate) fn new(region: Region) -> Self {
        Self { region, next: 0 }
    }

    /// Records the part of a gap that has not been counted yet.
    pub(crate) fn observe(&mut self, image: &mut ImageLoss, gap: Gap, now_ms: i64) {
        let Gap {
            term_id,
            term_offset,
            length,
        } = gap;
        let end = term_offset + length;
        let from = match image.counted {
            Some((term, counted)) if term == term_id => counted.max(term_offset),
            _ => term_offset,
        };
        if end > from {
            image.counted = Some((term_id, end));
            // As in Aeron, a new image is not recorded if the report is full.
            let _ = self.add(image, (end - from).into(), now_ms);
        }
    }

    fn add(&mut self, image: &mut ImageLoss, bytes: i64, now_ms: i64) -> Result<(), OutOfRegion> {
        let at = match image.entry {
            Some(at) => at,
            None => self.begin_entry(image, now_ms)?,
        };
        image.entry = Some(at);
        self.region.word64(at + LAST_MS)?.store_release(now_ms);
        self.region.word64(at + BYTES)?.add_release(bytes);
        self.region.word64(at + COUNT)?.add_release(1);
        Ok(())
    }

    fn begin_entry(&mut self, image: &ImageLoss, now_ms: i64) -> Result<usize, OutOfRegion> {
        let [channel, source] = &image.texts;
        let source_at = text_end(TEXTS, channel.len());
        let len = text_end(source_at, source.len()).next_multiple_of(ENTRY_ALIGNMENT);
        let at = self.next;
        let entry = self.region.part(at, len)?;
        entry.word64(FIRST_MS)?.store_relaxed(now_ms);
        entry.word32(SESSION_ID)?.store_relaxed(image.session_id);
        entry.word32(STREAM_ID)?.store_relaxed(image.stream_id);
        for (offset, text) in [(TEXTS, channel), (source_at, source)] {
            entry.word32(offset)?.store_relaxed(text.len() as i32);
            entry.write(offset + 4, text.as_bytes())?;
        }
        self.next += len;
        Ok(at)
    }
}
