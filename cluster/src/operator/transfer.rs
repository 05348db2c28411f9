//! The admin command that transfers the leadership to another member.

use std::time::Duration;

use taranis_runtime::clock::Now;

use super::{
    ACTIVE, Member, NEUTRAL,
    error::OperatorError,
    members::{Control, MembersQueryClient},
    wait,
};
use crate::module::transfer_toggle;

const ORDER: &str = "TRANSFER";

impl Member {
    /// Transfers the leadership from this member to the member `to`, or to any member that has the
    /// whole log if `to` is `None`. Returns the new leader's id. Membership queries use `control`.
    ///
    /// # Errors
    /// [`OperatorError::NotTransferred`] if the requested member did not become the leader. It also
    /// fails if this member is not an `ACTIVE` leader, if another command is in progress, or if a
    /// membership query or the transfer takes longer than `timeout`.
    pub fn transfer(
        &self,
        to: Option<i32>,
        control: &Control,
        timeout: Duration,
    ) -> Result<i32, OperatorError> {
        if !self.leads() {
            let aeron_dir = self.view.aeron_dir.clone();
            return Err(OperatorError::NotLeader { aeron_dir });
        }
        self.check_state(ORDER, ACTIVE)?;
        // Connect only once: connecting takes CPU time from the members during the transfer.
        let mut query_client = MembersQueryClient::connect(&self.view.aeron_dir, control)?;
        let members = query_client.ask(timeout)?;
        if let Some(why) = members.objection(to) {
            return Err(OperatorError::NotTransferred { to, why });
        }
        if !self.view.set_toggle(NEUTRAL, transfer_toggle(to)) {
            let toggle = self.view.toggle();
            return Err(OperatorError::Busy {
                order: ORDER,
                toggle,
            });
        }
        let began_ns = Now::read().mono_ns;
        while self.leads() {
            if self.view.toggle() == NEUTRAL {
                // The member has reset its control toggle and still appears to lead, so report the
                // transfer as failed. This can rarely be wrong: the member may have stepped down
                // between the reads of its role and of the toggle, with another command arriving
                // since.
                let why = query_client.ask(timeout)?.describe_progress(to);
                return Err(OperatorError::NotTransferred { to, why });
            }
            wait(ORDER, began_ns, timeout)?;
        }
        loop {
            let leader = query_client.ask(timeout)?.leader;
            match (leader, to) {
                (Some(leader), _) if leader == members.member_id => {
                    let why = format!("member {leader} was elected again");
                    return Err(OperatorError::NotTransferred { to, why });
                }
                (Some(leader), Some(wanted)) if leader != wanted => {
                    let why = format!("member {leader} was elected");
                    return Err(OperatorError::NotTransferred { to, why });
                }
                (Some(leader), _) => return Ok(leader),
                (None, _) => wait(ORDER, began_ns, timeout)?,
            }
        }
    }
}
