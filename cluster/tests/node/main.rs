//! Tests of clusters of Taranis nodes, with our clients and with Aeron's (09 §11, §13; 08 §4).

#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]
#![expect(clippy::print_stdout, reason = "peer rows are printed")]
#![expect(clippy::indexing_slicing, reason = "a failed look-up is a failed test")]
#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "tests with real processes use the real clock"
)]

mod backup_node;
mod backups;
mod backups_with_java;
mod bidder;
mod budgets;
mod busy_driver;
mod client_of_java;
mod customers;
mod damage;
mod dictionary;
#[cfg(feature = "encryption")]
mod encryption;
mod exactly_once;
mod failing_snapshots;
mod figures;
mod frozen_disks;
mod full_terms;
mod harness;
mod hidden_data;
mod hosts;
mod identity;
mod kept;
mod kept_service;
mod kills;
mod large_sectors;
mod logins;
mod multicast_ingress;
mod output;
mod pauses;
mod placements;
mod purged_logs;
mod reads;
mod recovery;
mod remote;
mod remount;
mod restart;
mod restore;
mod roster;
#[cfg(feature = "encryption")]
mod routines;
mod sessions;
mod silent_clients;
mod slow_callbacks;
mod slow_snapshots;
mod snapshot_install;
mod snapshots;
mod snapshots_with_java;
mod starts_and_stops;
mod tally;
mod timer_service;
mod timer_workload;
mod tools;
mod transfers;
mod upgrade;
mod versions;
mod with_a_java_client;
mod with_a_java_service;
mod with_a_service_of_its_own;
mod with_a_service_that_stands_still;
mod with_half_a_disk;
mod with_java_members;
mod with_machines_of_their_own;
mod with_several_services;
mod with_stopped_services;

use taranis_cluster::demo::auction::{self, bid};
