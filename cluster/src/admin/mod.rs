//! Administration of a running cluster: its status, and admin commands.
//!
//! [`local`] inspects and commands a member on this machine, and [`output`] formats what it finds.
//! For other machines, each member runs an agent (`member`), which does the same for their `messages`:
//!
//! ```text
//!   Remote ── Query, Command ──► ingress endpoint ──► AdminAgent ──► counters, control toggle,
//!   (private driver)             (admin.stream_id)        │          membership query
//!      ▲                                                  │
//!      └────────── Report, Outcome, Refusal ──────────────┘ to the host that the query came from
//! ```
//!
//! Each member runs an agent that answers for that member alone, so the status needs no leader. The
//! agent reaches its consensus module by the same means as [`local`]. The other side is
//! [`Remote`](crate::cli::remote::Remote), on which the `--endpoints` flag of `taranis cluster` is built.

pub mod local;
mod member;
pub(crate) mod messages;
pub mod output;
mod settings;
pub(crate) mod slow;

pub(crate) use member::{Access, AdminAgent};
pub use settings::AdminSettings;

/// The environment variable from which `taranis cluster` takes `NAME:PASSWORD`.
pub(crate) const CREDENTIALS_VARIABLE: &str = "TARANIS_ADMIN_CREDENTIALS";

/// The term length of both streams, which is the smallest that Aeron allows.
const TERM_LENGTH: i32 = 65_536;
/// One millisecond in nanoseconds.
pub(crate) const MS: i64 = 1_000_000;

/// Returns the channel on which either side sends to `endpoint`.
pub(crate) fn channel_to(endpoint: &str) -> String {
    format!("aeron:udp?endpoint={endpoint}|term-length={TERM_LENGTH}|mtu=1408|linger=0|alias=admin")
}
/// The variable with which the admin's script names the directory that `init-config` has written.
pub(crate) const DEPLOYMENT_VARIABLE: &str = "TARANIS_DEPLOYMENT";
