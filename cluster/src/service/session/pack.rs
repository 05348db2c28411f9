//! Packs the responses to the requests of consecutive packs in the log, or those that are repeated (09 §19.4 O 10).
//!
//! A pack of responses does not end with its entry. Full ones have the same length, so the kernel sends many at once.

use std::mem;

use crate::consensus::{
    codecs::{
        SessionMessageHeader,
        pack::{PackBuffer, PackHeader},
    },
    types::{Notification, is_stamp},
};

/// The payload of a frame with the default MTU, for an egress that is still being added.
const DEFAULT_PAYLOAD_MAX: usize = 1_376;

/// At least the room for a change of the stamp, or for the head of a notification.
const STAMP_LENGTH: usize = 16;

/// The responses that wait for the end of a poll of the log.
#[derive(Debug, Default)]
pub(super) struct Responses {
    /// The session whose responses are being packed.
    session_id: Option<i64>,
    payload_max: usize,
    /// The number of the request that is being answered.
    pub(super) number: i64,
    /// The header of the pack, and the request of its last response.
    open: Option<(PackHeader, i64)>,
    /// The timestamp or the stamp of that response.
    timestamp: i64,
    /// Each item is a response behind one byte, which says by how much its request's number exceeds the last one.
    /// An empty item says that the next one is the stamp of those that follow, or a notification if it is longer.
    items: PackBuffer,
}

impl Responses {
    /// Adds a response, unless it cannot share the pack with the earlier ones.
    #[inline]
    pub(super) fn push(&mut self, header: &SessionMessageHeader, response: &[u8]) -> bool {
        if !(self.items).has_room(response.len().saturating_add(1), self.payload_max) {
            return false;
        }
        let new = PackHeader {
            leadership_term_id: header.leadership_term_id,
            cluster_session_id: header.cluster_session_id,
            timestamp: header.timestamp,
            first: self.number,
        };
        let (_, last) = self.open.get_or_insert_with(|| {
            self.timestamp = header.timestamp;
            (new, self.number)
        });
        let Ok(step) = u8::try_from(self.number.wrapping_sub(*last)) else {
            return false;
        };
        if self.timestamp != header.timestamp {
            let length = response.len().saturating_add(STAMP_LENGTH);
            if !is_stamp(header.timestamp) || !self.items.has_room(length, self.payload_max) {
                return false;
            }
            self.timestamp = header.timestamp;
            self.items.push(&[], &[]);
            self.items.push(&[], &header.timestamp.to_le_bytes());
        }
        *last = self.number;
        self.items.push(&[step], response);
        true
    }

    /// Adds a notification, if there is room.
    #[inline]
    pub(super) fn push_notification(&mut self, it: &Notification<'_>) -> bool {
        if !(self.items).has_room(
            it.bytes.len().saturating_add(STAMP_LENGTH),
            self.payload_max,
        ) {
            return false;
        }
        self.open.get_or_insert_with(|| {
            let header = PackHeader {
                leadership_term_id: it.leadership_term_id,
                cluster_session_id: it.cluster_session_id,
                timestamp: self.timestamp,
                first: self.number,
            };
            (header, self.number)
        });
        self.items.push(&[], &[]);
        self.items.push(&it.packed_head(), it.bytes);
        true
    }

    #[inline]
    pub(super) const fn session_id(&self) -> Option<i64> {
        self.session_id
    }

    /// Packs the responses to a session from now on, for frames with this payload length.
    pub(super) fn begin(&mut self, id: i64, payload_max: Option<usize>) {
        self.session_id = Some(id);
        self.payload_max = payload_max.unwrap_or(DEFAULT_PAYLOAD_MAX);
    }

    pub(super) const fn end(&mut self) {
        self.session_id = None;
    }

    #[inline]
    pub(super) fn waiting_bytes(&self) -> usize {
        self.items.bytes().len()
    }

    /// Takes the pack that waits for a session. Pass its buffer to [`Self::reuse`] afterwards.
    #[inline]
    pub(super) fn take(&mut self, id: i64) -> Option<(PackHeader, PackBuffer)> {
        let (header, _) = (self.open).take_if(|(header, _)| header.cluster_session_id == id)?;
        Some((header, mem::take(&mut self.items)))
    }

    #[inline]
    pub(super) fn reuse(&mut self, mut items: PackBuffer) {
        items.clear();
        self.items = items;
    }
}
