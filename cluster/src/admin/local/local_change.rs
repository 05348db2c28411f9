//! Sends a request to change the members through a member on this machine.

use std::{thread, time::Duration};

use taranis_runtime::{
    clock::Now,
    sbe::{Decode as _, Message as _},
};

use super::{
    CLOSED, Control, Member, MemberChanges, Members, OperatorError, POLL_INTERVAL, PendingChange,
    members::MembersQueryClient,
};
use crate::{consensus::codecs::roster::ChangeAnswer, module::MemberRole};

/// The maximum length of a request, with which it fits a message between members.
const LENGTH_MAX: usize = 8_000;
const STATIC: &str = "this member lacks `membership.mode = \"roster\"`, or it runs Java. \
    Every member needs Taranis and that setting";

impl MemberChanges {
    /// Sends the request through any `member` of a cluster, and waits up to `timeout` until the
    /// changes have taken effect. Meanwhile it calls `on_wait` with what they wait for. Returns a
    /// description of the new roster.
    ///
    /// # Errors
    /// [`OperatorError::Refused`] if nothing was changed, and [`OperatorError::ChangeUnfinished`]
    /// after the timeout or if the member stops.
    pub fn apply(
        &self,
        member: &Member,
        control: &Control,
        timeout: Duration,
        mut on_wait: impl FnMut(&str),
    ) -> Result<String, OperatorError> {
        let (view, began_ns) = (&member.view, Now::read().mono_ns);
        let members = Members::ask(&view.aeron_dir, control, timeout)?;
        // The module has requested its counters before its answer, and the driver handles requests
        // in order. So they exist once it has added these streams.
        let mut streams = MembersQueryClient::connect(&view.aeron_dir, control)?;
        let own_id = members.member_id;
        let Some(role) = view.role_counter(own_id) else {
            let why = STATIC.to_owned();
            return Err(OperatorError::Refused { why });
        };
        let mut pending = PendingChange::new(self, members.ids(), LENGTH_MAX)?;
        let correlation_id = streams.next_correlation_id();
        loop {
            let now_ns = Now::read().mono_ns;
            if pending.is_due(now_ns) && streams.send(&pending.request(correlation_id).to_vec()) {
                pending.on_sent(now_ns);
            }
            // A module sets its role before it ends, so the role is read after this.
            let has_ended = view.state() == CLOSED || !view.is_there();
            let mut answers = Vec::new();
            streams.poll(|message| {
                let answer = ChangeAnswer::decode(message).ok();
                let own = answer.filter(|it| it.correlation_id == correlation_id);
                answers.extend(own.map(|it| (it.verdict, it.text.to_vec())));
            });
            for (verdict, text) in answers {
                if let Some(done) = pending.on_answer(verdict, &text)? {
                    return Ok(done);
                }
            }
            let is_removed = MemberRole::from_code(role.get()) == Some(MemberRole::Removed);
            if is_removed && self.ends_with_removal_of(own_id) {
                return Ok(format!("member {own_id} has been removed"));
            }
            if is_removed || has_ended {
                let how = if is_removed {
                    "been removed"
                } else {
                    "stopped"
                };
                let why = format!("member {own_id}, which passed it on, has {how}");
                return Err(pending.given_up(why));
            }
            let waited_ns = now_ns - began_ns;
            if u128::try_from(waited_ns).unwrap_or(0) > timeout.as_nanos() {
                return Err(pending.timed_out(waited_ns / 1_000_000));
            }
            on_wait(pending.awaited());
            thread::park_timeout(POLL_INTERVAL);
        }
    }
}
