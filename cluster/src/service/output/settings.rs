//! The `[output]` section of the settings.

use taranis_runtime::{
    config::{Bytes, Nanos},
    settings,
};

settings! {
    /// The limits on what a service sends: its queues to clients, and its output stream. They may
    /// differ between members.
    pub struct OutputSettings {
        /// The most bytes that `ClientSession::send` queues for one client. The session of a client
        /// that falls further behind is closed.
        pub session_queue_length: Bytes = "16m", env "TARANIS_OUTPUT_SESSION_QUEUE_LENGTH",
            allowed "a size from 1k" if |v: &Bytes| v.0 >= 1_024;
        /// The most bytes that a service queues for all clients. Beyond it, the session with the
        /// longest queue is closed.
        pub total_queue_length: Bytes = "256m", env "TARANIS_OUTPUT_TOTAL_QUEUE_LENGTH",
            allowed "a size from 1k" if |v: &Bytes| v.0 >= 1_024;
        /// How much of a service's output stream a member keeps. It deletes whole segment files
        /// before that. With 0, there is no limit.
        pub retention_size: Bytes = "16g", env "TARANIS_OUTPUT_RETENTION_SIZE", allowed "a size";
        /// How long a member keeps a service's output stream, unless `retention_size` is reached
        /// first. With 0, there is no limit.
        pub retention_age: Nanos = "604800s", env "TARANIS_OUTPUT_RETENTION_AGE", allowed "a duration";
    }
}
