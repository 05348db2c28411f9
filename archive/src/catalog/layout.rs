//! The binary layout of the catalog file (06 §3.1).
//!
//! ```text
//!   0        32                       end of entry 0   …     end    capacity = file length
//!   ├────────┼────────────────────────┼────────────────┼─────┼──────┤
//!   │ header │ entry 0                │ entry 1        │ …   │ zeros│
//!   └────────┴────────────────────────┴────────────────┴─────┴──────┘
//!   header   0 version   4 length=32   8 next recording id   16 alignment   20 zeros
//!   entry    0 length    4 state       8 checksum            12 zeros
//!            32 block of 80 bytes │ 112 three strings │ zero padding to the alignment
//!            └───────────────── covered by length and checksum ─────────────────────┘
//! ```
//!
//! Aeron neither sets nor reads bytes 12 to 31 of an entry. They may hold marks for its checksum
//! files (see `stamp.rs` and `coverage.rs`), and a seal, which says how much of the recording is on
//! disk (see `seal.rs`).
//!
//! The list of entries ends at the first entry whose length is not positive, or at the end of the
//! file. All fields are little-endian.
#![deny(
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects,
    clippy::expect_used,
    clippy::panic
)]

use taranis_runtime::sbe::{Decode as _, Encode, Malformed};

use crate::codecs::{
    RecordingState,
    catalog::{CatalogHeader, RecordingDescriptor, RecordingDescriptorHeader, acting},
};

/// The name of the catalog file in the archive directory.
pub const FILE_NAME: &str = "archive.catalog";
/// The format version of the catalog and the mark file, 3.1.0, encoded as
/// `major << 16 | minor << 8 | patch`.
pub(crate) const VERSION: i32 = 0x03_01_00;
/// The major version, which a file must match.
pub(crate) const VERSION_MAJOR: i32 = VERSION >> 16;
/// The length of the file header, which is also the offset of the first entry.
pub const HEADER_LENGTH: u64 = 32;
/// The file offset of the next recording id.
pub(crate) const NEXT_RECORDING_ID_AT: u64 = 8;
/// The length of an entry's header.
pub(crate) const ENTRY_HEADER_LENGTH: usize = 32;
/// The offset of the state field (valid, invalid or deleted) within an entry.
pub(crate) const ENTRY_STATE_AT: u64 = 4;
/// The offset of the checksum within an entry.
pub(crate) const ENTRY_CHECKSUM_AT: u64 = 8;
/// The byte range of the stamp within an entry. Aeron neither sets nor reads it.
pub(crate) const ENTRY_STAMP: std::ops::Range<usize> = 12..20;
/// The byte range of the mark which says that every segment has a checksum file.
pub(crate) const ENTRY_COVERAGE: std::ops::Range<usize> = 20..24;
/// The byte range of the seal within an entry.
pub(crate) const ENTRY_SEAL: std::ops::Range<usize> = 24..32;
/// The offset of the fixed-length block within an entry. The block holds all descriptor fields
/// except the strings.
pub const ENTRY_BLOCK_AT: u64 = 32;
/// The length of an entry's fixed-length block.
pub const ENTRY_BLOCK_LENGTH: usize = 80;
/// The alignment of entries in a new catalog, which is one cache line.
pub const ALIGNMENT: u32 = 64;
/// The minimum length of a catalog file.
pub(crate) const CAPACITY_MIN: u64 = 32;
/// The maximum length of a catalog file.
pub(crate) const CAPACITY_MAX: u64 = 2_147_483_647;

const _: () = {
    assert!(CatalogHeader::BLOCK_LENGTH as u64 == HEADER_LENGTH);
    assert!(RecordingDescriptorHeader::BLOCK_LENGTH as usize == ENTRY_HEADER_LENGTH);
    assert!(RecordingDescriptor::BLOCK_LENGTH as usize == ENTRY_BLOCK_LENGTH);
};

/// The reason why a catalog file cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadCatalog {
    /// The file has an unsupported format version.
    #[error("incompatible catalog file version {}, archive software is {}{}", dotted(*version), dotted(VERSION), migration_hint(*version))]
    Version {
        /// The file's version.
        version: i32,
    },
    /// The file's length, its header or the sequence of its entries violates this rule.
    #[error("{0}")]
    Layout(String),
    /// An entry cannot be decoded.
    #[error("entry at offset {at}: {problem}")]
    Entry {
        /// The file offset of the entry.
        at: u64,
        /// The decoding error.
        problem: Malformed,
    },
    /// An entry's descriptor has invalid values.
    #[error("entry at offset {at}: recordingId={id}: {problem}")]
    Recording {
        /// The file offset of the entry.
        at: u64,
        /// The entry's recording id.
        id: i64,
        /// The violated rule and the offending value.
        problem: String,
    },
}

/// Decodes the file header, and returns the next recording id and the entry alignment.
///
/// # Errors
/// [`BadCatalog`] if the header is truncated, or has an unsupported version or alignment.
pub fn decode_header(bytes: &[u8]) -> Result<(i64, u32), BadCatalog> {
    let header = CatalogHeader::decode_body(acting::<CatalogHeader>(), bytes).map_err(|_| {
        let length = bytes.len();
        BadCatalog::Layout(format!(
            "{length} bytes long; a catalog has at least {HEADER_LENGTH}"
        ))
    })?;
    if header.version >> 16 != VERSION_MAJOR {
        return Err(BadCatalog::Version {
            version: header.version,
        });
    }
    let alignment = u32::try_from(header.alignment).unwrap_or(0);
    if !alignment.is_power_of_two() || !(8..=4096).contains(&alignment) {
        return Err(BadCatalog::Layout(format!(
            "alignment={} at offset 16: must be a power of two from 8 to 4096",
            header.alignment
        )));
    }
    Ok((header.next_recording_id, alignment))
}

/// Encodes the header of a new catalog file.
pub fn encode_header(next_recording_id: i64) -> Vec<u8> {
    body(&CatalogHeader {
        version: VERSION,
        length: 32,
        next_recording_id,
        alignment: ALIGNMENT.cast_signed(),
        reserved: 0,
    })
}

/// A catalog entry as it is stored in the file.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct RawEntry<'a> {
    /// Whether the entry is valid, invalid or deleted.
    pub(crate) state: RecordingState,
    /// The checksum of the bytes after the entry's header, or 0 if none is configured.
    pub(crate) checksum: i32,
    /// The entry's bytes, including its header and padding.
    pub frame: &'a [u8],
}

impl<'a> RawEntry<'a> {
    /// Decodes the entry at file offset `at`, or returns `None` at the end of the entries.
    ///
    /// # Errors
    /// [`BadCatalog`] if the entry is malformed.
    pub fn decode(file: &'a [u8], at: u64, alignment: u32) -> Result<Option<Self>, BadCatalog> {
        let rest = usize::try_from(at).ok().and_then(|at| file.get(at..));
        let Some(rest) = rest.filter(|rest| rest.len() >= ENTRY_HEADER_LENGTH) else {
            return Ok(None);
        };
        let broken = |problem| BadCatalog::Entry { at, problem };
        let length = rest
            .first_chunk()
            .map_or(0, |word| i32::from_le_bytes(*word));
        // Only the length marks the end of the entries. The other bytes may be left over from an
        // interrupted add.
        let Ok(body_length @ 1..) = usize::try_from(length) else {
            return Ok(None);
        };
        let header =
            RecordingDescriptorHeader::decode_body(acting::<RecordingDescriptorHeader>(), rest)
                .map_err(broken)?;
        let frame = frame_length(body_length, alignment).and_then(|length| rest.get(..length));
        let Some(frame) = frame else {
            return Err(BadCatalog::Layout(format!(
                "entry at offset {at}: length={length}, but only {} bytes remain in the file",
                rest.len()
            )));
        };
        Ok(Some(Self {
            state: header.state,
            checksum: header.checksum,
            frame,
        }))
    }

    /// Decodes the entry's recording descriptor.
    ///
    /// # Errors
    /// [`Malformed`] if the bytes are not a descriptor.
    pub fn descriptor(&self) -> Result<RecordingDescriptor<'a>, Malformed> {
        let body = self.frame.get(ENTRY_HEADER_LENGTH..).unwrap_or_default();
        RecordingDescriptor::decode_body(acting::<RecordingDescriptor<'_>>(), body)
    }
}

/// Returns the aligned length of an entry with a body of `body_length` bytes, or `None` on
/// overflow.
pub fn frame_length(body_length: usize, alignment: u32) -> Option<usize> {
    let alignment = usize::try_from(alignment).ok()?;
    body_length
        .checked_add(ENTRY_HEADER_LENGTH)?
        .checked_next_multiple_of(alignment)
}

/// Encodes the header of an entry whose total length is `frame_length`.
pub fn encode_entry_header(frame_length: usize, state: RecordingState, checksum: i32) -> Vec<u8> {
    let length = frame_length.saturating_sub(ENTRY_HEADER_LENGTH);
    body(&RecordingDescriptorHeader {
        // The length always fits, because the whole file is at most `i32::MAX` bytes long.
        length: i32::try_from(length).unwrap_or(i32::MAX),
        state,
        checksum,
        reserved: 0,
    })
}

/// Encodes a descriptor without a header, padded with zeros to `length` bytes.
pub fn encode_descriptor(descriptor: &RecordingDescriptor<'_>, length: usize) -> Vec<u8> {
    let mut bytes = body(descriptor);
    bytes.resize(length.max(bytes.len()), 0);
    bytes
}

fn body(message: &impl Encode) -> Vec<u8> {
    let mut bytes = vec![0; message.body_len()];
    // Encoding cannot fail, because the buffer has the required length.
    let encoded = message.encode_body(&mut bytes);
    debug_assert!(encoded.is_ok(), "{encoded:?}");
    bytes
}

/// Returns advice on converting a file of this version, to append to an error message.
fn migration_hint(version: i32) -> &'static str {
    match version >> 16 {
        _ if version == 0 => {
            "; no release writes that, so the header is damaged: restore the archive from a copy, or check \
             the other members and give a cluster member empty directories"
        }
        2 => "; `taranis archive migrate DIR --yes` converts it",
        0 | 1 => {
            "; convert it with `java -cp aeron-all.jar io.aeron.archive.ArchiveTool DIR migrate`"
        }
        _ => "",
    }
}

/// Formats a version as `major.minor.patch`.
fn dotted(version: i32) -> String {
    let [patch, minor, major, _] = version.to_le_bytes();
    format!("{major}.{minor}.{patch}")
}
