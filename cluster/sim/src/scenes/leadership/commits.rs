//! Tests of how often the leader sends the commit position to its followers.

use super::*;

/// Returns how many distinct commit positions a follower sees in 20 ms of back-to-back requests.
fn heard(set: fn(&mut NodeSettings)) -> usize {
    let mut stage = Stage::new(1);
    // With shorter terms, these messages would make every other position urgent.
    (stage.set, stage.log_channel) = (set, "aeron:udp?term-length=256k");
    let follower = (stage.start_all() + 1) % 3;
    // With shorter round trips, the amount of log would make a position urgent in every millisecond.
    stage.set_delay(&ALL, &ALL, 100_000);
    stage.call(1);
    stage.calls.left.set(i64::MAX);
    stage.run_for(30_000_000);
    let positions = (0..400).map(|_| {
        stage.run_for(50_000);
        stage.committed(follower)
    });
    positions.collect::<BTreeSet<_>>().len()
}

#[test]
fn followers_get_commit_positions_at_the_configured_interval() {
    let rarely = heard(|it| it.cluster.context.commit_position_interval = Nanos(100_000_000));
    let always = heard(|it| it.cluster.context.commit_position_interval = Nanos(0));
    let usually = heard(|_| {});
    assert!(rarely < usually, "{rarely} {usually}");
    assert!(usually < always, "{usually} {always}");
}

/// Otherwise the followers would begin to pause only after the leader's pause.
#[test]
fn the_commit_of_a_snapshot_request_is_not_held_back() {
    let mut stage =
        Stage::with_settings(|it| it.cluster.context.commit_position_interval = Nanos(100_000_000));
    let leader = stage.start_all();
    for _ in 0..3 {
        stage.call(1);
        stage.settle();
        let before = stage.committed(leader);
        stage.begin_snapshot();
        stage.watch(MS / 10, SECOND_NS, |it| it.committed(leader) != before);
        stage.run_for(2_000_000);
        assert!((0..3).all(|at| stage.committed(at) > before));
    }
}

/// A follower's window advances only with the commit position.
#[test]
fn a_long_commit_interval_does_not_limit_the_throughput() {
    let took_ns = |set: fn(&mut NodeSettings)| {
        // With some seeds, a follower stalls in one run only, which doubles its time.
        let mut stage = Stage::new(3);
        (stage.set, stage.log_channel) = (set, "aeron:udp?term-length=1m");
        let (leader, unsent) = (stage.start_all(), stage.start_streamer());
        unsent.add(1);
        stage.until("the session is open", |it| it.count_of(leader) == 1);
        unsent.add(400);
        // The time counts from the first message, because the client may be asleep before that.
        let mut await_count = |least| {
            let until_ns = stage.now_ns() + 1_000_000_000;
            while stage.count_of(leader) < least && stage.now_ns() < until_ns {
                stage.run_for(100_000);
            }
            assert!(stage.count_of(leader) >= least);
            stage.now_ns()
        };
        let began_ns = await_count(2);
        await_count(401) - began_ns
    };
    let rarely = took_ns(|it| it.cluster.context.commit_position_interval = Nanos(100_000_000));
    let always = took_ns(|it| it.cluster.context.commit_position_interval = Nanos(0));
    assert!(rarely <= always + always / 4, "{rarely} {always}");
}
