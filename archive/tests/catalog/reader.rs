//! Tests of the in-place reader on synthetic segment files.

use std::{fs, io::ErrorKind, path::PathBuf};

use taranis_archive::{
    catalog::{Catalog, Recording, Stop},
    checksum::Checksum,
    client::{ReadError, RecordingReader},
};
use taranis_runtime::testing::FreshDir;
use taranis_transport::log::Action;

use super::{
    repair::{SEGMENT, frame},
    stream::{TERM, new_recording},
};

const START: i64 = 4096;
/// The session id in the descriptor, which `frame` also writes.
const SESSION: i32 = 7;

/// What the frames of a part of a recording have in their session id field.
#[derive(Clone, Copy)]
enum Mark {
    Session(i32),
    Sum(Checksum),
}

/// A stopped recording with its segment files.
struct Recorded {
    root: FreshDir,
    recording: Recording,
    /// The position at which each message starts, and its payload.
    messages: Vec<(i64, Vec<u8>)>,
    stop: i64,
}

impl Recorded {
    /// Records 100 messages for each mark. Messages have up to three fragments, and terms end with
    /// padding.
    fn new(marks: &[Mark]) -> Self {
        let (mut bytes, mut messages) = (vec![0; START as usize], Vec::new());
        for number in 0..100 * marks.len() {
            let message = vec![number as u8 | 1; 1 + number * 397 % 4_000];
            let parts: Vec<_> = message.chunks(1376).collect();
            let left = TERM as usize - bytes.len() % TERM as usize;
            if left < parts.len() * 1408 {
                let mut padding = frame(bytes.len() as i64, &vec![0; left - 32]);
                padding[6] = 0;
                bytes.extend(padding);
            }
            messages.push((bytes.len() as i64, message.clone()));
            for (index, part) in parts.iter().enumerate() {
                let mut frame = frame(bytes.len() as i64, part);
                frame[5] = u8::from(index == 0) << 7 | u8::from(index + 1 == parts.len()) << 6;
                let mark = match marks[number / 100] {
                    Mark::Session(id) => id,
                    Mark::Sum(checksum) => checksum.of(&frame[32..]),
                };
                frame[12..16].copy_from_slice(&mark.to_le_bytes());
                frame[24..32].copy_from_slice(&(number as i64).to_le_bytes());
                bytes.extend(frame);
            }
        }
        let stop = bytes.len() as i64;
        bytes.resize(bytes.len().next_multiple_of(SEGMENT), 0);
        let root = FreshDir::on_disk("reader");
        for (index, segment) in bytes.chunks(SEGMENT).enumerate() {
            fs::write(root.join(format!("0-{}.rec", index * SEGMENT)), segment).unwrap();
        }
        let mut catalog = Catalog::new(4096, None);
        let new = new_recording(START, SEGMENT as i32, SESSION);
        let _ = catalog.added(new).unwrap();
        let mut recording = catalog.get(0).unwrap().clone();
        recording.stop = Some(Stop {
            position: stop,
            timestamp_ms: 0,
        });
        Self {
            root,
            recording,
            messages,
            stop,
        }
    }

    fn plain() -> Self {
        Self::new(&[Mark::Session(SESSION); 2])
    }

    fn open(&self, position: i64) -> Result<RecordingReader, ReadError> {
        RecordingReader::open(self.root.path(), self.recording.descriptor(), position)
    }

    fn path(&self, position: i64) -> PathBuf {
        let base = self.recording.segment_base(position);
        self.root.join(format!("0-{base}.rec"))
    }

    fn flip(&self, position: i64) {
        let mut bytes = fs::read(self.path(position)).unwrap();
        bytes[position as usize % SEGMENT] ^= 0x40;
        fs::write(self.path(position), bytes).unwrap();
    }

    fn truncate(&self, position: i64) {
        let file = fs::OpenOptions::new().write(true).open(self.path(position));
        let length = position as u64 % SEGMENT as u64;
        file.unwrap().set_len(length).unwrap();
    }

    /// Reads to the limit, and checks each message. Returns the number of the first message that
    /// was not delivered, and the error.
    fn read(&self, reader: &mut RecordingReader, mut next: usize) -> (usize, Option<ReadError>) {
        while !reader.is_at_limit() {
            let polled = reader.poll(7, |message| {
                assert!(message.payload == self.messages[next].1, "message {next}");
                let header = message.header;
                assert_eq!(header.reserved_value, next as i64);
                assert_eq!((header.session_id, header.stream_id), (SESSION, 1001));
                next += 1;
            });
            match polled {
                Ok(fragments) => assert!(fragments <= 7),
                Err(error) => return (next, Some(error)),
            }
        }
        (next, None)
    }

    /// Reads from the start until an error, and returns the number of good messages and its text.
    fn failure(&self) -> (usize, String) {
        let (count, error) = self.read(&mut self.open(START).unwrap(), 0);
        (count, error.unwrap().to_string())
    }
}

#[test]
fn messages_are_reassembled_across_padding_and_segments_from_any_message() {
    let recorded = Recorded::plain();
    assert!(recorded.stop > 2 * SEGMENT as i64);
    for first in [0, 1, 77, 199] {
        let mut reader = recorded.open(recorded.messages[first].0).unwrap();
        assert!(matches!(recorded.read(&mut reader, first), (200, None)));
        assert_eq!(reader.position(), recorded.stop);
        assert_eq!(reader.poll(1, |_| unreachable!()).unwrap(), 0);
    }
}

#[test]
fn a_handler_controls_the_poll_as_on_an_image() {
    let recorded = Recorded::plain();
    let (begin, message) = &recorded.messages[9];
    let mut reader = recorded.open(*begin).unwrap();
    let mut fragments = Vec::new();
    let polled = reader.poll_fragments(3, |one| fragments.push(one.payload.to_vec()));
    assert_eq!((polled.unwrap(), &fragments.concat()), (3, message));

    let mut reader = recorded.open(*begin).unwrap();
    for (action, count) in [(Action::Abort, 2), (Action::Abort, 0), (Action::Break, 1)] {
        let polled = reader.controlled_poll(10, |one| {
            assert!(one.payload == *message);
            action
        });
        assert_eq!(polled.unwrap(), count);
    }
    assert_eq!(reader.position(), recorded.messages[10].0);
    let bound = recorded.messages[12].0;
    let polled = reader.bounded_controlled_poll(bound, 100, |_| Action::Commit);
    assert!(polled.unwrap() >= 2 && reader.position() == bound);
}

#[test]
fn an_active_recording_is_read_up_to_the_limit_that_it_is_given() {
    let mut recorded = Recorded::plain();
    recorded.recording.stop = None;
    let mut reader = recorded.open(START).unwrap();
    assert!(!reader.is_at_limit());
    let refused = reader.poll(1, |_| {}).unwrap_err().to_string();
    assert!(refused.contains("is active"), "{refused}");
    reader.advance_limit(recorded.messages[50].0).unwrap();
    assert!(matches!(recorded.read(&mut reader, 0), (50, None)));
    reader.advance_limit(recorded.stop + 1).unwrap_err();
    reader.advance_limit(recorded.stop + 32).unwrap();
    let beyond = recorded.read(&mut reader, 50);
    assert!(matches!(beyond, (200, Some(ReadError::Damaged { .. }))));
}

#[test]
fn wrong_positions_and_descriptors_are_errors() {
    let recorded = Recorded::plain();
    for position in [-1, 0, START + 1, recorded.stop + 32, i64::MAX] {
        let text = recorded.open(position).unwrap_err().to_string();
        let allowed = format!("from {START} to {}", recorded.stop);
        assert!(text.ends_with(&allowed), "{text}");
    }
    let mut inside = recorded.open(recorded.messages[9].0 + 64).unwrap();
    let text = inside.poll(1, |_| unreachable!()).unwrap_err().to_string();
    assert!(text.contains("no frame starts here"), "{text}");
    let mut descriptor = recorded.recording.descriptor();
    descriptor.segment_file_length = 0;
    let refused = RecordingReader::open("none", descriptor, START).unwrap_err();
    assert!(matches!(refused, ReadError::Descriptor(_)), "{refused}");
}

#[test]
fn damage_in_a_header_is_an_error_at_that_frame() {
    // The length's highest byte, the term offset, the stream id and the term id.
    for field in [3, 8, 16, 20] {
        let recorded = Recorded::plain();
        let position = recorded.messages[80].0;
        recorded.flip(position + field);
        let (count, text) = recorded.failure();
        assert_eq!(count, 80);
        assert!(text.contains(&format!("position {position}: no")), "{text}");
    }
}

#[test]
fn a_purged_segment_is_not_found() {
    let recorded = Recorded::plain();
    fs::remove_file(recorded.path(SEGMENT as i64)).unwrap();
    let mut reader = recorded.open(START).unwrap();
    let (_, Some(ReadError::Open { cause, .. })) = recorded.read(&mut reader, 0) else {
        panic!("no failure to open")
    };
    assert_eq!(cause.kind(), ErrorKind::NotFound);
    assert_eq!(reader.position(), SEGMENT as i64);
}

#[test]
fn a_segment_that_is_truncated_before_or_during_a_read_is_an_error() {
    for length in [0, 5_000, 70_001] {
        let recorded = Recorded::plain();
        recorded.truncate(length);
        assert!(recorded.failure().1.contains("has been truncated"));
    }

    let recorded = Recorded::plain();
    let mut reader = recorded.open(START).unwrap();
    assert_eq!(reader.poll(1, |_| {}).unwrap(), 1);
    recorded.truncate(TERM);
    let text = recorded.read(&mut reader, 1).1.unwrap().to_string();
    assert!(text.contains("has been truncated"), "{text}");
    assert_eq!(reader.position(), TERM);

    let mut reader = recorded.open(START).unwrap();
    let polled = reader.poll_fragments(1, |message| {
        recorded.truncate(0);
        assert_eq!(std::hint::black_box(message.payload)[0], 0);
    });
    assert!(polled.is_err() && reader.position() == START);
}

#[test]
fn a_message_does_not_change_if_its_segment_is_truncated_while_its_handler_runs() {
    let recorded = Recorded::plain();
    let mut reader = recorded.open(START).unwrap();
    let polled = reader.poll(1, |message| {
        recorded.truncate(0);
        assert_eq!(std::hint::black_box(message.payload), [1]);
    });
    assert_eq!(polled.unwrap(), 1);
    assert!(reader.poll(1, |_| panic!("the file is empty")).is_err());
}

#[test]
fn checksums_are_detected_and_verified_in_each_part_of_a_recording() {
    let marks = [
        Mark::Sum(Checksum::Crc32),
        Mark::Session(-3),
        Mark::Sum(Checksum::Crc32c),
        Mark::Session(SESSION),
        Mark::Sum(Checksum::Crc32c),
    ];
    let recorded = Recorded::new(&marks);
    let whole = recorded.read(&mut recorded.open(START).unwrap(), 0);
    assert!(matches!(whole, (500, None)), "{whole:?}");
    for number in [0, 50, 200, 299, 499] {
        let payload = recorded.messages[number].0 + 32;
        recorded.flip(payload);
        let (count, text) = recorded.failure();
        assert!(count == number && text.contains("CRC checksum"), "{text}");
        recorded.flip(payload);
    }
}

#[test]
fn a_checksum_can_be_required_or_ignored() {
    let recorded = Recorded::new(&[Mark::Sum(Checksum::Crc32), Mark::Session(SESSION)]);
    let with = |checksum| recorded.open(START).unwrap().with_checksum(checksum);
    assert_eq!(recorded.read(&mut with(Some(Checksum::Crc32)), 0).0, 100);
    assert_eq!(recorded.read(&mut with(Some(Checksum::Crc32c)), 0).0, 0);
    recorded.flip(START + 12);
    assert_eq!(recorded.read(&mut with(None), 0).0, 200);
}

#[test]
fn a_mismatch_names_the_remedy_only_if_the_checksum_was_inferred() {
    let recorded = Recorded::new(&[Mark::Session(-3), Mark::Sum(Checksum::Crc32)]);
    // The last message without a checksum has three fragments.
    let open = || recorded.open(recorded.messages[99].0 + 2 * 1408).unwrap();
    let poll = |mut reader: RecordingReader| reader.poll_fragments(2, |_| {});
    let inferred = poll(open()).unwrap_err().to_string();
    assert!(inferred.contains("with_checksum(None)"), "{inferred}");
    let required = poll(open().with_checksum(Some(Checksum::Crc32)));
    assert!(!required.unwrap_err().to_string().contains("with_checksum"));
    assert_eq!(poll(open().with_checksum(None)).unwrap(), 2);
}
