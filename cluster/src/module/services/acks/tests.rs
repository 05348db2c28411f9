//! Tests of how the services' acks are collected.

use super::*;

fn ack(service_id: i32, ack_id: i64, log_position: i64, relevant_id: i64) -> ServiceAck {
    ServiceAck {
        log_position,
        timestamp: 0,
        ack_id,
        relevant_id,
        service_id,
    }
}

fn acks(list: &[ServiceAck]) -> Acks {
    let mut acks = Acks::of(1);
    for one in list {
        acks.queue(*one).unwrap();
    }
    acks
}

#[test]
fn a_full_queue_is_not_reported_as_an_unknown_service() {
    let mut acks = acks(&[ack(0, 1, 0, 0); ACKS_MAX]);
    let error = acks.queue(ack(0, 2, 0, 0)).unwrap_err().to_string();
    assert!(error.contains("already has 64 acks queued"), "{error}");
}

#[test]
fn only_the_snapshot_acks_of_aerons_services_name_recordings() {
    for (joined, expected) in [(NO_RELEVANT_ID, &[5][..]), (joined_log("log"), &[])] {
        let mut acks = acks(&[ack(0, 0, 0, 71), ack(0, 1, 0, joined)]);
        assert!(acks.take(0, None).unwrap() && acks.take(0, Some("log")).unwrap());
        acks.queue(ack(0, 2, 96, 5)).unwrap();
        acks.queue(ack(0, 3, 192, NO_RELEVANT_ID)).unwrap();
        assert_eq!(acks.take_recordings_of_aerons(), expected);
        assert_eq!(acks.take_recordings_of_aerons(), [0; 0]);
    }
}

#[test]
fn an_ack_round_completes_when_all_services_have_acked_in_sequence_09_10_1() {
    let mut acks = Acks::of(2);
    acks.queue(ack(0, 0, 0, 71)).unwrap();
    assert!(!acks.take(0, None).unwrap());
    acks.queue(ack(1, 0, 0, 72)).unwrap();
    assert!(acks.take(0, None).unwrap());
    assert!(!acks.take(96, Some("new")).unwrap());
    acks.queue(ack(0, 2, 96, -1)).unwrap();
    assert!(matches!(
        acks.take(96, Some("new")),
        Err(ModuleError::AckOutOfSequence {
            ack_id: 1,
            received_ack_id: 2,
            ..
        })
    ));
    assert!(matches!(
        acks.queue(ack(2, 0, 0, 1)),
        Err(ModuleError::UnknownService {
            service_id: 2,
            last: 1
        })
    ));
}

/// Aeron's services do not name the log that they joined, so its start position identifies it.
#[test]
fn a_late_ack_of_an_aeron_service_is_skipped_if_its_log_began_at_another_position() {
    let mut acks = acks(&[ack(0, 0, 0, 71)]);
    assert!(acks.take(0, None).unwrap());
    for position in [96, 128] {
        acks.on_join(position, "another");
    }
    acks.queue(ack(0, 1, 96, -1)).unwrap();
    assert!(!acks.take(128, Some("second")).unwrap());
    acks.queue(ack(0, 2, 128, -1)).unwrap();
    assert!(acks.take(128, Some("second")).unwrap());
}

/// Aeron's acks of two logs with the same start position look alike, so one ack is left over.
/// It must not block the next log.
#[test]
fn a_surplus_ack_does_not_block_the_next_log() {
    let mut acks = acks(&[ack(0, 0, 0, 71)]);
    assert!(acks.take(0, None).unwrap());
    for position in [96, 96] {
        acks.on_join(position, "another");
    }
    acks.queue(ack(0, 1, 96, -1)).unwrap();
    assert!(acks.take(96, Some("second")).unwrap());
    acks.queue(ack(0, 2, 96, -1)).unwrap();
    acks.on_join(128, "another");
    assert!(!acks.take(128, Some("third")).unwrap());
    acks.queue(ack(0, 3, 128, -1)).unwrap();
    assert!(acks.take(128, Some("third")).unwrap());
    // An ack is an error if the service was never asked to join a log at its position.
    acks.queue(ack(0, 4, 96, -1)).unwrap();
    acks.on_join(160, "another");
    assert!(acks.take(160, Some("fourth")).is_err());
}

#[test]
fn an_aeron_ack_for_two_logs_at_one_position_counts_once_the_service_reads_the_second() {
    let mut acks = acks(&[ack(0, 0, 0, 71)]);
    assert!(acks.take(0, None).unwrap());
    acks.on_join(96, "another");
    acks.queue(ack(0, 1, 96, -1)).unwrap();
    assert!(acks.is_unambiguous(96, |_| false), "there is no other");
    acks.on_join(96, "another");
    assert!(!acks.is_unambiguous(96, |_| false));
    assert!(acks.is_unambiguous(96, |client_id| client_id == 71));
}

/// A service that fails to start stops the module, even while another service is still
/// starting.
#[test]
fn a_service_that_fails_to_start_stops_the_module_at_once_09_2_3() {
    let mut acks = Acks::of(3);
    acks.queue(ack(0, 0, 0, 71)).unwrap();
    assert!(!acks.take(0, None).unwrap());
    acks.queue(ack(2, 0, 0, -1)).unwrap();
    assert!(matches!(
        acks.take(0, None),
        Err(ModuleError::ServiceFailed { service_id: 2 })
    ));
}

/// A second start-up ack means that two containers have the same id, or that one was restarted.
/// The module must stop, because the second service lacks the first one's state.
#[test]
fn a_second_start_up_ack_of_a_service_stops_the_module_09_10_1() {
    let mut acks = acks(&[ack(0, 0, 0, 71)]);
    assert!(acks.take(0, None).unwrap());
    let again = acks.queue(ack(0, 0, 0, 72)).unwrap_err();
    assert!(matches!(again, ModuleError::ServiceTwice { service_id: 0 }));
    assert!(again.ends_node());
}

#[test]
fn services_that_have_not_acked_are_listed_by_id() {
    let mut acks = Acks::of(3);
    assert!(!acks.have_started());
    for (id, client_id) in [(1, 71), (0, 70)] {
        acks.queue(ack(id, 0, 0, client_id)).unwrap();
    }
    assert_eq!(acks.silent().collect::<Vec<_>>(), [2]);
    acks.queue(ack(2, 0, 0, 72)).unwrap();
    assert!(acks.take(0, None).unwrap() && acks.have_started());
    assert_eq!(acks.unreached(96).collect::<Vec<_>>(), [0, 1, 2]);
    acks.queue(ack(1, 1, 96, 5)).unwrap();
    assert_eq!(acks.unreached(96).collect::<Vec<_>>(), [0, 2]);
}

/// A replay must stay open for the slowest service, but not for one that has finished reading
/// it.
#[test]
fn only_services_that_have_not_finished_a_log_count_as_its_remaining_readers() {
    let mut acks = Acks::of(2);
    for id in [0, 1] {
        acks.queue(ack(id, 0, 0, 70 + i64::from(id))).unwrap();
    }
    assert!(acks.take(0, None).unwrap());
    acks.on_join(0, "replay");
    assert_eq!(acks.remaining_readers(|_| false), 2);
    acks.queue(ack(0, 1, 0, joined_log("replay"))).unwrap();
    assert_eq!(acks.remaining_readers(|client_id| client_id == 70), 2);
    assert_eq!(acks.remaining_readers(|_| false), 1);
}

/// An election can restart while a service is still busy with the previous log. Its late ack
/// must not be mistaken for the ack of the next log.
#[test]
fn a_late_ack_of_an_abandoned_log_is_not_mistaken_for_that_of_the_next_log() {
    let (old, new) = (joined_log("old"), joined_log("new"));
    let mut acks = acks(&[ack(0, 0, 0, 71)]);
    assert!(acks.take(0, None).unwrap());
    acks.queue(ack(0, 1, 96, old)).unwrap();
    assert!(!acks.take(96, Some("new")).unwrap());
    acks.queue(ack(0, 2, 96, new)).unwrap();
    assert!(acks.take(96, Some("new")).unwrap());
    let mut aerons = self::acks(&[ack(0, 0, 0, 71)]);
    assert!(aerons.take(0, None).unwrap());
    aerons.queue(ack(0, 1, 128, -1)).unwrap();
    assert!(aerons.take(128, Some("third")).unwrap(), "they don't say");
}

/// An election can abandon a snapshot while a service is writing it, and a log before a service
/// has joined it.
#[test]
fn acks_of_abandoned_snapshots_and_logs_are_not_mistaken_for_later_acks() {
    let (old, new) = (joined_log("old"), joined_log("new"));
    let mut acks = acks(&[ack(0, 0, 0, 71)]);
    assert!(acks.take(0, None).unwrap());
    acks.on_join(96, "new");
    acks.queue(ack(0, 1, 96, new)).unwrap();
    assert!(acks.take(96, Some("new")).unwrap());
    for (ack_id, relevant_id) in [(2, 5), (3, -1)] {
        acks.give_up_snapshot(128);
        acks.queue(ack(0, ack_id, 128, relevant_id)).unwrap();
    }
    acks.on_join(128, "old");
    assert!(!acks.take(128, Some("old")).unwrap());
    acks.queue(ack(0, 4, 128, old)).unwrap();
    assert_eq!(acks.take_snapshot(128).unwrap(), None);
    acks.queue(ack(0, 5, 128, 7)).unwrap();
    let taken = acks.take_snapshot(128).unwrap().unwrap();
    assert_eq!(taken[0].relevant_id, 7);
}

/// Late acks must not block later ones. They come from a slow service that joins a log after
/// its node has moved on, or that reaches an abandoned snapshot.
#[test]
fn late_acks_do_not_block_later_ones() {
    let (old, new) = (joined_log("old"), joined_log("new"));
    let mut acks = Acks::of(2);
    (0..2).for_each(|id| acks.queue(ack(id, 0, 0, 70 + i64::from(id))).unwrap());
    assert!(acks.take(0, None).unwrap());
    acks.on_join(0, "old");
    acks.queue(ack(0, 1, 0, old)).unwrap();
    assert!(!acks.take(0, Some("old")).unwrap());
    let late = acks.take_except_late();
    assert_eq!(late, None, "the second may be one of Aeron's");
    acks.queue(ack(1, 1, 0, old)).unwrap();
    assert!(acks.take(0, Some("old")).unwrap());

    acks.on_join(96, "new");
    acks.queue(ack(0, 2, 96, new)).unwrap();
    assert!(!acks.take(96, Some("new")).unwrap());
    assert_eq!(acks.take_except_late(), Some(vec![1]));
    acks.queue(ack(0, 3, 128, 7)).unwrap();
    assert_eq!(acks.take_snapshot(128).unwrap(), None);
    acks.give_up_snapshot(128);
    for (ack_id, log_position, relevant_id) in [(2, 96, new), (3, 128, 8), (4, 160, 10)] {
        acks.queue(ack(1, ack_id, log_position, relevant_id))
            .unwrap();
    }
    acks.queue(ack(0, 4, 160, 9)).unwrap();
    let taken = acks.take_snapshot(160).unwrap().unwrap();
    let recordings: Vec<_> = taken.iter().map(|ack| ack.relevant_id).collect();
    assert_eq!(recordings, [9, 10]);
}

/// Returns the acks of a Taranis service that has joined a log at position 0.
fn joined() -> Acks {
    let mut acks = acks(&[ack(0, 0, 0, 71), ack(0, 1, 0, joined_log("first"))]);
    assert!(acks.take(0, None).unwrap());
    acks.on_join(0, "first");
    assert!(acks.take(0, Some("first")).unwrap());
    acks
}

#[test]
fn the_ack_of_a_failed_snapshot_is_not_taken_for_the_join_of_a_java_service() {
    let mut acks = joined();
    acks.give_up_snapshot(128);
    acks.on_join(128, "new");
    acks.queue(ack(0, 2, 128, NO_RELEVANT_ID)).unwrap();
    assert!(acks.is_unambiguous(128, |_| false));
    assert!(!acks.take(128, Some("new")).unwrap());
    assert_eq!(acks.take_except_late(), Some(vec![0]));
    assert!(acks.are_ours());
}

#[test]
fn a_late_service_may_ack_an_abandoned_snapshot_after_it_has_joined_a_later_log() {
    for (start, recording_id) in [(128, 7), (160, 7), (160, NO_RELEVANT_ID)] {
        let mut acks = joined();
        acks.on_join(96, "replay");
        acks.give_up_snapshot(128);
        acks.on_join(start, "live");
        acks.queue(ack(0, 2, start, joined_log("live"))).unwrap();
        assert!(acks.take(start, Some("live")).unwrap());
        acks.queue(ack(0, 3, 128, recording_id)).unwrap();
        acks.queue(ack(0, 4, 256, 8)).unwrap();
        assert_eq!(acks.take_snapshot(256).unwrap().unwrap()[0].relevant_id, 8);
    }
}

/// The module waits for each join, or for none as with a late service.
#[test]
fn the_ack_of_a_background_snapshot_may_come_anywhere_among_those_of_joins() {
    const LOGS: [(i64, &str); 3] = [(96, "a"), (96, "b"), (192, "c")];
    for case in 0..16 {
        let (place, awaits_joins, gives_up) = (case % 4, case & 4 != 0, case & 8 != 0);
        let mut acks = acks(&[ack(0, 0, 0, 71), ack(0, 1, 0, joined_log("first"))]);
        assert!(acks.take(0, None).unwrap() && acks.take(0, Some("first")).unwrap());
        acks.await_in_background(96);
        let mut sent: Vec<_> = LOGS
            .iter()
            .map(|(at, log)| (*at, joined_log(log)))
            .collect();
        sent.insert(place, (96, 5));
        let mut unsent = (2..).zip(sent);
        let mut send = |acks: &mut Acks, count| {
            for (id, (at, relevant_id)) in unsent.by_ref().take(count) {
                acks.queue(ack(0, id, at, relevant_id)).unwrap();
            }
        };
        for (index, (at, log)) in LOGS.into_iter().enumerate() {
            acks.on_join(at, log);
            if gives_up && index == 0 {
                acks.give_up_snapshot(96);
            }
            if awaits_joins {
                send(&mut acks, 1 + usize::from(index == place));
                assert!(acks.take(at, Some(log)).unwrap(), "case {case}");
            }
        }
        send(&mut acks, usize::MAX);
        if !gives_up {
            let taken = acks.take_snapshot(96).unwrap().unwrap();
            assert_eq!(taken[0].relevant_id, 5, "case {case}");
        }
        acks.queue(ack(0, 6, 288, 7)).unwrap();
        let next = acks.take_snapshot(288).unwrap().unwrap();
        assert_eq!(next[0].relevant_id, 7, "case {case}");
    }
}
