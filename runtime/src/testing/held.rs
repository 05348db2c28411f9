//! Test doubles for an I/O backend. They hold queued operations so that a test can complete them
//! late, out of order, partially or never.

use std::{net::SocketAddr, os::fd::OwnedFd};

use crate::{
    io::{
        AgentId, BlockingOp, BlockingOps, Durability, File, FileAccess, FileOps, FileToken, Lane,
        NetOut, Socket, Ticket, Tickets,
        files::{FileAction, FileOp, FileSource},
        net::{NetOp, Payload},
    },
    mem::Span,
};

/// Returns a ticket for a test that queues nothing.
pub fn any_ticket() -> Ticket {
    Tickets::of(AgentId::default(), Lane::Net).issue()
}

/// A stand-in for a backend, which holds the file and blocking operations that the code under test
/// queues. The test creates the completions.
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
    /// The queue of file operations.
    pub files: FileOps,
    /// The queue of blocking operations.
    pub blocking_ops: BlockingOps,
}

/// A queued file operation.
#[derive(Debug)]
pub enum HeldOp {
    /// Registers an open file under a handle.
    Adopt {
        /// The handle.
        file: File,
    },
    /// Reads from a file.
    Read {
        /// The ticket that identifies the completion.
        ticket: Ticket,
        /// The file.
        file: File,
        /// The destination buffer.
        span: Span,
        /// The offset in the file.
        at: u64,
    },
    /// Writes to a file.
    Write {
        /// The ticket that identifies the completion.
        ticket: Ticket,
        /// The file.
        file: File,
        /// The source buffer.
        span: Span,
        /// The offset in the file.
        at: u64,
        /// How durable the write must be before it completes.
        durability: Durability,
    },
    /// Syncs a file to disk.
    Sync {
        /// The ticket that identifies the completion.
        ticket: Ticket,
        /// The file.
        file: File,
    },
    /// Closes a file.
    Release {
        /// The ticket that identifies the completion.
        ticket: Ticket,
        /// The file.
        file: File,
    },
}

impl HeldQueues {
    /// Creates empty queues.
    pub fn new() -> Self {
        let agent = AgentId::default();
        Self {
            files: FileOps::new(agent),
            blocking_ops: BlockingOps::new(agent),
        }
    }

    /// Returns a `FileToken`, the result of opening a file, for use in a completion. It is backed
    /// by `/dev/null`.
    ///
    /// # Panics
    /// If `/dev/null` cannot be opened.
    pub fn token(access: FileAccess, len: u64) -> FileToken {
        let null = std::fs::OpenOptions::new().write(true).open("/dev/null");
        FileToken {
            source: FileSource::Os(OwnedFd::from(null.expect("/dev/null can be opened"))),
            access,
            len,
            alignment: access.alignment(),
            is_patient: false,
        }
    }

    /// Takes the queued file operations in order, as a backend does at the end of a duty cycle.
    pub fn take_file_ops(&mut self) -> Vec<HeldOp> {
        let ops = self.files.staged.drain(..).filter_map(HeldOp::of).collect();
        self.files.taken();
        ops
    }

    /// Takes the queued blocking operations in order, and counts them as completed.
    pub fn take_blocking_ops(&mut self) -> Vec<(Ticket, BlockingOp)> {
        let blocking_ops: Vec<_> = self.blocking_ops.staged.drain(..).collect();
        self.blocking_ops.ended(blocking_ops.len());
        blocking_ops
    }
}

impl Default for HeldQueues {
    fn default() -> Self {
        Self::new()
    }
}

impl HeldOp {
    fn of(op: FileOp) -> Option<Self> {
        let (ticket, file, act) = match op {
            FileOp::Adopt { file, .. } => return Some(Self::Adopt { file }),
            FileOp::Hint(..) => return None,
            FileOp::Act(ticket, file, act) => (ticket, file, act),
        };
        Some(match act {
            FileAction::Read { span, at } => Self::Read {
                ticket,
                file,
                span,
                at,
            },
            FileAction::Write {
                span,
                at,
                durability,
                ..
            } => Self::Write {
                ticket,
                file,
                span,
                at,
                durability,
            },
            FileAction::Sync { .. } => Self::Sync { ticket, file },
            FileAction::Close => Self::Release { ticket, file },
            // Only a whole recording session queues these.
            FileAction::Allocate(_) | FileAction::WriteBack(_) | FileAction::Evict(_) => {
                return None;
            }
        })
    }
}

/// A stand-in for a backend, which holds the sends that the code under test queues. The test
/// creates the completions.
#[derive(Debug)]
pub struct HeldNet {
    /// The queue of sends.
    pub net: NetOut,
}

/// A queued send.
#[derive(Debug)]
pub struct HeldSend {
    /// The ticket that identifies the completion.
    pub ticket: Ticket,
    /// The bytes, as they are when the test takes them.
    pub bytes: Vec<u8>,
    /// Length of each datagram but the last; `None` for a single one.
    pub(crate) segment: Option<u16>,
    /// The destination, or `None` on a connected socket.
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
    /// Creates an empty queue.
    pub fn new() -> Self {
        Self {
            net: NetOut::new(AgentId::default()),
        }
    }

    /// Returns a socket handle that has no real socket behind it.
    ///
    /// # Panics
    /// If the agent's socket table is full.
    pub fn socket(&mut self) -> Socket {
        self.net
            .reserve()
            .expect("a test holds fewer sockets than the table has room for")
    }

    /// Takes the queued sends in order, as a backend does at the end of a duty cycle.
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
