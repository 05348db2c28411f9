//! The plain I/O backend, which makes one system call per operation.
//!
//! It is the fallback when `io_uring` is unavailable. Containers block `io_uring` by default, so
//! this backend is used in production.

pub(crate) mod bind;
pub(crate) mod datagram;
pub(crate) mod files;
pub(crate) mod net;
mod watch;

use std::rc::Rc;

use self::{
    files::AgentFiles,
    net::{AgentSockets, slots},
    watch::{Found, Watch},
};
use super::{
    backend::{Asking, Backend, IoWork, park_ns},
    chores::{ChoreCounter, ChoreLink},
    desk::Desk,
    flushes::FlushLink,
    mail::{Mail, Outcome, RECEIVE_BUFFER_BYTES, ReceiveBuffer},
    ticket::{AgentId, Ticket},
};
use crate::{
    bells::Bell,
    clock::{Clocks, Now},
    mem::Names,
};

/// Receive buffers of a thread: what may lie in its agents' mail at one time.
pub(crate) const RECEIVE_BUFFERS: usize = 256;

/// System calls, made at the end of each agent's turn (sends, file operations) and at the start of a loop (receives).
pub struct PlainBackend {
    names: Names,
    chores: ChoreLink,
    chores_under_way: usize,
    flushes: FlushLink,
    agents: Vec<AgentIo>,
    pool: Vec<ReceiveBuffer>,
    watch: Watch,
    work: IoWork,
    /// Counts turns: the next round of receives starts elsewhere, so that no socket starves the others.
    first: usize,
    /// Whether a bell ends its parks.
    hears: bool,
    clocks: Clocks,
}

/// What the backend holds for one agent.
pub(crate) struct AgentIo {
    agent: AgentId,
    inbox: Mail,
    chores_ended: usize,
    sockets: AgentSockets,
    files: AgentFiles,
}

impl PlainBackend {
    /// A backend for the calling thread. Without a counter, chores are done inline.
    pub fn new(names: Names, chores: Option<ChoreCounter>) -> Self {
        let pool = (0..RECEIVE_BUFFERS)
            .map(|_| vec![0; RECEIVE_BUFFER_BYTES].into_boxed_slice())
            .collect();
        Self {
            names,
            flushes: FlushLink::new(chores.as_ref()),
            chores: ChoreLink::new(chores),
            chores_under_way: 0,
            agents: Vec::new(),
            pool,
            watch: Watch::new(),
            work: IoWork::default(),
            first: 0,
            hears: false,
            clocks: Clocks::new(),
        }
    }

    /// How it learns which sockets have something.
    #[must_use]
    pub fn asking(mut self, asking: Asking) -> Self {
        self.watch.asking = asking;
        self
    }

    fn agent(&mut self, agent: AgentId) -> usize {
        if let Some(at) = self.agents.iter().position(|io| io.agent == agent) {
            return at;
        }
        self.agents.push(AgentIo {
            agent,
            inbox: Mail::default(),
            chores_ended: 0,
            sockets: AgentSockets::default(),
            files: AgentFiles::default(),
        });
        self.agents.len() - 1
    }

    fn chores_turn(&mut self) {
        let Self {
            chores,
            chores_under_way,
            agents,
            ..
        } = self;
        chores.turn(|ticket, outcome| {
            *chores_under_way -= 1;
            if let Some(io) = post(agents, ticket, outcome) {
                io.chores_ended += 1;
            }
        });
    }

    fn flushes_turn(&mut self) {
        let Self {
            flushes, agents, ..
        } = self;
        flushes.turn(|ticket, outcome| {
            post(agents, ticket, outcome);
        });
    }

    /// Receives what is there on all sockets.
    fn receive(&mut self) {
        let (first, count) = (self.first, self.agents.len());
        for at in (0..count).map(|step| (first + step) % count) {
            let io = &mut self.agents[at];
            let (inbox, pool) = (&mut io.inbox, &mut self.pool);
            io.sockets.receive(first, inbox, pool, &mut self.work);
        }
    }

    /// Receives on a socket that the last look found.
    fn receive_on(&mut self, found: usize) {
        let Some((agent, slot)) = self.watch.found(found).map(slots) else {
            return;
        };
        let mut agents = self.agents.iter_mut();
        if let Some(io) = agents.find(|io| io.agent.slot == agent) {
            let (inbox, pool) = (&mut io.inbox, &mut self.pool);
            let which = (slot, self.first);
            io.sockets.receive_on(which, inbox, pool, &mut self.work);
        }
    }
}

impl Backend for PlainBackend {
    fn kind(&self) -> &'static str {
        "plain"
    }

    fn now(&mut self) -> Now {
        self.clocks.now()
    }

    fn names(&self) -> &Names {
        &self.names
    }

    fn submit(&mut self, desk: &mut Desk) {
        let at = self.agent(desk.agent);
        let io = &mut self.agents[at];
        let net = (desk.agent.slot, &mut desk.net);
        let (watch, work) = (&mut self.watch, &mut self.work);
        io.sockets.perform(net, &mut io.inbox, watch, work);
        io.files.perform(
            &mut desk.files,
            &mut self.flushes,
            &mut io.inbox,
            &mut self.work,
        );
        if !desk.chores.is_empty() {
            self.chores_under_way += desk.chores.staged.len();
            self.chores.take(&mut desk.chores.staged);
            // At once: it may be the thread's last turn.
            self.chores_turn();
        }
    }

    fn collect(&mut self) {
        self.chores_turn();
        self.flushes_turn();
        match self.watch.look(&mut self.work) {
            Found::Anybody => self.receive(),
            Found::These(count) => (0..count).for_each(|at| self.receive_on(at)),
        }
        self.first = self.first.wrapping_add(1);
    }

    fn collect_before_park(&mut self) {
        if !self.watch.sees_all() {
            return self.collect();
        }
        self.chores_turn();
        self.flushes_turn();
        // What the last park found, if this is the first turn since.
        (0..self.watch.take_fresh()).for_each(|at| self.receive_on(at));
        self.first = self.first.wrapping_add(1);
    }

    fn deliver(&mut self, desk: &mut Desk) {
        desk.mail.recycle(&mut self.pool);
        let at = self.agent(desk.agent);
        let io = &mut self.agents[at];
        std::mem::swap(&mut desk.mail, &mut io.inbox);
        desk.chores.ended(std::mem::take(&mut io.chores_ended));
    }

    fn has_ended(&self, desk: &Desk) -> bool {
        let mut agents = self.agents.iter();
        agents.any(|io| io.agent == desk.agent && !io.inbox.is_empty())
    }

    fn retire(&mut self, mut desk: Desk) {
        desk.mail.recycle(&mut self.pool);
        let Some(at) = self.agents.iter().position(|io| io.agent == desk.agent) else {
            return;
        };
        let mut gone = self.agents.remove(at);
        gone.inbox.recycle(&mut self.pool);
        gone.sockets.close_all(&mut self.watch);
    }

    fn park(&mut self, max_ns: u64) {
        if self.agents.iter().any(|io| !io.inbox.is_empty()) {
            return;
        }
        let all_end_it = self.watch.is_empty() || self.hears && self.watch.sees_all();
        let is_quiet = all_end_it && self.chores_under_way == 0 && self.flushes.is_idle();
        self.watch.wait(park_ns(max_ns, is_quiet), &mut self.work);
        self.work.parks += 1;
    }

    fn hear(&mut self, bell: &Rc<Bell>) -> bool {
        self.hears = bell.descriptor().is_some_and(|fd| self.watch.hear(fd));
        // A gate that can't be watched costs a wait's length: clients are seen after it.
        bell.gate_descriptor().map(|fd| self.watch.hear(fd));
        if self.hears {
            self.chores.ring_with(bell);
            self.flushes.ring_with(bell);
        }
        self.hears
    }

    fn work(&self) -> IoWork {
        self.work
    }
}

/// Puts an outcome into its agent's inbox; an agent that is gone gets none.
fn post(agents: &mut [AgentIo], ticket: Ticket, outcome: Outcome) -> Option<&mut AgentIo> {
    let io = agents.iter_mut().find(|io| io.agent == ticket.agent())?;
    io.inbox.push_completion(ticket, outcome);
    Some(io)
}
