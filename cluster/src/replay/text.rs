//! Describes a service's output to a reader.

use crate::service::Output;

/// The number of bytes of a value that a report shows, and how many of them precede the difference.
const EXCERPT: usize = 120;
const LEAD_IN: usize = 40;

pub(crate) fn bytes_of(output: &Output) -> &[u8] {
    match output {
        Output::Response { message, .. }
        | Output::Notification { message, .. }
        | Output::Message(message)
        | Output::Published(message) => message,
        Output::Rejection(reason) => reason.as_bytes(),
        Output::Timer { .. } => &[],
    }
}

pub(crate) fn describe(output: &Output, from: usize, is_piece: bool) -> String {
    let text = quoted(bytes_of(output), from);
    match output {
        Output::Response { session_id, .. } => format!("{text} to session {session_id}"),
        Output::Notification { session_id, .. } => {
            format!("{text} as a notification of session {session_id}")
        }
        Output::Message(_) if is_piece => format!("the piece {text}"),
        Output::Message(_) => format!("{text} to the cluster"),
        Output::Published(_) => format!("{text} in the output stream"),
        Output::Rejection(_) => format!("the rejection {text}"),
        Output::Timer { id, deadline } => match deadline {
            Some(deadline) => format!("timer {id} scheduled for {deadline}"),
            None => format!("timer {id} cancelled"),
        },
    }
}

/// Quotes bytes for a terminal. A long value is cut to the part around the offset `from`.
pub(crate) fn quoted(bytes: &[u8], from: usize) -> String {
    let is_long = bytes.len() > EXCERPT;
    let start = if is_long {
        from.saturating_sub(LEAD_IN).min(bytes.len())
    } else {
        0
    };
    let end = bytes.len().min(start + EXCERPT);
    let escape = |byte: &u8| match byte {
        b'"' | b'\'' => char::from(*byte).to_string(),
        _ => byte.escape_ascii().to_string(),
    };
    let text: String = bytes[start..end].iter().map(escape).collect();
    if is_long {
        format!("`{text}` (bytes {start} to {end} of {})", bytes.len())
    } else {
        format!("`{text}`")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_value_is_shown_around_its_difference_without_control_characters() {
        let mut bytes = vec![b'a'; 1_000];
        bytes[500] = 0x1b;
        let text = quoted(&bytes, 500);
        assert!(text.contains("a\\x1ba"), "{text}");
        assert!(text.ends_with("` (bytes 460 to 580 of 1000)"), "{text}");
    }
}
