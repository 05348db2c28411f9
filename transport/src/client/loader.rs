//! A publication whose frames are read from a file directly into its log buffer (`Loader`). The
//! archive uses it for replays.

use std::ops::Deref;

use taranis_runtime::mem::Span;

use super::{exclusive::ExclusivePublication, publication_facts::PublicationFacts};
use crate::log::{
    Refused,
    load::{FirstHeader, Loaded, NoFrame},
};

/// A publication of whole frames that are read straight into its log, where nobody sees them until they are published: for an
/// archive's replays.
#[derive(Debug)]
pub struct Loader {
    publication: ExclusivePublication,
}

impl Loader {
    /// Takes a publication over: what is read into its log and what is offered would get into each other's way.
    pub fn new(publication: ExclusivePublication) -> Self {
        Self { publication }
    }

    /// Where `length` bytes of frames belong that come next, but for the first header. All of them lie in one term. The room may
    /// be written to until it is published; a room that is asked for again is the same.
    ///
    /// # Errors
    /// As [`ExclusivePublication::offer_block`].
    pub fn room(&mut self, length: usize) -> Result<Span, Refused> {
        self.publication.room_to_load(length)
    }

    /// Publishes the whole data frames among the first `filled` bytes of the last room, its first header counted, and of those
    /// the ones that begin before `wanted` bytes. They become frames of this session and stream; the others are taken out again.
    ///
    /// # Errors
    /// [`NoFrame`]: nothing was published.
    pub fn publish(
        &mut self,
        first: &FirstHeader,
        filled: usize,
        wanted: i64,
    ) -> Result<Loaded, NoFrame> {
        self.publication.publish_loaded(first, filled, wanted)
    }

    /// As [`ExclusivePublication::append_padding`].
    ///
    /// # Errors
    /// As [`ExclusivePublication::append_padding`].
    pub fn append_padding(&mut self, length: usize) -> Result<i64, Refused> {
        self.publication.append_padding(length)
    }

    /// As [`ExclusivePublication::available_window`].
    pub fn available_window(&self) -> Option<i64> {
        self.publication.available_window()
    }

    /// As [`ExclusivePublication::revoke`].
    pub fn revoke(self) {
        self.publication.revoke();
    }
}

impl Deref for Loader {
    type Target = PublicationFacts;

    fn deref(&self) -> &PublicationFacts {
        &self.publication
    }
}
