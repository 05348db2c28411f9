//! The record of a typed service's types, which is replicated state (09 §19.4 Y 7).
//!
//! Each leader appends it to the log, at the start of its term and after an activation, and each snapshot has
//! it. A build whose types would misread the data therefore stops, wherever it has got that data from.

use taranis_runtime::sbe::{Decode as _, Message as _};

use super::{Exchange, OTHER_TYPES, TypedService};
use crate::{
    consensus::{
        output::Cursor,
        types::{TypeChange, TypeShapes, TypesPart},
    },
    service::error::ContainerError,
};

/// The most bytes in one part, which fits into a frame.
const PART_LENGTH: usize = 1 << 10;

/// What one service knows about its types from the log or a snapshot.
#[derive(Debug, Default)]
pub(crate) struct TypeRecords {
    /// The shapes of the version in force, or nothing if none are recorded.
    shapes: Vec<u8>,
    is_in_log: bool,
    changes: Vec<Change>,
    /// The parts of the record that is being read, and their number.
    partial: (Vec<u8>, u16),
}

/// An activation after which earlier clients would misread one kind of message.
#[derive(Debug)]
struct Change {
    version: u16,
    exchange: Exchange,
    cursor: Cursor,
    conflict: String,
}

impl TypeRecords {
    /// Takes a part of a record of the version in force, and returns whether it has completed the record.
    pub(in crate::service) fn on_part(&mut self, part: &TypesPart<'_>) -> bool {
        let (bytes, count) = &mut self.partial;
        // A leader may have failed in the middle of a record.
        if part.index != *count {
            (*count, _) = (0, std::mem::take(bytes));
        }
        if part.index == *count {
            bytes.extend_from_slice(part.bytes);
            *count = count.saturating_add(1);
        }
        let is_complete = *count == part.count && part.count > 0;
        is_complete && {
            let (bytes, _) = std::mem::take(&mut self.partial);
            self.decode(&bytes)
        }
    }

    fn decode(&mut self, mut bytes: &[u8]) -> bool {
        let mut changes = Vec::new();
        while let Ok(change) = TypeChange::decode(bytes) {
            let (position, hash) = (change.position, change.hash);
            changes.extend(
                Exchange::ALL
                    .get(usize::from(change.kind))
                    .map(|it| Change {
                        version: change.version,
                        exchange: *it,
                        cursor: Cursor { position, hash },
                        conflict: String::from_utf8_lossy(change.conflict).into_owned(),
                    }),
            );
            bytes = bytes.get(change.encoded_len()..).unwrap_or_default();
        }
        let Ok(record) = TypeShapes::decode(bytes) else {
            return false;
        };
        (self.changes, self.is_in_log) = (changes, record.is_in_log == 1);
        record.shapes.clone_into(&mut self.shapes);
        true
    }

    /// Returns the parts of the record that a leader appends.
    pub(in crate::service) fn for_log(
        &self,
        (service_id, version): (i32, u16),
        service: &dyn TypedService,
    ) -> Vec<Vec<u8>> {
        self.encode((service_id, version), service.shapes(), true)
    }

    /// Returns the parts of the record in a snapshot.
    pub(in crate::service) fn for_snapshot(
        &self,
        (service_id, version): (i32, u16),
        service: Option<&dyn TypedService>,
    ) -> Vec<Vec<u8>> {
        let recorded = Some(&*self.shapes).filter(|it| !it.is_empty());
        let shapes = recorded.or_else(|| service.map(TypedService::shapes));
        let encode = |shapes| self.encode((service_id, version), shapes, self.is_in_log);
        shapes.map(encode).unwrap_or_default()
    }

    fn encode(
        &self,
        (service_id, version): (i32, u16),
        shapes: &[u8],
        is_in_log: bool,
    ) -> Vec<Vec<u8>> {
        let mut record = Vec::new();
        for change in &self.changes {
            let change = TypeChange {
                position: change.cursor.position,
                hash: change.cursor.hash,
                version: change.version,
                kind: change.exchange as u8,
                conflict: change.conflict.as_bytes(),
            };
            record.extend(change.to_vec());
        }
        let is_in_log = is_in_log.into();
        record.extend(TypeShapes { is_in_log, shapes }.to_vec());
        let parts = record.chunks(PART_LENGTH);
        let count = u16::try_from(parts.len()).unwrap_or(0);
        let part = |(index, bytes)| TypesPart {
            service_id,
            version,
            index,
            count,
            bytes,
        };
        (0..count).zip(parts).map(|it| part(it).to_vec()).collect()
    }

    /// Fails if the service would misread data that has the recorded types.
    pub(in crate::service) fn check(
        &self,
        service: Option<&dyn TypedService>,
        version: u16,
        log_position: i64,
    ) -> Result<(), ContainerError> {
        let conflict = service.and_then(|it| it.stored_conflict(&self.shapes));
        conflict.map_or(Ok(()), |conflict| {
            Err(ContainerError::Types {
                version,
                log_position,
                conflict,
            })
        })
    }

    /// Notes which clients no longer match after an activation. `cursor` is the end of the output stream.
    pub(in crate::service) fn on_activation(
        &mut self,
        new: Option<&dyn TypedService>,
        cursor: Cursor,
    ) {
        let old = std::mem::take(&mut self.shapes);
        // Members must agree on whom they refuse, so only what all of them know counts.
        let Some(new) = new.filter(|_| self.is_in_log) else {
            return;
        };
        let change = |exchange| {
            Some(Change {
                version: new.types_version(),
                exchange,
                cursor,
                conflict: new.client_conflict(&old, exchange)?,
            })
        };
        self.changes
            .extend(Exchange::ALL.into_iter().filter_map(change));
        self.shapes = new.shapes().to_vec();
    }

    /// Returns whether an activation has left any clients behind.
    #[inline]
    pub(in crate::service) const fn has_changes(&self) -> bool {
        !self.changes.is_empty()
    }

    /// Returns why a client that has declared this version is refused, if it is.
    pub(in crate::service) fn refusal(
        &self,
        declared: Option<u16>,
        exchange: Exchange,
    ) -> Option<String> {
        let (declared, mut changes) = (declared?, self.changes.iter());
        let change = changes.find(|it| it.exchange == exchange && it.version > declared)?;
        Some(format!(
            "{OTHER_TYPES} {declared}, which version {} has changed: {}",
            change.version, change.conflict
        ))
    }

    /// Returns up to which position a consumer with this version can read the events after `position`, or else
    /// why it cannot read the next one.
    #[inline]
    pub(in crate::service) fn readable_events(
        &self,
        declared: Option<u16>,
        position: i64,
    ) -> Result<i64, String> {
        let mut end = i64::MAX;
        let changes = self.changes.iter();
        for change in changes.filter(|it| it.exchange == Exchange::Events) {
            let Some(declared) = declared else { break };
            let (is_older, at) = (declared < change.version, change.cursor.position);
            if is_older == (position >= at) {
                return Err(format!(
                    "this consumer has the types of version {declared}, and cannot read the events {} cursor \
                     {}, where version {} has changed them: {}",
                    if is_older { "after" } else { "before" },
                    change.cursor,
                    change.version,
                    change.conflict
                ));
            }
            if is_older {
                end = end.min(at);
            }
        }
        Ok(end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_change(shapes: Vec<u8>) -> TypeRecords {
        let change = Change {
            version: 2,
            exchange: Exchange::Events,
            cursor: Cursor {
                position: 64,
                hash: 1,
            },
            conflict: "here".to_owned(),
        };
        TypeRecords {
            shapes,
            changes: vec![change],
            ..TypeRecords::default()
        }
    }

    #[test]
    fn a_record_counts_only_if_all_its_parts_arrive_in_order() {
        let parts = with_change(vec![7; 2_500]).for_snapshot((0, 2), None);
        for (order, expected) in [
            (&[0, 1, 2][..], true),
            (&[0, 1, 0, 1, 2], true),
            (&[1, 2], false),
            (&[0, 2], false),
            (&[0, 1], false),
        ] {
            let mut records = TypeRecords::default();
            let part = |at: &usize| TypesPart::decode(parts.get(*at).unwrap()).unwrap();
            let completed: Vec<_> = order.iter().map(|at| records.on_part(&part(at))).collect();
            assert_eq!(completed.last(), Some(&expected), "{order:?}");
            assert_eq!(records.shapes == [7; 2_500], expected);
            assert_eq!(records.has_changes(), expected);
        }
    }

    #[test]
    fn a_consumer_reads_only_its_own_side_of_a_change() {
        let records = with_change(Vec::new());
        let read = |declared, position| records.readable_events(declared, position).ok();
        assert_eq!(read(Some(1), 32), Some(64));
        assert_eq!(read(Some(1), 64), None);
        assert_eq!(read(Some(2), 32), None);
        assert_eq!(read(Some(3), 64), Some(i64::MAX));
        assert_eq!(read(None, 32), Some(i64::MAX));
    }
}
