//! The `[admin]` section of the settings.

use std::path::PathBuf;

use taranis_runtime::settings;

settings! {
    /// Remote administration with `taranis cluster --endpoints`.
    pub struct AdminSettings {
        /// Whether a member answers status queries and admin commands on its ingress endpoint.
        pub enabled: bool = "true", env "TARANIS_ADMIN_ENABLED", allowed "true or false";
        /// The file of users that may send admin commands, as written by `htpasswd -B`. Use the
        /// same file on all members. Empty: every remote command is refused.
        pub users: Option<PathBuf> = "", env "TARANIS_ADMIN_USERS", allowed "a file of NAME:HASH lines, or empty";
        /// The stream id of status queries and admin commands. Must be the same on every member.
        pub stream_id: i32 = "1040", env "TARANIS_ADMIN_STREAM_ID",
            allowed "a 32-bit number other than cluster.ingress_stream_id";
    }
}
