//! Conformance tests for durable files, which every backend must pass.

use taranis_runtime::{
    halt::Halt,
    invoker::CycleStatus,
    io::{
        BlockingWorker, Durability, File, FileAccess, FileOps, FsyncWorker, Opening, Outcome,
        Ticket,
    },
    mem::Region,
    testing::refuse::refusing,
};

use super::{Make, SYSTEM, TestFileSystem, blocking::invoker};
use crate::seat::ScriptedAgents;

const PAGE: usize = 4096;

pub(crate) fn reads_up_to_the_end_and_nothing_beyond(make: Make, ground: &TestFileSystem) {
    let directory = ground.directory("end");
    let path = directory.path.join("short");
    (ground.write)(&path, &[7; PAGE + 100]);
    let mut seats = ScriptedAgents::new(1, make(None));
    for access in [FileAccess::Buffered, FileAccess::Direct] {
        let file = seats.open(0, &path, access, Opening::Existing);
        let region = Region::heap(2 * PAGE);
        let (all, page) = (
            region.span(0, 2 * PAGE).unwrap(),
            region.span(0, PAGE).unwrap(),
        );
        let tickets = seats.turn(0, move |cycle| {
            [
                FileOps::of(cycle).read(file, all, 0).unwrap(),
                FileOps::of(cycle)
                    .read(file, page, 2 * PAGE as u64)
                    .unwrap(),
            ]
        });
        assert_eq!(
            tickets.map(|ticket| seats.moved(0, ticket)),
            [Ok(PAGE + 100), Ok(0)],
            "{access:?}"
        );
        let mut bytes = [0; PAGE + 101];
        region.read(0, &mut bytes).unwrap();
        assert!(bytes[..PAGE + 100].iter().all(|byte| *byte == 7) && bytes[PAGE + 100] == 0);
    }
}

pub(crate) fn an_allocation_extends_a_file_and_a_write_back_has_no_completion(
    make: Make,
    ground: &TestFileSystem,
) {
    let directory = ground.directory("allocate");
    let path = directory.path.join("file");
    (ground.write)(&path, &[7; PAGE]);
    let mut seats = ScriptedAgents::new(1, make(None));
    let file = seats.open(0, &path, FileAccess::Buffered, Opening::Existing);
    let ticket = seats.turn(0, move |cycle| {
        FileOps::of(cycle).write_back(file, 0..PAGE as u64);
        FileOps::of(cycle).evict(file, 0..PAGE as u64);
        FileOps::of(cycle)
            .allocate(file, PAGE as u64..2 * PAGE as u64)
            .unwrap()
    });
    assert!(matches!(seats.outcome(0, ticket), Outcome::Done));
    assert_eq!(seats.ended(0), []);
    assert!((ground.read)(&path) == [[7; PAGE], [0; PAGE]].concat());
}

pub(crate) fn a_full_device_is_a_failure_with_its_reason(make: Make, ground: &TestFileSystem) {
    let mut seats = ScriptedAgents::new(1, make(None));
    let full = (ground.full)();
    let file = seats.open(0, full, FileAccess::Buffered, Opening::Existing);
    let span = Region::heap(PAGE).span(0, PAGE).unwrap();
    let ticket = seats.turn(0, move |cycle| {
        FileOps::of(cycle)
            .write(file, span, 0, Durability::Taken)
            .unwrap()
    });
    assert_eq!(seats.moved(0, ticket).unwrap_err().errno, libc::ENOSPC);
}

pub(crate) fn refuses_misaligned_direct_access_and_impossible_positions(
    make: Make,
    ground: &TestFileSystem,
) {
    let directory = ground.directory("misaligned");
    let mut seats = ScriptedAgents::new(1, make(None));
    let opening = Opening::New {
        len: 2 * PAGE as u64,
    };
    let file = seats.open(0, directory.path.join("file"), FileAccess::Direct, opening);
    let region = Region::heap(2 * PAGE);
    let span = |at, len| region.span(at, len).unwrap();
    let cases = [
        (span(0, PAGE - 1), 0, Err(libc::EINVAL)),
        (span(8, PAGE), 0, Err(libc::EINVAL)),
        (span(0, PAGE), 512, Err(libc::EINVAL)),
        (
            span(0, PAGE),
            u64::MAX - (PAGE as u64 - 1),
            Err(libc::EOVERFLOW),
        ),
        (span(0, PAGE), PAGE as u64, Ok(PAGE)),
    ];
    for (span, at, end) in cases {
        let [wrote, read] = seats.turn(0, move |cycle| {
            let wrote = FileOps::of(cycle).write(file, span.clone(), at, Durability::OnDisk);
            [
                wrote.unwrap(),
                FileOps::of(cycle).read(file, span, at).unwrap(),
            ]
        });
        for ticket in [wrote, read] {
            assert_eq!(seats.moved(0, ticket).map_err(|failure| failure.errno), end);
        }
    }
}

pub(crate) fn a_hole_is_written_and_a_file_grows(make: Make, ground: &TestFileSystem) {
    let directory = ground.directory("hole");
    let path = directory.path.join("file");
    let mut seats = ScriptedAgents::new(1, make(None));
    for access in [FileAccess::Buffered, FileAccess::Direct] {
        let file = seats.open(0, &path, access, Opening::OrEmpty);
        let region = Region::heap(PAGE);
        region.write(0, &[9; PAGE]).unwrap();
        let span = region.span(0, PAGE).unwrap();
        let at = 10 * PAGE as u64;
        let ticket = seats.turn(0, move |cycle| {
            FileOps::of(cycle)
                .write(file, span, at, Durability::OnDisk)
                .unwrap()
        });
        assert_eq!(seats.moved(0, ticket), Ok(PAGE));
        let bytes = (ground.read)(&path);
        assert_eq!(bytes.len(), 11 * PAGE);
        assert!(bytes[10 * PAGE..].iter().all(|byte| *byte == 9));
        (ground.remove)(&path);
    }
}

pub(crate) fn a_released_file_has_ended_everything_staged_before(
    make: Make,
    ground: &TestFileSystem,
) {
    let directory = ground.directory("release");
    let path = directory.path.join("file");
    let mut seats = ScriptedAgents::new(1, make(None));
    let opening = Opening::New {
        len: 64 * PAGE as u64,
    };
    let file = seats.open(0, &path, FileAccess::Direct, opening);
    let region = Region::heap(64 * PAGE);
    for page in 0..64 {
        region.write(page * PAGE, &[page as u8 + 1; PAGE]).unwrap();
    }
    let (writes, released) = seats.turn(0, move |cycle| {
        let write = |page| {
            let span = region.span(page * PAGE, PAGE).unwrap();
            let at = (page * PAGE) as u64;
            FileOps::of(cycle)
                .write(file, span, at, Durability::OnDisk)
                .unwrap()
        };
        let writes: Vec<_> = (0..64).map(write).collect();
        (writes, FileOps::of(cycle).release(file))
    });
    assert!(matches!(seats.outcome(0, released), Outcome::Done));
    let bytes = (ground.read)(&path);
    for page in 0..64 {
        assert!(
            bytes[page * PAGE..][..PAGE]
                .iter()
                .all(|byte| *byte == page as u8 + 1)
        );
    }
    for ticket in writes {
        assert!(seats.arrived_before(0, ticket, released), "{ticket:?}");
        assert_eq!(seats.moved(0, ticket), Ok(PAGE));
    }
}

/// Returns two agents on one thread, and an fsync worker that is not run yet, which simulates a
/// slow disk.
fn with_slow_disk(make: Make) -> (ScriptedAgents, FsyncWorker) {
    let (nobody, counter) = BlockingWorker::new();
    // Drop the worker for blocking operations such as opening a file, so that they are performed
    // inline. Only calls that wait for the disk go to the fsync worker.
    drop(nobody);
    let (worker, counter) = counter.with_flushes();
    (ScriptedAgents::new(2, make(Some(counter))), worker)
}

/// Queues operations that wait for the disk and others that do not, all on the same bytes, and then
/// releases the file.
fn stage_flushes(seats: &mut ScriptedAgents, file: File, region: &Region) -> Vec<Ticket> {
    let region = region.clone();
    seats.turn(0, move |cycle| {
        let span = |page: usize| region.span(page * PAGE, PAGE).unwrap();
        let files = &mut FileOps::of(cycle);
        vec![
            files.write(file, span(0), 0, Durability::OnDisk).unwrap(),
            files.write(file, span(1), 0, Durability::Taken).unwrap(),
            files.read(file, span(2), 0).unwrap(),
            files.sync(file).unwrap(),
            files.release(file),
        ]
    })
}

fn pages() -> Region {
    let region = Region::heap(3 * PAGE);
    region.write(0, &[1; PAGE]).unwrap();
    region.write(PAGE, &[2; PAGE]).unwrap();
    region
}

/// The last close of a deleted file waits for the disk, so the worker makes it, and nobody waits for
/// that.
pub(crate) fn the_worker_closes_a_released_file(make: Make) {
    let directory = SYSTEM.directory("closed-elsewhere");
    let (mut seats, worker) = with_slow_disk(make);
    let path = directory.path.join("closed-elsewhere");
    let file = seats.open(0, &path, FileAccess::Buffered, Opening::New { len: 0 });
    let is_open = || {
        let descriptors = std::fs::read_dir("/proc/self/fd").unwrap().flatten();
        descriptors
            .filter_map(|it| it.path().read_link().ok())
            .any(|it| it == path)
    };
    let released = seats.turn(0, move |cycle| FileOps::of(cycle).release(file));
    assert!(matches!(seats.outcome(0, released), Outcome::Done));
    assert!(is_open());
    let mut theirs = invoker(vec![Box::new(worker)], Halt::new());
    while theirs.cycle().unwrap() != CycleStatus::Worked(0) {}
    assert!(!is_open());
}

/// A slow fsync must neither stall the other agents on the thread nor reorder the file's
/// operations.
pub(crate) fn a_slow_disk_holds_up_only_who_waits_for_it(make: Make) {
    let directory = SYSTEM.directory("slow-disk");
    let (mut seats, worker) = with_slow_disk(make);
    let opening = Opening::New { len: PAGE as u64 };
    let path = directory.path.join("slow");
    let slow = seats.open(0, &path, FileAccess::Buffered, opening);
    let region = pages();
    let staged = stage_flushes(&mut seats, slow, &region);

    let other = directory.path.join("other");
    let other = seats.open(1, other, FileAccess::Buffered, opening);
    let span = region.span(0, PAGE).unwrap();
    let quick = seats.turn(1, move |cycle| {
        let write = FileOps::of(cycle).write(other, span, 0, Durability::Taken);
        write.unwrap()
    });
    assert_eq!(seats.moved(1, quick), Ok(PAGE));
    assert_eq!(seats.ended(0), []);
    assert_eq!((SYSTEM.read)(&path), [0; PAGE], "nothing overtakes");

    let mut theirs = invoker(vec![Box::new(worker)], Halt::new());
    while seats.ended(0).len() < staged.len() {
        theirs.cycle().unwrap();
        seats.cycle();
    }
    assert_eq!(seats.ended(0), staged);
    assert_eq!((SYSTEM.read)(&path), [2; PAGE]);
    let mut read = [0; PAGE];
    region.read(2 * PAGE, &mut read).unwrap();
    assert_eq!(read, [2; PAGE]);
}

/// A write to the page cache can block unpredictably too, so a file marked with
/// `FileToken::patient` is always written by the fsync worker, never on its agent's thread.
pub(crate) fn a_patient_file_is_written_where_disks_are_waited_for(make: Make) {
    let directory = SYSTEM.directory("patient");
    let (mut seats, worker) = with_slow_disk(make);
    let opening = Opening::New { len: PAGE as u64 };
    let path = directory.path.join("file");
    let token = seats.token(0, &path, FileAccess::Buffered, opening);
    let span = pages().span(0, PAGE).unwrap();
    let write = seats.turn(0, move |cycle| {
        let file = FileOps::of(cycle).adopt(token.patient()).unwrap();
        FileOps::of(cycle)
            .write(file, span, 0, Durability::Taken)
            .unwrap()
    });
    seats.cycle();
    assert_eq!(seats.ended(0), []);
    assert_eq!((SYSTEM.read)(&path), [0; PAGE]);

    let mut theirs = invoker(vec![Box::new(worker)], Halt::new());
    while seats.ended(0).is_empty() {
        theirs.cycle().unwrap();
        seats.cycle();
    }
    assert_eq!(seats.moved(0, write), Ok(PAGE));
    assert_eq!((SYSTEM.read)(&path), [1; PAGE]);
}

/// A read of data that is not in the page cache goes to the fsync worker.
pub(crate) fn a_read_that_waits_for_the_disk_blocks_no_agent(make: Make) {
    let directory = SYSTEM.directory("slow-read");
    let path = directory.path.join("file");
    (SYSTEM.write)(&path, &[7; PAGE]);
    // `EAGAIN` is what the kernel returns for a cache miss.
    refusing(libc::SYS_preadv2, libc::EAGAIN, || {
        let (mut seats, worker) = with_slow_disk(make);
        let file = seats.open(0, &path, FileAccess::Buffered, Opening::Existing);
        let region = Region::heap(2 * PAGE);
        let span = region.span(0, 2 * PAGE).unwrap();
        let read = seats.turn(0, move |cycle| {
            FileOps::of(cycle).read(file, span, 0).unwrap()
        });
        seats.cycle();
        assert_eq!(seats.ended(0), []);

        let mut theirs = invoker(vec![Box::new(worker)], Halt::new());
        while seats.ended(0).is_empty() {
            theirs.cycle().unwrap();
            seats.cycle();
        }
        assert_eq!(seats.moved(0, read), Ok(PAGE));
    });
}

/// Calls pending at the fsync worker are performed whichever thread ends first, and so are calls
/// queued after the worker has stopped.
pub(crate) fn no_flush_is_lost_when_a_thread_ends(make: Make) {
    let directory = SYSTEM.directory("ends");
    for worker_ends_first in [false, true] {
        let (mut seats, worker) = with_slow_disk(make);
        let path = directory.path.join(worker_ends_first.to_string());
        let opening = Opening::New { len: PAGE as u64 };
        let file = seats.open(0, &path, FileAccess::Buffered, opening);
        let staged = stage_flushes(&mut seats, file, &pages());
        if worker_ends_first {
            drop(worker);
            for ticket in staged {
                seats.outcome(0, ticket);
            }
            let file = seats.open(0, &path, FileAccess::Buffered, Opening::Existing);
            for ticket in stage_flushes(&mut seats, file, &pages()) {
                seats.outcome(0, ticket);
            }
        } else {
            drop(seats);
            drop(worker);
        }
        assert_eq!((SYSTEM.read)(&path), [2; PAGE], "{worker_ends_first}");
    }
}
