//! Send and receive timestamps, which the driver writes into messages (spec 03 §4.13).
//!
//! Timestamps are written to a copy of the data as it is sent or received. A frame in a log buffer
//! is never modified, because spies and recorders may be reading it.

use taranis_runtime::{
    io::{Full, Run},
    mem::{Region, Span},
};

use crate::{
    frame::limits::{DATA_HEADER_LENGTH, FRAME_ALIGNMENT},
    log::frame::{FLAG_BEGIN, TYPE_DATA},
    uri::{ChannelUri, TimestampOffset, UriError, keys},
};

/// The maximum length of a single send or receive.
pub(super) const RUN_BYTES_MAX: usize = 1 << 16;
/// The size of a publication's buffer for timestamped copies in flight. It exceeds the amount of
/// new data that one duty cycle sends.
const IN_FLIGHT_BYTES: usize = 4 * RUN_BYTES_MAX;

/// Writes a timestamp into each complete frame that begins a message and is long enough for
/// `offset`. The bytes are untrusted and need not be valid frames.
fn stamp(mut frames: &mut [u8], offset: TimestampOffset, epoch_ns: i64) {
    let time = epoch_ns.to_le_bytes();
    let at = match offset {
        TimestampOffset::Reserved => DATA_HEADER_LENGTH - time.len(),
        TimestampOffset::Payload(offset) => DATA_HEADER_LENGTH + offset as usize,
    };
    while let Some(&[length @ .., _version, flags, low, high]) = frames.first_chunk::<8>() {
        let length = u32::from_le_bytes(length) as usize;
        let room = length.next_multiple_of(FRAME_ALIGNMENT as usize);
        if length < DATA_HEADER_LENGTH || room > frames.len() {
            return;
        }
        let (frame, rest) = frames.split_at_mut(room);
        let begins = u16::from_le_bytes([low, high]) == TYPE_DATA && flags & FLAG_BEGIN != 0;
        if begins && let Some(place) = frame[..length].get_mut(at..at + time.len()) {
            place.copy_from_slice(&time);
        }
        frames = rest;
    }
}

/// The buffer for timestamped copies of one publication's outgoing frames.
#[derive(Debug)]
pub(super) struct SendStamps {
    offset: TimestampOffset,
    scratch: Box<[u8]>,
    copies: Region,
    used: usize,
}

impl SendStamps {
    pub(super) fn new(offset: TimestampOffset) -> Self {
        Self {
            offset,
            scratch: vec![0; RUN_BYTES_MAX].into(),
            copies: Region::heap(IN_FLIGHT_BYTES),
            used: 0,
        }
    }

    /// Returns a timestamped copy of `frames`, to be sent instead of them. Earlier copies are kept
    /// intact until `in_flight` is 0.
    pub(super) fn stamped(
        &mut self,
        frames: &Span,
        in_flight: usize,
        epoch_ns: i64,
    ) -> Result<Span, Full> {
        if in_flight == 0 {
            self.used = 0;
        }
        let full = Full {
            what: "a publication's timestamp buffer",
            limit: IN_FLIGHT_BYTES,
        };
        let copy = self.copies.span(self.used, frames.len()).or(Err(full))?;
        let bytes = &mut self.scratch[..frames.len()];
        frames.read(bytes);
        stamp(bytes, self.offset, epoch_ns);
        copy.write(bytes);
        self.used += bytes.len();
        Ok(copy)
    }
}

/// The offsets at which a receive endpoint writes timestamps into messages.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReceiveStamps {
    media: Option<TimestampOffset>,
    channel: Option<TimestampOffset>,
}

impl ReceiveStamps {
    /// Reads the offsets from a channel. Returns `None` if it requests no receive timestamps.
    pub(super) fn of(uri: &ChannelUri) -> Result<Option<Self>, UriError> {
        let channel = uri.timestamp_offset(keys::CHANNEL_RCV_TS_OFFSET)?;
        let media = uri.timestamp_offset(keys::MEDIA_RCV_TS_OFFSET)?;
        Ok(media.or(channel).map(|_| Self { media, channel }))
    }

    /// Returns whether the kernel must report the arrival times of datagrams.
    pub(super) fn needs_arrivals(self) -> bool {
        self.media.is_some()
    }

    /// Returns a timestamped copy of `run`, a batch of received datagrams. The caller processes the
    /// copy instead of the original.
    pub(super) fn stamped<'a>(
        self,
        run: Run<'_>,
        arrived_ns: Option<i64>,
        scratch: &'a mut Vec<u8>,
        epoch_ns: i64,
    ) -> Run<'a> {
        run.bytes.clone_into(scratch);
        for datagram in scratch.chunks_mut(run.segment.max(1)) {
            if let Some(offset) = self.media {
                stamp(datagram, offset, arrived_ns.unwrap_or(epoch_ns));
            }
            if let Some(offset) = self.channel {
                stamp(datagram, offset, epoch_ns);
            }
        }
        Run {
            socket: run.socket,
            from: run.from,
            bytes: scratch,
            segment: run.segment,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::frame::TYPE_PAD;

    fn frame(length: i32, frame_type: u16) -> [u8; 64] {
        let mut frame = [0; 64];
        frame[..4].copy_from_slice(&length.to_le_bytes());
        frame[5] = FLAG_BEGIN;
        frame[6..8].copy_from_slice(&frame_type.to_le_bytes());
        frame
    }

    #[test]
    fn padding_and_malformed_frames_are_not_timestamped() {
        let broken = [0, 31, 65, -1, i32::MAX, i32::MIN].map(|length| frame(length, TYPE_DATA));
        for before in broken.into_iter().chain([frame(64, TYPE_PAD)]) {
            let mut after = before;
            stamp(&mut after, TimestampOffset::Reserved, -1);
            assert_eq!(after, before);
        }
    }

    #[test]
    fn a_copy_in_flight_is_not_overwritten() {
        let frames = Region::heap(RUN_BYTES_MAX).span(0, RUN_BYTES_MAX).unwrap();
        frames.write(&frame(64, TYPE_DATA));
        let mut stamps = SendStamps::new(TimestampOffset::Payload(0));
        let copies = [0, 1, 2, 3].map(|at| stamps.stamped(&frames, at, 7 + at as i64).unwrap());
        assert!(stamps.stamped(&frames, 1, 0).is_err());
        let times = copies.map(|copy| {
            let mut bytes = [0; 64];
            copy.read(&mut bytes);
            bytes[DATA_HEADER_LENGTH]
        });
        assert_eq!(times, [7, 8, 9, 10]);
        assert!(stamps.stamped(&frames, 0, 0).is_ok());
    }
}
