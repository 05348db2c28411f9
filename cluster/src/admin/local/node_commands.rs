//! Admin commands for a single node, whether or not it is the leader. They are given through the
//! node's own control toggle (09 §4.3).

use std::time::Duration;

use taranis_runtime::clock::Now;
use taranis_transport::counters::type_id::NODE_CONTROL_TOGGLE;

use super::{ACTIVE, Member, NEUTRAL, error::OperatorError, wait};
use crate::module::{CommandOutcome, NodeToggle, VALIDATION_OUTCOME};

impl Member {
    /// Makes the node invalidate the snapshots that are missing from its archive, and returns a
    /// description of the result. With an Aeron node, this returns as soon as the work begins.
    ///
    /// # Errors
    /// Fails if the consensus module is not `ACTIVE`, if another command is in progress, or if the
    /// validation fails or takes longer than `timeout`.
    pub fn validate_recording_log(&self, timeout: Duration) -> Result<&'static str, OperatorError> {
        let command = "VALIDATE_RECORDING_LOG";
        let has_logged_error =
            self.command_node(command, NodeToggle::ValidateRecordingLog, timeout)?;
        if CommandOutcome::of(self.view.value(VALIDATION_OUTCOME)) == CommandOutcome::Failed {
            return Err(OperatorError::Failed { command });
        }
        Ok(if has_logged_error {
            "the recording log is validated; run `taranis cluster errors` for the findings"
        } else {
            "the recording log is validated"
        })
    }

    /// Makes the node copy the latest snapshot that a standby node has announced to it, and returns
    /// a description of the result. With an Aeron node, this returns as soon as the work begins.
    ///
    /// # Errors
    /// Fails if the consensus module is not `ACTIVE`, if another command is in progress, or if the
    /// copy fails or takes longer than `timeout`.
    pub fn replicate_standby_snapshot(
        &self,
        timeout: Duration,
    ) -> Result<&'static str, OperatorError> {
        let command = "REPLICATE_STANDBY_SNAPSHOT";
        let before = self.view.snapshots();
        let has_logged_error =
            self.command_node(command, NodeToggle::ReplicateStandbySnapshot, timeout)?;
        match (self.view.snapshots() > before, has_logged_error) {
            (true, _) => Ok("the node has a new snapshot"),
            (false, false) => {
                Ok("the node has copied nothing: no standby snapshot is newer than its own")
            }
            (false, true) => Err(OperatorError::Failed { command }),
        }
    }

    /// Sets the node's control toggle and waits for the command to finish. Returns whether the node
    /// logged an error meanwhile.
    fn command_node(
        &self,
        command: &'static str,
        toggle: NodeToggle,
        timeout: Duration,
    ) -> Result<bool, OperatorError> {
        self.check_state(command, ACTIVE)?;
        let errors = self.view.errors();
        self.view
            .set_toggle(command, NODE_CONTROL_TOGGLE, NEUTRAL, toggle as i64)?;
        let began_ns = Now::read().mono_ns;
        while self.view.value(NODE_CONTROL_TOGGLE) == toggle as i64 {
            wait(command, began_ns, timeout)?;
        }
        if self.view.value(NODE_CONTROL_TOGGLE) == NodeToggle::Inactive as i64 {
            return Err(OperatorError::Failed { command });
        }
        Ok(self.view.errors() > errors)
    }
}
