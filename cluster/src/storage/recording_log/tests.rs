use std::{fs, time::Duration};

use taranis_runtime::{
    io::OsDisk,
    testing::{FreshDir, peer::Peer},
};

use super::*;
use crate::{
    consensus::protocol::NodeStateEntry,
    storage::node_state::{self, NodeState},
};

const TIMEOUT: Duration = Duration::from_secs(60);
pub(super) const STAMP: TermMetadata = TermMetadata {
    recording_id: 7,
    timestamp: 1_000,
};

/// A recording log in memory, and the file contents that its writes produce.
struct Bench {
    log: RecordingLog,
    file: Vec<u8>,
}

impl Bench {
    fn of(file: Vec<u8>) -> Self {
        let fresh = FreshDir::on_disk("recording-log");
        fs::write(fresh.join(FILE_NAME), &file).unwrap();
        let log = RecordingLog::open(&mut OsDisk, fresh.path(), Durability::Taken).unwrap();
        Self { log, file }
    }

    /// Returns the steps of a change without applying them to the file.
    fn steps(&mut self, change: Change) -> Vec<WriteStep> {
        self.log.steps_of(change, STAMP)
    }

    fn change(&mut self, change: Change) -> &mut Self {
        for step in self.steps(change) {
            apply(&mut self.file, &step, usize::MAX);
        }
        assert_eq!(
            term_history_of(&self.file),
            term_tuples(&self.log.planned),
            "{change:?}"
        );
        self
    }
}

/// Applies a step to `file`, cutting a write off after `most` bytes.
fn apply(file: &mut Vec<u8>, step: &WriteStep, most: usize) {
    match step {
        WriteStep::Write { at, bytes, .. } => {
            let at = usize::try_from(*at).unwrap();
            let bytes = &bytes[..bytes.len().min(most)];
            file.resize(file.len().max(at + bytes.len()), 0);
            file[at..at + bytes.len()].copy_from_slice(bytes);
        }
        WriteStep::Replace { image } => file.clone_from(image),
    }
}

pub(super) type TermTuples = Vec<(i64, i64, Option<i64>)>;

pub(super) fn term_tuples(term_history: &PlannedHistory) -> TermTuples {
    let entries = term_history.entries().iter();
    entries
        .map(|entry| (entry.term, entry.base, entry.end))
        .collect()
}

fn term_history_of(file: &[u8]) -> TermTuples {
    term_tuples(&Bench::of(file.to_vec()).log.planned)
}

const fn term(term: i64, base: i64) -> Change {
    Change::Term { term, base }
}

/// Java's `RecordingLog` must write the same bytes as Taranis, and read what Taranis writes
/// (08 §2.5). The Java test program makes the calls that Aeron's election would make for these
/// changes.
#[test]
fn java_writes_the_same_bytes_and_reads_ours() {
    let theirs = FreshDir::on_disk("recording-log-java");
    let directory = theirs.path().to_str().unwrap();
    let Some(mut java) = Peer::java("tests/peers/FilesPeer.java", &["write", directory]) else {
        return;
    };
    java.ready(TIMEOUT).unwrap();
    java.finish(TIMEOUT).unwrap();
    let mut ours = Bench::of(Vec::new());
    ours.change(term(0, 0))
        .change(term(2, 960))
        .change(term(3, 4_096))
        .change(Change::Invalidate { above: 2_048 })
        .change(term(3, 2_048))
        .change(Change::End {
            term: 3,
            end: 8_192,
        });
    assert_eq!(ours.file, fs::read(theirs.join(FILE_NAME)).unwrap());
    let file = fs::read(theirs.join(node_state::FILE_NAME)).unwrap();
    assert_eq!(file, node_state::sample_of_java(3));

    let cache = node_state::PageCache::of(&OsDisk, &[theirs.path()], Durability::Taken);
    let state = NodeState::open_at(&mut OsDisk, theirs.path(), Durability::Taken, cache).unwrap();
    let (proposed, entry) = state.recovered().unwrap();
    assert_eq!(proposed.candidate_term(), 3);
    assert_eq!(
        entry,
        NodeStateEntry::ABSENT,
        "a node that has run Java is not impaired"
    );

    let both = FreshDir::on_disk("recording-log-ours");
    ours.change(Change::Clamp { to: 2_000 });
    fs::write(both.join(FILE_NAME), &ours.file).unwrap();
    fs::write(both.join(node_state::FILE_NAME), node_state::sample(9)).unwrap();
    let directory = both.path().to_str().unwrap();
    let mut java = Peer::java("tests/peers/FilesPeer.java", &["read", directory]).unwrap();
    let lines: Vec<String> = (0..6).map(|_| java.line(TIMEOUT).unwrap()).collect();
    let expected = [
        "TERM 7 0 0 960 1000 true",
        "TERM 7 1 960 960 1000 true",
        "TERM 7 2 960 2000 1000 true",
        "TERM 7 3 2000 2000 1000 true",
        "TERM 7 3 4096 -1 1000 false",
        "CANDIDATE 9 1000 960",
    ];
    assert_eq!(lines, expected);
}

/// Entries that Java wrote are preserved, including standby snapshots, and new entries are appended
/// after them.
#[test]
fn snapshot_entries_of_java_are_kept_and_java_reads_what_we_append() {
    let fresh = FreshDir::on_disk("recording-log-snapshots");
    let mut ours = Bench::of(Vec::new());
    ours.change(term(3, 0));
    fs::write(fresh.join(FILE_NAME), &ours.file).unwrap();
    fs::write(fresh.join(node_state::FILE_NAME), node_state::sample(9)).unwrap();
    let directory = fresh.path().to_str().unwrap();
    let Some(mut java) = Peer::java("tests/peers/FilesPeer.java", &["snapshots", directory]) else {
        return;
    };
    java.ready(TIMEOUT).unwrap();
    java.finish(TIMEOUT).unwrap();
    let mut both = Bench::of(fs::read(fresh.join(FILE_NAME)).unwrap());
    let newest = SnapshotEntry {
        leadership_term_id: 3,
        log_position: 5_120,
    };
    assert_eq!(
        both.log.snapshot(),
        Some(newest),
        "a standby one is not ours"
    );
    let at = At {
        leadership_term_id: 3,
        log_position: 7_168,
        timestamp: 1_000,
    };
    let parts = [(20, 0), (21, NO_SERVICE)].map(|(recording_id, service_id)| Part {
        service_id,
        recording_id,
        end: Some(640),
    });
    let parts = parts.to_vec();
    for step in both.log.steps_of_snapshot(&SnapshotSet { at, parts }) {
        apply(&mut both.file, &step, usize::MAX);
    }
    both.change(term(4, 8_192));
    fs::write(fresh.join(FILE_NAME), &both.file).unwrap();
    let mut java = Peer::java("tests/peers/FilesPeer.java", &["read", directory]).unwrap();
    let mut lines: Vec<String> = Vec::new();
    while lines
        .last()
        .is_none_or(|line| !line.starts_with("CANDIDATE"))
    {
        lines.push(java.line(TIMEOUT).unwrap());
    }
    let ours = "SNAPSHOT 21 3 0 7168 1000 true".to_owned();
    assert!(lines.contains(&ours), "{lines:?}");
    let last_term = "TERM 7 4 8192 -1 1000 true".to_owned();
    assert!(lines.contains(&last_term), "{lines:?}");
    let snapshots = lines.iter().filter(|line| !line.starts_with("TERM"));
    assert_eq!(snapshots.count(), 5 + 2 + 1, "{lines:?}");
}

/// 09 §19.4, "Durable writes": a reported term is on disk, and a crash during a change leaves a
/// valid term history.
#[test]
fn a_crash_inside_a_change_leaves_entries_of_the_old_term_history_or_of_the_new_one() {
    let histories: [&[Change]; 3] = [
        &[],
        &[term(0, 0), Change::End { term: 0, end: 960 }],
        &[term(0, 0), term(1, 960), term(4, 4_096)],
    ];
    let changes = [
        term(5, 8_192),
        term(9, 4_096),
        Change::End {
            term: 4,
            end: 8_192,
        },
        Change::Invalidate { above: 2_000 },
    ];
    for history in histories {
        for change in changes {
            let mut bench = Bench::of(Vec::new());
            for earlier in history {
                bench.change(*earlier);
            }
            let before = term_tuples(&bench.log.planned);
            let steps = bench.steps(change);
            let after = term_tuples(&bench.log.planned);
            let mut file = bench.file.clone();
            for step in &steps {
                let WriteStep::Write { at, bytes, .. } = step else {
                    panic!("{change:?} replaces the file");
                };
                // Only appends can be torn. An overwrite lies within one sector, so it is atomic.
                for most in file.len() - *at as usize..bytes.len() {
                    let mut cut = file.clone();
                    apply(&mut cut, step, most);
                    assert_between(&before, &after, &term_history_of(&cut));
                }
                apply(&mut file, step, usize::MAX);
                assert_between(&before, &after, &term_history_of(&file));
            }
            assert_eq!(term_history_of(&file), after);
        }
    }
}

fn assert_between(before: &TermTuples, after: &TermTuples, found: &TermTuples) {
    for entry in found {
        assert!(
            before.contains(entry) || after.contains(entry),
            "{before:?} .. {after:?}: {found:?}"
        );
    }
    let closed = found.iter().rev().skip(1).all(|entry| entry.2.is_some());
    assert!(closed, "only the last term may be open: {found:?}");
    let terms =
        |term_history: &TermTuples| term_history.iter().map(|entry| entry.0).collect::<Vec<_>>();
    let (before, after, found) = (terms(before), terms(after), terms(found));
    for term in before.iter().filter(|term| after.contains(term)) {
        assert!(
            found.contains(term),
            "{term} is gone: {before:?} .. {after:?}: {found:?}"
        );
    }
}

/// A clamp lowers the entries' positions to the end of a truncated log. `node-state.dat` records
/// that a truncation is in progress, so a node repeats the clamp after a crash (09 §19.4 R). The
/// result must be the same however much of the first attempt was written.
#[test]
fn an_interrupted_clamp_gives_the_same_result_when_repeated() {
    let mut bench = Bench::of(Vec::new());
    bench
        .change(term(0, 0))
        .change(term(1, 960))
        .change(term(2, 4_096))
        .change(term(3, 8_192));
    let clamp = Change::Clamp { to: 2_048 };
    let start = bench.file.clone();
    let steps = bench.steps(clamp);
    let expected = term_tuples(&bench.log.planned);
    assert_eq!(
        expected,
        [
            (0, 0, Some(960)),
            (1, 960, Some(2_048)),
            (2, 2_048, Some(2_048)),
            (3, 2_048, Some(2_048))
        ]
    );
    for done in 0..=steps.len() {
        let mut file = start.clone();
        for step in &steps[..done] {
            apply(&mut file, step, usize::MAX);
        }
        let mut again = Bench::of(file);
        again.change(clamp);
        assert_eq!(
            term_history_of(&again.file),
            expected,
            "after {done} of {} steps",
            steps.len()
        );
    }
}

#[test]
fn rewriting_the_term_history_keeps_invalid_entries() {
    let mut bench = Bench::of(Vec::new());
    bench
        .change(term(0, 0))
        .change(term(1, 960))
        .change(term(2, 4_096));
    bench.change(Change::Invalidate { above: 2_000 });
    let term_history = TermHistory::read(vec![TermEntry {
        term: 0,
        base: 0,
        end: None,
        event_in_log: true,
    }]);
    let content = rewritten(&bench.log.content, &term_history.planned(), STAMP);
    let file: Vec<u8> = content.entries.iter().flat_map(Entry::encode).collect();
    assert_eq!(term_history_of(&file), [(0, 0, None)]);
    let read = layout::decode(&file).unwrap();
    let invalid: Vec<i64> = read
        .entries
        .iter()
        .filter(|entry| !entry.is_valid)
        .map(|entry| entry.leadership_term_id)
        .collect();
    assert_eq!(invalid, [2], "an invalid entry stays one");
}

#[test]
fn a_malformed_file_is_refused_with_its_path_and_byte_offset() {
    let mut bench = Bench::of(Vec::new());
    bench.change(term(0, 0)).change(term(1, 960));
    let fresh = FreshDir::on_disk("recording-log-bad");
    let mut file = bench.file.clone();
    file[64 + layout::TYPE_AT] = 9;
    fs::write(fresh.join(FILE_NAME), &file).unwrap();
    let error = RecordingLog::open(&mut OsDisk, fresh.path(), Durability::Taken).unwrap_err();
    let text = error.to_string();
    assert!(
        text.contains("recording.log: byte 108: entry type is 9; expected 0, 1 or 2"),
        "{text}"
    );
}

#[test]
fn a_term_is_ended_and_the_next_begun_by_one_write_within_a_sector() {
    let mut bench = Bench::of(Vec::new());
    for term in 0..10 {
        let steps = bench.steps(Change::Term {
            term,
            base: term * 96,
        });
        assert_eq!(steps.len(), if term == 8 { 2 } else { 1 }, "{term}");
        for step in &steps {
            apply(&mut bench.file, step, usize::MAX);
        }
        assert_eq!(bench.file, layout::image(&bench.log.content.entries));
    }
}

/// Returns a log with two terms that keeps its invariants.
fn log_of_two_terms() -> RecordingLog {
    let mut bench = Bench::of(Vec::new());
    bench.change(Change::Term { term: 1, base: 0 });
    invariants::check_invariants(&bench.log.content, &bench.log.planned);
    bench.log
}

#[test]
#[should_panic(expected = "the file's terms are not the planned ones")]
fn a_planned_term_without_a_write_is_caught() {
    let mut log = log_of_two_terms();
    log.planned.change(Change::Term { term: 2, base: 64 });
    invariants::check_invariants(&log.content, &log.planned);
}

#[test]
#[should_panic(expected = "the entries overlap")]
fn an_append_that_leaves_the_end_of_the_file_behind_is_caught() {
    let mut log = log_of_two_terms();
    log.content.end -= layout::ALIGNMENT;
    invariants::check_invariants(&log.content, &log.planned);
}
