//! Runs a node's [`Membership`]: stores its roster, exchanges it with other nodes, and keeps the
//! streams in line with it (09 §19.4 K). With static members, this component is never polled.

use taranis_runtime::log_limiter::LogLimiter;

use crate::{
    NOTICE,
    consensus::{
        codecs::roster::{Hello, RosterMessage},
        identity::Identity,
        members::{Member, Members},
        protocol::{ExecutorInput, RosterInput, To},
        roster::{Action, Roster, Standing, View},
    },
    module::{
        component::{Component, Create, Due, needs},
        control::{Activity, Control},
        election_state::Election,
        error::ModuleError,
        events::{Event, RosterEvent},
        member_list::MemberList,
        peers::{Peers, states::MemberStates},
    },
};

/// How long a member that has been moved may take to receive the roster that says so.
const MOVE_TIMEOUT_NS: i64 = 5_000_000_000;

needs! {
    struct RosterKeeperNeeds;
    mut: membership, members, leader_log, peers, stored_roster, control, faults, outbox;
    ref: context, own, now, election, member_states;
}

/// The component that carries out the membership's actions.
#[derive(Debug)]
pub(crate) struct RosterKeeper {
    view: View,
    /// The text forms of the roster in force, and of its awaited voters.
    text: String,
    awaited: String,
    notices: LogLimiter,
    /// This member's entry in the roster if its settings have another, and when to say so.
    other_entry: Option<(Member, i64)>,
}

/// Returns the identity of the cluster that this node belongs to, or is bound to join.
fn identity_of(peers: &Peers, members: &MemberList) -> Option<Identity> {
    peers
        .identity()
        .confirmed()
        .or_else(|| members.joins_only())
}

/// Updates `view` from the election, and from what the other members have said about themselves.
pub(crate) fn observe(
    view: &mut View,
    election: &Election,
    control: &Control,
    others: &MemberStates,
    now_ns: i64,
) {
    view.obstacles.clear();
    view.obstacles.extend(others.obstacles());
    let stops = [Activity::Transfer, Activity::Leaving, Activity::Termination];
    view.is_leaving = stops.into_iter().any(|activity| control.has(activity));
    let (common, state) = (election.common(), election.state());
    view.update(
        common,
        state,
        election.settings(),
        election.append(),
        now_ns,
    );
}

impl Create for RosterKeeper {
    fn new(needs: &mut RosterKeeperNeeds<'_>) -> Self {
        let mut keeper = Self {
            view: View::default(),
            text: String::new(),
            awaited: String::new(),
            notices: LogLimiter::default(),
            other_entry: None,
        };
        keeper.perform_all(needs);
        keeper
    }
}

impl Component for RosterKeeper {
    type Needs<'a> = RosterKeeperNeeds<'a>;

    #[inline]
    fn due(&self, needs: &RosterKeeperNeeds<'_>) -> Due {
        let Some(membership) = needs.membership.as_deref() else {
            return Due::Idle;
        };
        let leads = needs.election.state().leading().map(|it| it.term);
        if membership.is_busy(leads, needs.now.mono_ns) {
            Due::Busy
        } else {
            Due::Periodic
        }
    }

    fn poll(&mut self, needs: &mut RosterKeeperNeeds<'_>) -> Result<usize, ModuleError> {
        self.follow_identity(needs)?;
        let (Some(membership), Some(file)) = (&mut *needs.membership, &mut *needs.stored_roster)
        else {
            return Ok(0);
        };
        let now_ns = needs.now.mono_ns;
        membership.set_identity(identity_of(needs.peers, needs.members));
        match file.next_done() {
            // The election learns of the new roster before the next poll.
            Some(mut stored) => {
                // The identity may have been replaced during the write.
                if let (Standing::Known(roster), Some(identity)) =
                    (&mut stored.standing, needs.peers.identity().successor())
                {
                    roster.identity = identity;
                }
                membership.on_stored(stored, now_ns);
            }
            None => {
                observe(
                    &mut self.view,
                    needs.election,
                    needs.control,
                    needs.member_states,
                    now_ns,
                );
                membership.poll(&self.view);
                // Until a majority has stored the end of the wait, another leader could resume it.
                if self.awaited.is_empty() && !membership.is_unsettled() {
                    needs.control.set(Activity::AwaitingVoters, false);
                }
            }
        }
        if let Some((listed, _)) = self.other_entry.take_if(|it| now_ns >= it.1) {
            let (id, own, listed) = (needs.own.id, needs.own.show(), listed.show());
            tracing::warn!(
                "member {id}: cluster.members has it as `{own}`, but the others look for it at `{listed}`. \
                 Correct its settings, or run `taranis cluster move {own}`"
            );
        }
        Ok(self.perform_all(needs))
    }

    /// The membership sees the election in its next poll.
    fn on_election(&mut self, _: i64, _: &mut RosterKeeperNeeds<'_>) {}

    fn on_event(
        &mut self,
        event: &Event<'_>,
        needs: &mut RosterKeeperNeeds<'_>,
    ) -> Result<(), ModuleError> {
        if matches!(event, Event::Roster(_)) {
            self.follow_identity(needs)?;
        }
        let (Some(membership), Event::Roster(event)) = (&mut *needs.membership, event) else {
            return Ok(());
        };
        let now_ns = needs.now.mono_ns;
        membership.set_identity(identity_of(needs.peers, needs.members));
        match event {
            RosterEvent::Hello(member, sender, identity, committed) => {
                identity.inspect(|it| membership.on_cluster(*it, now_ns));
                observe(
                    &mut self.view,
                    needs.election,
                    needs.control,
                    needs.member_states,
                    now_ns,
                );
                membership.on_hello(member, *sender, *committed, &self.view);
            }
            RosterEvent::Roster { roster, is_settled } => {
                membership.on_roster(roster.clone(), *is_settled, now_ns);
            }
        }
        self.perform_all(needs);
        Ok(())
    }
}

impl RosterKeeper {
    /// Gives the roster the identity that has replaced its own after an accepted loss.
    fn follow_identity(&mut self, needs: &mut RosterKeeperNeeds<'_>) -> Result<(), ModuleError> {
        if let Some(identity) = needs.peers.identity().successor()
            && let Some(membership) = needs.membership.as_mut()
            && membership.rename(identity)
            && let Some(roster) = membership.stored().roster().cloned()
        {
            self.on_roster(roster, needs)?;
        }
        Ok(())
    }

    /// Carries out the pending actions, and returns the work count.
    fn perform_all(&mut self, needs: &mut RosterKeeperNeeds<'_>) -> usize {
        let mut work = 0;
        while let Some(action) = needs.membership.as_mut().and_then(|it| it.next_action()) {
            // `Peers` counts the messages that leave.
            let is_message = matches!(action, Action::SendHello { .. } | Action::SendRoster { .. });
            work += usize::from(!is_message);
            let performed = self.perform(action, needs);
            needs.faults.check(performed);
        }
        work
    }

    fn perform(
        &mut self,
        action: Action,
        needs: &mut RosterKeeperNeeds<'_>,
    ) -> Result<(), ModuleError> {
        let own = needs.own;
        match action {
            Action::Store(stored) => {
                if let Some(file) = &mut *needs.stored_roster {
                    file.store(stored);
                }
            }
            Action::Input(input) => {
                let roster = match &input {
                    RosterInput::InForce(stored) => stored.roster().cloned(),
                    RosterInput::NextVoters(_)
                    | RosterInput::Wiped(_)
                    | RosterInput::LeastRank(_) => None,
                };
                needs.outbox.submit(ExecutorInput::Roster(Box::new(input)));
                if let Some(roster) = roster {
                    self.on_roster(roster, needs)?;
                }
            }
            Action::Connect => {
                let contacts = needs.membership.iter().flat_map(|it| it.contacts());
                needs.peers.set_contacts(needs.context, own, contacts)?;
            }
            Action::UpdateLogDestinations => update_log_destinations(needs)?,
            Action::SendHello { to, committed } => {
                let hello = Hello {
                    committed_term: committed.map(|it| it.term),
                    committed_position: committed.map(|it| it.position),
                    member: &own.show(),
                };
                needs.peers.send_message(To::Member(to), &hello)?;
            }
            // Encoding allocates, and a leader offers its roster to a silent member for ever.
            Action::SendRoster { to, .. } if !needs.peers.is_connected(to) => {}
            Action::SendRoster { to, is_settled } => {
                let message = RosterMessage {
                    is_settled,
                    roster: &self.text,
                    awaited: &self.awaited,
                };
                needs.peers.send_message(To::Member(to), &message)?;
            }
            Action::HandOver { to } => needs.outbox.publish(Event::Demoted { successor: to }),
            Action::Notice(text) => {
                if self.notices.admit(&text, needs.now.mono_ns).is_some() {
                    tracing::info!(target: NOTICE, "member {}: {text}", own.id);
                }
            }
            Action::Warning(text) => {
                if let Some(again) = self.notices.admit(&text, needs.now.mono_ns) {
                    let text: String = text.chars().filter(|it| !it.is_control()).collect();
                    tracing::warn!("member {}: {text}{again}", own.id);
                }
            }
            Action::Leave => needs.control.set(Activity::Removed, true),
        }
        Ok(())
    }

    /// Informs the rest of the node of a new roster.
    fn on_roster(
        &mut self,
        roster: Roster,
        needs: &mut RosterKeeperNeeds<'_>,
    ) -> Result<(), ModuleError> {
        (self.text, self.awaited) = (roster.to_string(), roster.awaited.to_string());
        if !roster.awaited.is_empty() {
            needs.control.set(Activity::AwaitingVoters, true);
        }
        needs.peers.on_roster(roster.identity);
        let listed = roster.entry(needs.own.id).map(|it| &it.member);
        let due_ns = needs.now.mono_ns + MOVE_TIMEOUT_NS;
        self.other_entry = (listed.filter(|it| *it != needs.own)).map(|it| (it.clone(), due_ns));
        if !needs.members.has_roles_of(&roster) {
            let (id, summary) = (needs.own.id, roster.summary());
            tracing::info!(target: NOTICE, "member {id} has the roster with {summary}");
        }
        let contacts = needs.membership.iter().flat_map(|it| it.contacts());
        let others = contacts.filter(|it| it.is_member).map(|it| &it.member);
        let mut all: Vec<_> = others.chain([needs.own]).cloned().collect();
        all.sort_by_key(|member| member.id);
        needs.members.update(roster, Members::new(all));
        needs.outbox.publish(Event::MembersChanged);
        update_log_destinations(needs)
    }
}

/// Sets the destinations of this node's log publication, if it has one.
fn update_log_destinations(needs: &mut RosterKeeperNeeds<'_>) -> Result<(), ModuleError> {
    if needs.leader_log.is_open() {
        let mut channels = needs.members.log_destinations(&needs.context.log_channel)?;
        channels.retain(|(id, _)| needs.membership.iter().all(|it| it.receives_log(*id)));
        needs.leader_log.set_followers(channels);
    }
    Ok(())
}
