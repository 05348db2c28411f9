//! A loom model of the sequence lock.

use loom::thread;
use taranis_runtime::mem::{
    Region,
    seqlock::{seqlock, seqlock_bytes},
};

use crate::explore;

/// A reader never sees a mix of words from two updates.
///
/// The writer stores a `begin` sequence number before the words and an `end` number after them. The
/// test fails if the writer's or the reader's fence is removed, if `end` is relaxed, or if `begin`
/// is stored after the words.
#[test]
fn sets_are_never_mixed() {
    explore(3, || {
        let region = Region::heap(seqlock_bytes(2));
        let (mut writer, mut reader) = seqlock::<2>(&region, 0).unwrap();
        let writing = thread::spawn(move || {
            writer.publish([1, 10]);
            writer.publish([2, 20]);
        });
        for _ in 0..2 {
            if let Some([one, ten]) = reader.take() {
                assert_eq!(ten, 10 * one);
            }
        }
        writing.join().unwrap();
        if let Some(last) = reader.take() {
            assert_eq!(last, [2, 20]);
        }
    });
}
