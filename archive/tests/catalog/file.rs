//! Tests of how the catalog file is opened at startup and written asynchronously (06 §3.1).

use std::path::Path;

use taranis_archive::{
    catalog::{
        self, Catalog, CatalogFile, Changes, Room, Stop,
        layout::{FILE_NAME, HEADER_LENGTH},
    },
    checksum::Checksum,
};
use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    cycle::{Cycle, Queues},
    io::{
        BlockingOp, BlockingOps, Completion, Disk, Durability, FileAccess, FileOps, IoFailure,
        MemoryDisk, Opening, OsDisk, Outcome, Ticket, blocking::BLOCKING_OPS_PER_AGENT,
        completions,
    },
    testing::{
        dir::FreshDir,
        held::{HeldOp, HeldQueues},
    },
};

use super::{plain::run, stream::new_recording};

const DIRECTORY: &str = "/archive";

/// A catalog is created with the configured capacity, and has at least that capacity when it is
/// reopened (06 §3.1).
#[test]
fn a_catalog_is_created_with_its_capacity_and_never_shrinks_when_reopened() {
    let mut disk = MemoryDisk::default();
    let directory = Path::new(DIRECTORY);
    let path = directory.join(FILE_NAME);
    let created = catalog::open(&mut disk, directory, 1 << 16, None).unwrap();
    assert_eq!(disk.read(&path).unwrap(), created.image());
    let grown = catalog::open(&mut disk, directory, 1 << 17, None).unwrap();
    assert_eq!(grown.capacity(), 1 << 17);
    assert_eq!(disk.read(&path).unwrap().len(), 1 << 17);
    let kept = catalog::open(&mut disk, directory, 1 << 10, None).unwrap();
    assert_eq!(kept.capacity(), 1 << 17);
}

/// An interrupted creation leaves an empty or zero-filled file, which is safe to overwrite.
#[test]
fn an_interrupted_creation_is_repeated() {
    for left in [&b""[..], &[0; 4096]] {
        let mut disk = MemoryDisk::default();
        let directory = Path::new(DIRECTORY);
        disk.create_directory(directory).unwrap();
        disk.create(&directory.join(FILE_NAME), left, 0).unwrap();
        let opened = catalog::open(&mut disk, directory, 1 << 16, None).unwrap();
        assert_eq!(
            disk.read(&directory.join(FILE_NAME)).unwrap(),
            opened.image()
        );
    }
}

/// A power cut can preserve a file's name but lose its content. An empty catalog must not make the
/// archive forget recordings whose segment files exist.
#[test]
fn a_missing_or_blank_catalog_beside_segment_files_is_refused_and_left_unchanged() {
    let directory = Path::new(DIRECTORY);
    let path = directory.join(FILE_NAME);
    for left in [None, Some(&b""[..]), Some(&[0; 4096])] {
        let mut disk = MemoryDisk::default();
        disk.create_directory(directory).unwrap();
        disk.create(&directory.join("5-0.rec"), &[], 0).unwrap();
        if let Some(left) = left {
            disk.create(&path, left, 0).unwrap();
        }
        let refused = catalog::open(&mut disk, directory, 1 << 16, None).unwrap_err();
        let refused = refused.to_string();
        assert!(
            refused.starts_with("/archive/archive.catalog: the catalog is missing or blank")
                && refused.contains("5-0.rec"),
            "{refused}"
        );
        assert_eq!(disk.read(&path).ok().as_deref(), left);
    }
}

/// Opens a catalog file, and returns the original channel that its recording then has on disk.
fn channel_after_opening(file: &[u8]) -> String {
    let (mut disk, directory) = (MemoryDisk::default(), Path::new(DIRECTORY));
    disk.create_directory(directory).unwrap();
    disk.create(&directory.join(FILE_NAME), file, 0).unwrap();
    let opened = catalog::open(&mut disk, directory, 0, None).unwrap();
    let stored = Catalog::decode(&disk.read(&directory.join(FILE_NAME)).unwrap(), None).unwrap();
    assert_eq!(opened.get(0), stored.get(0));
    opened.get(0).unwrap().original_channel.clone()
}

#[test]
fn the_alias_of_a_snapshot_or_an_output_stream_survives_damage_to_one_of_its_copies() {
    for alias in ["alias=snapshot", "alias=cluster-0-service-0-output"] {
        let channel = format!("aeron:ipc?{alias}|session-id=123");
        let (mut catalog, mut new) = (Catalog::new(1_024, None), new_recording(0, 1 << 20, 123));
        (new.stripped_channel, new.original_channel) = (channel.clone(), channel.clone());
        drop(catalog.added(new).unwrap());
        let sound = catalog.image();
        let stripped = sound.windows(6).position(|it| it == b"aeron:").unwrap();
        let original = stripped + channel.len() + 4;
        let has_alias =
            |it: &str| it.starts_with("aeron:ipc?") && it.split(['?', '|']).any(|it| it == alias);
        for at in stripped + channel.find('|').unwrap()..original + channel.len() {
            let mut file = sound.clone();
            file[at..].fill(0);
            assert!(has_alias(&channel_after_opening(&file)), "zeros from {at}");
        }
        for (at, bit) in (0..channel.len()).flat_map(|at| (0..7).map(move |bit| (at, bit))) {
            let mut file = sound.clone();
            file[stripped + at] ^= 1 << bit;
            assert_eq!(channel_after_opening(&file), channel);
            file.swap(stripped + at, original + at);
            // Either copy could be the right one if they differ in an id.
            let is_other_id = sound[original + at] == b'0' && file[original + at].is_ascii_digit();
            let found = channel_after_opening(&file);
            assert_eq!(has_alias(&found), !is_other_id, "{found:?}");
        }
    }
}

#[test]
fn a_deliberate_edit_changes_the_owner_of_a_snapshot() {
    let owners = ["cluster0.member0.snapshot", "cluster0.member1.snapshot"];
    let channels = owners.map(|it| format!("aeron:ipc?taranis-owner={it}"));
    let (mut catalog, mut new) = (Catalog::new(1_024, None), new_recording(0, 1 << 20, 123));
    new.original_channel.clone_from(&channels[0]);
    drop(catalog.added(new).unwrap());
    let first = catalog.get(0).unwrap().clone();
    let found = |it: &Catalog| {
        owners.map(|owner| it.get(0).unwrap().is_of(first.stream_id, owner.as_bytes()))
    };
    assert_eq!(found(&catalog), [true, false]);
    for (channel, expected) in [("aeron:ipc", [false; 2]), (&channels[1], [false, true])] {
        drop(catalog.channel_updated(0, channel, "aeron:ipc").unwrap());
        assert_eq!(found(&catalog), expected);
    }
    let copy = first.clone().empty_copy();
    drop(catalog.replaced(0, copy).unwrap());
    assert_eq!(found(&catalog), [true, false]);
}

#[test]
fn zeros_that_shorten_a_stripped_alias_do_not_replace_the_original_channel() {
    for alias in ["snapshots", "cluster-0-service-0-outputs"] {
        let stripped = format!("aeron:ipc?alias={alias}");
        let original = format!("{stripped}|mtu=4096");
        let (mut catalog, mut new) = (Catalog::new(1_024, None), new_recording(0, 1 << 20, 123));
        (new.stripped_channel, new.original_channel) = (stripped.clone(), original.clone());
        drop(catalog.added(new).unwrap());
        let mut file = catalog.image();
        let start = file.windows(6).position(|it| it == b"aeron:").unwrap();
        for at in (start..start + stripped.len()).rev() {
            file[at] = 0;
            assert_eq!(channel_after_opening(&file), original, "zeros from {at}");
        }
    }
}

/// Even at sync level 0, the catalog writes that add, truncate or purge a recording are synced. The
/// write that stops a recording is not.
#[test]
fn adding_truncating_and_purging_are_synced_but_stopping_is_not() {
    let (mut file, mut queues) = adopted_with(Durability::Taken);
    let mut catalog = Catalog::new(1 << 16, None);
    let mut forced = |changes: Changes, queues: &mut HeldQueues| {
        let mut forced = Vec::new();
        file.stage(changes);
        file.work(&mut queues.files, &mut queues.blocking_ops)
            .unwrap();
        while !file.is_idle() {
            let ops = queues.take_file_ops();
            let [
                HeldOp::Write {
                    ticket,
                    span,
                    durability,
                    ..
                },
            ] = &ops[..]
            else {
                panic!("{ops:?}");
            };
            forced.push(*durability == Durability::OnDisk);
            deliver_completion(&mut file, queues, *ticket, Outcome::Moved(span.len()));
        }
        forced
    };
    let (_, added) = catalog.added(new_recording(0, 65_536, 1)).unwrap();
    assert_eq!(forced(added, &mut queues), [true; 3]);
    let stop = Stop {
        position: 96,
        timestamp_ms: 1,
    };
    let stopped = catalog.stopped(0, stop).unwrap();
    assert_eq!(forced(stopped, &mut queues), [false]);
    let cut = catalog.stop_moved(0, 32).unwrap();
    assert_eq!(forced(cut, &mut queues), [true]);
    assert_eq!(forced(catalog.purged(0).unwrap(), &mut queues), [true]);
}

#[test]
fn a_damaged_catalog_is_refused_by_name_and_not_touched() {
    let mut disk = MemoryDisk::default();
    let directory = Path::new(DIRECTORY);
    disk.create_directory(directory).unwrap();
    let path = directory.join(FILE_NAME);
    disk.create(&path, &[1; 64], 0).unwrap();
    let text = catalog::open(&mut disk, directory, 1 << 16, None)
        .unwrap_err()
        .to_string();
    assert_eq!(
        text,
        "/archive/archive.catalog: incompatible catalog file version 1.1.1, archive software is 3.1.0"
    );
    assert_eq!(disk.read(&path).unwrap(), [1; 64]);
}

#[test]
fn a_zeroed_header_is_reported_as_damage_and_not_as_an_old_version() {
    let mut disk = MemoryDisk::default();
    let directory = Path::new(DIRECTORY);
    disk.create_directory(directory).unwrap();
    let bytes = [[0; 64], [1; 64]].concat();
    disk.create(&directory.join(FILE_NAME), &bytes, 0).unwrap();
    let opened = catalog::open(&mut disk, directory, 1 << 16, None);
    let text = opened.unwrap_err().to_string();
    assert!(
        text.contains("the header is damaged") && !text.contains("migrate"),
        "{text}"
    );
}

fn adopted() -> (CatalogFile, HeldQueues) {
    adopted_with(Durability::OnDisk)
}

fn adopted_with(durability: Durability) -> (CatalogFile, HeldQueues) {
    let mut queues = HeldQueues::new();
    let token = HeldQueues::token(FileAccess::Buffered, 0);
    let file = CatalogFile::adopt(
        DIRECTORY.into(),
        token,
        HEADER_LENGTH,
        durability,
        &mut queues.files,
    );
    queues.take_file_ops();
    (file.unwrap(), queues)
}

fn written(queues: &mut HeldQueues) -> (Ticket, u64, Vec<u8>) {
    match &queues.take_file_ops()[..] {
        [
            HeldOp::Write {
                ticket,
                span,
                at,
                durability: Durability::OnDisk,
                ..
            },
        ] => {
            let mut bytes = vec![0; span.len()];
            span.read(&mut bytes);
            (*ticket, *at, bytes)
        }
        other => panic!("{other:?}"),
    }
}

fn deliver_completion(
    file: &mut CatalogFile,
    queues: &mut HeldQueues,
    ticket: Ticket,
    outcome: Outcome,
) {
    let completion = Completion { ticket, outcome };
    let HeldQueues {
        files,
        blocking_ops,
    } = queues;
    assert!(file.take(completion, files, blocking_ops).is_none());
    file.work(files, blocking_ops).ok();
}

/// Each write starts only after the previous one has completed, so a crash leaves a prefix of the
/// writes.
#[test]
fn writes_are_sequential_and_a_short_write_is_resumed() {
    let (mut file, mut queues) = adopted();
    let mut catalog = Catalog::new(1 << 16, Some(Checksum::Crc32));
    let mut image = catalog.image();
    let (_, changes) = catalog.added(new_recording(0, 65_536, 1)).unwrap();
    let count = changes.len();
    let mark = file.stage(changes);
    file.work(&mut queues.files, &mut queues.blocking_ops)
        .unwrap();
    for step in 0..count {
        let (ticket, at, bytes) = written(&mut queues);
        assert!(!file.is_written(mark));
        let half = bytes.len() / 2;
        image[at as usize..at as usize + half].copy_from_slice(&bytes[..half]);
        deliver_completion(&mut file, &mut queues, ticket, Outcome::Moved(half));
        let (ticket, at, bytes) = written(&mut queues);
        image[at as usize..at as usize + bytes.len()].copy_from_slice(&bytes);
        deliver_completion(&mut file, &mut queues, ticket, Outcome::Moved(bytes.len()));
        assert_eq!(file.is_written(mark), step + 1 == count);
    }
    assert!(image == catalog.image());
    assert!(file.is_idle());
}

#[test]
fn a_failed_write_is_reported_and_nothing_more_is_written() {
    for outcome in [Outcome::Failed(IoFailure { errno: 28 }), Outcome::Moved(0)] {
        let (mut file, mut queues) = adopted();
        let mut catalog = Catalog::new(1 << 16, None);
        let (_, changes) = catalog.added(new_recording(0, 65_536, 1)).unwrap();
        let mark = file.stage(changes);
        file.work(&mut queues.files, &mut queues.blocking_ops)
            .unwrap();
        let (ticket, ..) = written(&mut queues);
        deliver_completion(&mut file, &mut queues, ticket, outcome);
        let failed = file
            .work(&mut queues.files, &mut queues.blocking_ops)
            .unwrap_err();
        assert!(
            failed
                .to_string()
                .starts_with("archive.catalog: writing failed: No space left")
        );
        assert!(queues.take_file_ops().is_empty());
        assert!(!file.is_written(mark));
    }
}

/// A full disk is detected before the catalog changes, and the file stays usable (06 §3.1,
/// deviation D-22).
#[test]
fn a_reservation_fails_on_a_full_disk_and_the_file_stays_usable() {
    let (mut file, mut queues) = adopted();
    let here = Room::Here { end: 4096 };
    let new_file = Room::NewFile { length: 8192 };
    let full = IoFailure { errno: 28 };
    for room in [here, new_file] {
        assert_eq!(file.has_room(room), Ok(false));
        file.work(&mut queues.files, &mut queues.blocking_ops)
            .unwrap();
        let ticket = match room {
            Room::Here { .. } => written(&mut queues).0,
            Room::NewFile { .. } => {
                let (unlinked, _) = queues.take_blocking_ops().remove(0);
                deliver_completion(&mut file, &mut queues, unlinked, Outcome::Done);
                queues.take_blocking_ops().remove(0).0
            }
        };
        deliver_completion(&mut file, &mut queues, ticket, Outcome::Failed(full));
        assert_eq!(file.has_room(room), Err(full));
    }
    // Once the disk has space again, the same reservation succeeds.
    assert_eq!(file.has_room(here), Ok(false));
    file.work(&mut queues.files, &mut queues.blocking_ops)
        .unwrap();
    let (ticket, at, zeros) = written(&mut queues);
    assert_eq!((at, zeros), (HEADER_LENGTH, vec![0; 4096 - 32]));
    deliver_completion(&mut file, &mut queues, ticket, Outcome::Moved(4096 - 32));
    assert_eq!(file.has_room(here), Ok(true));
}

/// A fully rewritten catalog replaces the old file even if other blocking operations fill the
/// archive's queue for a while.
#[test]
fn a_rewrite_waits_until_there_is_room_for_a_blocking_op() {
    let (mut file, mut queues) = adopted_with(Durability::Taken);
    let mut catalog = Catalog::new(1 << 16, None);
    let _ = catalog.added(new_recording(0, 65_536, 1)).unwrap();
    let room = catalog.room_to_update_channel(0, &long_channel(), "aeron:ipc");
    let room = room.unwrap();
    assert_eq!(file.has_room(room), Ok(false));
    file.work(&mut queues.files, &mut queues.blocking_ops)
        .unwrap();
    let (unlinked, _) = queues.take_blocking_ops().remove(0);
    deliver_completion(&mut file, &mut queues, unlinked, Outcome::Done);
    let (created, _) = queues.take_blocking_ops().remove(0);
    let token = HeldQueues::token(FileAccess::Buffered, 0);
    deliver_completion(&mut file, &mut queues, created, Outcome::File(token));
    assert_eq!(file.has_room(room), Ok(true));
    let changes = catalog.channel_updated(0, &long_channel(), "aeron:ipc");
    let mark = file.stage(changes.unwrap());
    queues.take_file_ops();
    file.work(&mut queues.files, &mut queues.blocking_ops)
        .unwrap();
    let (filled, _, image) = written(&mut queues);

    let path = std::path::PathBuf::from("a segment");
    while queues
        .blocking_ops
        .ask(BlockingOp::Unlink { path: path.clone() })
        .is_ok()
    {}
    deliver_completion(&mut file, &mut queues, filled, Outcome::Moved(image.len()));
    file.work(&mut queues.files, &mut queues.blocking_ops)
        .unwrap();
    assert_eq!(queues.take_blocking_ops().len(), BLOCKING_OPS_PER_AGENT);
    file.work(&mut queues.files, &mut queues.blocking_ops)
        .unwrap();
    let (renamed, blocking_op) = queues.take_blocking_ops().remove(0);
    assert!(
        matches!(blocking_op, BlockingOp::Rename { .. }),
        "{blocking_op:?}"
    );
    deliver_completion(&mut file, &mut queues, renamed, Outcome::Done);
    let released = match &queues.take_file_ops()[..] {
        [HeldOp::Release { ticket, .. }] => *ticket,
        other => panic!("{other:?}"),
    };
    deliver_completion(&mut file, &mut queues, released, Outcome::Done);
    assert!(file.is_written(mark));
}

type RoomOf = fn(&Catalog) -> Room;
type Edit = fn(&mut Catalog) -> Changes;

fn long_channel() -> String {
    format!("aeron:ipc?alias={}", "y".repeat(200))
}

/// Edits of each kind, each with a function that returns the file space it needs.
const EDITS: [(RoomOf, Edit); 8] = [
    ADDED,
    ADDED,
    ADDED,
    ADDED,
    ADDED,
    (
        |catalog| {
            catalog
                .room_to_update_channel(1, &long_channel(), "aeron:ipc")
                .unwrap()
        },
        |catalog| {
            catalog
                .channel_updated(1, &long_channel(), "aeron:ipc")
                .unwrap()
        },
    ),
    (
        |catalog| Room::Here { end: catalog.end() },
        |catalog| catalog.purged(3).unwrap(),
    ),
    ADDED,
];
const ADDED: (RoomOf, Edit) = (
    |catalog| catalog.room_to_add(&new_recording(0, 65_536, 6)).unwrap(),
    |catalog| catalog.added(new_recording(0, 65_536, 6)).unwrap().1,
);

/// An agent that applies the edits to a real file, each as soon as its space is available. It stops
/// when all edits are written.
struct Editor {
    directory: std::path::PathBuf,
    catalog: Catalog,
    edits: std::slice::Iter<'static, (RoomOf, Edit)>,
    pending: Option<Ticket>,
    file: Option<CatalogFile>,
}

impl Agent for Editor {
    fn name(&self) -> &str {
        "editor"
    }

    fn on_start(&mut self, cycle: &mut Cycle<'_>) -> Result<(), Fault> {
        let blocking_op = BlockingOp::OpenFile {
            path: self.directory.join(FILE_NAME),
            access: FileAccess::Buffered,
            opening: Opening::Existing,
        };
        self.pending = Some(
            BlockingOps::of(cycle)
                .ask(blocking_op)
                .map_err(Fault::stop)?,
        );
        Ok(())
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let completions: Vec<_> = completions::drain(cycle.mail).collect();
        for completion in completions {
            match (&mut self.file, completion.outcome) {
                (None, Outcome::File(token)) => {
                    let end = self.catalog.end();
                    let (directory, taken) = (self.directory.clone(), Durability::Taken);
                    let file = CatalogFile::adopt(directory, token, end, taken, FileOps::of(cycle));
                    self.file = Some(file.unwrap());
                }
                (Some(file), outcome) => {
                    let ticket = completion.ticket;
                    let completion = Completion { ticket, outcome };
                    let queues = Queues::of(cycle);
                    file.take(completion, queues.files, queues.blocking_ops);
                }
                (None, other) => panic!("{other:?}"),
            }
        }
        let Some(file) = &mut self.file else {
            return Ok(WorkStatus::Worked(0));
        };
        while let Some((room, edit)) = self.edits.as_slice().first()
            && file.has_room(room(&self.catalog)).unwrap()
        {
            file.stage(edit(&mut self.catalog));
            self.edits.next();
        }
        let queues = Queues::of(cycle);
        file.work(queues.files, queues.blocking_ops)
            .map_err(Fault::stop)?;
        if file.is_idle() && self.edits.len() == 0 {
            return Ok(WorkStatus::Finished);
        }
        Ok(WorkStatus::Worked(1))
    }
}

/// An edit that moves entries writes a new file, which atomically replaces the old one (06 §3.1,
/// replace).
#[test]
fn a_rewrite_replaces_the_file_and_later_writes_go_to_the_new_one() {
    let directory = FreshDir::on_disk("rewrite");
    let mut catalog = catalog::open(&mut OsDisk, directory.path(), 1024, None).unwrap();
    // This file is the leftover of an interrupted rewrite.
    std::fs::write(directory.join("archive.catalog.updated"), b"old").unwrap();
    run(Box::new(Editor {
        directory: directory.path().to_owned(),
        catalog: catalog.clone(),
        edits: EDITS.iter(),
        pending: None,
        file: None,
    }));
    for (_, edit) in EDITS {
        let _ = edit(&mut catalog);
    }
    let file = OsDisk.read(&directory.join(FILE_NAME)).unwrap();
    assert!(file == catalog.image());
    let names: Vec<String> = OsDisk
        .list(directory.path())
        .unwrap()
        .into_iter()
        .map(|entry| entry.name)
        .collect();
    assert_eq!(names, [FILE_NAME]);
}
