//! Tests of our archive and driver in the deterministic simulator. They cover kills, power cuts and
//! behaviour that takes a long time to show.

#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod ahead;
mod changed_settings;
mod compacting;
mod credentials;
mod cutting;
mod dedicated;
mod extending;
mod following;
mod full_disk;
mod going_live;
mod idle;
mod listing;
mod mark;
mod migrating;
mod output;
mod power;
mod processes;
mod recording;
mod replaying;
mod responses;
mod resuming;
mod returning_files;
mod revealing;
mod saves;
mod scrubs;
mod sessions;
mod stopping;
mod sums;
mod synced;
mod tool;
mod warnings;
mod watching;
mod world;
mod zeros;
