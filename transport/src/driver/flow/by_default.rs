//! The default flow control strategy for publications to a group of receivers, used when the
//! channel has no `fc` parameter (spec 03 §3.1).

use taranis_runtime::config::Setting;

/// The flow control strategy of multicast and multi-destination publications whose channel has no
/// `fc` parameter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum GroupFlowControl {
    /// The fastest receiver sets the pace.
    #[default]
    Max,
    /// The slowest receiver sets the pace.
    Min,
    /// The slowest receiver with the group tag sets the pace.
    Tagged,
}

/// Each strategy with its short name in Aeron and the name of its supplier function in Aeron's C
/// driver.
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
