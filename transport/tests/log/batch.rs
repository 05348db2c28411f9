//! Tests of appending messages in batches, and of reading the fragments of a block.

use std::panic::{AssertUnwindSafe, catch_unwind};

use proptest::prelude::*;
use taranis_transport::log::{Appender, Kind, Refused};

use crate::{
    clean::dirty,
    harness::{TERM, cases, drain, frame_bytes, frame_word, log, log_at, reader_at},
};

fn offer_all(to: &mut Appender, mut messages: &[Vec<u8>]) {
    while !messages.is_empty() {
        match to.offer_batch(messages, i64::MAX) {
            Err(Refused::AdminAction) => {}
            count => messages = &messages[count.unwrap()..],
        }
    }
}

fn batches() -> impl Strategy<Value = Vec<Vec<Vec<u8>>>> {
    let length = prop_oneof![9 => 0..100_usize, 1 => 0..if cfg!(miri) { 200 } else { 3_000_usize }];
    let message = (any::<u8>(), length).prop_map(|(byte, length)| vec![byte; length]);
    let (messages, batches) = if cfg!(miri) { (6, 3) } else { (20, 60) };
    prop::collection::vec(prop::collection::vec(message, 1..messages), batches)
}

proptest! {
    #![proptest_config(cases(16, 1))]

    #[test]
    fn a_batch_over_stale_data_writes_the_bytes_that_single_offers_write_to_a_new_log(batches in batches()) {
        let (old, mut appender) = dirty(TERM - 512);
        for messages in batches {
            let begin = appender.position();
            let mut new = log_at(Kind::Exclusive, begin);
            let mut single = new.take_appender().unwrap();
            for message in &messages {
                while single.offer(message, i64::MAX).is_err() {}
            }
            offer_all(&mut appender, &messages);
            let end = appender.position();
            prop_assert_eq!((end, frame_word(&old, end)), (single.position(), 0));
            let length = (end - begin) as usize;
            prop_assert_eq!(frame_bytes(&old, begin, length), frame_bytes(&new, begin, length));
        }
    }

    #[test]
    fn the_fragments_of_blocks_are_those_of_a_poll(batches in batches()) {
        let mut log = log_at(Kind::Exclusive, TERM - 512);
        let mut appender = log.take_appender().unwrap();
        let [mut polling, mut by_block] = [(); 2].map(|()| reader_at(&log, TERM - 512));
        for messages in batches {
            offer_all(&mut appender, &messages);
            let (mut polled, mut read) = (Vec::new(), Vec::new());
            while polling.position() < appender.position() {
                polling.poll(usize::MAX, |it| polled.push((it.header, it.payload.to_vec())));
            }
            while by_block.position() < appender.position() {
                by_block.block_poll(2_048, |block| {
                    read.extend(block.fragments().map(|it| (it.header, it.payload.to_vec())));
                });
            }
            prop_assert_eq!(read, polled);
        }
    }
}

#[test]
fn a_batch_takes_the_messages_that_start_below_the_limit() {
    let mut log = log(Kind::Exclusive);
    let mut appender = log.take_appender().unwrap();
    let messages = [[7; 32]; 10];
    assert_eq!(appender.offer_batch(&messages[..0], 0), Ok(0));
    assert_eq!(appender.offer_batch(&messages, 3 * 64 + 1), Ok(4));
    assert_eq!(
        appender.offer_batch(&messages, 4 * 64),
        Err(Refused::NotConnected)
    );
    assert_eq!(drain(&mut reader_at(&log, 0)).len(), 4);
}

#[test]
fn a_message_that_panics_ends_the_batch_before_it() {
    struct Message(Option<[u8; 8]>);
    impl AsRef<[u8]> for Message {
        fn as_ref(&self) -> &[u8] {
            self.0.as_ref().expect("a planned panic")
        }
    }
    let (log, mut appender) = dirty(0);
    let messages = [Some([1; 8]), Some([2; 8]), None, Some([3; 8])].map(Message);
    assert!(
        catch_unwind(AssertUnwindSafe(
            || appender.offer_batch(&messages, i64::MAX)
        ))
        .is_err()
    );
    appender.offer(&[4; 8], i64::MAX).unwrap();
    let read = drain(&mut reader_at(&log, 0));
    assert_eq!(read.iter().map(|it| it.1[0]).collect::<Vec<_>>(), [1, 2, 4]);
}
