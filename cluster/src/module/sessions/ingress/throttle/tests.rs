//! Tests of the throttle in a model of a leader, its services, a client that sends batches, and another client
//! with one request at a time.

use std::{collections::VecDeque, ops::Range};

use taranis_runtime::cycle::Rng;

use super::*;

const US: i64 = 1_000;
const MS: i64 = 1_000 * US;
const SECOND: i64 = 1_000 * MS;
const STEP_NS: i64 = MS;
const SLOW_TICK_NS: i64 = 10 * MS;
/// The most messages that one poll of the ingress takes.
const POLL_MAX: i64 = 2_000;

/// A service, which counts in messages.
#[derive(Clone, Debug, Default)]
struct Service {
    cost_ns: i64,
    /// The most messages after which it shows its position.
    batch_max: i64,
    pauses: Vec<Range<i64>>,
    done: i64,
    shown: i64,
    batch_end: i64,
    /// The time that it has spent on its next message.
    spent_ns: i64,
}

impl Service {
    fn new(cost_ns: i64, batch_max: i64) -> Self {
        Self {
            cost_ns,
            batch_max,
            ..Self::default()
        }
    }

    /// Works for one step, and returns the time for which it has had nothing to do.
    fn work(&mut self, committed: i64) -> i64 {
        self.spent_ns += STEP_NS;
        loop {
            if self.done == self.batch_end {
                self.shown = self.done;
                self.batch_end = committed.min(self.done + self.batch_max);
            }
            if self.done == self.batch_end {
                return std::mem::take(&mut self.spent_ns).min(STEP_NS);
            }
            let count = (self.batch_end - self.done).min(self.spent_ns / self.cost_ns);
            if count == 0 {
                return 0;
            }
            self.done += count;
            self.spent_ns -= count * self.cost_ns;
        }
    }
}

/// The leader, which counts in messages of one length.
#[derive(Debug)]
struct Leader {
    throttle: Throttle,
    length: i64,
    round_trip_ns: i64,
    commit_stalls: Vec<Range<i64>>,
    /// The first is the slowest.
    services: Vec<Service>,
    now_ns: i64,
    appended: i64,
    committed: i64,
    /// For each step of the last round trip, the end of the log, and whether a message was held back.
    replicating: VecDeque<(i64, bool)>,
    /// The messages of the batches that wait on the ingress, and the end of the last one in the log.
    unsent: i64,
    batch_end: i64,
    /// The time for which a service has worked, and for which all have lacked held messages.
    busy_ns: i64,
    starved_ns: i64,
}

/// The client with one request at a time.
#[derive(Debug, Default)]
struct Other {
    /// The end of its last request in the log.
    end: i64,
    is_appended: bool,
    /// The time that its request has waited outside of stalls. It is negative while the client thinks.
    waited_ns: i64,
}

impl Leader {
    fn new(wait_ns: i64, round_trip_ns: i64, services: Vec<Service>) -> Self {
        Self {
            throttle: Throttle::new(wait_ns),
            length: 192,
            round_trip_ns,
            commit_stalls: Vec::new(),
            services,
            now_ns: 0,
            appended: 0,
            committed: 0,
            replicating: VecDeque::new(),
            unsent: 0,
            batch_end: 0,
            busy_ns: 0,
            starved_ns: 0,
        }
    }

    /// Returns a leader on a local network with the default timeouts and one service.
    fn local(cost_ns: i64) -> Self {
        Self::new(400 * MS, MS, vec![Service::new(cost_ns, 50)])
    }

    fn window(&self) -> i64 {
        let windows = self.throttle.windows.as_ref();
        let [bytes, weight] =
            windows.map_or([FIRST_WINDOW; 2], |it| it.each_ref().map(|it| it.limit(0)));
        (bytes / self.length).min(weight / MESSAGE_WEIGHT)
    }

    fn done(&self) -> i64 {
        self.services.iter().map(|it| it.done).min().unwrap()
    }

    /// As in the consensus module, the throttle is asked if a message waits, and at each slow tick.
    fn poll_ingress(&mut self, other: Option<&mut Other>) {
        if self.unsent == 0 && other.is_none() && self.now_ns % SLOW_TICK_NS != 0 {
            return;
        }
        let length = self.length;
        let log = Progress {
            appended: self.appended * length,
            committed: self.committed * length,
            now_ns: self.now_ns,
        };
        let shown = || self.services.iter().map(|it| it.shown * length).min();
        let allowance = self.throttle.allowance(log, self.appended, shown);
        let admits = |at: i64, previous: i64| allowance.admits(at * length, at, previous * length);
        let most = self.appended + self.unsent.min(POLL_MAX);
        while self.appended < most && admits(self.appended, self.batch_end) {
            (self.appended, self.unsent) = (self.appended + 1, self.unsent - 1);
            self.batch_end = self.appended;
        }
        if let Some(other) = other.filter(|it| admits(self.appended, it.end)) {
            self.appended += 1;
            (other.end, other.is_appended) = (self.appended, true);
        }
    }

    /// Runs one step, and returns whether something has stalled in it.
    fn step(&mut self, other: Option<&mut Other>) -> bool {
        self.now_ns += STEP_NS;
        let now_ns = self.now_ns;
        let covers = |stalls: &[Range<i64>]| stalls.iter().any(|it| it.contains(&now_ns));
        self.poll_ingress(other);
        self.replicating.push_back((self.appended, self.unsent > 0));
        let (mut is_stalled, mut was_held) = (covers(&self.commit_stalls), false);
        while !is_stalled && self.replicating.len() as i64 * STEP_NS > self.round_trip_ns {
            (self.committed, was_held) = self.replicating.pop_front().unwrap();
        }
        let mut idle_ns = STEP_NS;
        for service in &mut self.services {
            if covers(&service.pauses) {
                is_stalled = true;
            } else {
                idle_ns = idle_ns.min(service.work(self.committed));
            }
        }
        self.busy_ns += STEP_NS - idle_ns;
        self.starved_ns += idle_ns * i64::from(was_held && !is_stalled);
        is_stalled
    }

    /// Offers this many messages in each step. Returns the most that have waited on the ingress after a step.
    fn run(&mut self, ns: i64, offered: i64) -> i64 {
        let steps = (0..ns / STEP_NS).map(|_| {
            self.unsent += offered;
            self.step(None);
            self.unsent
        });
        steps.max().unwrap()
    }
}

const CASE_NS: i64 = 30 * SECOND;

fn pick<const N: usize>(rng: &mut Rng, values: [i64; N]) -> i64 {
    values[rng.usize(..N)]
}

/// Draws up to two stalls, which often meet the start of the first batch.
fn draw_stalls(rng: &mut Rng, first_batch_ns: i64) -> Vec<Range<i64>> {
    let stalls = (0..rng.usize(..3)).map(|_| {
        let anywhere_ns = rng.i64(0..CASE_NS);
        let begin_ns = pick(
            rng,
            [first_batch_ns - MS, first_batch_ns + 20 * MS, anywhere_ns],
        );
        begin_ns..begin_ns + pick(rng, [20 * MS, 300 * MS, 1_500 * MS, 4 * SECOND])
    });
    stalls.collect()
}

/// Draws a cost from 50 µs to 100 ms. Aeron's container gets up to 25 ms, at which a batch takes over a second.
fn draw_cost(rng: &mut Rng, is_java: bool) -> i64 {
    rng.i64(50 * US..100 * US) << rng.u32(..if is_java { 9 } else { 11 })
}

/// Runs the case of a seed. Returns the use of the slowest service in percent, and the other client's longest
/// wait beyond stalls and the round trip.
fn run_case(seed: u64) -> (i64, i64) {
    let rng = &mut Rng::with_seed(seed);
    let wait_ns = pick(rng, [125 * MS, 250 * MS, 400 * MS]);
    let round_trip_ns = pick(rng, [0, MS, 5 * MS, 30 * MS, 140 * MS, 250 * MS]);
    let is_java = rng.bool();
    let (mut batch_ns, cost_ns) = (rng.i64(MS..3 * SECOND), draw_cost(rng, is_java));
    // Aeron's container shows its position after 50 messages, and ours after at most 50 ms.
    let batch_max = |cost_ns: i64| {
        if is_java {
            50
        } else {
            (50 * MS / cost_ns).clamp(1, 50)
        }
    };
    let services = (1..=rng.i64(1..=3)).map(|divisor| Service {
        pauses: draw_stalls(rng, batch_ns),
        ..Service::new(cost_ns / divisor, batch_max(cost_ns / divisor))
    });
    let mut leader = Leader::new(wait_ns, round_trip_ns, services.collect());
    leader.length = pick(rng, [96, 192, 1_408, 8_192]);
    leader.commit_stalls = draw_stalls(rng, batch_ns);
    let anywhere_ns = rng.i64(0..CASE_NS) / MS * MS;
    let (change_ns, think_ns) = (
        pick(rng, [anywhere_ns, -1]),
        pick(rng, [0, 20 * MS, SECOND]),
    );

    let (mut other, mut exempt_to) = (Other::default(), 0);
    let (mut longest_ns, mut is_exempt) = (0, false);
    while leader.now_ns < CASE_NS {
        if leader.now_ns >= batch_ns {
            if leader.batch_end == 0 {
                // The cost is still unknown.
                exempt_to = leader.appended + FIRST_WINDOW / leader.length + 1;
            }
            let work_ns = pick(rng, [300 * MS, 2 * SECOND, 20 * SECOND]);
            leader.unsent += work_ns / leader.services[0].cost_ns;
            batch_ns += rng.i64(work_ns / 2..work_ns * 3 / 2);
        }
        if leader.now_ns == change_ns {
            let (before_ns, cost_ns) = (cost_ns, draw_cost(rng, is_java));
            for (divisor, service) in (1..).zip(&mut leader.services) {
                (service.cost_ns, service.batch_max) =
                    (cost_ns / divisor, batch_max(cost_ns / divisor));
            }
            leader.unsent = leader.unsent * before_ns / cost_ns;
            if cost_ns > before_ns {
                exempt_to = exempt_to.max(leader.appended + leader.window());
            }
        }
        let is_unsent = other.waited_ns >= 0 && !other.is_appended;
        let is_stalled = leader.step(is_unsent.then_some(&mut other));
        other.waited_ns += STEP_NS * i64::from(!is_stalled);
        is_exempt |= leader.done() < exempt_to;
        if !is_exempt {
            longest_ns = longest_ns.max(other.waited_ns - round_trip_ns);
        }
        if other.is_appended && leader.done() >= other.end {
            (other.is_appended, other.waited_ns, is_exempt) = (false, -think_ns, false);
        }
    }
    let percent = 100 * leader.busy_ns / (leader.busy_ns + leader.starved_ns);
    (percent, longest_ns)
}

#[test]
fn the_slowest_service_stays_busy_and_another_client_waits_for_at_most_a_second() {
    for seed in 0..200 {
        let (percent, longest_ns) = run_case(seed);
        assert!(percent >= 90, "seed {seed}: {percent} %");
        assert!(longest_ns <= SECOND, "seed {seed}: {longest_ns} ns");
    }
}

#[test]
fn a_flood_of_cheap_messages_is_held_back_only_in_the_first_round_trips_of_a_term() {
    for (round_trip_ns, offered) in [(0, 1_000), (MS, 1_000), (140 * MS, 8), (140 * MS, 500)] {
        let mut leader = Leader::new(125 * MS, round_trip_ns, vec![Service::new(100, 2_000)]);
        leader.run(14 * (round_trip_ns + STEP_NS), offered);
        assert_eq!(leader.run(5 * SECOND, offered), 0, "{round_trip_ns}");
        leader.run(60 * SECOND, 0);
        assert_eq!(leader.run(STEP_NS, POLL_MAX), 0, "{round_trip_ns}");
    }
}

#[test]
fn a_short_pause_of_the_service_or_the_commits_holds_back_no_steady_traffic() {
    let mut leader = Leader::local(100);
    leader.run(SECOND, 10);
    leader.services[0].pauses.push(2_000 * MS..2_300 * MS);
    leader.commit_stalls.push(3_000 * MS..3_300 * MS);
    assert_eq!(leader.run(3 * SECOND, 10), 0);
}

#[test]
fn the_window_of_earlier_cheap_traffic_ends_with_the_first_queue() {
    let mut leader = Leader::local(100);
    leader.run(SECOND, 1_000);
    leader.run(2 * SECOND, 0);
    leader.services[0].cost_ns = 4 * MS;
    for _ in 0..3_000 {
        leader.run(STEP_NS, 2);
        assert!((leader.appended - leader.done()) * 4 * MS < 500 * MS);
    }
}

#[test]
fn the_window_grows_by_bounded_steps() {
    let mut leader = Leader::new(400 * MS, 140 * MS, vec![Service::new(1, 2_000)]);
    for _ in 0..1_000 {
        leader.run(STEP_NS, POLL_MAX);
        let shown = leader.services[0].shown + 1;
        assert!(leader.window() <= (GROWTH * shown).max(FIRST_WINDOW / leader.length));
    }
    assert!(leader.window() > 10_000);
}

#[test]
fn neither_a_stopped_service_nor_a_lost_quorum_lifts_the_limit() {
    for (is_quorum_lost, offered) in [(false, 0), (false, 1), (true, 0), (true, 1)] {
        let services = vec![Service::new(4 * MS, 12), Service::new(100, 50)];
        let mut leader = Leader::new(400 * MS, MS, services);
        leader.run(2 * SECOND, offered);
        let stalls = match is_quorum_lost {
            true => &mut leader.commit_stalls,
            false => &mut leader.services[1].pauses,
        };
        stalls.push(2 * SECOND..i64::MAX);
        leader.run(20 * SECOND, 10);
        assert!((leader.appended - leader.done()) * 4 * MS < 450 * MS);
    }
}

#[test]
fn a_service_that_reads_no_log_shows_no_progress_when_it_appears() {
    let mut throttle = Throttle::new(400 * MS);
    let mut limit_at = |now_ns, applied| {
        let (appended, committed) = (1 << 30, 1 << 30);
        let log = Progress {
            appended,
            committed,
            now_ns,
        };
        throttle.allowance(log, 0, || applied).limit
    };
    assert_eq!(limit_at(0, None), FIRST_WINDOW);
    assert_eq!(limit_at(MS, Some(1 << 20)), (1 << 20) + FIRST_WINDOW);
    assert_eq!(limit_at(2 * MS, None), (1 << 20) + FIRST_WINDOW);
    assert_eq!(limit_at(3 * MS, Some(2 << 20)), (2 << 20) + FIRST_WINDOW);
}

#[test]
fn a_few_long_messages_open_no_window_for_many_short_ones() {
    let mut throttle = Throttle::new(400 * MS);
    let allowances = (0..=10).map(|messages| {
        let (appended, committed) = (messages << 20, messages << 20);
        let log = Progress {
            appended,
            committed,
            now_ns: messages * 10 * MS,
        };
        throttle.allowance(log, messages, || Some(committed))
    });
    let last = allowances.fold(Allowance::UNLIMITED, |_, it| it);
    assert!(last.limit > 40 << 20);
    assert_eq!(last.message_limit, 10 + GROWTH * 10);
}

#[test]
fn a_session_without_unapplied_messages_is_admitted_beyond_the_limit() {
    let allowance = Allowance {
        limit: 2_000,
        message_limit: 10,
        pack_limit: 1,
        applied: 1_000,
    };
    assert!(allowance.admits(2_000, 10, 1_900) && allowance.admits(3_000, 20, 1_000));
    assert!(!allowance.admits(2_032, 10, 1_032) && !allowance.admits(2_000, 11, 1_032));
}
