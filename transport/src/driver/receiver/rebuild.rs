//! The tracking of an image's rebuild position, and of the position and window to advertise to the
//! sender as subscribers consume data (spec 03 §4.7).
//!
//! The conductor runs this once per duty cycle for each image. It accesses the log buffer but does
//! no I/O.
//!
//! Space does not have to be cleaned before it is advertised, because the
//! [`Inserter`](crate::log::Inserter) deals with the stale data from the previous rotation as
//! packets arrive. If the `clean_ahead` setting is off, this module also zeroes old terms, as Aeron
//! does.

use super::congestion::{Congestion, Seen};
use crate::{
    driver::image_state::Promise,
    log::{Cleaner, GapScanner, Rebuilt},
};

/// What an image starts with.
#[derive(Debug)]
pub(crate) struct RebuildSettings {
    pub(crate) join_position: i64,
    pub(crate) congestion: Congestion,
    /// How often a window is promised anew while it is used up. Datagrams that leave together fill a whole window at once, and a sender
    /// that hears of room earlier stands still for less time.
    pub(crate) promises_per_window: i32,
    /// Where old terms are to be zero all the same, as Aeron's are.
    pub(crate) cleaner: Option<Cleaner>,
}

/// The conductor's side of an image's flow.
#[derive(Debug)]
pub(crate) struct Rebuild {
    scanner: GapScanner,
    promised: Promise,
    promises_per_window: i32,
    congestion: Congestion,
    cleaner: Option<Cleaner>,
    /// The sender is to hear of the next promise, however little is new.
    is_urgent: bool,
}

impl Rebuild {
    pub(crate) fn new(scanner: GapScanner, settings: RebuildSettings) -> Self {
        let promised = Promise {
            position: settings.join_position,
            window: settings.congestion.window(),
        };
        Self {
            scanner,
            promised,
            promises_per_window: settings.promises_per_window.max(1),
            congestion: settings.congestion,
            cleaner: settings.cleaner,
            is_urgent: true,
        }
    }

    /// How far the stream is complete, and the first gap behind.
    pub(crate) fn scan(&self, from: i64, high_water_mark: i64) -> Rebuilt {
        self.scanner.scan(from, high_water_mark)
    }

    /// Follows the network with the window, where it is not static.
    pub(crate) fn adapt(&mut self, slowest: i64, seen: Seen) {
        let has_moved = slowest > self.promised.position;
        self.is_urgent |= self.congestion.adapt(Seen { has_moved, ..seen });
    }

    /// What to promise now that the slowest reader is at `slowest`.
    pub(crate) fn promise(&mut self, slowest: i64) -> Option<Promise> {
        let window = self.congestion.window();
        // A window that has grown is news, too: what was left of the old one may be too short for the next datagram.
        let before = self.promised.position + i64::from(self.promised.window);
        let step = i64::from(self.promised.window / self.promises_per_window);
        if !self.is_urgent && slowest + i64::from(window) <= before + step {
            return None;
        }
        self.is_urgent = false;
        if let Some(cleaner) = &mut self.cleaner {
            let spent = slowest - i64::from(cleaner.term_length());
            while cleaner.clean(spent) > 0 {}
        }
        self.promised = Promise {
            position: self.promised.position.max(slowest),
            window,
        };
        Some(self.promised)
    }

    /// The window in force, in bytes.
    pub(crate) fn window(&self) -> i32 {
        self.congestion.window()
    }
}
