use super::{PENDING_MAX, ServiceMessages, service_of};
use crate::{consensus::codecs::SessionMessage, module::error::ModuleError};

const FIRST: i64 = i64::MIN + 1;

fn with(messages: &[&str]) -> ServiceMessages {
    let mut tracker = ServiceMessages::new(0, PENDING_MAX);
    for message in messages {
        tracker.on_message(3, message.as_bytes()).unwrap();
    }
    tracker
}

/// Appends all pending messages as a leader would, at 64 bytes each.
fn append(tracker: &mut ServiceMessages, mut position: i64) -> Vec<(i64, String)> {
    let mut appended = Vec::new();
    while let Some((id, payload)) = tracker.next_to_append() {
        appended.push((id - FIRST, String::from_utf8(payload.to_vec()).unwrap()));
        position += 64;
        tracker.on_appended(position);
    }
    appended
}

fn is(appended: &[(i64, String)], expected: &[(i64, &str)]) -> bool {
    appended
        .iter()
        .map(|(id, text)| (*id, text.as_str()))
        .eq(expected.iter().copied())
}

#[test]
fn message_ids_encode_the_service_id_and_differ_from_client_session_ids_09_9_1() {
    assert_eq!(service_of(7), None);
    for service_id in 0..10 {
        let mut tracker = ServiceMessages::new(service_id, PENDING_MAX);
        tracker.on_message(0, b"x").unwrap();
        let (id, _) = tracker.next_to_append().unwrap();
        assert_eq!(id, i64::from(service_id) << 56 | i64::MIN | 1);
        assert_eq!(service_of(id), usize::try_from(service_id).ok());
    }
}

#[test]
fn a_leader_appends_each_message_once_and_drops_it_when_it_is_committed_09_9_3() {
    let mut tracker = with(&["a", "b", "c"]);
    assert!(is(
        &append(&mut tracker, 0),
        &[(0, "a"), (1, "b"), (2, "c")]
    ));
    tracker.sweep(127);
    assert_eq!(tracker.len(), 2);
    tracker.on_message(3, b"d").unwrap();
    assert!(is(&append(&mut tracker, 192), &[(3, "d")]));
    tracker.sweep(256);
    assert!(tracker.is_empty());
}

#[test]
fn messages_that_an_election_rolls_back_are_appended_again_09_12_2() {
    let mut tracker = with(&["a", "b", "c"]);
    append(&mut tracker, 0);
    tracker.take_back(64);
    assert!(is(&append(&mut tracker, 64), &[(1, "b"), (2, "c")]));
    // The next leader's log already contains the second message.
    tracker.take_back(64);
    tracker.on_log_message(FIRST + 1, 128);
    assert!(is(&append(&mut tracker, 128), &[(2, "c")]));
}

#[test]
fn a_member_keeps_unappended_messages_and_drops_those_already_in_the_log_09_9_2() {
    let mut tracker = with(&["a", "b"]);
    tracker.on_log_message(FIRST, 64);
    assert_eq!(tracker.len(), 1);
    tracker.on_log_message(FIRST + 3, 256);
    assert!(tracker.is_empty());
    for late in ["c", "d", "e"] {
        tracker.on_message(3, late.as_bytes()).unwrap();
    }
    assert!(is(&append(&mut tracker, 256), &[(4, "e")]));
    tracker.on_log_message(FIRST, 64);
    assert_eq!(tracker.len(), 1, "what is read again says nothing");
}

#[test]
fn exceeding_the_limit_of_pending_messages_is_fatal() {
    let mut tracker = ServiceMessages::new(0, 100);
    tracker.on_message(3, &[1; 10]).unwrap();
    let full = tracker.on_message(3, &[2; 10]).unwrap_err();
    assert!(full.ends_node(), "{full}");
    assert!(matches!(
        full,
        ModuleError::PendingMessagesFull {
            messages: 1,
            max: 100,
            ..
        }
    ));
}

/// The service wrongly sends messages only on the leader. A follower must report that once, and
/// must not drop its own service's next message.
#[test]
fn messages_that_only_the_leaders_service_sent_are_reported_once_and_drop_no_later_one() {
    let mut tracker = with(&["a"]);
    tracker.on_log_message(FIRST + 2, 192);
    tracker.check_missed(191).unwrap();
    let missed = tracker.check_missed(192).unwrap_err();
    assert!(matches!(
        missed,
        ModuleError::MissedMessages { messages: 2, .. }
    ));
    tracker.check_missed(192).unwrap();
    tracker.on_message(3, b"d").unwrap();
    assert!(is(&append(&mut tracker, 192), &[(3, "d")]));
}

/// Exercises compaction of the buffer, which moves payloads instead of wrapping around.
#[test]
fn messages_of_all_lengths_survive_compaction_of_the_buffer() {
    let mut tracker = ServiceMessages::new(0, 1 << 16);
    let message = |n: i64| vec![n as u8; usize::try_from(n * 7 % 301).unwrap()];
    let (mut sent, mut committed) = (0, 0);
    for round in 0..500 {
        for _ in 0..round % 5 {
            tracker.on_message(3, &message(sent)).unwrap();
            sent += 1;
        }
        while committed < sent && (committed + round) % 7 != 0 {
            let (id, payload) = tracker.next_to_append().unwrap();
            assert_eq!((id - FIRST, payload), (committed, &*message(committed)));
            committed += 1;
            tracker.on_appended(committed);
            tracker.sweep(committed);
        }
        let waiting: Vec<_> = tracker.messages().map(|one| one.payload.to_vec()).collect();
        assert_eq!(waiting, (committed..sent).map(message).collect::<Vec<_>>());
    }
}

fn load(from: &ServiceMessages) -> Result<ServiceMessages, ModuleError> {
    let mut loaded = ServiceMessages::new(0, PENDING_MAX);
    loaded.load(&from.tracker());
    for message in from.messages() {
        loaded.load_message(&message)?;
    }
    loaded.check_loaded()?;
    Ok(loaded)
}

#[test]
fn a_snapshot_restores_pending_messages_09_9_4() {
    let mut tracker = with(&["a", "b", "c"]);
    append(&mut tracker, 0);
    tracker.sweep(64);
    // Two messages of 48 bytes each, including record header, session header and alignment.
    assert_eq!(tracker.tracker().pending_message_capacity, 96);
    let mut loaded = load(&tracker).unwrap();
    assert!(is(&append(&mut loaded, 64), &[(1, "b"), (2, "c")]));
    loaded.sweep(192);
    let next = loaded.tracker().next_service_session_id;
    assert_eq!(next, FIRST + 3);
    load(&loaded).unwrap();
}

#[test]
fn a_snapshot_with_a_missing_or_out_of_order_message_is_refused() {
    let tracker = with(&["a", "b"]);
    let messages: Vec<SessionMessage<'_>> = tracker.messages().collect();
    let mut loaded = ServiceMessages::new(0, PENDING_MAX);
    loaded.load(&tracker.tracker());
    assert!(loaded.load_message(&messages[1]).is_err());
    loaded.load_message(&messages[0]).unwrap();
    assert!(loaded.check_loaded().is_err());
    loaded.load_message(&messages[1]).unwrap();
    loaded.check_loaded().unwrap();
}
