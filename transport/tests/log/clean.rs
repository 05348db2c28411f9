//! Tests an exclusive publisher that zeroes the space ahead of itself, in terms that are full of
//! stale data.

use proptest::prelude::*;
use taranis_transport::log::{Appender, Kind, LogBuffer, Place, Refused};

use crate::harness::{MAX_PAYLOAD, TERM, cases, drain, frame_bytes, frame_word, log_at, reader_at};

/// Returns a log with stale frame lengths everywhere except at `position`, and an appender that
/// zeroes them instead of the driver.
pub(crate) fn dirty(position: i64) -> (LogBuffer, Appender) {
    let mut log = log_at(Kind::Exclusive, position);
    // Fill only 8 KiB under Miri, which takes about a minute per term.
    let length = if cfg!(miri) { 8192 } else { 3 * TERM };
    let frames = 64_i32.to_le_bytes().repeat(8);
    for at in (position + 32..position + length).step_by(32) {
        let offset = Place::of(log.shape(), at).file_offset(log.shape());
        log.region().write(offset, &frames).unwrap();
    }
    let mut cleaner = log.take_cleaner(position).unwrap();
    cleaner.offer_to_publisher();
    assert!(!cleaner.is_relieved());
    let appender = log.take_appender().unwrap();
    assert!(cleaner.is_relieved());
    (log, appender)
}

/// Appends with the method that `way` selects, retrying after a term rotation.
fn append(to: &mut Appender, way: u8, message: &[u8]) -> i64 {
    let short = &message[..message.len().min(MAX_PAYLOAD)];
    let (first, second) = message.split_at(message.len() / 3);
    loop {
        let appended = match way {
            0 => to.offer(message, i64::MAX),
            1 => to.offer_parts(&[first, second], i64::MAX, None),
            2 => to
                .try_claim(short.len(), i64::MAX)
                .map(|claim| claim.commit()),
            _ => to.append_padding(message.len(), i64::MAX),
        };
        match appended {
            Err(Refused::AdminAction) => {}
            other => return other.unwrap(),
        }
    }
}

proptest! {
    #![proptest_config(cases(16, 1))]

    /// A publisher that cleans a dirty log writes the same bytes as in a new log. Reserved values,
    /// alignment padding and the unwritten bytes of a claim must therefore be zero too.
    #[test]
    fn frames_are_byte_for_byte_those_of_a_new_log_and_nothing_follows_them(
        steps in prop::collection::vec((0..4_u8, prop_oneof![0..100_usize, 0..3_000_usize]), if cfg!(miri) { 3 } else { 1_000 }),
    ) {
        let (old, mut appender) = dirty(TERM - 1024);
        for (way, length) in steps {
            let (begin, message) = (appender.position(), vec![7; length]);
            let mut new = log_at(Kind::Exclusive, begin);
            let end = append(&mut appender, way, &message);
            prop_assert_eq!(end, append(&mut new.take_appender().unwrap(), way, &message));
            prop_assert_eq!(frame_word(&old, end), 0);
            let length = (end - begin) as usize;
            prop_assert_eq!(frame_bytes(&old, begin, length), frame_bytes(&new, begin, length));
        }
    }
}

#[test]
fn nothing_follows_blocks_and_loaded_frames() {
    let begin = TERM - 3 * 1024;
    let mut source = log_at(Kind::Exclusive, begin);
    let mut from = source.take_appender().unwrap();
    for n in 0..6 {
        append(&mut from, 0, &[n; 992]);
    }
    let bytes = frame_bytes(&source, begin, 6 * 1024);
    for is_loaded in [false, true] {
        let (log, mut to) = dirty(begin);
        // The second block ends exactly at the end of its term.
        for frames in [&bytes[..2048], &bytes[2048..3072], &bytes[3072..]] {
            if is_loaded {
                let (first, rest) = frames.split_first_chunk().unwrap();
                to.room_to_load(frames.len(), i64::MAX).unwrap().write(rest);
                to.publish_loaded(first, frames.len(), i64::MAX).unwrap();
            } else {
                to.offer_block(frames, i64::MAX).unwrap();
            }
            assert_eq!(frame_word(&log, to.position()), 0);
        }
        let [read, sent] = [&log, &source].map(|log| drain(&mut reader_at(log, begin)));
        assert_eq!(read, sent);
    }
}

#[test]
fn the_end_of_a_stream_wipes_none_of_its_last_frames() {
    let end = log_at(Kind::Exclusive, 0).shape().max_position();
    let mut log = log_at(Kind::Exclusive, end - 128);
    let places = [1, 2, 3].map(|back| Place::of(log.shape(), end - back * TERM));
    let firsts = places.map(|place| log.region().word32(place.file_offset(log.shape())).unwrap());
    firsts.iter().for_each(|word| word.store_release(64));
    log.take_cleaner(end - 128).unwrap().offer_to_publisher();
    let mut appender = log.take_appender().unwrap();
    assert_eq!(appender.offer(&[7; 96], i64::MAX), Ok(end));
    assert_eq!(firsts.map(|word| word.load_acquire()), [64; 3]);
}

#[test]
fn a_publisher_cleans_nothing_unless_that_is_offered() {
    let mut log = log_at(Kind::Exclusive, 0);
    log.region().word32(1024).unwrap().store_release(64);
    let mut cleaner = log.take_cleaner(0).unwrap();
    append(&mut log.take_appender().unwrap(), 0, &[7; 32]);
    assert_eq!((frame_word(&log, 1024), cleaner.is_relieved()), (64, false));
}
