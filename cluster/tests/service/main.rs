//! Tests of the service container against Aeron's consensus module and a scripted one (09 §14).

#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]
#![expect(
    clippy::disallowed_methods,
    reason = "tests with real agents use the real clock"
)]

mod harness;
mod module;
#[path = "../node/tally.rs"]
mod tally;
mod with_a_java_consensus_module;
mod with_a_scripted_module_of_ours;
mod with_several_services_on_a_java_module;

use taranis_cluster::demo::auction;
