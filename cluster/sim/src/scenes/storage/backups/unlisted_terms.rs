//! Tests of a backup that has recorded the first events of terms, and was killed before it listed them
//! (09 §18).

use super::*;

/// Begins a new term, and fills two term buffers in it.
fn change_leader(stage: &mut Stage) {
    let leader = stage.settle();
    stage.transfer_to((leader + 1) % 3);
    stage.call(30);
}

/// Returns a cluster whose stopped backup has a snapshot, and three later terms that it does not list.
fn with_unlisted_terms() -> Stage {
    let (mut stage, _) = keeping_all();
    stage.call(3);
    stage.snapshot(&ALL);
    back_up_all(&mut stage);
    let listed = stage.entries(BACKUP);
    (0..3).for_each(|_| change_leader(&mut stage));
    back_up_all(&mut stage);
    stage.write_entries(BACKUP, &listed);
    stage
}

#[track_caller]
fn assert_restores(stage: &mut Stage) {
    let (count, whole) = (stage.count(), terms(stage, 0));
    assert_eq!(restore_all(stage), count);
    for member in ALL {
        assert_eq!(terms(stage, member)[..whole.len()], whole);
    }
}

#[test]
fn members_list_the_last_terms_of_a_backup() {
    assert_restores(&mut with_unlisted_terms());
}

/// A backup in format 7 lists such terms as empty once it has seen the next one.
#[test]
fn members_mend_terms_that_are_wrongly_listed_as_empty() {
    for has_later_snapshot in [false, true] {
        let mut stage = with_unlisted_terms();
        change_leader(&mut stage);
        if has_later_snapshot {
            stage.snapshot(&ALL);
        }
        stage.wipe(BACKUP);
        back_up_all(&mut stage);
        let (whole, mut entries) = (terms(&stage, 0), stage.entries(BACKUP));
        let [(first, _), .., (last, base)] = whole[whole.len() - 5..] else {
            unreachable!();
        };
        for entry in entries.iter_mut().filter(|it| it.is_valid_term()) {
            if (first..last).contains(&entry.leadership_term_id) {
                entry.log_position = base;
            }
            if entry.leadership_term_id > first {
                entry.term_base_log_position = base;
            }
        }
        stage.write_entries(BACKUP, &entries);
        assert_restores(&mut stage);
    }
}

#[test]
fn a_backup_lists_the_terms_of_its_log_before_it_extends_that() {
    let mut stage = with_unlisted_terms();
    change_leader(&mut stage);
    back_up_all(&mut stage);
    assert_eq!(terms(&stage, BACKUP), terms(&stage, 0));
}

#[test]
fn a_backup_that_does_not_list_the_present_term_keeps_its_copy() {
    let mut stage = with_unlisted_terms();
    let log = log_recording(&stage);
    stage.snapshot(&ALL);
    back_up_all(&mut stage);
    assert_eq!(log_recording(&stage), log);
    assert_eq!(stage.snapshots(BACKUP), stage.snapshots(0));
    assert_eq!(terms(&stage, BACKUP), terms(&stage, 0));
}
