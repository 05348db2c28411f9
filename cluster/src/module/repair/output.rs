//! Exchanges ranges of the services' output streams with the other members. A stream stems from the
//! committed log, so its positions mean the same on all of them, unless a service has diverged.

use std::collections::BTreeMap;

use taranis_archive::__private::{Damage, PAGE, Request};

use super::{RepairNeeds, ranges::DamagedRanges};
use crate::consensus::{
    codecs::repair::{OutputBytes, OutputQuery},
    election::To,
};

/// The bit that marks the token of a read for another member's output stream.
const TOKEN_MARK: i64 = 1 << 31;

/// An owned copy of a message of this repair.
#[derive(Debug)]
pub(crate) enum OutputMessage {
    Query(OutputQuery),
    Bytes {
        position: i64,
        format: i32,
        bytes: Vec<u8>,
    },
}

impl From<OutputBytes<'_>> for OutputMessage {
    fn from(message: OutputBytes<'_>) -> Self {
        Self::Bytes {
            position: message.position,
            format: message.format,
            bytes: message.bytes.to_vec(),
        }
    }
}

/// Both sides of the repair of output streams.
#[derive(Debug, Default)]
pub(super) struct OutputRepair {
    /// The damage by its recording's id.
    streams: BTreeMap<i64, DamagedRanges>,
}

impl OutputRepair {
    pub(super) fn has_damage(&self) -> bool {
        !self.streams.is_empty()
    }

    pub(super) fn set_damage(&mut self, damage: &[Damage], now_ns: i64) {
        let mut before = std::mem::take(&mut self.streams);
        for own in damage.chunk_by(|a, b| a.recording_id == b.recording_id) {
            let id = own.first().map_or(0, |it| it.recording_id);
            let mut ranges = before.remove(&id).unwrap_or_default();
            ranges.set(own.to_vec(), now_ns);
            self.streams.insert(id, ranges);
        }
    }

    /// Asks all members for the next damaged range of each stream, if that is due.
    pub(super) fn query(&mut self, needs: &mut RepairNeeds<'_>) {
        for ranges in self.streams.values_mut() {
            if let Some(Damage { range, format, .. }) = ranges.next_query(needs.now.mono_ns) {
                let query = OutputQuery {
                    position: range.start,
                    length: (range.end - range.start) as i32,
                    format,
                    member_id: needs.own.id,
                };
                needs.outbox.send(To::All, &query);
            }
        }
    }

    /// Has the archive read what a member asks for, or write what a member has supplied.
    pub(super) fn on_message(&self, message: &OutputMessage, needs: &RepairNeeds<'_>) {
        let request = match message {
            OutputMessage::Query(_) if needs.finding.state_differs() => None,
            OutputMessage::Query(query) => read_for(query),
            OutputMessage::Bytes {
                position,
                format,
                bytes,
            } => {
                let streams = self.streams.values();
                let mut replaced = streams.filter_map(|it| it.replaced_by(*position, bytes));
                let damage = replaced.find(|it| it.format == *format);
                damage.map(|it| Request::Write(it, bytes.clone()))
            }
        };
        if let (Some(link), Some(request)) = (&needs.repair_start.link, request) {
            link.send(request);
        }
    }

    pub(super) const fn owns(token: i64) -> bool {
        token & TOKEN_MARK != 0
    }

    /// Sends the result of a read to the member that has asked for it.
    pub(super) fn supply(token: i64, position: i64, bytes: &[u8], needs: &mut RepairNeeds<'_>) {
        if !bytes.is_empty() {
            let message = OutputBytes {
                position,
                format: (token >> 32) as i32,
                bytes,
            };
            let member_id = (token & !TOKEN_MARK) as i32;
            needs.outbox.send(To::Member(member_id), &message);
        }
    }
}

/// Returns the read that answers a query, if that is valid.
fn read_for(query: &OutputQuery) -> Option<Request> {
    let length = i64::from(query.length);
    let is_valid = query.position >= 0 && query.member_id >= 0 && (1..=PAGE).contains(&length);
    let end = query.position.checked_add(length).filter(|_| is_valid)?;
    Some(Request::Read {
        token: i64::from(query.format) << 32 | TOKEN_MARK | i64::from(query.member_id),
        recording_id: None,
        range: query.position..end,
        format: query.format,
    })
}
