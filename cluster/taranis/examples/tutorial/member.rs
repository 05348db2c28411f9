//! One member of the cluster, and the admin command that takes a snapshot.

use std::{error::Error, path::Path, process, time::Duration};

use taranis::Bytes;
use taranis::cluster::operator::{AdminCommand, Member};
use taranis::node::{NodeSettings, ThreadingMode, run_member};

use super::store::Store;

/// Each member has an ID and five endpoints: ingress, consensus, log, catch-up and archive.
const MEMBERS: &str = "\
    0,localhost:9002,localhost:9003,localhost:9004,localhost:0,localhost:9001|\
    1,localhost:9102,localhost:9103,localhost:9104,localhost:0,localhost:9101|\
    2,localhost:9202,localhost:9203,localhost:9204,localhost:0,localhost:9201";

fn settings(id: &str) -> Result<NodeSettings, Box<dyn Error>> {
    let settings = NodeSettings::default()
        .with_members(MEMBERS.parse()?)
        .with_member_id(id.parse()?)
        .with_data_dir(Path::new("data").join(id))
        .with_aeron_dir(format!("/dev/shm/kv-{id}"))
        // Notice a dead machine after 2 s instead of 10 s.
        .with_leader_heartbeat_timeout(Duration::from_secs(2))
        // Use few threads and small buffers, because all members share one machine.
        .with_threading_mode(ThreadingMode::Shared)
        .with_term_length(Bytes(1 << 20));
    Ok(settings.with_env()?)
}

/// Runs a member until it is stopped.
pub fn run(id: &str) -> Result<(), Box<dyn Error>> {
    println!("member {id} is starting as process {}", process::id());
    let reason = run_member(&settings(id)?, Store::default)?;
    println!("member {id} was stopped by {}", reason.why);
    Ok(())
}

/// Asks the leader to have every member take a snapshot.
pub fn snapshot(leader_id: &str) -> Result<(), Box<dyn Error>> {
    let leader = Member::find(&settings(leader_id)?.aeron_dir(), None)?;
    leader.order(AdminCommand::Snapshot, Duration::from_secs(30))?;
    println!("the snapshot is complete");
    Ok(())
}
