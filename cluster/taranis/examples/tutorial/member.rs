//! One member of the cluster, and the admin command that takes a snapshot.

use std::{error::Error, process, time::Duration};

use taranis::cluster::operator::{AdminCommand, Member};
use taranis::node::{NodeBuilder, NodeError, NodeSettings, needs_restart};

use super::store::Store;

/// Each member has an ID and five endpoints: ingress, consensus, log, catch-up and archive.
const MEMBERS: &str = "\
    0,localhost:9002,localhost:9003,localhost:9004,localhost:0,localhost:9001|\
    1,localhost:9102,localhost:9103,localhost:9104,localhost:0,localhost:9101|\
    2,localhost:9202,localhost:9203,localhost:9204,localhost:0,localhost:9201";

fn settings(id: &str) -> Result<NodeSettings, NodeError> {
    NodeSettings::from_env(&[
        &format!("cluster.members={MEMBERS}"),
        &format!("cluster.member_id={id}"),
        &format!("cluster.dir=data/{id}/cluster"),
        &format!("archive.dir=data/{id}/archive"),
        &format!("driver.dir=/dev/shm/kv-{id}"),
        // Notice a dead leader after 2 s instead of 10 s.
        "cluster.leader_heartbeat_timeout=2s",
        // Use few threads and small buffers, because all members share one machine.
        "process.threading_mode=SHARED",
        "cluster.log_channel=aeron:udp?term-length=1m",
        "driver.term_buffer_length=1m",
        "driver.ipc_term_buffer_length=1m",
    ])
}

/// Runs a member until it is stopped.
pub fn run(id: &str) -> Result<(), Box<dyn Error>> {
    let settings = settings(id)?;
    loop {
        println!("member {id} is starting as process {}", process::id());
        let node = NodeBuilder::for_member(&settings, Store::default())?.run(&settings.process)?;
        let reason = node.wait()?;
        // After a snapshot install, the member must start again with an empty service.
        if !needs_restart(&reason) {
            println!("member {id} was stopped by {}", reason.why);
            return Ok(());
        }
    }
}

/// Asks the leader to have every member take a snapshot.
pub fn snapshot(leader_id: &str) -> Result<(), Box<dyn Error>> {
    let leader = Member::find(&settings(leader_id)?.aeron_dir(), None)?;
    leader.order(AdminCommand::Snapshot, Duration::from_secs(30))?;
    println!("the snapshot is complete");
    Ok(())
}
