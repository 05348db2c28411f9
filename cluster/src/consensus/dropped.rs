//! The text of the session event that tells a client that its message was too long for the log.
//! Aeron's event has no field that names a message, so our client reads the length from the text.

const PREFIX: &str = "a message of ";

/// Returns the event's text for a dropped message of `length` bytes. `max` is the longest message
/// that the log accepts.
pub(crate) fn detail(session_id: i64, length: usize, max: usize) -> String {
    format!(
        "{PREFIX}{length} bytes from clusterSessionId={session_id} is too long for the log and was \
         dropped; the limit is {max} bytes, which a larger term-length on the log channel raises"
    )
}

/// The length of the dropped message, if the text was made by [`detail`].
pub(crate) fn length(detail: &str) -> Option<usize> {
    let (length, _) = detail.strip_prefix(PREFIX)?.split_once(' ')?;
    length.parse().ok()
}
