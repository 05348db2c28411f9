//! The admin command that transfers the leadership to another member.

use std::time::Duration;

use taranis_runtime::clock::Now;

use super::{
    ACTIVE, Member,
    error::OperatorError,
    members::{Control, MembersQueryClient},
    pending::{PendingTransfer, TRANSFER},
    wait,
};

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
        self.check_leads()?;
        self.check_state(TRANSFER, ACTIVE)?;
        // Connect only once: connecting takes CPU time from the members during the transfer.
        let mut query_client = MembersQueryClient::connect(&self.view.aeron_dir, control)?;
        let mut pending = PendingTransfer::begin(self, to, &query_client.ask(timeout)?)?;
        let began_ns = Now::read().mono_ns;
        loop {
            let members = |_| query_client.ask(timeout).map(Some);
            if let Some(leader) = pending.poll(self, Now::read().mono_ns, members)? {
                return Ok(leader);
            }
            wait(TRANSFER, began_ns, timeout)?;
        }
    }
}
