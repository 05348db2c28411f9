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
    deliver(output, text.as_bytes()).map(drop)
}

/// Writes and flushes `bytes`, and returns whether the output still [has a reader](has_reader).
///
/// # Errors
/// As [`write_and_flush`].
pub fn deliver(output: &mut dyn Write, bytes: &[u8]) -> Result<bool, OutputError> {
    has_reader(output.write_all(bytes).and_then(|()| output.flush()))
}

/// Takes the result of a write. Returns `false` if the reader has closed the pipe, as `head` does.
///
/// # Errors
/// As [`write_and_flush`].
pub fn has_reader(written: io::Result<()>) -> Result<bool, OutputError> {
    match written {
        Err(cause) if cause.kind() == io::ErrorKind::BrokenPipe => Ok(false),
        written => written.map(|()| true).map_err(OutputError),
    }
}
