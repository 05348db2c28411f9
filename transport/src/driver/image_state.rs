//! The state that the conductor and the receiver continuously share for one image. It is held in
//! atomic words in the driver's private memory.
//!
//! ```text
//!   offset  field                              only writer  reader     ordering
//!   0       position and window to advertise   conductor    receiver   seqlock (03 §4.7)
//!   32      gap: term id and offset, length    conductor    receiver   seqlock (03 §4.8)
//!   64      time of the last packet, ns        receiver     conductor  release/acquire
//!   72      end of stream                      receiver     conductor  release/acquire
//!   80      high-water mark                    receiver     conductor  release/acquire
//!   88      end of contiguous data             receiver     conductor  release/acquire
//!   96      last round-trip time, ns; 0: none  receiver     conductor  release/acquire
//!   128     flag end of stream in status msgs  conductor    receiver   release/acquire
//! ```
//!
//! The receiver also queues the later gaps that it requests, for the conductor's loss report.
//!
//! The counters `rcv-hwm` and `rcv-pos` are only for tools. Any client can write to them, so the
//! driver does not rely on their values.

use std::mem;

use taranis_runtime::mem::{
    OutOfRegion, Region, Word64,
    seqlock::{SeqReader, SeqWriter, seqlock},
};

use super::{
    agenda::{Watches, crosses_stride},
    notifications::Notifier,
    receiver::repairs::BURST,
};
use crate::log::Gap;

const WINDOW_UPDATE: usize = 0;
const GAP: usize = 32;
const LAST_PACKET: usize = 64;
const END_OF_STREAM: usize = 72;
const HIGH_WATER_MARK: usize = 80;
const COMPLETE: usize = 88;
const ROUND_TRIP: usize = 96;
const SIGNAL_EOS: usize = 128;
const BYTES: usize = 192;

/// The conductor's handle to an image's shared state.
#[derive(Debug)]
pub(crate) struct ConductorImageState {
    /// Notifies the receiver of changes that it must act on.
    pub(crate) notifier: Notifier,
    window_update: SeqWriter<2>,
    gap: SeqWriter<2>,
    later_gaps: crossbeam_channel::Receiver<Gap>,
    words: Words,
}

/// The receiver's handle to an image's shared state.
#[derive(Debug)]
pub(crate) struct ReceiverImageState {
    /// Notifies the conductor of changes that it must act on.
    pub(crate) notifier: Notifier,
    window_update: SeqReader<2>,
    gap: SeqReader<2>,
    later_gaps: crossbeam_channel::Sender<Gap>,
    /// The contiguous position at the last report of progress, and whether a gap followed it.
    progress: (i64, bool),
    words: Words,
}

/// The words that both handles refer to.
#[derive(Clone, Debug)]
struct Words {
    last_packet: Word64,
    end_of_stream: Word64,
    high_water_mark: Word64,
    complete: Word64,
    round_trip: Word64,
    signal_eos: Word64,
}

/// The position and receiver window to advertise in status messages. The log buffer can accept data
/// up to `position + window`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WindowUpdate {
    pub(crate) position: i64,
    pub(crate) window: i32,
}

/// Creates both handles for a new image that joins its stream at `join`. `now_ns` counts as the
/// time of the first packet.
pub(crate) fn image_state(
    join: i64,
    now_ns: i64,
) -> Result<(ConductorImageState, ReceiverImageState), OutOfRegion> {
    let region = Region::cache_lines(BYTES);
    let (promise_writer, window_update) = seqlock(&region, WINDOW_UPDATE)?;
    let (gap_writer, gap) = seqlock(&region, GAP)?;
    let (later_sender, later_gaps) = crossbeam_channel::bounded(2 * BURST);
    let words = Words {
        last_packet: region.word64(LAST_PACKET)?,
        end_of_stream: region.word64(END_OF_STREAM)?,
        high_water_mark: region.word64(HIGH_WATER_MARK)?,
        complete: region.word64(COMPLETE)?,
        round_trip: region.word64(ROUND_TRIP)?,
        signal_eos: region.word64(SIGNAL_EOS)?,
    };
    words.last_packet.store_release(now_ns);
    words.high_water_mark.store_release(join);
    words.complete.store_release(join);
    let conductor = ConductorImageState {
        notifier: Notifier::default(),
        window_update: promise_writer,
        gap: gap_writer,
        later_gaps,
        words: words.clone(),
    };
    let receiver = ReceiverImageState {
        notifier: Notifier::default(),
        window_update,
        gap,
        later_gaps: later_sender,
        progress: (join, false),
        words,
    };
    Ok((conductor, receiver))
}

impl ConductorImageState {
    /// Publishes the position and window to advertise. Call this only after any cleaning of that
    /// space.
    pub(crate) fn window_update(&mut self, window_update: WindowUpdate) {
        self.window_update
            .publish([window_update.position, window_update.window.into()]);
        self.notifier.notify();
    }

    /// Reports a gap, which the receiver NAKs or, on an unreliable stream, fills with padding.
    pub(crate) fn report_gap(&mut self, gap: Gap) {
        let place = i64::from(gap.term_id) << 32 | i64::from(gap.term_offset);
        self.gap.publish([place, gap.length.into()]);
        self.notifier.notify();
    }

    /// Returns the next of the later gaps that the receiver has requested.
    pub(crate) fn take_later_gap(&self) -> Option<Gap> {
        self.later_gaps.try_recv().ok()
    }

    /// Returns the monotonic time at which the last packet arrived.
    pub(crate) fn last_packet_ns(&self) -> i64 {
        self.words.last_packet.load_acquire()
    }

    /// Returns whether all sources have signalled end of stream. The end position is in the log's
    /// metadata.
    pub(crate) fn is_end_of_stream(&self) -> bool {
        self.words.end_of_stream.load_acquire() != 0
    }

    /// Returns the end position of the furthest packet received.
    pub(crate) fn high_water_mark(&self) -> i64 {
        self.words.high_water_mark.load_acquire()
    }

    /// Adds the contiguous position to `watches`, because the receiver reports only its longer moves.
    pub(crate) fn watch(&self, watches: &mut Watches) {
        watches.add(&self.words.complete);
    }

    /// Returns the position up to which the received data is contiguous.
    pub(crate) fn complete(&self) -> i64 {
        self.words.complete.load_acquire()
    }

    /// Returns the last measured round-trip time, or 0 if there is none.
    pub(crate) fn round_trip_ns(&self) -> i64 {
        self.words.round_trip.load_acquire()
    }

    /// Makes all further status messages carry the end-of-stream flag, which means that this
    /// receiver has all data or is leaving.
    pub(crate) fn signal_eos(&self) {
        self.words.signal_eos.store_release(1);
    }

    /// Returns whether [`Self::signal_eos`] has been called.
    pub(crate) fn signals_eos(&self) -> bool {
        self.words.signal_eos.load_relaxed() != 0
    }
}

impl ReceiverImageState {
    /// Returns the position and window to advertise, if they were published since the last call.
    pub(crate) fn take_window_update(&mut self) -> Option<WindowUpdate> {
        self.window_update.take().map(window_update_of)
    }

    /// Returns the latest position and window to advertise, or `None` during an update or before
    /// the first one.
    pub(crate) fn window_update(&self) -> Option<WindowUpdate> {
        self.window_update.get().map(window_update_of)
    }

    /// Returns the reported gap, if one was published since the last call.
    pub(crate) fn take_gap(&mut self) -> Option<Gap> {
        let [place, length] = self.gap.take()?;
        // The term id, term offset and length were all `i32` when they were packed, so the casts
        // are lossless.
        Some(Gap {
            term_id: (place >> 32) as i32,
            term_offset: place as i32,
            length: length as i32,
        })
    }

    /// Tells the conductor that a gap behind the first one was requested. The conductor empties the
    /// queue before each report of a gap, and a report causes at most one burst.
    pub(crate) fn report_later_gap(&self, gap: Gap) {
        if self.later_gaps.try_send(gap).is_ok() {
            self.notifier.notify();
        }
    }

    /// Records the time at which a packet arrived.
    pub(crate) fn set_last_packet_ns(&self, now_ns: i64) {
        self.words.last_packet.store_release(now_ns);
    }

    /// Records that all sources have signalled end of stream.
    pub(crate) fn set_end_of_stream(&mut self) {
        self.words.end_of_stream.store_release(1);
        self.notifier.notify();
    }

    /// Records the end position of the furthest packet received.
    pub(crate) fn set_high_water_mark(&self, position: i64) {
        self.words.high_water_mark.store_release(position);
    }

    /// Records the position up to which the data is contiguous. Call this only after the data is in
    /// the log buffer.
    pub(crate) fn set_complete(&self, position: i64) {
        self.words.complete.store_release(position);
    }

    /// Notifies the conductor if a gap exists or has just closed, or if the contiguous data has grown
    /// by a stride. Call this after setting the high-water mark or the contiguous position.
    pub(crate) fn report_progress(&mut self) {
        let complete = self.words.complete.load_relaxed();
        let has_gap = complete < self.words.high_water_mark.load_relaxed();
        let (before, had_gap) = mem::replace(&mut self.progress, (complete, has_gap));
        if has_gap || had_gap || crosses_stride(before, complete) {
            self.notifier.notify();
        }
    }

    /// Records a measured round-trip time.
    pub(crate) fn set_round_trip_ns(&self, ns: i64) {
        self.words.round_trip.store_release(ns);
        self.notifier.notify();
    }

    /// Returns the high-water mark, which is initially the image's join position.
    pub(crate) fn high_water_mark(&self) -> i64 {
        self.words.high_water_mark.load_acquire()
    }

    /// Returns whether status messages must carry the end-of-stream flag.
    pub(crate) fn signals_eos(&self) -> bool {
        self.words.signal_eos.load_acquire() != 0
    }
}

fn window_update_of([position, window]: [i64; 2]) -> WindowUpdate {
    // The window was an `i32` when it was published, so the cast is lossless.
    WindowUpdate {
        position,
        window: window as i32,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_with_a_negative_term_id_is_passed_on_unchanged() {
        let (mut conductor, mut receiver) = image_state(0, 0).unwrap();
        let gap = Gap {
            term_id: -7,
            term_offset: 65_504,
            length: 32,
        };
        conductor.report_gap(gap);
        assert_eq!(receiver.take_gap(), Some(gap));
        assert_eq!(receiver.take_gap(), None);
    }
}
