//! Encryption and mutual authentication between drivers (spec 03 §11).
//!
//! A *link* joins one socket of this driver with one socket of a peer. A Noise handshake creates
//! it, and every datagram on it is *sealed* with AES-256-GCM, below Aeron's protocol. The sender
//! and the receiver each own the links of their sockets, so no key or counter is shared between
//! threads.
//!
//! ```text
//!   sender, receiver ──frames──► Outlet ──► Links ──sealed datagrams──► network
//!                                            │ ▲
//!                            handshake steps ▼ │ results, trusted keys
//!                     key files ──────────► KeyWorker
//! ```
//!
//! To turn encryption on, load an [`Encryption`] and pass it to
//! [`MediaDriver::with_encryption`](super::MediaDriver::with_encryption). In the source, read
//! `wire` first, and then `link` and `links`.

pub mod announcement;
mod audit;
mod binding;
#[cfg(all(any(test, fuzzing), feature = "encryption"))]
pub mod fuzz;
mod group_keys;
mod groups;
mod handshakes;
mod keys;
mod link;
mod links;
mod outlet;
mod plain;
mod pool;
#[cfg_attr(not(feature = "encryption"), path = "no_primitives.rs")]
mod primitives;
mod receiving;
mod replay;
mod reports;
mod settings;
mod setup;
mod sockets;
mod table;
mod wire;

pub use self::audit::NonceAudit;
pub(crate) use self::{
    binding::{Binding, Peer},
    links::Links,
    outlet::{Opened, Outlet},
    plain::LocalUsers,
    reports::{Counters, LinkCounts, Report},
    sockets::{Addresses, Protection},
    wire::{MTU_MAX, RUN_BYTES_MAX},
};
pub use self::{
    handshakes::worker::KeyWorker,
    keys::{
        KeyError, PrivateKey,
        authority::{Authority, NamedKey},
        trust::Trust,
    },
    plain::{PlainTraffic, PlainTrafficChoice},
    settings::{Cipher, EncryptionMode, EncryptionSettings, Peers},
    setup::Encryption,
};

/// One of this driver's sockets and the address of a peer, which a link joins. On a multicast
/// socket the address is a group, and a tag tells its members apart. Otherwise the tag is
/// `Index::NONE`.
type Route = (
    taranis_runtime::io::Socket,
    std::net::SocketAddr,
    wire::Index,
);

const MS: i64 = 1_000_000;
const SECOND: i64 = 1_000 * MS;

/// Returns the configuration of the property tests.
#[cfg(test)]
fn property_config() -> proptest::test_runner::Config {
    proptest::test_runner::Config {
        failure_persistence: None,
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        ..Default::default()
    }
}
