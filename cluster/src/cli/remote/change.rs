//! Sends a request to change the members, through whichever member can pass it on.

use std::time::Duration;

use taranis_runtime::{clock::Now, sbe::Message as _};

use super::{OTHERS_NS, Remote, Wait, link::QUERY_INTERVAL_NS, status::is_elected};
use crate::{
    admin::{
        MS,
        local::{LEADER, MemberChanges, PendingChange},
        messages::ChangeCommand,
        output::Progress,
    },
    consensus::codecs::roster::ChangeVerdict,
    node::NodeError,
};

/// The maximum length of a request, with which it fits one frame.
const LENGTH_MAX: usize = 1_300;
/// How long a member may go without passing on an acceptance, before the next one is tried.
const TURN_NS: i64 = 1_000 * MS;

impl Remote {
    /// Changes the members, waits up to `timeout` until that has taken effect, and returns a
    /// description of the new roster. It goes on through another member if one stops. After a removal,
    /// it also waits while a member fetches output, so that the next removal loses none.
    ///
    /// # Errors
    /// [`NodeError::Operator`] if the request is refused or does not finish in time.
    pub fn change_members(
        &mut self,
        changes: &MemberChanges,
        timeout: Duration,
    ) -> Result<String, NodeError> {
        let (wait, mut progress) = (Wait::of(timeout), Progress::start());
        self.await_cluster(wait)?;
        self.await_leader(wait)?;
        let mut pending = PendingChange::new(changes, self.links.member_ids(), LENGTH_MAX)?;
        self.command_id += 1;
        let (command_id, mut via, mut turn) = (self.command_id, None, Wait::of_ns(-1));
        loop {
            if via.is_none() || turn.is_over() {
                (via, turn) = (self.next_relay(via, changes), Wait::of_ns(TURN_NS));
            }
            if let Some(link) = via.map(|index| self.links.get_mut(index)) {
                if let Some((verdict, text)) = link.take_change_outcome(command_id) {
                    if let Some(done) = pending.on_answer(verdict, &text)? {
                        if changes.removes_any() {
                            self.await_output(&pending, wait, progress)?;
                        }
                        return Ok(done);
                    }
                    if verdict == ChangeVerdict::Accepted {
                        turn = Wait::of_ns(TURN_NS);
                    }
                }
                let now_ns = Now::read().mono_ns;
                let report = link.report().filter(|_| pending.is_due(now_ns));
                let request = pending.request(command_id);
                let command = report.map(|report| ChangeCommand {
                    token: link.token,
                    challenge: report.challenge,
                    command_id,
                    is_accepted: request.is_accepted,
                    first_version: request.first_version,
                    changes: request.changes,
                });
                if command.is_some_and(|it| link.send(&it.to_vec())) {
                    pending.on_sent(now_ns);
                }
            }
            if wait.is_over() {
                return Err(pending.timed_out(wait.waited_ms()).into());
            }
            progress.update(|| pending.awaited().to_owned());
            self.poll()?;
        }
    }

    /// Returns whether the leader has reported a roster without this member.
    #[cfg(feature = "cli")]
    pub(crate) fn is_unlisted(&self, id: i32) -> bool {
        self.links.is_unlisted(id)
    }

    fn await_output(
        &mut self,
        pending: &PendingChange,
        wait: Wait,
        mut progress: Progress,
    ) -> Result<(), NodeError> {
        // The report of a new member may be outdated, or not have come yet.
        let fresh = Wait::of_ns((2 * QUERY_INTERVAL_NS).min(wait.left_ns()));
        loop {
            if let Some(id) = self.links.status().fetching_output() {
                let why = format!("the members have changed, but member {id} still fetches output");
                if wait.is_over() {
                    return Err(pending.given_up(why).into());
                }
                progress.update(|| why);
            } else if fresh.is_over() {
                return Ok(());
            }
            self.poll()?;
        }
    }

    /// Waits briefly for the leader's report, because the first one may come from a node that is
    /// cut off or outside the roster. It uses at most half of the time that is left.
    fn await_leader(&mut self, wait: Wait) -> Result<(), NodeError> {
        let others = Wait::of_ns(OTHERS_NS.min(wait.left_ns() / 2));
        loop {
            let status = self.links.status();
            let has_leader = status.leader().is_some_and(|id| status.has_report_of(id));
            if has_leader || status.is_complete() || others.is_over() {
                return Ok(());
            }
            self.poll()?;
        }
    }

    /// Returns the link to use after `last`. The first is that of the leader, or else of a
    /// follower, unless it is to be removed.
    fn next_relay(&self, last: Option<usize>, changes: &MemberChanges) -> Option<usize> {
        let rank = |id| {
            let index = self.links.index_of(id)?;
            let link = self.links.all().get(index).filter(|link| !link.is_late)?;
            let report = link.report()?;
            Some((
                !is_elected(&report),
                changes.removes(id),
                report.role != LEADER,
                index,
            ))
        };
        let mut ranked: Vec<_> = self.links.member_ids().filter_map(rank).collect();
        ranked.sort_unstable();
        let mut indices = ranked.iter().map(|(.., index)| *index);
        let next = indices.clone().skip_while(|it| Some(*it) != last).nth(1);
        next.or_else(|| indices.next())
    }
}
