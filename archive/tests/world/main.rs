//! Our archive on our driver in a simulated world: what is left when either is killed, and what only patience shows.

#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod compacting;
mod cutting;
mod dedicated;
mod extending;
mod following;
mod full_disk;
mod listing;
mod mark;
mod migrating;
mod power;
mod recording;
mod replaying;
mod responses;
mod sessions;
mod stopping;
mod tool;
mod warnings;
mod watching;
mod world;
