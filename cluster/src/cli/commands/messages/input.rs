//! The messages to send, from the arguments or from standard input.

use std::{
    ffi::OsString,
    io::{self, BufRead, Read as _},
    mem,
    os::unix::ffi::OsStrExt as _,
    sync::mpsc::{self, Receiver, TryRecvError},
    thread, vec,
};

use super::Format;
use crate::{
    cli::{client::refused, from_hex},
    node::NodeError,
};

/// The longest input for one message: Aeron's maximum of 16 MiB, in spaced hexadecimal digits.
const INPUT_MAX: u64 = 3 * (16 << 20);
/// The number of messages that are read ahead.
const READ_AHEAD: usize = 256;

/// A source of messages that never blocks, so that a command stays responsive while it waits.
pub(super) enum Input {
    Arguments(vec::IntoIter<Vec<u8>>),
    Reader(Receiver<Result<Vec<u8>, String>>),
}

/// What a carriage return means in the lines of standard input. It always ends a line of hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cr {
    EndsLine,
    IsData,
}

/// The result of polling an `Input`.
pub(super) enum Next {
    Message(Vec<u8>),
    NotYet,
    End,
}

impl Input {
    /// Returns the messages in `arguments`, or those of standard input if there are none.
    pub(super) fn open(arguments: &[OsString], format: Format, cr: Cr) -> Result<Self, NodeError> {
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
            let (mut input, mut is_after_cr) = (io::stdin().lock(), false);
            for number in 1_u64.. {
                let Some(read) = read(&mut input, format, cr, &mut is_after_cr).transpose() else {
                    return;
                };
                let is_last = format.raw || read.is_err();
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

/// Reads one message. Returns `None` after the last line.
fn read(
    input: &mut impl BufRead,
    format: Format,
    cr: Cr,
    is_after_cr: &mut bool,
) -> Result<Option<Vec<u8>>, String> {
    let (mut bytes, mut limited) = (Vec::new(), input.take(INPUT_MAX));
    let count = if format.raw {
        limited.read_to_end(&mut bytes)
    } else if format.hex || cr == Cr::EndsLine {
        read_any_line(&mut limited, &mut bytes, is_after_cr)
    } else {
        limited.read_until(b'\n', &mut bytes)
    };
    let count = count.map_err(|error| error.to_string())?;
    if limited.limit() == 0 {
        return Err("it is too long; no Aeron message has more than 16 MiB".to_owned());
    }
    if format.raw {
        return Ok(Some(bytes));
    }
    bytes.pop_if(|last| *last == b'\n');
    (count > 0).then(|| decode(bytes, format)).transpose()
}

/// Like `read_until` for LF, but CR and CR LF count as LF. It does not wait for the byte after a CR.
fn read_any_line(
    input: impl BufRead,
    line: &mut Vec<u8>,
    is_after_cr: &mut bool,
) -> io::Result<usize> {
    for byte in input.bytes() {
        let byte = byte?;
        match (mem::replace(is_after_cr, byte == b'\r'), byte) {
            (true, b'\n') => {}
            (_, b'\n' | b'\r') => {
                line.push(b'\n');
                break;
            }
            _ => line.push(byte),
        }
    }
    Ok(line.len())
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

    fn messages(text: &str, hex: bool, cr: Cr) -> Vec<Vec<u8>> {
        let (mut input, mut is_after_cr) = (text.as_bytes(), false);
        let format = Format { hex, raw: false };
        std::iter::from_fn(|| read(&mut input, format, cr, &mut is_after_cr).unwrap()).collect()
    }

    #[test]
    fn every_line_ending_gives_the_same_requests_and_published_lines_keep_their_cr() {
        for end in ["\n", "\r\n", "\r"] {
            for text in ["61\n\n62\n", "61\n\n62"].map(|it| it.replace('\n', end)) {
                assert_eq!(
                    messages(&text, false, Cr::EndsLine),
                    [&b"61"[..], b"", b"62"]
                );
                assert_eq!(messages(&text, true, Cr::IsData), [&b"a"[..], b"", b"b"]);
            }
        }
        assert_eq!(messages("a\rb\r\n", false, Cr::IsData), [b"a\rb\r"]);
    }
}
