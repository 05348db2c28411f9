//! Tests of applications that use the `taranis` crate. Fixtures and probes come from the inner crates.

mod agents;
mod clients;
mod consumers;
mod dev_cluster;
mod excerpts;
mod exchange;
mod facade;
mod feed;
mod invoked;
mod kept;
mod large_states;
mod ledger;
mod own_clients;
mod programs;
mod reconnecting;
mod reservations;
mod services;
mod settings_page;
mod snippets;
mod tables;
mod testing;
mod tutorial;
mod typed;
mod upgrades;
