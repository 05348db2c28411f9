//! Codecs for the header and the entries of the catalog file (06 §2.4, §2.6, §3.1).
//!
//! The file stores these structures without a message header, so use `encode_body` and
//! `decode_body` with [`acting`]. A [`RecordingDescriptor`] is also sent to clients as a message.

use taranis_runtime::sbe::{self, Acting, Encode};

use super::{ARCHIVE, RecordingState};

/// Returns the block length and version for decoding a `T` in the catalog file, which stores
/// neither.
pub const fn acting<T: Encode>() -> Acting {
    Acting {
        block_length: T::BLOCK_LENGTH,
        version: ARCHIVE.version,
    }
}

sbe::messages! {
    schema ARCHIVE;

    /// The header of the catalog file. `length` is 32. `alignment` is the entry alignment, which is
    /// 0 in formats before version 3.
    CatalogHeader = 20, block 32 {
        version: i32,
        length: i32,
        next_recording_id: i64,
        alignment: i32,
        @31 reserved: i8,
    }

    /// The header of a catalog entry. `length` counts the bytes after it, including padding.
    RecordingDescriptorHeader = 21, block 32 {
        length: i32,
        state: RecordingState,
        checksum: i32,
        @31 reserved: i8,
    }

    /// Describes a recording. In a message, `control_session_id` and `correlation_id` identify the
    /// client's request. In the catalog, they identify the request that last extended the
    /// recording. Zero padding may follow. Positions are in bytes and timestamps in epoch
    /// milliseconds. The stop fields are -1 while the recording is active.
    RecordingDescriptor<'a> = 22, block 80 {
        control_session_id: i64,
        correlation_id: i64,
        recording_id: i64,
        start_timestamp: i64,
        stop_timestamp: i64,
        start_position: i64,
        stop_position: i64,
        initial_term_id: i32,
        segment_file_length: i32,
        term_buffer_length: i32,
        mtu_length: i32,
        session_id: i32,
        stream_id: i32,
        ;
        stripped_channel: &'a str,
        original_channel: &'a str,
        source_identity: &'a str,
    }
}
