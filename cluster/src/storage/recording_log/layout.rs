//! The binary layout of `recording.log` (08 §2.5).
#![deny(
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects,
    clippy::expect_used,
    clippy::panic
)]

/// The file's name in the cluster directory.
pub const FILE_NAME: &str = "recording.log";
/// The alignment of entries in the file, in bytes.
pub const ALIGNMENT: usize = 64;
/// The maximum length of an archive endpoint, in bytes.
pub(crate) const ENDPOINT_LENGTH_MAX: usize = ENTRY_LENGTH_MAX - FIXED_LENGTH - 4;
/// The `serviceId` of `TERM` entries and of the consensus module's snapshots.
pub const NO_SERVICE: i32 = -1;

const ENTRY_LENGTH_MAX: usize = 4096;
const FIXED_LENGTH: usize = 48;
/// The offset of `termBaseLogPosition` in an entry. `logPosition` follows it directly.
pub(super) const BASE_AT: usize = 16;
pub(super) const POSITION_AT: usize = 24;
pub(super) const TYPE_AT: usize = 44;
/// The offset in an entry of a snapshot recording's end position. A check word follows the
/// position, to distinguish it from bytes that Aeron may have left in this padding.
const END_AT: usize = 48;
const PROOF_AT: usize = 56;
const PROOF: i64 = 0x5461_7261_6e69_7321;

const TERM: i32 = 0;
const SNAPSHOT: i32 = 1;
const STANDBY_SNAPSHOT: i32 = 2;
const INVALID: i32 = i32::MIN;
pub(super) const REMOVED: i32 = -1;

/// A recording log entry that has not been removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The entry's index in the file, counting removed entries too.
    pub index: usize,
    /// The entry's byte offset in the file.
    pub at: usize,
    /// The recording id of the log for a `TERM` entry, or of the snapshot otherwise.
    pub recording_id: i64,
    /// The leadership term.
    pub leadership_term_id: i64,
    /// The log position at which the term begins.
    pub term_base_log_position: i64,
    /// For a `TERM` entry, the term's end position, or -1 while it is open. For a snapshot, the log
    /// position at which it was taken.
    pub log_position: i64,
    /// The entry's timestamp, in the cluster's time unit.
    pub timestamp: i64,
    /// The id of the service that a snapshot belongs to, or `NO_SERVICE`.
    pub service_id: i32,
    /// The type of the entry.
    pub kind: Kind,
    /// Whether the entry is valid, that is, has not been invalidated.
    pub is_valid: bool,
    /// The end position of a snapshot's recording, if Taranis wrote the entry. It is stored in
    /// padding that Aeron does not read.
    pub end: Option<i64>,
}

/// The type of a recording log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A leadership term (type 0).
    Term,
    /// A snapshot in this node's archive (type 1).
    Snapshot,
    /// A snapshot in another node's archive (type 2).
    StandbySnapshot {
        /// The endpoint of the archive that holds the snapshot.
        endpoint: String,
    },
}

/// The error for a file that is corrupt or is not a recording log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadRecordingLog {
    /// An entry's type is neither one that Aeron defines nor the marker of a removed entry.
    #[error(
        "byte {at}: entry type is {value}; expected 0, 1 or 2, with bit 31 set if invalid, or -1 if removed"
    )]
    Type {
        /// The byte offset in the file.
        at: usize,
        /// The value that was found.
        value: i32,
    },
    /// A field of a valid entry is out of range.
    #[error("byte {at}: {field} is {value}; expected {expected}")]
    Field {
        /// The byte offset in the file.
        at: usize,
        /// The field's name in Aeron.
        field: &'static str,
        /// The value that was found.
        value: i64,
        /// A description of the allowed values.
        expected: &'static str,
    },
    /// A `TERM` entry has a negative or different recording id. All `TERM` entries, including
    /// invalid ones, must refer to the same recording.
    #[error("byte {at}: invalid TERM recordingId={value}, expected recordingId={expected}")]
    TermRecording {
        /// The entry's byte offset in the file.
        at: usize,
        /// The recording id that was found.
        value: i64,
        /// The recording id of the first `TERM` entry.
        expected: i64,
    },
    /// A term has two valid `TERM` entries.
    #[error(
        "byte {at}: duplicate TERM entry for leadershipTermId={term}; expected one valid entry per term"
    )]
    DuplicateTerm {
        /// The byte offset of the second entry.
        at: usize,
        /// The duplicated term.
        term: i64,
    },
    /// The archive endpoint of a standby snapshot is invalid.
    #[error(
        "byte {at}: archive endpoint has {length} bytes; expected 1 to {ENDPOINT_LENGTH_MAX} US-ASCII characters"
    )]
    Endpoint {
        /// The byte offset of the endpoint's length field.
        at: usize,
        /// The length that was found.
        length: i32,
    },
}

/// The decoded contents of a recording log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Content {
    /// The entries, in file order.
    pub(super) entries: Vec<Entry>,
    /// The offset after the last complete entry, a multiple of [`ALIGNMENT`]. Any bytes beyond it
    /// come from an incomplete write.
    pub(super) end: usize,
    /// The number of entries, including removed ones.
    pub(super) count: usize,
}

impl Content {
    pub(super) fn valid_terms(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter().filter(|entry| entry.is_valid_term())
    }
}

/// Decodes a whole file.
///
/// The remains of an interrupted write at the end of the file are ignored. They can be too few
/// bytes for an entry, an incomplete endpoint, or only zeros. No real entry is all zeros, because
/// the `serviceId` of a `TERM` entry is -1.
pub(super) fn decode(file: &[u8]) -> Result<Content, BadRecordingLog> {
    let mut content = Content::default();
    while let Some(rest) = file.get(content.end..).filter(|rest| !is_unwritten(rest)) {
        let at = content.end;
        let raw = i32_at(rest, TYPE_AT);
        let length = if raw == REMOVED {
            ALIGNMENT
        } else {
            let Some((entry, length)) = entry(rest, at, content.count)? else {
                break;
            };
            content.entries.push(entry);
            length
        };
        content.end = at.saturating_add(length);
        content.count = content.count.saturating_add(1);
    }
    check(&content.entries)?;
    Ok(content)
}

/// Decodes a whole file and returns its entries in file order, omitting removed ones.
///
/// # Errors
/// Returns [`BadRecordingLog`] if the file is corrupt or is not a recording log.
pub fn entries(file: &[u8]) -> Result<Vec<Entry>, BadRecordingLog> {
    Ok(decode(file)?.entries)
}

/// Encodes the entries as a whole file.
pub fn image(entries: &[Entry]) -> Vec<u8> {
    entries.iter().flat_map(Entry::encode).collect()
}

/// Returns whether `rest` holds no further entry. Java reads one only if at least 49 bytes remain.
fn is_unwritten(rest: &[u8]) -> bool {
    rest.len() <= FIXED_LENGTH || rest.iter().all(|byte| *byte == 0)
}

/// Decodes the entry at the start of `rest` and returns it with its aligned length. Returns `None`
/// if the entry is incomplete.
fn entry(rest: &[u8], at: usize, index: usize) -> Result<Option<(Entry, usize)>, BadRecordingLog> {
    let raw = i32_at(rest, TYPE_AT);
    let (kind, length) = match raw & !INVALID {
        TERM => (Kind::Term, FIXED_LENGTH),
        SNAPSHOT => (Kind::Snapshot, FIXED_LENGTH),
        STANDBY_SNAPSHOT => match endpoint(rest, at)? {
            Some(endpoint) => {
                let length = FIXED_LENGTH
                    .saturating_add(4)
                    .saturating_add(endpoint.len());
                (Kind::StandbySnapshot { endpoint }, length)
            }
            None => return Ok(None),
        },
        _ => {
            return Err(BadRecordingLog::Type {
                at: at.saturating_add(TYPE_AT),
                value: raw,
            });
        }
    };
    let mut entry = Entry {
        index,
        at,
        recording_id: i64_at(rest, 0),
        leadership_term_id: i64_at(rest, 8),
        term_base_log_position: i64_at(rest, BASE_AT),
        log_position: i64_at(rest, POSITION_AT),
        timestamp: i64_at(rest, 32),
        service_id: i32_at(rest, 40),
        kind,
        is_valid: raw & INVALID == 0,
        end: None,
    };
    entry.end = end(rest, &entry);
    Ok(Some((entry, length.next_multiple_of(ALIGNMENT))))
}

fn end(rest: &[u8], entry: &Entry) -> Option<i64> {
    let end = i64_at(rest, END_AT);
    let is_ours = entry.kind == Kind::Snapshot && i64_at(rest, PROOF_AT) == proof(entry, end);
    is_ours.then_some(end)
}

const fn proof(entry: &Entry, end: i64) -> i64 {
    PROOF ^ end ^ entry.recording_id.rotate_left(32)
}

fn endpoint(rest: &[u8], at: usize) -> Result<Option<String>, BadRecordingLog> {
    let Some(text) = rest.get(FIXED_LENGTH.saturating_add(4)..) else {
        return Ok(None);
    };
    let length = i32_at(rest, FIXED_LENGTH);
    let bad = BadRecordingLog::Endpoint {
        at: at.saturating_add(FIXED_LENGTH),
        length,
    };
    let wanted = usize::try_from(length).ok();
    let wanted = wanted.filter(|length| (1..=ENDPOINT_LENGTH_MAX).contains(length));
    let Some(wanted) = wanted else {
        // A power failure may have kept the entry's type but lost the sector with its endpoint.
        return if text.iter().all(|byte| *byte == 0) && length == 0 {
            Ok(None)
        } else {
            Err(bad)
        };
    };
    let Some((text, behind)) = text.split_at_checked(wanted) else {
        return Ok(None);
    };
    match std::str::from_utf8(text) {
        Ok(text) if text.bytes().all(|byte| byte.is_ascii_graphic()) => Ok(Some(text.to_owned())),
        // A power failure may also have lost only the end of a long endpoint.
        _ if text.last() == Some(&0) && behind.iter().all(|byte| *byte == 0) => Ok(None),
        _ => Err(bad),
    }
}

/// Checks the fields of valid entries, and that `TERM` entries share one recording and have no
/// duplicates.
fn check(entries: &[Entry]) -> Result<(), BadRecordingLog> {
    let mut recording = None;
    let mut terms = std::collections::BTreeSet::new();
    for entry in entries {
        if entry.kind == Kind::Term {
            let expected = *recording.get_or_insert(entry.recording_id);
            if entry.recording_id != expected || entry.recording_id < 0 {
                return Err(BadRecordingLog::TermRecording {
                    at: entry.at,
                    value: entry.recording_id,
                    expected,
                });
            }
        }
        if entry.is_valid {
            fields(entry)?;
            if entry.kind == Kind::Term && !terms.insert(entry.leadership_term_id) {
                return Err(BadRecordingLog::DuplicateTerm {
                    at: entry.at,
                    term: entry.leadership_term_id,
                });
            }
        }
    }
    Ok(())
}

fn fields(entry: &Entry) -> Result<(), BadRecordingLog> {
    let is_term = entry.kind == Kind::Term;
    let refuse = |offset: usize, field, value, expected| {
        Err(BadRecordingLog::Field {
            at: entry.at.saturating_add(offset),
            field,
            value,
            expected,
        })
    };
    match (entry.leadership_term_id, entry.term_base_log_position) {
        (term, _) if term < 0 && is_term => refuse(8, "leadershipTermId", term, "0 or more"),
        (_, base) if base < 0 => refuse(BASE_AT, "termBaseLogPosition", base, "0 or more"),
        _ => Ok(()),
    }?;
    match (entry.log_position, i64::from(entry.service_id)) {
        (position, _) if position < -1 || (position < 0 && !is_term) => refuse(
            POSITION_AT,
            "logPosition",
            position,
            "0 or more, or -1 for an open TERM",
        ),
        (_, service) if service < -1 || (service != -1 && is_term) => {
            refuse(40, "serviceId", service, "0 or more, or -1; -1 for a TERM")
        }
        _ => Ok(()),
    }
}

impl Entry {
    /// Encodes the entry, including its padding.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(ALIGNMENT);
        for value in [
            self.recording_id,
            self.leadership_term_id,
            self.term_base_log_position,
            self.log_position,
            self.timestamp,
        ] {
            bytes.extend(value.to_le_bytes());
        }
        bytes.extend(self.service_id.to_le_bytes());
        bytes.extend(self.raw_type().to_le_bytes());
        if let Kind::StandbySnapshot { endpoint } = &self.kind {
            // Callers enforce the maximum endpoint length, so it fits.
            let length = i32::try_from(endpoint.len()).unwrap_or(i32::MAX);
            bytes.extend(length.to_le_bytes());
            bytes.extend(endpoint.bytes());
        }
        if let (Kind::Snapshot, Some(end)) = (&self.kind, self.end) {
            bytes.extend(end.to_le_bytes());
            bytes.extend(proof(self, end).to_le_bytes());
        }
        bytes.resize(bytes.len().next_multiple_of(ALIGNMENT), 0);
        bytes
    }

    /// Returns the type field as stored in the file, including the invalid flag.
    pub(super) const fn raw_type(&self) -> i32 {
        let kind = match self.kind {
            Kind::Term => TERM,
            Kind::Snapshot => SNAPSHOT,
            Kind::StandbySnapshot { .. } => STANDBY_SNAPSHOT,
        };
        if self.is_valid { kind } else { kind | INVALID }
    }

    /// Returns the term and log position, which all entries of one snapshot share.
    pub(super) const fn place(&self) -> (i64, i64) {
        (self.leadership_term_id, self.log_position)
    }

    /// Returns whether this is a valid `TERM` entry.
    #[must_use]
    pub fn is_valid_term(&self) -> bool {
        self.is_valid && self.kind == Kind::Term
    }

    /// Returns whether this is a valid entry for a snapshot in this node's archive.
    #[must_use]
    pub fn is_valid_snapshot(&self) -> bool {
        self.is_valid && self.kind == Kind::Snapshot
    }
}

/// Reads an `i64`, or returns 0 if it is out of bounds. Callers check the length first.
fn i64_at(bytes: &[u8], at: usize) -> i64 {
    let word = bytes.get(at..).and_then(|rest| rest.first_chunk());
    i64::from_le_bytes(word.copied().unwrap_or_default())
}

fn i32_at(bytes: &[u8], at: usize) -> i32 {
    let word = bytes.get(at..).and_then(|rest| rest.first_chunk());
    i32::from_le_bytes(word.copied().unwrap_or_default())
}
