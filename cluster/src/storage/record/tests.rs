//! Tests of the member record's files, and of the import of the former ones.

use std::path::Path;

use taranis_runtime::{
    io::{Disk, MemoryDisk, OsDisk},
    testing::{FreshDir, kept},
};

use super::*;
use crate::{
    consensus::{
        identity::{Claim, Identity, Origin, Succession},
        roster::{Incarnation, Roster, Standing, Stored, member_of},
    },
    module::{ModuleFiles, membership::settings::Mode},
    storage::{
        damage,
        damage_tests::{FailingDisk, damaged, directory, disk_with, put},
        recording_log::layout,
    },
};

fn directories() -> Directories<'static> {
    Directories::both(directory(), Path::new("/archive"))
}

fn paths() -> [std::path::PathBuf; 2] {
    [directory(), Path::new("/archive")].map(|it| it.join(FILE_NAME))
}

fn stored() -> Stored {
    let [own, other] = ["0,a:1,a:2,a:3,a:0,a:5", "3,b:1,b:2,b:3,b:0,b:5"].map(member_of);
    let incarnation = Incarnation::drawn(0xabc);
    let mut roster = Roster::founded(own.unwrap(), incarnation, other.iter());
    roster.awaited = "0,3".parse().unwrap();
    Stored {
        incarnation,
        standing: Standing::Known(roster),
    }
}

/// Returns a record in which every section has content.
fn full() -> Record {
    let mut term = [0; layout::ALIGNMENT];
    term[40..44].fill(0xff);
    Record {
        ownership: Ownership {
            claim: Claim::Confirmed(Identity::drawn(0xabc)),
            owner: Some(0),
            generation: 2,
            archive_generation: Some(1),
            origin: Some(Origin(None)),
            succession: Some(Succession {
                former: Identity::drawn(0xdef),
                term: 6,
            }),
            has_accepted_loss: true,
        },
        votes: Some(Votes {
            term: 7,
            is_impaired: true,
        }),
        member_ids: Some("0,3".to_owned()),
        roster: Some(stored()),
        former_roster: Some(FormerRoster {
            term: 5,
            stored: Stored {
                standing: Standing::Static,
                ..stored()
            },
        }),
        lack: Some(Lack {
            is_accepted: true,
            position: 960,
            log: Some(KeptLog {
                generation: 1,
                entries: layout::entries(&term).unwrap(),
            }),
        }),
        passed_over: vec![5],
        clean_stop: vec![1, -2],
        garbage: vec![3],
        install: vec![4],
    }
}

fn write(disk: &mut dyn Disk, record: Record) -> bool {
    let found = Found::read(disk, directories()).unwrap();
    found.write(disk, record, 0x123).is_ok()
}

fn with_term(term: i64) -> Record {
    let mut record = full();
    record.votes.as_mut().unwrap().term = term;
    record
}

fn disk_of(record: Record) -> MemoryDisk {
    let mut disk = MemoryDisk::default();
    assert!(write(&mut disk, record));
    disk
}

fn read(disk: &dyn Disk) -> (Record, Option<Directory>) {
    let found = Found::read(disk, directories()).unwrap();
    (found.record, found.outdated)
}

fn replace(disk: &mut MemoryDisk, path: &Path, file: &[u8]) {
    disk.remove(path).unwrap();
    disk.create(path, file, 0).unwrap();
}

/// Later releases must keep reading these bytes.
#[test]
fn the_file_has_its_documented_format() {
    let disk = disk_of(full());
    let text = damage::with_line(
        "Taranis member record\nformat=1\nlineage=0000000000000123\nsequence=1\nprevious=00000000\n\
         ownership 154\nidentity=0000000000000abc\nstate=confirmed\nowner=0\ngeneration=2\n\
         archive-generation=1\norigin=0000000000000000\nsucceeds=0000000000000def 6\naccepted-loss=true\n\
         votes 3\n7 1\n\
         member-ids 3\n0,3\n\
         roster 207\nawaited=0,3\nincarnation=0000000000000abc\nstanding=roster\n\
         identity=0000000000000abc\nterm=-1\nversion=1\n\
         member=voter voter 0000000000000abc 0,a:1,a:2,a:3,a:0,a:5\n\
         member=learner voter none 3,b:1,b:2,b:3,b:0,b:5\n\n\
         former-term 1\n5\n\
         former-roster 54\nawaited=\nincarnation=0000000000000abc\nstanding=static\n\n\
         lack 32\n2 960 1 0 0 0 0 0 4294967295 0 0\n\
         passed-over 1\n5\n\
         clean-stop 4\n1 -2\n\
         garbage 1\n3\n\
         install 1\n4\n",
    );
    for path in paths() {
        let file = disk.read(&path).unwrap();
        assert_eq!(file.len(), 128 << 10);
        for page in file.chunks(4096).take(2) {
            assert_eq!(String::from_utf8_lossy(page).trim_end_matches('\0'), text);
        }
    }
    assert_eq!(read(&disk), (full(), None));
}

#[test]
fn a_lone_copy_survives_the_damage_or_the_loss_of_any_page() {
    let sound = disk_of(full()).read(&paths()[0]).unwrap();
    for at in (0..sound.len()).step_by(4096) {
        let mut file = sound.clone();
        file[at + 100] ^= 1;
        let unreadable =
            FailingDisk::unreadable(disk_with(FILE_NAME, &sound), FILE_NAME, at as u64);
        for disk in [&disk_with(FILE_NAME, &file) as &dyn Disk, &unreadable] {
            let found = read_in(disk, directory()).unwrap();
            assert_eq!(found.votes, full().votes, "{at}");
        }
    }
}

#[test]
fn a_destroyed_copy_is_written_again_and_two_are_refused_by_name() {
    let sound = disk_of(full()).read(&paths()[0]).unwrap();
    for file in [&[][..], &vec![0x55; sound.len()]] {
        let mut disk = disk_of(full());
        put(&mut disk, FILE_NAME, file);
        assert_eq!(read(&disk), (full(), None));
        assert!(write(&mut disk, with_term(8)));
        assert_eq!(
            read_in(&disk, directory()).unwrap().votes,
            with_term(8).votes
        );
        paths().iter().for_each(|it| replace(&mut disk, it, file));
        let error = Found::read(&disk, directories()).unwrap_err().to_string();
        assert!(
            error.contains(FILE_NAME) && error.contains("no intact copy"),
            "{error}"
        );
    }
}

#[test]
fn an_outdated_copy_is_named_and_an_interrupted_write_is_not() {
    for (path, expected) in paths().iter().zip([Directory::Cluster, Directory::Archive]) {
        let mut disk = disk_of(with_term(7));
        let older = disk.read(path).unwrap();
        assert!(write(&mut disk, with_term(8)));
        replace(&mut disk, path, &older);
        assert_eq!(read(&disk), (with_term(8), Some(expected)));
    }
    // The second record also changes the identity, and outgrows the file.
    let mut next = with_term(8);
    next.ownership.claim = Claim::Confirmed(Identity::drawn(1));
    for next in [
        with_term(8),
        Record {
            garbage: vec![i64::MAX; 5_000],
            ..next
        },
    ] {
        for changes in 0.. {
            let mut disk = FailingDisk::dying(disk_of(with_term(7)), changes);
            let is_complete = write(&mut disk, next.clone());
            let (found, outdated) = read(&disk.disk);
            assert!(
                found == next || found == with_term(7) && !is_complete,
                "{changes}"
            );
            assert_eq!(outdated, None, "{changes}");
            if is_complete {
                break;
            }
        }
    }
}

#[test]
fn directories_of_different_clusters_or_owners_are_refused_with_both_names() {
    let changes: [(fn(&mut Ownership), _); 3] = [
        (
            |it| it.claim = Claim::Confirmed(Identity::drawn(1)),
            ["cluster 0000000000000abc", "cluster 0000000000000001"],
        ),
        (|it| it.owner = Some(2), ["member 0", "member 2"]),
        (|it| it.owner = Some(BACKUP), ["member 0", "a backup node"]),
    ];
    for (change, [ours, theirs]) in changes {
        let (mut disk, mut other) = (disk_of(full()), full());
        change(&mut other.ownership);
        replace(
            &mut disk,
            &paths()[1],
            &disk_of(other).read(&paths()[1]).unwrap(),
        );
        assert_eq!(
            Found::read(&disk, directories()).unwrap_err().to_string(),
            format!("/cluster belongs to {ours}, but /archive belongs to {theirs}")
        );
    }
}

#[test]
fn a_record_of_a_later_format_is_refused() {
    let text = damage::with_line("Taranis member record\nformat=2\n");
    let error = read_in(&disk_with(FILE_NAME, text.as_bytes()), directory()).unwrap_err();
    assert!(error.to_string().contains("a later release"), "{error}");
}

const IDENTITY: &str = "identity=0000000000000007\nstate=confirmed\nowner=backup\n";

#[test]
fn the_archives_identity_file_stands_in_whole_for_a_missing_or_damaged_one() {
    let file = damage::with_line(&format!(
        "{IDENTITY}generation=3\norigin=0000000000000009\n"
    ));
    let expected = Ownership {
        claim: Claim::Confirmed(Identity::drawn(7)),
        owner: Some(BACKUP),
        generation: 3,
        archive_generation: Some(3),
        origin: Some(Origin(Identity::new(9))),
        ..Ownership::default()
    };
    let (mut disk, name) = (disk_with("garbage.dat", &[]), "cluster-identity.txt");
    disk.create(&Path::new("/archive").join(name), file.as_bytes(), 0)
        .unwrap();
    assert_eq!(read(&disk).0.ownership, expected);
    for file in damaged(file.as_bytes()) {
        put(&mut disk, name, &file);
        // The earliest formats have only three lines.
        if file != IDENTITY.as_bytes() {
            assert_eq!(read(&disk).0.ownership, expected);
        }
        match read_in(&disk, directory()) {
            Ok(alone) => assert_eq!(alone.ownership.claim, expected.claim),
            Err(error) => assert!(error.to_string().contains(name)),
        }
    }
}

fn roster_file() -> String {
    let text = stored().to_text();
    damage::with_line(&format!("format=1\n{}", text.split_once('\n').unwrap().1))
}

#[test]
fn a_damaged_file_of_an_earlier_format_is_corrected_or_counts_for_nothing() {
    let imported = |name, file: &[u8]| read_in(&disk_with(name, file), directory()).unwrap();
    let file = roster_file().into_bytes();
    let sound = imported("roster.dat", &file).roster;
    assert_eq!(
        sound.as_ref().map(|it| it.incarnation),
        Some(stored().incarnation)
    );
    for at in (0..file.len()).step_by(7) {
        for (mask, expected) in [(1, &sound), (3, &None)] {
            let mut file = file.clone();
            file[at] ^= mask;
            assert_eq!(&imported("roster.dat", &file).roster, expected);
        }
    }
    let (words, file) = ([2, 96, 0], damage::encode_words(&[2, 96, 0]));
    assert!(
        imported("missing-data.dat", &file)
            .lack
            .unwrap()
            .is_accepted
    );
    assert_eq!(imported("garbage.dat", &file[..24]).garbage, words);
    for file in damaged(&file).filter(|it| !it.is_empty()) {
        assert_eq!(
            imported("missing-data.dat", &file).lack,
            Some(Lack::default())
        );
        assert!(words.starts_with(&imported("garbage.dat", &file).garbage));
    }
}

/// Returns the small files of the first member in a kept directory.
fn kept_member(packed: &[u8]) -> impl Fn() -> MemoryDisk {
    let fresh = FreshDir::in_shm("record-import");
    kept::unpack(packed, fresh.path()).unwrap();
    let mut files = Vec::new();
    for name in ["cluster", "archive"] {
        let from = ["node0", "node-0"].map(|it| fresh.join(it).join(name));
        let from = from.into_iter().find(|it| it.exists()).unwrap();
        for file in OsDisk
            .list(&from)
            .unwrap()
            .iter()
            .filter(|it| it.len <= 1 << 20)
        {
            let bytes = OsDisk.read(&from.join(&file.name)).unwrap();
            files.push((Path::new("/").join(name).join(&file.name), bytes));
        }
    }
    move || {
        let mut disk = MemoryDisk::default();
        for (path, bytes) in &files {
            disk.create_directory(path.parent().unwrap()).unwrap();
            disk.create(path, bytes, 0).unwrap();
        }
        disk
    }
}

macro_rules! kept {
    ($name:literal) => {
        kept_member(include_bytes!(concat!(
            "../../../tests/kept/",
            $name,
            ".cluster"
        )))
    };
}

fn names(disk: &MemoryDisk) -> Vec<String> {
    let files = [directory(), Path::new("/archive")].map(|it| disk.list(it).unwrap());
    files.into_iter().flatten().map(|it| it.name).collect()
}

#[test]
fn a_migration_that_is_killed_at_any_write_ends_with_the_same_record() {
    for (original, mode) in [
        (kept!("0.2.0-8ae8805c-production"), Mode::Roster),
        (kept!("0.2.0-8ae8805c-founding"), Mode::Roster),
        (kept!("0.2.0-8ae8805c-missing-votes"), Mode::Roster),
        (kept!("0.2.0-8ae8805c-missing-data"), Mode::Static),
        (kept!("0.2.0-8ae8805c-diverged"), Mode::Static),
        (kept!("0.1.0-957d1fb2"), Mode::Roster),
    ] {
        let (mut whole, before) = (original(), read(&original()).0);
        ModuleFiles::open(&mut whole, directories(), mode).unwrap();
        let expected = read(&whole);
        assert_eq!(expected.0.ownership, before.ownership);
        assert_eq!(expected.0.roster.is_some(), mode == Mode::Roster);
        assert!(
            !names(&whole)
                .iter()
                .any(|it| it.contains("identity") || it.starts_with("roster"))
        );
        for changes in 0.. {
            let mut dying = FailingDisk::dying(original(), changes);
            if ModuleFiles::open(&mut dying, directories(), mode).is_ok() {
                assert!(changes > 8);
                break;
            }
            ModuleFiles::open(&mut dying.disk, directories(), mode).unwrap();
            assert_eq!(read(&dying.disk), expected, "{changes}");
            assert_eq!(names(&dying.disk), names(&whole), "{changes}");
        }
    }
}

#[test]
fn a_roster_that_was_missing_at_the_migration_counts_when_it_is_back() {
    let (mut disk, path) = (
        kept!("0.2.0-8ae8805c-production")(),
        directory().join("roster.dat"),
    );
    let (file, before) = (disk.read(&path).unwrap(), read(&disk).0.roster);
    disk.remove(&path).unwrap();
    ModuleFiles::open(&mut disk, directories(), Mode::Roster).unwrap();
    assert_eq!(read(&disk).0.roster.unwrap().standing, Standing::Blank);
    disk.create(&path, &file, 0).unwrap();
    ModuleFiles::open(&mut disk, directories(), Mode::Roster).unwrap();
    assert_eq!(read(&disk).0.roster, before);
}
