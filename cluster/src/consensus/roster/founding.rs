//! A node's wait for its first roster (09 §19.4 K 12).
//!
//! A founder's directories are also empty after the loss of a
//! disk. So it starts as a blank node, and puts its roster into force only once all other
//! members of that roster have shown that they are blank too. A founder that lists no other member
//! listens for a while instead. If a cluster exists already, the founder joins it like any node that
//! has lost its files.

use std::{collections::VecDeque, path::PathBuf};

use super::{
    Awaited, Entry, Roster, RosterVersion, Sender, Standing, Stored,
    membership::{Action, Options},
};
use crate::consensus::{ROUTINE_WAIT_NS, identity::Identity};

/// The shortest time for which a lone founder listens. Members send to each other once per heartbeat
/// interval, and the rest is for the handshakes of their drivers.
const LISTEN_NS: i64 = 3_000_000_000;

/// What a node's files say about its membership of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Past {
    /// No file names a cluster.
    Unknown,
    /// The data directories name a cluster.
    Kept,
    /// They name one that an operator has made of another's data.
    Forced,
    /// Only a file outside the data directories names a cluster.
    Lost {
        record: PathBuf,
        /// The cluster that this node may found in its place. Only earlier releases have written one.
        successor: Option<Identity>,
    },
}

/// What a blank node knows about whether its cluster exists.
#[derive(Debug)]
pub(crate) struct Founding {
    /// The roster that this node proposes, if it is a founder.
    proposal: Option<Roster>,
    /// The other members of the proposal that are blank, with the time of their last `Hello`.
    blank: Vec<(i32, i64)>,
    /// The cluster of which a node has been heard recently, and the time.
    existing: Option<(Identity, i64)>,
    began_ns: i64,
    /// The time at which the wait began, or was last reported.
    reported_ns: i64,
    /// The file that keeps this node from founding its cluster.
    record: Option<PathBuf>,
    /// The time for which a lone founder has yet to listen, and the time of the last poll.
    listens_ns: i64,
    polled_ns: i64,
    /// Whether a lone founder has heard a cluster, and has yet to remove its proposal from disk.
    must_withdraw: bool,
}

impl Founding {
    /// Returns what a node that has `stored` on disk acts on, and its wait if that is blank.
    pub(super) fn begin(
        mut stored: Stored,
        options: &Options,
        now_ns: i64,
    ) -> (Stored, Option<Self>) {
        let (mut proposal, mut record) = (None, None);
        if let Standing::Known(roster) = &mut stored.standing
            && roster.stamp == RosterVersion::FOUNDING
        {
            // The roster of `taranis cluster force` lacks the other members, and may name whom it awaits.
            if options.past != Past::Forced || roster.awaited.is_empty() {
                roster.awaited = Awaited::at_founding(match roster.entries.len() {
                    1 => options.configured.ids(),
                    _ => roster.entries.iter().map(Entry::id).collect(),
                });
            }
            match &options.past {
                // After `force`, the old cluster may still be heard.
                Past::Forced => return (stored, None),
                Past::Kept if roster.entries.len() == 1 => return (stored, None),
                Past::Kept | Past::Unknown => proposal = Some(roster.clone()),
                Past::Lost { successor, .. } if *successor == Some(roster.identity) => {
                    proposal = Some(roster.clone());
                }
                Past::Lost { record: path, .. } => record = Some(path.clone()),
            }
            stored.standing = Standing::Blank;
        }
        let mut founding = Self {
            proposal,
            blank: Vec::new(),
            existing: None,
            began_ns: now_ns,
            reported_ns: now_ns,
            record,
            listens_ns: 0,
            polled_ns: now_ns,
            must_withdraw: false,
        };
        if founding.is_alone() {
            founding.listens_ns = LISTEN_NS.max(options.heartbeat_interval_ns.saturating_mul(2));
        }
        let is_blank = stored.standing == Standing::Blank;
        (stored, is_blank.then_some(founding))
    }

    fn is_alone(&self) -> bool {
        (self.proposal.as_ref()).is_some_and(|it| it.entries.len() == 1)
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
        // No other member can tell a lone founder that this cluster is gone, and silence is no proof.
        if self.is_alone() {
            (self.proposal, self.must_withdraw) = (None, true);
        }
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

    /// Returns what the founder must store once it has decided, and otherwise reports a long wait.
    pub(super) fn poll(
        &mut self,
        options: &Options,
        now_ns: i64,
        out: &mut VecDeque<Action>,
    ) -> Option<Standing> {
        if std::mem::take(&mut self.must_withdraw) {
            return Some(Standing::Blank);
        }
        // A process that is paused does not listen.
        let passed_ns = now_ns - std::mem::replace(&mut self.polled_ns, now_ns);
        self.listens_ns -= passed_ns.min(options.heartbeat_interval_ns.max(LISTEN_NS / 10));
        let expired_ns = now_ns - options.timeout_ns;
        self.blank.retain(|(_, at_ns)| *at_ns > expired_ns);
        self.existing.take_if(|(_, at_ns)| *at_ns <= expired_ns);
        if self.is_silent() && self.awaited().next().is_none() && self.listens_ns <= 0 {
            return self.proposal.clone().map(Standing::Known);
        }
        if now_ns - self.reported_ns >= options.timeout_ns / 2 {
            self.reported_ns = now_ns;
            let is_early = now_ns - self.began_ns < ROUTINE_WAIT_NS;
            let routine = self.describe_first_start(options).filter(|_| is_early);
            let warning = || self.describe(options).map(Action::Warning);
            out.extend(routine.map(Action::Notice).or_else(warning));
        }
        None
    }

    /// Returns the members of the proposal that are not known to be blank.
    fn awaited(&self) -> impl Iterator<Item = i32> {
        let entries = self.proposal.iter().flat_map(|it| &it.entries);
        let others = entries.filter(|it| !it.is_voter).map(Entry::id);
        others.filter(|id| self.blank.iter().all(|(blank, _)| blank != id))
    }

    /// Describes a wait that ends by itself once all members of a new cluster run.
    fn describe_first_start(&self, options: &Options) -> Option<String> {
        if self.record.is_some() || self.existing.is_some() || self.is_alone() {
            return None;
        }
        if self.proposal.is_some() {
            let awaited: Vec<_> = self.awaited().collect();
            return Some(format!(
                "this node founds its cluster once the members {awaited:?} run on empty directories"
            ));
        }
        let is_other_member =
            |id: &i32| *id != options.own.id && options.configured.get(*id).is_some();
        let founder = options.founder.filter(is_other_member)?;
        Some(format!(
            "this node has no data, and waits for its cluster. If that is new, member {founder} founds \
             it as soon as all members run"
        ))
    }

    fn describe(&self, options: &Options) -> Option<String> {
        if let (Some(record), None) = (&self.record, self.existing) {
            return Some(format!(
                "this node has been a member of a cluster, as {} shows, so it founds no other, and waits for \
                 that one. Check that its disk is mounted, that the other members run, and that \
                 all trust each other's keys. To use a backup, run `taranis cluster restore`. To found \
                 a new, empty cluster instead, stop this node, and run `taranis cluster set-aside --forget-cluster`",
                record.display()
            ));
        }
        Some(match (&self.proposal, self.existing) {
            (Some(_), None) if self.is_alone() => return None,
            (None, Some(_)) => return None,
            (None, None) => {
                let if_new = match options.founder.filter(|id| *id != options.own.id) {
                    Some(id) if options.configured.get(id).is_none() => format!(
                        "member {id} founds it, which membership.founder names but cluster.members lacks"
                    ),
                    Some(id) => format!("member {id} founds it as soon as all members run"),
                    None => "set membership.founder to the id of one member, and start that one on empty directories, as `taranis cluster set-aside` leaves them".to_owned(),
                };
                format!(
                    "no member of a cluster has answered. Check that the members run and can be reached, \
                     that they trust this node's key if they use encryption, and that no other node has \
                     this node's cluster.member_id, and `add` this node if they do not list it. Only if \
                     the cluster is new, {if_new}. Only if all members have lost their data, run \
                     `taranis cluster restore` on one member"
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
