//! The splitting of a log into datagrams, and the batching of datagrams into sends (spec 03 §2.5).
//!
//! With `UDP_SEGMENT`, the kernel accepts several datagrams in one send for little more than the
//! cost of one, provided that all but the last have the same length. A datagram holds whole frames,
//! so consecutive datagrams rarely have the same length when message sizes vary. However, the last
//! datagram may be shorter, and a datagram need not be filled. A send therefore carries at least
//! two datagrams whenever a frame fits after the first one. A publisher can also make its datagrams
//! equal, with filler frames.

use crate::log::{Available, Scanner};

/// The maximum number of datagrams in one send.
const SEGMENTS_MAX: i32 = 64;
/// The maximum number of bytes in one send, slightly below the limit of an IPv4 datagram.
const BYTES_MAX: i32 = 65_000;
/// The number of datagrams by which the prefetch runs ahead of the scan.
const DATAGRAMS_AHEAD: i32 = 4;

/// A sequence of datagrams that is transmitted in one send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Run {
    /// The total length of the datagrams, in bytes.
    pub(super) length: i32,
    /// The bytes of padding after the datagrams, which advance the position but are not sent.
    pub(super) padding: i32,
    /// The length of every datagram but the last, or `None` if there is only one datagram.
    pub(super) segment: Option<u16>,
}

/// The result of scanning the log for data to send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RunScan {
    Nothing,
    /// The first frame does not fit in the remaining window.
    TooLong,
    Run(Run),
}

impl Run {
    /// Returns the number of bytes by which the run advances the position.
    pub(super) fn room(&self) -> i64 {
        i64::from(self.length) + i64::from(self.padding)
    }

    pub(super) fn datagrams(&self) -> i32 {
        let segment = self.segment.map_or(self.length, i32::from).max(1);
        (self.length + segment - 1) / segment
    }
}

/// Returns the next run from `position`. It has at most `datagrams_max` datagrams of at most `mtu`
/// bytes each, totals at most `window` bytes, and stays within one term.
pub(super) fn cut(
    scanner: &Scanner,
    position: i64,
    window: i64,
    mtu: i32,
    datagrams_max: i32,
) -> RunScan {
    let window = i32::try_from(window).unwrap_or(i32::MAX);
    let (first, mut has_filler) = scanner.scan_datagram(position, window.min(mtu));
    let (length, padding) = match first {
        Available::Bytes { length, padding } => (length, padding),
        Available::TooLong { .. } => return RunScan::TooLong,
        Available::Nothing => return RunScan::Nothing,
    };
    let mut run = Run {
        length,
        padding,
        segment: None,
    };
    // The first datagram sets the segment length. If it is half an MTU or less, the run ends with
    // it, because later frames are better sent in full-length datagrams.
    // The same holds for the rest of a filled datagram, which full-length ones follow.
    let is_worth_it = length > mtu / 2 && (length == mtu || !has_filler);
    let bytes_max = window.min(BYTES_MAX);
    let datagrams_max = datagrams_max.min(SEGMENTS_MAX);
    let left = scanner.shape().left_in_term(position);
    let mut last = length;
    while is_worth_it
        && last == length
        && run.padding == 0
        && run.length < left
        && run.datagrams() < datagrams_max
    {
        let at = position + i64::from(run.length);
        scanner.prefetch(at + i64::from(DATAGRAMS_AHEAD * length));
        let limit = length.min(bytes_max - run.length);
        let (found, ends_with_filler) = scanner.scan_datagram(at, limit);
        let Available::Bytes {
            length: next,
            padding,
        } = found
        else {
            break;
        };
        has_filler |= ends_with_filler;
        // Leave a filled datagram whole, or the next run would begin with its short rest.
        if has_filler && limit < length {
            break;
        }
        run.length += next;
        run.padding = padding;
        // `length` is at most 65,000, so the cast is lossless.
        run.segment = Some(length as u16);
        last = next;
    }
    RunScan::Run(run)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use taranis_runtime::mem::Region;

    use super::*;
    use crate::log::{
        Appender, Constants, Kind, LogBuffer,
        layout::{PAGE_SIZE_MIN, log_length},
    };

    const TERM: i32 = 64 * 1024;
    const MTU: i32 = 1_408;

    fn log() -> (Scanner, Appender) {
        let constants = Constants {
            kind: Kind::Exclusive,
            mtu: MTU,
            ..Constants::default()
        };
        let region = Region::heap(log_length(TERM, PAGE_SIZE_MIN));
        let mut log = LogBuffer::create(region, constants, 0).unwrap();
        (log.scanner(), log.take_appender().unwrap())
    }

    /// Returns the position and length of every datagram up to `end`, and the number of runs.
    /// Asserts that each run is valid for a single send.
    fn cut_all(scanner: &Scanner, end: i64, window: i64) -> (Vec<(i64, i32)>, usize) {
        let (mut position, mut runs, mut datagrams) = (0, 0, Vec::new());
        while position < end {
            let RunScan::Run(run) = cut(scanner, position, window, MTU, i32::MAX) else {
                panic!("everything is committed up to {end}, not at {position}");
            };
            assert!(run.length <= BYTES_MAX && i64::from(run.length) <= window);
            assert!((1..=SEGMENTS_MAX).contains(&run.datagrams()));
            assert!(run.length <= scanner.shape().left_in_term(position));
            let segment = run.segment.map_or(run.length, i32::from);
            for at in (0..run.length).step_by(segment as usize) {
                let length = segment.min(run.length - at);
                datagrams.push((position + i64::from(at), length));
            }
            position += run.room();
            runs += 1;
        }
        assert_eq!(position, end);
        (datagrams, runs)
    }

    /// The reference algorithm, which fills one datagram after another with as many frames as fit.
    fn one_by_one(scanner: &Scanner, end: i64) -> Vec<(i64, i32)> {
        let (mut position, mut datagrams) = (0, Vec::new());
        while position < end {
            let Available::Bytes { length, padding } = scanner.scan(position, MTU) else {
                panic!("everything is committed up to {end}, not at {position}");
            };
            datagrams.push((position, length));
            position += i64::from(length) + i64::from(padding);
        }
        datagrams
    }

    fn publish(appender: &mut Appender, length: usize) {
        while appender.offer(&vec![1; length], i64::MAX).is_err() {}
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        /// Messages of equal length produce the same datagrams as without batching, in far fewer
        /// sends. The exception is the end of a term, where padding may need its own datagram.
        #[test]
        fn equal_messages_leave_in_the_same_datagrams(length in 0_usize..2_000, count in 1_usize..60) {
            let (scanner, mut appender) = log();
            for _ in 0..count {
                publish(&mut appender, length);
            }
            let end = appender.position();
            let (datagrams, runs) = cut_all(&scanner, end, i64::MAX);
            let expected = one_by_one(&scanner, end);
            let is_inside = |(position, _): &(i64, i32)| position % i64::from(TERM) < i64::from(TERM - 2 * MTU);
            if length <= 1_376 {
                let inside = |all: Vec<_>| all.into_iter().filter(is_inside).collect::<Vec<_>>();
                prop_assert_eq!(inside(datagrams), inside(expected));
                // Allow two runs per term, because a term exceeds the 65,000-byte limit of a send,
                // and one run to spare.
                prop_assert!(runs <= 1 + 2 * (end as usize / TERM as usize + 1));
            }
        }

        /// For any messages and window, datagrams hold whole frames, with none omitted or repeated.
        #[test]
        fn datagrams_hold_whole_frames_without_a_gap(
            lengths in prop::collection::vec(0_usize..1_377, 1..80),
            window in 1_408_i64..100_000,
        ) {
            let (scanner, mut appender) = log();
            for length in lengths {
                publish(&mut appender, length);
            }
            let end = appender.position();
            let (datagrams, _) = cut_all(&scanner, end, window);
            for (at, (position, length)) in datagrams.iter().enumerate() {
                prop_assert!(*length <= MTU);
                // The datagram must end on a frame boundary, so a scan limited to its length must
                // return exactly that length.
                let found = scanner.scan(*position, *length);
                let Available::Bytes { length: filled, padding } = found else {
                    panic!("{found:?}");
                };
                prop_assert_eq!(filled, *length);
                let next = position + i64::from(length + padding);
                prop_assert_eq!(next, datagrams.get(at + 1).map_or(end, |(next, _)| *next));
            }
        }
    }

    /// With messages of random length, most sends still carry two datagrams.
    #[test]
    fn messages_of_any_length_leave_in_pairs() {
        let (scanner, mut appender) = log();
        let mut random = 1_u32;
        while appender.position() < i64::from(TERM) * 2 {
            random = random.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            publish(&mut appender, 32 + (random >> 16) as usize % 1_345);
        }
        let end = appender.position();
        let (datagrams, runs) = cut_all(&scanner, end, i64::MAX);
        let before = one_by_one(&scanner, end).len();
        assert!(
            runs * 10 < before * 7,
            "{runs} sends for {before} datagrams"
        );
        assert!(
            datagrams.len() * 4 < before * 5,
            "{} datagrams, not {before}",
            datagrams.len()
        );
    }

    #[test]
    fn filled_datagrams_leave_in_long_runs() {
        let (scanner, mut appender) = log();
        appender.pad_datagrams(Some(taranis_runtime::mem::Word64::alone(0)));
        let mut random = fastrand::Rng::with_seed(1);
        while appender.position() < i64::from(TERM) * 2 {
            publish(&mut appender, random.usize(..3_000));
        }
        let (datagrams, runs) = cut_all(&scanner, appender.position(), i64::MAX);
        assert!(
            runs <= 10 && datagrams.len() > 90,
            "{runs} sends for {datagrams:?}"
        );
    }

    #[test]
    fn a_run_does_not_exceed_the_datagram_limit() {
        let (scanner, mut appender) = log();
        for _ in 0..10 {
            publish(&mut appender, 1_000);
        }
        let RunScan::Run(run) = cut(&scanner, 0, 10_000, MTU, 3) else {
            panic!("there is something");
        };
        assert_eq!(
            (run.length, run.segment, run.datagrams()),
            (3 * 1_056, Some(1_056), 3)
        );
    }
}
