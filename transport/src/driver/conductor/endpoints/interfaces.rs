//! The selection of a channel's local network interface, from the interfaces that the machine has
//! when the channel is requested (spec 03 §6.3, 04 §1.6).

use taranis_runtime::io::{BlockingOp, Outcome};

use crate::{
    driver::conductor::{
        commands::{
            reply::Refusal,
            work::{CommandStep, Progress, unexpected},
        },
        names::resolve::{PendingChannel, Purpose},
    },
    uri::{CanonicalSuffixes, InterfaceQuery, LocalInterface, UdpChannel},
};

/// A resolved UDP channel that waits for the list of network interfaces.
#[derive(Debug)]
pub(crate) struct ChooseInterface {
    channel: PendingChannel,
    query: InterfaceQuery,
}

/// A UDP channel whose addresses and local interface are known.
#[derive(Debug)]
pub(crate) struct ResolvedChannel {
    channel: PendingChannel,
    interface: LocalInterface,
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
        Ok(Progress::Resolved(Box::new(ResolvedChannel {
            channel: self.channel,
            interface,
        })))
    }
}

impl ResolvedChannel {
    /// Returns the channel, and the command that it is for.
    pub(crate) fn finish(
        self,
        suffixes: &mut CanonicalSuffixes,
    ) -> Result<(UdpChannel, Purpose), Refusal> {
        let (pending, interface) = (self.channel, self.interface);
        let (names, role) = (pending.names, pending.purpose.role());
        let channel = names.channel(&pending.resolved, interface, role, suffixes)?;
        Ok((channel, pending.purpose))
    }
}
