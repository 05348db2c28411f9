//! The admin agent's view of its own member, from which it builds reports.

use taranis_runtime::{clock::Now, cycle::Cycle, sbe::Message as _};
use taranis_transport::{client::Aeron, counters::type_id};

use super::{
    membership::{self, Demand, Membership},
    newest_snapshot::NewestSnapshot,
};
use crate::{
    admin::{
        MS,
        local::{Control, Member, Members, Streams, View},
        messages::{Peer, Report},
    },
    consensus::known_nodes::revocations,
    consensus::{
        codecs::service::{ClusterMembersExtendedResponse, MemberEntry},
        output::{AWAITED_BYTES, MISSING_BYTES},
    },
    module::{
        MemberRole, ModuleContext,
        monitoring::{
            counters::{
                COMPARED_POSITION, FOLLOWER_LAG, HIGHEST_VERSION, LOWEST_VERSION, SERVICE_LAG,
                SERVICE_VERSION,
            },
            problem::Area,
            statistics::ROSTER_VERSION,
        },
    },
    storage::space::DiskSpace,
    timings::Timings,
};

/// How long a report waits for the consensus module and the disk, before it is sent without them.
const REPORT_WAIT_NS: i64 = 500 * MS;
/// A member counts as in contact for this many heartbeat intervals after its last message.
const CONTACT_INTERVALS: i64 = 5;

pub(super) struct Local {
    aeron: Aeron,
    context: ModuleContext,
    /// A line for each setting that affects safety.
    safety: String,
    /// The consensus module's counters, once it has added them.
    member: Option<Member>,
    pub(super) membership: Membership,
    snapshot: NewestSnapshot,
    space: DiskSpace,
    pub(super) timings: Timings,
}

impl Local {
    pub(super) fn new(
        aeron: Aeron,
        context: &ModuleContext,
        safety: String,
        space: DiskSpace,
    ) -> Self {
        Self {
            aeron,
            context: context.clone(),
            timings: Timings::default(),
            safety,
            member: None,
            membership: Membership::new(Control::of(context)),
            snapshot: NewestSnapshot::new(&context.dir),
            space,
        }
    }

    pub(super) const fn cluster_id(&self) -> i32 {
        self.context.cluster_id
    }

    pub(super) fn next_correlation_id(&self) -> i64 {
        self.aeron.next_correlation_id()
    }

    pub(super) const fn member(&self) -> Option<&Member> {
        self.member.as_ref()
    }

    fn view(&self) -> Option<&View> {
        self.member().map(|it| &it.view)
    }

    /// Returns the membership, if the consensus module was asked for it at or after `since_ns`.
    pub(super) fn members_since(&self, since_ns: i64) -> Option<Members> {
        let answer = self.membership.answer_since(since_ns);
        answer.as_ref().map(Members::of)
    }

    pub(super) fn poll(&mut self, cycle: &mut Cycle<'_>, demand: Option<Demand>) {
        self.snapshot.poll(cycle);
        if demand.is_some() {
            if self.member.is_none() {
                self.member = Member::among(self.aeron.counters(), self.context.cluster_id);
            }
            let count = self.view().map_or(0, View::snapshots);
            self.snapshot.refresh(cycle, count);
            self.space.refresh(cycle);
        }
        self.membership.poll(&self.aeron, demand, cycle.now.mono_ns);
    }

    /// Returns what a report that was requested at `requested_ns` needs from the consensus module.
    pub(super) const fn demand_of_report(requested_ns: i64) -> Demand {
        Demand {
            since_ns: requested_ns - membership::INTERVAL_NS,
            is_for_command: false,
        }
    }

    /// Returns the encoded report that was requested at `requested_ns`, or `None` if it is not
    /// ready.
    pub(super) fn report(
        &self,
        token: i64,
        challenge: i64,
        requested_ns: i64,
        now: Now,
    ) -> Option<Vec<u8>> {
        let since_ns = Self::demand_of_report(requested_ns).since_ns;
        let answer = self.membership.answer_since(since_ns);
        let is_complete = answer.is_some() && !self.snapshot.is_reading();
        if !is_complete && now.mono_ns - requested_ns < REPORT_WAIT_NS {
            return None;
        }
        let context = &self.context;
        let mut peers = match &answer {
            Some(answer) => self.heard_peers(answer),
            None => self.configured_peers(),
        };
        peers.sort_by_key(|peer| peer.member_id);
        let (view, streams, snapshot) = (self.view(), Streams::of(context), self.snapshot.found());
        let value = |type_id| view.map_or(0, |it| it.value(type_id));
        let age_ms = |timestamp| {
            let taken_ms = context.time_unit.to_millis(timestamp);
            now.epoch_ms().saturating_sub(taken_ms).max(0)
        };
        let integrity = view.and_then(|it| it.archive()?.integrity(now.epoch_ms()));

        let report = Report {
            token,
            challenge,
            cluster_id: context.cluster_id,
            member_id: context.member_id,
            role: value(type_id::CLUSTER_NODE_ROLE),
            state: view.map_or(0, View::state),
            election: value(type_id::ELECTION_STATE),
            leadership_term_id: value(type_id::LEADERSHIP_TERM_ID),
            commit_position: value(type_id::COMMIT_POSITION),
            lag: value(FOLLOWER_LAG),
            service_lag: value(SERVICE_LAG),
            commit_problem: value(Area::Commits.type_id()),
            purge_problem: value(Area::Purges.type_id()),
            timer_problem: value(Area::Timers.type_id()),
            member_problem: value(Area::Members.type_id()),
            history_problem: value(Area::History.type_id()),
            service_version: value(SERVICE_VERSION),
            lowest_version: value(LOWEST_VERSION),
            highest_version: value(HIGHEST_VERSION),
            roster_version: answer.map_or(0, |_| value(ROSTER_VERSION)),
            recorded_position: view.and_then(|it| it.recorded_position(streams)),
            snapshot_bytes: view.and_then(|it| it.snapshot_bytes(streams)),
            compared_position: Some(value(COMPARED_POSITION)),
            missing_output_bytes: view.map_or(0, |it| it.total(MISSING_BYTES)),
            awaited_output_bytes: view.map_or(0, |it| it.total(AWAITED_BYTES)),
            snapshot_position: snapshot.map(|(position, _)| position),
            snapshot_age_ms: snapshot.map(|(_, timestamp)| age_ms(timestamp)),
            damaged_bytes: integrity.map(|it| it.damaged),
            found_bytes: integrity.map(|it| it.found),
            repaired_bytes: integrity.map(|it| it.repaired),
            scrub_requests: integrity.map(|it| it.requests),
            scrub_requests_done: integrity.map(|it| it.requests_done),
            scrub_age_ms: integrity.and_then(|it| it.scrub_age_ms),
            unverified_bytes: integrity.map_or(0, |it| it.unverified),
            reserved: None,
            limit_problem: value(Area::Limits.type_id()),
            refuses_recordings: view
                .and_then(View::archive)
                .is_some_and(|it| it.refuses_recordings()),
            has_all_counters: view.is_some_and(View::has_all_counters),
            revocations: revocations(self.aeron.counters()),
            free_bytes: self.space.shortage(),
            members: peers.as_slice().into(),
            version: env!("CARGO_PKG_VERSION"),
            settings: &self.safety,
            known: self.membership.trailer_since(since_ns).unwrap_or_default(),
            not_checked: &view.map(View::not_checked).unwrap_or_default(),
        };
        Some(report.to_vec())
    }

    /// Returns the members according to the consensus module.
    fn heard_peers<'a>(&self, answer: &ClusterMembersExtendedResponse<'a>) -> Vec<Peer<'a>> {
        let contact_ns = self
            .context
            .leader_heartbeat_interval
            .0
            .saturating_mul(CONTACT_INTERVALS)
            .min(self.context.leader_heartbeat_timeout.0);
        let voters = answer.active_members.into_iter().map(|it| (it, true));
        let learners = answer.passive_members.into_iter().map(|it| (it, false));
        let peer = |(entry, votes): (MemberEntry<'a>, bool)| {
            let at_ns = Some(entry.time_of_last_append_ns).filter(|ns| *ns != -1);
            let silent_ns = at_ns.map(|ns| answer.current_time_ns.saturating_sub(ns));
            Peer {
                leadership_term_id: at_ns.map(|_| entry.leadership_term_id),
                log_position: at_ns.map(|_| entry.log_position),
                silent_ms: silent_ns.map(|ns| ns / MS),
                member_id: entry.member_id,
                is_in_contact: silent_ns.is_some_and(|ns| ns < contact_ns),
                leads: answer.leader_member_id == entry.member_id,
                roster_role: self.role_of(entry.member_id, votes) as i32,
                ingress_endpoint: entry.ingress_endpoint,
            }
        };
        voters.chain(learners).map(peer).collect()
    }

    /// Returns the members in the settings.
    fn configured_peers(&self) -> Vec<Peer<'_>> {
        let members = self.context.members.iter().flat_map(|it| it.iter());
        let peers = members.map(|member| Peer {
            leadership_term_id: None,
            log_position: None,
            silent_ms: None,
            member_id: member.id,
            is_in_contact: false,
            leads: false,
            roster_role: MemberRole::Voter as i32,
            ingress_endpoint: &member.ingress,
        });
        peers.collect()
    }

    /// Returns a member's role. `votes` is the consensus module's answer, which may be newer than
    /// its counters.
    fn role_of(&self, id: i32, votes: bool) -> MemberRole {
        let counter = self.view().and_then(|view| view.role_counter(id));
        match counter.and_then(|it| MemberRole::from_code(it.get())) {
            Some(MemberRole::Outside | MemberRole::Removed) if id == self.context.member_id => {
                MemberRole::Outside
            }
            _ if votes => MemberRole::Voter,
            Some(MemberRole::Learner) => MemberRole::Learner,
            _ => MemberRole::Joining,
        }
    }
}
