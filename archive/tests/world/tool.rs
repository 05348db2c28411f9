//! Runs the archive tool on an archive's files, and the archive on the files that the tool changed
//! (07 §10).

use std::{io, ops::ControlFlow, path::Path};

use taranis_archive::{
    catalog::layout::RawEntry,
    checksum::Checksum,
    tool::{self, ArchiveTool, Finding, ToolError, Verification},
};
use taranis_runtime::{
    io::{Disk, Entry},
    mem::dir_lock::{Owner, Predecessors},
    sim::Settings,
};

use crate::world::{MS, TERM, World};

/// A disk that fails after the given number of modifications.
pub(crate) struct FailingDisk<'a>(pub(crate) &'a mut dyn Disk, pub(crate) usize);

impl FailingDisk<'_> {
    fn change(&mut self) -> io::Result<&mut dyn Disk> {
        self.1 = self.1.checked_sub(1).ok_or(io::ErrorKind::Other)?;
        Ok(self.0)
    }
}

impl Disk for FailingDisk<'_> {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.0.read(path)
    }
    fn read_at(&self, path: &Path, at: u64, into: &mut [u8]) -> io::Result<usize> {
        self.0.read_at(path, at, into)
    }
    fn list(&self, directory: &Path) -> io::Result<Vec<Entry>> {
        self.0.list(directory)
    }
    fn create_directory(&mut self, path: &Path) -> io::Result<()> {
        self.change()?.create_directory(path)
    }
    fn create(&mut self, path: &Path, bytes: &[u8], len: u64) -> io::Result<()> {
        self.change()?.create(path, bytes, len)
    }
    fn write_at(&mut self, path: &Path, at: u64, bytes: &[u8]) -> io::Result<()> {
        self.change()?.write_at(path, at, bytes)
    }
    fn zero_from(&mut self, path: &Path, at: u64) -> io::Result<()> {
        self.change()?.zero_from(path, at)
    }
    fn sync(&mut self, path: &Path) -> io::Result<()> {
        self.change()?.sync(path)
    }
    fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        self.change()?.rename(from, to)
    }
    fn remove(&mut self, path: &Path) -> io::Result<()> {
        self.change()?.remove(path)
    }
    fn boot_id(&self) -> Option<u128> {
        None
    }
}

impl World {
    /// Creates three fsynced recordings of two segment files each.
    fn with_three(seed: u64) -> Self {
        let mut world = Self::with(Settings::seeded(seed), |storage| {
            storage.file_sync_level = 1;
        });
        for _ in 0..3 {
            world.record_all([992; 70]);
        }
        world
    }

    pub(crate) fn tool_until<T>(
        &mut self,
        changes: usize,
        work: impl FnOnce(&mut ArchiveTool<'_>) -> Result<T, ToolError>,
    ) -> Result<T, ToolError> {
        let me = Owner {
            pid: 99,
            start_ms: self.host_view().1.epoch_ms(),
        };
        self.with_files(|disk, names| {
            let mut disk = FailingDisk(disk, changes);
            let tool = ArchiveTool::open(&mut disk, names, Path::new("/archive"))?;
            work(&mut tool.take_over(me, Predecessors::default())?)
        })
    }

    pub(crate) fn tool<T>(
        &mut self,
        work: impl FnOnce(&mut ArchiveTool<'_>) -> Result<T, ToolError>,
    ) -> T {
        self.tool_until(usize::MAX, work).unwrap()
    }

    pub(crate) fn verified(
        &mut self,
        all_segments: bool,
        checksum: Option<Checksum>,
    ) -> Vec<String> {
        let verification = Verification {
            all_segments,
            checksum,
            ..Verification::default()
        };
        let findings = self.tool(|tool| tool.verify(verification, 0));
        findings
            .into_iter()
            .map(|(_, finding)| match finding {
                Finding::Damaged(words) => words,
                other => format!("{other:?}"),
            })
            .collect()
    }

    pub(crate) fn overwrite(&mut self, name: &str, at: u64, bytes: &[u8]) {
        let path = self.archive_file(name);
        self.with_files(|disk, _| disk.write_at(&path, at, bytes))
            .unwrap();
    }
}

#[test]
fn verifying_finds_damage_and_the_archive_starts_without_what_is_damaged() {
    let mut world = World::with_three(1);
    let refused = world.tool_until(0, |_| Ok(())).unwrap_err();
    assert!(matches!(refused, ToolError::Live(_)), "{refused}");
    world.stop_archive_after(0);
    assert_eq!(world.verified(true, None), ["Sound"; 3]);
    // Damage each recording: the start position in recording 0's catalog entry, the term id of a
    // frame in recording 1, and a whole segment file of recording 2.
    world.overwrite("archive.catalog", 32 + 32 + 40, &[1]);
    world.overwrite("1-0.rec", 2048 + 20, &[9]);
    world.remove_segment(2, 0);
    let refused = world.tool_until(usize::MAX, |tool| tool.compact());
    assert!(matches!(refused, Err(ToolError::Damaged { id: 0, .. })));
    assert_eq!(
        world.verified(false, None),
        [
            "startPosition=1: must be a non-negative multiple of 32",
            "Sound",
            "2-0.rec is missing"
        ]
    );
    assert_eq!(
        world.verified(true, None)[1],
        "1-0.rec, position 2048: termId=9 (expected=7)"
    );
    world.overwrite("1-0.rec", 2048 + 20, &[7]);
    assert_eq!(world.verified(true, None)[1], "Sound");
    world.lose_power();
    let known = [0, 1, 2].map(|id| world.ask(|session| session.stop_position(id)).is_ok());
    assert_eq!(known, [false, true, false]);
}

#[test]
fn checksums_that_were_added_later_find_a_changed_byte() {
    let mut world = World::with_three(1);
    world.stop_archive_after(0);
    for id in [0, 1] {
        world.tool(|tool| tool.checksum(Checksum::Crc32, Some(id)));
    }
    world.overwrite("1-0.rec", 1500, &[1]);
    let found = world.verified(true, Some(Checksum::Crc32));
    assert_eq!(found[0], "Sound");
    assert!(
        found[1].starts_with("1-0.rec, position 1024: recorded checksum="),
        "{found:?}"
    );
    assert_eq!(found[2], "its entry in the catalog has a wrong checksum");
}

#[test]
fn a_last_frame_that_may_be_torn_is_truncated_only_on_request() {
    let mut world = World::with_long_idle(1);
    let (mut publication, id, _) = world.record();
    // The last frame has only zeros in its second page, so it looks like a torn write.
    let end = world.publish(&mut publication, [992, 992, 992, 1300]);
    world.until_recorded(id, end);
    world.kill_archive_after(0);
    world.run_for(10_000 * MS);
    assert!(world.verified(true, None)[0].starts_with("Torn"));
    let verification = Verification {
        cut_torn_tail: true,
        ..Verification::default()
    };
    assert_eq!(
        world.tool(|tool| tool.verify(verification, 0)),
        [(id, Finding::Stopped(3072))]
    );
    assert_eq!(world.verified(true, None), ["Sound"]);
}

#[test]
fn orphans_are_the_files_outside_their_recordings() {
    let mut world = World::with_three(1);
    world
        .ask(|session| session.detach_segments(1, TERM))
        .unwrap();
    world.stop_archive_after(0);
    for name in ["0-131072.rec", "2-0.rec.del", "9-0.rec"] {
        world.put_file(Path::new(name), &[0]);
    }
    assert_eq!(
        world
            .tool(|tool| tool.delete_orphaned_segments(Some(1)))
            .files,
        ["1-0.rec"]
    );
    assert_eq!(
        world.tool(|tool| tool.delete_orphaned_segments(None)).files,
        ["0-131072.rec", "2-0.rec.del"]
    );
    assert_eq!(world.verified(true, None), ["Sound"; 3]);
}

#[test]
fn a_power_cut_at_any_point_of_a_compaction_loses_no_recording_and_reuses_no_id() {
    for changes in 0.. {
        let mut world = World::with_three(changes as u64);
        world.ask(|session| session.purge_recording(0)).unwrap();
        world.stop_archive_after(0);
        assert!(world.tool(|tool| tool.mark_invalid(2)));
        let compacted = world.tool_until(changes, |tool| tool.compact());
        world.lose_power();
        assert_eq!(world.record_all([992]).0, 3);
        world.stop_archive_after(0);
        let again = world.tool(|tool| tool.compact());
        assert_eq!(world.verified(true, None), ["Sound"; 2]);
        assert!(world.files(2).0.is_empty());
        if let Ok(compacted) = compacted {
            assert_eq!((compacted.entries, again.entries), (vec![0, 2], vec![]));
            break;
        }
        assert_eq!(again.entries, [0, 2]);
    }
}

#[test]
fn a_dump_covers_all_segments_and_ends_when_the_callback_breaks() {
    let mut world = World::with_three(1);
    world.stop_archive_after(0);
    for (limit, count) in [(3, 3), (99, 70)] {
        let mut seen = Vec::new();
        world.tool(|tool| {
            tool.dump(1, |frame| {
                seen.push((frame.position, frame.flags, frame.payload.len()));
                if seen.len() == limit {
                    ControlFlow::Break(())
                } else {
                    ControlFlow::Continue(())
                }
            })
        });
        assert_eq!(
            seen,
            Vec::from_iter((0..count).map(|at| (at * 1024, 0xC0, 992)))
        );
    }
}

/// The tool converts a format 2 catalog to format 3, and an interrupted attempt leaves the old
/// catalog intact (06 §3.1, 07 §10.2).
#[test]
fn format_2_is_converted_also_after_attempts_that_were_cut_short() {
    let mut world = World::with_three(1);
    world.stop_archive_after(0);
    world.tool(|tool| tool.mark_invalid(1));
    let path = world.archive_file("archive.catalog");
    let (new, mut old, mut at) = (world.read(&path), vec![0, 0, 2, 0, 0, 4], 32);
    while let Some(entry) = RawEntry::decode(&new, at as u64, 64).unwrap() {
        old.resize(old.len().next_multiple_of(1024), 0);
        old.extend(entry.frame);
        at += entry.frame.len();
    }
    old.resize(8192, 0);
    world.overwrite("archive.catalog", 0, &old);
    // Remove the mark file. In the simulator it is a memory region, which the tool cannot write
    // through the disk.
    world.remove_file(Path::new("archive-mark.dat"));
    let me = Owner {
        pid: 99,
        start_ms: world.host_view().1.epoch_ms(),
    };
    let attempts = (0..9).position(|changes| {
        assert_eq!(world.read(&path)[..8192], old);
        let owners = Some((me, Predecessors::default()));
        world.with_files(|disk, names| {
            let disk = &mut FailingDisk(disk, changes);
            tool::migrate(disk, names, Path::new("/archive"), owners).is_ok()
        })
    });
    assert_eq!(attempts, Some(3));
    assert_eq!(world.read(&path), new[..at]);
    world.lose_power();
    assert_eq!(world.record_all([992]).0, 3);
}
