//! Tests of what survives when an archive's machine loses power (07 §9; see `docs/durability.md`).

use taranis_archive::{
    checksum::Checksum,
    codecs::RecordingSignal,
    context::{Context as Storage, WriteMode},
};
use taranis_runtime::{
    cycle::Rng,
    sim::{Delay, DiskFaults, Settings},
};
use taranis_transport::client::ExclusivePublication;

use crate::world::{MS, TERM, World};

/// The page cache's writeback delay. It is shorter than on a real machine to keep the tests fast.
const WRITEBACK_NS: u64 = 200 * MS;
const HEADER: usize = 32;

/// A recording and the messages that were published to it.
struct TestRecording {
    id: i64,
    subscription_id: i64,
    publication: Option<ExclusivePublication>,
    /// The end position, length and fill byte of each message.
    sent: Vec<(i64, usize, u8)>,
}

impl TestRecording {
    fn end(&self) -> i64 {
        self.sent.last().map_or(0, |(end, ..)| *end)
    }

    fn cut(&mut self, at: i64) {
        self.sent.retain(|(end, ..)| *end <= at);
    }
}

impl World {
    /// Creates a simulation whose archive has the file sync level `level`, with disk faults chosen
    /// by `seed`.
    fn on_disk(seed: u64, level: u32, change: impl FnOnce(&mut Storage)) -> Self {
        Self::on_disk_of(Settings::seeded(seed), level, change)
    }

    /// Creates a simulation from `settings`, with the file sync level `level` and seeded disk
    /// faults. Checksums are enabled if the disk can tear writes inside a block, because nothing
    /// else detects that.
    fn on_disk_of(settings: Settings, level: u32, change: impl FnOnce(&mut Storage)) -> Self {
        let faults = DiskFaults {
            writeback_ns: WRITEBACK_NS,
            ..DiskFaults::seeded(settings.seed)
        };
        let mut world = Self::with(settings, |storage| {
            storage.file_sync_level = level;
            storage.record_checksum = (faults.torn_ppm > 0).then_some(Checksum::Crc32c);
            change(storage);
        });
        world.set_disk_faults(faults);
        world
    }

    fn begin_recording(&mut self) -> TestRecording {
        let (publication, id, subscription_id) = self.record();
        self.signal(RecordingSignal::Start);
        TestRecording {
            id,
            subscription_id,
            publication: Some(publication),
            sent: Vec::new(),
        }
    }

    /// Publishes messages that can be distinguished by their fill byte.
    fn send(&mut self, recorded: &mut TestRecording, lengths: impl IntoIterator<Item = usize>) {
        let publication = recorded.publication.as_mut().unwrap();
        for length in lengths {
            let byte = (recorded.sent.len() * 7) as u8 | 1;
            let message = vec![byte; length];
            let end = self.until("a message is taken", |_| publication.offer(&message).ok());
            recorded.sent.push((end, length, byte));
        }
    }

    fn end_recording(&mut self, recorded: &mut TestRecording) {
        self.until_recorded(recorded.id, recorded.end());
        let subscription_id = recorded.subscription_id;
        self.ask(|session| session.stop_recording(subscription_id))
            .unwrap();
        self.signal(RecordingSignal::Stop);
        recorded.publication = None;
    }

    /// Returns the recording's stop position, and asserts that the frames before it are the
    /// published ones.
    fn check(&mut self, recorded: &TestRecording) -> i64 {
        let id = recorded.id;
        let stop = self.ask(|session| session.stop_position(id)).unwrap();
        let (_, bytes) = self.files(id);
        let (mut at, mut sent) = (0, recorded.sent.iter());
        while at < stop as usize {
            let length = i32::from_le_bytes(*bytes[at..].first_chunk().unwrap()) as usize;
            assert!(length >= HEADER, "a hole at {at} of {stop}");
            let is_padding = bytes[at + 6] == 0;
            if !is_padding {
                let (_, length, byte) = *sent.next().unwrap();
                let payload = &bytes[at + HEADER..at + HEADER + length];
                let is_sent = payload.iter().all(|there| *there == byte);
                assert!(is_sent, "another message at {at} of {stop}");
            }
            at += length.next_multiple_of(HEADER);
        }
        assert_eq!(
            at as i64, stop,
            "the stop position must be at the end of a frame"
        );
        stop
    }
}

/// Updating a recording's channel to a longer URI makes the archive rewrite its catalog. The new
/// file must be fsynced before it is renamed, or a power cut could keep the rename and lose the
/// content.
#[test]
fn a_power_cut_after_an_update_to_a_longer_channel_loses_no_recording() {
    for seed in 0..8 {
        let mut world = World::on_disk(seed, 0, |_| {});
        let mut recorded = world.begin_recording();
        world.send(&mut recorded, [900; 80]);
        world.end_recording(&mut recorded);
        // Wait until background writeback has stored everything.
        world.run_for(WRITEBACK_NS);
        let (id, longer) = (recorded.id, format!("aeron:ipc?alias={}", "x".repeat(400)));
        world
            .ask(|session| session.update_channel(id, &longer))
            .unwrap();
        world.lose_power();
        assert_eq!(world.check(&recorded), recorded.end(), "seed {seed}");
    }
}

#[test]
fn full_segments_are_synced_when_the_recording_ends() {
    for seed in 0..8 {
        let mut segment = 0;
        let mut world = World::on_disk(seed, 0, |storage| {
            segment = storage.segment_file_length.0 as i64;
        });
        let mut recorded = world.begin_recording();
        world.send(&mut recorded, [1_300; 300]);
        world.until_recorded(recorded.id, recorded.end());
        world.end_recording(&mut recorded);
        world.run_for(WRITEBACK_NS / 10);
        world.lose_power();
        let full = recorded.end() / segment * segment;
        assert!(full > 0 && world.check(&recorded) >= full, "seed {seed}");
    }
}

/// The test zeroes the second half of a page, as if only its first half had reached the disk.
/// Recovery must cut the recording there, even though the file system reports the page as written
/// and it is not in the last segment.
#[test]
fn recovery_finds_a_page_of_which_only_half_reached_the_disk() {
    for is_stopped in [false, true] {
        let mut world = World::on_disk(1, 0, |_| {});
        let mut recorded = world.begin_recording();
        world.send(&mut recorded, [992; 300]);
        world.until_recorded(recorded.id, recorded.end());
        if is_stopped {
            world.end_recording(&mut recorded);
        }
        world.run_for(2 * WRITEBACK_NS);
        let (names, mut first) = world.files(recorded.id);
        first.truncate(first.len() / names.len());
        first[6_144..8_192].fill(0);
        world.put_file(names[0].as_ref(), &first);
        world.lose_power();
        assert_eq!(world.check(&recorded), 6_144);
    }
}

#[test]
fn a_power_cut_loses_nothing_after_an_orderly_shutdown_or_some_seconds_after_a_stop() {
    for seed in 0..12 {
        let mode = [WriteMode::Buffered, WriteMode::Direct][seed as usize % 2];
        let mut settings = Settings::seeded(seed);
        settings.longest_idle_ns = 25 * MS;
        let mut world = World::with(settings, |storage| storage.write_mode = mode);
        world.set_disk_faults(DiskFaults {
            writeback_ns: 30_000 * MS,
            ..DiskFaults::default()
        });
        let mut recorded = world.begin_recording();
        world.send(&mut recorded, [1_300; 140]);
        world.until_recorded(recorded.id, recorded.end());
        if seed % 3 > 0 {
            world.end_recording(&mut recorded);
        }
        if seed % 3 < 2 {
            world.stop_archive_after(0);
        } else {
            world.run_for(3_000 * MS);
        }
        world.lose_power();
        assert_eq!(world.check(&recorded), recorded.end(), "seed {seed}");
    }
}

/// After an orderly shutdown, recovery does not examine a recording unless one of its syncs has
/// failed. The test zeroes some recorded bytes, so recovery cuts the recording if it examines it.
#[test]
fn recovery_leaves_a_recording_alone_after_an_orderly_shutdown_unless_a_sync_has_failed() {
    for (truncates, sync_fails) in [(false, false), (true, false), (false, true)] {
        let mut world = World::with_long_idle(1);
        let (id, mut end) = world.record_all([992; 50]);
        if truncates {
            world.run_for(3_000 * MS);
            end -= 1_024;
            let truncated = world.ask(|session| session.truncate_recording(id, end));
            truncated.unwrap();
        }
        if sync_fails {
            world.set_disk_faults(DiskFaults {
                failed_syncs_ppm: 1_000_000,
                ..DiskFaults::default()
            });
            world.run_for(3_000 * MS);
            world.set_disk_faults(DiskFaults::default());
            // This request fsyncs the files again, and now the disk reports success.
            let truncated = world.ask(|session| session.truncate_recording(id, end));
            truncated.unwrap();
        }
        world.stop_archive_after(0);
        let (names, mut bytes) = world.files(id);
        bytes[6_144..8_192].fill(0);
        world.put_file(names[0].as_ref(), &bytes);
        world.lose_power();
        let stop = world.ask(|session| session.stop_position(id)).unwrap();
        assert_eq!(stop, if sync_fails { 6_144 } else { end });
    }
}

/// The archive frees the unused blocks of a stopped recording's last segment. That must not affect
/// blocks that an extension uses, whenever the extension starts.
#[test]
fn an_extension_loses_nothing_to_the_trimming_of_its_segment() {
    for seed in 0..24 {
        let mut settings = Settings::seeded(seed);
        settings.longest_idle_ns = 25 * MS;
        settings.disk.sync = Delay::between(300 * MS, 300 * MS);
        let mut world = World::with(settings, |_| {});
        let mut recorded = world.begin_recording();
        world.send(&mut recorded, [992; 3]);
        world.end_recording(&mut recorded);
        world.run_for((1_850 + 25 * seed) * MS);
        let (publication, subscription_id) = world.extend(recorded.id, recorded.end());
        recorded.publication = Some(publication);
        recorded.subscription_id = subscription_id;
        world.signal(RecordingSignal::Extend);
        world.send(&mut recorded, [992; 30]);
        world.end_recording(&mut recorded);
        world.run_for(3_000 * MS);
        assert_eq!(world.check(&recorded), recorded.end(), "seed {seed}");
    }
}

/// After a power cut, any page of a recording may be missing, not only the last. The archive must
/// cut the recording before that page when it starts, so that no replay runs into the hole.
#[test]
fn a_hole_before_the_end_is_found_at_the_start() {
    let mut shortened = 0;
    for seed in 0..12 {
        let mode = [WriteMode::Buffered, WriteMode::Direct][seed as usize % 2];
        let mut world = World::on_disk(seed, 0, |storage| storage.write_mode = mode);
        let mut recorded = world.begin_recording();
        world.send(&mut recorded, [1_300; 150]);
        world.until_recorded(recorded.id, recorded.end());
        // The archive fsyncs full segments only when the stream pauses, so give it a pause that is
        // shorter than the writeback delay.
        world.run_for(WRITEBACK_NS / 2);
        if seed % 3 == 0 {
            world.end_recording(&mut recorded);
        }
        world.lose_power();
        let stop = world.check(&recorded);
        shortened += usize::from(stop < recorded.end());
        // Full segments are fsynced in order, so at most two segments lose data.
        assert!(stop >= recorded.end() / TERM * TERM - TERM, "{stop}");
    }
    assert!(shortened > 3, "{shortened} recordings lost something");
}

/// A segment file that a truncation unlinked without an fsync may reappear after a power cut. It
/// must not become the end of the recording, at any sync level.
#[test]
fn truncated_data_does_not_reappear_after_a_power_cut() {
    for seed in 0..10 {
        let mut world = World::on_disk(seed, seed as u32 % 2, |_| {});
        let mut recorded = world.begin_recording();
        world.send(&mut recorded, [992; 100]);
        world.end_recording(&mut recorded);
        world.run_for(WRITEBACK_NS);
        let (id, cut) = (recorded.id, 43 * 1024);
        world
            .ask(|session| session.truncate_recording(id, cut))
            .unwrap();
        recorded.cut(cut);
        let (publication, subscription_id) = world.extend(id, cut);
        recorded.publication = Some(publication);
        recorded.subscription_id = subscription_id;
        world.signal(RecordingSignal::Extend);
        world.send(&mut recorded, [700]);
        world.until_recorded(id, recorded.end());
        let acknowledged = recorded.end();
        world.lose_power();
        let stop = world.check(&recorded);
        let least = if seed % 2 == 0 { cut } else { acknowledged };
        assert!(
            (least..=acknowledged).contains(&stop),
            "seed {seed}: {stop}"
        );
    }
}

/// A recording id is never reused, because the old recording's files would collide with the new
/// one's.
#[test]
fn recording_ids_are_not_reused_after_a_power_cut() {
    for seed in 0..12 {
        let mut world = World::on_disk(seed, 0, |_| {});
        let mut last = -1;
        for _ in 0..3 {
            let mut recorded = world.begin_recording();
            assert!(recorded.id > last, "{} after {last}", recorded.id);
            last = recorded.id;
            world.send(&mut recorded, [100; 3]);
            world.until_recorded(recorded.id, recorded.end());
            world.lose_power();
        }
    }
}

/// At file sync level 1, a power cut must lose nothing below the recording position counter.
/// Recovery must cut off partly written data by itself, even if the payloads are all zeros.
#[test]
fn at_level_1_a_torn_tail_is_cut_and_nothing_else() {
    let mut rng = Rng::with_seed(8);
    for seed in 0..20 {
        let mut settings = Settings::seeded(seed);
        settings.disk.direct_write = Delay::between(MS / 10, 3 * MS);
        let mode = [WriteMode::Buffered, WriteMode::Direct][seed as usize % 2];
        let mut world = World::on_disk_of(settings, 1, |storage| storage.write_mode = mode);
        let mut recorded = world.begin_recording();
        let is_of_zeros = seed % 4 > 1;
        let lengths = (0..rng.usize(20..150)).map(|number| 300 + number * 97 % 1_000);
        if is_of_zeros {
            let mut publication = recorded.publication.take().unwrap();
            for length in lengths {
                let end = world.publish(&mut publication, [length]);
                recorded.sent.push((end, length, 0));
            }
            recorded.publication = Some(publication);
        } else {
            world.send(&mut recorded, lengths);
        }
        world.run_for(rng.u64(0..4 * MS));
        let acknowledged = world.rec_pos(recorded.id).unwrap();
        world.lose_power();
        let stop = world.check(&recorded);
        let possible = acknowledged..=recorded.end();
        assert!(
            possible.contains(&stop),
            "seed {seed}: {stop} of {possible:?}"
        );
    }
}
