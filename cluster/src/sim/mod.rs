//! `taranis sim`: a whole three-node cluster and a client, on one thread in virtual time, from one seed (09 §20).
//!
//! ```text
//!   Story ── starts, kills, restarts ──► three members: driver, archive, consensus module, service ◄─┐
//!     ▲                                   one client: driver, Bidder                                 │
//!     ├── Heard (from the Bidder)                          made of the parts that `taranis node` has
//!     └── Observer: what all members' counters show after each round ──► Rules that it must keep
//! ```
//!
//! Around each member's service are [`Errands`]: what clients send also sets timers, and messages of the services to their cluster.
//!
//! The seed decides delays, losses, the order of turns, the layout of agents on threads, how fast the client bids and when it is
//! deaf, when exactly a kill strikes, and what becomes of the writes in flight. No socket, file or clock of the system is touched. Read [`run`] first.

#[cfg(test)]
mod asking_services;
#[cfg(test)]
mod backups;
mod bidder;
mod bug;
mod burden;
mod configs;
mod errands;
mod errands_snapshot;
mod error;
mod leaks;
mod linearizability;
mod machine;
#[cfg(test)]
mod moved_member;
mod observer;
#[cfg(test)]
mod odd_service;
mod options;
mod plan;
mod rules;
#[cfg(test)]
mod scenes;
#[cfg(test)]
mod several_services;
#[cfg(test)]
mod slow_names;
mod story;
#[cfg(test)]
mod transfer;

pub use bug::Bug;
pub use errands::{Errands, ErrandsCounters, ErrandsShown};
pub use error::SimError;
pub use options::Options;
pub use story::{Outcome, run, run_planted};
