//! Passes the operations that agents queue to the simulation, and collects the datagrams that they
//! receive.

use std::collections::BTreeSet;

use super::{
    ProcessId,
    agenda::Event,
    errno,
    network::{Packet, SendRequest},
    operation::{Operation, Wholeness, Work, Write},
    random::{Delay, happens},
    thread_io::{AgentIo, OpenFile, OpenSocket, ThreadIo},
    trace::Line,
    world::WorldState,
};
use crate::{
    io::{
        AgentId, BlockingOp, Durability, File, FileAccess, FileToken, Interest, IoQueues, Outcome,
        Socket, Ticket,
        burst::RECEIVES_PER_SOCKET,
        completions::Received,
        files::{FileAction, FileOp, FileSource, Route},
        net::{NetOp, Payload, Send},
        plain::net::RECEIVES_PER_AGENT,
        socket::SocketSource,
        table::put,
        watches::WatchOp,
    },
    mem::Span,
};

/// The number of lookups that can run at once, as in a node with the default settings.
const RESOLVERS: usize = 5;

/// The alignment of the offset, length and buffer address of a direct I/O operation.
const DIRECT_ALIGNMENT: usize = 4096;

/// The methods that a simulated thread's I/O backend calls.
impl WorldState {
    /// Submits an agent's queued operations one at a time. Its process may be killed between any
    /// two.
    pub(super) fn submit(&mut self, thread: u32, queues: &mut IoQueues) {
        let agent = queues.agent;
        let small = std::mem::take(&mut queues.net.small);
        let mut net = std::mem::take(&mut queues.net.staged);
        let mut full = BTreeSet::new();
        for op in net.drain(..) {
            if self.survives_step(thread) {
                self.net_op(thread, agent, op, &small, &mut full);
            }
        }
        for change in queues.net.watches.drain(..) {
            if let WatchOp::Add(watch) = change
                && self.survives_step(thread)
            {
                self.plan(thread, self.now_ns, watch.ticket, refused(libc::EOPNOTSUPP));
            }
        }
        let mut files = std::mem::take(&mut queues.files.staged);
        for op in files.drain(..) {
            if self.survives_step(thread) {
                self.file_op(thread, agent, op);
            }
        }
        for (ticket, blocking_op) in queues.blocking_ops.staged.drain(..) {
            if self.survives_step(thread) {
                self.submit_blocking_op(thread, ticket, blocking_op);
            }
        }
        queues.net.small = small;
        queues.net.staged = net;
        queues.net.taken();
        queues.files.staged = files;
        queues.files.taken();
    }

    /// Moves datagrams from a thread's sockets to its agents' completion queues, up to the limits
    /// for one duty cycle.
    pub(super) fn collect(&mut self, thread: u32) {
        let Some(mut io) = self.threads.remove(thread) else {
            return;
        };
        io.quiet_at.set(None);
        let count = io.agents.len();
        for step in 0..count {
            let at = (io.first + step) % count;
            self.receive(&mut io, at);
        }
        io.first = io.first.wrapping_add(1);
        self.threads.insert(thread, io);
    }

    /// Returns whether any agent of a process that is not stalled has datagrams or completions
    /// waiting.
    pub(super) fn has_undelivered(&self) -> bool {
        self.threads.values().any(|io| {
            let is_stalled = self.process(io.process).resumes_ns(io.number) > self.now_ns;
            !is_stalled && self.has_input(io)
        })
    }

    /// Returns whether a thread has completions or datagrams waiting, including in socket buffers.
    pub(super) fn has_input_on(&self, thread: u32) -> bool {
        self.threads
            .get(thread)
            .is_some_and(|io| self.has_input(io))
    }

    fn has_input(&self, io: &ThreadIo) -> bool {
        let arrivals = Some(self.host(self.process(io.process).host).arrivals);
        let has_input = io.quiet_at.get() != arrivals
            && io.agents.iter().any(|agent| self.has_input_for(agent));
        io.quiet_at.set(arrivals.filter(|_| !has_input));
        has_input
    }

    fn has_input_for(&self, agent: &AgentIo) -> bool {
        let sockets = agent.sockets.iter().flatten();
        let mut receiving = sockets.filter(|open| open.interest == Interest::Receive);
        !agent.inbox.is_empty() || receiving.any(|open| self.network.has_undelivered(open.id))
    }

    /// Removes a thread and closes its agents' sockets and files. Its in-flight operations still
    /// take effect.
    pub(super) fn thread_gone(&mut self, thread: u32) {
        let agents = self.threads.get(thread).map(ThreadIo::agents);
        for agent in agents.into_iter().flatten() {
            self.retire(thread, agent);
        }
        self.threads.remove(thread);
    }

    pub(super) fn retire(&mut self, thread: u32, agent: AgentId) {
        let Some(io) = self.threads.get_mut(thread) else {
            return;
        };
        for socket in io.retire(agent) {
            self.network.close(socket);
        }
    }

    fn survives_step(&mut self, thread: u32) -> bool {
        let process = self.threads.get(thread).map(|io| io.process);
        process.is_some_and(|process| self.step(process))
    }

    fn thread(&mut self, thread: u32) -> &mut ThreadIo {
        let io = self.threads.get_mut(thread);
        io.expect("a running thread is in the table")
    }

    fn receive(&mut self, io: &mut ThreadIo, at: usize) {
        let (number, process) = (io.number, io.process);
        let agent = &mut io.agents[at];
        let count = agent.sockets.len();
        for step in 0..count {
            let Some(open) = agent.sockets[(agent.first + step) % count] else {
                continue;
            };
            if open.interest == Interest::SendOnly {
                continue;
            }
            if self.network.take_refusal(open.id) {
                agent.inbox.push_refusal(open.handle);
            }
            for _ in 0..RECEIVES_PER_SOCKET {
                if agent.inbox.receives() >= RECEIVES_PER_AGENT {
                    break;
                }
                let rng = &mut self.random.network;
                let Some(packets) = self.network.receive(open.id, rng) else {
                    break;
                };
                for packet in &packets {
                    self.note_delivery(process, number, agent.agent.slot, packet);
                }
                io.work.receives += 1;
                agent.inbox.push_datagram(joined(open.handle, &packets));
            }
        }
        agent.first = agent.first.wrapping_add(1);
    }

    fn note_delivery(&mut self, process: ProcessId, thread: u32, slot: u16, packet: &Packet) {
        let line = Line {
            at_ns: self.now_ns,
            process: &self.processes[process.0 as usize].name,
            agent: Some((thread, slot)),
            event: "deliver",
            detail: format_args!("{} bytes from {}", packet.bytes.len(), packet.from),
        };
        let port = packet.from.port().into();
        self.trace.note(&line, &[port], &packet.bytes);
    }

    fn net_op(
        &mut self,
        thread: u32,
        agent: AgentId,
        op: NetOp,
        small: &[u8],
        full: &mut BTreeSet<Socket>,
    ) {
        match op {
            NetOp::Adopt {
                socket,
                token,
                interest,
            } => {
                let SocketSource::Simulated(handle) = token.source else {
                    panic!("a real socket was adopted in a simulation");
                };
                let open = OpenSocket {
                    handle: socket,
                    id: handle.into_id(),
                    interest,
                };
                if token.reports_refusals {
                    self.network.report_refusals(open.id);
                }
                put(
                    &mut self.thread(thread).agent(agent).sockets,
                    socket.slot,
                    open,
                );
            }
            // Once a socket is full, its later sends in this duty cycle fail too, so only a prefix
            // is sent.
            NetOp::Send(send) if full.contains(&send.socket) => {
                let outcome = Outcome::Failed(errno(libc::EAGAIN));
                self.finish_send(thread, send.ticket, outcome);
            }
            NetOp::Send(send) => {
                if self.send(thread, &send, small) {
                    full.insert(send.socket);
                }
            }
            NetOp::Release { ticket, socket } => {
                let io = self.thread(thread).agent(agent);
                let id = io.socket(socket).id;
                io.sockets[usize::from(socket.slot)] = None;
                self.network.close(id);
                self.finish_send(thread, ticket, Outcome::Done);
            }
        }
    }

    /// Performs a send, and returns whether the socket's buffer was too full to take all of it.
    fn send(&mut self, thread: u32, send: &Send, small: &[u8]) -> bool {
        let now_ns = self.now_ns;
        let io = self.thread(thread);
        let mut copied = Vec::new();
        let bytes = match &send.payload {
            Payload::Span(span) => {
                copied.resize(span.len(), 0);
                span.read(&mut copied);
                &copied
            }
            Payload::Small { at, len } => {
                io.work.copied_bytes += *len as u64;
                &small[*at..*at + *len]
            }
        };
        let len = bytes.len();
        let sending = SendRequest {
            socket: io.agent(send.ticket.agent()).socket(send.socket).id,
            bytes,
            segment: send.segment,
            to: send.to,
        };
        let mut due = Vec::new();
        let rng = &mut self.random.network;
        let sent = self.network.send(&sending, now_ns, rng, &mut due);
        if let Ok(bytes) = sent {
            let step = send.segment.map_or(bytes, usize::from).max(1);
            self.thread(thread).work.datagrams_sent += bytes.div_ceil(step).max(1) as u64;
        }
        self.plan_arrivals(&mut due);
        let outcome = sent.map_or_else(Outcome::Failed, Outcome::Moved);
        self.finish_send(thread, send.ticket, outcome);
        match sent {
            Ok(taken) => taken < len,
            Err(failure) => failure.is_would_block(),
        }
    }

    /// Schedules a send's completion, after those of the agent's earlier sends.
    fn finish_send(&mut self, thread: u32, ticket: Ticket, outcome: Outcome) {
        let delay = self
            .settings
            .sockets
            .completion
            .draw(&mut self.random.network);
        let at = self.now_ns + delay;
        let io = self.thread(thread).agent(ticket.agent());
        io.sends_until_ns = io.sends_until_ns.max(at);
        let at = io.sends_until_ns;
        self.plan(thread, at, ticket, Work::Ready(outcome));
    }

    fn file_op(&mut self, thread: u32, agent: AgentId, op: FileOp) {
        let (ticket, file, act) = match op {
            FileOp::Adopt { file, token } => {
                let files = &mut self.thread(thread).agent(agent).files;
                return put(files, file.slot, OpenFile::of(file, token));
            }
            // The simulated kernel may write any page back at any time, and evicts none.
            FileOp::Hint(..) => return,
            FileOp::Act(ticket, file, act) => (ticket, file, act),
        };
        let disk = &self.settings.disk;
        let (read, sync) = (disk.read, disk.sync);
        let (buffered, direct) = (disk.buffered_write, disk.direct_write);
        match act {
            FileAction::Read { span, at } => {
                let open = self.thread(thread).agent(agent).file(file);
                let work = refusal(open.access, &span, at).unwrap_or_else(|| Work::Read {
                    file: open.file.clone(),
                    span,
                    at,
                });
                self.disk_op(thread, file, ticket, work, read);
            }
            FileAction::Write {
                span,
                at,
                durability,
                route,
            } => {
                let through = durability == Durability::OnDisk;
                let fails = through && self.sync_fails(thread);
                let open = self.thread(thread).agent(agent).file(file);
                let (access, wholeness) = (open.access, through.then(Wholeness::default));
                let behind = (route == Route::Behind).then(|| open.last_synced_write.clone());
                if let Some(wholeness) = &wholeness {
                    open.last_synced_write = wholeness.clone();
                }
                let work = refusal(access, &span, at).unwrap_or_else(|| {
                    Work::Write(Write {
                        file: open.file.clone(),
                        span,
                        at,
                        through,
                        fails,
                        access,
                        behind,
                        wholeness,
                    })
                });
                let takes = match (access, through) {
                    (FileAccess::Buffered, false) => buffered,
                    _ => direct,
                };
                self.disk_op(thread, file, ticket, work, takes);
            }
            FileAction::Sync { keep } => {
                let fails = self.sync_fails(thread);
                let source = &self.thread(thread).agent(agent).file(file).file;
                let (pages, len) = source.with(|inode| (inode.dirty(), inode.len()));
                let work = Work::Sync {
                    file: source.clone(),
                    pages,
                    len,
                    fails,
                    keep,
                };
                self.disk_op(thread, file, ticket, work, sync);
            }
            FileAction::Allocate(range) => {
                let work = Work::Allocate {
                    file: self.thread(thread).agent(agent).file(file).file.clone(),
                    len: range.end,
                };
                self.disk_op(thread, file, ticket, work, direct);
            }
            FileAction::WriteBack(_) | FileAction::Evict(_) => unreachable!("a hint has no ticket"),
            FileAction::Close => {
                let io = self.thread(thread).agent(agent);
                let quiet_at = io.file(file).busy_until_ns;
                io.files[usize::from(file.slot)] = None;
                let at = quiet_at.max(self.now_ns);
                self.plan(thread, at, ticket, Work::Ready(Outcome::Done));
            }
        }
    }

    /// Decides whether an fsync or durable write fails.
    fn sync_fails(&mut self, thread: u32) -> bool {
        let host = self.process(self.threads[thread].process).host;
        let failing_ppm = self.host(host).tree.faults.failed_syncs_ppm;
        happens(&mut self.random.disk, failing_ppm)
    }

    /// Schedules a file operation after a random delay, unordered with the file's other operations
    /// unless it is queued behind them.
    fn disk_op(&mut self, thread: u32, file: File, ticket: Ticket, work: Work, takes: Delay) {
        let mut from_ns = self.disk_ready_ns(thread);
        if matches!(&work, Work::Write(write) if write.behind.is_some()) {
            let open = self.thread(thread).agent(ticket.agent()).file(file);
            from_ns = from_ns.max(open.busy_until_ns);
        }
        let (disk, rng) = (&self.settings.disk, &mut self.random.disk);
        let mut at = from_ns + takes.draw(rng);
        if happens(rng, disk.slow_ppm) {
            at += disk.slow.draw(rng);
        }
        let fails = happens(rng, disk.failing_ppm);
        let open = self.thread(thread).agent(ticket.agent()).file(file);
        open.busy_until_ns = open.busy_until_ns.max(at);
        let work = if fails { refused(libc::EIO) } else { work };
        self.plan(thread, at, ticket, work);
    }

    /// Returns the earliest time at which the disk of a thread's host can start an operation.
    fn disk_ready_ns(&self, thread: u32) -> u64 {
        let host = self.process(self.threads[thread].process).host;
        self.now_ns.max(self.host(host).device.stalled_until_ns)
    }

    fn submit_blocking_op(&mut self, thread: u32, ticket: Ticket, blocking_op: BlockingOp) {
        if let BlockingOp::Resolve { host } = blocking_op {
            let io = self.thread(thread);
            // Register the agent now, so that the completion can be delivered to it.
            io.agent(ticket.agent());
            io.lookups.push(ticket, host);
            return self.advance_lookups(thread);
        }
        let delay = self
            .settings
            .blocking_op
            .draw(&mut self.random.blocking_ops);
        let from_ns = match blocking_op {
            BlockingOp::OpenFile { .. }
            | BlockingOp::Rename { .. }
            | BlockingOp::ZeroFrom { .. } => self.disk_ready_ns(thread),
            _ => self.now_ns,
        };
        let io = self.thread(thread);
        let at = io.blocking_ops_until_ns.max(from_ns) + delay;
        io.blocking_ops_until_ns = at;
        self.plan(thread, at, ticket, Work::BlockingOp(blocking_op));
    }

    /// Starts the lookups for which a resolver is free, and delivers the answers of a thread.
    pub(super) fn advance_lookups(&mut self, thread: u32) {
        while let Some((id, lookup)) = self.thread(thread).lookups.start(RESOLVERS) {
            let takes = match &lookup {
                BlockingOp::Resolve { host } if self.resolve(host).is_err() => {
                    self.settings.unknown_name
                }
                _ => self.settings.blocking_op,
            };
            let at = self.now_ns + takes.draw(&mut self.random.blocking_ops);
            self.plan(thread, at, id, Work::BlockingOp(lookup));
        }
        while let Some((ticket, outcome)) = self.thread(thread).lookups.next_answer() {
            self.complete(thread, ticket, outcome, &[], true);
        }
    }

    fn plan(&mut self, thread: u32, at: u64, ticket: Ticket, work: Work) {
        let io = self.thread(thread);
        // Register the agent now, so that the completion can be delivered to it.
        io.agent(ticket.agent());
        let process = io.process;
        let operation = Operation {
            process,
            thread,
            ticket,
            at_ns: at,
            work,
        };
        self.agenda.plan(at, Event::Finish(operation));
    }
}

impl OpenFile {
    fn of(handle: File, token: FileToken) -> Self {
        let FileSource::Simulated(file) = token.source else {
            panic!("a real file was adopted in a simulation");
        };
        Self {
            handle,
            file,
            access: token.access,
            busy_until_ns: 0,
            last_synced_write: Wholeness::default(),
        }
    }
}

fn refused(number: i32) -> Work {
    Work::Ready(Outcome::Failed(errno(number)))
}

/// Returns the failure for an operation that the kernel rejects because of its offset or alignment.
fn refusal(access: FileAccess, span: &Span, at: u64) -> Option<Work> {
    if i64::try_from(at).is_err() {
        return Some(refused(libc::EOVERFLOW));
    }
    let is_misaligned = !at.is_multiple_of(DIRECT_ALIGNMENT as u64)
        || !span.len().is_multiple_of(DIRECT_ALIGNMENT)
        || !(span.as_ptr() as usize).is_multiple_of(DIRECT_ALIGNMENT);
    (access == FileAccess::Direct && is_misaligned).then(|| refused(libc::EINVAL))
}

/// Coalesces datagrams from one sender into a single receive.
fn joined(socket: Socket, packets: &[Packet]) -> Received {
    let bytes: Vec<u8> = packets
        .iter()
        .flat_map(|packet| packet.bytes.iter().copied())
        .collect();
    let first = &packets[0];
    Received {
        socket,
        from: first.from,
        payload: 0..bytes.len(),
        buffer: bytes.into_boxed_slice(),
        // The cast cannot truncate, because a datagram is shorter than 64 KiB.
        segment: (packets.len() > 1).then_some(first.bytes.len() as u16),
        arrived_ns: None,
    }
}
