//! The keys of the `[cluster]` section that limit the table of callers.

use taranis_runtime::{config::Nanos, settings};

settings! {
    /// The limits on the clients that use exactly-once requests. The leader's values apply.
    pub struct CallerSettings {
        /// How long the cluster remembers an exactly-once client that has no session. A client that
        /// returns later cannot learn whether its last request was applied.
        pub caller_timeout: Nanos = "600s", env "TARANIS_CLUSTER_CALLER_TIMEOUT",
            allowed "a duration from 1s" if |v: &Nanos| v.0 >= 1_000_000_000;
        /// The maximum number of exactly-once clients that the cluster remembers. Further ones are
        /// refused. With 0, all are.
        pub max_callers: usize = "1024", env "TARANIS_CLUSTER_MAX_CALLERS",
            allowed "0 to 65536" if |v: &usize| *v <= 65_536;
    }
}
