//! The types of the components that own a cluster's mark files (08 §2.2).

use taranis_runtime::sbe;

sbe::enums! {
    /// The type of component that owns a mark file.
    pub enum ClusterComponentType {
        /// The type has not been set.
        Unknown = 0,
        /// A consensus module.
        ConsensusModule = 1,
        /// A service container.
        Container = 2,
        /// A backup node.
        Backup = 3,
        /// A standby node. This value was added in schema version 1.
        Standby = 4,
    }
}
