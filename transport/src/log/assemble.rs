//! The reassembly of fragmented messages (02 §5.3, 05 §4.5).
//!
//! Unfragmented messages pass through without a copy. Fragments are copied into a buffer that grows
//! to fit the longest message and is reused, so the steady state does not allocate. A fragment is
//! appended only if it starts exactly where the previous one ended, in the same term. Parts of two
//! different messages are therefore never joined, whatever was lost between them.

use std::collections::BTreeMap;

use super::{
    frame::{FLAGS_UNFRAGMENTED, Fragment, HEADER_LENGTH, Header, aligned},
    read::Action,
};
use crate::frame::limits::MAX_MESSAGE_LENGTH;

/// The minimum capacity of a reassembly buffer when it first grows.
const CAPACITY_MIN: usize = 4096;

/// The maximum capacity of a reassembly buffer, regardless of what a peer sends.
const CAPACITY_MAX: usize = MAX_MESSAGE_LENGTH as usize;

/// Reassembles the messages of one image.
///
/// After a poll, the image's position can lie in the middle of a message. Only the position in the
/// header of a delivered message is safe to resume from.
#[derive(Debug, Default)]
pub struct ImageAssembler {
    /// The reassembly buffer.
    payload: Vec<u8>,
    partial: Option<PartialMessage>,
}

#[derive(Clone, Copy, Debug)]
struct PartialMessage {
    first: Header,
    /// The position at which the next fragment must start.
    next_position: i64,
}

impl ImageAssembler {
    /// Creates an assembler with an initial buffer of `capacity` bytes.
    pub fn with_capacity(capacity: usize) -> Self {
        Self {
            payload: Vec::with_capacity(capacity.min(CAPACITY_MAX)),
            partial: None,
        }
    }

    /// Processes a polled fragment, and calls the handler if it completes a message.
    #[inline]
    pub fn on_fragment(&mut self, fragment: Fragment<'_>, handler: impl FnOnce(Fragment<'_>)) {
        if is_whole(&fragment.header) {
            return handler(fragment);
        }
        self.on_part(fragment, uncontrolled(handler));
    }

    /// Processes a fragment from a controlled poll. If it completes a message, this calls the
    /// handler and returns its action. After `Abort`, the last fragment is polled again and
    /// completes the message again.
    #[inline]
    pub fn on_controlled_fragment(
        &mut self,
        fragment: Fragment<'_>,
        handler: impl FnOnce(Fragment<'_>) -> Action,
    ) -> Action {
        if is_whole(&fragment.header) {
            return handler(fragment);
        }
        self.on_part(fragment, handler)
    }

    /// Discards any partial message and frees the buffer.
    pub fn clear(&mut self) {
        *self = Self::default();
    }

    /// A call would make every poll store each header, also those of whole messages.
    #[inline]
    fn on_part(
        &mut self,
        fragment: Fragment<'_>,
        handler: impl FnOnce(Fragment<'_>) -> Action,
    ) -> Action {
        let header = fragment.header;
        if header.is_begin() {
            self.reset();
            if self.append(fragment.payload) {
                self.partial = Some(PartialMessage {
                    first: header,
                    next_position: header.position,
                });
            }
            return Action::Continue;
        }
        let begins_at = header.position - i64::from(aligned(header.frame_length));
        let follows = |partial: &PartialMessage| {
            partial.next_position == begins_at && partial.first.term_id == header.term_id
        };
        let Some(partial) = self.partial.filter(follows) else {
            self.reset();
            return Action::Continue;
        };
        let length_before = self.payload.len();
        if !self.append(fragment.payload) {
            self.reset();
            return Action::Continue;
        }
        if !header.is_end() {
            self.partial = Some(PartialMessage {
                next_position: header.position,
                ..partial
            });
            return Action::Continue;
        }
        let action = handler(Fragment {
            header: self.whole_header(&partial.first, &header),
            payload: &self.payload,
        });
        if action == Action::Abort {
            self.payload.truncate(length_before);
        } else {
            self.reset();
        }
        action
    }

    fn whole_header(&self, first: &Header, last: &Header) -> Header {
        Header {
            frame_length: HEADER_LENGTH + self.payload.len() as i32,
            flags: first.flags | last.flags,
            position: last.position,
            ..*first
        }
    }

    /// Discards the partial message but keeps the buffer's allocation.
    fn reset(&mut self) {
        self.payload.clear();
        self.partial = None;
    }

    /// Appends to the message. Returns `false` if allocation fails or the message would exceed the
    /// maximum length.
    fn append(&mut self, payload: &[u8]) -> bool {
        let length = self.payload.len() + payload.len();
        if length > self.payload.capacity() && !self.grow(length) {
            return false;
        }
        self.payload.extend_from_slice(payload);
        true
    }

    #[cold]
    fn grow(&mut self, length: usize) -> bool {
        if length > CAPACITY_MAX {
            return false;
        }
        let mut capacity = self.payload.capacity().max(CAPACITY_MIN);
        while capacity < length {
            capacity = (capacity + capacity / 2).min(CAPACITY_MAX);
        }
        let additional = capacity - self.payload.len();
        self.payload.try_reserve_exact(additional).is_ok()
    }
}

/// Reassembles the messages of several images, keyed by session id. Two images with the same
/// session id each need their own [`ImageAssembler`].
#[derive(Debug, Default)]
pub struct Assembler {
    sessions: BTreeMap<i32, ImageAssembler>,
    initial_capacity: usize,
}

impl Assembler {
    /// Creates an assembler that gives each session an initial buffer of `capacity` bytes.
    pub fn with_capacity(capacity: usize) -> Self {
        Self {
            sessions: BTreeMap::new(),
            initial_capacity: capacity,
        }
    }

    /// Like [`ImageAssembler::on_fragment`], using the buffer of the fragment's session.
    #[inline]
    pub fn on_fragment(&mut self, fragment: Fragment<'_>, handler: impl FnOnce(Fragment<'_>)) {
        if is_whole(&fragment.header) {
            return handler(fragment);
        }
        if let Some(session) = self.session(&fragment.header) {
            session.on_part(fragment, uncontrolled(handler));
        }
    }

    /// Like [`ImageAssembler::on_controlled_fragment`], using the buffer of the fragment's session.
    #[inline]
    pub fn on_controlled_fragment(
        &mut self,
        fragment: Fragment<'_>,
        handler: impl FnOnce(Fragment<'_>) -> Action,
    ) -> Action {
        if is_whole(&fragment.header) {
            return handler(fragment);
        }
        match self.session(&fragment.header) {
            Some(session) => session.on_part(fragment, handler),
            None => Action::Continue,
        }
    }

    /// Frees a session's buffer, and returns whether it had one. Call this when the session's image
    /// has become unavailable.
    pub fn free_session_buffer(&mut self, session_id: i32) -> bool {
        self.sessions.remove(&session_id).is_some()
    }

    /// Frees the buffers of all sessions.
    pub fn clear(&mut self) {
        self.sessions.clear();
    }

    /// Returns the reassembly buffer of the header's session. Only a message's first fragment
    /// creates one.
    fn session(&mut self, header: &Header) -> Option<&mut ImageAssembler> {
        if header.is_begin() {
            let capacity = self.initial_capacity;
            let session = self.sessions.entry(header.session_id);
            return Some(session.or_insert_with(|| ImageAssembler::with_capacity(capacity)));
        }
        self.sessions.get_mut(&header.session_id)
    }
}

#[inline]
fn is_whole(header: &Header) -> bool {
    header.flags & FLAGS_UNFRAGMENTED == FLAGS_UNFRAGMENTED
}

fn uncontrolled(handler: impl FnOnce(Fragment<'_>)) -> impl FnOnce(Fragment<'_>) -> Action {
    |fragment| {
        handler(fragment);
        Action::Continue
    }
}
