//! The distinct error log (spec 01 §6).

use loom::thread;
use taranis_runtime::mem::{
    Region,
    error_log::{DistinctErrorLog, ErrorLogReader},
};

use crate::explore;

/// A reader sees only complete records, even in a region that held an earlier log.
///
/// Fails if the length is relaxed or stored before the text, or if the next record's length is not
/// zeroed.
#[test]
fn a_record_that_is_seen_is_complete() {
    explore(3, || {
        let region = Region::heap(128);
        region.write_text_of_an_earlier_log();
        let mut log = DistinctErrorLog::new(region.clone()).unwrap();
        let recording = thread::spawn(move || {
            log.record(5, 1, "text").unwrap();
            log.record(6, 1, "text").unwrap();
        });
        ErrorLogReader::new(region).read(0, |error| {
            assert_eq!((error.text, error.first_ms), (&b"text"[..], 5));
            assert!((1..=2).contains(&error.count));
            assert!((5..=6).contains(&error.last_ms));
        });
        recording.join().unwrap();
    });
}

trait StaleLog {
    fn write_text_of_an_earlier_log(&self);
}

impl StaleLog for Region {
    /// Writes three stale records of 32 bytes each.
    fn write_text_of_an_earlier_log(&self) {
        for at in [0, 32, 64] {
            self.word32(at).unwrap().store_relaxed(32);
            self.word32(at + 24).unwrap().store_relaxed(-1);
        }
    }
}
