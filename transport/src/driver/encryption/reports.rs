//! What the links of an agent tell the operator: counters, and one message for each problem.

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
};

use crossbeam_channel::Sender;
use taranis_runtime::mem::{Region, Word64};

use super::SECOND;

/// The number of hosts about which each kind of problem is reported. Source addresses can be
/// forged, so further ones are only counted.
const HOSTS_MAX: usize = 64;
/// The time after which a problem that persists is reported again.
const REPEAT_NS: i64 = 3_600 * SECOND;

/// The driver's counters of encryption. Several agents add to each.
#[derive(Clone, Debug)]
pub(crate) struct Counters {
    pub(crate) sockets: Word64,
    pub(crate) plain_dropped: Word64,
    pub(crate) bytes_sealed: Word64,
    pub(crate) bytes_opened: Word64,
    pub(crate) forged: Word64,
    pub(crate) plain_passed: Word64,
    pub(crate) replayed: Word64,
    pub(crate) unknown_index: Word64,
    pub(crate) refused_keys: Word64,
    pub(crate) wrong_peer: Word64,
    pub(crate) handshakes: Word64,
    pub(crate) handshakes_dropped: Word64,
    pub(crate) refused_files: Word64,
    pub(crate) revoked_keys: Word64,
}

/// A message for the conductor.
#[derive(Debug)]
pub(crate) enum Report {
    Problem(String),
    Notice(String),
    /// The first link on a route is up. The text is the peer's name and the two addresses.
    Linked(String, LinkCounts),
}

/// The words in which an agent counts the datagrams of one route, for the conductor to show.
#[derive(Clone, Debug)]
pub(crate) struct LinkCounts {
    pub(crate) datagrams: Word64,
    pub(crate) failures: Word64,
    /// Becomes 1 when the route has no link any more.
    pub(crate) is_closed: Word64,
}

impl LinkCounts {
    pub(super) fn new() -> Self {
        let words = Region::heap(24);
        let word = |at| words.word64(at).expect("the region holds three words");
        Self {
            datagrams: word(0),
            failures: word(8),
            is_closed: word(16),
        }
    }
}

/// A kind of problem with a peer.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Problem {
    Plain,
    Untrusted,
    NotAdmitted,
    Unanswered,
    Unconfirmed,
}

/// An agent's counters and its queue of messages.
pub(crate) struct Reporter {
    pub(super) counters: Counters,
    queue: Sender<Report>,
    /// The hosts that have been reported, for each kind of problem.
    reported: [BTreeSet<IpAddr>; 5],
    forget_ns: i64,
}

impl Reporter {
    pub(super) fn new(counters: Counters, queue: Sender<Report>) -> Self {
        Self {
            counters,
            queue,
            reported: Default::default(),
            forget_ns: i64::MIN,
        }
    }

    pub(super) fn send(&self, report: Report) {
        // The send fails only if the conductor has stopped.
        let _ = self.queue.send(report);
    }

    /// Reports a problem, unless it has been reported for the peer's host already.
    pub(super) fn report(
        &mut self,
        problem: Problem,
        peer: SocketAddr,
        now_ns: i64,
        text: impl FnOnce() -> String,
    ) {
        if now_ns >= self.forget_ns {
            self.forget();
            self.forget_ns = now_ns + REPEAT_NS;
        }
        let hosts = &mut self.reported[problem as usize];
        if hosts.len() < HOSTS_MAX && hosts.insert(peer.ip()) {
            self.send(match problem {
                // A peer that is not running is normal in Aeron.
                Problem::Unanswered | Problem::Unconfirmed => Report::Notice(text()),
                _ => Report::Problem(text()),
            });
        }
    }

    /// Lets every problem be reported again.
    pub(super) fn forget(&mut self) {
        self.reported = Default::default();
    }
}
