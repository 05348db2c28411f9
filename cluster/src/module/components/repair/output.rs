//! Exchanges ranges of the services' output streams with the other members.
//!
//! Each message's header holds the hash of all messages before it. A query names the first sound header
//! after the damage, or else the service's end of the stream. Only a member that has the same hash there
//! answers, so the bytes never come from a service that has diverged.

use std::{collections::BTreeMap, ops::Range};

use taranis_archive::{
    conductor::inspector::{Damage, Request},
    sums::PAGE,
};
use taranis_transport::frame::DataHeader;

use super::{RepairNeeds, ranges::DamagedRanges};
use crate::{
    consensus::{
        codecs::{
            ConsensusMessage,
            repair::{OutputBytes, OutputQuery},
        },
        output::{Cursor, MESSAGE_MAX, TERM_LENGTH},
        protocol::To,
    },
    module::repair::{
        BLOCK, UNIT,
        reads::{OutputPurpose, Purpose},
    },
};

/// The next message begins within this distance, even after the longest message and a term's padding.
const SEARCH_LENGTH: i64 = 3 * MESSAGE_MAX as i64;

/// Both sides of the repair of output streams.
#[derive(Debug, Default)]
pub(super) struct OutputRepair {
    /// The damage by its recording's id.
    streams: BTreeMap<i64, DamagedRanges>,
    /// The last cursor that was found in each of these recordings, and the end of the damage before it.
    cursors: BTreeMap<i64, (i64, Cursor)>,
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
        self.cursors.retain(|id, _| self.streams.contains_key(id));
    }

    /// Asks all members for the next damaged range of each stream, if that is due.
    pub(super) fn query(&mut self, needs: &mut RepairNeeds<'_>) {
        let due = self.streams.values_mut().filter_map(|ranges| {
            let wanted = ranges.next_query(PAGE, needs.now.mono_ns)?;
            Some((ranges.end_at(wanted.range.start)?, wanted))
        });
        for (damage_end, wanted) in due.collect::<Vec<_>>() {
            match self.cursors.get(&wanted.recording_id) {
                Some(&(end, cursor)) if end == damage_end => ask(&wanted, cursor, needs),
                _ => search(wanted, damage_end, damage_end, needs),
            }
        }
    }

    /// Has the archive read what a member asks for, or write what a member has supplied.
    pub(super) fn on_message(&self, message: &ConsensusMessage<'_>, needs: &mut RepairNeeds<'_>) {
        match *message {
            ConsensusMessage::OutputQuery(query) => {
                let (position, hash) = (query.cursor_position, query.cursor_hash);
                if needs.services.reports().output_hash_at(position) == Some(hash) {
                    read_for(query, needs);
                } else if (0..i64::MAX - BLOCK).contains(&position) && position % UNIT as i64 == 0 {
                    let purpose = OutputPurpose::Compare(query, Cursor { position, hash });
                    read(
                        position..position + UNIT as i64,
                        query.format,
                        purpose,
                        needs,
                    );
                }
            }
            ConsensusMessage::OutputBytes(supplied) => {
                let (streams, bytes) = (self.streams.values(), supplied.bytes);
                let mut replaced =
                    streams.filter_map(|it| it.replaced_by(supplied.position, bytes));
                let damage = replaced.find(|it| it.format == supplied.format);
                if let (Some(link), Some(damage)) = (needs.repair_start.link(), damage) {
                    link.send(Request::Write(damage, bytes.to_vec()));
                }
            }
            _ => {}
        }
    }

    /// Takes the first sound part of a range that the archive has read.
    pub(super) fn on_read(
        &mut self,
        purpose: OutputPurpose,
        position: i64,
        bytes: &[u8],
        needs: &mut RepairNeeds<'_>,
    ) {
        match purpose {
            OutputPurpose::Search {
                wanted,
                damage_end,
                range,
            } => match first_cursor(position, bytes) {
                Some(cursor) => {
                    self.cursors
                        .insert(wanted.recording_id, (damage_end, cursor));
                    ask(&wanted, cursor, needs);
                }
                None if bytes.is_empty() => search(wanted, damage_end, range.end, needs),
                None => search(wanted, damage_end, position + bytes.len() as i64, needs),
            },
            OutputPurpose::Compare(query, cursor)
                if first_cursor(position, bytes) == Some(cursor) =>
            {
                read_for(query, needs);
            }
            OutputPurpose::Supply(query) if !bytes.is_empty() => {
                let message = OutputBytes {
                    position,
                    format: query.format,
                    bytes,
                };
                needs.outbox.send(To::Member(query.member_id), &message);
            }
            _ => {}
        }
    }
}

/// Reads the next block in which a message may begin, unless the stream ends at `from`.
fn search(wanted: Damage, damage_end: i64, from: i64, needs: &mut RepairNeeds<'_>) {
    if let Some(hash) = needs.services.reports().output_hash_at(from) {
        let position = from;
        ask(&wanted, Cursor { position, hash }, needs);
    } else if from < damage_end + SEARCH_LENGTH {
        let (range, format) = (from..(from & -BLOCK) + BLOCK, wanted.format);
        let purpose = OutputPurpose::Search {
            wanted,
            damage_end,
            range: range.clone(),
        };
        read(range, format, purpose, needs);
    }
}

/// Has the archive read the range of a query, if that is valid.
fn read_for(query: OutputQuery, needs: &mut RepairNeeds<'_>) {
    let length = i64::from(query.length);
    let is_valid = query.position >= 0 && query.member_id >= 0 && (1..=PAGE).contains(&length);
    if let Some(end) = query.position.checked_add(length).filter(|_| is_valid) {
        read(
            query.position..end,
            query.format,
            OutputPurpose::Supply(query),
            needs,
        );
    }
}

fn read(range: Range<i64>, format: i32, purpose: OutputPurpose, needs: &mut RepairNeeds<'_>) {
    let purpose = Purpose::Output(purpose);
    needs.repair_start.read(None, format, range, purpose);
}

fn ask(wanted: &Damage, cursor: Cursor, needs: &mut RepairNeeds<'_>) {
    let query = OutputQuery {
        position: wanted.range.start,
        cursor_position: cursor.position,
        cursor_hash: cursor.hash,
        length: (wanted.range.end - wanted.range.start) as i32,
        format: wanted.format,
        member_id: needs.own.id,
    };
    needs.outbox.send(To::All, &query);
}

/// Returns the cursor before the first message that begins in a part of a recording.
fn first_cursor(start: i64, bytes: &[u8]) -> Option<Cursor> {
    let mut units = (start..).step_by(UNIT).zip(bytes.chunks(UNIT));
    units.find_map(|(position, unit)| {
        let header = DataHeader::decode(unit).ok()?;
        let is_first = !header.is_padding && header.flags & DataHeader::FLAG_BEGIN != 0;
        let hash = header.reserved_value;
        (is_first && i64::from(header.term_offset) == position % TERM_LENGTH)
            .then_some(Cursor { position, hash })
    })
}
