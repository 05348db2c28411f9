//! Backend-independent agents with which all backends are tested.

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
};

use crossbeam_channel::{Receiver, Sender, bounded};
use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    cycle::Cycle,
    io::{
        BlockingOp, BlockingOps, Durability, FileAccess, FileOps, Interest, Opening, Outcome,
        Socket, SocketOptions, Ticket, completions,
    },
    mem::Region,
};

/// An event that an agent reports to the test.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum AgentEvent {
    Bound(SocketAddr),
    Numbers(Vec<u32>),
    Written { bytes: usize, read_back: bool },
    Failed(String),
}

/// Sends numbered datagrams to itself over two sockets and reports what arrived.
pub(crate) struct Datagrams {
    count: u32,
    report: Sender<AgentEvent>,
    tickets: Vec<Ticket>,
    sockets: Vec<(Socket, SocketAddr)>,
    region: Region,
    staged: u32,
    acknowledged: u32,
    arrived: Vec<u32>,
}

impl Datagrams {
    pub(crate) fn new(count: u32) -> (Self, Receiver<AgentEvent>) {
        let (report, seen) = bounded(16);
        let region = Region::heap(4096);
        let agent = Self {
            count,
            report,
            tickets: Vec::new(),
            sockets: Vec::new(),
            region,
            staged: 0,
            acknowledged: 0,
            arrived: Vec::new(),
        };
        (agent, seen)
    }

    fn take_completions(&mut self, cycle: &mut Cycle<'_>) {
        for datagram in completions::datagrams(cycle.mail) {
            assert_eq!(datagram.socket, self.sockets[1].0);
            assert_eq!(datagram.from, self.sockets[0].1);
            let number = datagram.bytes.try_into().expect("four bytes");
            self.arrived.push(u32::from_le_bytes(number));
        }
        for completion in completions::drain(cycle.mail) {
            match completion.outcome {
                Outcome::Socket(token) => {
                    assert!(self.tickets.contains(&completion.ticket));
                    let address = token.local_address();
                    let socket = Socket::adopt(cycle.net, token, Interest::Receive).expect("room");
                    self.sockets.push((socket, address));
                    self.report
                        .send(AgentEvent::Bound(address))
                        .expect("the test listens");
                }
                Outcome::Moved(4) => self.acknowledged += 1,
                other => self
                    .report
                    .send(AgentEvent::Failed(format!("{other:?}")))
                    .expect("the test listens"),
            }
        }
    }
}

impl Agent for Datagrams {
    fn name(&self) -> &str {
        "datagrams"
    }

    fn on_start(&mut self, cycle: &mut Cycle<'_>) -> Result<(), Fault> {
        let local = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        for _ in 0..2 {
            let blocking_op = BlockingOp::Bind {
                local,
                options: SocketOptions::UNICAST,
            };
            self.tickets.push(
                BlockingOps::of(cycle)
                    .ask(blocking_op)
                    .map_err(Fault::stop)?,
            );
        }
        Ok(())
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        self.take_completions(cycle);
        if self.sockets.len() < 2 {
            return Ok(WorkStatus::Worked(0));
        }
        // Keep at most eight in flight, so that no socket buffer overflows. Half are sent directly
        // from shared memory, and half are copied into the send queue.
        let mut work = 0;
        while self.staged < self.count && self.staged - (self.arrived.len() as u32) < 8 {
            let (socket, to) = (self.sockets[0].0, Some(self.sockets[1].1));
            let bytes = self.staged.to_le_bytes();
            if self.staged.is_multiple_of(2) {
                let at = (self.staged % 512) as usize * 4;
                self.region.write(at, &bytes).expect("inside");
                let span = self.region.span(at, 4).expect("inside");
                socket.send(cycle.net, span, to).map_err(Fault::stop)?;
            } else {
                socket
                    .send_copy(cycle.net, &bytes, to)
                    .map_err(Fault::stop)?;
            }
            self.staged += 1;
            work += 1;
        }
        if self.acknowledged == self.count && self.arrived.len() as u32 == self.count {
            self.report
                .send(AgentEvent::Numbers(std::mem::take(&mut self.arrived)))
                .expect("the test listens");
            return Ok(WorkStatus::Finished);
        }
        Ok(WorkStatus::Worked(work))
    }
}

/// Writes pages to a file, syncs, reads them back and compares.
pub(crate) struct Writer {
    path: PathBuf,
    access: FileAccess,
    pages: usize,
    report: Sender<AgentEvent>,
    state: Step,
    source: Region,
    target: Region,
}

#[derive(Debug)]
enum Step {
    Opening,
    Writing {
        file: taranis_runtime::io::File,
        left: usize,
    },
    Syncing {
        file: taranis_runtime::io::File,
    },
    Reading {
        file: taranis_runtime::io::File,
    },
}

const PAGE: usize = 4096;

impl Writer {
    pub(crate) fn new(
        path: PathBuf,
        access: FileAccess,
        pages: usize,
    ) -> (Self, Receiver<AgentEvent>) {
        let (report, seen) = bounded(16);
        let (source, target) = (Region::heap(pages * PAGE), Region::heap(pages * PAGE));
        for page in 0..pages {
            source
                .write(page * PAGE, &[page as u8 + 1; PAGE])
                .expect("inside");
        }
        (
            Self {
                path,
                access,
                pages,
                report,
                state: Step::Opening,
                source,
                target,
            },
            seen,
        )
    }

    fn on(&mut self, outcome: Outcome, cycle: &mut Cycle<'_>) -> Result<Option<WorkStatus>, Fault> {
        match (&mut self.state, outcome) {
            (Step::Opening, Outcome::File(token)) => {
                let file = FileOps::of(cycle).adopt(token).expect("room");
                for page in 0..self.pages {
                    let span = self.source.span(page * PAGE, PAGE).expect("inside");
                    let at = (page * PAGE) as u64;
                    FileOps::of(cycle)
                        .write(file, span, at, Durability::Taken)
                        .map_err(Fault::stop)?;
                }
                self.state = Step::Writing {
                    file,
                    left: self.pages,
                };
            }
            (Step::Writing { file, left }, Outcome::Moved(PAGE)) => {
                *left -= 1;
                if *left == 0 {
                    let file = *file;
                    FileOps::of(cycle).sync(file).map_err(Fault::stop)?;
                    self.state = Step::Syncing { file };
                }
            }
            (Step::Syncing { file }, Outcome::Done) => {
                let file = *file;
                let span = self.target.span(0, self.pages * PAGE).expect("inside");
                FileOps::of(cycle)
                    .read(file, span, 0)
                    .map_err(Fault::stop)?;
                self.state = Step::Reading { file };
            }
            (Step::Reading { file }, Outcome::Moved(bytes)) => {
                FileOps::of(cycle).release(*file);
                let (mut wrote, mut read) = (vec![0; bytes], vec![0; bytes]);
                self.source.read(0, &mut wrote).expect("inside");
                self.target.read(0, &mut read).expect("inside");
                let seen = AgentEvent::Written {
                    bytes,
                    read_back: wrote == read,
                };
                self.report.send(seen).expect("the test listens");
                return Ok(Some(WorkStatus::Finished));
            }
            (_, other) => {
                self.report
                    .send(AgentEvent::Failed(format!("{other:?}")))
                    .expect("the test listens");
                return Ok(Some(WorkStatus::Finished));
            }
        }
        Ok(None)
    }
}

impl Agent for Writer {
    fn name(&self) -> &str {
        "writer"
    }

    fn on_start(&mut self, cycle: &mut Cycle<'_>) -> Result<(), Fault> {
        let opening = Opening::New {
            len: (self.pages * PAGE) as u64,
        };
        let blocking_op = BlockingOp::OpenFile {
            path: self.path.clone(),
            access: self.access,
            opening,
        };
        BlockingOps::of(cycle)
            .ask(blocking_op)
            .map_err(Fault::stop)?;
        Ok(())
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let outcomes: Vec<_> = completions::drain(cycle.mail)
            .map(|done| done.outcome)
            .collect();
        let work = outcomes.len();
        for outcome in outcomes {
            if let Some(turn) = self.on(outcome, cycle)? {
                return Ok(turn);
            }
        }
        Ok(WorkStatus::Worked(work))
    }
}
