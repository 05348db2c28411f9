//! Tests of the recording writer in which the test decides when each write completes (07 §4.2).

use taranis_archive::{
    checksum::Checksum,
    context::{WriteMode, file_access},
    error::ErrorCode,
    recorder::{Piece, WriterSettings},
};
use taranis_runtime::{
    io::{Completion, Durability, FileAccess, IoFailure, Outcome},
    testing::{allocations, held::HeldOp},
};

use super::stream::{RecorderFixture, TERM, recording, settings};

const MODES: [WriteMode; 2] = [WriteMode::Buffered, WriteMode::Direct];

fn fixture(mode: WriteMode, start: i64) -> RecorderFixture {
    let mut fixture = RecorderFixture::new(settings(mode), &recording(start, 65_536, 7), 1408);
    fixture.turn();
    fixture
}

/// The recorded position advances when a write completes, never when it is submitted.
#[test]
fn the_recorded_position_does_not_advance_while_completions_are_withheld() {
    for mode in MODES {
        let mut fixture = fixture(mode, 0);
        for _ in 0..20 {
            fixture.stream.offer(&[1; 1000]);
            fixture.turn();
        }
        assert!(!fixture.pending.is_empty());
        assert_eq!(fixture.recorded(), 0);
        assert_eq!(fixture.stream.reader.position(), 0);
        fixture.complete(0);
        assert!(fixture.recorded() > 0, "{mode:?}");
        fixture.settle();
        fixture.check_recorded(&recording(0, 65_536, 7), 20 * 1056);
    }
}

/// The recorded position is the end of the contiguous written prefix, whatever the order of
/// completions.
#[test]
fn a_write_that_completes_early_waits_for_those_before_it() {
    for mode in MODES {
        let mut fixture = fixture(mode, 0);
        while fixture.pending.len() < 3 {
            // Publish more than a page, so that each duty cycle has whole pages to write.
            for _ in 0..5 {
                fixture.stream.offer(&[2; 1376]);
            }
            fixture.turn();
        }
        let last = fixture.pending.len() - 1;
        fixture.complete(last);
        assert_eq!(fixture.recorded(), 0, "{mode:?}");
        fixture.complete(0);
        let first = fixture.recorded();
        assert!(first < fixture.writer.next_position());
        fixture.complete_all();
        assert!(fixture.recorded() > first);
    }
}

/// The last partial page is written from a buffer that is zeroed beyond the position, with one
/// write per page at a time.
#[test]
fn direct_writes_are_whole_pages_zeroed_beyond_the_position() {
    let start = 5 * 1024;
    let mut fixture = fixture(WriteMode::Direct, start);
    fixture.stream.offer(&[3; 100]);
    fixture.turn();
    let [write] = &fixture.pending[..] else {
        panic!("one page, one write");
    };
    assert_eq!((write.at, write.span.len()), (4096, 4096));
    assert!(write.is_aligned(FileAccess::Direct));
    let mut page = [9; 4096];
    write.span.read(&mut page);
    assert!(
        page[..1024].iter().all(|byte| *byte == 0),
        "before the start"
    );
    assert_eq!(page[1024..1028], 132_i32.to_le_bytes());
    assert!(page[1024 + 160..].iter().all(|byte| *byte == 0), "beyond");

    fixture.stream.offer(&[4; 100]);
    fixture.turn();
    assert_eq!(fixture.pending.len(), 1, "the page's write is under way");
    fixture.complete(0);
    assert_eq!(fixture.recorded(), start + 160);
    fixture.turn();
    assert_eq!(fixture.pending[0].at, 4096);
    fixture.settle();
    fixture.check_recorded(&recording(start, 65_536, 7), start + 320);
}

/// The next segment file is created only when the previous one is full and completely written
/// (07 §4.2 step 5).
#[test]
fn the_next_segment_is_created_only_when_the_previous_one_is_completely_written() {
    for mode in MODES {
        let mut fixture = fixture(mode, 0);
        // A term holds 46 frames of 1,408 bytes. The 47th does not fit, so the term ends with
        // padding.
        for _ in 0..42 {
            fixture.stream.offer(&[5; 1376]);
            fixture.settle();
        }
        for _ in 0..6 {
            fixture.stream.offer(&[5; 1376]);
        }
        fixture.turn();
        assert_eq!(fixture.writer.next_position(), TERM);
        let files = |fixture: &RecorderFixture| {
            let listed = taranis_runtime::io::Disk::list(&fixture.disk, &fixture.directory);
            listed
                .unwrap()
                .into_iter()
                .map(|entry| entry.name)
                .collect::<Vec<_>>()
        };
        fixture.turn();
        assert_eq!(files(&fixture), ["0-0.rec"], "{mode:?}");
        fixture.complete_all();
        assert_eq!(fixture.recorded(), TERM);
        fixture.turn();
        assert_eq!(files(&fixture), ["0-0.rec", "0-65536.rec"], "{mode:?}");
        fixture.settle();
        fixture.check_recorded(&recording(0, 65_536, 7), fixture.recorded());
    }
}

/// Only the header of a padding frame is written, but the position advances over the whole frame
/// (07 §4.2).
#[test]
fn padding_is_a_header_and_zeros() {
    for mode in MODES {
        for lengths in [[64, 100], [5000, 0], [4064, 9000]] {
            let mut fixture = fixture(mode, 0);
            for length in lengths {
                fixture.stream.offer(&[6; 333]);
                fixture.stream.pad(length);
                fixture.stream.offer(&[7; 333]);
            }
            fixture.settle();
            let end = *fixture.expected_content.frame_ends.last().unwrap();
            assert_eq!(fixture.recorded(), end, "{mode:?} {lengths:?}");
            fixture.check_recorded(&recording(0, 65_536, 7), end);
        }
    }
}

/// With a record checksum, the session id field of each data frame holds the checksum (06 §3.2).
#[test]
fn a_checksum_replaces_the_session_id_only_in_the_file() {
    for mode in MODES {
        let settings = WriterSettings {
            checksum: Some(Checksum::Crc32c),
            ..settings(mode)
        };
        let mut fixture = RecorderFixture::new(settings, &recording(96, 65_536, 7), 1408);
        fixture.turn();
        for step in 0..30 {
            fixture.stream.offer(&vec![step; 50 * usize::from(step)]);
        }
        fixture.settle();
        let file =
            taranis_runtime::io::Disk::read(&fixture.disk, &fixture.directory.join("0-0.rec"));
        let file = file.unwrap();
        let mut at = 96;
        let mut frames = 0;
        while at < fixture.recorded() as usize {
            let length = i32::from_le_bytes(file[at..at + 4].try_into().unwrap()) as usize;
            let end = at + length.next_multiple_of(32);
            let checksum = Checksum::Crc32c.of(&file[at + 32..end]);
            assert_eq!(file[at + 12..at + 16], checksum.to_le_bytes(), "{mode:?}");
            let expected_content = &fixture.expected_content.bytes[at..end];
            assert_eq!(expected_content[12..16], 7_i32.to_le_bytes());
            assert_eq!(
                (&expected_content[..12], &expected_content[16..]),
                (&file[at..at + 12], &file[at + 16..end])
            );
            at = end;
            frames += 1;
        }
        // Two of the 30 messages exceed the MTU and need two frames each.
        assert_eq!(frames, 32);
    }
}

/// A short write resumes where it stopped, or in direct mode at the start of that page.
#[test]
fn a_short_write_is_resumed() {
    for (mode, moved, rest) in [
        (WriteMode::Buffered, 5000, 5000),
        (WriteMode::Direct, 5000, 4096),
    ] {
        let mut fixture = fixture(mode, 0);
        for _ in 0..6 {
            fixture.stream.offer(&[8; 1376]);
        }
        fixture.turn();
        let write = fixture.pending.remove(0);
        write.land(&mut fixture.disk, |_| true);
        let length = write.span.len();
        fixture.deliver_completion(write.ticket, Outcome::Moved(moved));
        assert_eq!(fixture.recorded(), 0);
        fixture.turn();
        let again = fixture.pending.iter().find(|it| it.at == rest).unwrap();
        assert_eq!(again.span.len() as u64, length as u64 - rest, "{mode:?}");
        fixture.settle();
        fixture.check_recorded(&recording(0, 65_536, 7), 6 * 1408);
    }
}

/// A copy of the file does not show which zeros were written, so a header must vouch for its frame.
#[test]
fn a_kill_leaves_no_header_of_a_torn_frame_in_a_synced_recording_without_checksums() {
    let settings = WriterSettings {
        durability: Durability::OnDisk,
        ..settings(WriteMode::Buffered)
    };
    let recording = recording(0, 65_536, 7);
    let mut fixture = RecorderFixture::new(settings, &recording, 1408);
    fixture.settle();
    for _ in 0..6 {
        fixture.stream.offer(&[8; 1376]);
    }
    let mut writes = Vec::new();
    while fixture.recorded() == 0 {
        fixture.turn();
        writes.extend(fixture.pending.iter().map(|it| (it.at, it.span.len())));
        fixture.complete_all();
    }
    assert_eq!(writes, [(32, 6 * 1408 - 32), (0, 6 * 1408)]);
    fixture.settle();
    fixture.check_recorded(&recording, 6 * 1408);
}

/// A full disk ends the recording at the last whole frame, with `STORAGE_SPACE` (07 §4.2).
#[test]
fn a_failed_write_ends_the_recording_at_what_is_recorded() {
    for mode in MODES {
        let mut fixture = fixture(mode, 0);
        while fixture.pending.len() < 3 {
            for _ in 0..5 {
                fixture.stream.offer(&[9; 1376]);
            }
            fixture.turn();
        }
        fixture.complete(0);
        let recorded = fixture.recorded();
        let failing = fixture.pending.remove(0);
        let full = Outcome::Failed(IoFailure { errno: 28 });
        fixture.deliver_completion(failing.ticket, full);
        assert!(!fixture.writer.is_settled(), "a write is still in flight");
        fixture.complete_all();
        assert!(fixture.writer.is_settled());
        let failed = fixture.writer.failed().unwrap();
        assert_eq!(failed.code(), ErrorCode::StorageSpace);
        assert_eq!(fixture.recorded(), recorded, "{mode:?}");
        assert_eq!(fixture.writer.limit(), None);
        fixture.turn();
        assert!(fixture.pending.is_empty(), "nothing is tried again");
        fixture.check_recorded(&recording(0, 65_536, 7), recorded);
    }
}

/// At most four writes are in flight.
#[test]
fn writes_are_bounded() {
    for mode in MODES {
        let mut fixture = fixture(mode, 0);
        for _ in 0..100 {
            fixture.stream.offer(&[1; 1376]);
            fixture.turn();
            assert!(fixture.pending.len() <= 4);
            assert!(
                fixture
                    .pending
                    .iter()
                    .all(|write| write.is_aligned(file_access(mode)))
            );
        }
    }
}

/// The data path does not allocate.
#[test]
fn taking_writing_and_completing_allocate_nothing() {
    for checksum in [None, Some(Checksum::Crc32c)] {
        for mode in MODES {
            let settings = WriterSettings {
                checksum,
                ..settings(mode)
            };
            let mut fixture = RecorderFixture::new(settings, &recording(0, 65_536, 7), 1408);
            // The first duty cycle creates the file, and the second fsyncs its directory entry.
            fixture.turn();
            fixture.turn();
            for _ in 0..20 {
                fixture.stream.offer(&[1; 1000]);
                let RecorderFixture {
                    writer,
                    stream,
                    queues,
                    ..
                } = &mut fixture;
                let taken = allocations(|| {
                    writer.begin_turn(false);
                    while let Some(limit) = writer.limit() {
                        let position = writer.next_position();
                        let Some(block) = stream.reader.block(position, limit) else {
                            break;
                        };
                        writer.take(&Piece::of(&block), &mut queues.files);
                    }
                    writer.work(&mut queues.files, &mut queues.blocking_ops);
                });
                assert_eq!(taken.here, 0, "{mode:?} {checksum:?}");
                for op in queues.take_file_ops() {
                    let HeldOp::Write { ticket, span, .. } = op else {
                        panic!("{op:?}");
                    };
                    let outcome = Outcome::Moved(span.len());
                    let completion = Completion { ticket, outcome };
                    let ended = allocations(|| {
                        assert!(writer.ended(completion, &mut queues.files).is_none());
                    });
                    assert_eq!(ended.here, 0, "{mode:?} {checksum:?}");
                }
                let recorded = writer.recorded().position();
                stream.commit(recorded);
            }
            assert!(fixture.recorded() > 0);
        }
    }
}
