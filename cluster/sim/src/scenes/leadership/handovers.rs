//! Tests of a leadership transfer as a client sees it (09 §19.4 H).

use super::*;

/// A leadership transfer should delay an answer by at most 10 ms. This test allows only 4 ms, which
/// leaves a margin for a slow disk.
#[test]
fn a_transfer_delays_no_answer_by_four_milliseconds() {
    for (seed, mode) in [(1, ThreadingMode::OneCore), (2, ThreadingMode::Dedicated)] {
        let mut stage = Stage::new(seed);
        (stage.mode, stage.log_channel) = (mode, "aeron:udp?term-length=1m");
        stage.start_all();
        stage.call(1);
        let waits_ns = [1, 2, 1, 1].map(|step| {
            let next = (stage.settle() + step) % 3;
            stage.calls.longest_ns.set(0);
            stage.calls.left.set(i64::MAX);
            stage.until("it calls", |stage| stage.calls.longest_ns.get() > 0);
            stage.transfer_to(next);
            stage.call(3);
            stage.calls.longest_ns.get()
        });
        let are_short = waits_ns.iter().all(|ns| *ns < 4_000_000);
        assert!(are_short, "{mode:?}: {waits_ns:?}");
    }
}

/// Starts a client that makes numbered requests, and returns its count of answers.
fn start_asker(stage: &mut Stage) -> Shared {
    let answered = Shared::default();
    let request = |number: i64| number.to_le_bytes().to_vec();
    stage.start_script(stage.context(), "asker", asker(request, answered.clone()));
    await_answers(stage, &answered);
    answered
}

#[track_caller]
fn await_answers(stage: &mut Stage, answered: &Shared) {
    let enough = answered.get() + 20;
    stage.until("it is answered", |_| answered.get() >= enough);
}

#[test]
#[ignore = "long"]
fn a_planned_restart_of_the_leader_applies_no_request_twice() {
    for (seed, mode) in [
        (1, ThreadingMode::OneCore),
        (2, ThreadingMode::Shared),
        (3, ThreadingMode::Dedicated),
    ] {
        let mut stage = Stage::new(seed);
        (stage.mode, stage.log_channel) = (mode, "aeron:udp?term-length=1m");
        stage.start_all();
        let answered = start_asker(&mut stage);
        for _ in 0..3 {
            let leader = stage.leader().unwrap();
            stage.terminate(leader);
            stage.start(leader);
            stage.until("it follows", |stage| {
                let shown = stage.shown(leader);
                shown.is_some_and(|it| it.is_settled() && !it.is_leader())
            });
            await_answers(&mut stage, &answered);
        }
    }
}

/// The answering service runs in its own process. On the leader, it stalls for much longer than an
/// election takes, just before the leader is stopped or asked to transfer leadership. The client
/// must still get each answer, with no request applied twice.
#[test]
fn a_slow_service_answers_before_its_leader_hands_over() {
    for change_leader in [transfer, Stage::terminate] {
        let (mut stage, answered, _) = change_leader_in_stall(60_000_000, change_leader);
        await_answers(&mut stage, &answered);
    }
}

/// The service stalls for longer than the leader waits for it. It then answers late after a
/// transfer, and never after a stop. In neither case may the client send the committed request
/// again.
#[test]
fn a_request_is_applied_once_if_a_service_stalls_beyond_a_planned_change_of_leader() {
    for (change_leader, is_answered) in [(transfer as Ending, true), (Stage::terminate, false)] {
        let (mut stage, answered, counts) = change_leader_in_stall(800_000_000, change_leader);
        let before = answered.get();
        stage.run_for(100_000_000);
        let leader = stage.leader().unwrap();
        assert_eq!((answered.get(), counts[leader].get()), (before, before + 1));
        if is_answered {
            await_answers(&mut stage, &answered);
        }
    }
}

/// A way to end a member's leadership.
type Ending = fn(&mut Stage, usize);

fn transfer(stage: &mut Stage, _leader: usize) {
    stage.request_transfer(None).unwrap();
}

/// Changes the leader while its service is stalled. Returns the fixture, the client's count of
/// answers, and each member's count of applied requests.
fn change_leader_in_stall(stall_ns: u64, change_leader: Ending) -> (Stage, Shared, [Shared; 3]) {
    let counts: [Shared; 3] = Default::default();
    let mut stage = Stage::new(4);
    stage.log_channel = "aeron:udp?term-length=1m";
    stage.service = |_| Box::new(Idle);
    stage.set = |settings| settings.cluster.context.service_count = 2;
    let service = |member: usize| Counting::new(counts[member].clone(), 0, 1);
    let services = stage.start_with_second_services(ALL, service);
    let leader = stage.settle();
    let answered = start_asker(&mut stage);
    stage.act(Act::Stall(services[leader], stall_ns));
    change_leader(&mut stage, leader);
    stage.await_successor_of(leader);
    (stage, answered, counts)
}

/// The leader is stopped just after its election, while it is still writing its files. If the
/// completion of a write were lost, its process would never exit.
#[test]
fn a_leader_that_is_stopped_with_writes_in_flight_ends() {
    for step in 0..8 {
        let mut stage = Stage::new(1);
        stage.start_each(ALL);
        stage.await_leader();
        stage.run_for(step * 1_000_000);
        let leader = stage.leader().unwrap();
        stage.terminate(leader);
    }
}
