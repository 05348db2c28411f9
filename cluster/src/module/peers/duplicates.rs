//! Detects two nodes that run with the same member id.
//!
//! A node sends its messages to this member on one publication. A restart replaces that with
//! another, so only two publications that both stay active reveal a second node. If members have
//! hostnames, the two must also come from different hosts, because a stale name can send a node's
//! publication for another member here too.

use crate::{consensus::identity::Trailer, module::monitoring::alarm::STALL_NS};

/// The most publications that are remembered. The member ids come from the network.
const SENDERS_MAX: usize = 64;

/// The publications on which members' messages have recently arrived.
#[derive(Debug)]
pub(crate) struct Senders(Vec<Sender>);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Sender {
    pub(crate) member_id: i32,
    pub(crate) session_id: i32,
    first_ns: i64,
    last_ns: i64,
    names_keys: bool,
}

impl Senders {
    pub(crate) fn new() -> Self {
        Self(Vec::with_capacity(SENDERS_MAX))
    }

    /// Returns whether no member that is heard runs a release without principals of keys.
    #[inline]
    pub(super) fn all_name_keys(&self) -> bool {
        self.0.iter().all(|it| it.names_keys)
    }

    /// Notes a message with this trailer on the publication with this session id.
    #[inline]
    pub(super) fn hear(&mut self, trailer: Trailer, session_id: i32, now_ns: i64) {
        let Trailer {
            member_id,
            names_keys,
            ..
        } = trailer;
        let is_it = |it: &&mut Sender| (it.member_id, it.session_id) == (member_id, session_id);
        if let Some(known) = self.0.iter_mut().find(is_it) {
            known.last_ns = now_ns;
        } else if self.0.len() < SENDERS_MAX {
            self.0.push(Sender {
                member_id,
                session_id,
                first_ns: now_ns,
                last_ns: now_ns,
                names_keys,
            });
        }
    }

    /// Forgets the silent publications, and returns the pairs of one member that have both been
    /// active for `STALL_NS`.
    pub(super) fn duplicates(&mut self, now_ns: i64) -> Vec<[Sender; 2]> {
        self.0.retain(|it| now_ns - it.last_ns < STALL_NS);
        let pairs = self.0.iter().enumerate().flat_map(|(at, later)| {
            let overlaps = |it: &&Sender| {
                it.member_id == later.member_id
                    && it.last_ns.min(later.last_ns) - later.first_ns >= STALL_NS
            };
            (self.0.iter().take(at).filter(overlaps)).map(|earlier| [*earlier, *later])
        });
        pairs.collect()
    }
}
