//! Tests of the ring buffer (spec 01 §3, 02 §2.5).

use proptest::prelude::*;
use taranis_runtime::mem::{
    Region,
    ring::{BadRing, ClaimLost, CorruptRecord, Refused, Ring, TRAILER_LEN, mpsc},
};

const TAIL: usize = 128;
const HEAD: usize = 384;

fn region(capacity: usize) -> Region {
    Region::heap(capacity + TRAILER_LEN)
}

fn many(capacity: usize) -> (Region, mpsc::Producer, mpsc::Consumer) {
    let region = region(capacity);
    let producer = mpsc::Producer::open(region.clone()).unwrap();
    let consumer = mpsc::Consumer::open(region.clone()).unwrap();
    (region, producer, consumer)
}

/// Reads until the position stops moving. A read that finds only padding returns no message.
fn read_all(consumer: &mut mpsc::Consumer) -> Vec<(i32, Vec<u8>)> {
    let mut seen = Vec::new();
    loop {
        let before = consumer.ring().consumer_position();
        consumer
            .read(100, |type_id, message| {
                seen.push((type_id, message.to_vec()))
            })
            .unwrap();
        if consumer.ring().consumer_position() == before {
            return seen;
        }
    }
}

fn i32_at(region: &Region, offset: usize) -> i32 {
    region.word32(offset).unwrap().load_acquire()
}

fn bytes(region: &Region, offset: usize, len: usize) -> Vec<u8> {
    let mut bytes = vec![0; len];
    region.read(offset, &mut bytes).unwrap();
    bytes
}

#[test]
fn a_record_has_its_length_type_and_message_at_their_offsets() {
    // A record's length includes its header but not its alignment padding (01 §3.1).
    let (region, producer, _) = many(1024);
    producer.write(7, b"hello").unwrap();
    assert_eq!(i32_at(&region, 0), 13);
    assert_eq!(i32_at(&region, 4), 7);
    assert_eq!(bytes(&region, 8, 8), b"hello\0\0\0");
    assert_eq!(
        region.word64(1024 + TAIL).unwrap().load_acquire(),
        16,
        "13 bytes, aligned to 8"
    );
}

#[test]
fn the_trailer_has_aerons_layout() {
    // The ring buffer's trailer has Aeron's layout (01 §3.1).
    let (region, producer, mut consumer) = many(64);
    producer.write(1, b"").unwrap();
    read_all(&mut consumer);
    let word = |offset| region.word64(64 + offset).unwrap().load_acquire();
    assert_eq!((word(TAIL), word(HEAD)), (8, 8));
    assert_eq!(
        bytes(&region, 64, 128),
        [0; 128],
        "begin padding stays zero"
    );
}

#[test]
fn capacities_that_are_no_power_of_two_or_too_small_are_refused() {
    // The capacity, which excludes the trailer, must be a power of two that can hold a record
    // (01 §3.1).
    for (len, fits) in [
        (TRAILER_LEN + 8, true),
        (TRAILER_LEN + 16, true),
        (TRAILER_LEN + 24, false),
        (TRAILER_LEN, false),
        (TRAILER_LEN + 4, false),
        (8, false),
    ] {
        assert_eq!(Ring::open(Region::heap(len)).is_ok(), fits, "{len}");
    }
    assert_eq!(
        Ring::open(Region::heap(8)).unwrap_err(),
        BadRing::Length { region_len: 8 }
    );
}

#[test]
fn messages_longer_than_an_eighth_and_types_below_1_are_refused() {
    // A message needs a positive type id, and may fill at most an eighth of the buffer (01 §3.1).
    let (_, producer, _) = many(1024);
    assert_eq!(producer.ring().max_message_len(), 128);
    assert_eq!(producer.write(1, &[0; 128]), Ok(()));
    assert_eq!(
        producer.write(1, &[0; 129]),
        Err(Refused::TooLong { len: 129, max: 128 })
    );
    for type_id in [0, -1, i32::MIN] {
        assert_eq!(
            producer.write(type_id, b""),
            Err(Refused::TypeId { type_id })
        );
    }
}

#[test]
fn a_full_ring_refuses_until_the_consumer_has_read() {
    // Writes to a full ring buffer fail until the consumer frees space (01 §3.2).
    let (_, producer, mut consumer) = many(64);
    for _ in 0..4 {
        producer.write(1, &[1; 8]).unwrap();
    }
    assert_eq!(producer.write(1, &[1; 8]), Err(Refused::Full));
    assert_eq!(producer.ring().size(), 64);
    assert_eq!(consumer.read(1, |_, _| ()), Ok(1));
    producer.write(2, &[2; 8]).unwrap();
    assert_eq!(producer.write(1, &[1; 8]), Err(Refused::Full));
}

#[test]
fn a_record_that_would_cross_the_end_begins_at_0_behind_padding() {
    // 01 §3.2: a consumer may meet padding at any point, and does not count it as a message.
    let (region, producer, mut consumer) = many(128);
    for _ in 0..7 {
        producer.write(1, &[1; 8]).unwrap();
    }
    assert_eq!(consumer.read(10, |_, _| ()), Ok(7));
    producer.write(2, &[2; 16]).unwrap();
    assert_eq!((i32_at(&region, 112), i32_at(&region, 116)), (16, -1));
    assert_eq!((i32_at(&region, 0), i32_at(&region, 4)), (24, 2));
    assert_eq!(
        consumer.read(10, |_, _| ()),
        Ok(0),
        "one read never crosses the end"
    );
    assert_eq!(read_all(&mut consumer), [(2, vec![2; 16])]);
}

#[test]
fn an_exact_fit_at_the_end_needs_no_padding() {
    // A record that ends exactly at the end of the buffer needs no padding (01 §3.2).
    let (region, producer, mut consumer) = many(128);
    for _ in 0..7 {
        producer.write(1, &[1; 8]).unwrap();
    }
    assert_eq!(consumer.read(10, |_, _| ()), Ok(7));
    producer.write(2, &[2; 8]).unwrap();
    assert_eq!((i32_at(&region, 112), i32_at(&region, 116)), (16, 2));
    assert_eq!(producer.ring().producer_position(), 128);
}

#[test]
fn the_smallest_rings_make_progress() {
    // 01 §3.2: the end is padded even if there is no space at the start, so that an empty ring
    // buffer always makes progress.
    for capacity in [16, 32, 64] {
        let (_, producer, mut consumer) = many(capacity);
        producer.write(1, b"").unwrap();
        read_all(&mut consumer);
        let message = vec![9; producer.ring().max_message_len()];
        for _ in 0..20 {
            let mut tries = 0;
            while producer.write(2, &message).is_err() {
                tries += 1;
                assert!(tries < 3, "capacity {capacity} is stuck");
                read_all(&mut consumer);
            }
        }
    }
}

#[test]
fn only_the_bytes_that_were_read_are_zeroed() {
    // The consumer zeroes the records that it has read, and leaves later ones intact (01 §3.3).
    let (region, producer, mut consumer) = many(1024);
    for n in 0..4 {
        producer.write(n + 1, &[0xFF; 20]).unwrap();
    }
    consumer.read(2, |_, _| ()).unwrap();
    assert_eq!(bytes(&region, 0, 64), [0; 64]);
    assert_eq!(i32_at(&region, 64), 28);
    assert_eq!(consumer.ring().consumer_position(), 64);
}

#[test]
fn a_read_stops_at_the_physical_end() {
    // A read stops at the end of a full buffer (01 §3.3).
    let (_, producer, mut consumer) = many(64);
    for n in 1..=4 {
        producer.write(n, &[0xEE; 8]).unwrap();
    }
    assert_eq!(consumer.read(10, |_, _| ()), Ok(4));
    assert_eq!(consumer.read(10, |_, _| ()), Ok(0));
}

#[test]
fn a_handler_that_panics_has_consumed_its_message() {
    // If the handler panics, its message is not delivered again (01 §3.3).
    let (_, producer, mut consumer) = many(1024);
    producer.write(1, b"bad").unwrap();
    producer.write(2, b"good").unwrap();
    let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
        consumer.read(10, |_, _| panic!("a handler's bug"))
    }));
    assert!(outcome.is_err());
    assert_eq!(read_all(&mut consumer), [(2, b"good".to_vec())]);
}

#[test]
fn a_claim_is_seen_when_committed_and_skipped_when_dropped() {
    // The consumer sees a claim once it is committed, and skips one that was dropped (01 §3.2).
    let (region, producer, mut consumer) = many(1024);
    let mut claim = producer.try_claim(5, 11).unwrap();
    assert_eq!((i32_at(&region, 0), i32_at(&region, 4)), (-19, 5));
    claim.write(4, b"llo");
    claim.write(0, b"he");
    claim.write(2, b"--");
    claim.write(7, b"!!");
    claim.write(9, b"??");
    assert!(read_all(&mut consumer).is_empty());
    claim.commit().unwrap();
    assert_eq!(read_all(&mut consumer), [(5, b"he--llo!!??".to_vec())]);

    drop(producer.try_claim(6, 3).unwrap());
    drop(producer.try_claim(6, 3).unwrap());
    assert_eq!((i32_at(&region, 24), i32_at(&region, 28)), (11, -1));
    producer.write(7, b"after").unwrap();
    assert_eq!(read_all(&mut consumer), [(7, b"after".to_vec())]);
}

#[test]
fn an_unblocked_claim_can_not_be_committed() {
    // Once `unblock` has turned a claim into padding, its producer cannot commit it (01 §3.5).
    let (_, producer, mut consumer) = many(1024);
    let claim = producer.try_claim(5, 11).unwrap();
    assert!(consumer.unblock());
    assert_eq!(read_all(&mut consumer), []);
    assert_eq!(claim.commit(), Err(ClaimLost));
    let claim = producer.try_claim(5, 11).unwrap();
    assert!(consumer.unblock());
    drop(claim);
    producer.write(6, b"next").unwrap();
    assert_eq!(read_all(&mut consumer), [(6, b"next".to_vec())]);
}

/// Simulates a producer that claims `len` bytes and dies before writing its header.
fn die_after_claiming(region: &Region, capacity: usize, len: i64) {
    region.word64(capacity + TAIL).unwrap().fetch_add(len);
}

#[test]
fn unblocks_a_claim_whose_header_was_never_written_once_a_later_one_is_seen() {
    // A claim without a header can be unblocked once a later record shows where it ends. This also
    // holds for a claim at index 0 (01 §3.5).
    for before in [0, 1] {
        let (region, producer, mut consumer) = many(1024);
        for _ in 0..before {
            producer.write(1, b"before").unwrap();
        }
        read_all(&mut consumer);
        assert!(!consumer.unblock(), "nothing is claimed");
        die_after_claiming(&region, 1024, 48);
        assert!(!consumer.unblock(), "nothing is seen after it");
        producer.write(2, b"after").unwrap();
        assert!(read_all(&mut consumer).is_empty());
        assert!(consumer.unblock());
        assert_eq!(read_all(&mut consumer), [(2, b"after".to_vec())]);
        assert!(!consumer.unblock());
    }
}

#[test]
fn unblocks_a_claim_that_reaches_the_physical_end() {
    // A dead producer's claim ends exactly at the end of the buffer (01 §3.5). `unblock` must skip
    // the claim, although Aeron's ring buffer stays blocked in this case.
    let (region, producer, mut consumer) = many(64);
    producer.write(1, &[1; 8]).unwrap();
    producer.write(1, &[1; 8]).unwrap();
    read_all(&mut consumer);
    die_after_claiming(&region, 64, 32);
    assert!(!consumer.unblock());
    producer.write(2, &[2; 8]).unwrap();
    assert!(read_all(&mut consumer).is_empty());
    assert!(consumer.unblock());
    assert_eq!(read_all(&mut consumer), [(2, vec![2; 8])]);
}

#[test]
fn unblocks_a_claim_that_wraps_to_the_start() {
    // A producer's claim wraps to index 0, and the producer dies before padding the end of the
    // buffer (01 §3.5). `unblock` must skip the claim, although Aeron's ring buffer stays blocked
    // in this case.
    let (region, producer, mut consumer) = many(128);
    for _ in 0..7 {
        producer.write(1, &[1; 8]).unwrap();
    }
    read_all(&mut consumer);
    die_after_claiming(&region, 128, 16 + 24);
    assert!(!consumer.unblock());
    producer.write(2, &[2; 8]).unwrap();
    let mut seen = Vec::new();
    for _ in 0..2 {
        assert!(consumer.unblock(), "the end, then the start");
        seen.extend(read_all(&mut consumer));
    }
    assert_eq!(seen, [(2, vec![2; 8])]);
}

#[test]
fn does_not_unblock_what_is_committed() {
    let (_, producer, mut consumer) = many(1024);
    producer.write(1, b"message").unwrap();
    assert!(!consumer.unblock());
}

#[test]
fn a_corrupt_record_is_an_error_and_reading_goes_on() {
    for length in [1, 7, 2000, i32::MAX, 8 + 129] {
        let (region, producer, mut consumer) = many(1024);
        producer.write(1, b"bad").unwrap();
        region.word32(0).unwrap().store_release(length);
        let error = consumer.read(10, |_, _| panic!("no message")).unwrap_err();
        assert_eq!(
            error,
            CorruptRecord {
                position: 0,
                length,
                skipped: 16
            }
        );
        producer.write(2, b"good").unwrap();
        assert_eq!(read_all(&mut consumer), [(2, b"good".to_vec())]);
    }
}

/// Checks that every accepted message is read exactly once, intact and in order.
fn is_a_queue(capacity: usize, steps: &[(bool, usize)]) {
    let (_, producer, mut consumer) = many(capacity);
    let mut read = |limit| {
        let mut seen = Vec::new();
        let see = |type_id, message: &[u8]| seen.push((type_id, message.to_vec()));
        consumer.read(limit, see).unwrap();
        seen
    };
    let mut queue = std::collections::VecDeque::new();
    for (number, (writes, size)) in steps.iter().enumerate() {
        let type_id = number as i32 + 1;
        if *writes {
            let message: Vec<u8> = (0..*size).map(|n| (n + number) as u8 | 1).collect();
            if producer.write(type_id, &message).is_ok() {
                queue.push_back((type_id, message));
            }
        } else {
            for message in read(*size) {
                assert_eq!(Some(message), queue.pop_front());
            }
        }
    }
    for _ in 0..3 {
        for message in read(usize::MAX) {
            assert_eq!(Some(message), queue.pop_front());
        }
    }
    assert!(queue.is_empty(), "lost: {queue:?}");
}

proptest! {
    #![proptest_config(crate::config())]

    #[test]
    fn a_ring_is_a_queue(
        steps in prop::collection::vec((any::<bool>(), 0_usize..33), 0..120),
        bits in 6..9_u32,
    ) {
        is_a_queue(1 << bits, &steps);
    }

    #[test]
    fn arbitrary_bytes_do_not_make_a_ring_panic(
        words in prop::collection::vec(any::<i32>(), 16),
        positions in prop::array::uniform3(prop_oneof![any::<i64>(), 0..256_i64]),
        small in any::<bool>(),
    ) {
        let (region, producer, mut consumer) = many(64);
        for (at, word) in words.iter().enumerate() {
            let word = if small { word % 80 } else { *word };
            region.word32(at * 4).unwrap().store_release(word);
        }
        for (position, offset) in positions.iter().zip([TAIL, 256, HEAD]) {
            region.word64(64 + offset).unwrap().store_release(*position);
        }
        for _ in 0..3 {
            // Any result is acceptable, as long as the calls do not panic or hang.
            let _ = producer.write(1, &[1; 8]);
            let _ = producer.ring().size();
            let _ = consumer.unblock();
            let _ = consumer.read(2, |_, _| ());
        }
    }
}
