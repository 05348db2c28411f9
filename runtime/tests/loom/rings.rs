//! Loom models of the ring buffer (spec 01 §3).

use loom::thread;
use taranis_runtime::mem::{
    Region,
    ring::{Refused, TRAILER_LEN, mpsc},
};

use crate::explore;

const TAIL: usize = 128;
const HEAD_CACHE: usize = 256;
const HEAD: usize = 384;

fn region(capacity: usize) -> Region {
    Region::heap(capacity + TRAILER_LEN)
}

/// Returns an 8-byte message whose first word is not a valid record length.
fn message(number: u8) -> [u8; 8] {
    [0xFF, 0xFF, 0xFF, 0x7F, number, number, number, number]
}

fn write_with_retry(mut write: impl FnMut() -> Result<(), Refused>) {
    while let Err(refused) = write() {
        assert_eq!(refused, Refused::Full);
        thread::yield_now();
    }
}

/// Two producers and a consumer share a ring buffer with space for two records, so they wrap, pad
/// and wait.
///
/// Fails if the commit is relaxed, if the head is stored before the space is zeroed, if padding is
/// not written, or if a producer advances the tail without compare-and-set.
#[test]
fn two_producers_lose_and_damage_nothing() {
    explore(2, || {
        let region = region(32);
        let mut consumer = mpsc::Consumer::open(region.clone()).unwrap();
        // Advance the position, so that the second record does not fit before the end.
        let first = mpsc::Producer::open(region.clone()).unwrap();
        first.write(9, b"").unwrap();
        assert_eq!(consumer.read(1, |_, _| ()), Ok(1));

        let producers = [1_u8, 2].map(|number| {
            let producer = mpsc::Producer::open(region.clone()).unwrap();
            thread::spawn(move || {
                write_with_retry(|| producer.write(i32::from(number), &message(number)));
            })
        });
        let mut seen = Vec::new();
        while seen.len() < 2 {
            let taken = consumer.read(2, |type_id, bytes| {
                assert_eq!(bytes, message(type_id as u8));
                seen.push(type_id);
            });
            if taken.unwrap() == 0 {
                thread::yield_now();
            }
        }
        for producer in producers {
            producer.join().unwrap();
        }
        seen.sort_unstable();
        assert_eq!(seen, [1, 2]);
        assert_eq!(consumer.ring().size(), 0);
    });
}

/// One producer wraps around the buffer while the consumer releases space.
///
/// Fails if the head is stored before the space is zeroed.
#[test]
fn space_is_zero_when_it_is_claimed_again() {
    explore(3, || {
        let region = region(16);
        let mut consumer = mpsc::Consumer::open(region.clone()).unwrap();
        let producer = mpsc::Producer::open(region).unwrap();
        let writing = thread::spawn(move || {
            for number in 1..=3_u8 {
                write_with_retry(|| producer.write(i32::from(number), &message(number)));
            }
        });
        let mut next = 1;
        while next <= 3 {
            let taken = consumer.read(2, |type_id, bytes| {
                assert_eq!((type_id, bytes), (next, &message(next as u8)[..]));
                next += 1;
            });
            if taken.unwrap() == 0 {
                thread::yield_now();
            }
        }
        writing.join().unwrap();
    });
}

/// The consumer calls `unblock` while a producer has claimed space but not finished its message.
/// `unblock` must not mistake the message's bytes for the next record's header. It scans forward
/// for a written word, and then backward to confirm that everything before that word is still zero.
///
/// Fails without the fence after the claim's negative length, without the backward scan, or if the
/// loads of either scan are relaxed.
#[test]
fn unblocking_never_mistakes_message_bytes_for_a_header() {
    explore(3, || {
        let region = region(64);
        let mut consumer = mpsc::Consumer::open(region.clone()).unwrap();
        let producer = mpsc::Producer::open(region.clone()).unwrap();
        let writing = thread::spawn(move || {
            // The write may fail, if `unblock` has turned its claim into padding meanwhile. Both
            // results are valid.
            let _ = producer.write(1, &message(1));
        });
        consumer.unblock();
        writing.join().unwrap();
        let length = region.word32(0).unwrap().load_acquire();
        assert_eq!(length, 16, "a whole record, given up or not");
    });
}

/// A dead producer's claim is followed by a live producer's claim. `unblock` must pad only the dead
/// claim, so that the live message arrives.
///
/// Fails if `unblock` does not scan backward to confirm that the space it pads is still zero.
#[test]
fn unblocking_pads_a_dead_claim_up_to_the_next_record() {
    explore(3, || {
        let region = region(64);
        let mut consumer = mpsc::Consumer::open(region.clone()).unwrap();
        // Simulate a producer that claimed 8 bytes and died before writing its header.
        region.word64(64 + TAIL).unwrap().store_release(8);
        let producer = mpsc::Producer::open(region.clone()).unwrap();
        let writing = thread::spawn(move || producer.write(2, &message(2)).unwrap());
        let mut seen = Vec::new();
        while seen.is_empty() {
            let taken = consumer.read(2, |type_id, bytes| seen.push((type_id, bytes.to_vec())));
            if taken.unwrap() == 0 && region.word64(64 + HEAD).unwrap().load_acquire() == 0 {
                consumer.unblock();
            }
            thread::yield_now();
        }
        assert_eq!(seen, [(2, message(2).to_vec())]);
        writing.join().unwrap();
    });
}

/// A dead producer's claim wraps: it was to pad the end of the buffer and continue at index 0.
///
/// Fails if `unblock` does not also scan from index 0.
#[test]
fn unblocking_pads_a_dead_claim_that_wraps_around_the_end() {
    explore(3, || {
        let region = region(64);
        // Everything up to the last 8 bytes was consumed. A 16-byte record then claimed those 8
        // bytes and the first 16.
        for (offset, position) in [(HEAD, 56), (HEAD_CACHE, 56), (TAIL, 80)] {
            region.word64(64 + offset).unwrap().store_release(position);
        }
        let mut consumer = mpsc::Consumer::open(region.clone()).unwrap();
        let producer = mpsc::Producer::open(region.clone()).unwrap();
        let writing = thread::spawn(move || producer.write(2, &message(2)).unwrap());
        let mut seen = Vec::new();
        while seen.is_empty() {
            let taken = consumer.read(2, |type_id, bytes| seen.push((type_id, bytes.to_vec())));
            if taken.unwrap() == 0 && consumer.ring().consumer_position() < 80 {
                consumer.unblock();
            }
            thread::yield_now();
        }
        assert_eq!(seen, [(2, message(2).to_vec())]);
        writing.join().unwrap();
    });
}
