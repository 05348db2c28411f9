use std::collections::BTreeMap;

use taranis_runtime::cycle::Rng;

use super::Timers;

/// Fires all due timers as a leader would. Returns their ids and the new log position.
fn fire(timers: &mut Timers, now: i64, mut position: i64) -> (Vec<i64>, i64) {
    let mut fired = Vec::new();
    while let Some(id) = timers.next_due(now) {
        position += 64;
        timers.on_event(id, now, position);
        fired.push(id);
    }
    (fired, position)
}

fn pending(timers: &Timers) -> Vec<(i64, i64)> {
    timers.pending().collect()
}

#[test]
fn timers_fire_by_deadline_and_then_by_id_and_never_early_09_8() {
    let mut timers = Timers::default();
    for (id, deadline) in [(9, 50), (3, 50), (4, 40), (5, 60), (6, -1), (7, i64::MIN)] {
        timers.schedule(id, deadline, Some(0));
    }
    assert_eq!(timers.next_deadline(), Some(i64::MIN));
    assert_eq!(fire(&mut timers, 50, 0).0, [7, 6, 4, 3, 9]);
    assert_eq!(pending(&timers), [(5, 60)]);
    assert_eq!(fire(&mut timers, 59, 640).0, [0; 0]);
    assert_eq!(fire(&mut timers, 60, 640).0, [5]);
}

#[test]
fn scheduling_the_same_id_reschedules_a_timer_and_cancelling_removes_it() {
    let mut timers = Timers::default();
    timers.schedule(1, 10, Some(0));
    timers.schedule(1, 30, Some(0));
    assert_eq!(pending(&timers), [(1, 30)]);
    assert!(timers.cancel(1));
    assert!(!timers.cancel(1));
    assert!(timers.is_empty());
}

/// Compares the heap with a simple map as the model.
#[test]
fn the_timer_queue_behaves_like_a_sorted_map() {
    let (mut timers, mut model) = (Timers::default(), BTreeMap::new());
    let mut rng = Rng::with_seed(7);
    for step in 0..20_000 {
        let id = rng.i64(0..300);
        match rng.u8(0..10) {
            0..6 => {
                let deadline = step + rng.i64(0..500);
                timers.schedule(id, deadline, None);
                model.insert(id, deadline);
            }
            6..8 => assert_eq!(timers.cancel(id), model.remove(&id).is_some()),
            _ => {
                let first = model.iter().map(|(id, deadline)| (*deadline, *id)).min();
                let due = first.filter(|(deadline, _)| *deadline <= step);
                assert_eq!(timers.next_due(step), due.map(|(_, id)| id));
                if let Some((_, id)) = due {
                    model.remove(&id);
                    timers.on_event(id, step, step + 1);
                    timers.forget(step + 1);
                }
            }
        }
        assert_eq!(timers.len(), model.len());
    }
    let mut all: Vec<_> = model
        .iter()
        .map(|(id, deadline)| (*id, *deadline))
        .collect();
    all.sort_unstable_by_key(|(id, deadline)| (*deadline, *id));
    assert_eq!(pending(&timers), all);
}

#[test]
fn a_rolled_back_timer_fires_again_and_a_committed_one_does_not_09_12_2() {
    let mut timers = Timers::default();
    for id in 1..=3 {
        timers.schedule(id, id * 10, Some(0));
    }
    let (fired, _) = fire(&mut timers, 30, 1_000);
    assert_eq!(fired, [1, 2, 3]);
    timers.take_back(1_064);
    assert_eq!(pending(&timers), [(2, 20), (3, 30)]);
    // A rolled-back event may survive in the next leader's log, and is then applied again.
    timers.on_event(2, 30, 1_128);
    assert_eq!(pending(&timers), [(3, 30)]);
}

/// If a service has rescheduled or cancelled a timer since it fired, a rollback of the event must
/// not restore the old deadline.
#[test]
fn a_rollback_does_not_restore_a_timer_that_was_rescheduled_or_cancelled() {
    let mut timers = Timers::default();
    for id in 1..=3 {
        timers.schedule(id, 10, Some(0));
    }
    fire(&mut timers, 10, 1_000);
    timers.schedule(1, 99, Some(500));
    timers.cancel(2);
    assert_eq!(pending(&timers), [(1, 99)]);
    timers.take_back(1_000);
    assert_eq!(pending(&timers), [(3, 10), (1, 99)]);
}

/// One id has two events. Rolling back only the second must restore the second deadline, and keep
/// the first event.
#[test]
fn two_events_of_one_id_are_rolled_back_one_at_a_time() {
    let mut timers = Timers::default();
    timers.schedule(1, 10, Some(0));
    timers.on_event(1, 10, 1_000);
    timers.schedule(1, 20, Some(900));
    timers.on_event(1, 20, 2_000);
    timers.take_back(1_000);
    assert_eq!(pending(&timers), [(1, 20)]);
    // This request predates the remaining event and was due by then, so it has already fired.
    timers.schedule(1, 10, Some(950));
    assert!(timers.is_empty());
}

/// A service reads the log later than its consensus module. No timer may be lost or fire twice.
#[test]
fn a_timer_that_a_slow_service_schedules_after_its_event_does_not_fire_again() {
    for requested_at in [|at| Some(at), |_| None] {
        let mut timers = Timers::default();
        timers.on_event(1, 10, 1_000);
        timers.on_event(1, 20, 2_000);
        timers.schedule(1, 10, requested_at(900));
        timers.schedule(1, 20, requested_at(1_000));
        assert!(timers.is_empty());
        timers.schedule(1, 20, requested_at(2_000));
        assert_eq!(pending(&timers), [(1, 20)], "after both events");
    }
}

#[test]
fn an_event_for_an_old_deadline_keeps_the_rescheduled_timer() {
    let mut timers = Timers::default();
    timers.schedule(1, 50, Some(900));
    timers.on_event(1, 10, 1_000);
    assert_eq!(pending(&timers), [(1, 50)]);
}

/// A leader may append the event of a timer that its service has already cancelled. That event must
/// not affect the next timer with the same id. In Aeron, a follower would lose that timer.
#[test]
fn an_event_of_a_cancelled_timer_does_not_remove_a_later_timer_with_its_id() {
    let mut timers = Timers::default();
    timers.schedule(1, 10, Some(800));
    timers.cancel(1);
    timers.on_event(1, 10, 1_000);
    timers.schedule(1, 5, Some(1_000));
    assert_eq!(pending(&timers), [(1, 5)]);
}

#[test]
fn events_are_kept_until_services_have_read_them() {
    let mut timers = Timers::default();
    for id in 0..10 {
        timers.on_event(id, 10, 1_000 + id);
    }
    timers.forget(1_004);
    assert_eq!(timers.unread_events(), 5);
    timers.forget(i64::MAX);
    assert_eq!(timers.unread_events(), 0);
    timers.schedule(7, 10, None);
    assert_eq!(pending(&timers), [(7, 10)]);
}

#[test]
fn timers_loaded_from_a_snapshot_equal_the_original_ones() {
    let mut timers = Timers::default();
    for id in 0..100 {
        timers.schedule(id, id * 37 % 50, Some(0));
    }
    let mut loaded = Timers::default();
    for (id, deadline) in timers.pending() {
        loaded.load(id, deadline);
    }
    assert_eq!(pending(&loaded), pending(&timers));
    assert_eq!(fire(&mut loaded, 99, 0), fire(&mut timers, 99, 0));
}

#[test]
fn only_the_due_timers_of_a_million_pending_ones_fire() {
    const MILLION: i64 = 1_000_000;
    // A permutation of the deadlines below one million.
    let deadline = |id| id * 7_919 % MILLION;
    let mut timers = Timers::default();
    for id in 0..MILLION {
        timers.schedule(id, deadline(id), Some(0));
    }
    assert!(timers.cancel(0));
    let (fired, _) = fire(&mut timers, 9_999, 0);
    assert!(fired.into_iter().map(deadline).eq(1..10_000));
    assert_eq!(timers.len(), 990_000);
}
