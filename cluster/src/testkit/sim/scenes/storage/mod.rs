//! Scenes with snapshots, purges, backups and damaged or lost files.

#[cfg(test)]
pub(super) mod backups;
mod breaks;
mod clean_stops;
mod damage;
mod foreign_archives;
mod garbage;
mod released;
mod responses;
mod retention;
mod seeds;
mod small_files;
mod terms;
mod torn_log;
mod unverified_tail;
