//! The binary layout of `recording.log` (08 §2.5).
#![deny(
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects,
    clippy::expect_used,
    clippy::panic
)]

/// The file's name in the cluster directory.
pub const FILE_NAME: &str = "recording.log";
/// Entries begin at multiples of it.
pub const ALIGNMENT: usize = 64;
/// Bytes of an archive endpoint at most.
pub const ENDPOINT_LENGTH_MAX: usize = ENTRY_LENGTH_MAX - FIXED_LENGTH - 4;
/// serviceId of TERM entries and of the consensus module's snapshots.
pub const NO_SERVICE: i32 = -1;

const ENTRY_LENGTH_MAX: usize = 4096;
const FIXED_LENGTH: usize = 48;
/// Where termBaseLogPosition is, and behind it logPosition.
pub(super) const BASE_AT: usize = 16;
pub(super) const POSITION_AT: usize = 24;
pub(super) const TYPE_AT: usize = 44;
/// Where a snapshot's recording ended, and behind it a word that tells it from what Aeron may have left there.
const END_AT: usize = 48;
const PROOF_AT: usize = 56;
const PROOF: i64 = 0x5461_7261_6e69_7321;

const TERM: i32 = 0;
const SNAPSHOT: i32 = 1;
const STANDBY_SNAPSHOT: i32 = 2;
const INVALID: i32 = i32::MIN;
const REMOVED: i32 = -1;

/// An entry that was not removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its place among all entries of the file, removed ones included.
    pub index: usize,
    /// Its first byte in the file.
    pub at: usize,
    /// Of the log (TERM), or of the snapshot.
    pub recording_id: i64,
    /// The term.
    pub leadership_term_id: i64,
    /// Its first byte in the log.
    pub term_base_log_position: i64,
    /// TERM: the end of the term, -1 while open. Snapshots: where in the log they are.
    pub log_position: i64,
    /// In the cluster's time unit.
    pub timestamp: i64,
    /// Snapshots: of which service, or [`NO_SERVICE`].
    pub service_id: i32,
    /// What it is.
    pub kind: Kind,
    /// Not marked as invalid.
    pub is_valid: bool,
    /// Snapshots of ours: where their recording ended. It stands where Aeron's readers don't look.
    pub end: Option<i64>,
}

/// What an entry is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kind {
    /// 0.
    Term,
    /// 1.
    Snapshot,
    /// 2: a snapshot in another node's archive.
    StandbySnapshot {
        /// That archive's.
        endpoint: String,
    },
}

/// A file that is no recording log, or a damaged one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadRecordingLog {
    /// Neither a type Aeron knows, nor a removed entry.
    #[error(
        "byte {at}: entry type is {value}; expected is 0, 1 or 2, with bit 31 set if invalid, or -1 if removed"
    )]
    Type {
        /// Where.
        at: usize,
        /// What is there.
        value: i32,
    },
    /// A field of a valid entry that no entry can have.
    #[error("byte {at}: {field} is {value}; expected is {expected}")]
    Field {
        /// Where.
        at: usize,
        /// Aeron's name of it.
        field: &'static str,
        /// What is there.
        value: i64,
        /// What may be there.
        expected: &'static str,
    },
    /// All TERM entries, invalid ones too, are of one recording.
    #[error("byte {at}: invalid TERM recordingId={value}, expected recordingId={expected}")]
    TermRecording {
        /// Where.
        at: usize,
        /// What is there.
        value: i64,
        /// The first TERM entry's.
        expected: i64,
    },
    /// Two valid TERM entries.
    #[error(
        "byte {at}: duplicate TERM entry for leadershipTermId={term}; expected is one valid entry a term"
    )]
    DuplicateTerm {
        /// Where the second one is.
        at: usize,
        /// The term.
        term: i64,
    },
    /// The archive's endpoint of a standby snapshot.
    #[error(
        "byte {at}: archive endpoint has {length} bytes; expected are 1 to {ENDPOINT_LENGTH_MAX} of US-ASCII"
    )]
    Endpoint {
        /// Where its length is.
        at: usize,
        /// The length.
        length: i32,
    },
}

/// What was read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Content {
    /// In the order of the file.
    pub(super) entries: Vec<Entry>,
    /// Behind the last entry: what is there beyond it was never completely written. A multiple of [`ALIGNMENT`].
    pub(super) end: usize,
    /// How many entries there are, removed ones included.
    pub(super) count: usize,
}

/// Reads the whole file.
///
/// What a writer that was cut off leaves at the end is no entry: fewer bytes than one has, nothing but zeros (no entry is all zeros, for a TERM's serviceId
/// is -1), or an endpoint that is not there to its end.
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

/// The entries of a whole file that were not removed, in its order.
///
/// # Errors
/// [`BadRecordingLog`].
pub fn entries(file: &[u8]) -> Result<Vec<Entry>, BadRecordingLog> {
    Ok(decode(file)?.entries)
}

/// A file of these entries.
pub(crate) fn image(entries: &[Entry]) -> Vec<u8> {
    entries.iter().flat_map(Entry::encode).collect()
}

/// Java reads an entry where at least 49 bytes are left.
fn is_unwritten(rest: &[u8]) -> bool {
    rest.len() <= FIXED_LENGTH || rest.iter().all(|byte| *byte == 0)
}

/// The entry at the start of `rest` and its aligned length; none if it is not there to its end.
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
    let entry = Entry {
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
    let entry = Entry {
        end: end(rest, &entry),
        ..entry
    };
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
        // A machine that lost power may have kept the type and lost the endpoint's sector.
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
        // The same, of an endpoint that is longer.
        _ if text.last() == Some(&0) && behind.iter().all(|byte| *byte == 0) => Ok(None),
        _ => Err(bad),
    }
}

/// What valid entries hold, and what TERM entries have in common.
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
    /// All its bytes.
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
            // Its makers keep to the greatest length.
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

    /// The type and whether it is valid, as the file has it.
    pub(super) const fn raw_type(&self) -> i32 {
        let kind = match self.kind {
            Kind::Term => TERM,
            Kind::Snapshot => SNAPSHOT,
            Kind::StandbySnapshot { .. } => STANDBY_SNAPSHOT,
        };
        if self.is_valid { kind } else { kind | INVALID }
    }

    /// Term and position: what the entries of one snapshot have in common.
    pub(super) const fn place(&self) -> (i64, i64) {
        (self.leadership_term_id, self.log_position)
    }

    /// A TERM entry that counts.
    #[must_use]
    pub fn is_valid_term(&self) -> bool {
        self.is_valid && self.kind == Kind::Term
    }

    /// A snapshot of this node that counts.
    #[must_use]
    pub fn is_valid_snapshot(&self) -> bool {
        self.is_valid && self.kind == Kind::Snapshot
    }
}

/// Zero beyond the end: callers have seen to the length.
fn i64_at(bytes: &[u8], at: usize) -> i64 {
    let word = bytes.get(at..).and_then(|rest| rest.first_chunk());
    i64::from_le_bytes(word.copied().unwrap_or_default())
}

fn i32_at(bytes: &[u8], at: usize) -> i32 {
    let word = bytes.get(at..).and_then(|rest| rest.first_chunk());
    i32::from_le_bytes(word.copied().unwrap_or_default())
}
