//! The command `taranis`.
//!
//! | Module | Contents |
//! |---|---|
//! | `commands` | The arguments and the body of each subcommand. Start here. |
//! | `client`, `hexadecimal` | The flags and the steps with which a command sends messages. `taranis-bench` shares them. |
//! | [`remote`], `tool_client` | The tool behind `taranis cluster --endpoints`, and its client of a private driver |
//! | [`restore`], [`scrub`] | Restoring a cluster to an earlier entry, and verifying a node's recordings |
//! | `echo` | The service against which latency is measured |
//!
//! The remote tool, `restore` and `scrub` parse no arguments, and tests call them directly. The rest
//! needs the feature `cli`.

#[cfg(feature = "cli")]
pub mod client;
#[cfg(feature = "cli")]
pub mod commands;
#[cfg(feature = "cli")]
pub mod echo;
#[cfg(feature = "cli")]
mod hexadecimal;
pub mod remote;
pub mod restore;
pub mod scrub;
#[cfg(feature = "cli")]
mod set_aside;
mod tool_client;

use std::{fs::OpenOptions, io, path::Path};

#[cfg(feature = "cli")]
pub use hexadecimal::from_hex;

/// Syncs a file or a directory.
fn sync(path: &Path) -> io::Result<()> {
    OpenOptions::new().read(true).open(path)?.sync_all()
}
