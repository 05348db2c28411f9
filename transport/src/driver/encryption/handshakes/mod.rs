//! The course of an agent's handshakes: from a need for a link or a peer's message, through the
//! worker and the check of the peer's key, to a link in the table (spec 03 §11.2).

mod cookies;
mod fair_queue;
pub(super) mod initiations;
mod quotas;
mod responses;
pub(super) mod worker;

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
};

use taranis_runtime::{
    config::Setting as _,
    cycle::Cycle,
    io::{NetOut, Socket},
};

use super::{
    Route,
    group_keys::GroupKeys,
    keys::{encoded, ratchet::Ratchet, trust::Trust},
    link::{Opener, Sealer, Suite},
    reports::{Problem, Report, Reporter},
    sockets::{Group, Sockets, post, post_empty},
    table::{Established, Table},
    wire::{self, Body, Form, Hello, Index, KEY, Kind, Side},
};
use cookies::Cookies;
use initiations::{Demand, Due, Initiations, Purpose};
use quotas::{Claim, Class, SourceLimits};
use responses::Responses;
use worker::{Answer, HandshakeStep, Lane, Session, Task, WorkerQueues};

/// The maximum number of the worker's answers that one duty cycle takes.
const ANSWERS_PER_CYCLE: usize = 16;
/// The maximum number of hosts that are remembered to have encryption.
const KNOWN_HOSTS_MAX: usize = 1_024;

/// The other end of a handshake: the route to it, its index for the link, and its address.
#[derive(Clone, Copy)]
struct Counterpart {
    route: Route,
    remote: Index,
    source: SocketAddr,
}

/// The state of an agent's encryption that its handshakes and its datagrams share.
pub(crate) struct Shared {
    pub(super) sockets: Sockets,
    pub(super) table: Table,
    pub(super) reporter: Reporter,
    /// The routes that have got a new link, until the agent has reacted.
    pub(super) linked: Vec<Route>,
    /// Whether a key has lost any trust since the multicast secrets were last checked.
    pub(super) has_revoked: bool,
    /// The time of the current duty cycle.
    pub(super) now_ns: i64,
}

impl Shared {
    fn is_multicast(&self, socket: Socket) -> bool {
        self.sockets
            .get(socket)
            .is_some_and(|it| it.group.is_some())
    }

    fn lane(&self, socket: Socket, is_unproven: bool) -> Lane {
        let peers = self.sockets.get(socket).map(|it| &it.protection.peers);
        Lane {
            socket,
            is_preferred: peers == Some(&self.sockets.defaults().peers),
            is_unproven,
        }
    }

    fn count_dropped(&self) {
        self.reporter.counters.handshakes_dropped.fetch_add(1);
    }
}

fn unanswered(peer: SocketAddr, had_encryption: bool) -> String {
    let causes = match had_encryption {
        true => "its host has answered before, so its driver is probably stopped or restarting",
        false => {
            "its driver may be stopped, starting or unreachable. If it runs, check that its \
             encryption.mode is prefer or require"
        }
    };
    format!("{peer} does not answer the encryption handshake; {causes}")
}

fn untrusted(trust: &Trust, address: SocketAddr, key: &[u8; KEY]) -> String {
    let cause = if let Some(name) = trust.revoked_name(key) {
        &format!("is revoked; if `{name}` has got a new key, install that on its machine")
    } else if trust.has_authority() {
        "is not trusted: encryption.trusted neither lists it nor names an authority that has signed it"
    } else {
        "is not trusted; to trust it, add its line from `taranis keys show FILE` to encryption.trusted"
    };
    format!(
        "the driver at {address} is refused, because its key {} {cause}",
        encoded(key)
    )
}

fn unconfirmed(peer: SocketAddr, had_encryption: bool) -> String {
    let causes = match had_encryption {
        true => {
            "its host has completed one before, so it has either stopped, or logs why it refuses \
             this driver"
        }
        false => "check that its trust file and the peers of its channel include this driver",
    };
    format!("{peer} does not complete the encryption handshake; {causes}")
}

/// The handshakes of one agent.
pub(crate) struct Handshakes {
    side: Side,
    suite: Suite,
    trust: Trust,
    worker: WorkerQueues,
    rng: Ratchet,
    initiations: Initiations,
    responses: Responses,
    sources: SourceLimits,
    cookies: Cookies,
    /// The hosts that have completed a handshake.
    known_hosts: BTreeSet<IpAddr>,
}

impl Handshakes {
    pub(super) fn new(
        side: Side,
        suite: Suite,
        trust: Trust,
        worker: WorkerQueues,
        mut rng: Ratchet,
    ) -> Self {
        Self {
            side,
            suite,
            trust,
            worker,
            initiations: Initiations::default(),
            responses: Responses::default(),
            sources: SourceLimits::new(u64::from_le_bytes(rng.bytes())),
            cookies: Cookies::new(rng.secret()),
            known_hosts: BTreeSet::new(),
            rng,
        }
    }

    pub(super) fn has_work(&self) -> bool {
        self.worker.has_answer()
    }

    pub(super) fn trust(&self) -> &Trust {
        &self.trust
    }

    pub(super) fn suite(&self) -> &Suite {
        &self.suite
    }

    /// Returns a new socket's part in a multicast group, and its secrets if it is a sender.
    pub(super) fn enter_group(
        &mut self,
        address: SocketAddr,
        now_ns: i64,
    ) -> (Option<Group>, Option<GroupKeys>) {
        let (tag, is_sender) = (Index(self.rng.bytes()).owner(), self.side == Side::Sender);
        let keys =
            is_sender.then(|| GroupKeys::new(tag, self.suite.clone(), self.rng.fork(), now_ns));
        (
            Some(Group {
                address,
                tag,
                is_sender,
            }),
            keys,
        )
    }

    fn unused_index(&mut self, table: &Table) -> Index {
        loop {
            let index = Index(self.rng.bytes());
            let is_used = self.initiations.contains(index) || self.responses.contains(index);
            if !is_used && !table.contains(index) && index != Index::NONE {
                return index;
            }
        }
    }

    /// Starts a handshake on a route, unless one is under way.
    pub(super) fn want(&mut self, shared: &Shared, route: Route, demand: Demand) {
        if !self.initiations.want(route, demand, shared.now_ns) {
            let index = self.unused_index(&shared.table);
            self.initiate(shared, route, index, demand);
        }
    }

    /// Starts a handshake with the unknown multicast sender whose data has come from `source`.
    pub(super) fn join(&mut self, shared: &Shared, route: Route, source: SocketAddr) {
        if self.initiations.want(route, Demand::Once, shared.now_ns) {
            return;
        }
        let claim = Claim {
            socket: route.0,
            class: Class::Group,
            source: source.ip(),
        };
        if self.sources.admit(claim, shared.now_ns) && shared.table.has_room(route.0) {
            let index = self.unused_index(&shared.table);
            if self.initiations.claim_join(claim, index, shared.now_ns) {
                return self.initiate(shared, route, index, Demand::Once);
            }
        }
        shared.count_dropped();
    }

    fn initiate(&mut self, shared: &Shared, route: Route, index: Index, demand: Demand) {
        // A listed peer may be of a release that knows no other form.
        let form = match self.trust.lists_keys() {
            true => Form::Listed,
            false => Form::Signed,
        };
        let is_renewal = shared.table.is_linked(route);
        let purpose = Purpose {
            form,
            demand,
            is_renewal,
        };
        self.initiations.begin(route, index, purpose, shared.now_ns);
        self.request_first(shared, route, index, form, demand);
    }

    /// Has the worker write message 1.
    fn request_first(
        &mut self,
        shared: &Shared,
        route: Route,
        index: Index,
        form: Form,
        demand: Demand,
    ) {
        let group = shared.sockets.get(route.0).and_then(|socket| socket.group);
        let task = Task::Initiate(form, self.side, group.map_or(Index::NONE, |it| it.tag));
        let lane = shared.lane(route.0, demand == Demand::Once);
        self.worker.submit(index, route.1, task, lane);
    }

    /// Returns whether message 2 or 3 of a route's handshake may cause more curve arithmetic. Its
    /// index has been sent only to the route's address, so that address pays for it.
    fn admits(&mut self, shared: &Shared, route: Route, source: SocketAddr) -> bool {
        let socket = route.0;
        let payer = if shared.is_multicast(socket) {
            source
        } else {
            route.1
        };
        let claim = Claim {
            socket,
            class: Class::Proven,
            source: payer.ip(),
        };
        let is_admitted = self.sources.admit(claim, shared.now_ns);
        if !is_admitted {
            shared.count_dropped();
        }
        is_admitted
    }

    pub(super) fn on_first(
        &mut self,
        shared: &Shared,
        net: &mut NetOut,
        route: Route,
        source: SocketAddr,
        hello: &Hello<'_>,
    ) {
        let counters = &shared.reporter.counters;
        // Port 0 is never a valid reply address.
        if hello.side != self.side.opposite() || source.port() == 0 {
            counters.forged.fetch_add(1);
            return;
        }
        let ephemeral: [u8; KEY] = std::array::from_fn(|at| hello.body.bytes[at]);
        let greeting = (route, hello.initiator, ephemeral, hello.body.form);
        if let Some(answer) = self.responses.answer(&greeting) {
            if !answer.is_empty() {
                post(net, route, answer);
            }
            return;
        }
        let (socket, now_ns) = (route.0, shared.now_ns);
        let (is_multicast, is_linked) =
            (shared.is_multicast(socket), shared.table.is_linked(route));
        let class = if !is_multicast && self.cookies.is_valid(hello.cookie, source, now_ns) {
            Class::Proven
        } else if is_linked {
            Class::Renewal
        } else if is_multicast {
            Class::Group
        } else {
            Class::Unknown
        };
        let claim = Claim {
            socket,
            class,
            source: source.ip(),
        };
        let is_admitted = self.sources.admit(claim, now_ns)
            && (is_linked || shared.table.has_room(socket))
            && self.responses.make_room(claim, now_ns);
        if !is_admitted {
            shared.count_dropped();
            if !is_multicast && class != Class::Proven {
                let cookie = self.cookies.make(source, now_ns);
                post(
                    net,
                    route,
                    &wire::header(cookie, Kind::Cookie, hello.initiator),
                );
            }
            return;
        }
        let index = self.unused_index(&shared.table);
        self.responses.begin(index, greeting, claim, now_ns);
        let lane = shared.lane(socket, matches!(class, Class::Unknown | Class::Group));
        self.worker.submit(
            index,
            source,
            Task::Respond(hello.body.form, hello.body.bytes.to_vec()),
            lane,
        );
    }

    pub(super) fn on_cookie(&mut self, socket: Socket, index: Index, cookie: u32) {
        self.initiations.on_cookie(socket, index, cookie);
    }

    pub(super) fn on_second(&mut self, shared: &Shared, from: Route, index: Index, body: Body<'_>) {
        if let Some(route) = self.initiations.awaiting_second(from.0, index)
            && self.admits(shared, route, from.1)
            && let Some(noise) = self.initiations.take_noise(index, body.form)
        {
            self.worker.submit(
                index,
                from.1,
                Task::Finish(noise, body.form, body.bytes.to_vec()),
                shared.lane(from.0, false),
            );
        }
    }

    pub(super) fn on_third(
        &mut self,
        shared: &mut Shared,
        net: &mut NetOut,
        from: Route,
        index: Index,
        body: Body<'_>,
    ) {
        if let Some(link) = shared.table.get(from.0, index) {
            // The initiator repeats message 3 if the confirmation was lost.
            if link.third.as_deref() == Some(body.bytes) {
                post_empty(net, link);
            }
        } else if let Some(route) = self.responses.awaiting_third(from.0, index)
            && self.admits(shared, route, from.1)
            && let Some(noise) = self.responses.take_noise(index, body.form)
        {
            self.worker.submit(
                index,
                from.1,
                Task::Accept(noise, body.bytes.to_vec()),
                shared.lane(from.0, false),
            );
        }
    }

    /// Starts to send on a link, once the peer is known to have it.
    pub(super) fn confirm(&mut self, shared: &mut Shared, route: Route, index: Index) {
        let key = shared.table.get(route.0, index).map(|link| link.key);
        if let Some(counts) = shared.table.confirm(index, shared.now_ns)
            && let Some(identity) = key.and_then(|key| self.trust.identity(&key))
            && let Some(socket) = shared.sockets.get(route.0)
        {
            let text = format!("{} {} {}", identity.name, socket.local, route.1);
            shared.reporter.send(Report::Linked(text, counts));
        }
        if self.known_hosts.len() < KNOWN_HOSTS_MAX {
            self.known_hosts.insert(route.1.ip());
        }
        self.initiations.on_linked(route, index);
        shared.reporter.counters.handshakes.fetch_add(1);
        shared.linked.push(route);
    }

    /// Takes the worker's answers and sends the messages that are due. Returns the work count.
    pub(super) fn poll(&mut self, shared: &mut Shared, net: &mut NetOut) -> usize {
        let mut work = 0;
        while work < ANSWERS_PER_CYCLE
            && let Some(answer) = self.worker.take_answer()
        {
            match answer {
                Answer::Step(index, source, step) => self.on_step(shared, net, index, source, step),
                Answer::NewTrust(trust) => self.on_new_trust(shared, trust),
                Answer::Certified(key, identity) => self.trust.insert(key, identity),
                Answer::NewKey => {
                    // The handshakes that are under way use the old key.
                    self.initiations.retain(|_| false);
                    self.responses.retain(|_| false);
                    shared.table.retain(|link| link.is_confirmed);
                    shared.table.renew_all();
                }
            }
            work += 1;
        }
        self.initiations.check(shared.now_ns, |route, due| {
            let peer = route.1;
            match due {
                Due::Send(message) => return post(net, route, message),
                Due::Unanswered => {
                    shared
                        .reporter
                        .report(Problem::Unanswered, peer, shared.now_ns, || {
                            unanswered(peer, self.known_hosts.contains(&peer.ip()))
                        })
                }
                Due::Unconfirmed(index) => {
                    shared.table.abandon(index);
                    shared
                        .reporter
                        .report(Problem::Unconfirmed, peer, shared.now_ns, || {
                            unconfirmed(peer, self.known_hosts.contains(&peer.ip()))
                        });
                }
            }
            true
        });
        work
    }

    fn on_step(
        &mut self,
        shared: &mut Shared,
        net: &mut NetOut,
        index: Index,
        source: SocketAddr,
        step: HandshakeStep,
    ) {
        let now_ns = shared.now_ns;
        match step {
            HandshakeStep::Initiated(noise, first) => {
                self.initiations.on_first(index, noise, &first, now_ns)
            }
            HandshakeStep::Responded(noise, second) => {
                if let Some((route, answer)) = self.responses.on_second(index, noise, &second) {
                    post(net, route, answer);
                }
            }
            HandshakeStep::Finished(session, remote, third) => {
                let Some(route) = self.initiations.computing(index) else {
                    return;
                };
                // Message 3 reveals this driver's key, so only a trusted responder gets it.
                let counterpart = Counterpart {
                    route,
                    remote,
                    source,
                };
                match self.establish(shared, counterpart, session, None) {
                    Some(link) => {
                        shared.table.insert(index, link);
                        self.initiations.on_third(index, remote, &third, now_ns);
                    }
                    None => self.initiations.on_refused(index, now_ns),
                }
            }
            HandshakeStep::Accepted(session, third) => {
                let Some((route, remote)) = self.responses.computing(index) else {
                    return;
                };
                let counterpart = Counterpart {
                    route,
                    remote,
                    source,
                };
                match self.establish(shared, counterpart, session, Some(third)) {
                    Some(mut link) => {
                        post_empty(net, &mut link);
                        self.responses.remove(index);
                        shared.table.insert(index, link);
                        self.confirm(shared, route, index);
                    }
                    None => self.responses.on_refused(index),
                }
            }
            HandshakeStep::NeedsCertificates => {
                if let Some((route, demand)) = self.initiations.sign(index) {
                    self.request_first(shared, route, index, Form::Signed, demand);
                }
            }
            HandshakeStep::Forged(noise) => {
                shared.reporter.counters.forged.fetch_add(1);
                if self.responses.computing(index).is_some() {
                    self.responses.on_forged(index, noise);
                } else {
                    self.initiations.on_forged(index, noise);
                }
            }
            HandshakeStep::Failed => {
                shared.reporter.counters.forged.fetch_add(1);
                self.initiations.on_refused(index, now_ns);
                self.responses.on_refused(index);
            }
        }
    }

    /// Returns the link of a complete handshake, if the peer's key is trusted and the channel
    /// admits the peer. Only a responder passes `third`.
    fn establish(
        &self,
        shared: &mut Shared,
        Counterpart {
            route,
            remote,
            source,
        }: Counterpart,
        session: Session,
        third: Option<Vec<u8>>,
    ) -> Option<Established> {
        let (reporter, now_ns) = (&mut shared.reporter, shared.now_ns);
        let socket = shared.sockets.get(route.0)?;
        let address = if socket.group.is_some() {
            source
        } else {
            route.1
        };
        let (local, peers) = (socket.local, &socket.protection.peers);
        let Some(identity) = self.trust.identity(&session.key) else {
            reporter.counters.refused_keys.fetch_add(1);
            reporter.report(Problem::Untrusted, address, now_ns, || {
                untrusted(&self.trust, address, &session.key)
            });
            return None;
        };
        if !identity.is_among(peers) {
            reporter.counters.refused_keys.fetch_add(1);
            reporter.report(Problem::NotAdmitted, address, now_ns, || {
                format!(
                    "the driver `{}` at {address} is refused, because the channel on {local} has \
                     peers={}; to admit it, add its name or one of its groups to that list",
                    identity.name,
                    peers.show()
                )
            });
            return None;
        }
        // The responder waits longer, so that both ends do not renew the link at once.
        let renewal_ns = self.suite.renewal_ns;
        let renew_ns = now_ns + renewal_ns + third.as_ref().map_or(0, |_| renewal_ns / 10);
        Some(Established {
            sealer: Sealer::new(&self.suite, Kind::Data, remote, session.secrets.0),
            opener: Opener::new(&self.suite, session.secrets.1, 0),
            route,
            key: session.key,
            peer: identity.id,
            third,
            is_confirmed: false,
            active_ns: now_ns,
            renew_ns,
        })
    }

    /// Ends the links whose key has been removed, has another name, or is no longer admitted.
    fn on_new_trust(&mut self, shared: &mut Shared, trust: Trust) {
        shared.table.retain(|link| {
            let both = trust
                .identity(&link.key)
                .zip(shared.sockets.get(link.route.0));
            both.is_some_and(|(identity, socket)| {
                identity.id == link.peer && identity.is_among(&socket.protection.peers)
            })
        });
        shared.reporter.forget();
        shared.has_revoked |= self.trust.is_narrowed_by(&trust);
        self.trust = trust;
    }

    pub(super) fn expire(&mut self, now_ns: i64) {
        self.responses.expire(now_ns);
    }

    pub(super) fn remove_socket(&mut self, socket: Socket) {
        self.initiations.retain(|route| route.0 != socket);
        self.responses.retain(|route| route.0 != socket);
        self.sources.remove_socket(socket);
    }

    /// Ends a duty cycle: wakes the worker if it has new tasks, and requests the next duty cycle.
    pub(super) fn finish(&mut self, cycle: &mut Cycle<'_>) {
        self.worker.wake_worker(cycle);
        if let Some(due_ns) = self.initiations.due_ns() {
            cycle.wake.at(due_ns.max(cycle.now.mono_ns));
        }
    }
}
