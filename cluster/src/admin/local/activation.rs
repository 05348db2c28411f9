//! The admin command that activates a service version.

use taranis_transport::counters::type_id::CLUSTER_CONTROL_TOGGLE;

use super::{ACTIVE, Member, NEUTRAL, error::OperatorError};
use crate::module::{ACTIVATION_REFUSAL, activation_toggle, monitoring::counters::SERVICE_VERSION};

pub(crate) const ACTIVATE: &str = "ACTIVATE";

/// An activation that has been given to a leader.
#[derive(Debug)]
pub(crate) struct PendingActivation {
    version: u16,
    term: i64,
}

impl PendingActivation {
    /// Sets the control toggle of `leader`.
    pub(crate) fn begin(leader: &Member, version: u16) -> Result<Self, OperatorError> {
        let view = &leader.view;
        let refused = |why| Err(OperatorError::NotActivated { version, why });
        match view.value(SERVICE_VERSION) {
            0 => return refused("the leader runs Java".to_owned()),
            active if active > version.into() => {
                return refused(format!(
                    "version {active} is active, and versions only rise"
                ));
            }
            _ => leader.check_state(ACTIVATE, ACTIVE)?,
        }
        let (term, toggle) = (view.term(), activation_toggle(version));
        view.set_toggle(ACTIVATE, CLUSTER_CONTROL_TOGGLE, NEUTRAL, toggle)?;
        Ok(Self { version, term })
    }

    /// Returns a description of the result, or `None` while the activation is in progress.
    pub(crate) fn poll(&self, leader: &Member) -> Result<Option<String>, OperatorError> {
        let (view, version) = (&leader.view, self.version);
        // The leader writes the version before the toggle, and gives up its role last.
        let is_pending = view.toggle() == activation_toggle(version);
        let is_active = view.value(SERVICE_VERSION) >= version.into();
        let refusal = view.newest_label(ACTIVATION_REFUSAL);
        if !is_pending && is_active {
            return Ok(Some(format!("service version {version} is active")));
        }
        if !view.is_there() || !view.leads() || view.term() != self.term {
            return Err(OperatorError::LeaderGone { command: ACTIVATE });
        }
        if is_pending {
            return Ok(None);
        }
        let why = refusal.unwrap_or_else(|| "see the leader's log".to_owned());
        Err(OperatorError::NotActivated { version, why })
    }
}
