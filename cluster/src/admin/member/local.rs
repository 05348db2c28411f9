//! The admin agent's view of its own member, from which it builds reports.

use taranis_runtime::{clock::Now, cycle::Cycle, sbe::Message as _};
use taranis_transport::client::Aeron;

use super::{
    membership::{self, Demand, Membership},
    newest_snapshot::NewestSnapshot,
};
use crate::{
    admin::{
        MS,
        messages::{Peer, Report},
    },
    module::ModuleContext,
    operator::{Control, Member, Members, Streams},
};

/// How long a report waits for the consensus module and the disk, before it is sent without them.
const REPORT_WAIT_NS: i64 = 500 * MS;
/// A member counts as in contact for this many heartbeat intervals after its last message.
const CONTACT_INTERVALS: i64 = 5;

pub(super) struct Local {
    aeron: Aeron,
    context: ModuleContext,
    /// The consensus module's counters, once it has added them.
    member: Option<Member>,
    membership: Membership,
    snapshot: NewestSnapshot,
}

impl Local {
    pub(super) fn new(aeron: Aeron, context: &ModuleContext) -> Self {
        Self {
            aeron,
            context: context.clone(),
            member: None,
            membership: Membership::new(Control::of(context)),
            snapshot: NewestSnapshot::new(&context.dir),
        }
    }

    pub(super) const fn cluster_id(&self) -> i32 {
        self.context.cluster_id
    }

    pub(super) const fn member(&self) -> Option<&Member> {
        self.member.as_ref()
    }

    /// Returns the membership, if the consensus module was asked for it at or after `since_ns`.
    pub(super) fn members_since(&self, since_ns: i64) -> Option<Members> {
        let answer = self.membership.answer_since(since_ns);
        answer.as_ref().map(Members::of)
    }

    #[inline]
    pub(super) fn has_work(&mut self) -> bool {
        self.membership.has_work()
    }

    /// Closes the streams to the consensus module.
    pub(super) fn release(&mut self) {
        self.membership.release();
    }

    pub(super) fn poll(&mut self, cycle: &mut Cycle<'_>, demand: Option<Demand>) {
        self.snapshot.poll(cycle);
        if demand.is_some() {
            if self.member.is_none() {
                self.member = Member::among(self.aeron.counters(), self.context.cluster_id);
            }
            let count = self.member.as_ref().map_or(0, Member::snapshots);
            self.snapshot.refresh(cycle, count);
        }
        (self.membership).poll(&self.aeron, demand, cycle.now.mono_ns);
    }

    /// Returns what a report that was requested at `asked_ns` needs from the consensus module.
    pub(super) const fn demand_of_report(asked_ns: i64) -> Demand {
        Demand {
            since_ns: asked_ns - membership::INTERVAL_NS,
            is_for_command: false,
        }
    }

    /// Returns the encoded report that was requested at `asked_ns`, or `None` if it is not ready.
    pub(super) fn report(
        &self,
        (token, challenge): (i64, i64),
        asked_ns: i64,
        now: Now,
    ) -> Option<Vec<u8>> {
        let since_ns = Self::demand_of_report(asked_ns).since_ns;
        let answer = self.membership.answer_since(since_ns);
        let is_complete = answer.is_some() && !self.snapshot.is_reading();
        if !is_complete && now.mono_ns - asked_ns < REPORT_WAIT_NS {
            return None;
        }
        let context = &self.context;
        let contact_ns = (context.leader_heartbeat_interval.0)
            .saturating_mul(CONTACT_INTERVALS)
            .min(context.leader_heartbeat_timeout.0);
        let members = context.members.iter().flat_map(|members| members.iter());
        let peers: Vec<_> = members
            .map(|member| {
                let heard = answer.as_ref().and_then(|answer| {
                    let mut entries = answer.active_members.into_iter();
                    let entry = entries.find(|entry| entry.member_id == member.id)?;
                    let at_ns = Some(entry.time_of_last_append_ns).filter(|ns| *ns != -1)?;
                    Some((entry, answer.current_time_ns.saturating_sub(at_ns)))
                });
                Peer {
                    leadership_term_id: heard.map(|(entry, _)| entry.leadership_term_id),
                    log_position: heard.map(|(entry, _)| entry.log_position),
                    silent_ms: heard.map(|(_, silent_ns)| silent_ns / MS),
                    member_id: member.id,
                    is_in_contact: heard.is_some_and(|(_, silent_ns)| silent_ns < contact_ns),
                    leads: (answer.as_ref()).is_some_and(|it| it.leader_member_id == member.id),
                    ingress_endpoint: &member.ingress,
                }
            })
            .collect();
        let vitals = self.member().map(|it| it.vitals(Streams::of(context)));
        let (vitals, snapshot) = (vitals.unwrap_or_default(), self.snapshot.found());
        let age_ms = |timestamp| {
            let taken_ms = context.time_unit.to_millis(timestamp);
            now.epoch_ms().saturating_sub(taken_ms).max(0)
        };
        let report = Report {
            token,
            challenge,
            cluster_id: context.cluster_id,
            member_id: context.member_id,
            role: vitals.role,
            state: vitals.state,
            election: vitals.election,
            leadership_term_id: vitals.term,
            commit_position: vitals.commit_position,
            recorded_position: vitals.recorded_position,
            lag: vitals.lag,
            snapshot_bytes: vitals.snapshot_bytes,
            snapshot_position: snapshot.map(|(position, _)| position),
            snapshot_age_ms: snapshot.map(|(_, timestamp)| age_ms(timestamp)),
            members: peers.as_slice().into(),
            version: env!("CARGO_PKG_VERSION"),
        };
        Some(report.to_vec())
    }
}
