//! The printing of received messages. A pipe gets their bytes unchanged, and a terminal gets only
//! printable text.

use std::io::{self, IsTerminal as _, Write as _};

use super::Format;
use crate::{admin::output::deliver, node::NodeError};

/// A buffer of formatted messages for standard output.
pub(super) struct Output {
    format: Format,
    is_terminal: bool,
    buffer: Vec<u8>,
}

impl Output {
    pub(super) fn new(format: Format) -> Self {
        Self {
            format,
            is_terminal: io::stdout().is_terminal(),
            buffer: Vec::new(),
        }
    }

    /// Writes `label` and a space before the next message.
    pub(super) fn begin_line(&mut self, label: impl std::fmt::Display) {
        // Writing into a vector cannot fail.
        let _ = write!(self.buffer, "{label} ");
    }

    pub(super) fn push(&mut self, message: &[u8]) {
        if self.format.hex {
            self.buffer.extend(hex::encode(message).bytes());
        } else if self.is_terminal {
            self.buffer.extend(printable(message).bytes());
        } else {
            self.buffer.extend(message);
        }
        if !self.format.raw || self.is_terminal {
            self.buffer.push(b'\n');
        }
    }

    /// Writes the buffer. Returns `false` if the reader has closed the pipe, as `head` does.
    pub(super) fn flush(&mut self) -> Result<bool, NodeError> {
        let has_reader = deliver(&mut io::stdout().lock(), &self.buffer);
        self.buffer.clear();
        Ok(has_reader?)
    }
}

/// Escapes what is not UTF-8, and the characters that control a terminal or the text's direction.
fn printable(message: &[u8]) -> String {
    let mut text = String::new();
    for chunk in message.utf8_chunks() {
        for c in chunk.valid().chars() {
            let is_directional = matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
            if c.is_ascii_control() || c == '\\' {
                text.extend((c as u8).escape_ascii().map(char::from));
            } else if c.is_control() || is_directional {
                text.extend(c.escape_unicode());
            } else {
                text.push(c);
            }
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}
