//! Tests of recovery on a real file system. Recovery must distinguish sparse copies from lost
//! writes, and save the bytes that it cuts off.

use std::{ops::Range, path::PathBuf};

use taranis_archive::{
    catalog::{
        Catalog, CatalogError, Stop,
        repair::{Rules, TornTail, repair},
    },
    checksum::Checksum,
    recorder::Evidence,
};
use taranis_runtime::{
    io::{Disk, OsDisk},
    testing::{dir::FreshDir, skip::left_out},
};

use super::{
    repair::{SEGMENT, frame, frames},
    stream::new_recording,
};

const PAGE: usize = 4096;
/// The position of the long message in [`with_zeros`].
const ZEROS_AT: i64 = 8192;
/// The position after the long message of zeros.
const ZEROS_END: i64 = ZEROS_AT + 10_240;

/// How a segment file stores its pages of zeros.
#[derive(Clone, Copy)]
enum Zeros {
    /// The pages are holes, as `cp --sparse=always` leaves them.
    Holes,
    /// The pages are allocated but unwritten, as a power cut leaves them.
    Unwritten,
    /// The pages were written back before their data arrived, as in a mapped recording.
    WrittenAhead,
}

/// An archive directory with one recording, whose id is 0.
struct Directory {
    root: FreshDir,
    catalog: Catalog,
}

impl Directory {
    /// Writes `stream` to the segment files of a new directory. Returns `None` if the file system
    /// does not report unwritten extents.
    fn new(stream: &[u8], zeros: Zeros) -> Option<Self> {
        let mut catalog = Catalog::new(4096, None);
        let _ = catalog.added(new_recording(0, SEGMENT as i32, 7)).unwrap();
        let root = FreshDir::on_disk("sparse");
        for (index, segment) in stream.chunks(SEGMENT).enumerate() {
            let path = root.join(format!("0-{}.rec", index * SEGMENT));
            match zeros {
                Zeros::Holes => std::fs::OpenOptions::new()
                    .write(true)
                    .create_new(true)
                    .open(&path)
                    .and_then(|file| file.set_len(SEGMENT as u64))
                    .unwrap(),
                Zeros::Unwritten => OsDisk.create(&path, &[], SEGMENT as u64).unwrap(),
                Zeros::WrittenAhead => OsDisk.create(&path, &vec![0; SEGMENT], 0).unwrap(),
            }
            for (at, page) in (0..).step_by(PAGE).zip(segment.chunks(PAGE)) {
                if page.iter().any(|byte| *byte != 0) {
                    OsDisk.write_at(&path, at, page).unwrap();
                }
            }
            if let Err(error) = OsDisk.next_unwritten(&path, 0) {
                left_out(&format!("the file system reports no extents: {error}"));
                return None;
            }
        }
        Some(Self { root, catalog })
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }

    fn stop(&mut self, recording_id: i64, position: usize, timestamp_ms: i64) {
        let stop = Stop {
            position: position as i64,
            timestamp_ms,
        };
        let _ = self.catalog.stopped(recording_id, stop).unwrap();
    }

    /// Recovers as the first start after a boot does, and returns the stop position.
    fn recover(
        &mut self,
        torn_tail: TornTail,
        checksum: Option<Checksum>,
    ) -> Result<i64, CatalogError> {
        std::fs::write(self.path("archive.catalog"), self.catalog.image()).unwrap();
        let rules = Rules {
            torn_tail,
            checksum,
            now_ms: NOW_MS,
        };
        let (root, evidence) = (self.root.path(), Evidence::default());
        repair(&mut OsDisk, root, &mut self.catalog, &evidence, rules)?;
        Ok(self.catalog.get(0).unwrap().stop.unwrap().position)
    }

    /// Asserts that a file holds these bytes, followed by nothing but zeros.
    fn assert_holds(&self, name: &str, bytes: &[u8]) {
        let mut found = std::fs::read(self.path(name)).unwrap();
        let mut expected = bytes.to_vec();
        found.resize(SEGMENT, 0);
        expected.resize(SEGMENT, 0);
        assert!(found == expected, "{name} holds other bytes");
    }
}

/// A time that is later than the start of every recording of these tests.
const NOW_MS: i64 = 4_000_000_000_000;

/// Returns frames up to `end`, among which is a message that covers a page of zeros.
fn with_zeros(end: i64, checksum: Option<Checksum>) -> Vec<u8> {
    let mut zeros = frame(ZEROS_AT, &[0; 10_208]);
    if let Some(checksum) = checksum {
        let value = checksum.of(&zeros[32..]);
        zeros[12..16].copy_from_slice(&value.to_le_bytes());
    }
    [frames(0, ZEROS_AT), zeros, frames(ZEROS_END, end)].concat()
}

/// Returns frames up to `end`, of which the `lost` bytes never reached the disk.
fn with_loss(end: i64, lost: Range<usize>) -> Vec<u8> {
    let mut stream = frames(0, end);
    stream[lost].fill(0);
    stream
}

#[test]
fn a_sparse_copy_keeps_every_frame() {
    let segment = SEGMENT as i64;
    for (end, is_stopped) in [
        (ZEROS_END, true),
        (segment / 2, true),
        (segment / 2, false),
        (segment + 8192, true),
        (segment + 8192, false),
    ] {
        let stream = with_zeros(end, None);
        let Some(mut copy) = Directory::new(&stream, Zeros::Holes) else {
            return;
        };
        if is_stopped {
            copy.stop(0, stream.len(), NOW_MS);
        }
        let stop = copy.recover(TornTail::Refuse, None).unwrap();
        assert_eq!(stop, end, "stopped: {is_stopped}");
    }
}

#[test]
fn a_hole_in_the_last_frame_of_an_interrupted_recording_is_judged_by_aerons_rule() {
    let Some(mut copy) = Directory::new(&with_zeros(ZEROS_END, None), Zeros::Holes) else {
        return;
    };
    let refused = copy.recover(TornTail::Refuse, None);
    assert!(matches!(refused, Err(CatalogError::Torn { .. })));
    assert_eq!(copy.recover(TornTail::Cut, None).unwrap(), ZEROS_AT);
    copy.assert_holds("cut-0-8192.dat", &frame(ZEROS_AT, &[0; 10_208]));
}

#[test]
fn a_correct_checksum_keeps_a_last_frame_even_if_no_checksum_is_configured() {
    let stream = with_zeros(ZEROS_END, Some(Checksum::Crc32));
    let Some(mut copy) = Directory::new(&stream, Zeros::Holes) else {
        return;
    };
    assert_eq!(copy.recover(TornTail::Cut, None).unwrap(), ZEROS_END);
}

/// Preparing an extension zeroes the file from the stop position on, which allocates blocks.
/// Recovery must not then mistake a sparse copy's earlier holes for lost writes.
#[test]
fn a_sparse_copy_keeps_every_frame_after_it_was_prepared_for_an_extension() {
    let stream = with_zeros(ZEROS_END, None);
    let Some(mut copy) = Directory::new(&stream, Zeros::Holes) else {
        return;
    };
    let (path, end) = (copy.path("0-0.rec"), stream.len() as u64);
    OsDisk.zero_from(&path, end).unwrap();
    let unwritten = OsDisk.next_unwritten(&path, 0).unwrap().unwrap();
    assert!(unwritten.start >= end, "{unwritten:?}");
    copy.stop(0, stream.len(), NOW_MS);
    assert_eq!(copy.recover(TornTail::Refuse, None).unwrap(), ZEROS_END);
}

#[test]
fn an_unwritten_extent_cuts_a_frame_unless_its_checksum_is_correct() {
    let crc = Some(Checksum::Crc32c);
    for (recorded_with, configured, expected) in [
        (None, None, ZEROS_AT),
        (None, crc, ZEROS_AT),
        (crc, crc, 32_768),
        (crc, None, 32_768),
    ] {
        for is_stopped in [false, true] {
            let stream = with_zeros(32_768, recorded_with);
            let Some(mut directory) = Directory::new(&stream, Zeros::Unwritten) else {
                return;
            };
            if is_stopped {
                directory.stop(0, stream.len(), NOW_MS);
            }
            let stop = directory.recover(TornTail::Refuse, configured).unwrap();
            assert_eq!(stop, expected, "{recorded_with:?}, {configured:?}");
        }
    }
}

#[test]
fn a_recording_that_stopped_long_before_the_power_cut_is_never_cut() {
    let stream = with_loss(32_768, 8192..12_288);
    let Some(mut directory) = Directory::new(&stream, Zeros::Unwritten) else {
        return;
    };
    directory.stop(0, stream.len(), NOW_MS - 61_000);
    let later = new_recording(0, SEGMENT as i32, 8);
    let _ = directory.catalog.added(later).unwrap();
    directory.stop(1, 0, NOW_MS);
    assert_eq!(directory.recover(TornTail::Cut, None).unwrap(), 32_768);
}

#[test]
fn what_recovery_cuts_off_is_kept_in_files_of_its_own() {
    for (end, is_stopped) in [
        (32_768, false),
        (SEGMENT + 8192, false),
        (SEGMENT + 8192, true),
    ] {
        let stream = with_loss(end as i64, 8192..12_288);
        let Some(mut directory) = Directory::new(&stream, Zeros::Unwritten) else {
            return;
        };
        if is_stopped {
            directory.stop(0, end, NOW_MS);
        }
        std::fs::write(directory.path("cut-0-8192.dat"), b"earlier").unwrap();
        assert_eq!(directory.recover(TornTail::Refuse, None).unwrap(), 8192);

        // The next start deletes a purged recording's segment files, but must keep the `cut-`
        // files.
        let _ = directory.catalog.purged(0).unwrap();
        let rules = Rules {
            torn_tail: TornTail::Refuse,
            checksum: None,
            now_ms: NOW_MS,
        };
        let (root, evidence) = (directory.root.path(), Evidence::default());
        repair(&mut OsDisk, root, &mut directory.catalog, &evidence, rules).unwrap();
        assert!(!directory.path("0-0.rec").exists());

        directory.assert_holds("cut-0-8192.dat", b"earlier");
        directory.assert_holds("cut-0-8192.1.dat", &stream[8192..end.min(SEGMENT)]);
        if end > SEGMENT {
            directory.assert_holds(&format!("cut-0-{SEGMENT}.dat"), &stream[SEGMENT..]);
        }
    }
}

/// The file system reports the lost page as written, so only the note shows that it may be lost.
#[test]
fn a_mapped_recording_ends_before_a_frame_whose_page_holds_the_zeros_written_ahead() {
    const TORN_AT: usize = 3 * 1024;
    const END: usize = TORN_AT + 1408;
    let whole = [frames(0, TORN_AT as i64), frame(TORN_AT as i64, &[5; 1376])].concat();
    let stop_of = |stream: &[u8], is_stopped: bool, has_note: bool| {
        let mut directory = Directory::new(stream, Zeros::WrittenAhead)?;
        if has_note {
            std::fs::write(directory.path("mapped-recording.note"), []).unwrap();
        }
        if is_stopped {
            directory.stop(0, END, NOW_MS);
        }
        if has_note && stream.len() < END {
            let refused = directory.recover(TornTail::Refuse, None).unwrap_err();
            assert!(matches!(refused, CatalogError::Torn { begin, .. } if begin == TORN_AT as u64));
            return Some(directory.recover(TornTail::Cut, None).unwrap() as usize);
        }
        Some(directory.recover(TornTail::Refuse, None).unwrap() as usize)
    };
    for is_stopped in [false, true] {
        let Some(stop) = stop_of(&whole[..PAGE], is_stopped, true) else {
            return;
        };
        assert_eq!(stop, TORN_AT);
        assert_eq!(stop_of(&whole, is_stopped, true), Some(END));
        assert_eq!(stop_of(&whole[..PAGE], is_stopped, false), Some(END));
    }
}

#[test]
fn a_mapped_frame_that_fills_its_segment_is_doubtful_unless_a_frame_follows() {
    const TORN_AT: usize = SEGMENT - 2 * PAGE;
    let last = frame(TORN_AT as i64, &[5; 2 * PAGE - 32]);
    let mut first = [frames(0, TORN_AT as i64), last].concat();
    first[SEGMENT - PAGE..].fill(0);
    let following = frame(SEGMENT as i64, &[3; 992]);
    for (next, end, expected) in [
        (Vec::new(), SEGMENT, TORN_AT),
        (vec![0; PAGE], SEGMENT, TORN_AT),
        (following, SEGMENT + 1024, SEGMENT + 1024),
    ] {
        let stream = [first.clone(), next].concat();
        for is_stopped in [false, true] {
            let Some(mut directory) = Directory::new(&stream, Zeros::WrittenAhead) else {
                return;
            };
            std::fs::write(directory.path("mapped-recording.note"), []).unwrap();
            if is_stopped {
                directory.stop(0, end, NOW_MS);
            }
            let stop = directory.recover(TornTail::Cut, None).unwrap();
            assert_eq!(stop, expected as i64);
        }
    }
}
