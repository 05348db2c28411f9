//! Tests of recovery on synthetic files (07 §9). Most have no progress file, in which the recorder
//! saves its recorded position, so recovery scans the frames as Aeron does.

use std::{
    io,
    path::{Path, PathBuf},
};

use taranis_archive::{
    catalog::{
        Catalog, CatalogError, Stop,
        recover::run_tag,
        repair::{Repair, Rules, TornTail, repair},
    },
    checksum::Checksum,
    codecs::RecordingState,
    recorder::{Evidence, Progress, UNSYNCED_SEGMENTS, progress},
};
use taranis_runtime::{
    io::{Disk, Entry, MemoryDisk},
    mem::FileRegions,
    testing::dir::FreshDir,
};

use super::stream::{INITIAL_TERM_ID, TERM, new_recording};

const ROOT: &str = "/archive";
pub(super) const SEGMENT: usize = 2 * TERM as usize;

/// An archive directory with one interrupted recording.
struct Case {
    disk: MemoryDisk,
    catalog: Catalog,
}

impl Case {
    fn new(start: i64) -> Self {
        let mut catalog = Catalog::new(4096, None);
        let _ = catalog
            .added(new_recording(start, SEGMENT as i32, 7))
            .unwrap();
        let mut disk = MemoryDisk::default();
        disk.create_directory(Path::new(ROOT)).unwrap();
        disk.create(&path("archive.catalog"), &catalog.image(), 0)
            .unwrap();
        Self { disk, catalog }
    }

    fn segment(&mut self, base: i64, bytes: &[u8]) -> PathBuf {
        let path = path(&format!("0-{base}.rec"));
        self.disk.create(&path, bytes, SEGMENT as u64).unwrap();
        path
    }

    fn repair(&mut self, torn_tail: TornTail) -> Result<Repair, CatalogError> {
        self.repair_with(torn_tail, None)
    }

    fn repair_with(
        &mut self,
        torn_tail: TornTail,
        checksum: Option<Checksum>,
    ) -> Result<Repair, CatalogError> {
        let rules = Rules {
            torn_tail,
            checksum,
            now_ms: 55,
        };
        self.repair_by(&Evidence::default(), rules)
    }

    /// Runs recovery with a progress file which claims that everything before `recorded` was
    /// written.
    fn repair_recorded(&mut self, recorded: i64) -> Result<Repair, CatalogError> {
        let evidence = self.evidence(recorded);
        let rules = Rules {
            torn_tail: TornTail::Refuse,
            checksum: None,
            now_ms: 55,
        };
        self.repair_by(&evidence, rules)
    }

    fn evidence(&self, recorded: i64) -> Evidence {
        let (directory, boot) = (FreshDir::in_shm("evidence"), Some(1));
        let words = directory.join(progress::FILE_NAME);
        let mut progress = Progress::create(&FileRegions, &words, boot).unwrap();
        let tag = run_tag(self.catalog.get(0).unwrap());
        progress.claim(0, tag, recorded).unwrap();
        Evidence::read(&FileRegions, &words, boot).unwrap()
    }

    fn repair_by(&mut self, evidence: &Evidence, rules: Rules) -> Result<Repair, CatalogError> {
        let root = Path::new(ROOT);
        let done = repair(&mut self.disk, root, &mut self.catalog, evidence, rules)?;
        let stop = self.catalog.get(0).unwrap().stop.unwrap();
        assert_eq!((done[0].stop, 55), (stop.position, stop.timestamp_ms));
        let written = self.disk.read(&path("archive.catalog")).unwrap();
        assert!(written == self.catalog.image());
        Ok(done[0])
    }
}

fn path(name: &str) -> PathBuf {
    Path::new(ROOT).join(name)
}

/// Returns a data frame for the given stream position.
pub(super) fn frame(position: i64, payload: &[u8]) -> Vec<u8> {
    let mut frame = vec![0; 32];
    frame[..4].copy_from_slice(&(32 + payload.len() as i32).to_le_bytes());
    frame[5] = 0xC0;
    frame[6] = 1;
    frame[8..12].copy_from_slice(&((position % TERM) as i32).to_le_bytes());
    frame[12..16].copy_from_slice(&7_i32.to_le_bytes());
    frame[16..20].copy_from_slice(&1001_i32.to_le_bytes());
    let term_id = INITIAL_TERM_ID.wrapping_add((position / TERM) as i32);
    frame[20..24].copy_from_slice(&term_id.to_le_bytes());
    frame.extend(payload);
    frame.resize(frame.len().next_multiple_of(32), 0);
    frame
}

/// Returns frames of 1,024 bytes from the segment's `base` up to `position`.
pub(super) fn frames(base: i64, position: i64) -> Vec<u8> {
    let mut bytes = Vec::new();
    while base + (bytes.len() as i64) < position {
        bytes.extend(frame(base + bytes.len() as i64, &[3; 992]));
    }
    bytes
}

/// An interrupted recording stops after its last frame, or at its start position if it has no
/// frames (07 §9 steps 1, 2 and 5).
#[test]
fn an_interrupted_recording_stops_after_its_last_frame() {
    let mut none = Case::new(4096);
    assert_eq!(none.repair(TornTail::Refuse).unwrap().stop, 4096);

    let mut empty = Case::new(4096);
    empty.segment(0, &[]);
    assert_eq!(empty.repair(TornTail::Refuse).unwrap().stop, 4096);

    let mut first = Case::new(4096);
    first.segment(0, &[vec![0; 4096], frames(4096, 10_240)].concat());
    assert_eq!(first.repair(TornTail::Refuse).unwrap().stop, 10_240);

    let mut second = Case::new(4096);
    let first = [vec![0; 4096], frames(4096, 2 * TERM)].concat();
    second.segment(0, &first);
    second.segment(2 * TERM, &frames(2 * TERM, 2 * TERM + 5120));
    let done = second.repair(TornTail::Refuse).unwrap();
    assert_eq!(
        (done.stop, done.cut, done.added),
        (2 * TERM + 5120, None, None)
    );

    let mut follower = Case::new(0);
    follower.segment(0, &frames(0, 2 * TERM));
    follower.segment(2 * TERM, &[]);
    assert_eq!(follower.repair(TornTail::Refuse).unwrap().stop, 2 * TERM);
}

/// After a power cut any page may be missing. Without a progress file, the recording ends at the
/// first gap.
#[test]
fn a_recording_ends_before_the_first_file_that_lacks_frames() {
    let mut hole = Case::new(0);
    hole.segment(0, &frames(0, 8192));
    hole.segment(2 * TERM, &frames(2 * TERM, 2 * TERM + 5120));
    let done = hole.repair(TornTail::Refuse).unwrap();
    assert_eq!((done.stop, done.torn), (8192, true));

    let mut gone = Case::new(0);
    gone.segment(2 * TERM, &frames(2 * TERM, 2 * TERM + 5120));
    assert_eq!(gone.repair(TornTail::Refuse).unwrap().stop, 0);
}

/// A segment file created just before a power cut may be too short after the reboot. The recording
/// must then end before that file.
#[test]
fn a_recording_ends_before_the_first_file_that_is_too_short() {
    let mut short = Case::new(0);
    short.disk.create(&path("0-0.rec"), &[], 0).unwrap();
    for base in (1..=UNSYNCED_SEGMENTS as i64).map(|segment| segment * SEGMENT as i64) {
        short.segment(base, &frames(base, base + SEGMENT as i64));
    }
    assert_eq!(short.repair(TornTail::Refuse).unwrap().stop, 0);
}

/// A recording id is not reused even if its catalog entry is lost and only its files remain.
#[test]
fn a_recording_id_is_not_reused_while_its_files_exist() {
    let mut case = Case::new(0);
    case.disk.create(&path("7-0.rec"), &[], 0).unwrap();
    case.disk.create(&path("9-0.rec.del"), &[], 0).unwrap();
    case.repair(TornTail::Refuse).unwrap();
    assert_eq!(case.catalog.next_recording_id(), 10);
}

/// After a forced unmount, or in a copy made while the archive ran, written data can be missing.
/// The progress file is therefore trusted only if a frame ends at its position (D-20).
#[test]
fn a_saved_position_is_ignored_unless_a_frame_ends_there() {
    let mut lost = Case::new(0);
    lost.segment(0, &frames(0, 8192));
    assert_eq!(lost.repair_recorded(20_480).unwrap().stop, 8192);

    let mut inside = Case::new(0);
    inside.segment(0, &frames(0, 8192));
    assert_eq!(inside.repair_recorded(7_200).unwrap().stop, 8192);

    let mut right = Case::new(0);
    right.segment(0, &frames(0, 8192));
    let done = right.repair_recorded(7168).unwrap();
    assert_eq!(done.stop, 7168);
    assert!(done.cut.is_some(), "unacknowledged bytes must be cut off");

    // A saved position at the very end of a segment is also trusted only if the frames reach it,
    // whether or not the next segment file exists.
    for is_made in [false, true] {
        let behind = |end: i64| {
            let mut case = Case::new(0);
            case.segment(0, &frames(0, end));
            if is_made {
                case.segment(2 * TERM, &[]);
            }
            case.repair_recorded(2 * TERM).unwrap().stop
        };
        assert_eq!((behind(2 * TERM), behind(8192)), (2 * TERM, 8192));
    }
}

/// A last frame that contains a page of zeros is either cut off, or rejected with an error that
/// names the file. A rejection changes no file (07 §9 step 4).
#[test]
fn a_last_frame_that_may_be_torn_is_refused_or_cut_off() {
    let torn = || {
        let mut case = Case::new(0);
        let mut bytes = frames(0, 3072);
        bytes.extend(frame(3072, &[0; 3000]));
        let file = case.segment(0, &bytes);
        (case, file)
    };
    let (mut case, file) = torn();
    let before = case.disk.clone();
    let refused = case.repair(TornTail::Refuse).unwrap_err().to_string();
    let expected = format!(
        "Found potentially incomplete last fragment straddling page boundary in file: {}\n\
         Run `ArchiveTool verify` for corrective action! (The fragment begins at byte 3072; `taranis archive verify DIR --cut-torn-tail` cuts it off.)",
        file.display()
    );
    assert_eq!(refused, expected);
    assert_eq!(case.catalog.get(0).unwrap().stop, None);
    for name in ["archive.catalog", "0-0.rec"] {
        let (was, is) = (before.read(&path(name)), case.disk.read(&path(name)));
        assert!(was.unwrap() == is.unwrap(), "{name}");
    }

    let done = case.repair(TornTail::Cut).unwrap();
    assert!(done.torn);
    assert_eq!(done.stop, 3072);
    let mut cut = frames(0, 3072);
    cut.resize(SEGMENT, 0);
    assert!(case.disk.read(&file).unwrap() == cut);
}

/// A last frame counts as intact if it lies in one page, has a non-zero byte in each later page, or
/// is padding (07 §9 step 4).
#[test]
fn a_last_frame_is_intact_if_it_fits_one_page_has_data_in_each_page_or_is_padding() {
    let last = |payload: &[u8], at: i64| {
        let mut case = Case::new(0);
        let mut bytes = frames(0, at);
        bytes.extend(frame(at, payload));
        case.segment(0, &bytes);
        case.repair(TornTail::Refuse).map(|done| done.stop).ok()
    };
    assert_eq!(last(&[0; 992], 3072), Some(4096), "it ends with its page");
    assert_eq!(last(&[0; 993], 3072), None);
    let mut payload = [0; 3000];
    payload[2999] = 1;
    assert_eq!(last(&payload, 3072), Some(3072 + 3040), "its last byte");
    // A frame that spans three pages is refused while its middle page is all zeros.
    let mut payload = vec![0; 9000];
    payload[8999] = 1;
    assert_eq!(last(&payload, 3072), None);
    payload[3000] = 1;
    assert_eq!(last(&payload, 3072), Some(3072 + 9056));

    let mut padding = Case::new(0);
    let mut bytes = frames(0, 3072);
    let mut pad = frame(3072, &vec![0; TERM as usize - 3072 - 32]);
    pad[6] = 0;
    bytes.extend(&pad[..32]);
    padding.segment(0, &bytes);
    assert_eq!(padding.repair(TornTail::Refuse).unwrap().stop, TERM);
}

/// A matching checksum proves that a frame of zeros is complete (07 §9 step 4).
#[test]
fn a_checksum_proves_a_frame_of_zeros_whole() {
    for checksum in [Checksum::Crc32, Checksum::Crc32c] {
        let mut case = Case::new(0);
        let mut bytes = frames(0, 3072);
        let mut last = frame(3072, &[0; 3000]);
        let value = checksum.of(&last[32..]);
        last[12..16].copy_from_slice(&value.to_le_bytes());
        bytes.extend(last);
        case.segment(0, &bytes);
        assert!(case.repair(TornTail::Refuse).is_err());
        let done = case.repair_with(TornTail::Refuse, Some(checksum)).unwrap();
        assert_eq!(done.stop, 3072 + 3040);
    }
}

/// The content of a frame's session id field.
#[derive(Clone, Copy, Debug)]
enum Mark {
    Sum(Checksum),
    Session(i32),
    /// The checksum of the original payload. The bytes in this range were zeroed afterwards.
    Lost(usize, usize),
}

/// Returns how many of these frames survive recovery after a reboot, for an interrupted and for a
/// stopped recording.
fn kept_of(marks: &[Mark], byte: u8) -> [i64; 2] {
    let mut bytes = Vec::new();
    for mark in marks {
        let mut frame = frame(bytes.len() as i64, &[byte; 992]);
        let mut value = Checksum::Crc32.of(&frame[32..]);
        match *mark {
            Mark::Sum(checksum) => value = checksum.of(&frame[32..]),
            Mark::Session(id) => value = id,
            Mark::Lost(from, to) => frame[from..to].fill(0),
        }
        frame[12..16].copy_from_slice(&value.to_le_bytes());
        bytes.extend(frame);
    }
    [false, true].map(|has_stopped| {
        let mut case = Case::new(0);
        case.segment(0, &bytes);
        if has_stopped {
            case.repair(TornTail::Refuse).unwrap();
        }
        let rules = Rules {
            torn_tail: TornTail::Refuse,
            checksum: Some(Checksum::Crc32),
            now_ms: 55,
        };
        let (root, nothing) = (Path::new(ROOT), Evidence::default());
        repair(&mut case.disk, root, &mut case.catalog, &nothing, rules).unwrap();
        case.catalog.get(0).unwrap().stop.unwrap().position / 1024
    })
}

#[test]
fn frames_that_were_recorded_under_another_setting_are_not_torn() {
    let (ours, other) = (Mark::Sum(Checksum::Crc32), Mark::Sum(Checksum::Crc32c));
    let (last, earlier) = (Mark::Session(7), Mark::Session(6));
    for byte in [0, 3] {
        for marks in [
            [ours, other, ours, other],
            [ours, ours, ours, last],
            [ours, earlier, earlier, ours],
        ] {
            assert_eq!(kept_of(&marks, byte), [4; 2], "{marks:?} of {byte}");
        }
    }
    assert_eq!(kept_of(&[ours, earlier, ours], 3), [3; 2]);
}

#[test]
fn a_checksum_cuts_what_is_torn_and_leaves_other_damage_to_a_replay() {
    let (ours, torn) = (Mark::Sum(Checksum::Crc32), Mark::Lost(512, 1024));
    assert_eq!(kept_of(&[ours, torn, ours], 3), [1; 2]);
    assert_eq!(kept_of(&[ours, torn, torn], 3), [1; 2]);
    assert_eq!(kept_of(&[ours, Mark::Lost(1000, 1024)], 3), [1; 2]);
    assert_eq!(kept_of(&[ours, Mark::Lost(600, 601), ours], 3), [3; 2]);
}

/// Bytes that are not a valid frame for their stream position end the recording, whatever length
/// they claim (07 §9).
#[test]
fn an_invalid_frame_ends_the_recording() {
    for (at, value) in [(0, i32::MAX), (0, 31), (0, -5), (8, 4096), (20, 1)] {
        let mut case = Case::new(0);
        let mut bytes = frames(0, 4096);
        bytes[3072 + at..3076 + at].copy_from_slice(&value.to_le_bytes());
        case.segment(0, &bytes);
        assert_eq!(
            case.repair(TornTail::Refuse).unwrap().stop,
            3072,
            "{at} {value}"
        );
    }
}

/// Recovery leaves stopped, invalid and purged entries alone, and copes with 500 entries (07 §9).
#[test]
fn only_interrupted_recordings_are_repaired() {
    let mut case = Case::new(0);
    let mut catalog = Catalog::new(1 << 20, None);
    for session in 0..500 {
        let _ = catalog
            .added(new_recording(0, SEGMENT as i32, session))
            .unwrap();
    }
    let stop = Stop {
        position: 64,
        timestamp_ms: 1,
    };
    let _ = catalog.stopped(1, stop).unwrap();
    let _ = catalog.marked(2, RecordingState::Invalid).unwrap();
    let _ = catalog.purged(3).unwrap();
    case.disk.remove(&path("archive.catalog")).unwrap();
    case.disk
        .create(&path("archive.catalog"), &catalog.image(), 0)
        .unwrap();
    case.catalog = catalog;
    let rules = Rules {
        torn_tail: TornTail::Refuse,
        checksum: None,
        now_ms: 55,
    };
    let nothing = Evidence::default();
    let root = Path::new(ROOT);
    let done = repair(&mut case.disk, root, &mut case.catalog, &nothing, rules).unwrap();
    assert_eq!(done.len(), 497);
    assert_eq!(case.catalog.get(1).unwrap().stop, Some(stop));
}

/// A segment file with a malformed name makes startup fail (06 §3.1).
#[test]
fn a_misnamed_segment_stops_the_start() {
    let mut case = Case::new(0);
    case.disk.create(&path("x-0.rec"), &[], 0).unwrap();
    let refused = case.repair(TornTail::Refuse).unwrap_err().to_string();
    assert!(refused.starts_with("/archive: x-0.rec: "), "{refused}");
}

/// A disk that has no space for another file.
struct FullDisk<'a>(&'a mut MemoryDisk);

impl Disk for FullDisk<'_> {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.0.read(path)
    }
    fn read_at(&self, path: &Path, at: u64, into: &mut [u8]) -> io::Result<usize> {
        self.0.read_at(path, at, into)
    }
    fn list(&self, directory: &Path) -> io::Result<Vec<Entry>> {
        self.0.list(directory)
    }
    fn create_directory(&mut self, path: &Path) -> io::Result<()> {
        self.0.create_directory(path)
    }
    fn create(&mut self, _: &Path, _: &[u8], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::StorageFull.into())
    }
    fn write_at(&mut self, path: &Path, at: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.write_at(path, at, bytes)
    }
    fn zero_from(&mut self, path: &Path, at: u64) -> io::Result<()> {
        self.0.zero_from(path, at)
    }
    fn sync(&mut self, path: &Path) -> io::Result<()> {
        self.0.sync(path)
    }
    fn remove(&mut self, path: &Path) -> io::Result<()> {
        self.0.remove(path)
    }
    fn boot_id(&self) -> Option<u128> {
        self.0.boot_id()
    }
}

#[test]
fn on_a_full_disk_recovery_discards_only_bytes_that_were_never_acknowledged() {
    let mut case = Case::new(0);
    let file = case.segment(0, &[frames(0, 3072), frame(3072, &[0; 3000])].concat());
    let before = case.disk.read(&file).unwrap();
    let (nothing, recorded) = (Evidence::default(), case.evidence(3072));
    let rules = Rules {
        torn_tail: TornTail::Cut,
        checksum: None,
        now_ms: 55,
    };
    let (root, mut full) = (Path::new(ROOT), FullDisk(&mut case.disk));

    let refused = repair(&mut full, root, &mut case.catalog, &nothing, rules).unwrap_err();
    assert!(refused.to_string().contains("cut-0-3072.dat"), "{refused}");
    assert!(full.read(&file).unwrap() == before);
    assert_eq!(case.catalog.get(0).unwrap().stop, None);

    let done = repair(&mut full, root, &mut case.catalog, &recorded, rules).unwrap();
    assert_eq!(done[0].stop, 3072);
}
