//! The gap scanner, which finds the first range of missing data in an image (02 §5.4, 03 §4.7,
//! §4.8).

use crate::log::{
    Place,
    frame::{FRAME_ALIGNMENT, aligned},
    shape::Shape,
    term::Terms,
};

/// Scans an image's contiguous frames up to the first gap. It only reads the log; NAK delays and
/// loss reports are up to the caller.
#[derive(Clone, Debug)]
pub struct GapScanner {
    terms: Terms,
}

/// The result of a gap scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rebuilt {
    /// The rebuild position, before which all data has arrived.
    pub position: i64,
    /// The gap at the rebuild position, if data is missing before the high-water mark.
    pub gap: Option<Gap>,
}

/// A range of missing bytes within one term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The id of the term.
    pub term_id: i32,
    /// The offset in the term at which the gap starts.
    pub term_offset: i32,
    /// The length of the gap in bytes, a multiple of 32.
    pub length: i32,
}

impl GapScanner {
    pub(crate) fn new(terms: Terms) -> Self {
        Self { terms }
    }

    /// Returns the log's term length and initial term id, with the position arithmetic based on
    /// them.
    pub(crate) fn shape(&self) -> &Shape {
        self.terms.shape()
    }

    /// Scans from `rebuild_position`, before which all data has arrived, to the high-water mark
    /// `hwm_position` or the end of the term, whichever comes first. Only the first gap is
    /// reported.
    pub fn scan(&self, rebuild_position: i64, hwm_position: i64) -> Rebuilt {
        if rebuild_position >= hwm_position {
            return Rebuilt {
                position: rebuild_position,
                gap: None,
            };
        }
        let shape = self.shape();
        let place = Place::of(shape, rebuild_position);
        let limit = if shape.same_term(rebuild_position, hwm_position) {
            Place::of(shape, hwm_position).offset
        } else {
            shape.term_length()
        };
        let term = self.terms.term(place.partition);
        let mut begin = place.offset;
        // Check the first frame even if it starts at the scan's limit, because the frame may have
        // arrived since the high-water mark was read.
        while begin < shape.term_length() {
            let Some(frame_length) = term.committed(begin) else {
                break;
            };
            begin += aligned(frame_length);
            if begin >= limit {
                break;
            }
        }
        let mut end = begin;
        while end < limit && (end == begin || term.frame_word(end) == 0) {
            end += FRAME_ALIGNMENT;
        }
        Rebuilt {
            position: shape.term_begin(rebuild_position) + i64::from(begin),
            gap: (end > begin).then_some(Gap {
                term_id: place.term_id,
                term_offset: begin,
                length: end - begin,
            }),
        }
    }
}
