//! The newest part of the output stream, which is held in memory.

use std::collections::VecDeque;

use crate::consensus::output::{Cursor, Record, follows, position_after};

/// The capacity of a block, unless its only record is longer.
const BLOCK_LENGTH: usize = 32 << 10;
/// How much stays after it has been recorded, so that live consumers need no replay.
const KEPT_LENGTH: u64 = 2 << 20;
const SPARE_MAX: usize = 64;

/// The latest messages as [`Record`]s. An *index* counts the bytes of all records since the container
/// started.
#[derive(Debug, Default)]
pub(super) struct Tail {
    blocks: VecDeque<Block>,
    spare: Vec<Vec<u8>>,
    end: Cursor,
    end_index: u64,
}

#[derive(Debug)]
struct Block {
    start: Cursor,
    index: u64,
    records: Vec<u8>,
}

impl Tail {
    pub(super) fn at(end: Cursor) -> Self {
        Self {
            end,
            ..Self::default()
        }
    }

    #[inline]
    pub(super) const fn end(&self) -> Cursor {
        self.end
    }

    #[inline]
    pub(super) const fn end_index(&self) -> u64 {
        self.end_index
    }

    /// Returns the cursor before the oldest record, and that record's index.
    #[inline]
    pub(super) fn start(&self) -> (Cursor, u64) {
        let first = self.blocks.front().map(|block| (block.start, block.index));
        first.unwrap_or((self.end, self.end_index))
    }

    #[inline]
    pub(super) fn push(&mut self, message: &[u8]) {
        let hash = self.end.hash;
        let record = Record { hash, message };
        match self.blocks.back_mut() {
            Some(last) if last.records.len() + record.encoded_len() <= BLOCK_LENGTH => {
                record.append_to(&mut last.records);
            }
            _ => self.push_in_new_block(record),
        }
        self.end = self.end.after(message);
        self.end_index += record.encoded_len() as u64;
    }

    #[cold]
    fn push_in_new_block(&mut self, record: Record<'_>) {
        let mut records = self.spare.pop().unwrap_or_default();
        records.reserve_exact(BLOCK_LENGTH.max(record.encoded_len()));
        record.append_to(&mut records);
        self.blocks.push_back(Block {
            start: self.end,
            index: self.end_index,
            records,
        });
    }

    /// Returns whole records from `index` on. They are empty only at the end, or before the start.
    #[inline]
    pub(super) fn records(&self, index: u64) -> &[u8] {
        let block = match self.blocks.back() {
            Some(last) if last.index <= index => Some(last),
            _ => self.last_where(|block| block.index <= index),
        };
        let records = block.and_then(|it| it.records.get((index - it.index) as usize..));
        records.unwrap_or_default()
    }

    /// Returns the index of the first record after `position`, or `None` if no message ends there.
    pub(super) fn find(&self, position: i64) -> Option<u64> {
        if position == self.end.position {
            return Some(self.end_index);
        }
        let block = self.last_where(|block| block.start.position <= position)?;
        let (mut previous, mut offset) = (block.start.position, 0);
        loop {
            let record = Record::first_of(block.records.get(offset..)?)?;
            let end = position_after(previous, record.message.len());
            if end > position {
                return follows(position, previous, end).then_some(block.index + offset as u64);
            }
            (previous, offset) = (end, offset + record.encoded_len());
        }
    }

    /// Drops old blocks that end before the `recorded` position.
    #[inline]
    pub(super) fn trim(&mut self, recorded: i64) {
        while let Some(next) = self.blocks.get(1)
            && self.end_index - next.index >= KEPT_LENGTH
            && next.start.position <= recorded
            && let Some(Block { mut records, .. }) = self.blocks.pop_front()
        {
            records.clear();
            if self.spare.len() < SPARE_MAX {
                self.spare.push(records);
            }
        }
    }

    fn last_where(&self, is_early: impl FnMut(&Block) -> bool) -> Option<&Block> {
        let count = self.blocks.partition_point(is_early);
        self.blocks.get(count.checked_sub(1)?)
    }
}

#[cfg(test)]
#[expect(clippy::indexing_slicing, reason = "a failed look-up is a failed test")]
mod tests {
    use super::*;
    use crate::consensus::output::TERM_LENGTH;

    #[test]
    fn a_cursor_finds_its_next_message_and_no_other_position_finds_any() {
        let (mut tail, bytes) = (Tail::default(), [5; 40_000]);
        let lengths = (0..400).map(|number| number * 997 % bytes.len());
        let push = |length| {
            let before = tail.end();
            tail.push(&bytes[..length]);
            (before, length)
        };
        let pushed: Vec<_> = lengths.map(push).collect();
        for (cursor, length) in &pushed {
            let record = Record::first_of(tail.records(tail.find(cursor.position).unwrap()));
            let found = record.map(|it| (it.hash, it.message.len()));
            assert_eq!(found, Some((cursor.hash, *length)));
            assert_eq!(tail.find(cursor.position + 8), None);
        }
        let padded = pushed.iter().rfind(|it| it.0.position < TERM_LENGTH);
        assert_eq!(
            tail.find(TERM_LENGTH),
            tail.find(padded.unwrap().0.position)
        );
        assert_eq!(tail.find(tail.end().position + 32), None);
    }

    #[test]
    fn only_recorded_messages_are_dropped_and_their_memory_is_used_again() {
        let mut tail = Tail::default();
        (0..50_000).for_each(|_| tail.push(&[1; 100]));
        tail.trim(0);
        assert_eq!(tail.start().0, Cursor::START);
        let mut run = || {
            for _ in 0..50_000 {
                tail.push(&[1; 100]);
                tail.trim(i64::MAX);
            }
        };
        run();
        assert_eq!(taranis_runtime::testing::allocations(run).here, 0);
        let kept = tail.end_index() - tail.start().1;
        assert!((KEPT_LENGTH..KEPT_LENGTH + 2 * BLOCK_LENGTH as u64).contains(&kept));
    }
}
