//! The fuzz target for handshakes and links. Its input is a script for the network between a sender
//! and a receiver, which delivers, drops, replays, alters and invents datagrams.

use std::{
    collections::{BTreeSet, VecDeque},
    io,
    net::SocketAddr,
    path::Path,
    sync::Arc,
};

use crossbeam_channel::unbounded;
use taranis_runtime::{
    config::Nanos,
    io::{Run, SecretSource, Socket},
    mem::Word64,
    testing::held::HeldNet,
};

use crate::driver::{
    encryption::{
        Addresses, Binding, Counters, Encryption, EncryptionSettings, KeyWorker, Links, MS,
        NonceAudit, Peers, Protection, SECOND, fuzz::text::signed_key,
        handshakes::initiations::Demand, keys::encoded, wire::KEY,
    },
    event_log::EventLog,
};

const SENDER: usize = 0;
const RECEIVER: usize = 1;
/// The maximum number of steps of a script.
const STEPS_MAX: usize = 100;
/// The time within which frames must pass again, once the network is honest.
const RECOVERY_NS: i64 = 10 * SECOND;

/// Runs a script. Only frames that the other end has sent may be opened, and each at most once. No
/// nonce may repeat, and the link must work afterwards.
pub(super) fn check(script: &[u8]) {
    let mut script = script.iter().copied();
    let mut network = Network::new(script.next().unwrap_or(0));
    for _ in 0..STEPS_MAX {
        if network.step(&mut script).is_none() {
            break;
        }
    }
    let end_ns = network.now_ns + RECOVERY_NS;
    for from in [SENDER, RECEIVER] {
        while !network.passes_frame(from) {
            assert!(network.now_ns < end_ns, "the link does not recover");
            network.wait(50 * MS);
        }
    }
    assert_eq!(network.audit.count().1, 0, "a nonce was used twice");
}

pub(super) fn samples() -> Vec<Vec<u8>> {
    let whole = [0, 0, 2, 0, 0, 0, 1, 2, 6, 200, 0, 0, 2];
    let disturbed = [
        0, 0, 1, 5, 1, 20, 1, 4, 0, 0, 1, 3, 6, 1, 2, 0, 0, 7, 1, 1, 8, 0, 0, 0, 0, 0x86, 1, 2, 3,
    ];
    let scripts = [&whole[..], &disturbed];
    let in_each_setup = |script| [0, 1, 2, 3, 6, 7].map(|setup| [&[setup][..], script].concat());
    scripts.into_iter().flat_map(in_each_setup).collect()
}

/// The key files and the entropy of a driver that trusts itself.
struct Secrets {
    key: String,
    trusted: String,
}

impl Secrets {
    /// With `lists_another`, a signed key's handshake begins in the form for listed ones.
    fn new(is_signed: bool, lists_another: bool) -> Self {
        let (authority, key) = signed_key();
        let mut trusted = match is_signed {
            true => authority.trust_line(),
            false => key.trust_line(),
        };
        if lists_another {
            trusted += &format!("\nbob {}", encoded(&[2; KEY]));
        }
        let lines = key.file_text().0;
        let lines = lines.lines().take(if is_signed { 3 } else { 2 });
        let key = Vec::from_iter(lines).join("\n");
        Self { key, trusted }
    }
}

impl SecretSource for Secrets {
    fn fill_random(&self, into: &mut [u8]) -> io::Result<()> {
        into.fill(1);
        Ok(())
    }

    fn read(&self, _: &Path) -> io::Result<Vec<u8>> {
        Ok(self.trusted.clone().into_bytes())
    }

    fn read_private(&self, _: &Path) -> io::Result<Vec<u8>> {
        Ok(self.key.clone().into_bytes())
    }
}

/// The sender or the receiver, with one socket.
struct End {
    links: Box<Links>,
    held: HeldNet,
    socket: Socket,
    /// The peer that was heard last, which a multicast receiver needs in order to answer.
    peer: Binding,
    /// The frames that the other end has sent, and that this one has not opened yet.
    awaited: BTreeSet<[u8; 8]>,
}

/// A datagram, and the end to which it goes.
type Packet = (usize, Vec<u8>);

struct Network {
    ends: [End; 2],
    worker: KeyWorker,
    audit: NonceAudit,
    in_flight: VecDeque<Packet>,
    /// Every datagram that an end has sent.
    history: Vec<Packet>,
    frames: u64,
    now_ns: i64,
    scratch: Vec<u8>,
}

fn address(end: usize) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, 1 + end as u8], 1))
}

fn counters() -> Counters {
    let word = || Word64::alone(0);
    Counters {
        sockets: word(),
        plain_dropped: word(),
        bytes_sealed: word(),
        bytes_opened: word(),
        forged: word(),
        plain_passed: word(),
        replayed: word(),
        unknown_index: word(),
        refused_keys: word(),
        wrong_peer: word(),
        handshakes: word(),
        handshakes_dropped: word(),
        refused_files: word(),
        revoked_keys: word(),
    }
}

impl End {
    fn new(mut links: Box<Links>, end: usize, is_multicast: bool) -> Self {
        let mut held = HeldNet::new();
        let socket = held.socket();
        let protection = Protection {
            is_required: true,
            peers: Peers::default(),
        };
        let addresses = Addresses {
            local: address(end),
            connected: Some(address(1 - end)),
            group: is_multicast.then(|| SocketAddr::from(([224, 0, 1, 1 + end as u8], 1))),
        };
        links.add_socket(socket, protection, addresses);
        Self {
            links,
            held,
            socket,
            peer: Binding::default(),
            awaited: BTreeSet::new(),
        }
    }
}

impl Network {
    fn new(setup: u8) -> Self {
        let [is_multicast, is_signed, lists_another] = [1, 2, 4].map(|bit| setup & bit != 0);
        let secrets = Arc::new(Secrets::new(is_signed, lists_another));
        let (settings, audit) = (EncryptionSettings::new("", ""), NonceAudit::default());
        let loaded = Encryption::load(settings, secrets).ok().flatten();
        let encryption = loaded.expect("the files are valid").audited(&audit);
        let (worker, [sender, receiver, _]) = encryption
            .with_lower_limits(2, Nanos(3 * SECOND))
            .start(counters(), unbounded().0, &EventLog::default(), 0);
        Self {
            ends: [(sender, SENDER), (receiver, RECEIVER)]
                .map(|(links, end)| End::new(links, end, is_multicast)),
            worker,
            audit,
            in_flight: VecDeque::new(),
            history: Vec::new(),
            frames: 0,
            now_ns: 0,
            scratch: vec![0; Links::SCRATCH_BYTES],
        }
    }

    /// Takes the next step of a script, unless that has ended.
    fn step(&mut self, script: &mut impl Iterator<Item = u8>) -> Option<()> {
        let mut next = || script.next().map(usize::from);
        match next()? % 8 {
            0 => drop(self.send(next()? % 2)),
            1 => {
                if let Some(packet) = self.in_flight.pop_front() {
                    self.deliver(&packet, usize::MAX);
                }
            }
            2 => self.deliver_all(),
            3 => drop(self.in_flight.pop_front()),
            4 => {
                // A replay, to either end, of one or several copies in a run.
                let ((_, bytes), how) = (self.recorded(next()?), next()?);
                self.deliver(&(how % 2, bytes.repeat(1 + how / 2 % 3)), bytes.len());
            }
            5 => {
                let ((to, mut bytes), at, flipped) = (self.recorded(next()?), next()?, next()?);
                match bytes.get_mut(at) {
                    Some(byte) if flipped > 0 => *byte ^= flipped as u8,
                    _ => bytes.resize(at, 0),
                }
                self.deliver(&(to, bytes), usize::MAX);
            }
            6 => self.wait(next()? as i64 * 10 * MS),
            _ => {
                // An invented datagram, which may use the index of a recorded one.
                let ((to, recorded), borrows, length) = (self.recorded(next()?), next()?, next()?);
                let mut bytes: Vec<_> = script.take(length).collect();
                if let (Some(own), Some(index), 1) =
                    (bytes.get_mut(5..8), recorded.get(5..8), borrows % 2)
                {
                    own.copy_from_slice(index);
                }
                self.deliver(&(to, bytes), usize::MAX);
            }
        }
        Some(())
    }

    /// Returns a datagram of the history, counted from the newest.
    fn recorded(&self, age: usize) -> Packet {
        let mut newest_first = self.history.iter().rev().cycle();
        newest_first.nth(age).cloned().unwrap_or_default()
    }

    /// Makes an end send a new frame, and returns that.
    fn send(&mut self, from: usize) -> [u8; 8] {
        self.frames += 1;
        let (frame, end) = (self.frames.to_le_bytes(), &mut self.ends[from]);
        let (net, target) = (&mut end.held.net, (end.socket, None));
        let sent = end
            .links
            .send_copy(net, &frame, target, end.peer, Demand::Now);
        sent.expect("the queue is emptied after each step");
        self.ends[1 - from].awaited.insert(frame);
        self.run();
        frame
    }

    /// Sends a frame on an honest network, and returns whether it arrives.
    fn passes_frame(&mut self, from: usize) -> bool {
        let frame = self.send(from);
        self.deliver_all();
        !self.ends[1 - from].awaited.contains(&frame)
    }

    fn deliver_all(&mut self) {
        let mut count = 0;
        while let Some(packet) = self.in_flight.pop_front() {
            self.deliver(&packet, usize::MAX);
            count += 1;
            assert!(count < 100 * STEPS_MAX, "the ends never fall silent");
        }
    }

    /// Delivers a run of datagrams of `segment` bytes.
    fn deliver(&mut self, (to, bytes): &Packet, segment: usize) {
        let end = &mut self.ends[*to];
        let mut rest = Some(Run {
            socket: end.socket,
            from: address(1 - to),
            bytes,
            segment: segment.min(bytes.len()),
        });
        while let Some(run) = rest {
            let (taken, opened) = end.links.receive(&mut end.held.net, run, &mut self.scratch);
            assert!(taken > 0 || bytes.is_empty(), "a run is not used up");
            if let Some(opened) = opened {
                end.peer = Binding(opened.peer);
                for frame in opened.run.datagrams().map(|it| it.bytes) {
                    assert!(end.awaited.remove(frame), "{frame:?} is forged or repeated");
                }
            }
            rest = run.behind(taken);
        }
        self.run();
    }

    fn wait(&mut self, ns: i64) {
        self.now_ns += ns;
        self.run();
    }

    /// Runs the worker and both ends until they are idle, and puts what they send in flight.
    fn run(&mut self) {
        loop {
            for (from, end) in self.ends.iter_mut().enumerate() {
                end.links.begin(self.now_ns);
                end.links.poll(&mut end.held.net);
                while end.links.take_linked().is_some() {}
                for send in end.held.take_sends() {
                    self.history.push((1 - from, send.bytes.clone()));
                    self.in_flight.push_back((1 - from, send.bytes));
                }
            }
            if !self.worker.run_next_task() {
                return;
            }
        }
    }
}
