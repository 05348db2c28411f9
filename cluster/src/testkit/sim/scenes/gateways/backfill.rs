//! Only retention deletes output. A member or a backup keeps what it has, and fetches what it lacks.

use std::path::Path;

use taranis_archive::{
    __private::IntegrityCounter,
    catalog::{Catalog, layout::FILE_NAME},
};
use taranis_runtime::{
    __private::FileDamage,
    config::{Bytes, Nanos},
    sim::{Act, Fate},
};

use super::{Exchange, MS, stream::LONGEST};
use crate::{
    client::Cursor,
    consensus::{
        diverged::StopDiverged,
        members::{Member, Members},
        output::{AWAITED_BYTES, MISSING_BYTES, STREAM_ID},
    },
    service::{ClientSession, Cluster, ClusteredService, ServiceError, Snapshot, SnapshotReader},
    testkit::sim::{
        configs::DATA_DIR,
        scenario::files::{Stream, segments},
        scenes::{
            fixtures::{
                actors::Shared,
                stage::{ALL, BACKUP},
            },
            storage::backups::backed_up,
        },
        workloads::{
            gateway::{Command, Refusal},
            orders::Orders,
        },
    },
};

/// Publishes other fills than [`Orders`], of the same lengths.
#[derive(Default)]
struct Diverging(Orders);

impl ClusteredService for Diverging {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        self.0
            .on_session_message(cluster, session, timestamp + 1, message)
    }

    fn on_take_snapshot(&mut self, cluster: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        self.0.on_take_snapshot(cluster)
    }

    fn on_load_snapshot(
        &mut self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotReader<'_>,
    ) -> Result<(), ServiceError> {
        self.0.on_load_snapshot(cluster, snapshot)
    }
}

impl Exchange {
    /// Returns the start and the stop position of each of a node's recordings of the stream, or of those
    /// that it has set aside.
    fn recordings(&self, node: usize, aside: bool) -> Vec<(i64, Option<i64>)> {
        let cluster = &self.stage.cluster;
        let path = Path::new(DATA_DIR).join("archive").join(FILE_NAME);
        let bytes = cluster.simulation.read_file(cluster.host(node), &path);
        let Some(catalog) = bytes.ok().and_then(|it| Catalog::decode(&it, None).ok()) else {
            return Vec::new();
        };
        let all = catalog.from(0).filter(|it| it.stream_id == STREAM_ID);
        all.filter(|it| it.original_channel.contains("set-aside") == aside)
            .map(|it| (it.start_position, it.stop.map(|stop| stop.position)))
            .collect()
    }

    #[track_caller]
    fn await_that(&mut self, what: &str, holds: impl Fn(&Self) -> bool) {
        let until_ns = self.stage.cluster.now_ns() + 30_000 * MS;
        while !holds(self) {
            let mut has_run = false;
            self.stage
                .until(what, |_| std::mem::replace(&mut has_run, true));
            let is_late = self.stage.cluster.now_ns() > until_ns;
            assert!(
                !is_late,
                "{what}: {:?}",
                ALL.map(|it| self.recordings(it, false))
            );
        }
    }

    /// Waits until a member has the whole stream in one active recording.
    #[track_caller]
    fn await_whole(&mut self, member: usize) {
        self.await_that("it has one recording", |it| {
            it.recordings(member, false) == [(0, None)]
        });
    }

    /// Trades, and has these members purge the log of all earlier orders.
    fn purge_log(&mut self, members: &[usize]) {
        self.trade(2_000, 0);
        (0..3).for_each(|_| self.stage.snapshot(members));
        self.stage.cluster.run_for(100 * MS);
    }

    fn gap(&self, member: usize) -> [i64; 2] {
        [MISSING_BYTES, AWAITED_BYTES].map(|it| self.stage.counter(member, it).unwrap_or(0))
    }

    /// Damages a member's segment with this index among those of the stream.
    fn damage(&mut self, member: usize, index: usize, at: u64) {
        let cluster = &mut self.stage.cluster;
        let segment = segments(cluster, member, Stream::Output, None)[index];
        let path = segment.path_in(&Path::new(DATA_DIR).join("archive"));
        let host = cluster.host(member);
        FileDamage::Bytes(&[7; 8])
            .apply(&mut cluster.simulation, host, &path, at)
            .unwrap();
    }

    fn follower(&mut self) -> (usize, [usize; 2]) {
        let leader = self.stage.settle();
        ((leader + 1) % 3, [leader, (leader + 2) % 3])
    }
}

#[test]
fn the_stream_survives_the_replacement_of_all_disks_while_it_grows() {
    let mut exchange = Exchange::start(|_| {});
    exchange.trade(400, LONGEST);
    for member in ALL {
        exchange.purge_log(&ALL);
        exchange.stage.replace_disk(member);
        exchange.allow(600, LONGEST);
        exchange.await_that("it has a gap", |it| it.gap(member)[1] > 0);
        exchange.await_whole(member);
        exchange.await_fills();
        exchange.stage.settle();
        assert_eq!(exchange.gap(member), [0, 0]);
    }
    exchange.assert_whole_everywhere();
}

#[test]
fn a_fetch_resumes_after_a_kill_and_after_a_power_failure() {
    let mut exchange = Exchange::start(|_| {});
    exchange.trade(100, LONGEST);
    let (absent, others) = exchange.follower();
    exchange.stage.kill(absent);
    exchange.trade(1_200, LONGEST);
    exchange.purge_log(&others);
    exchange.stage.start(absent);
    for (left, cuts_power) in [(7 << 20, false), (3 << 20, true)] {
        exchange.await_that("it fetches", |it| (1..left).contains(&it.gap(absent)[0]));
        match cuts_power {
            true => exchange.stage.cut_power(absent),
            false => exchange.stage.kill(absent),
        }
        exchange.stage.start(absent);
    }
    exchange.await_whole(absent);
    exchange.stage.settle();
    exchange.assert_whole_everywhere();
}

#[test]
fn a_fetch_goes_on_from_another_member_when_its_source_dies() {
    let mut exchange = Exchange::start(|_| {});
    exchange.trade(1_200, LONGEST);
    exchange.purge_log(&ALL);
    let (member, mut others) = exchange.follower();
    others.sort_unstable();
    exchange.stage.replace_disk(member);
    exchange.await_that("it fetches", |it| (1..6 << 20).contains(&it.gap(member)[0]));
    exchange.stage.kill(others[0]);
    exchange.await_that("it has one recording", |it| {
        let recordings = it.recordings(member, false);
        assert!(recordings.len() <= 2, "it has begun again: {recordings:?}");
        recordings == [(0, None)]
    });
    exchange.stage.start(others[0]);
    exchange.stage.settle();
    exchange.assert_whole_everywhere();
}

#[test]
fn the_stream_is_fetched_over_the_response_endpoint_or_else_without_it() {
    for fate in [Fate::Pass, Fate::Lose] {
        let mut exchange = Exchange::start(|stage| {
            let members = stage.members.iter().map(|member| Member {
                archive_response: Some(member.archive.replace("8010", "8011")),
                ..member.clone()
            });
            stage.members = Members::new(members.collect()).unwrap();
        });
        exchange.trade(200, LONGEST);
        exchange.purge_log(&ALL);
        let (member, _) = exchange.follower();
        let sent = Shared::default();
        let counted = sent.clone();
        let simulation = &mut exchange.stage.cluster.simulation;
        simulation.set_wire(Some(Box::new(move |datagram| {
            if datagram.from.port() != 8_011 {
                return Fate::Pass;
            }
            counted.set(counted.get() + datagram.bytes.len() as i64);
            fate
        })));
        exchange.stage.replace_disk(member);
        exchange.await_whole(member);
        assert_eq!(sent.get() > 1 << 20, matches!(fate, Fate::Pass));
    }
}

#[test]
fn expired_output_is_not_fetched() {
    let mut exchange = Exchange::start(|_| {});
    exchange.trade(800, LONGEST);
    exchange.purge_log(&ALL);
    let (member, _) = exchange.follower();
    exchange.stage.set = |settings| settings.added.output.retention_size = Bytes(2 << 20);
    exchange.stage.replace_disk(member);
    let first = (exchange.gateway.report().cursor.position - (2 << 20)) & -(1 << 20);
    exchange.await_that("it has the rest", |it| {
        let recordings = it.recordings(member, false);
        assert!(recordings.iter().all(|(start, _)| *start >= first));
        recordings == [(first, None)]
    });
    assert_eq!(exchange.gap(member), [0, 0]);
}

#[test]
fn damage_before_the_cursors_of_all_members_deletes_nothing() {
    let mut exchange = Exchange::start(|_| {});
    exchange.trade(160, LONGEST);
    exchange.stage.settle();
    exchange.stage.snapshot(&ALL);
    exchange.stage.cluster.run_for(100 * MS);
    for member in ALL {
        exchange.stage.kill(member);
        exchange.damage(member, 1, 8_192 * (member as u64 + 1));
    }
    for member in ALL {
        exchange.stage.start(member);
        exchange.stage.cluster.run_for(20_000 * MS);
    }
    exchange.trade(10, 0);
    ALL.into_iter().for_each(|it| exchange.await_whole(it));
    exchange.assert_whole_everywhere();
}

#[test]
fn a_stream_of_another_history_is_set_aside_and_the_right_one_is_fetched() {
    let mut exchange = Exchange::start(|_| {});
    let (member, others) = exchange.follower();
    exchange
        .gateway
        .consume(Cursor::START, Some(others[0] as i32));
    exchange.stage.kill(member);
    exchange.stage.service = |_| Box::new(Diverging::default());
    exchange.stage.start(member);
    exchange.stage.settle();
    exchange.trade(20, 0);
    exchange.stage.settle();
    exchange.stage.kill(member);
    exchange.purge_log(&others);
    exchange.stage.service = |_| Box::new(Orders::default());
    exchange.stage.start(member);
    exchange.await_that("it is set aside", |it| {
        it.recordings(member, true).len() == 1
    });
    exchange.await_whole(member);
    exchange.stage.settle();
    exchange.assert_whole_everywhere();
}

/// Starts a cluster in which one follower publishes other fills. Returns the leader and the other follower.
fn start_with_a_diverging_follower() -> (Exchange, [usize; 2]) {
    let mut exchange = Exchange::start(|stage| {
        stage.set = |settings| settings.cluster.context.stop_diverged = StopDiverged::Never;
    });
    let (differing, [leader, third]) = exchange.follower();
    exchange.gateway.consume(Cursor::START, Some(leader as i32));
    exchange.stage.kill(differing);
    exchange.stage.service = |_| Box::new(Diverging::default());
    exchange.stage.start(differing);
    exchange.stage.service = |_| Box::new(Orders::default());
    assert_eq!(exchange.stage.settle(), leader);
    (exchange, [leader, third])
}

#[test]
fn a_member_that_differs_supplies_neither_sectors_nor_a_gap() {
    let (mut exchange, [leader, third]) = start_with_a_diverging_follower();
    for _ in 0..4 {
        exchange.trade(20, 0);
        exchange.stage.cluster.run_for(1_000 * MS);
    }
    exchange.purge_log(&ALL);
    exchange.gateway.command(Command::PauseConsumer(true));
    exchange.stage.kill(third);
    exchange.damage(leader, 0, 1_024);
    exchange.stage.cluster.observer.request_scrub(leader);
    exchange.stage.cluster.run_for(3_000 * MS);
    let observer = &exchange.stage.cluster.observer;
    let damaged = observer.integrity(leader, IntegrityCounter::DamagedBytes);
    assert_eq!(damaged, Some(512));

    exchange.stage.cluster.wipe(third);
    exchange.stage.start(third);
    exchange.await_that("it stops waiting", |it| matches!(it.gap(third), [(1..), 0]));
    let recordings = exchange.recordings(third, false);
    assert!(recordings.iter().all(|it| it.0 > 0 || it.1 <= Some(1_024)));
}

#[test]
fn sectors_come_only_from_a_member_whose_stream_has_the_same_hash() {
    let (mut exchange, [leader, third]) = start_with_a_diverging_follower();
    // Two members cannot tell which of them differs.
    exchange.stage.kill(third);
    exchange.trade(160, LONGEST);
    exchange.gateway.command(Command::PauseConsumer(true));
    exchange.damage(leader, 0, 1_024);
    exchange.stage.cluster.observer.request_scrub(leader);
    exchange.stage.cluster.run_for(3_000 * MS);
    let damaged = |it: &Exchange| {
        (it.stage.cluster.observer).integrity(leader, IntegrityCounter::DamagedBytes)
    };
    assert_eq!(damaged(&exchange), Some(512));

    exchange.stage.start(third);
    exchange.await_that("it is repaired", |it| damaged(it) == Some(0));
    exchange.gateway.command(Command::PauseConsumer(false));
    assert_eq!(exchange.read(Cursor::START, leader).fills, Some((1, 160)));
}

#[test]
fn the_last_message_of_a_stream_that_has_stopped_growing_is_repaired() {
    let mut exchange = Exchange::start(|_| {});
    exchange.trade(160, LONGEST);
    let end = exchange.read(Cursor::START, 0).cursor.position();
    exchange.stage.cluster.run_for(2_000 * MS);
    let last = (end - 32).cast_unsigned();
    exchange.damage(0, (last >> 20) as usize, last % (1 << 20));
    exchange.stage.cluster.observer.request_scrub(0);
    exchange.await_that("it is repaired", |it| {
        let counter = |counter| it.stage.cluster.observer.integrity(0, counter);
        counter(IntegrityCounter::RepairedBytes) > Some(0)
            && counter(IntegrityCounter::DamagedBytes) == Some(0)
    });
    exchange.assert_whole_everywhere();
}

#[test]
fn a_step_of_a_members_clock_expires_no_output() {
    let mut exchange = Exchange::start(|stage| {
        stage.set = |settings| settings.added.output.retention_age = Nanos(3_600_000_000_000);
    });
    exchange.trade(600, LONGEST);
    let (member, _) = exchange.follower();
    let cluster = &mut exchange.stage.cluster;
    let step = Act::StepEpoch(cluster.host(member), 7_200_000_000_000);
    cluster.simulation.act(step);
    cluster.run_for(3_000 * MS);
    exchange.assert_whole_everywhere();
}

/// The members begin their streams later than the backup's copy ends, as after new disks.
#[test]
fn a_backup_keeps_what_the_members_lack_and_a_gap_that_nobody_fills_is_passed() {
    let mut exchange = Exchange::start(|stage| {
        stage.set = |settings| settings.added.output.retention_size = Bytes(2 << 20);
    });
    exchange.stage.set = |_| {};
    for count in [100, 800] {
        exchange.trade(count, LONGEST);
        exchange.stage.cluster.run_for(2_000 * MS);
        exchange.stage.snapshot(&ALL);
        exchange.trade(20, 0);
        exchange.stage.back_up();
        exchange.stage.until("it has the whole log", |stage| {
            let committed = stage.cluster.observer.shown(0).map(|it| it.commit_position);
            backed_up(&stage.cluster.simulation, stage.cluster.host(BACKUP)) >= committed
        });
        exchange.stage.kill(BACKUP);
    }
    for member in ALL {
        exchange.stage.kill(member);
        exchange.stage.cluster.copy_disk(BACKUP, member);
    }
    exchange.stage.start_all();
    exchange.await_that("they stop waiting", |it| {
        ALL.iter()
            .all(|member| matches!(it.gap(*member), [(1..), 0]))
    });
    let report = exchange.read(Cursor::START, 0);
    assert_eq!(report.fills, Some((1, 120)));
    let Some(Refusal::Purged(oldest)) = report.refusal else {
        panic!("{report:?}");
    };
    assert_eq!(exchange.read(oldest, 0).fills.unwrap().1, 940);
}
