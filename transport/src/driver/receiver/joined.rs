//! The handling of datagrams that the kernel has coalesced (UDP GRO). It finds those that are
//! contiguous and can be inserted into the term together (spec 03 §4.6). It does no I/O.

use taranis_runtime::io::Run;

use crate::frame::{DataDatagram, TermSpan};

/// Extends the term range of the first datagram in `run`, a buffer of coalesced datagrams, over the
/// following ones. It stops when a datagram does not continue the same stream contiguously, or the
/// total would exceed `room` bytes.
///
/// Each datagram is validated as if it had arrived alone. The first one that does not qualify is
/// left for the caller to process separately.
pub(super) fn extend(
    first: &DataDatagram<'_>,
    span: TermSpan,
    run: &Run<'_>,
    term_length: i32,
    room: i64,
) -> TermSpan {
    let begin = first.header();
    let mut whole = span;
    // The body of a padding frame is not transmitted, so a single copy cannot extend past padding.
    while whole.length as usize == whole.copied {
        let Some(next) = run.behind(whole.copied).map(|rest| rest.first()) else {
            break;
        };
        let Ok(next) = DataDatagram::decode(next.bytes) else {
            break;
        };
        let header = next.header();
        let goes_on = !next.is_heartbeat()
            && header.stream_id == begin.stream_id
            && header.session_id == begin.session_id
            && header.term_id == begin.term_id
            && header.term_offset == whole.term_offset + whole.length;
        if !goes_on {
            break;
        }
        let Ok(span) = next.walk(term_length) else {
            break;
        };
        let length = whole.length + span.length;
        if i64::from(length) > room {
            break;
        }
        whole.length = length;
        whole.copied += span.copied;
    }
    whole
}
