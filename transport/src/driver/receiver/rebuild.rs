//! The tracking of an image's rebuild position, and of the position and window to advertise to the
//! sender as subscribers consume data (spec 03 §4.7).
//!
//! The conductor runs this for an image whenever data has arrived or a subscriber has moved. It
//! accesses the log buffer but does no I/O.
//!
//! Space does not have to be cleaned before it is advertised, because the
//! [`Inserter`](crate::log::Inserter) deals with the stale data from the previous rotation as
//! packets arrive.

use super::congestion::{Congestion, CongestionInputs};
use crate::{
    driver::image_state::WindowUpdate,
    log::{GapScanner, Rebuilt},
};

/// The length of the first part of a gap, which every scan examines.
const MEASURED_ALWAYS: i64 = 32 << 10;
/// The number of window updates per window of consumed data, where Aeron has 4. A batch of datagrams can
/// fill a whole window at once, and earlier updates shorten the sender's stall.
const UPDATES_PER_WINDOW: i32 = 8;

/// The conductor's gap scanner and receiver window for one image.
#[derive(Debug)]
pub(crate) struct Rebuild {
    scanner: GapScanner,
    advertised: WindowUpdate,
    congestion: Congestion,
    /// Whether the next window update must be published, however small the change.
    is_urgent: bool,
    /// The position at which the last long gap ended when it was measured.
    long_gap_end: i64,
}

impl Rebuild {
    pub(crate) fn new(scanner: GapScanner, join_position: i64, congestion: Congestion) -> Self {
        let advertised = WindowUpdate {
            position: join_position,
            window: congestion.window(),
        };
        Self {
            scanner,
            advertised,
            congestion,
            is_urgent: true,
            long_gap_end: 0,
        }
    }

    /// Returns the end of the contiguous data after `from`, and the first gap beyond it.
    pub(crate) fn scan(&self, from: i64, high_water_mark: i64) -> Rebuilt {
        self.scanner.scan(from, high_water_mark)
    }

    /// Like [`Self::scan`], but measures a long gap only once, and not for every datagram that shortens
    /// it. The result may therefore include data that has since arrived far inside the gap.
    pub(crate) fn scan_for_nak(&mut self, from: i64, high_water_mark: i64) -> Rebuilt {
        let end_of = |found: Rebuilt| found.gap.map(|it| found.position + i64::from(it.length));
        let limit = from + MEASURED_ALWAYS;
        if limit < self.long_gap_end {
            let mut near = self.scan(from, limit);
            let is_long = end_of(near) == Some(limit);
            if let Some(gap) = &mut near.gap {
                if is_long {
                    gap.length += (self.long_gap_end - limit) as i32;
                }
                return near;
            }
        }
        let found = self.scan(from, high_water_mark);
        self.long_gap_end = end_of(found).unwrap_or(0);
        found
    }

    /// Lets congestion control adapt the window. A static window does not change.
    pub(crate) fn adapt(&mut self, slowest: i64, seen: CongestionInputs) {
        let has_moved = slowest > self.advertised.position;
        self.is_urgent |= self
            .congestion
            .adapt(CongestionInputs { has_moved, ..seen });
    }

    /// Returns the position and window to advertise when the slowest subscriber is at `slowest`, or
    /// `None` if the change is too small.
    pub(crate) fn window_update(&mut self, slowest: i64) -> Option<WindowUpdate> {
        let window = self.congestion.window();
        // Window growth also counts as progress, because the rest of the old window may be too
        // short for the next datagram.
        let before = self.advertised.position + i64::from(self.advertised.window);
        let step = i64::from(self.advertised.window / UPDATES_PER_WINDOW);
        if !self.is_urgent && slowest + i64::from(window) <= before + step {
            return None;
        }
        self.is_urgent = false;
        self.advertised = WindowUpdate {
            position: self.advertised.position.max(slowest),
            window,
        };
        Some(self.advertised)
    }

    /// Has the next window update published, however small the change.
    pub(crate) const fn make_urgent(&mut self) {
        self.is_urgent = true;
    }

    /// Returns whether congestion control will enlarge the window as time passes.
    pub(crate) fn is_growing(&self) -> bool {
        self.congestion.is_growing()
    }

    /// Returns the current receiver window, in bytes.
    pub(crate) fn window(&self) -> i32 {
        self.congestion.window()
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::mem::Region;

    use super::*;
    use crate::{
        driver::receiver::image_tests::{TERM, datagram},
        log::{
            Constants, Kind, LogBuffer,
            layout::{PAGE_SIZE_MIN, log_length},
        },
    };

    #[test]
    fn a_long_gap_is_not_measured_again_while_data_arrives_at_its_start() {
        let constants = Constants {
            kind: Kind::Image,
            ..Constants::default()
        };
        let region = Region::heap(log_length(TERM, PAGE_SIZE_MIN));
        let mut log = LogBuffer::create(region, constants, 0).unwrap();
        let mut inserter = log.take_inserter().unwrap();
        let congestion = Congestion::Static { window: TERM };
        let mut rebuild = Rebuild::new(log.gap_scanner(), 0, congestion);
        let mut gap_after_arrival = |position| {
            inserter.insert_frames(position, &datagram(position, &[32]), 64);
            let gap = rebuild.scan_for_nak(0, 64_064).gap.unwrap();
            (gap.term_offset, gap.term_offset + gap.length)
        };
        assert_eq!(gap_after_arrival(64_000), (0, 64_000));
        assert_eq!(gap_after_arrival(0), (64, 64_000));
        // Only a scan of the whole gap would find this frame.
        assert_eq!(gap_after_arrival(48_000), (64, 64_000));
        assert_eq!(gap_after_arrival(16_000), (64, 16_000));
    }
}
