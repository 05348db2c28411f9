//! Tests publishers, readers, cleaners and receivers on separate threads, over many terms.

use std::thread;

use taranis_runtime::mem::{Region, Word64};
use taranis_transport::log::{
    Available, Cleaner, ImageAssembler, Inserted, Kind, Latch, Refused, Unblocker,
};

use crate::harness::{MTU, TERM, counter, frame_bytes, log};

const WINDOW: i64 = TERM / 2;

/// Emulates the driver conductor for an IPC publication: it cleans behind the slowest reader, then
/// advances the limit.
struct Conductor {
    cleaner: Cleaner,
    limit: Word64,
    readers: Vec<Word64>,
    unblocker: Option<Unblocker>,
}

impl Conductor {
    fn turn(&mut self) {
        let slowest = self.readers.iter().map(Word64::load_acquire).min();
        let slowest = slowest.unwrap_or(i64::MAX);
        while !self.cleaner.is_relieved() && self.cleaner.clean(slowest) > 0 {}
        self.limit.propose_max_release(slowest + WINDOW);
        if let Some(unblocker) = &self.unblocker {
            unblocker.is_possibly_blocked(slowest);
        }
    }
}

/// Bounds one thread's waiting, so that a test fails instead of hanging when another thread has
/// failed or stalled.
struct WaitPolicy<'a> {
    failed: &'a Latch,
    left: u64,
}

impl<'a> WaitPolicy<'a> {
    fn new(failed: &'a Latch) -> Self {
        Self {
            failed,
            left: 5_000_000,
        }
    }

    fn wait(&mut self, for_what: &str) {
        self.left -= 1;
        assert!(self.left > 0, "waited for {for_what} for too long");
        assert!(!self.failed.is_closed(), "another thread failed");
        thread::yield_now();
    }

    /// Retries an offer until it succeeds.
    fn persistently(&mut self, mut offer: impl FnMut() -> Result<i64, Refused>) -> i64 {
        loop {
            match offer() {
                Ok(position) => return position,
                Err(Refused::AdminAction) => {}
                Err(Refused::NotConnected | Refused::BackPressured) => self.wait("room"),
                Err(refused) => panic!("{refused}"),
            }
        }
    }
}

impl Drop for WaitPolicy<'_> {
    fn drop(&mut self) {
        if thread::panicking() {
            self.failed.close();
        }
    }
}

/// Returns a message of at least `pad` bytes. Each byte depends on the publisher, the message
/// number and the byte's offset.
fn message(publisher: u8, number: u32, pad: usize) -> Vec<u8> {
    let length = 5 + (number as usize * 37 + usize::from(publisher) * 101) % 3000 + pad;
    let first = publisher.wrapping_add(number as u8);
    let pattern: [u8; 256] = std::array::from_fn(|at| first.wrapping_add(at as u8));
    let mut bytes = pattern.repeat(length.div_ceil(pattern.len()));
    bytes.truncate(length);
    bytes[0] = publisher;
    bytes[1..5].copy_from_slice(&number.to_le_bytes());
    bytes
}

/// Returns the number of messages, and the bytes added to each one's length. Miri gets a few large
/// messages, so that they still cross term ends.
fn counts() -> (u32, usize) {
    if cfg!(miri) { (12, 2_600) } else { (6_000, 0) }
}

/// Every message arrives once, complete and in its publisher's order, over many rotations (spec 02,
/// check 12).
#[test]
fn concurrent_publishers_and_a_reader_over_many_terms() {
    const PUBLISHERS: u8 = 3;
    let (count, pad) = counts();
    let mut log = log(Kind::Concurrent);
    let limit = counter(WINDOW);
    let position = counter(0);
    let finished = Latch::new();
    let failed = Latch::new();
    let mut conductor = Conductor {
        cleaner: log.take_cleaner(0).unwrap(),
        limit: limit.clone(),
        readers: vec![position.clone()],
        unblocker: log.unblocker().ok(),
    };
    let appender = log.concurrent_appender().unwrap();
    let mut reader = log.reader(position, Latch::new());
    thread::scope(|scope| {
        for publisher in 0..PUBLISHERS {
            let (appender, limit, failed) = (&appender, &limit, &failed);
            scope.spawn(move || {
                let mut timeout = WaitPolicy::new(failed);
                for number in 0..count {
                    let message = message(publisher, number, pad);
                    // Alternate between claims and offers for messages that fit in one frame.
                    if number % 2 == 0 && message.len() <= appender.max_payload_length() {
                        timeout.persistently(|| {
                            let mut claim =
                                appender.try_claim(message.len(), limit.load_acquire())?;
                            claim.payload().copy_from_slice(&message);
                            Ok(claim.commit())
                        });
                    } else {
                        timeout.persistently(|| appender.offer(&message, limit.load_acquire()));
                    }
                }
            });
        }
        scope.spawn(|| {
            while !finished.is_closed() && !failed.is_closed() {
                conductor.turn();
                thread::yield_now();
            }
        });
        let mut next = [0; PUBLISHERS as usize];
        let mut assembler = ImageAssembler::default();
        let mut timeout = WaitPolicy::new(&failed);
        while next.iter().sum::<u32>() < count * u32::from(PUBLISHERS) {
            let read = reader.poll(10, |fragment| {
                assembler.on_fragment(fragment, |found| {
                    let publisher = found.payload[0];
                    let number = &mut next[usize::from(publisher)];
                    let expected = message(publisher, *number, pad);
                    assert!(found.payload == expected, "{publisher}: {number}");
                    *number += 1;
                });
            });
            if read == 0 {
                timeout.wait("messages");
            }
        }
        finished.close();
    });
    assert!(reader.position() > TERM, "the terms were rotated");
}

/// Three readers consume an exclusive publication at their own pace, one of them by peeking at
/// blocks. The cleaner follows the slowest.
#[test]
fn an_exclusive_publisher_and_readers_of_three_kinds() {
    with_readers_of_three_kinds(|_| {});
}

#[test]
#[cfg_attr(miri, ignore = "so few messages never come round to used room")]
fn an_exclusive_publisher_that_cleans_for_itself() {
    with_readers_of_three_kinds(Cleaner::offer_to_publisher);
}

fn with_readers_of_three_kinds(prepare: fn(&mut Cleaner)) {
    let (count, pad) = counts();
    let mut log = log(Kind::Exclusive);
    let limit = counter(WINDOW);
    let positions = [counter(0), counter(0), counter(0)];
    let finished = Latch::new();
    let failed = Latch::new();
    let mut conductor = Conductor {
        cleaner: log.take_cleaner(0).unwrap(),
        limit: limit.clone(),
        readers: positions.to_vec(),
        unblocker: None,
    };
    prepare(&mut conductor.cleaner);
    let mut appender = log.take_appender().unwrap();
    let [mut polling, mut blocks, mut peeking] =
        positions.map(|position| log.reader(position, Latch::new()));
    let end = thread::scope(|scope| {
        let (limit, failed) = (&limit, &failed);
        let publisher = scope.spawn(move || {
            let mut end = 0;
            let mut timeout = WaitPolicy::new(failed);
            for number in 0..count {
                let message = message(1, number, pad);
                end = timeout.persistently(|| appender.offer(&message, limit.load_acquire()));
            }
            timeout.persistently(|| appender.offer(b"end", limit.load_acquire()));
            end
        });
        let conducting = scope.spawn(|| {
            while !finished.is_closed() && !failed.is_closed() {
                conductor.turn();
                thread::yield_now();
            }
        });
        let by_fragment = scope.spawn(move || {
            let mut read = Vec::new();
            let mut is_over = false;
            let mut timeout = WaitPolicy::new(failed);
            while !is_over {
                polling.poll(7, |fragment| {
                    is_over = fragment.payload == b"end";
                    read.extend_from_slice(fragment.payload);
                });
                timeout.wait("the end");
            }
            read
        });
        let by_block = scope.spawn(move || {
            let mut read = Vec::new();
            let mut is_over = false;
            let mut timeout = WaitPolicy::new(failed);
            while !is_over {
                blocks.block_poll(4096, |block| {
                    if !block.is_padding() {
                        is_over = read_frames(block.bytes(), &mut read);
                    }
                });
                timeout.wait("the end");
            }
            read
        });
        let by_peek = scope.spawn(move || {
            let mut read = Vec::new();
            let mut is_over = false;
            let mut timeout = WaitPolicy::new(failed);
            let mut at = 0;
            while !is_over {
                // Read two blocks ahead, then advance the reader's position past both.
                for _ in 0..2 {
                    if let Some(block) = peeking.block(at, 4096) {
                        at = block.next_position();
                        if !block.is_padding() {
                            is_over = read_frames(block.bytes(), &mut read);
                        }
                    }
                }
                peeking.commit(at);
                timeout.wait("the end");
            }
            read
        });
        let read = [by_fragment, by_block, by_peek].map(|reader| reader.join().unwrap());
        assert!(read[0] == read[1] && read[0] == read[2]);
        finished.close();
        conducting.join().unwrap();
        publisher.join().unwrap()
    });
    assert!(end > TERM / 2);
}

/// Appends the payloads of a block to `read`, and returns whether the last one is the end marker.
fn read_frames(bytes: &[u8], read: &mut Vec<u8>) -> bool {
    let mut at = 0;
    let mut is_over = false;
    while at < bytes.len() {
        let length = i32::from_le_bytes(bytes[at..at + 4].try_into().unwrap()) as usize;
        let payload = &bytes[at + 32..at + length];
        read.extend_from_slice(payload);
        is_over = payload == b"end";
        at += length.next_multiple_of(32);
    }
    is_over
}

/// Runs an image's receiver, conductor and subscriber concurrently, so that gap scans race with
/// out-of-order inserts.
#[test]
fn an_image_is_rebuilt_while_it_is_scanned_and_read() {
    let (count, pad) = counts();
    let count = count / 4;
    // Make each message span several datagrams, so that they can be reordered.
    let pad = pad + 2000;
    let mut image = log(Kind::Image);
    let mut inserter = image.take_inserter().unwrap();
    let mut cleaner = image.take_cleaner(0).unwrap();
    let gaps = image.gap_scanner();
    let position = counter(0);
    let window_begin = counter(0);
    let high = counter(0);
    let scans = counter(0);
    let finished = Latch::new();
    let failed = Latch::new();
    let mut reader = image.reader(position.clone(), Latch::new());
    thread::scope(|scope| {
        let (window_begin, high, scans) = (&window_begin, &high, &scans);
        let (finished, failed) = (&finished, &failed);
        // The receiver takes frames from a local source log and inserts each pair in swapped order.
        scope.spawn(move || {
            let mut source = log(Kind::Exclusive);
            let mut appender = source.take_appender().unwrap();
            let mut source_cleaner = source.take_cleaner(0).unwrap();
            let scanner = source.scanner();
            let mut at = 0;
            let mut timeout = WaitPolicy::new(failed);
            for number in 0..count {
                let message = message(1, number, pad);
                while appender.offer(&message, i64::MAX).is_err() {}
                let mut held: Option<(i64, Vec<u8>)> = None;
                while let Available::Bytes { length, padding } = scanner.scan(at, MTU) {
                    let packet = frame_bytes(&source, at, length as usize);
                    while at + TERM / 4 > window_begin.load_acquire() + WINDOW {
                        timeout.wait("the window");
                    }
                    if let Some((position, earlier)) = held.take() {
                        assert_eq!(inserter.insert(at, &packet), Inserted::Copied);
                        high.propose_max_release(at + i64::from(length + padding));
                        // Let two full scans see the gap before closing it. The loads are Relaxed
                        // so that they add no synchronisation.
                        let before = scans.load_relaxed();
                        while scans.load_relaxed() < before + 2 {
                            timeout.wait("a scan");
                        }
                        assert_eq!(inserter.insert(position, &earlier), Inserted::Copied);
                    } else {
                        held = Some((at, packet));
                    }
                    at += i64::from(length + padding);
                }
                if let Some((position, packet)) = held {
                    assert_eq!(inserter.insert(position, &packet), Inserted::Copied);
                }
                high.propose_max_release(at);
                source_cleaner.clean(at);
            }
        });
        // The conductor scans for gaps, cleans one term behind the subscriber, then advances the
        // window.
        scope.spawn(move || {
            let mut rebuilt = 0;
            let _timeout = WaitPolicy::new(failed);
            while !finished.is_closed() && !failed.is_closed() {
                let found = gaps.scan(rebuilt, high.load_acquire());
                assert!(found.position >= rebuilt);
                rebuilt = found.position;
                scans.store_relaxed(scans.load_relaxed() + 1);
                let consumed = position.load_acquire();
                while cleaner.clean(consumed - TERM) > 0 {}
                window_begin.propose_max_release(consumed);
                thread::yield_now();
            }
        });
        let mut assembler = ImageAssembler::default();
        let mut timeout = WaitPolicy::new(failed);
        let mut number = 0;
        while number < count {
            let read = reader.poll(10, |fragment| {
                assembler.on_fragment(fragment, |found| {
                    let expected = message(1, number, pad);
                    assert!(found.payload == expected, "{number}");
                    number += 1;
                });
            });
            if read == 0 {
                timeout.wait("messages");
            }
        }
        finished.close();
    });
}

/// Handles keep the memory alive after the `LogBuffer` and its region are dropped.
#[test]
fn handles_outlive_the_log_buffer() {
    let mut log = log(Kind::Exclusive);
    let mut appender = log.take_appender().unwrap();
    let mut reader = log.reader(counter(0), Latch::new());
    let region: Region = log.region().clone();
    drop(log);
    drop(region);
    appender.offer(b"still here", 1).unwrap();
    assert_eq!(reader.poll(1, |f| assert_eq!(f.payload, b"still here")), 1);
}
