//! Codecs for the entries of `node-state.dat` (08 §2.4).
//!
//! The file begins with a [`NodeStateHeader`], which has no message header. Each later entry is
//! preceded by a 16-byte [`EntryHeader`], instead of the 8-byte message header used on streams.

use taranis_runtime::sbe::{self, Acting, Message};

use super::NODE_STATE;

sbe::messages! {
    schema NODE_STATE;

    /// The file header. `version` is 768 (0.3.0).
    NodeStateHeader = 300, block 8 {
        version: i32,
        padding: i32,
    }

    /// The highest term in which this node has been a candidate or has voted. All fields are
    /// initially -1. The timestamp is in milliseconds since the epoch.
    CandidateTerm = 301, block 24 {
        candidate_term_id: i64,
        timestamp: i64,
        log_position: i64,
    }

    /// An obsolete entry. It is never written, and is skipped when read.
    ClusterMembers<'a> = 303, block 16 {
        leadership_term_id: i64,
        member_id: i32,
        high_member_id: i32,
        ;
        cluster_members: &'a str,
    }

    /// The entry that marks the end of the file.
    NodeStateFooter = 304, block 0 {
    }
}

sbe::entries! {
    /// The header before every entry. `frame_length` covers the header and the entry, but not the
    /// padding that aligns the next entry to 8 bytes.
    EntryHeader, block 16 {
        block_length: u16,
        template_id: u16,
        schema_id: u16,
        version: u16,
        frame_length: i32,
        padding: i32,
    }
}

impl EntryHeader {
    /// The header's length in bytes.
    pub const LENGTH: usize = 16;

    /// The block length and schema version with which to decode an entry header.
    pub const ACTING: Acting = Acting {
        block_length: 16,
        version: NODE_STATE.version,
    };

    /// Returns the header for `entry`.
    pub fn of<M: Message>(entry: &M) -> Self {
        let length = Self::LENGTH.saturating_add(entry.body_len());
        Self {
            block_length: M::BLOCK_LENGTH,
            template_id: M::TEMPLATE_ID,
            schema_id: M::SCHEMA.id,
            version: M::VERSION,
            // Strings are limited to 1 GiB, so the length fits.
            frame_length: i32::try_from(length).unwrap_or(i32::MAX),
            padding: 0,
        }
    }

    /// Returns the block length and schema version with which to decode the entry after this
    /// header.
    pub const fn acting(self) -> Acting {
        Acting {
            block_length: self.block_length,
            version: self.version,
        }
    }
}
