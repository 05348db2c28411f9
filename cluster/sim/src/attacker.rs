//! An attacker on the simulated network, who has no key. It records datagrams, and later sends them
//! again as they were or altered.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::mpsc::{Receiver, channel},
};

use taranis_runtime::{
    cycle::Rng,
    sim::{Fate, Simulation},
};

/// Mixed into the seed so that the attacker's random numbers differ from the simulator's.
const ATTACKS: u64 = 0x5EED_BAD0;
/// The offset of a datagram's kind, the length of its header, and three kinds (03 §11.1).
const KIND_AT: usize = 4;
const HEADER: usize = 8;
const PLAIN: u8 = 0;
const DATA: u8 = 0x81;
const UNKNOWN_INDEX: u8 = 0x86;
/// The attacker records one in this many datagrams with data, and all of a handshake.
const DATA_RECORDED: u32 = 20;
/// The base 2 logarithm of the longest delay in nanoseconds, which is about two seconds.
const DELAY_BITS: u32 = 31;

/// The source and the destination of a datagram.
type Way = (SocketAddr, SocketAddr);

pub(crate) struct Attacker {
    rng: Rng,
    recorded: Receiver<(Way, Vec<u8>)>,
    /// The datagrams to send, by their time.
    planned: BTreeMap<u64, (Way, Vec<u8>)>,
}

impl Attacker {
    /// Starts to record the network's datagrams.
    pub(super) fn listen(simulation: &mut Simulation, seed: u64) -> Self {
        let ((recorder, recorded), mut rng) = (channel(), Rng::with_seed(seed ^ ATTACKS));
        let mut chooser = rng.fork();
        simulation.set_wire(Some(Box::new(move |datagram| {
            if datagram.bytes.get(KIND_AT) != Some(&DATA) || chooser.u32(..DATA_RECORDED) == 0 {
                // The send fails only after the run has ended.
                let _ = recorder.send(((datagram.from, datagram.to), datagram.bytes.to_vec()));
            }
            Fate::Pass
        })));
        Self {
            rng,
            recorded,
            planned: BTreeMap::new(),
        }
    }

    /// Sends the datagrams that are due. Returns the way of an unencrypted one, if it has seen any.
    pub(super) fn poll(&mut self, simulation: &mut Simulation) -> Option<Way> {
        let now_ns = simulation.now_ns();
        while let Ok((way, bytes)) = self.recorded.try_recv() {
            if bytes.len() < HEADER || bytes[KIND_AT] == PLAIN {
                return Some(way);
            }
            let longest_ns = 1 << self.rng.u32(..=DELAY_BITS);
            let at_ns = now_ns + self.rng.u64(..longest_ns);
            self.planned.insert(at_ns, alter(&mut self.rng, way, bytes));
        }
        while let Some(due) = self.planned.first_entry().filter(|it| *it.key() <= now_ns) {
            let ((from, to), bytes) = due.remove();
            simulation.inject(0, from, to, &bytes);
        }
        None
    }
}

/// Returns a recorded datagram as the attacker sends it.
fn alter(rng: &mut Rng, (from, to): Way, mut bytes: Vec<u8>) -> (Way, Vec<u8>) {
    let at = rng.usize(..bytes.len());
    match rng.u8(..8) {
        0 => return ((to, from), bytes),
        1 => bytes[at] ^= 1 << rng.u8(..8),
        2 => bytes.truncate(at),
        // The highest counter would move the replay window beyond all real datagrams.
        3 => bytes[..KIND_AT].fill(0xff),
        4 => bytes[KIND_AT] = PLAIN,
        5 => {
            // The receiver seems to have lost the link.
            let hint = [&[0, 0, 0, 0, UNKNOWN_INDEX], &bytes[KIND_AT + 1..HEADER]].concat();
            return ((to, from), hint);
        }
        _ => {}
    }
    ((from, to), bytes)
}
