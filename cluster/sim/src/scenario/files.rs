//! The faults of single files (09 §19.4 V).

use std::{
    collections::BTreeMap,
    io,
    ops::Range,
    path::{Path, PathBuf},
};

use taranis_archive::{
    catalog::{self, Catalog},
    checksum::Checksum,
    segment::SegmentName,
    sums::{PAGE, SECTOR},
};
use taranis_runtime::{
    cycle::Rng,
    sim::{FileDamage, SimAction},
};

use super::{Scenario, budget::EVERYWHERE, nodes::Nodes, settings};
use crate::{
    cluster::SimCluster,
    configs::{CONFIG_DIR, DATA_DIR},
    plan::{Feature, Kind},
};
use taranis_cluster::{
    consensus::output,
    module::ModuleContext,
    storage::{
        node_state,
        recording_log::layout::{self, NO_SERVICE},
    },
};

/// What a recording holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stream {
    Log,
    Output,
    Snapshot,
}

/// The files of a disk, or some of them, as they were at one time.
#[derive(Default)]
pub(super) struct Copies {
    files: Vec<(PathBuf, Vec<u8>)>,
    /// The names of the node's damaged files at that time.
    damaged: Vec<String>,
}

impl Copies {
    /// Copies all files of a node but its mark files.
    pub(super) fn of_all(nodes: &Nodes<'_>, node: usize) -> Self {
        let cluster = &nodes.cluster;
        let copy = |path: PathBuf| Some((path.clone(), read(cluster, node, &path)?));
        Self {
            files: paths(cluster, node).into_iter().filter_map(copy).collect(),
            damaged: nodes.all[node].damaged_files.clone(),
        }
    }

    pub(super) fn only(mut self, is_wanted: impl Fn(&Path) -> bool) -> Self {
        self.files.retain(|(path, _)| is_wanted(path));
        self
    }

    pub(super) fn emptied(mut self) -> Self {
        self.files.iter_mut().for_each(|(_, bytes)| bytes.clear());
        self
    }

    pub(super) fn paths(&self) -> impl Iterator<Item = &Path> {
        self.files.iter().map(|(path, _)| &**path)
    }

    /// Returns these files of recordings, with what the `present` ones have gained since at their ends.
    /// Any other file is left out unless it is still missing or empty.
    pub(super) fn merged_with(mut self, present: &Self) -> Self {
        self.files.retain_mut(|(path, bytes)| {
            let Some((_, newer)) =
                (present.files.iter()).find(|it| it.0 == *path && !it.1.is_empty())
            else {
                return true;
            };
            // The last checksum is that of a sector which may have grown.
            let end = used(bytes).map_or(0, |it| it.end);
            let end = match path.extension().and_then(|it| it.to_str()) {
                Some("rec") => end,
                Some("sum") => end.saturating_sub(1) & !7,
                _ => return false,
            };
            if newer.get(end..).and_then(used).is_some() {
                bytes.truncate(end);
                bytes.extend(&newer[end..]);
            }
            true
        });
        self
    }

    /// Kills a node, and puts the files in place of those that it has.
    pub(super) fn restore(self, nodes: &mut Nodes<'_>, node: usize) {
        nodes.kill(node);
        nodes.all[node].damaged_files.extend(self.damaged);
        let host = nodes.cluster.host(node);
        for (path, bytes) in self.files {
            let written = nodes.cluster.simulation.write_file(host, &path, &bytes);
            written.expect("the disk has held these files before");
        }
    }
}

/// The bytes of a file that a fault has damaged.
pub(super) struct Damaged {
    node: usize,
    path: PathBuf,
    /// The offset of each changed byte, and what it was changed to. It is empty if the file is unreadable.
    changes: Vec<(usize, u8)>,
}

impl Damaged {
    fn since(before: &[u8], cluster: &SimCluster, node: usize, path: &Path) -> Self {
        let after = read(cluster, node, path).into_iter().flatten().enumerate();
        Self {
            node,
            path: path.to_owned(),
            changes: after
                .filter(|(at, it)| before.get(*at) != Some(it))
                .collect(),
        }
    }

    /// Returns whether the file still exists, and is unreadable or has one of the wrong bytes.
    pub(super) fn remains(&self, cluster: &SimCluster) -> bool {
        match cluster.read_file(self.node, &self.path) {
            Ok(bytes) => (self.changes.iter()).any(|(at, it)| bytes.get(*at) == Some(it)),
            Err(error) => error.kind() != io::ErrorKind::NotFound,
        }
    }
}

pub(super) fn path_of(directory: &str, name: &str) -> PathBuf {
    Path::new(DATA_DIR).join(directory).join(name)
}

pub(super) fn is_of_archive(path: &Path) -> bool {
    path.starts_with(path_of("archive", ""))
}

fn name_of(path: &Path) -> &str {
    path.file_name().and_then(|it| it.to_str()).unwrap_or("")
}

fn read(cluster: &SimCluster, node: usize, path: &Path) -> Option<Vec<u8>> {
    cluster.read_file(node, path).ok()
}

fn read_in(cluster: &SimCluster, node: usize, directory: &str, name: &str) -> Option<Vec<u8>> {
    read(cluster, node, &path_of(directory, name))
}

/// Returns the paths of a node's files, without the mark files.
pub(super) fn paths(cluster: &SimCluster, node: usize) -> Vec<PathBuf> {
    let all = cluster.paths(node).into_iter();
    all.filter(|it| !name_of(it).contains("-mark")).collect()
}

/// Returns whether a node has confirmed the identity of its cluster.
pub(super) fn has_identity(cluster: &SimCluster, node: usize) -> bool {
    (cluster.record_on(node)).is_some_and(|it| it.ownership.claim.confirmed().is_some())
}

/// Returns whether a member has recorded its cluster outside its directories.
pub(super) fn has_record(cluster: &SimCluster, node: usize) -> bool {
    let files = (cluster.simulation).list(cluster.host(node), Path::new(CONFIG_DIR));
    let mut files = files.into_iter().flatten();
    has_identity(cluster, node) && files.any(|it| it.name.ends_with(".identity"))
}

/// Returns whether the page after the end of a node's log has been written.
pub(super) fn has_zeros(scenario: &mut Scenario<'_>, node: usize) -> Option<bool> {
    let path = (segments_of(scenario, node, Stream::Log).pop()?).path_in(&path_of("archive", ""));
    let (cluster, mut unwritten) = (&mut scenario.nodes.cluster, None);
    let bytes = read(cluster, node, &path)?;
    let at = used(&bytes)?.end.next_multiple_of(PAGE as usize) + 2 * PAGE as usize;
    cluster
        .simulation
        .start("tool", cluster.host(node), |place| {
            unwritten = place.disk().next_unwritten(&path, at as u64).ok();
            Vec::new()
        });
    Some(at < bytes.len() && unwritten?.is_none_or(|it| it.start > at as u64))
}

fn entries(cluster: &SimCluster, node: usize) -> impl Iterator<Item = layout::Entry> {
    let file = read_in(cluster, node, "cluster", layout::FILE_NAME).unwrap_or_default();
    layout::entries(&file).into_iter().flatten()
}

/// Returns the recordings that a node's recording log lists.
pub(super) fn listed(cluster: &SimCluster, node: usize) -> impl Iterator<Item = i64> {
    entries(cluster, node).map(|it| it.recording_id)
}

/// Returns the base positions of a node's terms.
pub(super) fn terms(cluster: &SimCluster, node: usize) -> BTreeMap<i64, i64> {
    let terms = entries(cluster, node).filter(layout::Entry::is_valid_term);
    terms
        .map(|it| (it.leadership_term_id, it.term_base_log_position))
        .collect()
}

pub(super) fn catalog(
    cluster: &SimCluster,
    node: usize,
    checksum: Option<Checksum>,
) -> Option<Catalog> {
    let file = read_in(cluster, node, "archive", catalog::layout::FILE_NAME)?;
    Catalog::decode(&file, checksum).ok()
}

/// Returns the log position of a node's latest snapshot.
pub(super) fn latest_snapshot(cluster: &SimCluster, node: usize) -> Option<i64> {
    let snapshots = entries(cluster, node);
    let snapshots = snapshots.filter(|it| it.is_valid_snapshot() && it.service_id == NO_SERVICE);
    snapshots.map(|it| it.log_position).max()
}

/// Returns the segment files of a node's recordings of one kind, in ascending order.
pub(crate) fn segments(
    cluster: &SimCluster,
    node: usize,
    stream: Stream,
    checksum: Option<Checksum>,
) -> Vec<SegmentName> {
    let Some(catalog) = catalog(cluster, node, checksum) else {
        return Vec::new();
    };
    let log_stream_id = ModuleContext::default().log_stream_id;
    let is_wanted = |segment: &SegmentName| {
        (catalog.get(segment.recording_id)).is_some_and(|it| match it.stream_id {
            output::STREAM_ID => stream == Stream::Output,
            id if id == log_stream_id => stream == Stream::Log,
            _ => stream == Stream::Snapshot,
        })
    };
    let all = paths(cluster, node).into_iter();
    let all = all.filter_map(|it| SegmentName::parse(name_of(&it)).ok().flatten());
    let mut wanted: Vec<_> = all.filter(is_wanted).collect();
    wanted.sort_by_key(|it| (it.recording_id, it.base));
    wanted
}

/// Returns the offsets from a file's first byte that is not zero to its last one.
fn used(bytes: &[u8]) -> Option<Range<usize>> {
    Some(bytes.iter().position(|it| *it != 0)?..bytes.iter().rposition(|it| *it != 0)? + 1)
}

/// Returns the path and the bytes of a voter's segment, and the positions in it that hold data. Those of
/// the log are committed.
fn data_of(
    scenario: &Scenario<'_>,
    voter: usize,
    stream: Stream,
    segment: SegmentName,
) -> Option<(PathBuf, Vec<u8>, Range<i64>)> {
    let path = segment.path_in(&path_of("archive", ""));
    let bytes = read(&scenario.nodes.cluster, voter, &path)?;
    let used = used(&bytes)?;
    let mut positions = segment.base + used.start as i64..segment.base + used.end as i64;
    if stream == Stream::Log {
        positions.end = positions.end.min(scenario.budget.committed(voter));
    }
    (!positions.is_empty()).then_some((path, bytes, positions))
}

fn segments_of(scenario: &Scenario<'_>, voter: usize, stream: Stream) -> Vec<SegmentName> {
    let checksum = settings::checksum(scenario.plan, voter);
    segments(&scenario.nodes.cluster, voter, stream, checksum)
}

/// Damages one page of a voter's recording, if another voter has a good copy of that page.
pub(super) fn damage_recording(
    scenario: &mut Scenario<'_>,
    voter: usize,
    stream: Stream,
    rng: &mut Rng,
) -> Option<()> {
    // A member syncs its log at a snapshot, and only then can it tell damage from a lost write.
    let synced = latest_snapshot(&scenario.nodes.cluster, voter).unwrap_or(0) & -PAGE;
    let must_be_synced = stream == Stream::Log && synced > 0 && scenario.plan.may_lose_data();
    let end = if must_be_synced { synced } else { i64::MAX };
    let mut segments = segments_of(scenario, voter, stream);
    segments.retain(|it| it.base < end);
    let segment = rng.choice(segments)?;
    let (path, bytes, data) = data_of(scenario, voter, stream, segment)?;
    let data = Some(data.start..data.end.min(end)).filter(|it| !it.is_empty())?;
    scenario.budget.on_synced(voter, synced);
    let position = place_in(&data, rng);
    let page = position - position % PAGE;
    let hit = page.max(data.start)..data.end.min(page + PAGE);
    let has_copy = |other: &usize| match stream {
        _ if *other == voter => false,
        Stream::Snapshot => {
            let latest = |node| latest_snapshot(&scenario.nodes.cluster, node);
            scenario.budget.is_intact(*other, stream, &EVERYWHERE)
                && latest(*other) >= latest(voter).max(Some(0))
        }
        Stream::Log | Stream::Output => {
            let theirs = segments_of(scenario, *other, stream).into_iter();
            let mut theirs = theirs.filter(|it| it.base == segment.base);
            let covers = |it: Range<i64>| it.start <= hit.start && hit.end <= it.end;
            scenario.budget.is_intact(*other, stream, &hit)
                && theirs
                    .any(|it| data_of(scenario, *other, stream, it).is_some_and(|it| covers(it.2)))
        }
    };
    let (shape, losses) = (&scenario.plan.shape, scenario.plan.page_cache_losses());
    let offset = |position: i64| (position - segment.base) as usize;
    let sums = read(&scenario.nodes.cluster, voter, &path.with_extension("sum"));
    let sum = |at| used(sums.as_ref()?.chunks(8).nth(offset(at) / SECTOR as usize)?);
    let is_unverified = |at| stream == Stream::Log && shape.sync_level > 0 && sum(at).is_none();
    // Without checksums, only a third copy settles a difference, and zeros in the last write end a log.
    let needs_third = losses > 1 && is_unverified(hit.end - 1);
    let keeper = (0..shape.voters).filter(has_copy).nth(needs_third.into())?;
    let next_term = (offset(position) + 1).next_multiple_of(shape.term_length.0 as usize);
    let may_be_zeroed = losses == 0 || !is_unverified(position) || used(&bytes)?.end > next_term;
    // Only what is on a disk can rot, and the good copy must survive a power failure too.
    for node in [voter, keeper] {
        scenario.nodes.apply(node, SimAction::WriteBack);
        scenario.budget.on_write_back(node);
    }
    scenario.budget.on_damage(voter, stream, hit.clone());
    // The page that a process is writing is in the page cache.
    let may_be_unreadable = !scenario.nodes.is_up(voter) || hit.end < data.end;
    let unit = if may_be_unreadable { PAGE } else { SECTOR };
    scenario.budget.has_partial_sector |= stream == Stream::Log && position >= data.end & -unit;
    let place = Place {
        path: &path,
        bytes: &bytes[..offset(data.end)],
        at: offset(position),
    };
    let cluster = &mut scenario.nodes.cluster;
    damage(cluster, voter, place, may_be_zeroed, may_be_unreadable, rng)?;
    if stream != Stream::Output {
        let damaged = Damaged::since(&bytes, cluster, voter, &path);
        scenario.budget.await_repair(voter, damaged);
    }
    Some(())
}

/// Returns a random place. Many are at the end, which recovery could take for a torn tail.
fn place_in(data: &Range<i64>, rng: &mut Rng) -> i64 {
    let reach = if rng.u8(..4) == 0 { SECTOR } else { data.end };
    rng.i64(data.start.max(data.end - reach)..data.end)
}

/// A place in a file.
struct Place<'a> {
    path: &'a Path,
    /// The file's bytes, up to the end of what may be damaged.
    bytes: &'a [u8],
    at: usize,
}

fn damage(
    cluster: &mut SimCluster,
    node: usize,
    Place { path, bytes, at }: Place<'_>,
    may_be_zeroed: bool,
    may_be_unreadable: bool,
    rng: &mut Rng,
) -> Option<()> {
    let sector = |at: usize| {
        let start = at - at % SECTOR as usize;
        start..bytes.len().min(start + SECTOR as usize)
    };
    let (own, other) = (sector(at), sector(rng.usize(..bytes.len())));
    let (kind, at, new) = match rng.u8(..5) {
        0 if may_be_zeroed => ("a zeroed sector", own.start, vec![0; own.len()]),
        1 if may_be_zeroed => ("a lost write", at & !31, vec![0; own.end - (at & !31)]),
        2 => {
            let misdirected = bytes[other].iter().copied().take(own.len());
            ("a misdirected write", own.start, misdirected.collect())
        }
        3 if may_be_unreadable => ("an unreadable page", at, Vec::new()),
        _ => ("a flipped bit", at, vec![bytes[at] ^ 1 << rng.u8(..8)]),
    };
    tracing::warn!("node{node} gets {kind} at offset {at} of {}", name_of(path));
    let damage = if new.is_empty() {
        FileDamage::Unreadable
    } else {
        FileDamage::Bytes(&new)
    };
    let host = cluster.host(node);
    damage
        .apply(&mut cluster.simulation, host, path, at as u64)
        .ok()
}

/// Makes the writes to one of a node's files fail.
pub(super) fn fail_writes(scenario: &mut Scenario<'_>, node: usize, rng: &mut Rng) -> Option<()> {
    let nodes = &mut scenario.nodes;
    let path = rng.choice(paths(&nodes.cluster, node))?;
    tracing::warn!("node{node} cannot write {}", name_of(&path));
    nodes.apply(node, |host| SimAction::FailWrites(host, &path));
    Some(())
}

/// Damages, deletes or truncates one file of a voter, or returns the copy that will be stale.
pub(super) fn harm_file(
    scenario: &mut Scenario<'_>,
    voter: usize,
    kind: Kind,
    rng: &mut Rng,
) -> Option<Copies> {
    // The manual says that a member cannot tell an older version of these from the current one.
    let mut undetected = vec![layout::FILE_NAME];
    let has_copy = scenario.plan.shape.sync_level > 0 || scenario.plan.has(Feature::Roster);
    undetected.extend((!has_copy).then_some(node_state::FILE_NAME));
    let last = segments_of(scenario, voter, Stream::Log)
        .pop()
        .filter(|_| rng.bool());
    let last = last.map(|it| it.path_in(&path_of("archive", "")));
    let mut all = paths(&scenario.nodes.cluster, voter);
    all.retain(|it| kind != Kind::StaleFile || !undetected.contains(&name_of(it)));
    let path = last.or_else(|| rng.choice(all))?;
    let nodes = &mut scenario.nodes;
    if kind != Kind::StaleFile {
        nodes.kill(voter);
    }
    let bytes = read(&nodes.cluster, voter, &path)?;
    let host = nodes.cluster.host(voter);
    let data = used(&bytes)?;
    let at = place_in(&(0..data.end as i64), rng) as usize;
    let is_of_recording = path.extension().is_some_and(|e| e == "rec" || e == "sum");
    if is_of_recording {
        for stream in [Stream::Log, Stream::Output, Stream::Snapshot] {
            scenario.budget.on_damage(voter, stream, EVERYWHERE);
        }
    } else {
        nodes.all[voter]
            .damaged_files
            .push(name_of(&path).to_owned());
    }
    tracing::warn!("{kind} of node{voter} hits {}", name_of(&path));
    let simulation = &mut nodes.cluster.simulation;
    match kind {
        Kind::StaleFile => {
            return Some(Copies {
                files: vec![(path, bytes)],
                damaged: Vec::new(),
            });
        }
        Kind::TruncateFile => simulation.write_file(host, &path, &bytes[..at]).ok()?,
        Kind::DeleteFile => {
            simulation.remove_file(host, &path).ok()?;
            if is_of_recording && rng.bool() {
                // The segment may have no checksums yet.
                let _ = simulation.remove_file(host, &path.with_extension("sum"));
            }
        }
        _ => {
            let (path, bytes) = (&*path, &bytes[..data.end]);
            let place = Place { path, bytes, at };
            damage(&mut nodes.cluster, voter, place, true, true, rng)?;
        }
    }
    nodes.apply(voter, SimAction::WriteBack);
    Some(Copies::default())
}
