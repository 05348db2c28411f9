//! Scripted scenario tests in virtual time. Each runs on a [`Stage`](fixtures::stage::Stage), a fixture for
//! three members, a client and a backup.

mod clock_steps;
mod connects;
mod duty_cycles;
#[cfg(feature = "encryption")]
mod encryption;
mod exactly_once;
mod fixtures;
mod gateways;
mod health;
mod leadership;
mod logins;
mod membership;
mod orders;
mod reads;
mod services;
mod session_timeouts;
mod settings;
#[cfg(test)]
mod slow_names;
mod small_mtu;
mod stale_reads;
mod storage;

pub(super) use slow_names::TYPES;
