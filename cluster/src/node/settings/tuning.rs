//! The `[tuning]` section of the settings.

use taranis_runtime::{config::Nanos, settings};

settings! {
    /// Options that trade memory, processor time or fault tolerance for latency or throughput.
    pub struct TuningSettings {
        /// Whether to use the low-latency profile: locked memory, a reserved heap, socket buffers and
        /// windows of 2 MiB, and mapped recording where the sync level allows it.
        pub low_latency: bool = "false", env "TARANIS_LOW_LATENCY", allowed "true or false";
        /// How long the kernel polls the network card's queue before a thread sleeps in `io_uring`.
        /// A thread that spins polls it once for each socket in every duty cycle (`SO_BUSY_POLL`).
        /// With 0, the system's settings apply.
        pub socket_busy_poll: Nanos = "0", env "TARANIS_SOCKET_BUSY_POLL",
            allowed "a duration from 0 to 10ms" if |v: &Nanos| (0..=10_000_000).contains(&v.0);
        /// Whether the driver and its clients fault in the pages of log buffers ahead of each
        /// stream, so that messages take no page faults.
        pub prefault: bool = "true", env "TARANIS_PREFAULT", allowed "true or false";
        /// Whether log buffers ask for transparent huge pages. The driver's directory must be on a
        /// tmpfs that is mounted with `huge=advise`.
        pub huge_pages: bool = "false", env "TARANIS_HUGE_PAGES", allowed "true or false";
        /// Whether the archive copies small writes into a mapping of the segment file, which saves
        /// a system call for each. It needs `archive.file_sync_level = 0` and buffered writes. If
        /// empty, an archive with these and with checksums does so, for MTUs of up to 4 KiB.
        pub mapped_recording: Option<bool> = "", env "TARANIS_MAPPED_RECORDING",
            allowed "true, false, or nothing";
        /// The interval between the heartbeats of a UDP publication that has sent no data for a
        /// second. Keep it well below the `image_liveness_timeout` of every receiver.
        pub idle_heartbeat_interval: Nanos = "100ms", env "TARANIS_IDLE_HEARTBEAT_INTERVAL",
            allowed "a duration from 100ms to 2s"
            if |v: &Nanos| (100_000_000..=2_000_000_000).contains(&v.0);
    }
}
