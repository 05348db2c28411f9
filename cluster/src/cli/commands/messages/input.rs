//! The messages to send, from the arguments or from standard input.

use std::{
    ffi::OsString,
    io::{self, BufRead, Read as _},
    iter,
    os::unix::ffi::OsStrExt as _,
    sync::mpsc::{self, Receiver, TryRecvError},
    thread, vec,
};

use taranis_runtime::io::whole_file;

use super::Format;
use crate::{
    cli::{client::refused, from_hex},
    node::NodeError,
};

/// The longest input for one message: Aeron's maximum of 16 MiB, in spaced hexadecimal digits.
const INPUT_MAX: usize = 3 * (16 << 20);
const TOO_LONG: &str = "it is too long; no Aeron message has more than 16 MiB";
/// The number of messages that are read ahead.
const READ_AHEAD: usize = 256;

/// A source of messages that never blocks, so that a command stays responsive while it waits.
pub(super) enum Input {
    Arguments(vec::IntoIter<Vec<u8>>),
    Reader(Receiver<Result<Vec<u8>, String>>),
}

/// The result of polling an `Input`.
pub(super) enum Next {
    Message(Vec<u8>),
    NotYet,
    End,
}

impl Input {
    /// Returns the messages in `arguments`, or those of standard input if there are none.
    pub(super) fn open(arguments: &[OsString], format: Format) -> Result<Self, NodeError> {
        if !arguments.is_empty() {
            let messages = (1..).zip(arguments).map(|(number, argument)| {
                decode(argument.as_bytes().to_vec(), format)
                    .map_err(|fault| refused(format!("message {number}: {fault}")))
            });
            let messages: Result<Vec<_>, _> = messages.collect();
            return Ok(Self::Arguments(messages?.into_iter()));
        }
        let (sender, receiver) = mpsc::sync_channel(READ_AHEAD);
        let reader = thread::Builder::new().name("input".to_owned());
        let started = reader.spawn(move || {
            for (number, read) in (1_u64..).zip(messages(io::stdin().lock(), format)) {
                let is_last = read.is_err();
                let read = read.map_err(|fault| format!("message {number}: {fault}"));
                if sender.send(read).is_err() || is_last {
                    return;
                }
            }
        });
        started.map_err(|cause| NodeError::system("thread input", cause))?;
        Ok(Self::Reader(receiver))
    }

    pub(super) fn poll(&mut self) -> Result<Next, NodeError> {
        match self {
            Self::Arguments(messages) => Ok(messages.next().map_or(Next::End, Next::Message)),
            Self::Reader(receiver) => match receiver.try_recv() {
                Ok(Ok(message)) => Ok(Next::Message(message)),
                Ok(Err(why)) => Err(NodeError::fault("standard input", why)),
                Err(TryRecvError::Empty) => Ok(Next::NotYet),
                Err(TryRecvError::Disconnected) => Ok(Next::End),
            },
        }
    }
}

/// Returns the messages of a stream. Its lines are text, and are decoded as those of a file are.
fn messages(
    input: impl BufRead + 'static,
    format: Format,
) -> Box<dyn Iterator<Item = Result<Vec<u8>, String>>> {
    if format.raw {
        return Box::new(iter::once(read_whole(input)));
    }
    let lines = whole_file::lines(input, INPUT_MAX);
    Box::new(lines.map(move |line| match line {
        Ok(line) => decode(line.into_bytes(), format),
        Err(error) if error.kind() == io::ErrorKind::FileTooLarge => Err(TOO_LONG.to_owned()),
        Err(error) if error.kind() == io::ErrorKind::InvalidData && !format.hex => {
            Err(format!("{error}, or send bytes with --hex or --raw"))
        }
        Err(error) => Err(error.to_string()),
    }))
}

fn read_whole(input: impl BufRead) -> Result<Vec<u8>, String> {
    let (mut bytes, mut limited) = (Vec::new(), input.take(INPUT_MAX as u64));
    limited
        .read_to_end(&mut bytes)
        .map_err(|error| error.to_string())?;
    (limited.limit() > 0)
        .then_some(bytes)
        .ok_or_else(|| TOO_LONG.to_owned())
}

fn decode(text: Vec<u8>, format: Format) -> Result<Vec<u8>, String> {
    if format.hex {
        from_hex(&text)
    } else {
        Ok(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(input: &[u8], hex: bool, raw: bool) -> Result<Vec<Vec<u8>>, String> {
        messages(io::Cursor::new(input.to_vec()), Format { hex, raw }).collect()
    }

    #[test]
    fn every_line_ending_and_every_encoding_with_a_mark_gives_the_same_messages() {
        for end in ["\n", "\r\n", "\r"] {
            for plain in ["61\n\n62\n", "61\n\n62"].map(|it| it.replace('\n', end)) {
                let marked = format!("\u{feff}{plain}");
                let wide: Vec<_> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
                for input in [plain.as_bytes(), marked.as_bytes(), &wide] {
                    assert_eq!(read(input, false, false).unwrap(), [&b"61"[..], b"", b"62"]);
                    assert_eq!(read(input, true, false).unwrap(), [&b"a"[..], b"", b"b"]);
                    assert_eq!(read(input, false, true).unwrap(), [input]);
                }
            }
        }
    }

    #[test]
    fn a_line_that_is_no_text_is_refused_with_the_flags_for_bytes() {
        assert_eq!(
            read(b"a\ncaf\xE9\n", false, false).unwrap_err(),
            "line 2 is not UTF-8; save the file as UTF-8, or send bytes with --hex or --raw"
        );
    }
}
