//! The check that a component listens beyond the loopback interface only if its settings choose a mode of
//! encryption.
//!
//! A driver in the component's process enforces the same for every channel. This check names the setting,
//! does so before the start, and covers a driver in another process.

use taranis_runtime::config::Setting as _;
use taranis_transport::security::is_loopback_endpoint;

use super::{
    Part, Subject,
    finding::Finding,
    listeners::{self, Listener, address_of},
    own_node::OwnNode,
};
use crate::node::NodeError;

pub(super) fn encryption(subject: &Subject<'_>) -> Finding {
    let settings = subject.settings;
    if let Some(mode) = settings.encryption.chosen_mode() {
        return Finding::ok(format!("its mode is {}", mode.show()));
    }
    if subject.parts.is_empty() {
        return Finding::ok("a driver alone needs none");
    }
    let has_other_driver = subject.node == OwnNode::Starting && subject.endpoints.is_none();
    let parts = subject.parts.iter();
    let mut all: Vec<_> = parts.flat_map(|it| listeners::of(*it, settings)).collect();
    if subject.has(Part::Member) {
        all.extend(listeners::of_module_on_demand(settings));
    }
    all.extend(listeners::of_resolver(settings).filter(|_| !has_other_driver));
    let is_exposed = |Listener { endpoint, .. }: &&Listener| {
        // Nothing keeps another process's driver from finding another address for a name.
        let may_stay_local = || match address_of(endpoint, &settings.driver) {
            Ok(Some(address)) => address.ip().to_canonical().is_loopback(),
            Ok(None) | Err(_) => true,
        };
        !is_loopback_endpoint(endpoint) && (has_other_driver || !may_stay_local())
    };
    let Some(Listener { setting, .. }) = all.iter().find(is_exposed) else {
        return Finding::ok("there is none, and the node listens only on loopback addresses");
    };
    Finding::refusing(NodeError::contradiction(format!(
        "{setting} is not a loopback address, so without encryption anybody who reaches it could read and \
         change the data; set encryption.key and encryption.trusted (see `taranis keys new --help`), or set \
         encryption.mode = \"off\" (TARANIS_ENCRYPTION=off) on a network that you trust. If you set keys while \
         other members have none, set encryption.mode = \"prefer\""
    )))
}
