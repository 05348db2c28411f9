//! Tests of applications that depend only on the `taranis` crate.

mod clients;
mod consumers;
mod excerpts;
mod exchange;
mod programs;
mod reconnecting;
mod released_paths;
mod renamed_settings;
mod services;
mod settings_page;
mod snippets;
mod testing;
mod tutorial;
mod upgrades;
