//! The record of a typed service's types, which is replicated state (09 §19.4 Y 7).
//!
//! Each leader appends it to the log, at the start of its term and after an activation, and each snapshot has
//! it. A build whose types would misread the data therefore stops, wherever it has got that data from.
//!
//! The record also says which clients the members refuse, which must be the same in every replay. So an
//! activation is first judged by the rules of format 6, and only the leader's next record can revise that.

use taranis_runtime::sbe::{Decode as _, Message as _};

use super::{
    Conversions, Exchange, TypedService, Verdict, conversions::RecordedConversions, types_of,
};
use crate::{
    client::typed::reasons::{OTHER_EVENTS, OTHER_TYPES},
    consensus::{
        output::Cursor,
        types::{ExactCoding, TypeChange, TypeShapes, TypesPart},
    },
    service::{ClusteredService, state::Standing},
};

/// The most bytes in one part, which fits into a frame.
const PART_LENGTH: usize = 1 << 10;

/// What one service knows about its types from the log or a snapshot.
#[derive(Debug, Default)]
pub(crate) struct TypeRecords {
    /// The shapes of the version in force, or nothing if none are recorded.
    shapes: Vec<u8>,
    is_in_log: bool,
    /// Whether the last record has ended with [`ExactCoding`].
    is_exact: bool,
    conversions: RecordedConversions,
    changes: Vec<Change>,
    /// The changes as this release judges them, from an activation until the next record.
    revised: Option<Vec<Change>>,
    /// The parts of the record that is being read, and their number.
    partial: (Vec<u8>, u16),
}

/// An activation after which earlier clients would misread one kind of message.
#[derive(Clone, Debug)]
struct Change {
    version: u16,
    exchange: Exchange,
    cursor: Cursor,
    conflict: String,
    /// For a change of the events, the shapes before it. Format 6 does not record them.
    earlier: Vec<u8>,
}

impl Change {
    fn is_of_events(&self) -> bool {
        self.exchange == Exchange::Events
    }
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
                        earlier: Vec::new(),
                    }),
            );
            bytes = bytes.get(change.encoded_len()..).unwrap_or_default();
        }
        let Ok(record) = TypeShapes::decode(bytes) else {
            return false;
        };
        let mut rest = bytes.get(record.encoded_len()..).unwrap_or_default();
        for change in changes.iter_mut().filter(|it| it.is_of_events()) {
            if let Ok(earlier) = TypeShapes::decode(rest) {
                rest = rest.get(earlier.encoded_len()..).unwrap_or_default();
                earlier.shapes.clone_into(&mut change.earlier);
            }
            let is_same = |it: &&Change| it.is_of_events() && it.version == change.version;
            if let Some(own) = self.changes.iter().find(is_same)
                && change.earlier.is_empty()
            {
                change.earlier.clone_from(&own.earlier);
            }
        }
        (self.changes, self.revised) = (changes, None);
        self.is_in_log = record.is_in_log == 1;
        self.is_exact = ExactCoding::decode(rest).is_ok();
        self.conversions = RecordedConversions::decode(
            rest.get(ExactCoding {}.encoded_len()..).unwrap_or_default(),
        );
        record.shapes.clone_into(&mut self.shapes);
        true
    }

    /// Returns the parts of the record that a leader appends. The exact coding applies from there on.
    pub(in crate::service) fn for_log(
        &self,
        service_id: i32,
        version: u16,
        service: &dyn ClusteredService,
    ) -> Vec<Vec<u8>> {
        let Some(typed) = types_of(service, version) else {
            return Vec::new();
        };
        let shapes = typed.shapes_in_force(version, &self.shapes);
        let changes = self.revised.as_ref().unwrap_or(&self.changes);
        let conversions = self.conversions.announcing(service, version);
        Self::split(
            service_id,
            version,
            &Self::encode(changes, &shapes, true, Some(&conversions)),
        )
    }

    /// Returns the parts of the record in a snapshot.
    pub(in crate::service) fn for_snapshot(
        &self,
        service_id: i32,
        version: u16,
        service: Option<&dyn TypedService>,
    ) -> Vec<Vec<u8>> {
        let recorded = Some(&*self.shapes).filter(|it| !it.is_empty());
        let shapes = recorded.or_else(|| service.map(TypedService::shapes));
        let exact = Some(&self.conversions).filter(|_| self.is_exact);
        let record = shapes.map(|it| Self::encode(&self.changes, it, self.is_in_log, exact));
        Self::split(service_id, version, &record.unwrap_or_default())
    }

    /// Only a record with the exact coding has conversions.
    fn encode(
        changes: &[Change],
        shapes: &[u8],
        is_in_log: bool,
        exact: Option<&RecordedConversions>,
    ) -> Vec<u8> {
        let mut record = Vec::new();
        for change in changes {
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
        for change in changes.iter().filter(|it| it.is_of_events()) {
            let shapes = &change.earlier;
            record.extend(TypeShapes { is_in_log, shapes }.to_vec());
        }
        if let Some(conversions) = exact {
            record.extend(ExactCoding {}.to_vec());
            conversions.encode(&mut record);
        }
        record
    }

    fn split(service_id: i32, version: u16, record: &[u8]) -> Vec<Vec<u8>> {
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

    /// Returns whether there are shapes of the version in force.
    pub(in crate::service) const fn has_shapes(&self) -> bool {
        !self.shapes.is_empty()
    }

    pub(in crate::service) const fn is_exact(&self) -> bool {
        self.is_exact
    }

    pub(in crate::service) const fn conversions(&self) -> Conversions {
        self.conversions.in_force
    }

    /// Gives a build the types of the data, and returns how its own compare.
    pub(in crate::service) fn compare(&self, service: &dyn TypedService) -> Verdict {
        service.follow_record(&self.shapes)
    }

    /// Notes which clients no longer match after an activation. `cursor` is the end of the output stream. Returns
    /// why some were not compared, or else `Equal`.
    pub(in crate::service) fn on_activation(
        &mut self,
        new: Option<&dyn TypedService>,
        cursor: Cursor,
        standing: &Standing,
        previous: u16,
    ) -> Verdict {
        let old = std::mem::take(&mut self.shapes);
        // Before the mark, a member of an older release may apply this.
        if standing.has_budgets {
            self.conversions.activate(standing.version);
        }
        let Some(new) = new else {
            return Verdict::Equal;
        };
        // Members must agree on whom they refuse, so only what all of them know counts.
        if !self.is_in_log {
            return Verdict::not_checked("the log has no record of types before the activation");
        }
        let revised = self.revised.get_or_insert_with(|| self.changes.clone());
        let compare = |exchange| {
            let change = |verdict: &Verdict| {
                Some(Change {
                    version: new.types_version(),
                    exchange,
                    cursor,
                    conflict: verdict.difference()?,
                    earlier: match exchange {
                        Exchange::Events => old.clone(),
                        Exchange::Requests | Exchange::Queries => Vec::new(),
                    },
                })
            };
            let mut verdicts = new.compare_with_client(&old, exchange);
            // The same bytes may have another meaning now.
            let first_converting = new.first_converting(previous, exchange);
            let is_converted = self
                .conversions
                .in_force
                .of(Some(previous), exchange)
                .is_some();
            if first_converting.is_some() && (is_converted || exchange == Exchange::Events) {
                for verdict in verdicts.iter_mut().filter(|it| it.difference().is_none()) {
                    *verdict = Verdict::Different {
                        path: format!("{exchange:?}"),
                        detail: "have a conversion".to_owned(),
                    };
                }
            }
            let [first, verdict] = verdicts;
            // The earlier events are also not those of a version that the activation skips.
            if let Some(version) = first_converting.filter(|it| *it < new.types_version())
                && let Some(change) = change(&verdict).filter(Change::is_of_events)
            {
                let skipped = Change { version, ..change };
                self.changes.push(skipped.clone());
                revised.push(skipped);
            }
            self.changes.extend(change(&first));
            revised.extend(change(&verdict));
            verdict
        };
        let verdicts = Exchange::ALL.map(compare).into_iter();
        self.shapes = new.shapes().to_vec();
        verdicts.filter(|it| it.difference().is_none()).collect()
    }

    /// Returns the shapes of the events that a consumer with this version may read, unless they are those in force.
    /// They are empty if they were not recorded.
    pub(in crate::service) fn earlier_events(&self, declared: u16) -> Option<&[u8]> {
        Some(&self.change_after(declared, Exchange::Events)?.earlier)
    }

    fn change_after(&self, version: u16, exchange: Exchange) -> Option<&Change> {
        (self.changes.iter()).find(|it| it.exchange == exchange && it.version > version)
    }

    /// Returns the version of the last change of the events, or 0.
    pub(in crate::service) fn events_version(&self) -> u16 {
        let mut changes = self.changes.iter();
        changes
            .rfind(|it| it.is_of_events())
            .map_or(0, |it| it.version)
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
        if self.conversions.in_force.of(declared, exchange).is_some() {
            return None;
        }
        let (declared, change) = (declared?, self.change_after(declared?, exchange)?);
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
        for change in changes.filter(|it| it.is_of_events()) {
            let Some(declared) = declared else { break };
            let (is_older, at) = (declared < change.version, change.cursor.position);
            if is_older == (position >= at) {
                return Err(format!(
                    "{OTHER_EVENTS} {declared}, and cannot read the events {} cursor \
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
            earlier: vec![5; 9],
        };
        TypeRecords {
            shapes,
            changes: vec![change],
            is_exact: true,
            ..TypeRecords::default()
        }
    }

    #[test]
    fn a_record_counts_only_if_all_its_parts_arrive_in_order() {
        let parts = with_change(vec![7; 2_500]).for_snapshot(0, 2, None);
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
            assert_eq!([records.has_changes(), records.is_exact()], [expected; 2]);
            assert_eq!(records.earlier_events(1) == Some(&[5; 9]), expected);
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
