//! Tests of readers that the driver has stopped waiting for, so that their terms are reused.

use proptest::prelude::*;
use taranis_transport::log::{
    Action, Fragment, Kind, LogBuffer, Place, Reader, Shape,
    frame::{HEADER_LENGTH, aligned},
};

use crate::harness::{Producer, TERM, cases, frame_bytes, log, log_at, reader_at};

type Handler<'a> = &'a mut dyn FnMut(Fragment<'_>);

/// Every way to read.
const READS: [fn(&mut Reader, Handler<'_>); 7] = [
    |reader, handler| _ = reader.poll(usize::MAX, handler),
    |reader, handler| _ = reader.bounded_poll(i64::MAX, usize::MAX, handler),
    |reader, handler| controlled(reader, handler, Action::Continue),
    |reader, handler| controlled(reader, handler, Action::Commit),
    |reader, handler| _ = reader.block_poll(usize::MAX, |it| it.fragments().for_each(handler)),
    |reader, handler| {
        let mut frames = reader.frames();
        frames.by_ref().for_each(handler);
        reader.commit(frames.position());
    },
    |reader, handler| {
        if let Some(block) = reader.block(reader.position(), usize::MAX) {
            block.fragments().for_each(handler);
            reader.commit(block.next_position());
        }
    },
];

fn controlled(reader: &mut Reader, handler: Handler<'_>, action: Action) {
    reader.controlled_poll(usize::MAX, |fragment| {
        handler(fragment);
        action
    });
}

/// Returns a log with 4 KiB or more of equal messages from `position`, and their length in the term.
fn filled(position: i64, message: &[u8]) -> (LogBuffer, usize) {
    let mut log = log_at(Kind::Exclusive, position);
    let mut producer = Producer::of(&mut log);
    while producer.must_offer(message) < position + 4_096 {}
    (log, (producer.position() - position) as usize)
}

fn overwrite(log: &LogBuffer, position: i64, bytes: &[u8]) {
    let at = Place::of(log.shape(), position).file_offset(log.shape());
    log.region().write(at, bytes).unwrap();
}

/// Returns a payload in which every 32 bytes look like a header with the id of the first term.
fn lookalike(shape: &Shape, length: usize) -> Vec<u8> {
    let words = [64, 0x1_C000, 0, 0, 0, shape.initial_term_id(), 0, 0];
    let bytes = words.into_iter().flat_map(i32::to_le_bytes);
    bytes.cycle().take(length).collect()
}

proptest! {
    #![proptest_config(cases(64, 1))]

    /// The term is reused before the first read, or after the handler has seen some messages.
    #[test]
    fn no_frame_of_a_later_term_is_delivered(
        old_length in 0..200_usize,
        new_length in prop::option::of(0..300_usize),
        seen_before in 0..8_i64,
        rotations in 1..4_i64,
    ) {
        let old = vec![1; old_length];
        let room = i64::from(aligned(HEADER_LENGTH + old_length as i32));
        for (way, read) in READS.into_iter().enumerate() {
            let (log, _) = filled(0, &old);
            let later = 3 * rotations * TERM;
            let new = lookalike(log.shape(), new_length.unwrap_or(old_length));
            let (reused, length) = filled(later, &new);
            let reused = frame_bytes(&reused, later, length);
            let (mut reader, mut seen) = (reader_at(&log, 0), 0);
            if seen_before == 0 {
                overwrite(&log, 0, &reused);
            }
            for _ in 0..2 {
                read(&mut reader, &mut |fragment| {
                    seen += 1;
                    assert_eq!(fragment.header.position, seen * room, "way {way}");
                    if seen == seen_before {
                        overwrite(&log, seen * room, &reused[(seen * room) as usize..]);
                    }
                });
            }
            prop_assert_eq!(seen, seen_before, "way {}", way);
            prop_assert!(reader.is_closed(), "way {way}");
            // The position never claims more than was delivered. Only a block is all or nothing.
            let is_block = [4, 6].contains(&way);
            prop_assert_eq!(reader.position(), if is_block { 0 } else { seen * room });
        }
    }
}

/// Programs may rely on these traits of the iterator.
fn shareable<T: Send + Sync>(fragments: T) -> T {
    fragments
}

#[test]
fn a_block_that_is_cleaned_under_its_handler_does_not_count_as_read() {
    let (log, length) = filled(0, b"old");
    let mut reader = reader_at(&log, 0);
    reader.block_poll(usize::MAX, |block| {
        let clean = |_: &Fragment<'_>| overwrite(&log, 64, &vec![0; length - 64]);
        assert_eq!(shareable(block.fragments()).inspect(clean).count(), 1);
    });
    assert_eq!((reader.is_closed(), reader.position()), (true, 0));
}

/// A sender's datagram, or a block that a publisher offers, can have such a frame after its first.
#[test]
fn a_block_ends_before_a_frame_that_names_another_term() {
    let (log, _) = filled(0, b"old");
    let mut frame = frame_bytes(&log, 3 * 64, 64);
    frame[20..24].copy_from_slice(&7_i32.to_le_bytes());
    overwrite(&log, 3 * 64, &frame);
    let mut reader = reader_at(&log, 0);
    assert_eq!(reader.block_poll(usize::MAX, |_| {}), 3 * 64);
    assert_eq!(reader.block_poll(usize::MAX, |_| {}), 0);
    assert!(reader.is_closed());
}

/// Space ahead of a publisher that cleans for itself still holds frames of an earlier term.
#[test]
fn old_frames_ahead_of_a_reader_do_not_close_it() {
    let (old, length) = filled(0, b"old");
    let log = log(Kind::Exclusive);
    overwrite(&log, TERM, &frame_bytes(&old, 0, length));
    let mut reader = reader_at(&log, 0);
    assert!(reader.block(TERM, usize::MAX).is_none());
    reader.commit(TERM + 64);
    assert_eq!((reader.is_closed(), reader.position()), (false, 0));
}
