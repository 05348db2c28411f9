//! The `[tuning]` section of the settings.

use taranis_runtime::{config::Nanos, settings};

settings! {
    /// Options that trade memory, processor time or fault tolerance for latency or throughput.
    pub struct TuningSettings {
        /// How long a receive call polls the network card's queue when the socket is empty
        /// (`SO_BUSY_POLL`). With 0, the system's `net.core.busy_read` applies. A higher value than
        /// that needs `CAP_NET_ADMIN`.
        pub socket_busy_poll: Nanos = "0", env "TARANIS_SOCKET_BUSY_POLL",
            allowed "a duration from 0 to 10ms" if |v: &Nanos| (0..=10_000_000).contains(&v.0);
    }
}
