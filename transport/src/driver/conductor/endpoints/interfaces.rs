//! The selection of a channel's local network interface, from the interfaces that the machine has
//! when the channel is requested (spec 03 §6.3, 04 §1.6).

use taranis_runtime::io::{BlockingOp, Outcome};

use crate::{
    driver::conductor::{
        commands::{
            reply::Refusal,
            work::{CommandStep, Progress, unexpected},
        },
        names::resolve::PendingChannel,
    },
    uri::InterfaceQuery,
};

/// A resolved UDP channel that waits for the list of network interfaces.
#[derive(Debug)]
pub(crate) struct ChooseInterface {
    channel: PendingChannel,
    query: InterfaceQuery,
}

/// Selects the local interface for a resolved channel. If any interface will do, the command
/// continues without listing the interfaces.
pub(crate) fn choose_interface(channel: PendingChannel) -> Result<Progress, Refusal> {
    let query = channel.names.interface_query(&channel.resolved)?;
    let step = ChooseInterface { channel, query };
    if let InterfaceQuery::Any(_) = step.query {
        return step.choose(&Outcome::Interfaces(Vec::new()));
    }
    let step = CommandStep::ChooseInterface(Box::new(step));
    Ok(Progress::Waits(step, BlockingOp::ListInterfaces))
}

impl ChooseInterface {
    /// Selects the interface from the list in `outcome`.
    pub(crate) fn choose(self, outcome: &Outcome) -> Result<Progress, Refusal> {
        let Outcome::Interfaces(up) = outcome else {
            return Err(unexpected("list of interfaces", outcome));
        };
        let interface = self.query.choose(up)?;
        Ok(Progress::Resolved(Box::new(self.channel), interface))
    }
}
