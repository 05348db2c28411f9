//! The floors of UDP throughput. A message takes the same four steps as through a driver:
//!
//! ```text
//!   Publisher ─► terms ─► Sender ─► segmented datagrams ─► Receiver ─► terms ─► Subscriber
//! ```

use std::{
    io, mem,
    net::UdpSocket,
    sync::mpsc::{self, SyncSender, TrySendError},
};

use nix::sys::socket::{getsockopt, setsockopt, sockopt};
use taranis_runtime::mem::Word64;

use super::{
    done,
    seal::{OVERHEAD, Seal},
    socket_error,
};
use crate::{
    error::BenchError,
    pair::Pair,
    part::{
        command::{Command, TimedPlan, Treatment},
        timed::{self, MessageCount},
    },
    wire::{HEADER, Message, RUN_MAX},
};

/// Aeron's defaults for the maximum length of a datagram, and for the length of a term.
const MTU: usize = 1_408;
const TERM: usize = 16 << 20;
/// The maximum number of datagrams in one segmented send.
const DATAGRAMS_MAX: usize = 64;
const BUFFER: usize = 2 << 20;

/// Measures throughput with one thread that both sends and receives, as a shared driver does.
pub(in crate::part) fn through_one_thread(
    pair: &Pair<'_>,
    command: &Command,
) -> Result<String, BenchError> {
    let read = Word64::alone(0);
    let (mut publisher, mut sender, mut receiver, mut subscriber) = steps(command, &read)?;
    let put = move || publisher.step();
    let take = move |taken: &mut MessageCount| subscriber.step(taken);
    timed::with_third_thread(
        || Ok(sender.step()? + receiver.step()?),
        || timed::flow(pair, command.plan, || Ok(put), || Ok(take)),
    )
}

/// Measures throughput with the sender on the publisher's thread and the receiver on the
/// subscriber's, as with invoked drivers.
pub(in crate::part) fn core_to_core(
    pair: &Pair<'_>,
    command: &Command,
) -> Result<String, BenchError> {
    let read = Word64::alone(0);
    let (mut publisher, mut sender, mut receiver, mut subscriber) = steps(command, &read)?;
    let put = || Ok(publisher.step()? + sender.step()?);
    let take = |taken: &mut MessageCount| Ok(receiver.step()? + subscriber.step(taken)?);
    timed::flow(pair, command.plan, || Ok(put), || Ok(take))
}

/// Measures throughput with all four steps on one thread.
pub(in crate::part) fn on_one_thread(
    pair: &Pair<'_>,
    command: &Command,
) -> Result<String, BenchError> {
    let read = Word64::alone(0);
    let (mut publisher, mut sender, mut receiver, mut subscriber) = steps(command, &read)?;
    let step = |taken: &mut MessageCount| {
        Ok(publisher.step()? + sender.step()? + receiver.step()? + subscriber.step(taken)?)
    };
    timed::flow_on_one_thread(pair, command.plan, || Ok(step))
}

/// Creates the four steps. `read` is the number of bytes that the subscriber has read.
fn steps<'a>(
    command: &Command,
    read: &'a Word64,
) -> Result<(Publisher, Sender<'a>, Receiver, Subscriber<'a>), BenchError> {
    let plan = command.plan;
    let longest = framed(plan.longest());
    // Only datagrams of equal length can share a send, so those of mixed messages are padded.
    let segment = if plan.has_one_size() {
        (MTU / longest).max(1) * longest
    } else {
        MTU.max(longest)
    };
    let is_sealed = command.treatment == Treatment::Sealed;
    let seal = || is_sealed.then(|| Seal::new(segment)).transpose();
    let datagram = segment + if is_sealed { OVERHEAD } else { 0 };
    let run = (RUN_MAX / datagram).clamp(1, DATAGRAMS_MAX) * segment;
    let (near, far, capacity) = sockets(datagram).map_err(socket_error)?;
    let ((published, unsent), (received, unread)) = (terms(run), terms(run));
    let publisher = Publisher {
        terms: published,
        plan,
        message: Message::of(plan.longest()),
        next: 0,
        segment,
        run,
    };
    let sender = Sender {
        terms: unsent,
        socket: near,
        seal: seal()?,
        sent: 0,
        ahead_max: command.window.min(capacity).saturating_sub(run) as i64,
        read,
    };
    let receiver = Receiver {
        terms: received,
        socket: far,
        seal: seal()?,
        buffer: vec![0; RUN_MAX],
    };
    let subscriber = Subscriber {
        terms: unread,
        segment,
        read,
    };
    Ok((publisher, sender, receiver, subscriber))
}

fn framed(size: usize) -> usize {
    (HEADER + size).next_multiple_of(HEADER)
}

/// Creates a sender that segments into `segment`-byte datagrams (GSO) and a receiver that coalesces
/// them (GRO). It also returns how many bytes the receiver can hold without loss.
fn sockets(segment: usize) -> io::Result<(UdpSocket, UdpSocket, usize)> {
    let near = UdpSocket::bind("127.0.0.1:0")?;
    let far = UdpSocket::bind("127.0.0.1:0")?;
    near.connect(far.local_addr()?)?;
    far.set_nonblocking(true)?;
    setsockopt(&near, sockopt::SndBuf, &BUFFER)?;
    setsockopt(&far, sockopt::RcvBuf, &BUFFER)?;
    let segment = i32::try_from(segment).unwrap_or(i32::MAX);
    setsockopt(&near, sockopt::UdpGsoSegment, &segment)?;
    setsockopt(&far, sockopt::UdpGroSegment, &true)?;
    // The kernel reserves half of the buffer for its own overhead.
    let capacity = getsockopt(&far, sockopt::RcvBuf)? / 2;
    Ok((near, far, capacity))
}

/// Creates the memory of three terms, as buffers of `run` bytes that are used in rotation. The
/// writer may be half a term ahead of the reader.
fn terms(run: usize) -> (TermWriter, TermReader) {
    let count = 3 * TERM / run;
    let (free_sender, free) = mpsc::sync_channel(count + 1);
    let (full_sender, full) = mpsc::sync_channel(TERM / 2 / run);
    for _ in 0..count {
        // This cannot fail, because the channel has room for every buffer.
        let _ = free_sender.try_send(vec![1; run]);
    }
    let writer = TermWriter {
        free,
        full: full_sender,
        buffer: Vec::new(),
    };
    let reader = TermReader {
        full,
        free: free_sender,
    };
    (writer, reader)
}

struct TermWriter {
    free: mpsc::Receiver<Vec<u8>>,
    full: SyncSender<Vec<u8>>,
    /// The buffer to be passed on next. It is empty until it has been filled.
    buffer: Vec<u8>,
}

impl TermWriter {
    /// Lets `fill` write the next buffer, and returns the number of buffers that were passed on.
    fn write(&mut self, fill: impl FnOnce(&mut Vec<u8>) -> io::Result<()>) -> io::Result<usize> {
        if self.buffer.is_empty() {
            fill(&mut self.buffer)?;
        }
        if self.buffer.is_empty() {
            return Ok(0);
        }
        match self.full.try_send(mem::take(&mut self.buffer)) {
            Ok(()) => {
                self.buffer = self.free.try_recv().unwrap_or_default();
                self.buffer.clear();
                Ok(1)
            }
            Err(TrySendError::Full(buffer) | TrySendError::Disconnected(buffer)) => {
                self.buffer = buffer;
                Ok(0)
            }
        }
    }
}

struct TermReader {
    full: mpsc::Receiver<Vec<u8>>,
    free: SyncSender<Vec<u8>>,
}

impl TermReader {
    /// Passes the next buffer to `read`, if there is one.
    fn read<T>(&mut self, read: impl FnOnce(&[u8]) -> T) -> Option<T> {
        let buffer = self.full.try_recv().ok()?;
        let result = read(&buffer);
        // This fails only after the writer has ended.
        let _ = self.free.try_send(buffer);
        Some(result)
    }
}

struct Publisher {
    terms: TermWriter,
    plan: TimedPlan,
    message: Message,
    next: u64,
    segment: usize,
    run: usize,
}

impl Publisher {
    /// Fills the datagrams of one send with frames. A header holds its message's length.
    fn step(&mut self) -> Result<usize, BenchError> {
        let written = self.terms.write(|buffer| {
            for end in (self.segment..=self.run).step_by(self.segment) {
                loop {
                    let size = self.plan.size(self.next);
                    let frame_end = buffer.len() + framed(size);
                    if frame_end > end {
                        break;
                    }
                    let mut header = [0; HEADER];
                    header[..8].copy_from_slice(&(size as u64).to_le_bytes());
                    buffer.extend_from_slice(&header);
                    buffer.extend_from_slice(&self.message.write(self.next, 0)[..size]);
                    buffer.resize(frame_end, 0);
                    self.next += 1;
                }
                buffer.resize(end, 0);
            }
            Ok(())
        });
        written.map_err(socket_error)
    }
}

struct Sender<'a> {
    terms: TermReader,
    socket: UdpSocket,
    seal: Option<Seal>,
    sent: i64,
    /// The maximum number of unread bytes with which another send fits into the window.
    ahead_max: i64,
    read: &'a Word64,
}

impl Sender<'_> {
    fn step(&mut self) -> Result<usize, BenchError> {
        // SYNC bench-bytes-read
        if self.sent - self.read.load_acquire() > self.ahead_max {
            return Ok(0);
        }
        let sent = self.terms.read(|run| {
            let datagrams = self.seal.as_mut().map_or(run, |seal| seal.seal(run));
            self.socket.send(datagrams).map(|_| run.len())
        });
        let sent = sent.transpose().map_err(socket_error)?.unwrap_or(0);
        self.sent += sent as i64;
        Ok(sent)
    }
}

struct Receiver {
    terms: TermWriter,
    socket: UdpSocket,
    seal: Option<Seal>,
    buffer: Vec<u8>,
}

impl Receiver {
    fn step(&mut self) -> Result<usize, BenchError> {
        let written = self.terms.write(|term| {
            let length = done(self.socket.recv(&mut self.buffer))?.unwrap_or(0);
            match &self.seal {
                Some(seal) => seal.open(&mut self.buffer[..length], term)?,
                None => term.extend_from_slice(&self.buffer[..length]),
            }
            Ok(())
        });
        written.map_err(socket_error)
    }
}

struct Subscriber<'a> {
    terms: TermReader,
    segment: usize,
    read: &'a Word64,
}

impl Subscriber<'_> {
    fn step(&mut self, taken: &mut MessageCount) -> Result<usize, BenchError> {
        let mut is_ordered = true;
        let read = self.terms.read(|run| {
            for mut rest in run.chunks(self.segment) {
                while let Some(size) = rest
                    .first_chunk()
                    .map(|it| u64::from_le_bytes(*it) as usize)
                    && size > 0
                    && let Some((frame, after)) = rest.split_at_checked(framed(size))
                {
                    is_ordered &= taken.take(&frame[HEADER..HEADER + size]);
                    rest = after;
                }
            }
            self.read.add_release(run.len() as i64); // SYNC bench-bytes-read
            run.len()
        });
        taken.check(is_ordered).map(|()| read.unwrap_or(0))
    }
}
