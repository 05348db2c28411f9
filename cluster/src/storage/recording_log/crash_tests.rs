//! Tests that crash the process at every point of a write to `recording.log` (09 §19.4, "Durable
//! writes").

use taranis_runtime::{io::MemoryDisk, testing::forgetful::ForgetfulDisk};

use super::{
    snapshot_tests::open,
    tests::{STAMP, TermTuples, term_tuples},
    *,
};
use crate::storage::file_writer::bench::{Bench, CrashPoint, DIRECTORY, for_each_crash_point};

fn change(log: &mut RecordingLog, change: Change) {
    log.write(Ticket(1), change, STAMP);
}

/// Returns a disk whose recording log has the given pairs of term and base position.
fn disk(terms: &[(i64, i64)]) -> MemoryDisk {
    let mut disk = MemoryDisk::default();
    let mut log = open(&mut disk);
    for &(term, base) in terms {
        change(&mut log, Change::Term { term, base });
    }
    let mut bench = Bench::new(disk, FILE_NAME);
    bench.run(&mut log.writer);
    bench.disk
}

/// Crashes at every point of the change that `ask` queues, and reopens the file. A change that was
/// reported as complete must be there. Otherwise the file may have the old state, the new state or
/// one that `allowed` accepts. Repeating the change must complete it.
fn crash_at_every_point(
    terms: &[(i64, i64)],
    ask: &dyn Fn(&mut RecordingLog),
    allowed: &dyn Fn(&TermTuples) -> bool,
) {
    let start = disk(terms);
    let old = term_tuples(&open(&mut start.clone()).planned);
    let mut log = open(&mut start.clone());
    ask(&mut log);
    let new = term_tuples(&log.planned);
    assert_ne!(old, new, "the change has no effect");
    let mut seen = Vec::new();
    for_each_crash_point(|crash_point: CrashPoint| {
        let mut log = open(&mut start.clone());
        ask(&mut log);
        let mut bench = Bench::new(start.clone(), FILE_NAME);
        let torn = bench.run_to(&mut log.writer, crash_point);
        let is_reported = log.next_done().is_some();
        assert!(is_reported || torn.is_some(), "everything is written");
        let mut again = open(&mut bench.disk);
        let left = term_tuples(&again.planned);
        assert!(
            left == new || (!is_reported && (left == old || allowed(&left))),
            "{crash_point:?}, said: {is_reported}: {old:?} .. {new:?}: {left:?}"
        );
        ask(&mut again);
        let mut bench = Bench::new(bench.disk, FILE_NAME);
        bench.run(&mut again.writer);
        let mut bench = Bench::new(bench.disk, copy::FILE_NAME);
        bench.run(again.copy.as_mut().unwrap());
        let whole = term_tuples(&open(&mut bench.disk).planned);
        assert_eq!(whole, new, "asked again after {crash_point:?}");
        seen.push(left);
        torn
    });
    assert!(seen.contains(&old) && seen.contains(&new), "{seen:?}");
}

const TERM_HISTORY: [(i64, i64); 4] = [(0, 0), (1, 960), (2, 4_096), (3, 8_192)];
const CLOSED: [(i64, i64, Option<i64>); 3] = [
    (0, 0, Some(960)),
    (1, 960, Some(4_096)),
    (2, 4_096, Some(8_192)),
];

/// A crash may leave only the first of a new term's writes, which is safe. Closing the last term
/// does not change how the log ranks in an election. The empty entries for skipped terms rank below
/// the new term, which has not been reported to any member yet.
#[test]
fn a_crash_while_adding_a_term_leaves_a_prefix_of_its_writes_09_19_4_f() {
    let at = 9_600;
    let between = |left: &TermTuples| {
        let closed = [&CLOSED[..], &[(3, 8_192, Some(at))]].concat();
        let gap: Vec<_> = (4..9).map(|term| (term, at, Some(at))).collect();
        (0..=gap.len()).any(|count| *left == [&closed, &gap[..count]].concat())
    };
    let term = |term| move |log: &mut RecordingLog| change(log, Change::Term { term, base: at });
    crash_at_every_point(&TERM_HISTORY, &term(4), &between);
    crash_at_every_point(&TERM_HISTORY, &term(9), &between);
    crash_at_every_point(
        &[],
        &|log| change(log, Change::Term { term: 2, base: 0 }),
        &|left| {
            let gap = [(0, 0, Some(0)), (1, 0, Some(0))];
            gap.starts_with(left)
        },
    );
}

#[test]
fn a_crash_leaves_an_aeron_term_with_its_end_or_without_the_term_09_16_4() {
    let ask = |log: &mut RecordingLog| {
        let (term, base, end) = (4, 9_600, Some(9_984));
        change(log, Change::AeronTerm { term, base, end });
    };
    let closed = [&CLOSED[..], &[(3, 8_192, Some(9_600))]].concat();
    crash_at_every_point(&TERM_HISTORY, &ask, &|left| *left == closed);
}

#[test]
fn a_crash_leaves_the_old_or_the_new_end_of_a_term() {
    let end = |end| move |log: &mut RecordingLog| change(log, Change::End { term: 3, end });
    crash_at_every_point(&TERM_HISTORY, &end(9_600), &|_| false);
    // Every byte of this end position differs from the old one.
    crash_at_every_point(&TERM_HISTORY, &end(0x0102_0304_0506_0700), &|_| false);
}

/// After a log truncation, the entries' positions are lowered (clamped) one entry at a time.
/// `node-state.dat` records that a truncation is in progress, so a node repeats the clamp after a
/// crash, as `crash_at_every_point` does here.
#[test]
fn a_clamp_that_is_repeated_after_a_crash_completes_09_19_4_r() {
    let clamped = |term: i64, base: i64, end| match (base > 2_048, end) {
        (true, _) => (term, 2_048, Some(2_048)),
        (false, Some(end)) => (term, base, Some(2_048.min(end))),
        (false, None) => (term, base, None),
    };
    let old: TermTuples = [&CLOSED[..], &[(3, 8_192, None)]].concat();
    let ask = |log: &mut RecordingLog| change(log, Change::Clamp { to: 2_048 });
    crash_at_every_point(&TERM_HISTORY, &ask, &|left| {
        left.len() == old.len()
            && left
                .iter()
                .zip(&old)
                .all(|(left, old)| left == old || *left == clamped(old.0, old.1, old.2))
    });
}

/// Terms must be invalidated from the highest down, so that a crash leaves a shorter history and
/// never a gap. A member could not lead a follower across a gap in its history (09 §19.4 R).
#[test]
fn terms_are_invalidated_from_the_highest_down_09_19_4_d() {
    let old: TermTuples = [&CLOSED[..], &[(3, 8_192, None)]].concat();
    let ask = |log: &mut RecordingLog| change(log, Change::Invalidate { above: 500 });
    crash_at_every_point(&TERM_HISTORY, &ask, &|left| {
        !left.is_empty() && old.starts_with(left)
    });
}

#[test]
fn a_rebuilt_term_history_is_the_old_one_or_the_new_one_09_19_4_r() {
    let entry = |term, base, end| TermEntry {
        term,
        base,
        end,
        event_in_log: true,
    };
    let term_history = TermHistory::read(vec![
        entry(0, 0, Some(2_048)),
        entry(1, 2_048, Some(2_048)),
        entry(2, 2_048, Some(5_000)),
        entry(3, 5_000, None),
    ]);
    let ask = |log: &mut RecordingLog| log.replace(Ticket(1), term_history.planned(), STAMP);
    crash_at_every_point(&TERM_HISTORY, &ask, &|_| false);
}

/// Changes reach the disk, and are reported as complete, in the order in which they were queued.
#[test]
fn changes_reach_the_disk_in_the_order_in_which_they_were_queued() {
    let changes = [
        Change::End {
            term: 3,
            end: 9_600,
        },
        Change::Term {
            term: 4,
            base: 9_600,
        },
        Change::Term {
            term: 5,
            base: 9_984,
        },
        Change::End {
            term: 5,
            end: 12_288,
        },
    ];
    let start = disk(&TERM_HISTORY);
    let mut log = open(&mut start.clone());
    let last_term = |log: &RecordingLog| log.planned.entries().last().map(|last| last.term);
    let mut after = vec![last_term(&log)];
    for one in changes {
        change(&mut log, one);
        after.push(last_term(&log));
    }
    for_each_crash_point(|crash_point| {
        let mut log = open(&mut start.clone());
        for (number, one) in changes.iter().enumerate() {
            log.write(Ticket(number as u32), *one, STAMP);
        }
        let mut bench = Bench::new(start.clone(), FILE_NAME);
        let torn = bench.run_to(&mut log.writer, crash_point);
        let completed: Vec<_> = std::iter::from_fn(|| log.next_done()).collect();
        let tickets: Vec<u32> = completed.iter().map(|(ticket, _)| ticket.0).collect();
        assert_eq!(tickets, (0..completed.len() as u32).collect::<Vec<_>>());
        let last = last_term(&open(&mut bench.disk));
        let reported = after[completed.len()];
        assert!(
            last >= reported,
            "{crash_point:?}: {last:?} on disk, {reported:?} said"
        );
        torn
    });
}

/// 09 §19.4 F: a member reports a term only after writing it to disk.
#[test]
fn a_term_is_reported_as_on_disk_only_after_it_is_written() {
    let start = disk(&TERM_HISTORY);
    let mut log = open(&mut start.clone());
    let (term, base) = (4, 9_600);
    change(&mut log, Change::Term { term, base });
    assert_eq!(log.term_history().proof(term), None);
    Bench::new(start, FILE_NAME).run(&mut log.writer);
    let (_, outcome) = log.next_done().unwrap();
    assert!(
        matches!(outcome, Outcome::TermHistoryWritten(_)),
        "{outcome:?}"
    );
    assert!(log.term_history().proof(term).is_some());
}

#[test]
fn opening_the_file_syncs_terms_whose_sync_had_failed() {
    let mut after = ForgetfulDisk::new(disk(&TERM_HISTORY), disk(&TERM_HISTORY[..2]));
    let log = RecordingLog::open(&mut after, Path::new(DIRECTORY), Durability::OnDisk).unwrap();
    assert_eq!(
        term_tuples(&open(&mut after.device).planned),
        term_tuples(&log.planned)
    );
}
