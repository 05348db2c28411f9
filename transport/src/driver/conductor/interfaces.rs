//! The selection of a channel's local network interface, from the interfaces that the machine has
//! when the channel is requested (spec 03 §6.3, 04 §1.6).

use taranis_runtime::io::{BlockingOp, Outcome};

use super::{
    core::ConductorTables,
    reply::Refusal,
    resolve::Purpose,
    work::{CommandIds, CommandStep, Progress, unexpected},
};
use crate::uri::{InterfaceQuery, LocalInterface, Resolved, UdpNames};

/// A resolved UDP channel that waits for the list of network interfaces.
#[derive(Debug)]
pub(crate) struct ChooseInterface {
    purpose: Purpose,
    names: UdpNames,
    resolved: Resolved,
    query: InterfaceQuery,
}

impl ConductorTables {
    /// Selects the local interface for a resolved channel. If any interface will do, the command
    /// continues without listing the interfaces.
    pub(super) fn choose_interface(
        &mut self,
        request: CommandIds,
        purpose: Purpose,
        names: UdpNames,
        resolved: Resolved,
    ) -> Result<Progress, Refusal> {
        let query = names.interface_query(&resolved)?;
        let step = ChooseInterface {
            purpose,
            names,
            resolved,
            query,
        };
        if let InterfaceQuery::Any(_) = step.query {
            let any = step.query.choose(&[])?;
            return self.with_interface(request, step, any);
        }
        let step = CommandStep::ChooseInterface(Box::new(step));
        Ok(Progress::Waits(step, BlockingOp::ListInterfaces))
    }

    pub(super) fn on_interfaces(
        &mut self,
        request: CommandIds,
        step: ChooseInterface,
        outcome: &Outcome,
    ) -> Result<Progress, Refusal> {
        let Outcome::Interfaces(up) = outcome else {
            return Err(unexpected("list of interfaces", outcome));
        };
        let chosen = step.query.choose(up)?;
        self.with_interface(request, step, chosen)
    }

    fn with_interface(
        &mut self,
        request: CommandIds,
        step: ChooseInterface,
        interface: LocalInterface,
    ) -> Result<Progress, Refusal> {
        let (resolved, role) = (step.resolved, step.purpose.role());
        let suffixes = &mut self.suffixes;
        let channel = step.names.channel(&resolved, interface, role, suffixes)?;
        self.on_channel(request, step.purpose, channel)
    }
}
