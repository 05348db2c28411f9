//! Test doubles for an I/O backend. They hold queued operations so that a test can complete them
//! late, out of order, partially or never.

pub use crate::compat::held::*;
use std::{net::SocketAddr, os::fd::OwnedFd};

use crate::{
    io::{
        AgentId, BlockingOp, BlockingOps, Durability, File, FileAccess, FileOps, FileToken, NetOut,
        Socket, Ticket,
        files::{FileOp, FileSource},
        net::{NetOp, Payload},
    },
    mem::Span,
};

/// Takes what code under test stages, in place of a backend. Completions are made by the test.
///
/// ```
/// use taranis_runtime::{io::{Durability, FileAccess}, mem::Region, testing::held::{HeldQueues, HeldOp}};
///
/// let mut queues = HeldQueues::new();
/// let file = queues.files.adopt(HeldQueues::token(FileAccess::Buffered, 0))?;
/// queues.files.write(file, Region::heap(8).span(0, 8)?, 64, Durability::Taken)?;
/// let ops = queues.take_file_ops();
/// assert!(matches!(ops[..], [HeldOp::Adopt { .. }, HeldOp::Write { at: 64, .. }]));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct HeldQueues {
    /// Where file operations are staged.
    pub files: FileOps,
    /// Where chores are staged.
    pub chores: BlockingOps,
}

/// A staged file operation.
#[derive(Debug)]
pub enum HeldOp {
    /// A file is known by this handle from now on.
    Adopt {
        /// The handle.
        file: File,
    },
    /// A read is wanted.
    Read {
        /// Its ticket.
        ticket: Ticket,
        /// The file.
        file: File,
        /// Where the bytes go.
        span: Span,
        /// First byte of the file.
        at: u64,
    },
    /// A write is wanted.
    Write {
        /// Its ticket.
        ticket: Ticket,
        /// The file.
        file: File,
        /// Where the bytes are.
        span: Span,
        /// First byte of the file.
        at: u64,
        /// When it is complete.
        durability: Durability,
    },
    /// A sync is wanted.
    Sync {
        /// Its ticket.
        ticket: Ticket,
        /// The file.
        file: File,
    },
    /// A file is given back.
    Release {
        /// Its ticket.
        ticket: Ticket,
        /// The file.
        file: File,
    },
}

impl HeldQueues {
    /// An empty desk.
    pub fn new() -> Self {
        let agent = AgentId {
            slot: 0,
            generation: 0,
        };
        Self {
            files: FileOps::of(agent),
            chores: BlockingOps::of(agent),
        }
    }

    /// The token of an opened file, for a completion; behind it is `/dev/null`.
    ///
    /// # Panics
    /// Where there is no `/dev/null`.
    pub fn token(access: FileAccess, len: u64) -> FileToken {
        let null = std::fs::OpenOptions::new().write(true).open("/dev/null");
        FileToken {
            source: FileSource::Os(OwnedFd::from(null.expect("/dev/null can be opened"))),
            access,
            len,
            is_patient: false,
        }
    }

    /// Takes the staged file operations, in order: the end of a turn.
    pub fn take_file_ops(&mut self) -> Vec<HeldOp> {
        let ops = self.files.staged.drain(..).map(HeldOp::of).collect();
        self.files.taken();
        ops
    }

    /// Takes the staged chores, in order. They count as ended.
    pub fn take_blocking_ops(&mut self) -> Vec<(Ticket, BlockingOp)> {
        let chores: Vec<_> = self.chores.staged.drain(..).collect();
        self.chores.ended(chores.len());
        chores
    }
}

impl Default for HeldQueues {
    fn default() -> Self {
        Self::new()
    }
}

impl HeldOp {
    fn of(op: FileOp) -> Self {
        match op {
            FileOp::Adopt { file, .. } => Self::Adopt { file },
            FileOp::Read {
                ticket,
                file,
                span,
                at,
            } => Self::Read {
                ticket,
                file,
                span,
                at,
            },
            FileOp::Write {
                ticket,
                file,
                span,
                at,
                durability,
            } => Self::Write {
                ticket,
                file,
                span,
                at,
                durability,
            },
            FileOp::Sync { ticket, file, .. } => Self::Sync { ticket, file },
            FileOp::Release { ticket, file } => Self::Release { ticket, file },
        }
    }
}

/// Takes the sends that code under test stages, in place of a backend. Completions are made by the test.
#[derive(Debug)]
pub struct HeldNet {
    /// Where sends are staged.
    pub net: NetOut,
}

/// A staged send.
#[derive(Debug)]
pub struct HeldSend {
    /// Its ticket.
    pub ticket: Ticket,
    /// The socket.
    pub socket: Socket,
    /// The bytes, as they are when the test takes them.
    pub bytes: Vec<u8>,
    /// Length of each datagram but the last; `None` for a single one.
    pub segment: Option<u16>,
    /// `None` on a connected socket.
    pub to: Option<SocketAddr>,
}

impl HeldSend {
    /// The datagrams that go over the wire.
    pub fn datagrams(&self) -> impl Iterator<Item = &[u8]> {
        let length = self.segment.map_or(self.bytes.len(), usize::from);
        self.bytes.chunks(length.max(1))
    }
}

impl HeldNet {
    /// With nothing staged.
    pub fn new() -> Self {
        let agent = AgentId {
            slot: 0,
            generation: 0,
        };
        Self {
            net: NetOut::of(agent),
        }
    }

    /// A socket's handle, with no socket behind it.
    ///
    /// # Panics
    /// When the agent's socket table is full.
    pub fn socket(&mut self) -> Socket {
        self.net
            .reserve()
            .expect("a test holds fewer sockets than the table has room for")
    }

    /// Takes the staged sends, in order: the end of a turn.
    pub fn take_sends(&mut self) -> Vec<HeldSend> {
        let small = std::mem::take(&mut self.net.small);
        let staged = std::mem::take(&mut self.net.staged);
        self.net.taken();
        let sends = staged.into_iter().filter_map(|op| match op {
            NetOp::Send(send) => Some(send),
            NetOp::Adopt { .. } | NetOp::Release { .. } => None,
        });
        sends
            .map(|send| HeldSend {
                ticket: send.ticket,
                socket: send.socket,
                bytes: match send.payload {
                    Payload::Small { at, len } => small[at..at + len].to_vec(),
                    Payload::Span(span) => {
                        let mut bytes = vec![0; span.len()];
                        span.read(&mut bytes);
                        bytes
                    }
                },
                segment: send.segment,
                to: send.to,
            })
            .collect()
    }
}

impl Default for HeldNet {
    fn default() -> Self {
        Self::new()
    }
}
