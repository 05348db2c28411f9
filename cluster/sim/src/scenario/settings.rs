//! The settings that a plan gives to the simulated world and to its nodes.

use taranis_archive::{checksum::Checksum, context::Context as Storage};
use taranis_cluster::node::simulated::internals::sections;
use taranis_runtime::{
    config::{Bytes, Nanos},
    sim::{Delay, DiskFaults, Settings},
};

use crate::{
    bug::Bug,
    configs::{self, machine_of},
    plan::{Feature, Kind, Plan},
};
use taranis_cluster::{
    module::membership::settings::Mode,
    node::{Member, Members, NodeSettings},
};

/// The lookup of an unknown name takes up to this long, as with a name server that does not answer.
pub(super) const LOOKUP_NS: u64 = 10_000_000_000;
/// The longest time for which a thread parks.
const IDLE_NS: u64 = 40_000_000;
/// The time in which the kernels of a short run write back, and a purge delay that exceeds it.
const WRITEBACK_NS: u64 = 200_000_000;
const PURGE_DELAY: Nanos = Nanos(300_000_000);
const BACKUP_INTERVAL: Nanos = Nanos(300_000_000);

pub(super) fn world(plan: &Plan) -> Settings {
    let mut world = configs::world(plan.seed);
    world.unknown_name = Delay::between(0, LOOKUP_NS);
    // Only the threads of one process wake each other.
    if !plan.has(Feature::ServiceProcesses) {
        world.longest_idle_ns = IDLE_NS;
    }
    if plan.has(Feature::ShortWrites) {
        world.disk.short_ppm = 50_000;
    }
    world
}

/// Returns how a node's disk behaves when its machine loses power.
pub(super) fn disk_faults(plan: &Plan, node: usize) -> DiskFaults {
    let mut faults = DiskFaults::seeded(plan.seed.wrapping_add(node as u64));
    let purges = plan.has(Feature::Purges) || plan.has(Feature::LatePurges);
    if purges && plan.shape.sync_level == 0 || faults.writeback_ns == 5_000_000_000 {
        faults.writeback_ns = WRITEBACK_NS;
    }
    if plan.has(Feature::Zeros) {
        faults.torn_ppm = 1_000_000;
    } else if plan.has(Feature::BareFrames) && !plan.has_fault(&[Kind::PowerCut, Kind::Remount]) {
        // The power cut at the end of a run is no reason for frame checksums.
        faults.torn_ppm = 0;
    }
    faults
}

/// Returns the checksum for a node's archive, which a disk that tears blocks needs.
pub(super) fn checksum(plan: &Plan, node: usize) -> Option<Checksum> {
    let is_needed = !plan.has(Feature::BareFrames) || disk_faults(plan, node).torn_ppm > 0;
    Storage::default().record_checksum.filter(|_| is_needed)
}

/// Returns the list of the first `count` members.
pub(super) fn members(plan: &Plan, count: usize) -> Members {
    if plan.has(Feature::Hostnames) {
        return configs::named_members(count);
    }
    configs::members(count)
}

/// Returns the settings of a voter or the learner. `is_turned_on` is whether it has the late features,
/// and `is_complete` whether all voters have joined the new cluster.
pub(super) fn member(
    plan: &Plan,
    node: usize,
    is_turned_on: bool,
    is_complete: bool,
) -> NodeSettings {
    let members = members(plan, plan.shape.voters.max(node + 1));
    let mut settings = match plan.has(Feature::Production) {
        true => production(plan, &members, node, is_complete),
        false => with_shape(plan, &members, node),
    };
    (sections(&mut settings).membership.identity_dir)
        .get_or_insert_with(|| configs::CONFIG_DIR.into());
    let has = |always, late| plan.has(always) || plan.has(late) && is_turned_on;
    if plan.has(Feature::Hostnames) {
        let channel = format!("aeron:udp?endpoint=node{node}:0");
        settings
            .archive
            .server
            .replication_channel
            .clone_from(&channel);
        settings.cluster.context.replication_channel = channel;
    }
    if has(Feature::Roster, Feature::LateRoster) {
        sections(&mut settings).membership.mode = Mode::Roster;
    }
    if plan.bug == Some(Bug::UnverifiedDisks) || plan.has(Feature::LateChecksums) && !is_turned_on {
        sections(&mut settings).integrity.checksums = false;
    }
    let cluster = &mut settings.cluster.context;
    if has(Feature::Purges, Feature::LatePurges) && !plan.has(Feature::Production) {
        cluster.snapshots_kept = 2;
        cluster.purge_delay = if plan.shape.sync_level == 0 {
            PURGE_DELAY
        } else {
            Nanos(0)
        };
    }
    if plan.has(Feature::ImpatientPurges) {
        cluster.purge_wait_timeout = Nanos(50_000_000);
    }
    if plan.has(Feature::AutomaticSnapshots) {
        cluster.snapshot_log_length = Bytes(64 << 10);
    }
    settings
}

/// Returns the generated settings of a member. Like those of `taranis cluster add --like`, the settings of
/// a later member list it beside the first ones, and name no founder.
fn production(plan: &Plan, all: &Members, node: usize, is_complete: bool) -> NodeSettings {
    let is_trimmed = plan.has(Feature::TrimmedMembers) && is_complete;
    let is_alone = is_trimmed || plan.bug == Some(Bug::UnlistedMembers);
    let is_listed = |(at, _): &(usize, _)| *at == node || *at < plan.founders() && !is_alone;
    let listed = all.iter().enumerate().filter(is_listed);
    let listed = Members::new(listed.map(|(_, it)| it.clone()).collect());
    let mut settings = configs::production(&listed.expect("it lists the node itself"), node);
    if node >= plan.founders() {
        sections(&mut settings).membership.founder = None;
    }
    if plan.bug == Some(Bug::LostRecords) {
        sections(&mut settings).membership.identity_dir =
            Some(settings.cluster.context.dir.clone());
    }
    settings.process.threading_mode = plan.shape.threading_mode;
    settings.archive.storage.segment_file_length = plan.shape.segment_length;
    settings.cluster.context.log_channel = log_channel(plan);
    settings
}

fn log_channel(plan: &Plan) -> String {
    format!("aeron:udp?term-length={}", plan.shape.term_length)
}

pub(super) fn backup(plan: &Plan) -> NodeSettings {
    let mut settings = with_shape(plan, &members(plan, plan.shape.voters), plan.backup());
    let backup = &mut settings.backup;
    backup.endpoint = format!("10.0.0.{}:0", machine_of(plan.backup()));
    (backup.interval, backup.cool_down_interval) = (BACKUP_INTERVAL, BACKUP_INTERVAL);
    settings.fill_for_backup();
    settings
}

/// Returns the settings of another cluster, whose only member is on a voter's machine and uses ports
/// that the other voters do not know. If it `is_reachable`, it has that voter's address for clients.
pub(super) fn alone(plan: &Plan, node: usize, is_reachable: bool) -> NodeSettings {
    let endpoint = |port: u16| format!("127.0.0.1:{port}");
    let voters = members(plan, plan.shape.voters);
    let voter = voters.iter().nth(node).filter(|_| is_reachable);
    let alone = Member {
        id: i32::from(machine_of(node)) - 1,
        ingress: voter.map_or_else(|| endpoint(21_001), |it| it.ingress.clone()),
        consensus: endpoint(21_002),
        log: endpoint(21_003),
        catchup: endpoint(0),
        archive: endpoint(21_004),
        archive_response: None,
        egress_response: None,
    };
    let members = Members::new(vec![alone]).expect("the endpoints have ports");
    with_shape(plan, &members, node)
}

fn with_shape(plan: &Plan, members: &Members, node: usize) -> NodeSettings {
    let (shape, timeout) = (&plan.shape, plan.shape.heartbeat_timeout.0);
    let mut settings = configs::node(members, node, shape.threading_mode);
    let storage = &mut settings.archive.storage;
    storage.segment_file_length = shape.segment_length;
    storage.file_sync_level = shape.sync_level;
    storage.record_checksum = checksum(plan, node);
    let cluster = &mut settings.cluster.context;
    cluster.log_channel = log_channel(plan);
    cluster.leader_heartbeat_timeout = Nanos(timeout);
    cluster.leader_heartbeat_interval = Nanos(timeout / 5);
    cluster.election_timeout = Nanos(timeout / 2);
    cluster.election_status_interval = Nanos(timeout / 10);
    cluster.startup_canvass_timeout = Nanos(2 * timeout);
    settings
}
