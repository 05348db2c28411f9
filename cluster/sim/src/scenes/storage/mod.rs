//! Scenes with snapshots, purges, backups and damaged or lost files.

mod accepted_losses;
pub(super) mod backups;
mod breaks;
mod clean_stops;
mod damage;
mod empty_members;
mod foreign_archives;
mod garbage;
mod missing_files;
mod mistakes;
mod released;
pub(super) mod responses;
mod retention;
mod seeds;
mod small_files;
mod sync_levels;
mod terms;
mod torn_log;
mod unfinished_snapshots;
mod unverified_tail;

use super::{fixtures::machines::recording_log, *};
