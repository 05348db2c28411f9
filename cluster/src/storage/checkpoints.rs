//! The file `checkpoints.dat`, which keeps the services' checkpoints as they were when this member
//! first applied those entries (08 §2.9).
//!
//! The file is a ring of 64-byte slots, and the newest checkpoint replaces the oldest. Writes are not
//! synced, and a slot that is lost or damaged only leaves its part of the log unchecked. A slot may also
//! note a dispute with the other members, and is then synced.
//!
//! ```text
//!   0 Checkpoint, with its message header     56 sequence number (u32)     60 CRC-32 (u32)
//! ```

use std::{collections::BTreeMap, path::Path};

use taranis_runtime::{
    io::{BlockingOps, Completion, Disk, Durability, FileOps},
    sbe::{Decode as _, Message as _},
};

use super::{
    damage,
    file_writer::{AsyncFile, FileWriter, WriteFailed, WriteStep},
    whole_file,
};
use crate::consensus::checkpoint::{Checkpoint, NO_RANGE, series_of};

/// The file's name in the cluster directory.
pub const FILE_NAME: &str = "checkpoints.dat";
/// The number of slots. A service fills one per second of cluster time in which the log grows.
pub(crate) const SLOTS: u32 = 1 << 16;
const SLOT_LENGTH: usize = 64;
const SEQUENCE_AT: usize = 56;

/// The only slot of a file by which an operator accepts the next replay as the history.
const ACCEPTANCE: Checkpoint = Checkpoint {
    from_position: NO_RANGE,
    position: 0,
    timestamp: 0,
    output: 0,
    state: None,
    service_id: -1,
    digest_version: 0,
    has_responses: 0,
};

/// The service id of a slot that notes a dispute. Its timestamp names the series.
const DISPUTE: i32 = -2;

/// A service's id, and a checkpoint's [place](Checkpoint::place).
type Key = (i32, (i64, i64));

/// The stored checkpoints of a member's services.
#[derive(Debug)]
pub struct CheckpointFile {
    /// The checkpoints with their sequence numbers.
    by_place: BTreeMap<Key, (u32, Checkpoint)>,
    by_slot: BTreeMap<u32, Key>,
    next_sequence: u32,
    is_accepted: bool,
    /// `None` after a write has failed.
    writer: Option<FileWriter<()>>,
    exists: bool,
}

/// Returns the contents of a file by which an operator accepts the next replay.
pub fn accepting() -> Vec<u8> {
    encode(0, &ACCEPTANCE)
}

fn encode(sequence: u32, checkpoint: &Checkpoint) -> Vec<u8> {
    let mut slot = checkpoint.to_vec();
    slot.resize(SEQUENCE_AT, 0);
    slot.extend(sequence.to_le_bytes());
    slot.extend(crc32fast::hash(&slot).to_le_bytes());
    slot
}

fn decode(slot: &[u8]) -> Option<(u32, Checkpoint)> {
    let (covered, crc) = slot.split_last_chunk()?;
    let (checkpoint, sequence) = covered.split_last_chunk()?;
    let checkpoint = Checkpoint::decode(checkpoint).ok()?;
    let is_intact = crc32fast::hash(covered).to_le_bytes() == *crc;
    is_intact.then_some((u32::from_le_bytes(*sequence), checkpoint))
}

const fn key_of(checkpoint: &Checkpoint) -> Key {
    (checkpoint.service_id, checkpoint.place())
}

impl CheckpointFile {
    /// Reads the file, which is created when the first checkpoint is added, and has its damaged slots
    /// cleared. This blocks.
    pub fn open(disk: &dyn Disk, directory: &Path) -> Self {
        let path = directory.join(FILE_NAME);
        let consequence = "a part of the log is replayed without a comparison";
        let read = whole_file::read(disk, &path);
        let read = read.inspect_err(|error| damage::report_unread(&path, error, consequence));
        let mut is_damaged = false;
        let bytes = read.ok().flatten().unwrap_or_default();
        let mut file = Self {
            by_place: BTreeMap::new(),
            by_slot: BTreeMap::new(),
            next_sequence: 0,
            is_accepted: false,
            writer: Some(FileWriter::new(directory.to_owned(), FILE_NAME)),
            exists: !bytes.is_empty(),
        };
        for (index, slot) in (0..SLOTS).zip(bytes.chunks(SLOT_LENGTH)) {
            match decode(slot).filter(|(sequence, _)| sequence % SLOTS == index) {
                Some((sequence, checkpoint)) => {
                    file.is_accepted |= checkpoint == ACCEPTANCE;
                    file.next_sequence = file.next_sequence.max(sequence.wrapping_add(1));
                    file.insert(sequence, checkpoint);
                }
                None if slot.iter().all(|byte| *byte == 0) => {}
                None => {
                    is_damaged = true;
                    file.clear(index);
                }
            }
        }
        if is_damaged {
            damage::report(&path, consequence);
        }
        file
    }

    /// Returns whether an operator has accepted this replay in the place of the stored history.
    pub(crate) const fn is_accepted(&self) -> bool {
        self.is_accepted
    }

    /// Ends the acceptance, once the replay is over.
    pub(crate) fn end_acceptance(&mut self) {
        if std::mem::take(&mut self.is_accepted)
            && self.by_slot.get(&0) == Some(&key_of(&ACCEPTANCE))
        {
            self.clear(0);
        }
    }

    /// Returns the newest checkpoint of a service.
    pub fn newest(&self, service_id: i32) -> Option<&Checkpoint> {
        let its = (service_id, (i64::MIN, 0))..=(service_id, (i64::MAX, i64::MAX));
        self.by_place.range(its).next_back().map(|(_, it)| &it.1)
    }

    /// Returns the newest digest of a typed service's whole state, whatever its hash.
    pub(crate) fn newest_of_whole_state(&self, service_id: i32) -> Option<&Checkpoint> {
        let all = series_of(service_id).filter_map(|it| self.newest(it));
        all.filter(|it| it.is_of_whole_state())
            .max_by_key(|it| it.place())
    }

    /// Returns a service's first checkpoint at or after a [place](Checkpoint::place).
    pub(crate) fn first_from(
        &self,
        service_id: i32,
        timestamp: i64,
        position: i64,
    ) -> Option<&Checkpoint> {
        self.all_from(service_id, timestamp, position).next()
    }

    fn all_from(
        &self,
        service_id: i32,
        timestamp: i64,
        position: i64,
    ) -> impl Iterator<Item = &Checkpoint> {
        let later = (service_id, (timestamp, position))..=(service_id, (i64::MAX, i64::MAX));
        self.by_place.range(later).map(|(_, it)| &it.1)
    }

    /// Returns whether a replay that has come to a checkpoint has yet to meet a digest of that service's state.
    pub(crate) fn has_state_after(&self, own: &Checkpoint) -> bool {
        let mut later =
            series_of(own.service_id).flat_map(|it| self.all_from(it, own.timestamp, own.position));
        later.any(|it| it.covers_state() && key_of(it) != key_of(own))
    }

    /// Returns the series in which no majority has agreed with this member, each with the log position.
    pub(crate) fn disputes(&self) -> impl Iterator<Item = (i32, i64)> {
        let all = self.all_from(DISPUTE, i64::MIN, i64::MIN);
        all.filter_map(|it| Some((it.timestamp.try_into().ok()?, it.position)))
    }

    /// Notes a dispute, unless its series has one.
    pub(crate) fn add_dispute(&mut self, series: i32, position: i64) {
        if self.disputes().any(|(known, _)| known == series) {
            return;
        }
        let dispute = Checkpoint {
            position,
            timestamp: series.into(),
            service_id: DISPUTE,
            ..ACCEPTANCE
        };
        self.store(self.next_sequence, dispute, Durability::OnDisk);
    }

    /// Forgets the disputes in the series that `is_open` rejects.
    pub(crate) fn retain_disputes(&mut self, is_open: impl Fn(i32) -> bool) {
        let settled: Vec<_> = self.disputes().filter(|it| !is_open(it.0)).collect();
        for (series, position) in settled {
            let key = (DISPUTE, (series.into(), position));
            if let Some((sequence, _)) = self.by_place.remove(&key) {
                self.by_slot.remove(&(sequence % SLOTS));
                self.clear(sequence % SLOTS);
            }
        }
    }

    /// Stores a checkpoint if it is its service's newest. It replaces one that it extends.
    pub(crate) fn add(&mut self, checkpoint: Checkpoint) {
        let newest = self.newest(checkpoint.service_id).copied();
        if newest.is_some_and(|newest| newest.place() >= checkpoint.place()) {
            return;
        }
        let extended = newest.filter(|newest| checkpoint.extends(newest));
        let extended = extended.and_then(|it| self.by_place.get(&key_of(&it)));
        let sequence = extended.map_or(self.next_sequence, |it| it.0);
        self.store(sequence, checkpoint, Durability::Taken);
    }

    fn store(&mut self, sequence: u32, checkpoint: Checkpoint, durability: Durability) {
        self.next_sequence = self.next_sequence.max(sequence.wrapping_add(1));
        self.insert(sequence, checkpoint);
        self.write(sequence % SLOTS, encode(sequence, &checkpoint), durability);
    }

    fn insert(&mut self, sequence: u32, checkpoint: Checkpoint) {
        let key = key_of(&checkpoint);
        if let Some(replaced) = self.by_slot.insert(sequence % SLOTS, key) {
            self.by_place.remove(&replaced);
        }
        self.by_place.insert(key, (sequence, checkpoint));
    }

    fn clear(&mut self, slot: u32) {
        self.write(slot, vec![0; SLOT_LENGTH], Durability::Taken);
    }

    fn write(&mut self, slot: u32, bytes: Vec<u8>, durability: Durability) {
        let Some(writer) = &mut self.writer else {
            return;
        };
        if !std::mem::replace(&mut self.exists, true) {
            writer.stage([WriteStep::Replace { image: Vec::new() }], None);
        }
        let step = WriteStep::Write {
            at: u64::from(slot) * SLOT_LENGTH as u64,
            bytes,
            durability,
        };
        writer.stage([step], None);
    }
}

impl AsyncFile for CheckpointFile {
    fn take(
        &mut self,
        completion: Completion,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> Option<Completion> {
        match &mut self.writer {
            Some(writer) => writer.take(completion, files, blocking_ops),
            None => Some(completion),
        }
    }

    /// Submits the next write. A failure does not stop the node, because the log needs no checkpoint.
    fn work(
        &mut self,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> Result<usize, WriteFailed> {
        if let Some(Err(failed)) = self.writer.as_mut().map(|it| it.work(files, blocking_ops)) {
            tracing::warn!("{failed}; no more checkpoints are stored until the next start");
            self.writer = None;
        }
        Ok(0)
    }

    #[inline]
    fn is_idle(&self) -> bool {
        self.writer.as_ref().is_none_or(FileWriter::is_idle)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        consensus::checkpoint::tests::SAMPLE,
        storage::damage_tests::{directory, disk_with},
    };

    fn of_second(second: i64) -> Checkpoint {
        Checkpoint {
            from_position: second * 1_024,
            position: second * 1_024 + 96,
            timestamp: second * 1_000,
            ..SAMPLE
        }
    }

    fn open(bytes: &[u8]) -> CheckpointFile {
        CheckpointFile::open(&disk_with(FILE_NAME, bytes), directory())
    }

    #[test]
    fn a_damaged_slot_is_ignored_and_the_others_stay() {
        let whole = [encode(0, &of_second(1)), encode(1, &of_second(2))].concat();
        assert_eq!(whole.len(), 2 * SLOT_LENGTH);
        assert_eq!(open(&whole).newest(0), Some(&of_second(2)));
        for bit in 8 * SLOT_LENGTH..8 * whole.len() {
            let mut bytes = whole.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(open(&bytes).newest(0), Some(&of_second(1)), "{bit}");
            assert_eq!(open(&whole[..bit / 8]).newest(0), Some(&of_second(1)));
        }
    }

    #[test]
    fn an_interval_takes_one_slot_and_the_oldest_makes_room() {
        let mut file = open(&[]);
        file.writer = None;
        for second in 0..i64::from(SLOTS) + 2 {
            let mut checkpoint = of_second(second);
            file.add(checkpoint);
            checkpoint.position += 32;
            file.add(checkpoint);
        }
        file.add(of_second(0));
        assert_eq!(file.by_place.len(), SLOTS as usize);
        let oldest = file.first_from(0, 0, 0).unwrap();
        assert_eq!(oldest.position, of_second(2).position + 32);
    }
}
