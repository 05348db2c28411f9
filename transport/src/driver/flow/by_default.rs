//! The default flow control strategy for publications to a group of receivers, used when the
//! channel has no `fc` parameter (spec 03 §3.1).

use taranis_runtime::config::Setting;

/// What a group's publication does whose channel has no `fc`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum GroupFlowControl {
    /// As fast as its fastest receiver.
    #[default]
    Max,
    /// As fast as its slowest receiver.
    Min,
    /// As fast as the slowest receiver with the group's tag.
    Tagged,
}

/// Each with the name that Aeron shows, and that of the function in its driver.
const NAMES: [(GroupFlowControl, &str, &str); 3] = [
    (
        GroupFlowControl::Max,
        "multicast_max",
        "aeron_max_multicast_flow_control_strategy_supplier",
    ),
    (
        GroupFlowControl::Min,
        "multicast_min",
        "aeron_min_flow_control_strategy_supplier",
    ),
    (
        GroupFlowControl::Tagged,
        "multicast_tagged",
        "aeron_tagged_flow_control_strategy_supplier",
    ),
];

impl Setting for GroupFlowControl {
    fn parse(text: &str) -> Option<Self> {
        let mut names = NAMES.iter();
        names
            .find(|(_, name, function)| text == *name || text == *function)
            .map(|(strategy, ..)| *strategy)
    }

    fn show(&self) -> String {
        let mut names = NAMES.iter();
        let found = names.find(|(strategy, ..)| strategy == self);
        found.map_or_else(String::new, |(_, name, _)| (*name).to_owned())
    }
}
