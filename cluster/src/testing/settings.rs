//! The settings of the simulated processes. Small buffers and short timeouts make start-up and
//! elections cheap.

use std::time::Duration;

use taranis_runtime::{
    config::{Bytes, Nanos},
    sim::Settings,
};

use crate::{
    client::ClusterContext,
    node::simulated::configs,
    node::{NodeSettings, ThreadingMode},
};

/// The number of members.
pub(super) const MEMBERS: usize = 3;
const TERM: Bytes = Bytes(64 << 10);
const MILLISECOND_NS: i64 = 1_000_000;

/// Returns the simulator's settings. Only the test's own faults disturb the network and the disks.
pub(super) fn world(seed: u64) -> Settings {
    let mut world = configs::world(seed);
    world.link.loss_ppm = 0;
    world.disk.slow_ppm = 0;
    world
}

pub(super) fn member(member: usize) -> NodeSettings {
    let members = configs::members(MEMBERS);
    let mut settings = configs::node(&members, member, ThreadingMode::OneCore);
    settings.driver.loss_report_buffer_length = TERM;
    settings.archive.storage.segment_file_length = TERM;
    let cluster = &mut settings.cluster.context;
    // With short terms, a follower loses the stream unless flow control waits for it.
    "aeron:udp?fc=min,t:100ms".clone_into(&mut cluster.log_channel);
    cluster.leader_heartbeat_timeout = Nanos(300 * MILLISECOND_NS);
    cluster.leader_heartbeat_interval = Nanos(50 * MILLISECOND_NS);
    cluster.election_timeout = Nanos(100 * MILLISECOND_NS);
    cluster.election_status_interval = Nanos(20 * MILLISECOND_NS);
    cluster.startup_canvass_timeout = Nanos(600 * MILLISECOND_NS);
    cluster.max_sessions = 100;
    settings.with_term_length(TERM)
}

/// Makes a member's settings consistent after a test has changed them.
pub(super) fn conclude(settings: &mut NodeSettings) {
    let segment = &mut settings.archive.storage.segment_file_length;
    segment.0 = segment.0.max(settings.driver.ipc_term_buffer_length.0);
}

/// Returns the settings of the clients' driver and of their sessions, with `member`'s term length.
pub(super) fn clients(member: &NodeSettings) -> (NodeSettings, ClusterContext) {
    let term = member.driver.term_buffer_length;
    let mut driver = configs::driver().with_term_length(term);
    driver.driver.loss_report_buffer_length = TERM;
    let context = ClusterContext {
        ingress_channel: "aeron:udp".to_owned(),
        egress_channel: format!("aeron:udp?endpoint=10.0.0.{}:0", configs::CLIENT),
        message_timeout: Duration::from_secs(2).into(),
        new_leader_timeout: Some(Duration::from_secs(3).into()),
        request_timeout: Duration::from_secs(20).into(),
        ..ClusterContext::new(configs::members(MEMBERS).ingress_endpoints())
    };
    (driver, context)
}
