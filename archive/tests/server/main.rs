//! Tests of our archive on our driver, with Aeron's Java archive client and with ours (07 §3–§7).

#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]
#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "tests with real processes use the real clock and real sockets"
)]

mod client_of_java;
mod disk_use;
mod full_disk;
mod harness;
mod java;
mod java_behaviours;
mod java_replication;
mod kept;
mod killed;
mod logins;
mod mapped;
mod marks;
mod named;
mod own;
mod power_cuts;
mod replication;
mod replication_ends;
mod system_calls;
