//! The admin command that transfers the leadership to another member.

use std::time::Duration;

use taranis_runtime::clock::Now;

use super::{
    ACTIVE, Member, NEUTRAL,
    error::OperatorError,
    members::{Asker, Control},
    wait,
};
use crate::module::transfer_toggle;

const ORDER: &str = "TRANSFER";

impl Member {
    /// Has this leader hand over to a member, or to any that has the whole log; gives who leads then. `control` is where the node is asked who its members are.
    ///
    /// # Errors
    /// [`OperatorError::NotTransferred`] names the member that does not lead, and why; the others are as those of [`Self::order`].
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
        // Once: a client that connects takes processor time from the members, and they are in a hurry.
        let mut asker = Asker::connect(&self.view.aeron_dir, control)?;
        let members = asker.ask(timeout)?;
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
                // Between the two looks it may have stepped aside, and another order come.
                let why = asker.ask(timeout)?.standing(to);
                return Err(OperatorError::NotTransferred { to, why });
            }
            wait(ORDER, began_ns, timeout)?;
        }
        loop {
            let leader = asker.ask(timeout)?.leader;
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
