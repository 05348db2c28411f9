//! Validates the frames of a mapped segment file, including their checksums (06 §3.2).

use std::{
    hint::black_box,
    sync::atomic::{Ordering, fence},
};

use taranis_runtime::bus_error::ReadMapping;
use taranis_transport::log::{Fragment, Header, Place, frame::aligned};

use crate::{
    catalog::{Recording, walk::PAGE_LENGTH},
    checksum::Checksum,
    frame::{self, FrameHeader, HEADER},
};

/// The problem of a frame that the mapping cannot deliver.
pub(super) const UNREADABLE: &str = "the file has been truncated, or cannot be read from the disk";

/// A mapped segment file.
#[derive(Debug)]
pub(super) struct Segment {
    /// The stream position of the file's first byte.
    pub(super) base: i64,
    /// The stream position after the segment.
    pub(super) end: i64,
    pub(super) mapping: ReadMapping,
}

/// A frame whose header fits its position.
pub(super) struct Frame<'a> {
    /// The frame for a handler. Its session id is the recording's.
    pub(super) fragment: Fragment<'a>,
    pub(super) is_padding: bool,
    /// The header's session id field, which may hold a checksum instead.
    mark: i32,
    /// The payload with its alignment padding, which is what a checksum covers.
    summed: &'a [u8],
}

impl Segment {
    /// Returns the frame at `position`, or the problem with it. The frame must end by `limit`.
    #[expect(
        clippy::inline_always,
        reason = "a call returns the frame through memory"
    )]
    #[inline(always)]
    pub(super) fn frame(
        &self,
        recording: &Recording,
        position: i64,
        limit: i64,
    ) -> Result<Frame<'_>, String> {
        let (shape, offset) = (recording.geometry.shape(), (position - self.base) as usize);
        let rest = self.mapping.bytes().get(offset..).unwrap_or_default();
        // Copy the header, so that another process cannot change it after it has been checked.
        let bytes = *rest.first_chunk::<HEADER>().ok_or(UNREADABLE)?;
        let header = FrameHeader::read(&bytes).ok_or(UNREADABLE)?;
        let place = Place::of(shape, position);
        let room = i64::from(shape.left_in_term(position)).min(limit - position);
        if !(HEADER as i64..=room).contains(&header.length.into())
            || (header.term_id, header.term_offset) != (place.term_id, place.offset)
            || header.stream_id != recording.stream_id
        {
            return Err(self.misfit(&header, recording, position, room));
        }
        let length = aligned(header.length);
        let (stored, meant) = match header.is_padding {
            true => (HEADER, HEADER),
            false => (length as usize, header.length as usize),
        };
        let summed = rest.get(HEADER..stored).ok_or(UNREADABLE)?;
        // A handler must not see the zeros of an unreadable page. Copying the header has read the
        // first page, so only a frame of more than two pages enters the loop.
        let (last, page_length) = (offset + stored - 1, PAGE_LENGTH as usize);
        for page in (offset / page_length + 1)..(last / page_length) {
            self.mapping.probe(page * page_length);
        }
        self.mapping.probe(last);
        if self.mapping.has_faulted() {
            return Err(UNREADABLE.to_owned());
        }
        let delivered = Header {
            frame_length: header.length,
            flags: header.flags,
            frame_type: frame::type_of(&bytes),
            term_offset: place.offset,
            session_id: recording.session_id,
            stream_id: recording.stream_id,
            term_id: place.term_id,
            reserved_value: frame::reserved_value_of(&bytes),
            position: position + i64::from(length),
        };
        Ok(Frame {
            fragment: Fragment {
                header: delivered,
                payload: &summed[..meant - HEADER],
            },
            is_padding: header.is_padding,
            mark: header.session_id,
            summed,
        })
    }

    /// Copies a fragment of this segment. Fails if its frame has been erased meanwhile.
    #[inline]
    pub(super) fn copy<'b>(
        &self,
        Fragment { header, payload }: Fragment<'_>,
        buffer: &'b mut Vec<u8>,
    ) -> Result<Fragment<'b>, String> {
        payload.clone_into(buffer);
        // The length must be loaded again, and after the payload.
        fence(Ordering::Acquire);
        let offset = (header.frame_position() - self.base) as usize;
        let rest = black_box(self.mapping.bytes()).get(offset..);
        let length = rest.and_then(<[u8]>::first_chunk).copied();
        if length != Some(header.frame_length.to_le_bytes()) || self.mapping.has_faulted() {
            return Err(UNREADABLE.to_owned());
        }
        let payload = buffer;
        Ok(Fragment { header, payload })
    }

    #[cold]
    fn misfit(&self, found: &FrameHeader, of: &Recording, position: i64, room: i64) -> String {
        if self.mapping.has_faulted() {
            return UNREADABLE.to_owned();
        }
        let place = Place::of(of.geometry.shape(), position);
        format!(
            "no frame starts here: found frameLength={} termId={} termOffset={} streamId={}; \
             expected frameLength={HEADER} to {room} termId={} termOffset={} streamId={}",
            found.length,
            found.term_id,
            found.term_offset,
            found.stream_id,
            place.term_id,
            place.offset,
            of.stream_id
        )
    }
}

impl Frame<'_> {
    /// Returns the algorithm with which the frame has a correct checksum, if there is one.
    fn checksum(&self) -> Option<Checksum> {
        let mut all = [Checksum::Crc32c, Checksum::Crc32].into_iter();
        all.find(|checksum| checksum.of(self.summed) == self.mark)
    }
}

/// Verifies the checksums of consecutive frames.
///
/// No file says whether a recording has checksums, and each extension may differ. A frame's session
/// id field holds either its checksum or a session id, so the verifier finds out from the frames.
#[derive(Debug)]
pub(super) struct Verifier {
    expected: Expected,
    /// Whether the application has said what the frames carry.
    is_fixed: bool,
}

/// What the previous frame had in its session id field.
#[derive(Clone, Copy, Debug)]
enum Expected {
    SessionId(i32),
    Checksum(Checksum),
    Anything,
}

impl Verifier {
    pub(super) fn detecting(session_id: i32) -> Self {
        Self {
            expected: Expected::SessionId(session_id),
            is_fixed: false,
        }
    }

    pub(super) fn fixed(checksum: Option<Checksum>) -> Self {
        Self {
            expected: checksum.map_or(Expected::Anything, Expected::Checksum),
            is_fixed: true,
        }
    }

    /// Returns whether the frame carries the same kind of value as the previous one, and is intact.
    #[inline]
    pub(super) fn is_as_expected(&self, frame: &Frame<'_>) -> bool {
        match self.expected {
            Expected::SessionId(session_id) => frame.mark == session_id,
            Expected::Checksum(checksum) => frame.mark == checksum.of(frame.summed),
            Expected::Anything => true,
        }
    }

    /// Decides whether an unexpected frame begins a part with another session id or checksum, or is
    /// damaged. `next` is the following data frame, if it can be read. `is_confirmed` returns whether
    /// sector checksums show that the frame is as it was recorded.
    #[cold]
    pub(super) fn explain(
        &mut self,
        frame: &Frame<'_>,
        next: Option<&Frame<'_>>,
        session_id: i32,
        is_confirmed: impl FnOnce() -> bool,
    ) -> Result<(), String> {
        let mismatch = |checksum: Checksum| {
            let (recorded, computed) = (frame.mark, checksum.of(frame.summed));
            format!(
                "CRC checksum mismatch: recorded checksum={recorded}, computed checksum={computed}"
            )
        };
        let before = match self.expected {
            Expected::Checksum(checksum) if self.is_fixed => return Err(mismatch(checksum)),
            Expected::Checksum(checksum) => Some(checksum),
            Expected::SessionId(_) | Expected::Anything => None,
        };
        if let Some(checksum) = frame.checksum() {
            self.expected = Expected::Checksum(checksum);
            return Ok(());
        }
        let after = next.and_then(Frame::checksum);
        let is_session_id = frame.mark == session_id
            || after.is_none() && next.is_some_and(|next| next.mark == frame.mark)
            || before.is_none() && after.is_some() && is_confirmed();
        match before.or(after) {
            Some(checksum) if !is_session_id => Err(format!(
                "{} (the checksum was inferred from a neighbouring frame; if this frame was \
                 recorded without one, read it with with_checksum(None))",
                mismatch(checksum)
            )),
            _ => {
                self.expected = Expected::SessionId(frame.mark);
                Ok(())
            }
        }
    }
}
