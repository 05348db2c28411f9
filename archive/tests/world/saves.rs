//! Tests of the copy that an archive saves of a range before a member cuts that range off.

use std::{ops::Range, path::Path};

use taranis_archive::conductor::inspector::{Report, Request};
use taranis_runtime::sim::FileDamage;

use crate::world::{MS, World};

const SEGMENT: usize = 1 << 16;
const RANGE: Range<usize> = 1_024..2 * SEGMENT + 8_192;

/// Returns an archive with a recording of three segments, and the bytes of those.
fn recorded() -> (World, Vec<u8>) {
    let mut world = World::new(1);
    world.open_links = Some(Vec::new());
    let mut world = world.with_checksums(true);
    world.append(None, &[992; 150]);
    let bytes = world.files(0).1;
    (world, bytes)
}

fn request(world: &World) {
    let link = world.open_links.as_ref().unwrap().last().unwrap();
    assert!(link.send(Request::Save(0, RANGE.start as i64..RANGE.end as i64)));
}

/// Requests the copy, and returns whether the archive reports it as saved.
fn save(world: &mut World) -> bool {
    request(world);
    world.run_for(100 * MS);
    let link = world.open_links.as_ref().unwrap().last().unwrap();
    std::iter::from_fn(|| link.receive()).any(|it| matches!(it, Report::Saved(_)))
}

fn copies(world: &World) -> Vec<String> {
    let mut names = world.names();
    names.retain(|it| it.starts_with("cut-"));
    names
}

fn assert_only_copy(world: &World, recorded: &[u8]) {
    let names = copies(world);
    assert!(
        matches!(&names[..], [name] if name.starts_with("cut-0-1024.")),
        "{names:?}"
    );
    assert!(world.read(&world.archive_file(&names[0])) == recorded[RANGE]);
}

#[test]
fn only_what_the_disk_has_lost_is_saved_as_zeros() {
    let (mut world, mut bytes) = recorded();
    let path = world.archive_file("0-0.rec");
    (FileDamage::Unreadable.apply(&mut world.simulation, world.host, &path, 8_192)).unwrap();
    bytes[8_192..12_288].fill(0);
    world.remove_file(Path::new("0-65536.rec"));
    bytes[SEGMENT..2 * SEGMENT].fill(0);
    let kept = 2 * SEGMENT..2 * SEGMENT + 5_000;
    world.put_file(Path::new("0-131072.rec"), &bytes[kept.clone()]);
    bytes[kept.end..].fill(0);
    assert!(save(&mut world));
    assert_only_copy(&world, &bytes);
}

#[test]
fn a_segment_that_cannot_be_opened_fails_each_save_and_leaves_no_file() {
    let (mut world, _) = recorded();
    let path = world.archive_file("0-65536.rec");
    world.remove_file(&path);
    (world.simulation.create_directory(world.host, &path)).unwrap();
    for _ in 0..3 {
        assert!(!save(&mut world));
        assert_eq!(copies(&world), [""; 0]);
    }
}

#[test]
fn interrupted_saves_leave_nothing_beside_the_complete_copy() {
    let (mut world, bytes) = recorded();
    for _ in 0..3 {
        let before = copies(&world);
        request(&world);
        let (host, directory) = (world.host, world.archive_file(""));
        let has_begun = world.simulation.run_until(1_000 * MS, |simulation| {
            let files = simulation.list(host, &directory).unwrap().into_iter();
            let names = files.map(|it| it.name).filter(|it| it.starts_with("cut-"));
            names.ne(before.iter().cloned())
        });
        has_begun.unwrap();
        world.kill_archive_after(0);
        world.start_archive();
    }
    assert!(save(&mut world));
    assert_only_copy(&world, &bytes);
}
