//! The membership of one node, as a state machine: whose messages it accepts, and which roster it
//! stores next (09 §19.4 K).

use std::collections::VecDeque;

pub use super::options::Options;
use taranis_runtime::sim::checks_all_invariants;

use super::{
    Answer, Change, Contact, Incarnation, Roster, RosterVersion, Sender, Standing, Stored,
    first::{StaticCluster, Unready},
    founding::Founding,
    gossip::Gossip,
    hellos::{Hellos, Seeker},
    leader::Leader,
    plan::Facts,
    view::{Role, Trailers, View},
};
use crate::consensus::{
    evidence::Rank,
    identity::Identity,
    members::Member,
    protocol::{Common, RosterInput, State},
};

/// A rank that no log has.
const UNREACHABLE: Rank = Rank {
    term: i64::MAX,
    position: i64::MAX,
};

/// What the membership asks its node to do, in order.
#[derive(Clone, Debug)]
pub enum Action {
    /// Store the roster, and then call [`Membership::on_stored`].
    Store(Stored),
    /// Pass this to the election.
    Input(RosterInput),
    /// Update the streams, because `Membership::contacts` have changed.
    Connect,
    /// Update the destinations of the log, because `Membership::receives_log` has changed.
    UpdateLogDestinations,
    /// Introduce this node to another.
    SendHello {
        /// The recipient's id.
        to: i32,
        /// The end of the data in this node's log that it knows to be committed.
        committed: Option<Rank>,
    },
    /// Send the roster to a member.
    SendRoster {
        /// The recipient's id.
        to: i32,
        /// Whether this node leads, and a majority of the voters has stored it.
        is_settled: bool,
    },
    /// Transfer the leadership.
    HandOver {
        /// The successor's id.
        to: i32,
    },
    /// Tell the operator of a wait that is routine so far.
    Notice(String),
    /// Tell the operator to act.
    Warning(String),
    /// Stop for good, because the cluster has removed this member.
    Leave,
}

/// The membership of one node.
#[derive(Debug)]
pub struct Membership {
    options: Options,
    /// What is on disk. Nothing else is ever used or sent.
    stored: Stored,
    is_storing: bool,
    /// The identity that a first roster must have, if it is known.
    identity: Option<Identity>,
    /// The newest roster that has arrived and may be adopted.
    offered: Option<Roster>,
    /// The stamp of a settled roster that lacks this member.
    removed_by: Option<RosterVersion>,
    /// A roster that lists a blank node's endpoints but not its incarnation. It says whom to ask,
    /// until the time at which it expires.
    hint: Option<(Roster, i64)>,
    founding: Option<Founding>,
    trailers: Trailers,
    hellos: Hellos,
    /// The members whose log the election takes as empty.
    wiped: Vec<i32>,
    /// The rank below which the election accepts no candidate.
    least_rank: Option<Rank>,
    /// The time until which an impaired node waits for the `Hello` of each learner.
    awaits_learners_until_ns: i64,
    gossip: Gossip,
    leader: Option<Leader>,
    /// The time at which the roster came into force.
    since_ns: i64,
    actions: VecDeque<Action>,
}

impl Membership {
    /// Starts from what the node has stored.
    pub fn new(options: Options, stored: Stored, now_ns: i64) -> Self {
        let (stored, founding) = Founding::begin(stored, &options, now_ns);
        let mut membership = Self {
            hellos: Hellos::new(options.timeout_ns),
            wiped: Vec::new(),
            least_rank: None,
            // A learner sends `Hello` only once it has given its leader up.
            awaits_learners_until_ns: now_ns + options.timeout_ns + options.election_timeout_ns,
            options,
            stored: stored.clone(),
            is_storing: false,
            identity: None,
            offered: None,
            removed_by: None,
            hint: None,
            founding,
            trailers: Trailers::default(),
            gossip: Gossip::default(),
            leader: None,
            since_ns: now_ns,
            actions: VecDeque::new(),
        };
        membership.on_stored(stored, now_ns);
        membership.set_least_rank(membership.required_rank(now_ns));
        membership
    }

    /// Returns what the node has stored.
    pub const fn stored(&self) -> &Stored {
        &self.stored
    }

    pub(crate) fn contacts(&self) -> impl Iterator<Item = &Contact> {
        self.gossip.contacts()
    }

    /// Returns whether this node, if it leads, may make a member a destination of its log.
    pub(crate) fn receives_log(&self, id: i32) -> bool {
        self.leader
            .as_ref()
            .is_none_or(|it| !it.excluded().contains(&id))
    }

    /// Returns whether this node leads, and a majority has yet to store its roster (K 7).
    pub(crate) fn is_unsettled(&self) -> bool {
        let both = self.leader.as_ref().zip(self.stored.roster());
        both.is_some_and(|(leader, roster)| !leader.is_settled(roster))
    }

    /// Takes the next action. The node calls this after every step, until there is none.
    pub fn next_action(&mut self) -> Option<Action> {
        if checks_all_invariants() && self.actions.is_empty() {
            self.check_invariants();
        }
        self.actions.pop_front()
    }

    /// Asserts what holds after every step, whatever other nodes have sent.
    fn check_invariants(&self) {
        let own_id = self.options.own.id;
        let is_blank = self.stored.standing == Standing::Blank;
        assert!(is_blank || self.hint.is_none(), "a member keeps a hint");
        assert!(!is_blank || self.leader.is_none(), "a blank node leads");
        assert!(
            self.contacts().all(|it| it.member.id != own_id),
            "a node is its own contact"
        );
        for Seeker { id, .. } in self.hellos.iter() {
            let count = self.hellos.iter().filter(|it| it.id == *id).count();
            assert!(
                count == 1 && *id != own_id,
                "member {id} has a surplus `Hello`"
            );
        }
        let Some(roster) = self.stored.roster() else {
            return;
        };
        let is_newer = |it: &Roster| it.identity == roster.identity && it.stamp > roster.stamp;
        assert!(
            self.offered.as_ref().is_none_or(is_newer),
            "an older or foreign roster is about to be adopted"
        );
        assert!(
            self.trailers.are_named_by(roster),
            "a process outside the roster counts as a member"
        );
        self.leader
            .iter()
            .for_each(|it| it.check_invariants(roster, own_id));
    }

    /// Sets the identity that the node has confirmed or is configured with.
    pub const fn set_identity(&mut self, identity: Option<Identity>) {
        self.identity = identity;
    }

    /// Gives the roster the identity that has replaced its own (I 12). Returns whether that is a change.
    pub(crate) fn rename(&mut self, identity: Identity) -> bool {
        let Standing::Known(roster) = &mut self.stored.standing else {
            return false;
        };
        let is_change = roster.identity != identity;
        if is_change {
            (roster.identity, self.offered) = (identity, None);
        }
        is_change
    }

    /// Returns this node's part of the trailer.
    #[inline]
    pub fn sender(&self, common: &Common, state: &State) -> Sender {
        Sender {
            incarnation: self.stored.incarnation,
            stamp: common.stamp(),
            is_impaired: common.is_impaired(),
            is_live: state.follows_live_log() && !common.is_standby(),
            is_blank: matches!(self.stored.standing, Standing::Blank),
        }
    }

    /// Returns whether `poll` is needed at once, rather than periodically. `leads` is the term whose
    /// ballot this node has won.
    pub(crate) fn is_busy(&self, leads: Option<i64>, now_ns: i64) -> bool {
        let is_recent = now_ns < self.since_ns + self.options.election_timeout_ns;
        let is_changing = |roster: &Roster| {
            let is_active = |it: &Leader| it.is_preparing() || is_recent && !it.is_settled(roster);
            leads.is_some_and(|term| term > roster.stamp.term)
                || self.leader.as_ref().is_some_and(is_active)
        };
        self.is_storing || self.offered.is_some() || self.stored.roster().is_some_and(is_changing)
    }

    /// Returns whether a message other than `Hello` and `Roster` may be processed (K 2). `trailer`
    /// has the sender's id.
    #[inline]
    pub fn admit(&mut self, trailer: Option<(i32, Option<Sender>)>, now_ns: i64) -> bool {
        match (&self.stored.standing, trailer) {
            (Standing::Known(roster), Some((id, Some(sender)))) => {
                let is_named = roster.names(id, sender.incarnation);
                if is_named {
                    self.trailers.record(id, Some(sender), now_ns);
                }
                is_named && roster.names(self.options.own.id, self.stored.incarnation)
            }
            (Standing::Static, trailer) => {
                let is_listed = |(id, _): &(i32, _)| self.options.configured.get(*id).is_some();
                if let Some((id, sender)) = trailer.filter(is_listed) {
                    self.trailers.record(id, sender, now_ns);
                }
                true
            }
            (Standing::Known(_) | Standing::Blank, _) => false,
        }
    }

    /// Notes that the sender of a message belongs to a cluster (K 12).
    #[inline]
    pub(crate) fn on_cluster(&mut self, identity: Identity, now_ns: i64) {
        self.founding
            .iter_mut()
            .for_each(|it| it.on_cluster(identity, now_ns));
    }

    /// Handles a `Hello` from a node that knows no leader. Its log has committed data up to
    /// `committed`.
    pub fn on_hello(
        &mut self,
        member: &Member,
        sender: Sender,
        committed: Option<Rank>,
        view: &View,
    ) {
        let id = member.id;
        self.founding
            .iter_mut()
            .for_each(|it| it.on_hello(id, sender, view.now_ns));
        let (listed, is_named) = match &self.stored.standing {
            _ if id == self.options.own.id => return,
            Standing::Known(roster) => {
                let entry = roster.entry(id);
                let is_owed = sender.stamp.is_none_or(|stamp| stamp < roster.stamp)
                    || entry.is_none() && self.leader.is_some();
                self.gossip
                    .on_hello(member, is_owed, view.now_ns + self.options.timeout_ns);
                (
                    entry.map(|it| &it.member),
                    roster.names(id, sender.incarnation),
                )
            }
            Standing::Static if sender.is_blank => (self.options.configured.get(id), false),
            Standing::Static | Standing::Blank => return,
        };
        let Some(listed) = listed else {
            return;
        };
        if is_named {
            self.trailers.record(id, Some(sender), view.now_ns);
        } else if listed != member && self.options.reach_of(id) != Some(member) {
            let (theirs, ours) = (member.show(), listed.show());
            return self.actions.push_back(Action::Warning(format!(
                "a node asks to join as `{theirs}`, but that member is `{ours}`. Correct its \
                 settings, or run `taranis cluster move {theirs}` on the leader"
            )));
        }
        // The log of a node without a roster may be that of another cluster.
        let committed = committed.filter(|_| sender.stamp.is_some());
        self.hellos.record(id, sender, committed, view.now_ns);
        // The election forgets the wiped members whenever it begins to canvass.
        self.inform_election(view, self.wiped.contains(&id));
        let notice = self.obstacle_for(id, committed, view);
        self.actions.extend(notice.map(Action::Warning));
    }

    /// Returns what the operator must decide before the sender of a `Hello` can follow a leader.
    fn obstacle_for(&self, id: i32, committed: Option<Rank>, view: &View) -> Option<String> {
        if let (Standing::Static, Some(leader)) = (&self.stored.standing, &self.leader) {
            self.arrivals().find(|it| it.id == id)?;
            let why = self.first_roster(leader.term, view).err()?;
            return Some(format!(
                "member {id} has lost its files, and cannot join before the cluster has a roster: \
                 {why}. It joins once that is resolved. To bring it back sooner, run `taranis cluster set-aside` there, and start it once \
                 without `membership.mode`"
            ));
        }
        let (theirs, best) = committed.zip(view.best_log)?;
        if !view.is_impaired || theirs <= best {
            return None;
        }
        let (theirs, best) = (theirs.position, best.position);
        Some(format!(
            "no leader is elected, because the voters have lost committed data: their best log ends \
             at {best}, and member {id} has committed data up to {theirs}. First start any voter \
             that is down, and check that each has its own directories. Otherwise, to keep that data, stop \
             the voters first, and then run `taranis cluster force` on member {id}. To drop it, \
             run `taranis cluster set-aside` on member {id} and start it again"
        ))
    }

    /// Returns the processes that have taken a member's place, and are not that member (K 9).
    fn arrivals(&self) -> impl Iterator<Item = &Seeker> {
        self.hellos.iter().filter(|seeker| {
            let is_voter = match self.stored.roster().map(|it| it.entry(seeker.id)) {
                Some(Some(entry)) if entry.incarnation != Some(seeker.sender.incarnation) => {
                    entry.is_voter
                }
                Some(_) => return false,
                None => true,
            };
            self.hellos.has_replaced(seeker, is_voter, &self.trailers)
        })
    }

    fn arrived_incarnations(&self) -> Vec<(i32, Incarnation)> {
        (self.arrivals().map(|it| (it.id, it.sender.incarnation))).collect()
    }

    /// Passes on to the election what the `Hello` messages say, if that has changed.
    fn inform_election(&mut self, view: &View, repeats_wiped: bool) {
        // A process with a newer roster may be the member that this roster does not know yet.
        let stamp = self.stored.roster().map(|it| it.stamp);
        let has_newer_roster = |it: &Seeker| {
            it.sender
                .stamp
                .is_some_and(|theirs| stamp.is_none_or(|own| theirs > own))
        };
        let is_wiped = |it: &&Seeker| self.leader.is_none() && !has_newer_roster(it);
        let mut wiped: Vec<_> = self.arrivals().filter(is_wiped).map(|it| it.id).collect();
        wiped.sort_unstable();
        if repeats_wiped || wiped != self.wiped {
            self.wiped.clone_from(&wiped);
            self.actions
                .push_back(Action::Input(RosterInput::Wiped(wiped)));
        }
        if view.is_impaired {
            self.set_least_rank(self.required_rank(view.now_ns));
        }
    }

    /// Returns the rank that a candidate needs for the vote of an impaired node (K 13).
    fn required_rank(&self, now_ns: i64) -> Option<Rank> {
        let is_heard =
            |id: i32| id == self.options.own.id || self.hellos.iter().any(|it| it.id == id);
        let entries = self.stored.roster()?.entries.iter();
        let mut learners = entries.filter(|it| !it.is_voter && it.incarnation.is_some());
        if now_ns < self.awaits_learners_until_ns && !learners.all(|it| is_heard(it.id())) {
            return Some(UNREACHABLE);
        }
        self.hellos.iter().filter_map(|it| it.committed).max()
    }

    fn set_least_rank(&mut self, rank: Option<Rank>) {
        if std::mem::replace(&mut self.least_rank, rank) != rank {
            self.actions
                .push_back(Action::Input(RosterInput::LeastRank(rank)));
        }
    }

    /// Handles another node's roster (K 3, K 10). Only a leader says that its roster is settled.
    pub fn on_roster(&mut self, roster: Roster, is_settled: bool, now_ns: i64) {
        self.on_cluster(roster.identity, now_ns);
        let own = &self.options.own;
        let is_named = roster.names(own.id, self.stored.incarnation);
        let expected = (self.stored.roster().map(|it| it.identity)).or(self.identity);
        if let Some(ours) = expected.filter(|ours| *ours != roster.identity) {
            let theirs = roster.identity;
            return self.actions.push_back(Action::Warning(format!(
                "a roster of cluster {theirs} is ignored, because this node belongs to {ours}"
            )));
        }
        let is_acceptable = match &self.stored.standing {
            Standing::Known(_) => true,
            Standing::Static => is_named || expected.is_some(),
            Standing::Blank => is_named,
        };
        if !is_acceptable {
            return self.take_hint(roster, is_settled, now_ns);
        }
        if is_settled && roster.entry(own.id).is_none() {
            let stamp = roster.stamp;
            self.removed_by = Some(self.removed_by.map_or(stamp, |it| it.max(stamp)));
        }
        let newest = self.offered.as_ref().or_else(|| self.stored.roster());
        if newest.is_none_or(|newest| newest.stamp < roster.stamp) {
            self.offered = Some(roster);
        }
    }

    fn take_hint(&mut self, roster: Roster, is_settled: bool, now_ns: i64) {
        let own = &self.options.own;
        if roster
            .entry(own.id)
            .is_none_or(|entry| entry.member != *own)
        {
            let (identity, own) = (roster.identity, own.show());
            return self.actions.push_back(Action::Warning(format!(
                "the roster of cluster {identity} does not list this node. Run \
                 `taranis cluster add {own} --voter` on the leader, without that flag for a learner, or \
                 `move` if the member has new endpoints"
            )));
        }
        // After `force`, the old cluster's members may still run, but only the new one has a leader.
        let is_better = |(hint, _): &(Roster, _)| match hint.identity == roster.identity {
            true => hint.stamp <= roster.stamp,
            false => is_settled,
        };
        if self.stored.standing == Standing::Blank && self.hint.as_ref().is_none_or(is_better) {
            let is_new = self.hint.as_ref().is_none_or(|(hint, _)| *hint != roster);
            self.hint = Some((roster, now_ns + self.options.timeout_ns));
            if is_new {
                self.update_contacts(now_ns);
            }
        }
    }

    /// Handles an operator's request. `is_accepted` is whether a leader has accepted it before.
    pub fn on_request(&mut self, changes: &[Change], is_accepted: bool, view: &View) -> Answer {
        self.follow_role(view);
        match (&mut self.leader, self.stored.roster()) {
            (Some(_), _) if self.is_storing => {
                Answer::Later("the leader is storing a change".to_owned())
            }
            (Some(leader), Some(roster)) => {
                let facts = Facts {
                    roster,
                    view,
                    trailers: &self.trailers,
                    options: &self.options,
                };
                leader.on_request(changes, is_accepted, facts, &mut self.actions)
            }
            (Some(leader), None) => {
                let term = leader.term;
                match self.first_roster(term, view) {
                    Ok(_) => Answer::Later("the leader is storing the first roster".to_owned()),
                    Err(why) => Answer::Refused(format!("the cluster has no roster yet: {why}")),
                }
            }
            (None, _) => Answer::Later("this member knows no leader".to_owned()),
        }
    }

    /// Puts into force what [`Action::Store`] has written.
    pub fn on_stored(&mut self, stored: Stored, now_ns: i64) {
        if let (true, Some(old)) = (self.is_storing, self.stored.roster()) {
            let is_newer = |new: &Roster| new.identity == old.identity && new.stamp > old.stamp;
            debug_assert!(
                stored.roster().is_some_and(is_newer),
                "the stamp does not rise"
            );
        }
        debug_assert_eq!(stored.incarnation, self.stored.incarnation);
        (self.is_storing, self.since_ns, self.hint) = (false, now_ns, None);
        if let Some(roster) = stored.roster() {
            self.founding = None;
            self.trailers.retain(&roster.entries);
            self.leader.iter_mut().for_each(Leader::on_roster);
            let is_obsolete =
                |it: &mut Roster| it.stamp <= roster.stamp || it.identity != roster.identity;
            self.offered.take_if(is_obsolete);
        }
        self.stored = stored.clone();
        self.update_contacts(now_ns);
        self.actions
            .push_back(Action::Input(RosterInput::InForce(stored)));
    }

    fn update_contacts(&mut self, now_ns: i64) {
        let roster = self
            .stored
            .roster()
            .or_else(|| Some(&self.hint.as_ref()?.0));
        let listed = roster
            .iter()
            .flat_map(|it| &it.entries)
            .map(|it| &it.member);
        let is_extra = |member: &&Member| {
            self.stored.roster().is_none() && roster.is_none_or(|it| it.entry(member.id).is_none())
        };
        let contacts = (listed.chain(self.options.configured.iter().filter(is_extra)))
            .filter(|member| member.id != self.options.own.id)
            .map(|member| Contact {
                member: self.options.reach_of(member.id).unwrap_or(member).clone(),
                is_member: self.stored.standing != Standing::Blank,
            });
        let (contacts, expires_ns) = (contacts.collect(), now_ns + self.options.timeout_ns);
        self.gossip.set_contacts(contacts, expires_ns);
        self.gossip.expire(now_ns, &mut self.actions);
    }

    fn follow_role(&mut self, view: &View) {
        match view.role {
            Role::Leading(term) if self.leader.as_ref().is_some_and(|it| it.term == term) => {}
            Role::Leading(term) => {
                let first_step_ns = view.now_ns + self.options.status_interval_ns;
                self.leader = Some(Leader::new(term, first_step_ns));
            }
            Role::Seeking | Role::Following | Role::Elected(_) => self.leader = None,
        }
    }

    /// Does what is due. The election must have had the inputs of all earlier actions.
    pub fn poll(&mut self, view: &View) {
        self.follow_role(view);
        self.hellos.expire(view.now_ns);
        self.inform_election(view, false);
        if (self
            .hint
            .take_if(|(_, expires_ns)| *expires_ns <= view.now_ns))
        .is_some()
        {
            self.update_contacts(view.now_ns);
        }
        if !self.is_storing
            && let Some(standing) = self.next_standing(view)
        {
            self.is_storing = true;
            self.actions.push_back(Action::Store(Stored {
                incarnation: self.stored.incarnation,
                standing,
            }));
        }
        self.gossip.expire(view.now_ns, &mut self.actions);
        if !self.founding.as_ref().is_some_and(Founding::is_silent) {
            self.gossip.greet(view, &self.options, &mut self.actions);
        }
        if let Some(roster) = self.stored.roster() {
            let is_settled = self.leader.as_ref().is_some_and(|it| it.is_settled(roster));
            let facts = Facts {
                roster,
                view,
                trailers: &self.trailers,
                options: &self.options,
            };
            self.gossip.spread(facts, is_settled, &mut self.actions);
            if self.removed_by == Some(roster.stamp) && !self.is_storing {
                self.removed_by = None;
                self.actions.push_back(Action::Leave);
            }
        }
    }

    fn next_standing(&mut self, view: &View) -> Option<Standing> {
        (self.next_roster(view).map(Standing::Known)).or_else(|| {
            (self.founding.as_mut()?).poll(&self.options, view.now_ns, &mut self.actions)
        })
    }

    fn next_roster(&mut self, view: &View) -> Option<Roster> {
        // The winner's stamp ends any change that an earlier leader has left unfinished (K 5).
        if let (Role::Elected(term), Some(roster)) = (view.role, self.stored.roster())
            && roster.stamp.term < term
        {
            let mut restamped = roster.clone();
            restamped.stamp.term = term;
            return Some(restamped);
        }
        if self.offered.is_some() {
            return self.offered.take();
        }
        let term = self.leader.as_ref()?.term;
        let Some(roster) = self.stored.roster() else {
            return self.first_roster(term, view).ok();
        };
        let facts = Facts {
            roster,
            view,
            trailers: &self.trailers,
            options: &self.options,
        };
        let arrivals = self.arrived_incarnations();
        (self.leader.as_mut()?).poll(facts, &arrivals, &mut self.actions)
    }

    /// Returns the first roster of a cluster whose members were static, or what it waits for.
    fn first_roster(&self, term: i64, view: &View) -> Result<Roster, Unready> {
        let cluster = StaticCluster {
            members: &self.options.configured,
            identity: self.identity,
            incarnation: self.stored.incarnation,
            arrivals: &self.arrived_incarnations(),
            trailers: &self.trailers,
            view,
        };
        cluster.first_roster(term)
    }
}

#[cfg(test)]
#[path = "membership_tests.rs"]
mod tests;
