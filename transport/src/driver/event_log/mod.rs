//! The event log, which records a driver's commands, responses, and sent and received frames as
//! lines of text (spec 04 §4.6).
//!
//! ```text
//!   conductor ──texts────────────────┐
//!   sender, receiver ──first bytes───┴─► bounded queue ──► EventLogReader ──► lines
//! ```
//!
//! No agent waits for the reader. An event that does not fit in the queue is dropped and counted.
//! The sender and the receiver log without allocating.

mod codes;
mod text;

use std::net::SocketAddr;

use crossbeam_channel::{Receiver, Sender, bounded};
use taranis_runtime::{
    cycle::Cycle,
    io::{Datagram, Run, completions, net::peek_staged},
    mem::{Span, Word64},
};

pub(super) use self::codes::Code;
use super::context::DriverSettings;
use crate::{
    command::{Command, Event},
    frame::{BaseHeader, FrameType},
    tools::printable,
};

/// The maximum number of events queued for the reader.
const CAPACITY: usize = 16_384;
/// The number of bytes captured from each datagram, which is enough for every header.
const CAPTURED: usize = 64;
/// The events of any datagram and of a NAK, in each direction.
const INCOMING: Direction = Direction {
    any: Code::FrameIn,
    nak: Code::NakReceived,
};
const OUTGOING: Direction = Direction {
    any: Code::FrameOut,
    nak: Code::NakSent,
};

/// The event codes of the frames that travel in one direction.
#[derive(Clone, Copy)]
struct Direction {
    any: Code,
    nak: Code,
}

#[derive(Debug)]
struct Record {
    code: Code,
    now_ns: i64,
    body: Body,
}

#[derive(Debug)]
enum Body {
    Text(String),
    Stream {
        session_id: i32,
        stream_id: i32,
        event: StreamEvent,
    },
    Datagram {
        head: [u8; CAPTURED],
        len: usize,
        peer: Option<SocketAddr>,
    },
}

/// A retransmission or a flow control change of one publication, as logged by the sender.
#[derive(Clone, Copy, Debug)]
pub(super) enum StreamEvent {
    Resend {
        term_id: i32,
        term_offset: i32,
        length: i64,
    },
    /// A receiver was added or removed, leaving `count` receivers.
    Receiver { id: i64, count: usize },
}

/// The sender's handle to the event log for one publication. The default value logs nothing.
#[derive(Clone, Debug, Default)]
pub(crate) struct StreamLog {
    log: EventLog,
    session_id: i32,
    stream_id: i32,
}

impl StreamLog {
    pub(super) fn note(&self, code: Code, now_ns: i64, event: impl FnOnce() -> StreamEvent) {
        self.log.push(code, now_ns, || Body::Stream {
            session_id: self.session_id,
            stream_id: self.stream_id,
            event: event(),
        });
    }
}

/// An agent's handle to the event log. The default value logs nothing.
#[derive(Clone, Debug, Default)]
pub(crate) struct EventLog {
    /// The mask of enabled events, with one bit per code.
    enabled: u64,
    /// The queue to the reader, and the number of events dropped because it was full.
    queue: Option<(Sender<Record>, Word64)>,
    /// The time of the conductor's current duty cycle.
    pub(super) now_ns: i64,
}

/// A reader that formats a driver's events as lines of text. It is meant for a thread that can
/// block on file I/O.
#[derive(Debug)]
pub struct EventLogReader {
    records: Receiver<Record>,
    lost: Word64,
}

impl EventLogReader {
    /// Returns the next line, without a line feed, or `None` if no event is queued.
    pub fn poll(&mut self) -> Option<String> {
        match self.lost.fetch_set(0) {
            0 => Some(printable::line(&text::line(&self.records.try_recv().ok()?))),
            lost => Some(format!("{lost} events were lost: the log was full")),
        }
    }
}

impl EventLog {
    /// Creates the event log, and a reader for it if the settings enable any event.
    pub(super) fn open(settings: &DriverSettings) -> (Self, Option<EventLogReader>) {
        let enabled = codes::mask("event_log", settings.event_log.as_deref())
            & !codes::mask("event_log_disable", settings.event_log_disable.as_deref());
        if enabled == 0 {
            return (Self::default(), None);
        }
        let (sender, records) = bounded(CAPACITY);
        let lost = Word64::alone(0);
        let log = Self {
            enabled,
            queue: Some((sender, lost.clone())),
            now_ns: 0,
        };
        (log, Some(EventLogReader { records, lost }))
    }

    pub(super) fn of_stream(&self, session_id: i32, stream_id: i32) -> StreamLog {
        StreamLog {
            log: self.clone(),
            session_id,
            stream_id,
        }
    }

    /// Logs a conductor event. `text` is called only if `code` is enabled.
    pub(super) fn note(&self, code: Code, text: impl FnOnce() -> String) {
        self.push(code, self.now_ns, || Body::Text(text()));
    }

    pub(super) fn command(&self, command: &Command<'_>) {
        if let Some(code) = Code::of_command(command.body.code()) {
            self.note(code, || text::command(command));
        }
    }

    pub(super) fn answer(&self, event: &Event<'_>) {
        if let Some(code) = Code::of_answer(event.code()) {
            self.note(code, || text::answer(event));
        }
    }

    #[inline]
    pub(super) fn wants_frames(&self) -> bool {
        self.enabled & (codes::FRAMES | Code::NakSent.bit() | Code::NakReceived.bit()) != 0
    }

    /// Logs the datagrams that were received or queued for sending in this duty cycle.
    #[cold]
    pub(super) fn frames(&self, cycle: &Cycle<'_>) {
        let now_ns = cycle.now.mono_ns;
        for run in completions::runs(cycle.mail) {
            self.run_in(run, now_ns);
        }
        peek_staged(cycle.net, &mut [0; CAPTURED], |head, len, to| {
            self.frame(OUTGOING, head, len, to, now_ns);
        });
    }

    /// Logs received datagrams.
    pub(super) fn run_in(&self, run: Run<'_>, now_ns: i64) {
        if self.wants_frames() {
            for Datagram { bytes, from, .. } in run.datagrams() {
                self.frame(INCOMING, bytes, bytes.len(), Some(from), now_ns);
            }
        }
    }

    /// Logs a datagram that is sent.
    pub(super) fn frame_out(&self, bytes: &[u8], to: Option<SocketAddr>, now_ns: i64) {
        if self.wants_frames() {
            self.frame(OUTGOING, bytes, bytes.len(), to, now_ns);
        }
    }

    /// Logs datagrams of `segment` bytes each that are sent.
    pub(super) fn run_out(&self, span: &Span, segment: usize, to: Option<SocketAddr>, now_ns: i64) {
        if !self.wants_frames() {
            return;
        }
        for at in (0..span.len()).step_by(segment) {
            let len = segment.min(span.len() - at);
            let head = &mut [0; CAPTURED][..len.min(CAPTURED)];
            if span.region().read(span.offset() + at, head).is_ok() {
                self.frame(OUTGOING, head, len, to, now_ns);
            }
        }
    }

    /// Logs a datagram of `len` bytes that begins with `bytes`.
    fn frame(
        &self,
        Direction { any, nak }: Direction,
        bytes: &[u8],
        len: usize,
        peer: Option<SocketAddr>,
        now_ns: i64,
    ) {
        let body = || {
            let (mut head, kept) = ([0; CAPTURED], len.min(CAPTURED));
            head[..kept].copy_from_slice(&bytes[..kept]);
            Body::Datagram { head, len, peer }
        };
        self.push(any, now_ns, body);
        if BaseHeader::decode(bytes).is_ok_and(|base| base.frame_type == FrameType::Nak) {
            self.push(nak, now_ns, body);
        }
    }

    fn push(&self, code: Code, now_ns: i64, body: impl FnOnce() -> Body) {
        if self.enabled & code.bit() != 0
            && let Some((queue, lost)) = &self.queue
        {
            let body = body();
            if queue.try_send(Record { code, now_ns, body }).is_err() {
                lost.fetch_add(1);
            }
        }
    }
}
