//! The messages to send, from the arguments or from standard input.

use std::{
    ffi::OsString,
    io::{self, BufRead, Read as _},
    os::unix::ffi::OsStrExt as _,
    sync::mpsc::{self, Receiver, TryRecvError},
    thread, vec,
};

use taranis_cluster::node::NodeError;
use taranis_cluster::tools::client::refused;

use super::Format;

/// The longest input for one message: Aeron's maximum of 16 MiB, in spaced hexadecimal digits.
const INPUT_MAX: u64 = 3 * (16 << 20);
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
            let mut input = io::stdin().lock();
            for number in 1_u64.. {
                let Some(read) = read(&mut input, format).transpose() else {
                    return;
                };
                let is_last = format.raw || read.is_err();
                let read = read.map_err(|fault| format!("message {number}: {fault}"));
                if sender.send(read).is_err() || is_last {
                    return;
                }
            }
        });
        started.map_err(|cause| NodeError::System {
            what: "thread input".to_owned(),
            cause,
        })?;
        Ok(Self::Reader(receiver))
    }

    pub(super) fn poll(&mut self) -> Result<Next, NodeError> {
        match self {
            Self::Arguments(messages) => Ok(messages.next().map_or(Next::End, Next::Message)),
            Self::Reader(receiver) => match receiver.try_recv() {
                Ok(Ok(message)) => Ok(Next::Message(message)),
                Ok(Err(why)) => Err(NodeError::Fault {
                    by: "standard input".to_owned(),
                    why,
                }),
                Err(TryRecvError::Empty) => Ok(Next::NotYet),
                Err(TryRecvError::Disconnected) => Ok(Next::End),
            },
        }
    }
}

/// Reads one message. Returns `None` after the last line.
fn read(input: &mut impl BufRead, format: Format) -> Result<Option<Vec<u8>>, String> {
    let (mut bytes, mut limited) = (Vec::new(), input.take(INPUT_MAX));
    let count = if format.raw {
        limited.read_to_end(&mut bytes)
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

fn decode(text: Vec<u8>, format: Format) -> Result<Vec<u8>, String> {
    if !format.hex {
        return Ok(text);
    }
    let digits = text.iter().filter(|byte| !byte.is_ascii_whitespace());
    let digits = digits.map(|byte| {
        let digit = char::from(*byte)
            .to_digit(16)
            .and_then(|it| u8::try_from(it).ok());
        digit.ok_or_else(|| format!("`{}` is not a hexadecimal digit", byte.escape_ascii()))
    });
    let digits: Vec<u8> = digits.collect::<Result<_, _>>()?;
    if !digits.len().is_multiple_of(2) {
        return Err(format!(
            "it has {} digits; expected two for each byte",
            digits.len()
        ));
    }
    Ok(digits
        .chunks(2)
        .map(|pair| pair[0] << 4 | pair[1])
        .collect())
}
