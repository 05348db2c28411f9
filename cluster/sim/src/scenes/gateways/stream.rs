//! A consumer gets every message once, or an error.

use taranis_archive::segment::SegmentName;
use taranis_cluster::node::simulated::internals::{cursor_at, hash_of, sections};

use super::*;
use crate::workloads::orders::OUTSIDER;

/// The longest message. About 2 MiB, which is the length of the tail, take 256 orders.
pub(super) const LONGEST: usize = 128 << 10;

impl Exchange {
    /// Has a new consumer read from `cursor` at this member, up to the end or an error.
    #[track_caller]
    pub(super) fn read(&mut self, cursor: Cursor, member: usize) -> Report {
        self.gateway.consume(cursor, Some(member as i32));
        let last_id = self.last_id;
        self.until("it has read all", |it| {
            it.refusal.is_some() || it.fills.is_some_and(|(_, last)| last == last_id)
        })
    }

    /// Asserts that each member has the whole stream itself.
    #[track_caller]
    pub(super) fn assert_whole_everywhere(&mut self) {
        for member in ALL {
            let report = self.read(Cursor::START, member);
            let expected = (Some((1, self.last_id)), Some(member as i32));
            assert_eq!((report.fills, report.member_id), expected, "{report:?}");
        }
    }

    fn segments(&self, member: usize) -> usize {
        let files = self.stage.list(member, "archive").into_iter();
        let long = files.filter(|it| it.name.ends_with(".rec") && it.len >= 1 << 20);
        long.count()
    }
}

/// Returns the number of used pages in each segment of a node's stream.
fn used_pages(stage: &Stage, at: usize) -> Vec<usize> {
    let used = |segment: SegmentName| {
        let bytes = stage.read_file(at, &segment.path_in(&data("archive")));
        let bytes = bytes.unwrap_or_default();
        bytes.chunks(4_096).filter(|it| it != &[0; 4_096]).count()
    };
    let all = segments(stage, at, Stream::Output, None);
    all.into_iter().map(used).collect()
}

#[test]
fn every_member_serves_the_whole_stream_after_restarts_with_and_without_a_snapshot() {
    let mut exchange = Exchange::start(|stage| {
        stage.set_client = |it| it.driver.image_liveness_timeout = Nanos(1_000_000_000);
        stage.set = |settings| {
            let id = settings.cluster.context.member_id as u64;
            settings.driver.ipc_term_buffer_length = Bytes(128 << 10 << id);
            settings.driver.ipc_mtu_length = Bytes(1_408 + 1_024 * id);
        };
    });
    let middle = exchange.trade(200, LONGEST).cursor;
    exchange.trade(200, LONGEST);
    exchange.assert_whole_everywhere();
    exchange.stage.restart(0);
    exchange.stage.settle();
    exchange.stage.snapshot(&ALL);
    exchange.trade(50, 3_000);
    exchange.stage.restart(1);
    exchange.stage.settle();
    exchange.trade(50, 0);
    exchange.assert_whole_everywhere();
    assert_eq!(exchange.read(middle, 1).fills, Some((201, 500)));
}

#[test]
fn a_consumer_that_stops_reading_delays_no_order_and_catches_up_from_the_archive() {
    let mut exchange = Exchange::traded(10, 0);
    exchange.gateway.command(Command::PauseConsumer(true));
    exchange.allow(600, LONGEST);
    assert_eq!(exchange.await_responses().fills, Some((1, 10)));
    exchange.gateway.command(Command::PauseConsumer(false));
    assert_eq!(exchange.await_fills().fills, Some((1, 610)));
}

#[test]
fn a_consumer_leaves_a_follower_that_is_killed_or_cut_off_from_the_others() {
    let mut exchange = Exchange::traded(10, 0);
    let leader = exchange.stage.settle();
    let (killed, cut) = ((leader + 1) % 3, (leader + 2) % 3);
    let report = exchange.read(Cursor::START, killed);
    assert_eq!(report.member_id, Some(killed as i32));
    exchange.begin_burst();
    exchange.stage.kill(killed);
    exchange.await_fills();
    exchange.stage.rejoin(killed);

    let report = exchange.read(Cursor::START, cut);
    assert_eq!(report.member_id, Some(cut as i32));
    exchange.set_links_from(&[leader, killed], &[cut], Act::Cut);
    assert_ne!(exchange.trade(100, 0).member_id, Some(cut as i32));
}

/// Only the snapshot makes the archive sync the output, because the sync level is 0. No member can
/// repair another's stream if all have lost theirs.
#[test]
fn the_output_before_a_snapshot_survives_a_power_failure_of_all_members() {
    for set in SYNC_LEVELS {
        let mut exchange = Exchange::traded_with(set, 100, 100_000);
        exchange.stage.settle();
        exchange.stage.snapshot(&ALL);
        exchange.stage.run_for(100 * MS);
        for member in ALL {
            exchange.stage.cut_power(member);
        }
        exchange.stage.start_all();
        exchange.assert_whole_everywhere();
    }
}

#[test]
fn a_member_has_the_whole_stream_after_its_power_failure() {
    for set in SYNC_LEVELS {
        let mut exchange = Exchange::traded_with(set, 100, 20_000);
        let member = (exchange.stage.settle() + 1) % 3;
        exchange.stage.snapshot(&ALL);
        exchange.stage.run_for(100 * MS);
        exchange.trade(20, 0);
        exchange.stage.cut_power(member);
        exchange.stage.rejoin(member);
        assert_ne!(exchange.stage.snapshots(member), [0; 0]);
        exchange.assert_whole_everywhere();
    }
}

/// A second sync would succeed without the lost pages. The sync level is 0, so that no sync of the log fails first.
#[test]
fn a_member_whose_sync_of_output_fails_stops_and_publishes_it_again() {
    let mut exchange = Exchange::traded_with(unsynced, 100, 20_000);
    let stage = &mut exchange.stage;
    let leader = stage.settle();
    let member = (leader + 1) % 3;
    let set_failures = |stage: &mut Stage, failed_syncs_ppm| {
        let faults = DiskFaults {
            failed_syncs_ppm,
            ..DiskFaults::default()
        };
        let host = stage.host(member);
        stage.simulation.set_disk_faults(host, faults);
    };
    set_failures(stage, 1_000_000);
    stage.snapshot(&[leader]);
    stage.until("it has stopped", |it| !it.is_alive(member));
    let faults = format!("{:?}", stage.take_faults());
    assert_contains(&faults, &["a sync of the output stream"]);
    set_failures(stage, 0);
    stage.rejoin(member);
    stage.snapshot(&ALL);
    stage.cut_power(member);
    assert_eq!(used_pages(stage, member), used_pages(stage, leader));
}

#[test]
fn a_member_that_lacks_the_beginning_sends_an_early_consumer_to_another() {
    let mut exchange = Exchange::traded(200, LONGEST);
    exchange.trade(1_800, 0);
    (0..3).for_each(|_| exchange.stage.snapshot(&ALL));
    let installed = (exchange.stage.settle() + 1) % 3;
    exchange.stage.set = |settings| sections(settings).output.retention_size = Bytes(1);
    exchange.stage.replace_disk(installed);
    exchange.stage.settle();
    let later = exchange.trade(10, 0).cursor;
    exchange.trade(10, 0);
    let report = exchange.read(Cursor::START, installed);
    assert_eq!(report.fills, Some((1, 2_020)));
    assert_ne!(report.member_id, Some(installed as i32));
    let report = exchange.read(later, installed);
    assert_eq!(report.fills, Some((2_011, 2_020)));
    assert_eq!(report.member_id, Some(installed as i32));
}

/// The copy's datagrams are as long as the stream's frames, and must pass a narrow network.
#[test]
fn a_cluster_that_is_restored_from_a_backup_has_the_whole_stream() {
    let mut exchange = Exchange::start(|stage| {
        stage.set = |settings| settings.driver.mtu_length = Some(SMALL_MTU);
        stage.set_client = |settings| settings.driver.mtu_length = Some(SMALL_MTU);
        stage.lose(|it| it.bytes.len() > SMALL_DATAGRAM && it.from.ip() != it.to.ip());
    });
    // The second backup extends the copy of the first.
    for _ in 0..2 {
        exchange.trade(200, LONGEST);
        exchange.back_up();
    }
    exchange.stage.kill_each(ALL);
    (0..3).for_each(|member| exchange.stage.copy_disk(BACKUP, member));
    exchange.stage.start_all();
    // The gateway's process belongs to the former cluster.
    exchange.gateway.command(Command::Resume);
    exchange.assert_whole_everywhere();
    exchange.trade(10, 0);
    exchange.assert_whole_everywhere();
}

#[test]
fn a_backup_that_loses_power_keeps_the_output_before_its_snapshot() {
    let mut exchange = Exchange::traded(200, LONGEST);
    exchange.back_up();
    exchange.stage.cut_power(BACKUP);
    exchange.stage.kill_each(ALL);
    (0..3).for_each(|member| exchange.stage.copy_disk(BACKUP, member));
    exchange.stage.start_all();
    exchange.gateway.command(Command::Resume);
    exchange.assert_whole_everywhere();
}

/// The second run finds the output complete. At sync level 0, the first has not synced it.
#[test]
fn a_backup_that_is_killed_after_its_last_write_syncs_the_output_before_it_lists_the_snapshot() {
    SYNC_LEVELS.into_iter().for_each(assert_synced_after_a_kill);
}

fn assert_synced_after_a_kill(set: fn(&mut NodeSettings)) {
    // The stream ends just after the start of a segment, which is the only one that recovery syncs.
    let mut exchange = Exchange::traded_with(set, 100, LONGEST);
    while exchange.trade(1, LONGEST).cursor.position() <= 1 << 20 {}
    exchange.stage.snapshot(&ALL);
    let whole = used_pages(&exchange.stage, 0);
    exchange.stage.start_backup();
    let is_written = (0..100_000).any(|_| {
        exchange.stage.run_for(20_000);
        used_pages(&exchange.stage, BACKUP) == whole
    });
    exchange.stage.kill(BACKUP);
    assert!(is_written && exchange.stage.snapshots(BACKUP).is_empty());
    exchange.stage.back_up();
    exchange.stage.cut_power(BACKUP);
    assert_eq!(used_pages(&exchange.stage, BACKUP), whole);
}

#[test]
fn a_cursor_of_another_history_is_refused_wherever_it_points() {
    let mut exchange = Exchange::start(|_| {});
    let archived = exchange.trade(20, 0).cursor;
    let in_tail = exchange.trade(400, LONGEST).cursor;
    let end = exchange.trade(20, 0).cursor;
    for cursor in [archived, in_tail, end] {
        let (position, hash) = (cursor.position(), hash_of(cursor));
        for (position, hash) in [
            (position, hash ^ 1),
            (position + 32, hash),
            (-position, hash),
        ] {
            let report = exchange.read(cursor_at(position, hash), 0);
            assert_eq!(report.refusal, Some(Refusal::UnknownCursor));
            assert_eq!(report.fills, None);
        }
    }
}

fn assert_purged(set: fn(&mut NodeSettings)) {
    let mut exchange = Exchange::with_settings(set);
    exchange.trade(800, LONGEST);
    exchange.stage.run_for(3_000 * MS);
    assert!(ALL.iter().all(|member| exchange.segments(*member) <= 4));
    let Some(Refusal::Purged(oldest)) = exchange.read(Cursor::START, 0).refusal else {
        panic!("{:?}", exchange.gateway.report());
    };
    for member in ALL {
        let (first, last) = exchange.read(oldest, member).fills.unwrap();
        assert!(first > 300 && last == 800, "{first} to {last}");
    }
}

#[test]
fn a_consumer_behind_the_retained_size_is_told_the_oldest_cursor() {
    assert_purged(|it| sections(it).output.retention_size = Bytes(2 << 20));
}

#[test]
fn a_consumer_behind_the_retained_age_is_told_the_oldest_cursor() {
    assert_purged(|it| sections(it).output.retention_age = Nanos(1_000_000_000));
}

#[test]
fn damaged_output_is_repaired_from_the_other_members() {
    let mut exchange = Exchange::traded(400, LONGEST);
    for member in ALL {
        exchange.damage(member, 0, 8_192 * member as u64, 5_000);
    }
    // The consumer's replays find the damage.
    assert_eq!(exchange.read(Cursor::START, 0).fills, Some((1, 400)));
    for member in ALL {
        exchange.stage.cluster.observer.request_scrub(member);
    }
    let are_repaired = |it: &mut Stage| ALL.iter().all(|at| it.has_repaired(*at, 5_000));
    exchange.stage.until("all have repaired it", are_repaired);
    exchange.assert_whole_everywhere();
}

/// Publishes one more message while it leads, and has no digest.
fn forking() -> Service {
    let orders = Orders::default();
    handling(orders, |inner, cluster, session, time, message| {
        inner.on_session_message(cluster, session, time, message)?;
        if cluster.role() == Role::Leader {
            cluster.publish(b"only here")?;
        }
        Ok(())
    })
}

#[test]
fn a_member_whose_stream_differs_exits() {
    let mut exchange = Exchange::start(|stage| stage.service = |_| forking());
    exchange.gateway.command(Command::PauseConsumer(true));
    let leader = exchange.stage.settle();
    for _ in 0..4 {
        exchange.allow(1, 0);
        exchange.stage.run_for(1_000 * MS);
    }
    let alive = ALL.map(|member| exchange.stage.is_alive(member));
    assert_eq!(alive, ALL.map(|member| member != leader));
}

#[test]
fn a_cursor_of_another_history_is_refused_without_waiting_for_a_member_that_is_down() {
    let mut exchange = Exchange::start(|_| {});
    let cursor = exchange.trade(20, 0).cursor;
    let cursor = cursor_at(cursor.position(), !hash_of(cursor));
    let follower = (exchange.stage.settle() + 1) % 3;
    exchange.stage.kill(follower);
    let report = exchange.read(cursor, follower);
    assert_eq!(report.refusal, Some(Refusal::UnknownCursor));
}

#[test]
fn a_service_refuses_a_consumer_by_its_principal() {
    let mut exchange = Exchange::start(|stage| {
        stage.prepare = |it| guard(it, |_, _| Verdict::Authenticated(OUTSIDER.to_vec()));
    });
    exchange.allow(10, 0);
    exchange.await_responses();
    let report = exchange.until("it is refused", |it| it.refusal.is_some());
    assert!(matches!(report.refusal, Some(Refusal::Other(why)) if why.contains("may not consume")));
    assert_eq!(report.fills, None);
}
