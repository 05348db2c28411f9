//! Scripted scenario tests in virtual time. Each runs on a [`Stage`](stage::Stage), a fixture for
//! three members, a client and a backup.

mod actors;
mod breaks;
mod callbacks;
mod carrying;
mod catch_ups;
mod commits;
mod connects;
mod duty_cycles;
#[cfg(feature = "encryption")]
mod encryption;
mod exactly_once;
mod failovers;
mod floods;
mod foreign_archives;
mod garbage;
mod handovers;
mod ledger;
mod logins;
mod lost_members;
mod member_changes;
mod messages;
mod orders;
mod overruns;
mod pauses;
mod querying;
mod reads;
mod rejoining;
mod released;
mod responses;
mod retention;
mod roster_clients;
mod roster_stage;
mod seeds;
mod settings;
mod stage;
mod stale_reads;
mod stalled_log;
mod stopped_services;
mod terms;
mod timer_workload;
mod torn_log;
