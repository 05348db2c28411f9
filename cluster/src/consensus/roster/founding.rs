//! A node's wait for its first roster (09 §19.4 K 12).
//!
//! `taranis cluster init` sees only its own directories, which are also empty after the loss of a
//! disk. So a founder starts as a blank node, and puts its roster into force only once all other
//! members of that roster have shown that they are blank too. If a cluster exists already, the
//! founder joins it like any node that has lost its files.

use std::collections::VecDeque;

use super::{
    Entry, Roster, RosterVersion, Sender, Standing, Stored,
    membership::{Action, Options},
};
use crate::consensus::identity::Identity;

/// What a blank node knows about whether its cluster exists.
#[derive(Debug)]
pub(crate) struct Founding {
    /// The roster from `taranis cluster init`, if this node is a founder.
    proposal: Option<Roster>,
    /// The other members of the proposal that are blank, with the time of their last `Hello`.
    blank: Vec<(i32, i64)>,
    /// The cluster of which a node has been heard recently, and the time.
    existing: Option<(Identity, i64)>,
    /// The time at which the wait began, or was last reported.
    reported_ns: i64,
}

impl Founding {
    /// Returns what a node that has `stored` on disk acts on, and its wait if that is blank.
    pub(super) fn begin(mut stored: Stored, now_ns: i64) -> (Stored, Option<Self>) {
        let is_proposal =
            |it: &&Roster| it.stamp == RosterVersion::FOUNDING && it.entries.len() > 1;
        let proposal = stored.roster().filter(is_proposal).cloned();
        if proposal.is_some() {
            stored.standing = Standing::Blank;
        }
        let founding = (stored.standing == Standing::Blank).then_some(Self {
            proposal,
            blank: Vec::new(),
            existing: None,
            reported_ns: now_ns,
        });
        (stored, founding)
    }

    /// Returns whether this node must send no `Hello`. Two founders would otherwise take each other
    /// for blank. An existing cluster sends its roster to a silent member anyway.
    pub(super) const fn is_silent(&self) -> bool {
        self.proposal.is_some() && self.existing.is_none()
    }

    /// Notes a message from a node that belongs to a cluster.
    pub(super) fn on_cluster(&mut self, identity: Identity, now_ns: i64) {
        self.existing = Some((identity, now_ns));
        self.blank.clear();
    }

    pub(super) fn on_hello(&mut self, id: i32, sender: Sender, now_ns: i64) {
        self.blank.retain(|(other, _)| *other != id);
        let is_listed = self
            .proposal
            .as_ref()
            .is_some_and(|it| it.entry(id).is_some());
        if is_listed && sender.stamp.is_none() && self.existing.is_none() {
            self.blank.push((id, now_ns));
        }
    }

    /// Returns the founder's roster once it may come into force, and otherwise reports a long wait.
    pub(super) fn poll(
        &mut self,
        options: &Options,
        now_ns: i64,
        out: &mut VecDeque<Action>,
    ) -> Option<Roster> {
        let expired_ns = now_ns - options.timeout_ns;
        self.blank.retain(|(_, at_ns)| *at_ns > expired_ns);
        self.existing.take_if(|(_, at_ns)| *at_ns <= expired_ns);
        if self.is_silent() && self.awaited().next().is_none() {
            return self.proposal.clone();
        }
        if now_ns - self.reported_ns >= options.timeout_ns / 2 {
            self.reported_ns = now_ns;
            out.extend(self.describe(options).map(Action::Notice));
        }
        None
    }

    /// Returns the members of the proposal that are not known to be blank.
    fn awaited(&self) -> impl Iterator<Item = i32> {
        let entries = self.proposal.iter().flat_map(|it| &it.entries);
        let others = entries.filter(|it| !it.is_voter).map(Entry::id);
        others.filter(|id| self.blank.iter().all(|(blank, _)| blank != id))
    }

    fn describe(&self, options: &Options) -> Option<String> {
        Some(match (&self.proposal, self.existing) {
            (None, Some(_)) => return None,
            (None, None) => {
                let if_new = match options.founder.filter(|id| *id != options.own.id) {
                    Some(id) => format!("member {id} founds it as soon as all members run"),
                    None => "run `taranis cluster init` for one of its nodes, while that node is stopped".to_owned(),
                };
                format!(
                    "no member of a cluster has answered. If the cluster is new, {if_new}. After a \
                     restore, run `taranis cluster force` instead. Otherwise, start its members, check \
                     that no other node has this node's cluster.member_id, and `add` this node if they \
                     do not list it"
                )
            }
            (Some(_), Some((identity, _))) => format!(
                "this node founds no cluster, because cluster {identity} exists already. It asks \
                 to join that cluster instead"
            ),
            (Some(_), None) => format!(
                "this node founds its cluster once the members {:?} run on empty directories. \
                 They must list this node in cluster.members, and must not be founders too",
                self.awaited().collect::<Vec<_>>()
            ),
        })
    }
}
