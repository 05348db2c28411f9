//! Fault injection in which all members' disks damage their files at once, while one good copy of
//! everything remains (09 §19.4 V).

use std::path::{Path, PathBuf};

use taranis_archive::{
    __private::{IntegrityCounter, PAGE, SECTOR},
    segment::SegmentName,
};
use taranis_runtime::{__private::FileDamage, cycle::Rng, sim::Act};

use super::Scenario;
use crate::{
    consensus::output::TERM_LENGTH,
    storage::recording_log::layout::{self, Kind},
    testkit::sim::{Bug, SimError, cluster::SimCluster, configs::DATA_DIR},
};

/// A member is killed again within this time after it has started, while it may be repairing.
const KILL_WITHIN_NS: u64 = 300_000_000;

/// Which of a member's files may be damaged.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Share {
    /// Every file, at any place.
    Everything,
    /// Snapshots, and the even pages of the log. The output stream is spared.
    EvenPages,
    /// The odd pages of the log.
    OddPages,
}

/// Damages the members' files, some while they run and some while they are stopped. All members
/// must then serve the bids up to this total, and a scrub must leave no damage.
pub(super) fn inject(scenario: &mut Scenario<'_>, bids: usize) -> Result<(), SimError> {
    let (members, mut rng) = (scenario.options.members, scenario.rng.fork());
    scenario.wait_for_followers()?;
    // The crashes so far must have left nothing that looks like damage, or it must be repaired.
    scrub(scenario)?;
    scenario.cluster.observer.rules.release_leader();
    let mut order: Vec<usize> = (0..members).collect();
    rng.shuffle(&mut order);
    let stopped: Vec<usize> = (0..members).filter(|_| rng.u8(..3) > 0).collect();
    stopped.iter().for_each(|member| kill(scenario, *member));
    let mut names = Vec::new();
    for (&member, share) in order
        .iter()
        .zip([Share::Everything, Share::EvenPages, Share::OddPages])
    {
        for _ in 0..rng.usize(1..8) {
            names.extend(damage_one(
                scenario,
                member,
                share,
                stopped.contains(&member),
                &mut rng,
            ));
        }
    }
    scenario.let_send(bids);
    for &member in &stopped {
        start(scenario, member, &names)?;
    }
    if let Some(&member) = rng.choice(&stopped) {
        scenario.pass_until(scenario.cluster.now_ns() + rng.u64(..KILL_WITHIN_NS))?;
        kill(scenario, member);
        start(scenario, member, &names)?;
    }
    scenario.wait_for_bids("bids answered in spite of damage", bids)?;
    scenario.wait_for_all("all members to be back after damage")?;
    scrub(scenario)
}

fn kill(scenario: &mut Scenario<'_>, member: usize) {
    if let Some(process) = scenario.cluster.machines[member].process.take() {
        scenario.cluster.simulation.act(Act::Kill(process));
    }
    scenario.cluster.observer.on_kill(member);
}

/// Starts a member. If it refuses and names a damaged file other than a recording's, an operator
/// replaces its disk.
fn start(scenario: &mut Scenario<'_>, member: usize, damaged: &[String]) -> Result<(), SimError> {
    match scenario.start(member) {
        Err(SimError::Start { cause, .. })
            if damaged.iter().any(|it| cause.to_string().contains(it)) =>
        {
            tracing::warn!("member {member} gets a new disk: {cause}");
            kill(scenario, member);
            scenario.cluster.wipe(member);
            scenario.start(member)
        }
        started => started,
    }
}

/// Has every member scrub its archive, and waits until none knows of any damage.
fn scrub(scenario: &mut Scenario<'_>) -> Result<(), SimError> {
    if scenario.bug == Some(Bug::UnverifiedDisks) {
        return Ok(());
    }
    let members = 0..scenario.options.members;
    members
        .clone()
        .for_each(|member| scenario.cluster.observer.request_scrub(member));
    let mut snapshot_ns = scenario.cluster.now_ns();
    scenario.wait("a scrub to leave no damage", |scenario| {
        // Damage in a part of the log that the others have purged goes with the next purge.
        if scenario.plan.has_purges && scenario.cluster.now_ns() > snapshot_ns + 10_000_000_000 {
            snapshot_ns = scenario.cluster.now_ns();
            scenario.cluster.observer.order_snapshot();
        }
        let observer = &scenario.cluster.observer;
        members.clone().all(|member| {
            observer.has_scrubbed(member)
                && observer.integrity(member, IntegrityCounter::DamagedBytes) == Some(0)
        })
    })
}

/// Returns the first segment of a member's output stream, and the position at which its data begins.
/// Only that stream has such long segments.
pub(crate) fn output_start(cluster: &SimCluster, member: usize) -> Option<(SegmentName, i64)> {
    let (host, directory) = (cluster.host(member), Path::new(DATA_DIR).join("archive"));
    let files = cluster.simulation.list(host, &directory).ok()?;
    let long = files
        .iter()
        .filter(|it| it.len >= TERM_LENGTH.cast_unsigned());
    let segments = long.filter_map(|it| SegmentName::parse(&it.name).ok().flatten());
    let first = segments.min_by_key(|it| it.base)?;
    let bytes = cluster
        .simulation
        .read_file(host, &first.path_in(&directory))
        .ok()?;
    let offset = bytes
        .iter()
        .position(|byte| *byte != 0)
        .unwrap_or(bytes.len());
    Some((first, first.base + offset as i64))
}

/// Damages one place in a member's files. Returns the file's name unless it is a recording's.
fn damage_one(
    scenario: &mut Scenario<'_>,
    member: usize,
    share: Share,
    is_stopped: bool,
    rng: &mut Rng,
) -> Option<String> {
    // A member that has installed a snapshot cannot supply the output before it.
    let others = (0..scenario.options.members).filter(|it| *it != member);
    let supplied = others
        .filter_map(|it| Some(output_start(&scenario.cluster, it)?.1))
        .min();
    let spared = output_start(&scenario.cluster, member)
        .filter(|(_, start)| share != Share::Everything || supplied.is_none_or(|it| it > *start))
        .map(|(first, _)| format!("{}-", first.recording_id));
    let (host, simulation) = (
        scenario.cluster.host(member),
        &mut scenario.cluster.simulation,
    );
    let [archive, cluster] = ["archive", "cluster"].map(|it| Path::new(DATA_DIR).join(it));
    let recording_log = simulation
        .read_file(host, &cluster.join(layout::FILE_NAME))
        .ok()?;
    let mut entries = layout::entries(&recording_log)
        .unwrap_or_default()
        .into_iter();
    let log_id = entries
        .find(|it| it.kind == Kind::Term)
        .map(|it| it.recording_id);
    let mut files: Vec<(PathBuf, String, Option<SegmentName>)> = Vec::new();
    for directory in [archive, cluster] {
        for name in simulation
            .list(host, &directory)
            .ok()?
            .into_iter()
            .map(|it| it.name)
        {
            let segment = SegmentName::parse(&name).ok().flatten();
            let in_log = segment.filter(|it| Some(it.recording_id) == log_id);
            let may_be_damaged = match share {
                _ if spared.as_ref().is_some_and(|it| name.starts_with(it)) => false,
                // A running member does not read its small files.
                Share::Everything => is_stopped || segment.is_some() || name.ends_with(".sum"),
                Share::EvenPages => segment.is_some(),
                Share::OddPages => in_log.is_some(),
            };
            files.extend(may_be_damaged.then(|| (directory.join(&name), name, in_log)));
        }
    }
    let (path, name, in_log) = rng.choice(files)?;
    let bytes = simulation.read_file(host, &path).ok()?;
    let used = bytes.iter().rposition(|byte| *byte != 0)? + 1;
    // The end of a file is the place that recovery could take for a torn tail.
    let within = if rng.u8(..4) == 0 {
        used.min(SECTOR as usize)
    } else {
        used
    };
    let at = rng.usize(used - within..used);
    let page = at / PAGE as usize;
    if in_log.is_some()
        && share != Share::Everything
        && page.is_multiple_of(2) != (share == Share::EvenPages)
    {
        return None;
    }
    let sector = |at: usize| {
        let start = at / SECTOR as usize * SECTOR as usize;
        start..used.min(start + SECTOR as usize)
    };
    let (own, other) = (sector(at), sector(rng.usize(..used)));
    let (kind, at, new) = match rng.u8(..5) {
        0 => ("a zeroed sector", own.start, vec![0; own.len()]),
        1 => ("a lost write", at & !31, vec![0; own.end - (at & !31)]),
        2 => (
            "a misdirected write",
            own.start,
            bytes[other].iter().copied().take(own.len()).collect(),
        ),
        // The page that a process is writing is in the page cache.
        3 if is_stopped || (page + 1) * (PAGE as usize) < used => {
            ("an unreadable page", at, Vec::new())
        }
        _ => ("a flipped bit", at, vec![bytes[at] ^ 1 << rng.u8(..8)]),
    };
    tracing::warn!("member {member} gets {kind} at offset {at} of {name}");
    let damage = if new.is_empty() {
        FileDamage::Unreadable
    } else {
        FileDamage::Bytes(&new)
    };
    damage.apply(simulation, host, &path, at as u64).ok()?;
    Some(name).filter(|it| !it.ends_with(".rec") && !it.ends_with(".sum"))
}
