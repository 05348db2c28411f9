//! Tests of which streams an agenda visits, and when.

use taranis_runtime::{
    clock::Now,
    mem::{Region, Word32, Word64},
};

use super::*;
use crate::log::append::notice::AppendNotice;

const SWEEP_NS: i64 = 32;
const STREAMS: i64 = 1_000;

/// An agenda, the scheduler under test, with streams that each wake when one shared integer
/// changes.
struct Fixture {
    agenda: Agenda,
    words: Vec<Word64>,
    /// The requests for notifications, if the writers of the words send any.
    notices: Vec<AppendNotice>,
    /// The window of each stream, if the words are positions.
    window: Option<i64>,
    now_ns: i64,
}

impl Fixture {
    /// Returns a fixture in which all streams have been idle for a long time.
    fn idle() -> Self {
        let region = Region::heap(8 * STREAMS as usize);
        let mut fixture = Self {
            agenda: Agenda::new(Some(SWEEP_NS)),
            words: (0..STREAMS as usize)
                .map(|at| region.word64(8 * at).unwrap())
                .collect(),
            notices: Vec::new(),
            window: None,
            now_ns: 0,
        };
        (0..STREAMS).for_each(|id| fixture.agenda.add(id));
        assert_eq!(fixture.cycle(1, Depth::Quick).len() as i64, STREAMS);
        assert_eq!(fixture.cycle(2 * RECENT_NS, Depth::Quick), []);
        fixture
    }

    /// Advances the time, and returns the streams that the next duty cycle visits.
    fn cycle(&mut self, step_ns: i64, depth: Depth) -> Vec<i64> {
        self.cycle_with(step_ns, depth, |_| Next::Rest)
    }

    fn cycle_with(&mut self, step_ns: i64, depth: Depth, next: impl Fn(i64) -> Next) -> Vec<i64> {
        self.now_ns += step_ns;
        let now = Now {
            mono_ns: self.now_ns,
            epoch_ns: 0,
        };
        let mut visited = Vec::new();
        for _ in 0..self.agenda.begin_visits(Probe::new(now, depth)) {
            self.agenda.visit_next(|id, watches| {
                watches.add(&self.words[id as usize]);
                watches.notice = self.notices.get(id as usize).cloned();
                self.window.inspect(|window| watches.set_window(*window));
                visited.push(id);
                next(id)
            });
        }
        visited
    }

    fn write(&self, id: i64) {
        self.words[id as usize].add_release(1);
    }
}

#[test]
fn a_write_to_an_idle_stream_is_found_within_one_sweep_and_the_next_one_at_once() {
    let mut fixture = Fixture::idle();
    for id in [700, 31, 999] {
        fixture.write(id);
        let sweep = (0..STREAMS / 4).flat_map(|_| fixture.cycle(4 * SWEEP_NS, Depth::Quick));
        assert_eq!(sweep.collect::<Vec<_>>(), [id]);
        fixture.write(id);
        assert_eq!(fixture.cycle(0, Depth::Quick), [id]);
    }
}

#[test]
fn a_thread_that_sleeps_between_its_cycles_sweeps_all_streams_each_time() {
    let mut fixture = Fixture::idle();
    fixture.write(900);
    assert_eq!(fixture.cycle(1_000_000, Depth::Quick), [900]);
}

/// A sweep that caught up at its usual rate would itself take as long as the delay before it.
#[test]
fn a_busy_thread_sweeps_only_a_part_of_its_streams_in_each_cycle() {
    let mut fixture = Fixture::idle();
    (0..STREAMS).for_each(|id| fixture.write(id));
    let found = fixture.cycle(100 * CATCH_UP_NS, Depth::Quick).len();
    assert!((100..=100 + ALWAYS_POLLED).contains(&found), "{found}");
}

#[test]
fn no_write_is_missed_before_the_thread_parks() {
    let mut fixture = Fixture::idle();
    fixture.write(500);
    assert_eq!(fixture.cycle(0, Depth::Quick), []);
    assert_eq!(fixture.cycle(0, Depth::Thorough), [500]);
}

#[test]
fn a_short_move_of_a_position_waits_for_the_deferral_or_for_a_park() {
    for (window, stride) in [(1 << 20, 4_096), (32 << 10, 2_048), (1_408, 64)] {
        let mut fixture = Fixture::idle();
        fixture.window = Some(window);
        fixture.write(5);
        assert_eq!(fixture.cycle(0, Depth::Thorough), [5]);
        fixture.words[5].store_release(stride - 1);
        assert_eq!(fixture.cycle(0, Depth::Quick), []);
        fixture.write(5);
        assert_eq!(fixture.cycle(0, Depth::Quick), [5]);
        for (step_ns, depth) in [(DEFERRAL_NS, Depth::Quick), (0, Depth::Thorough)] {
            fixture.write(5);
            assert_eq!(fixture.cycle(0, Depth::Quick), []);
            assert_eq!(fixture.cycle(step_ns, depth), [5]);
        }
    }
}

#[test]
fn streams_that_were_active_once_are_not_polled_for_ever() {
    let mut fixture = Fixture::idle();
    (0..STREAMS).for_each(|id| fixture.write(id));
    assert_eq!(fixture.cycle(0, Depth::Thorough).len() as i64, STREAMS);
    fixture.cycle(2 * RECENT_NS, Depth::Quick);
    assert_eq!(fixture.agenda.recent.len(), ALWAYS_POLLED);
}

#[test]
fn a_notification_wakes_its_stream_at_once() {
    let mut fixture = Fixture::idle();
    fixture.agenda.notifications().notifier(640).notify();
    assert_eq!(fixture.cycle(0, Depth::Quick), [640]);
}

#[test]
fn streams_whose_writers_notify_are_not_swept_until_another_writer_joins() {
    let mut fixture = Fixture::idle();
    fixture.notices = (0..STREAMS)
        .map(|_| AppendNotice::new(Word32::alone(0)))
        .collect();
    fixture.notices.iter().for_each(AppendNotice::offer);
    (0..STREAMS).for_each(|id| fixture.agenda.wake(id));
    fixture.cycle(0, Depth::Quick);
    fixture.cycle(0, Depth::Thorough);
    // This write has missed the request.
    fixture.write(300);
    assert_eq!(fixture.cycle(NOTICE_GRACE_NS, Depth::Quick), [300]);
    let polled = ALWAYS_POLLED + 1;
    assert_eq!(fixture.agenda.recent.len(), polled);
    assert_eq!(fixture.agenda.notified, STREAMS as usize - polled);

    fixture.write(500);
    assert_eq!(fixture.cycle(0, Depth::Thorough), []);
    assert!(fixture.notices[500].take_request());
    fixture.notices[600].add_publisher();
    for id in [500, 600] {
        fixture.agenda.notifications().notifier(id).notify();
        assert_eq!(fixture.cycle(0, Depth::Quick), [id]);
        fixture.write(id);
        assert_eq!(fixture.cycle(0, Depth::Quick), [id]);
    }
    fixture.cycle(2 * RECENT_NS, Depth::Quick);
    fixture.write(600);
    assert_eq!(fixture.cycle(0, Depth::Thorough), [600]);
}

/// Heartbeats visit an idle stream about as often as it would stop being polled.
#[test]
fn visits_that_find_no_change_do_not_keep_a_stream_polled() {
    let mut fixture = Fixture::idle();
    (0..STREAMS).for_each(|id| fixture.write(id));
    fixture.cycle(0, Depth::Thorough);
    for _ in 0..3 {
        (0..STREAMS).for_each(|id| fixture.agenda.wake(id));
        fixture.cycle(RECENT_NS / 2, Depth::Quick);
    }
    assert_eq!(fixture.agenda.recent.len(), ALWAYS_POLLED);
}

#[test]
fn housekeeping_runs_in_slices_behind_the_data() {
    let mut fixture = Fixture::idle();
    (0..STREAMS).for_each(|id| fixture.agenda.wake(id));
    let due_ns = fixture.now_ns + 1;
    fixture.cycle_with(0, Depth::Quick, |_| Next::RestUntil(due_ns));
    fixture.now_ns = due_ns;
    fixture.agenda.wake(999);
    let mut visited = fixture.cycle(0, Depth::Quick);
    assert_eq!((visited[0], visited.len()), (999, 1 + BACKLOG_SLICE));
    while fixture.agenda.has_backlog() {
        visited.extend(fixture.cycle(0, Depth::Quick));
    }
    assert_eq!(visited[1..], (0..STREAMS).collect::<Vec<_>>());
}

#[test]
fn the_earliest_deadline_counts_and_fires_once() {
    let mut fixture = Fixture::idle();
    let start_ns = fixture.now_ns;
    for delay_ns in [900, 100, 500] {
        fixture.agenda.wake(7);
        fixture.cycle_with(0, Depth::Quick, |_| Next::RestUntil(start_ns + delay_ns));
    }
    assert_eq!(fixture.cycle(99, Depth::Quick), []);
    assert_eq!(fixture.cycle(1, Depth::Quick), [7]);
    assert_eq!(fixture.cycle(1_000, Depth::Quick), []);
}

#[test]
fn removing_streams_leaves_the_others_watched() {
    let mut fixture = Fixture::idle();
    (0..STREAMS).for_each(|id| fixture.write(id));
    let halve = |id| if id % 2 == 0 { Next::Gone } else { Next::Rest };
    fixture.cycle_with(0, Depth::Thorough, halve);
    (0..STREAMS).for_each(|id| fixture.write(id));
    let mut visited = fixture.cycle(0, Depth::Quick);
    visited.sort_unstable();
    assert_eq!(visited, (1..STREAMS).step_by(2).collect::<Vec<_>>());
}
