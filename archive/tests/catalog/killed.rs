//! Tests of recovery after a recorder is killed with writes in flight (07 §9; deviation D-20).
//! Recovery uses the progress file, in which the recorder saves its recorded position.

use std::path::PathBuf;

use taranis_archive::{
    catalog::{
        Catalog, Extension, Recording,
        recover::run_tag,
        repair::{Rules, TornTail, repair},
    },
    checksum::Checksum,
    context::WriteMode,
    recorder::{Evidence, Progress, ProgressSlot, Writer, WriterSettings, progress},
};
use taranis_runtime::{
    io::{Disk, MemoryDisk},
    mem::FileRegions,
    testing::dir::FreshDir,
};

use super::stream::{ExpectedContent, RecorderFixture, Stream, new_recording, settings};

const BOOT: Option<u128> = Some(77);

/// One run of a recorder: some steps that publish, write and complete writes, followed by a kill.
struct RecorderRun {
    fixture: RecorderFixture,
    slot: ProgressSlot,
    /// The acknowledged position, that is, the value of the `rec-pos` counter.
    acknowledged: i64,
}

impl RecorderRun {
    fn step(&mut self, rng: &mut fastrand::Rng) {
        for _ in 0..rng.usize(0..6) {
            publish(&mut self.fixture.stream, rng);
        }
        self.fixture.turn();
        while !self.fixture.pending.is_empty() && rng.u8(0..3) > 0 {
            let index = rng.usize(0..self.fixture.pending.len());
            self.fixture.complete(index);
            // As the real recorder does, save the position for recovery before acknowledging it.
            self.slot.advance(self.fixture.writer.recorded());
            self.acknowledged = self.fixture.recorded();
        }
    }

    /// Simulates a kill: only some sectors of each in-flight write reach the file.
    fn kill(mut self, rng: &mut fastrand::Rng) -> (MemoryDisk, ExpectedContent, i64, i64) {
        let whole_prefix = rng.bool();
        for write in &self.fixture.pending {
            let sectors = write.span.len() / 512 + 2;
            let until = rng.usize(0..=sectors);
            let disk = &mut self.fixture.disk;
            write.land(disk, |sector| {
                if whole_prefix {
                    sector < until
                } else {
                    rng.bool()
                }
            });
        }
        let taken = self.fixture.writer.next_position();
        (
            self.fixture.disk,
            self.fixture.expected_content,
            self.acknowledged,
            taken,
        )
    }
}

/// Publishes a padding frame or a message that is all zeros, half zeros or random.
fn publish(stream: &mut Stream, rng: &mut fastrand::Rng) {
    let length = rng.usize(0..9_000);
    let mut message = vec![0; length];
    match rng.u8(0..6) {
        0 => rng.fill(&mut message),
        1 => rng.fill(&mut message[..length / 2]),
        2 => rng.fill(&mut message[length / 2..]),
        3 => return stream.pad(length.min(8_000)),
        _ => {}
    }
    stream.offer(&message);
}

/// The result of recovery after one kill.
struct Outcome {
    /// The stop position that recovery chooses for the same files when it only scans frames, as
    /// Aeron does. `aeron_is_whole` is whether all bytes before that position were written.
    aeron: i64,
    aeron_is_whole: bool,
    stop: i64,
    taken: i64,
}

fn record_and_kill(seed: u64) -> Vec<Outcome> {
    let mut rng = fastrand::Rng::with_seed(seed);
    let directory = FreshDir::in_shm("killed");
    let words = directory.join(progress::FILE_NAME);
    let mode = if rng.bool() {
        WriteMode::Buffered
    } else {
        WriteMode::Direct
    };
    let settings = settings(mode);
    let mtu = if rng.bool() { 1408 } else { 16 * 1024 };
    let start = rng.i64(0..5_000) * 32;
    let segment = 65_536 << rng.u32(0..2);
    let mut catalog = Catalog::new(1 << 16, None);
    let (id, _) = catalog.added(new_recording(start, segment, 7)).unwrap();
    let mut outcomes = Vec::new();
    let recording = catalog.get(id).unwrap().clone();
    let mut fixture = RecorderFixture::new(settings.clone(), &recording, mtu);
    write_catalog(&mut fixture.disk, &catalog);
    for session in 8..11 {
        let recording = catalog.get(id).unwrap().clone();
        let mut progress = Progress::create(&FileRegions, &words, BOOT).unwrap();
        let acknowledged = fixture.recorded();
        let tag = run_tag(&recording);
        let slot = progress.claim(id, tag, acknowledged).unwrap();
        let mut life = RecorderRun {
            fixture,
            slot,
            acknowledged,
        };
        for _ in 0..rng.usize(1..40) {
            life.step(&mut rng);
        }
        let (mut disk, mut expected_content, acknowledged, taken) = life.kill(&mut rng);
        let (aeron, cut_by_aeron) = by_aerons_rule(&disk, &catalog);
        let aeron_is_whole = expected_content.agrees(&cut_by_aeron, &recording, aeron);

        let evidence = Evidence::read(&FileRegions, &words, BOOT).unwrap();
        let rules = rules(TornTail::Refuse);
        let root = PathBuf::from("/archive");
        let done = repair(&mut disk, &root, &mut catalog, &evidence, rules).unwrap();
        assert_eq!(done.len(), 1);
        let stop = catalog.get(id).unwrap().stop.unwrap();
        assert_eq!(stop.timestamp_ms, 99);
        let stop = stop.position;
        assert_eq!(
            stop, acknowledged,
            "seed {seed}: no acknowledged byte is cut"
        );
        expected_content.cut(stop);
        expected_content.check(&disk, &root, &recording, stop);
        check_nothing_behind(&disk, &recording, stop);
        check_catalog(&disk, &catalog);
        outcomes.push(Outcome {
            aeron,
            aeron_is_whole,
            stop,
            taken,
        });

        let by = Extension {
            control_session_id: 1,
            correlation_id: session.into(),
            session_id: session,
        };
        let _ = catalog.extended(id, by).unwrap();
        write_catalog(&mut disk, &catalog);
        let recording = catalog.get(id).unwrap();
        let writer = Writer::extending(settings.clone(), recording, stop);
        let stream = Stream::new(stop, session, mtu);
        fixture = RecorderFixture::over(root, disk, writer, stream, expected_content);
    }
    outcomes
}

fn rules(torn_tail: TornTail) -> Rules {
    Rules {
        torn_tail,
        checksum: None,
        now_ms: 99,
    }
}

fn by_aerons_rule(disk: &MemoryDisk, catalog: &Catalog) -> (i64, MemoryDisk) {
    let (mut disk, mut catalog) = (disk.clone(), catalog.clone());
    let root = PathBuf::from("/archive");
    let nothing = Evidence::default();
    repair(
        &mut disk,
        &root,
        &mut catalog,
        &nothing,
        rules(TornTail::Cut),
    )
    .unwrap();
    (catalog.get(0).unwrap().stop.unwrap().position, disk)
}

fn write_catalog(disk: &mut MemoryDisk, catalog: &Catalog) {
    let path = PathBuf::from("/archive/archive.catalog");
    disk.remove(&path).unwrap();
    disk.create(&path, &catalog.image(), 0).unwrap();
}

fn check_catalog(disk: &MemoryDisk, catalog: &Catalog) {
    let file = disk
        .read(&PathBuf::from("/archive/archive.catalog"))
        .unwrap();
    assert!(
        file == catalog.image(),
        "the catalog's file and memory differ"
    );
}

/// Asserts that the segments hold only zeros after `stop`, so that an extension cannot mix with
/// discarded data.
fn check_nothing_behind(disk: &MemoryDisk, recording: &Recording, stop: i64) {
    let root = PathBuf::from("/archive");
    let mut last = i64::MIN;
    for entry in disk.list(&root).unwrap() {
        let Some(base) = entry
            .name
            .strip_prefix("0-")
            .and_then(|name| name.strip_suffix(".rec"))
        else {
            continue;
        };
        let base: i64 = base.parse().unwrap();
        last = last.max(base);
        let file = disk.read(&root.join(&entry.name)).unwrap();
        let from = (stop - base).clamp(0, file.len() as i64) as usize;
        assert!(
            file[from..].iter().all(|byte| *byte == 0),
            "{} from {from}",
            entry.name
        );
    }
    assert_eq!(
        last,
        recording.segment_base(stop),
        "the stop lies in the last file"
    );
}

/// Recovery is correct for any payload and any subset of the in-flight writes (07 §9, D-20).
#[test]
fn recovery_keeps_every_acknowledged_byte_and_no_torn_one() {
    let outcomes: Vec<Outcome> = (0..60).flat_map(record_and_kill).collect();
    let moved = outcomes.iter().filter(|it| it.stop > 0).count();
    let in_flight = outcomes.iter().filter(|it| it.taken > it.stop).count();
    assert!(moved > 100 && in_flight > 50, "{moved} {in_flight}");
    // Without the progress file, recovery would both cut acknowledged bytes and keep torn ones.
    // This shows that the scenarios exercise both cases.
    let cut = outcomes.iter().filter(|it| it.aeron < it.stop).count();
    let kept = outcomes.iter().filter(|it| !it.aeron_is_whole).count();
    assert!(cut > 0 && kept > 0, "{cut} cut, {kept} kept");
}

/// After a power cut the progress file is from an earlier boot. Such a file must yield no saved
/// positions, and neither must a truncated or missing one.
#[test]
fn a_progress_file_of_another_boot_or_a_damaged_one_is_ignored() {
    let directory = FreshDir::in_shm("boot");
    let words = directory.join(progress::FILE_NAME);
    let mut progress = Progress::create(&FileRegions, &words, BOOT).unwrap();
    progress.claim(3, 4, 640).unwrap();
    let read = |boot| Evidence::read(&FileRegions, &words, boot).unwrap();
    assert_eq!(read(BOOT).recorded(3, 4), Some(640));
    assert_eq!(read(Some(78)), Evidence::default());
    assert_eq!(read(None), Evidence::default());
    std::fs::write(&words, b"short").unwrap();
    assert_eq!(read(BOOT), Evidence::default());
    std::fs::remove_file(&words).unwrap();
    assert_eq!(read(BOOT), Evidence::default());
}

/// With checksums in the frames, the progress file's position still decides where the recording
/// stops.
#[test]
fn a_killed_recorder_with_checksums_recovers_too() {
    let settings = WriterSettings {
        checksum: Some(Checksum::Crc32),
        ..settings(WriteMode::Direct)
    };
    let mut catalog = Catalog::new(1 << 16, None);
    let (id, _) = catalog.added(new_recording(0, 65_536, 7)).unwrap();
    let recording = catalog.get(id).unwrap().clone();
    let mut fixture = RecorderFixture::new(settings, &recording, 1408);
    write_catalog(&mut fixture.disk, &catalog);
    fixture.turn();
    for _ in 0..5 {
        fixture.stream.offer(&[0; 1376]);
    }
    fixture.settle();
    let recorded = fixture.recorded();
    fixture.stream.offer(&[1; 1376]);
    fixture.turn();
    fixture.pending[0].land(&mut fixture.disk, |sector| sector < 3);

    let directory = FreshDir::in_shm("checksums");
    let words = directory.join(progress::FILE_NAME);
    let mut progress = Progress::create(&FileRegions, &words, BOOT).unwrap();
    progress.claim(id, run_tag(&recording), recorded).unwrap();
    let evidence = Evidence::read(&FileRegions, &words, BOOT).unwrap();
    let rules = Rules {
        checksum: Some(Checksum::Crc32),
        ..rules(TornTail::Refuse)
    };
    let root = PathBuf::from("/archive");
    repair(&mut fixture.disk, &root, &mut catalog, &evidence, rules).unwrap();
    assert_eq!(catalog.get(id).unwrap().stop.unwrap().position, recorded);
}
