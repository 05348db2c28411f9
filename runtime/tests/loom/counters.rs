//! Loom models of counters (spec 01 §5).

use loom::thread;
use taranis_runtime::mem::{
    Region, Word64,
    counters::{CountersManager, Label, METADATA_RECORD_LEN, VALUE_RECORD_LEN},
};

use crate::explore;

fn manager() -> CountersManager {
    let values = Region::heap(VALUE_RECORD_LEN);
    let metadata = Region::heap(METADATA_RECORD_LEN);
    CountersManager::new(values, metadata, 0).unwrap()
}

/// A reader that sees a counter as allocated also sees its type, key and label.
///
/// Fails if the counter's allocation state is accessed with relaxed ordering, or stored before the
/// label.
#[test]
fn an_allocated_counter_is_complete() {
    explore(3, || {
        let mut manager = manager();
        let reader = manager.reader();
        let allocating = thread::spawn(move || {
            manager.allocate(0, 7, b"key!", "label").unwrap();
        });
        if let Some(counter) = reader.get(0) {
            assert_eq!(counter.type_id(), 7);
            assert_eq!(counter.key()[..4], *b"key!");
            assert_eq!(counter.label(), "label");
        }
        allocating.join().unwrap();
    });
}

/// After an id is reused, a search never matches the old registration id, and a handle to the old
/// counter never returns the new counter's value.
///
/// Fails if the registration id is not reset, if it is reset after the value, or if the value's
/// reset is relaxed.
#[test]
fn a_reused_id_is_never_mistaken_for_its_previous_counter() {
    explore(3, || {
        let mut manager = manager();
        let reader = manager.reader();
        let id = manager.allocate(0, 7, b"", "").unwrap();
        manager.set_registration_id(id, 1).unwrap();
        manager.atomic(id).unwrap().set(10);
        let last = reader.readable(id).unwrap();
        let reusing = thread::spawn(move || {
            manager.free(0, id).unwrap();
            let id = manager.allocate(0, 8, b"", "").unwrap();
            manager.set_registration_id(id, 2).unwrap();
            manager.atomic(id).unwrap().set(20);
        });
        if let Some(value) = last.get_if_alive() {
            assert_eq!(value, 10);
        }
        if reader.get(id).is_some_and(|counter| counter.type_id() == 8) {
            assert_eq!(reader.find(8, 1), None, "a stale registration id");
        }
        reusing.join().unwrap();
        assert_eq!(last.get_if_alive(), None);
        assert_eq!(reader.find(8, 2), Some(id));
    });
}

/// A reader of a counter's value also sees what the owner stored before it.
///
/// Fails if the value is accessed with relaxed ordering.
#[test]
fn a_reader_of_a_value_sees_what_was_stored_before_it() {
    explore(3, || {
        let mut manager = manager();
        let reader = manager.reader();
        let id = manager.allocate(0, 7, b"", "").unwrap();
        let position = manager.atomic(id).unwrap();
        let other = Word64::alone(0);
        let stored = other.clone();
        let moving = thread::spawn(move || {
            stored.store_relaxed(5);
            position.set(1);
        });
        if reader.get(id).unwrap().value() == 1 {
            assert_eq!(other.load_relaxed(), 5);
        }
        moving.join().unwrap();
    });
}

/// During an append, a reader sees either the old or the new label.
///
/// Fails if the label's length is accessed with relaxed ordering, or stored before its bytes.
#[test]
fn an_appended_label_is_read_without_or_with_what_was_appended() {
    explore(3, || {
        let mut manager = manager();
        let reader = manager.reader();
        let id = manager.allocate(0, 7, b"", "label").unwrap();
        let label = Label::find(&reader, id).unwrap();
        let appending = thread::spawn(move || label.append(" more"));
        let text = reader.get(id).unwrap().label();
        assert!(text == "label" || text == "label more", "{text:?}");
        appending.join().unwrap();
    });
}
