//! Tests of the terms in a member's `recording.log` (09 §19.4 F, R).

use super::*;
use taranis_cluster::storage::recording_log::layout;

#[test]
fn a_power_cut_loses_no_recording_log_entry_even_if_nothing_else_is_synced() {
    let (mut stage, leader) = Stage::with_settings(unsynced).started();
    stage.restart(leader);
    stage.settle();
    for member in ALL {
        let before = stage.entries(member);
        let host = stage.host(member);
        stage.act(Act::CutPower(host));
        assert!(before.len() > 1);
        assert_eq!(stage.entries(member), before);
    }
}

#[test]
fn a_start_costs_no_archive_requests_for_the_terms_that_its_snapshot_covers() {
    let [few, many] = [2, 20].map(|terms| {
        let (mut stage, mut leader) = Stage::new(1).started();
        for _ in 0..terms {
            stage.request_transfer(None).unwrap();
            stage.await_successor_of(leader);
            leader = stage.settle();
        }
        stage.snapshot(&ALL);
        let follower = (leader + 1) % 3;
        stage.terminate(follower);
        stage.rejoin(follower);
        stage.archive_requests(follower)
    });
    assert!(few > 0 && many <= few * 5 / 4, "{few} {many}");
}

/// Returns the valid terms of a member, with their bases.
pub(super) fn terms(stage: &Stage, member: usize) -> Vec<(i64, i64)> {
    let entries = stage.entries(member).into_iter();
    let valid = entries.filter(layout::Entry::is_valid_term);
    let mut terms: Vec<_> = valid
        .map(|it| (it.leadership_term_id, it.term_base_log_position))
        .collect();
    terms.sort_unstable();
    terms
}

/// Aeron's backup lists only the term of its snapshot and that of its last query.
#[test]
fn terms_that_the_recording_log_does_not_list_are_rebuilt_from_the_log() {
    for (snapshot_after, purges) in [
        (None, false),
        (Some(0), false),
        (Some(2), false),
        (Some(2), true),
    ] {
        let (mut stage, mut leader) = Stage::new(1).started();
        for elections in 0..5 {
            stage.call(2);
            if snapshot_after == Some(elections) && purges {
                stage.purge(&ALL);
            } else if snapshot_after == Some(elections) {
                stage.snapshot(&ALL);
            }
            stage.transfer_to((leader + 1) % 3);
            leader = stage.settle();
        }
        let (whole, count) = (terms(&stage, 0), stage.count());
        let last = whole.last().unwrap().0;
        stage.kill_each(ALL);
        let mut first = 0;
        for member in ALL {
            let mut entries = stage.entries(member);
            let snapshot = entries.iter().rfind(|it| it.is_valid_snapshot());
            let listed = [snapshot.map_or(last, |it| it.leadership_term_id), last];
            entries.retain(|it| !it.is_valid_term() || listed.contains(&it.leadership_term_id));
            stage.write_entries(member, &entries);
            first = if purges { listed[0] } else { 0 };
        }
        stage.start_all();
        assert_eq!(stage.take_faults(), []);
        assert_eq!(stage.count(), count);
        for member in ALL {
            let mut rebuilt = terms(&stage, member);
            rebuilt.retain(|(term, _)| (first..=last).contains(term));
            let expected = whole.iter().filter(|(term, _)| *term >= first);
            assert_eq!(
                rebuilt,
                Vec::from_iter(expected.copied()),
                "{snapshot_after:?} {purges}"
            );
        }
    }
}
