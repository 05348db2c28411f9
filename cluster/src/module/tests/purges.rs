//! Tests that a member learns where its log starts after every purge, whatever happens while the
//! archive works on it. Otherwise it would offer no snapshot to a member that needs one (09 §19.4
//! S).

use taranis_archive::error::ErrorCode;
use taranis_runtime::{
    io::{Durability, OsDisk},
    testing::FreshDir,
};

use super::{scripted_archive::SEGMENT_LENGTH, world::World};
use crate::{
    archive_ops::retention::Retention,
    storage::recording_log::{At, Part, RecordingLog, SnapshotSet},
};

const SEGMENT: i64 = SEGMENT_LENGTH as i64;
/// Enough duty cycles for all work that needs no action from the test.
const TURNS: usize = 200;

/// A fixture for a member that keeps only its newest snapshot and purges the log before it.
struct Purger {
    world: World,
    log: RecordingLog,
    retention: Retention,
    _directory: FreshDir,
}

impl Purger {
    /// Creates a member whose archive has purged the log's first segment, but has not answered the
    /// request yet.
    fn with_purge_in_flight(test: &str) -> Self {
        let directory = FreshDir::on_disk(test);
        let mut purger = Self {
            world: World::new(test, 4 * SEGMENT),
            log: RecordingLog::open(&mut OsDisk, directory.path(), Durability::Taken).unwrap(),
            retention: Retention::new(),
            _directory: directory,
        };
        purger.take_snapshot(1);
        assert_eq!(purger.run(), [0; 0]);
        assert_eq!(purger.world.archive.start_position, SEGMENT);
        assert!(purger.world.archive.purge.is_some());
        purger
    }

    fn take_snapshot(&mut self, segment: i64) {
        self.log.write_snapshot(&SnapshotSet {
            at: At {
                leadership_term_id: 0,
                log_position: segment * SEGMENT + 96,
                timestamp: 0,
            },
            parts: vec![Part {
                service_id: -1,
                recording_id: segment,
                end: Some(96),
            }],
        });
        self.begin();
    }

    /// Starts a retention round, which deletes old snapshots and log segments. A member does this
    /// after each snapshot and each election.
    fn begin(&mut self) {
        let world = &mut self.world;
        world.context.purge_delay.0 = 0;
        self.retention
            .begin(&self.log, 1, 0, world.context.minimum_age(world.now, 0));
    }

    /// Runs `TURNS` duty cycles, and returns each new start position of the log that the member
    /// learns of.
    fn run(&mut self) -> Vec<i64> {
        let turn = |_| {
            self.world.turn(&mut []);
            let world = &mut self.world;
            let polled =
                self.retention
                    .poll(&mut world.link, &mut self.log, Some(0), world.now.mono_ns);
            polled.unwrap().map(|purged| purged.log_start)
        };
        (0..TURNS).filter_map(turn).collect()
    }
}

#[test]
fn a_purge_is_reported_although_an_election_ends_during_it() {
    let mut purger = Purger::with_purge_in_flight("purge-election");
    purger.begin();
    assert_eq!(purger.run(), [0; 0]);
    purger.world.archive.finish_purge(Ok(1));
    assert_eq!(purger.run(), [SEGMENT]);
    assert!(!purger.retention.is_busy());
}

#[test]
fn a_snapshot_during_a_purge_starts_the_next_purge_after_it() {
    let mut purger = Purger::with_purge_in_flight("purge-snapshot");
    purger.take_snapshot(3);
    assert_eq!(purger.run(), [0; 0]);
    assert_eq!(purger.world.archive.start_position, SEGMENT);
    purger.world.archive.finish_purge(Ok(1));
    assert_eq!(purger.run(), [SEGMENT]);
    purger.world.archive.finish_purge(Ok(2));
    assert_eq!(purger.run(), [3 * SEGMENT]);
}

/// The result of a purge in flight is still reported if the retention round is cancelled, as
/// happens when a member finds that one of its snapshots is lost.
#[test]
fn a_purge_is_reported_although_its_round_is_cancelled() {
    let mut purger = Purger::with_purge_in_flight("purge-cancel");
    purger.take_snapshot(3);
    purger.retention.cancel();
    purger.world.archive.finish_purge(Ok(1));
    assert_eq!(purger.run(), [SEGMENT]);
    assert_eq!(purger.world.archive.start_position, SEGMENT);
}

#[test]
fn a_purge_is_reported_although_it_fails_after_the_start_has_moved() {
    let mut purger = Purger::with_purge_in_flight("purge-failure");
    let failure = (ErrorCode::Generic, "the directory cannot be read");
    purger.world.archive.finish_purge(Err(failure));
    assert_eq!(purger.run(), [SEGMENT]);
    assert!(!purger.retention.is_busy());
}

/// A backup replaces its whole recording log, and an election invalidates snapshots, without a word to
/// the retention.
#[test]
fn a_round_ends_when_the_snapshot_that_it_keeps_is_gone() {
    let mut purger = Purger::with_purge_in_flight("purge-replaced");
    purger.take_snapshot(3);
    let newest = purger.log.snapshots(0).remove(0);
    purger.log.invalidate_snapshot(newest.at);
    purger.world.archive.finish_purge(Ok(1));
    assert_eq!(purger.run(), [SEGMENT]);
    assert_eq!(purger.world.archive.start_position, SEGMENT);
    assert_eq!(purger.log.recordings_before(i64::MAX), [1, 3]);
}
