//! Writing of a command's result, whose reader may have gone.

use std::io::{self, Write};

/// An error while writing to standard output.
#[derive(Debug, thiserror::Error)]
#[error("output: {0}")]
pub struct OutputError(#[from] io::Error);

/// Writes and flushes `text`. A broken pipe is ignored.
///
/// # Errors
/// [`OutputError`] for any other I/O error.
pub fn write_and_flush(output: &mut dyn Write, text: &str) -> Result<(), OutputError> {
    let written = output
        .write_all(text.as_bytes())
        .and_then(|()| output.flush());
    match written {
        Err(cause) if cause.kind() != io::ErrorKind::BrokenPipe => Err(OutputError(cause)),
        _ => Ok(()),
    }
}
