//! The handling of datagrams that the kernel has coalesced (UDP GRO). It finds those that are
//! contiguous and can be inserted into the term together (spec 03 §4.6). It does no I/O.

use taranis_runtime::io::Run;

use crate::frame::{DataDatagram, TermSpan};

/// Adds to the span of a run's first datagram those of the next ones, as long as each goes on in the same stream where the one
/// before it ended, in no more than `room` bytes altogether. Each is judged as if it had come alone; the first that is not such a
/// one is left to whoever judges datagrams one by one.
pub(super) fn extend(
    first: &DataDatagram<'_>,
    span: TermSpan,
    run: &Run<'_>,
    (term_length, room): (i32, i64),
) -> TermSpan {
    let begin = first.header();
    let mut whole = span;
    // Behind padding, whose bytes do not travel, nothing can be copied in one piece.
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
