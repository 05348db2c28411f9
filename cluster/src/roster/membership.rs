//! The membership of one node, as a state machine: whose messages it accepts, and which roster it
//! stores next (09 §19.4 K).

use std::collections::VecDeque;

use super::{
    Answer, Change, Contact, Entry, Roster, Sender, Stamp, Standing, Stored,
    gossip::Gossip,
    leader::Leader,
    plan::Facts,
    view::{Role, Trailers, View},
};
use crate::{
    election::{Common, RosterInput, Settings, State},
    identity::Identity,
    members::{Member, Members},
};

/// The settings of a node's membership.
#[derive(Clone, Debug)]
pub(crate) struct Options {
    /// This node's endpoints. They come from its settings, even if its roster has others.
    pub(super) own: Member,
    /// The members in the settings.
    configured: Members,
    /// The endpoints that take the place of the roster's.
    pub(crate) reach: Option<Members>,
    /// Whether the log can reach other members.
    pub(crate) can_grow: bool,
    pub(super) status_interval_ns: i64,
    pub(super) election_timeout_ns: i64,
    /// The leader heartbeat timeout.
    pub(super) timeout_ns: i64,
    /// The number of bytes by which a learner may be behind when it is promoted.
    pub(super) lag_max: i64,
}

impl Options {
    pub(crate) const fn new(own: Member, configured: Members, settings: &Settings) -> Self {
        Self {
            own,
            configured,
            reach: None,
            can_grow: true,
            status_interval_ns: settings.election_status_interval_ns,
            election_timeout_ns: settings.election_timeout_ns,
            timeout_ns: settings.leader_heartbeat_timeout_ns,
            lag_max: settings.live_join_window,
        }
    }

    pub(super) fn reach_of(&self, id: i32) -> Option<&Member> {
        self.reach.as_ref()?.get(id)
    }
}

/// What the membership asks its node to do, in order.
#[derive(Clone, Debug)]
pub(crate) enum Action {
    /// Replace `roster.dat`, and then call [`Membership::on_stored`].
    Store(Stored),
    /// Pass this to the election.
    Input(RosterInput),
    /// Update the streams, because [`Membership::contacts`] have changed.
    Connect,
    SendHello {
        to: i32,
    },
    SendRoster {
        to: i32,
        is_settled: bool,
    },
    /// Transfer the leadership.
    HandOver {
        to: i32,
    },
    /// Tell the operator.
    Notice(String),
    /// Stop for good, because the cluster has removed this member.
    Leave,
}

/// The membership of one node.
#[derive(Debug)]
pub(crate) struct Membership {
    options: Options,
    /// What is on disk. Nothing else is ever used or sent.
    stored: Stored,
    is_storing: bool,
    /// The identity that a first roster must have, if it is known.
    identity: Option<Identity>,
    /// The newest roster that has arrived and may be adopted.
    offered: Option<Roster>,
    /// The stamp of a settled roster that lacks this member.
    removed_by: Option<Stamp>,
    /// A roster that lists a blank node's endpoints but not its incarnation. It says whom to ask.
    hint: Option<Roster>,
    trailers: Trailers,
    gossip: Gossip,
    leader: Option<Leader>,
    /// The time at which the roster came into force.
    since_ns: i64,
    actions: VecDeque<Action>,
}

impl Membership {
    pub(crate) fn new(options: Options, stored: Stored, now_ns: i64) -> Self {
        let mut membership = Self {
            options,
            stored: stored.clone(),
            is_storing: false,
            identity: None,
            offered: None,
            removed_by: None,
            hint: None,
            trailers: Trailers::default(),
            gossip: Gossip::default(),
            leader: None,
            since_ns: now_ns,
            actions: VecDeque::new(),
        };
        membership.on_stored(stored, now_ns);
        membership
    }

    pub(crate) const fn stored(&self) -> &Stored {
        &self.stored
    }

    pub(crate) fn contacts(&self) -> impl Iterator<Item = &Contact> {
        self.gossip.contacts()
    }

    pub(crate) fn next_action(&mut self) -> Option<Action> {
        self.actions.pop_front()
    }

    /// Sets the identity that the node has confirmed or is configured with.
    pub(crate) const fn set_identity(&mut self, identity: Option<Identity>) {
        self.identity = identity;
    }

    /// Returns this node's part of the trailer.
    #[inline]
    pub(crate) fn sender(&self, common: &Common, state: &State) -> Sender {
        Sender {
            incarnation: self.stored.incarnation,
            stamp: common.stamp(),
            is_impaired: common.is_impaired(),
            is_live: state.follows_live_log() && !common.is_standby(),
        }
    }

    /// Returns whether `poll` is needed at once, rather than periodically. `leads` is the term whose
    /// ballot this node has won.
    pub(crate) fn is_busy(&self, leads: Option<i64>, now_ns: i64) -> bool {
        let is_recent = now_ns < self.since_ns + self.options.election_timeout_ns;
        let is_changing = |roster: &Roster| {
            let is_active = |it: &Leader| it.is_preparing() || is_recent && !it.is_settled(roster);
            leads > Some(roster.stamp.term) || self.leader.as_ref().is_some_and(is_active)
        };
        self.is_storing || self.offered.is_some() || self.stored.roster().is_some_and(is_changing)
    }

    /// Returns whether a message other than `Hello` and `Roster` may be processed (K 2). `trailer`
    /// has the sender's id.
    #[inline]
    pub(crate) fn admit(&mut self, trailer: Option<(i32, Option<Sender>)>, now_ns: i64) -> bool {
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

    /// Handles a `Hello` from a node that knows no leader.
    pub(crate) fn on_hello(&mut self, member: &Member, sender: Sender, view: &View) {
        let Some(roster) = self
            .stored
            .roster()
            .filter(|_| member.id != self.options.own.id)
        else {
            return;
        };
        let (id, entry) = (member.id, roster.entry(member.id));
        let is_owed = sender.stamp < Some(roster.stamp) || entry.is_none() && self.leader.is_some();
        (self.gossip).on_hello(member, is_owed, view.now_ns + self.options.timeout_ns);
        let Some(entry) = entry else {
            return;
        };
        if roster.names(id, sender.incarnation) {
            return self.trailers.record(id, Some(sender), view.now_ns);
        }
        let silent_ns = view.now_ns - self.options.timeout_ns;
        if entry.member != *member && self.options.reach_of(id) != Some(member) {
            let (theirs, ours) = (member.show(), entry.member.show());
            self.actions.push_back(Action::Notice(format!(
                "a node asks to join as `{theirs}`, but the roster has `{ours}`. Correct its \
                 settings, or run `taranis cluster move`"
            )));
        } else if let Some(leader) = &mut self.leader {
            leader.on_arrival(id, sender.incarnation);
        } else if sender.stamp.is_none() && self.trailers.is_silent(id, silent_ns) {
            self.actions
                .push_back(Action::Input(RosterInput::Wiped(id)));
        }
    }

    /// Handles another node's roster (K 3, K 10). Only a leader says that its roster is settled.
    pub(crate) fn on_roster(&mut self, roster: Roster, is_settled: bool, now_ns: i64) {
        let own = &self.options.own;
        let is_named = roster.names(own.id, self.stored.incarnation);
        let expected = (self.stored.roster().map(|it| it.identity)).or(self.identity);
        if let Some(ours) = expected.filter(|ours| *ours != roster.identity) {
            let theirs = roster.identity;
            return self.actions.push_back(Action::Notice(format!(
                "a roster of cluster {theirs} is ignored, because this node belongs to {ours}"
            )));
        }
        let is_acceptable = match &self.stored.standing {
            Standing::Known(_) => true,
            Standing::Static => is_named || expected.is_some(),
            Standing::Blank => is_named,
        };
        if !is_acceptable {
            return self.take_hint(roster, now_ns);
        }
        if is_settled && roster.entry(own.id).is_none() {
            self.removed_by = self.removed_by.max(Some(roster.stamp));
        }
        let newest = self.offered.as_ref().or_else(|| self.stored.roster());
        if newest.is_none_or(|newest| newest.stamp < roster.stamp) {
            self.offered = Some(roster);
        }
    }

    fn take_hint(&mut self, roster: Roster, now_ns: i64) {
        let own = &self.options.own;
        if roster
            .entry(own.id)
            .is_none_or(|entry| entry.member != *own)
        {
            let (identity, own) = (roster.identity, own.show());
            return self.actions.push_back(Action::Notice(format!(
                "the roster of cluster {identity} does not list this node. Run \
                 `taranis cluster add {own}`, or `move` if the member has new endpoints"
            )));
        }
        let is_new = |hint: &Roster| hint.identity != roster.identity || hint.stamp < roster.stamp;
        if self.stored.standing == Standing::Blank && self.hint.as_ref().is_none_or(is_new) {
            self.hint = Some(roster);
            self.update_contacts(now_ns);
        }
    }

    /// Handles an operator's request. `is_accepted` is whether a leader has accepted it before.
    pub(crate) fn on_request(&mut self, request: (&[Change], bool), view: &View) -> Answer {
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
                leader.on_request(request, facts, &mut self.actions)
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
    pub(crate) fn on_stored(&mut self, stored: Stored, now_ns: i64) {
        (self.is_storing, self.since_ns, self.hint) = (false, now_ns, None);
        if let Some(roster) = stored.roster() {
            self.trailers.retain(&roster.entries);
            self.leader.iter_mut().for_each(|it| it.on_roster(roster));
            let is_obsolete =
                |it: &mut Roster| it.stamp <= roster.stamp || it.identity != roster.identity;
            self.offered.take_if(is_obsolete);
        }
        self.stored = stored.clone();
        self.update_contacts(now_ns);
        (self.actions).push_back(Action::Input(RosterInput::InForce(stored)));
    }

    fn update_contacts(&mut self, now_ns: i64) {
        let roster = self.stored.roster().or(self.hint.as_ref());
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
    pub(crate) fn poll(&mut self, view: &View) {
        self.follow_role(view);
        if !self.is_storing
            && let Some(roster) = self.next_roster(view)
        {
            self.is_storing = true;
            self.actions.push_back(Action::Store(Stored {
                incarnation: self.stored.incarnation,
                standing: Standing::Known(roster),
            }));
        }
        self.gossip.expire(view.now_ns, &mut self.actions);
        self.gossip.greet(view, &self.options, &mut self.actions);
        if let Some(roster) = self.stored.roster() {
            let is_settled = self.leader.as_ref().is_some_and(|it| it.is_settled(roster));
            let facts = (view, &self.trailers, &self.options);
            (self.gossip).spread((roster, is_settled), facts, &mut self.actions);
            if self.removed_by == Some(roster.stamp) && !self.is_storing {
                self.removed_by = None;
                self.actions.push_back(Action::Leave);
            }
        }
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
        let leader = self.leader.as_mut()?;
        let Some(roster) = self.stored.roster() else {
            let term = leader.term;
            return self.first_roster(term, view).ok();
        };
        let facts = Facts {
            roster,
            view,
            trailers: &self.trailers,
            options: &self.options,
        };
        leader.poll(facts, &mut self.actions)
    }

    /// Returns the first roster of a cluster whose members were static, or what it waits for.
    fn first_roster(&self, term: i64, view: &View) -> Result<Roster, Unready> {
        let incarnation_of = |id: i32| {
            let (incarnation, is_impaired) = match self.trailers.sender(id) {
                _ if id == view.own_id() => (self.stored.incarnation, view.is_impaired()),
                _ if !view.is_reachable(id) => return Err(Unready::Absent(id)),
                Some(sender) => (sender.incarnation, sender.is_impaired),
                None => return Err(Unready::Static(id)),
            };
            (!is_impaired)
                .then_some(incarnation)
                .ok_or(Unready::Absent(id))
        };
        let members = &self.options.configured;
        (members.iter()).try_for_each(|member| incarnation_of(member.id).map(drop))?;
        let identity = self.identity.ok_or(Unready::NoIdentity)?;
        let entries = members.iter();
        let entries = entries.map(|it| Ok(Entry::voter(it.clone(), incarnation_of(it.id)?)));
        Ok(Roster {
            identity,
            stamp: Stamp { term, version: 1 },
            entries: entries.collect::<Result<_, _>>()?,
        })
    }
}

/// The reason why a cluster with static members cannot get its first roster yet.
#[derive(Clone, Copy, Debug, thiserror::Error)]
enum Unready {
    #[error("member {0} is not responding, or has not caught up")]
    Absent(i32),
    #[error("member {0} runs Java or an older release, or lacks `membership.mode = \"roster\"`")]
    Static(i32),
    #[error("its members have not agreed on an identity")]
    NoIdentity,
}
