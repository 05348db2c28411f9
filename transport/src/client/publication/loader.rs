//! A publication whose frames are read from a file directly into its log buffer (`Loader`). The
//! archive uses it for replays.

use std::ops::Deref;

use taranis_runtime::mem::Span;

use super::{exclusive::ExclusivePublication, facts::PublicationInfo};
use crate::log::{
    Refused,
    load::{FirstHeader, Loaded, NoFrame},
};

/// A publication whose frames are read directly into its log buffer, where they stay invisible
/// until they are published. The archive uses it for replays.
#[derive(Debug)]
pub struct Loader {
    publication: ExclusivePublication,
}

impl Loader {
    /// Wraps a publication. The loader takes ownership, because offers would interfere with frames
    /// being loaded.
    pub fn new(publication: ExclusivePublication) -> Self {
        Self { publication }
    }

    /// Returns the term space for the next `length` bytes of frames, excluding the first frame's
    /// header. All of the bytes must lie in one term. The space may be written until it is
    /// published, and a repeated call returns the same space.
    ///
    /// # Errors
    /// `Refused` if the publication is closed or at its position limit, or if `length` does not fit
    /// in the term.
    pub fn room(&mut self, length: usize) -> Result<Span, Refused> {
        self.publication.room_to_load(length)
    }

    /// Publishes the loaded data frames that end within the first `filled` bytes and start within
    /// the first `wanted` bytes. Both lengths include the first frame's header. The frames receive
    /// this publication's session and stream ids, and the remaining bytes are cleared.
    ///
    /// # Errors
    /// [`NoFrame`] if a header is invalid. Nothing is published in that case.
    pub fn publish(
        &mut self,
        first: &FirstHeader,
        filled: usize,
        wanted: i64,
    ) -> Result<Loaded, NoFrame> {
        self.publication.publish_loaded(first, filled, wanted)
    }

    /// Appends a padding frame with `length` bytes after its header.
    ///
    /// # Errors
    /// `Refused` if nothing was appended, for example because the publication is closed or back
    /// pressured, or the padding is too long.
    pub fn append_padding(&mut self, length: usize) -> Result<i64, Refused> {
        self.publication.append_padding(length)
    }

    /// Returns the number of bytes left before the position limit, which may be negative, or `None`
    /// if the publication is closed.
    pub fn available_window(&self) -> Option<i64> {
        self.publication.available_window()
    }

    /// Closes the publication and discards unsent data. Subscribers lose their images immediately.
    pub fn revoke(self) {
        self.publication.revoke();
    }
}

impl Deref for Loader {
    type Target = PublicationInfo;

    fn deref(&self) -> &PublicationInfo {
        &self.publication
    }
}
