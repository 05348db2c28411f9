//! The unit of data that the recorder takes from an image: a block of whole frames from one term,
//! or one padding frame.

use taranis_runtime::mem::Span;
use taranis_transport::log::{Block, frame::HEADER_LENGTH, span_of};

/// A sequence of whole frames from one term, or one padding frame. It refers to the memory of an
/// image's [`Block`] without borrowing it.
#[derive(Clone, Debug)]
pub struct Piece {
    /// The position of the first frame.
    pub position: i64,
    /// The position after the last frame.
    pub next_position: i64,
    /// The bytes to write: all frames, or only the header of a padding frame.
    pub(crate) span: Span,
    /// Whether this is a padding frame.
    pub(crate) is_padding: bool,
}

impl Piece {
    /// Creates a piece that refers to the frames of `block`. The image's position must not pass
    /// them until they are recorded.
    pub fn of(block: &Block<'_>) -> Self {
        Self {
            position: block.position(),
            next_position: block.next_position(),
            span: span_of(block),
            is_padding: block.is_padding(),
        }
    }

    /// Returns whether the span's length is consistent with the positions.
    pub(super) fn is_well_formed(&self) -> bool {
        let length = self.next_position.saturating_sub(self.position);
        let meaningful = if self.is_padding {
            HEADER_LENGTH.into()
        } else {
            length
        };
        length >= HEADER_LENGTH.into() && i64::try_from(self.span.len()) == Ok(meaningful)
    }
}
