//! The ways in which a writer makes writes from pieces.

use taranis_runtime::io::Durability;

use super::BYTES_PER_TURN;
use crate::{
    context::WriteMode,
    recorder::{WriterSettings, batch::Batch, copies::Copies, zeros::Zeros},
};

/// The longest synced write that the helper thread makes, before and in a flood. There, each commits the file
/// system's journal, which takes much of a core unless the writes are long.
const HELPER_WRITE_MAX: usize = 1 << 20;
const FLOOD_WRITE_MAX: usize = 4 << 20;

/// How a writer makes writes from pieces. It is chosen before the first duty cycle, and stays the same
/// even if a segment has to be opened for buffered instead of direct writes.
#[derive(Debug)]
pub(super) enum Mode {
    /// Each piece is written straight from the term buffer.
    InPlace,
    /// Each piece is written from a copy with checksums. Writes are not synced.
    Copied(Copies),
    /// Consecutive pieces share one copy and one synced write.
    Batched {
        copies: Copies,
        batch: Batch,
        /// Present if the writes go into blocks that are zeroed ahead.
        zeros: Option<Box<Zeros>>,
    },
}

impl Mode {
    /// Chooses the mode for these settings. Only synced direct writes may have `zeros`.
    pub(super) fn new(
        settings: &WriterSettings,
        term_length: i32,
        longest_frame: i32,
        zeros: Option<Box<Zeros>>,
    ) -> Self {
        let is_synced = settings.durability == Durability::OnDisk;
        debug_assert!(zeros.is_none() || is_synced && settings.mode == WriteMode::Direct);
        let length_max = copy_length_max(settings, zeros.is_some()).min(HELPER_WRITE_MAX);
        match Copies::if_needed(settings, length_max) {
            None => Self::InPlace,
            Some(copies) if is_synced => Self::Batched {
                copies,
                batch: Batch::new(length_max, term_length, longest_frame),
                zeros,
            },
            Some(copies) => Self::Copied(copies),
        }
    }

    #[inline]
    pub(super) const fn copies_mut(&mut self) -> Option<&mut Copies> {
        match self {
            Self::InPlace => None,
            Self::Copied(copies) | Self::Batched { copies, .. } => Some(copies),
        }
    }

    /// Returns whether pieces have been taken that are in no write yet.
    #[inline]
    pub(super) const fn holds_pieces(&self) -> bool {
        matches!(self, Self::Batched { batch, .. } if !batch.is_empty())
    }

    #[inline]
    pub(super) fn zeros(&self) -> Option<&Zeros> {
        match self {
            Self::InPlace | Self::Copied(_) => None,
            Self::Batched { zeros, .. } => zeros.as_deref(),
        }
    }

    #[inline]
    pub(super) fn zeros_mut(&mut self) -> Option<&mut Zeros> {
        match self {
            Self::InPlace | Self::Copied(_) => None,
            Self::Batched { zeros, .. } => zeros.as_deref_mut(),
        }
    }
}

/// Returns the greatest length that a copy may reach in a flood.
pub(super) fn copy_length_max(settings: &WriterSettings, has_zeros: bool) -> usize {
    let is_on_helper = has_zeros || settings.mode == WriteMode::Buffered;
    if is_on_helper && settings.durability == Durability::OnDisk {
        // Recovery knows that a write is no longer than the greater of the first two.
        (settings.io_length_max).clamp(BYTES_PER_TURN, FLOOD_WRITE_MAX)
    } else {
        BYTES_PER_TURN
    }
}
