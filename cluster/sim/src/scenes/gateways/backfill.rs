//! Only retention deletes output. A member or a backup keeps what it has, and fetches what it lacks.

use taranis_archive::catalog::{Catalog, layout::FILE_NAME};
use taranis_cluster::node::simulated::internals::sections;

use super::{
    storage::responses::{add_response_endpoints, count_responses},
    stream::LONGEST,
    *,
};
use taranis_cluster::consensus::output::{AWAITED_BYTES, MISSING_BYTES, STREAM_ID};

/// Publishes other fills than [`Orders`], of the same lengths.
fn diverging() -> Service {
    let orders = Orders::default();
    handling(orders, |inner, cluster, session, time, message| {
        inner.on_session_message(cluster, session, time + 1, message)
    })
}

impl Exchange {
    /// Returns the start and the stop position of each of a node's recordings of the stream, or of those
    /// that it has set aside.
    fn recordings(&self, node: usize, aside: bool) -> Vec<(i64, Option<i64>)> {
        let bytes = self.stage.read_file(node, &data("archive").join(FILE_NAME));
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
        let until_ns = self.stage.now_ns() + 30_000 * MS;
        let all = |it: &Self| ALL.map(|member| it.recordings(member, false));
        while !holds(self) {
            self.stage.pass(2 * MS);
            assert!(self.now_ns() <= until_ns, "{what}: {:?}", all(self));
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
        self.stage.run_for(100 * MS);
    }

    fn gap(&self, member: usize) -> [i64; 2] {
        [MISSING_BYTES, AWAITED_BYTES].map(|it| self.stage.counter(member, it).unwrap_or(0))
    }

    /// Damages a sector of a member's stream, and asserts that a scrub finds it and cannot repair it.
    #[track_caller]
    fn assert_damage_stays(&mut self, member: usize) {
        self.damage(member, 0, 1_024, 8);
        self.observer.request_scrub(member);
        self.run_for(3_000 * MS);
        assert_eq!(self.damaged(member), Some(512));
    }

    fn follower(&mut self) -> (usize, [usize; 2]) {
        let leader = self.stage.settle();
        ((leader + 1) % 3, [leader, (leader + 2) % 3])
    }
}

#[test]
#[ignore = "long"]
fn the_stream_survives_the_replacement_of_all_disks_while_it_grows() {
    let mut exchange = Exchange::traded(400, LONGEST);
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
    let mut exchange = Exchange::traded(100, LONGEST);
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
    let mut exchange = Exchange::traded(1_200, LONGEST);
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
    exchange.stage.rejoin(others[0]);
    exchange.assert_whole_everywhere();
}

#[test]
fn the_stream_is_fetched_over_the_response_endpoint_or_else_without_it() {
    for fate in [Fate::Pass, Fate::Lose] {
        let mut exchange = Exchange::start(add_response_endpoints);
        exchange.trade(200, LONGEST);
        exchange.purge_log(&ALL);
        let (member, _) = exchange.follower();
        let sent = count_responses(&mut exchange.stage, fate);
        exchange.stage.replace_disk(member);
        exchange.await_whole(member);
        assert_eq!(sent.get() > 1 << 20, matches!(fate, Fate::Pass));
    }
}

#[test]
fn expired_output_is_not_fetched() {
    let mut exchange = Exchange::traded(800, LONGEST);
    exchange.purge_log(&ALL);
    let (member, _) = exchange.follower();
    exchange.stage.set = |settings| sections(settings).output.retention_size = Bytes(2 << 20);
    exchange.stage.replace_disk(member);
    let first = (exchange.gateway.report().cursor.position() - (2 << 20)) & -(1 << 20);
    exchange.await_that("it has the rest", |it| {
        let recordings = it.recordings(member, false);
        assert!(recordings.iter().all(|(start, _)| *start >= first));
        recordings == [(first, None)]
    });
    assert_eq!(exchange.gap(member), [0, 0]);
}

#[test]
#[ignore = "long"]
fn damage_before_the_cursors_of_all_members_deletes_nothing() {
    let mut exchange = Exchange::traded(160, LONGEST);
    exchange.stage.settle();
    exchange.stage.snapshot(&ALL);
    exchange.stage.run_for(100 * MS);
    for member in ALL {
        exchange.stage.kill(member);
        exchange.damage(member, 1, 8_192 * (member as u64 + 1), 8);
    }
    for member in ALL {
        exchange.stage.start(member);
        exchange.stage.run_for(20_000 * MS);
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
    exchange.stage.service = |_| diverging();
    exchange.stage.rejoin(member);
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
    let mut exchange =
        Exchange::with_settings(|it| it.cluster.context.stop_diverged = StopDiverged::Never);
    let (differing, [leader, third]) = exchange.follower();
    exchange.gateway.consume(Cursor::START, Some(leader as i32));
    exchange.stage.kill(differing);
    exchange.stage.service = |_| diverging();
    exchange.stage.start(differing);
    exchange.stage.service = |_| Box::new(Orders::default());
    assert_eq!(exchange.stage.settle(), leader);
    (exchange, [leader, third])
}

#[test]
fn a_member_that_differs_sends_its_consumer_nothing_more() {
    // The leader goes on whatever it finds, as one that lacks disputes does without a majority.
    let (mut exchange, [leader, third]) = start_with_a_diverging_follower();
    let differing = ALL.iter().sum::<usize>() - leader - third;
    exchange.stage.set = |_| {};
    exchange.stage.service = |_| diverging();
    exchange.stage.restart(differing);
    exchange.stage.settle();
    exchange.stage.kill(third);
    (exchange.gateway).consume(Cursor::START, Some(differing as i32));
    let trade = |exchange: &mut Exchange| {
        exchange.allow(1, 0);
        exchange.stage.run_for(20 * MS);
        exchange.gateway.report().fills
    };
    let has_found = |it: &Exchange| !causes(&it.stage, differing).is_empty();
    for _ in 0..400 {
        if !has_found(&exchange) {
            trade(&mut exchange);
        }
    }
    assert!(has_found(&exchange));
    let last = trade(&mut exchange);
    assert!(last.is_some());
    for _ in 0..100 {
        assert_eq!(trade(&mut exchange), last);
    }
}

#[test]
fn a_member_that_differs_supplies_neither_sectors_nor_a_gap() {
    let (mut exchange, [leader, third]) = start_with_a_diverging_follower();
    for _ in 0..4 {
        exchange.trade(20, 0);
        exchange.stage.run_for(1_000 * MS);
    }
    exchange.purge_log(&ALL);
    exchange.gateway.command(Command::PauseConsumer(true));
    exchange.stage.kill(third);
    exchange.assert_damage_stays(leader);

    exchange.stage.wipe(third);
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
    exchange.assert_damage_stays(leader);

    exchange.stage.start(third);
    exchange.await_that("it is repaired", |it| it.damaged(leader) == Some(0));
    exchange.gateway.command(Command::PauseConsumer(false));
    assert_eq!(exchange.read(Cursor::START, leader).fills, Some((1, 160)));
}

#[test]
fn the_last_message_of_a_stream_that_has_stopped_growing_is_repaired() {
    let mut exchange = Exchange::traded(160, LONGEST);
    let end = exchange.read(Cursor::START, 0).cursor.position();
    exchange.stage.run_for(2_000 * MS);
    let last = (end - 32).cast_unsigned();
    exchange.damage(0, (last >> 20) as usize, last % (1 << 20), 8);
    exchange.stage.cluster.observer.request_scrub(0);
    exchange.await_that("it is repaired", |it| it.has_repaired(0, 1));
    exchange.assert_whole_everywhere();
}

#[test]
fn a_step_of_a_members_clock_expires_no_output() {
    let mut exchange =
        Exchange::with_settings(|it| sections(it).output.retention_age = Nanos(3_600_000_000_000));
    exchange.trade(600, LONGEST);
    let (member, _) = exchange.follower();
    let step = Act::StepEpoch(exchange.host(member), 7_200_000_000_000);
    exchange.act(step);
    exchange.run_for(3_000 * MS);
    exchange.assert_whole_everywhere();
}

/// The members begin their streams later than the backup's copy ends, as after new disks.
#[test]
fn a_backup_keeps_what_the_members_lack_and_a_gap_that_nobody_fills_is_passed() {
    let mut exchange =
        Exchange::with_settings(|it| sections(it).output.retention_size = Bytes(2 << 20));
    exchange.stage.set = |_| {};
    for count in [100, 800] {
        exchange.trade(count, LONGEST);
        exchange.stage.run_for(2_000 * MS);
        exchange.back_up();
    }
    for member in ALL {
        exchange.stage.kill(member);
        exchange.stage.copy_disk(BACKUP, member);
    }
    exchange.stage.start_all();
    exchange.await_that("they stop waiting", |it| {
        ALL.iter().all(|at| matches!(it.gap(*at), [(1..), 0]))
    });
    let report = exchange.read(Cursor::START, 0);
    assert_eq!(report.fills, Some((1, 120)));
    let Some(Refusal::Purged(oldest)) = report.refusal else {
        panic!("{report:?}");
    };
    assert_eq!(exchange.read(oldest, 0).fills.unwrap().1, 940);
}

/// The offset of some payload in the stream's first segment.
const FALSIFIED_AT: usize = 8_800;

impl Exchange {
    /// Changes a message of a member's stream so that no checksum shows it.
    fn falsify(&mut self, member: usize) {
        self.stage.terminate(member);
        self.damage(member, 0, FALSIFIED_AT as u64, 8);
        let segment = segments(&self.stage, member, Stream::Output, None)[0];
        let sums = segment.path_in(&data("archive")).with_extension("sum");
        self.remove_file(member, &sums);
        self.write_file(member, &sums.with_extension("sum.ignored"), &[]);
        self.stage.rejoin(member);
    }

    fn has_falsified_message(&self, node: usize) -> bool {
        let all = segments(&self.stage, node, Stream::Output, None).into_iter();
        all.filter(|it| it.base == 0).any(|it| {
            let bytes = self.read_file(node, &it.path_in(&data("archive"))).unwrap();
            bytes[FALSIFIED_AT..].starts_with(&[7; 8])
        })
    }
}

#[test]
fn a_new_member_does_not_fetch_a_message_that_breaks_the_hash_chain() {
    let mut exchange = Exchange::traded(200, LONGEST);
    exchange.purge_log(&ALL);
    exchange.falsify(0);
    exchange.stage.replace_disk(2);
    exchange.await_whole(2);
    assert!(exchange.has_falsified_message(0) && !exchange.has_falsified_message(2));
    assert_eq!(exchange.read(Cursor::START, 2).fills, Some((1, 2_200)));
}

#[test]
fn a_backup_does_not_copy_a_message_that_breaks_the_hash_chain() {
    let mut exchange = Exchange::traded(200, LONGEST);
    exchange.purge_log(&ALL);
    ALL.into_iter().for_each(|it| exchange.falsify(it));
    exchange.back_up();
    assert!(exchange.has_falsified_message(0) && !exchange.has_falsified_message(BACKUP));
}
