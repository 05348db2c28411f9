//! Packs the responses to the requests of consecutive packs in the log, or those that are repeated (09 §19.4 O 10).
//!
//! A pack of responses does not end with its entry. Full ones have the same length, so the kernel sends many at once.

use std::mem;

use taranis_transport::client::Refused;

use super::{
    queue::Sending,
    table::{Session, Sessions},
};
use crate::consensus::codecs::{
    SessionMessageHeader,
    pack::{PackBuffer, PackHeader},
};

/// The payload of a frame with the default MTU, for an egress that is still being added.
const DEFAULT_PAYLOAD_MAX: usize = 1_376;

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
    /// Each item is a response behind one byte, which says by how much its request's number exceeds the last one.
    items: PackBuffer,
}

impl Responses {
    /// Adds a response, unless it cannot share the pack with the earlier ones.
    #[inline]
    fn push(&mut self, header: &SessionMessageHeader, response: &[u8]) -> bool {
        if !(self.items).has_room(response.len().saturating_add(1), self.payload_max) {
            return false;
        }
        let new = PackHeader {
            leadership_term_id: header.leadership_term_id,
            cluster_session_id: header.cluster_session_id,
            timestamp: header.timestamp,
            first: self.number,
        };
        let (open, last) = self.open.get_or_insert((new, self.number));
        let step = u8::try_from(self.number.wrapping_sub(*last)).ok();
        let Some(step) = step.filter(|_| open.timestamp == header.timestamp) else {
            return false;
        };
        *last = self.number;
        self.items.push(&[step], response);
        true
    }
}

impl Sessions {
    /// Packs the responses to a session from now on, if its client reads packs.
    pub(in crate::service) fn begin_pack(&mut self, id: i64, sending: &mut Sending<'_>) {
        if self.responses.session_id == Some(id) {
            return;
        }
        self.end_pack(sending);
        let reads_packs = |it: &&Session| it.progress.is_some_and(|it| it.reads_packs);
        if let Some(session) = self.get(id).filter(reads_packs) {
            let payload_max = session.max_payload_length().unwrap_or(DEFAULT_PAYLOAD_MAX);
            (self.responses.session_id, self.responses.payload_max) = (Some(id), payload_max);
        }
    }

    #[inline]
    pub(in crate::service) const fn is_packing(&self) -> bool {
        self.responses.session_id.is_some()
    }

    pub(in crate::service) fn end_pack(&mut self, sending: &mut Sending<'_>) {
        if let Some(id) = self.responses.session_id {
            self.send_pack(id, sending);
            self.responses.session_id = None;
        }
    }

    /// Sends or queues the responses that wait for a session. Any other message to it must follow them.
    #[inline]
    pub(in crate::service) fn send_pack(&mut self, id: i64, sending: &mut Sending<'_>) {
        let is_own = |(header, _): &mut (PackHeader, i64)| header.cluster_session_id == id;
        if let Some((header, _)) = self.responses.open.take_if(is_own) {
            let mut items = mem::take(&mut self.responses.items);
            self.send_or_keep(id, &[&header.encoded(), items.bytes()], sending);
            items.clear();
            self.responses.items = items;
        }
    }

    /// Sends, queues or packs a response.
    #[inline]
    pub(in crate::service) fn respond(
        &mut self,
        header: &SessionMessageHeader,
        response: &[u8],
        sending: &mut Sending<'_>,
    ) {
        let id = header.cluster_session_id;
        if self.responses.session_id == Some(id) {
            if self.responses.push(header, response) {
                return;
            }
            self.send_pack(id, sending);
            if self.responses.push(header, response) {
                return;
            }
        }
        self.send_or_keep(id, &[&header.encoded(), response], sending);
    }

    /// Sends a response, or packs it while the egress has room. Returns `None` if the session is closed.
    #[inline]
    pub(in crate::service) fn offer(
        &mut self,
        header: &SessionMessageHeader,
        response: &[u8],
        sending: &mut Sending<'_>,
    ) -> Option<Result<i64, Refused>> {
        let id = header.cluster_session_id;
        if self.responses.session_id == Some(id) {
            for _ in 0..2 {
                if let Some(position) = self.get(id).and_then(Session::position_with_room)
                    && self.responses.push(header, response)
                {
                    let waiting = self.responses.items.bytes().len() as i64;
                    return Some(Ok(position.saturating_add(waiting)));
                }
                self.send_pack(id, sending);
            }
        }
        Some((self.get_mut(id)?).send(id, &[&header.encoded(), response], sending))
    }
}
