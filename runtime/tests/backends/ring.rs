//! Tests of the `io_uring` backend.

use std::{
    collections::BTreeSet,
    fs, io,
    os::{fd::AsRawFd as _, unix::fs::OpenOptionsExt as _},
    path::Path,
};

use io_uring::{EnterFlags, IoUring};
use taranis_runtime::{
    invoker::BackendMaker,
    io::{
        BlockingOpCounter, Durability, FileAccess, FileOps, Interest, Opening,
        uring::{DormantRing, RingBackend, RingSizes},
    },
    mem::{Region, RegionMapper},
    testing::{skip, until},
};

use crate::{
    conformance::{self, SYSTEM, conforms, directory},
    seat::ScriptedAgents,
    threads, wakers,
};

const PAGE: usize = 4096;

fn make(blocking_ops: Option<BlockingOpCounter>) -> BackendMaker {
    sized(RingSizes::default(), blocking_ops)
}

fn sized(sizes: RingSizes, blocking_ops: Option<BlockingOpCounter>) -> BackendMaker {
    let ring = DormantRing::create(sizes).unwrap();
    Box::new(|| Box::new(RingBackend::new(ring, RegionMapper::of_files(), blocking_ops).unwrap()))
}

/// Returns whether `io_uring` is available, and reports the reason if it is not.
fn is_here() -> bool {
    skip::ring(RingSizes::default()).is_some()
}

conforms!(super::make, super::SYSTEM, super::is_here);
conforms! { super::make, super::SYSTEM, super::is_here;
    watches {
        each_change_of_a_watched_descriptor_reaches_its_agent_alone,
        a_descriptor_is_closed_when_its_watch_or_its_agent_ends,
    }
}

/// With a deliberately undersized `io_uring`, queues fill up and completions overflow, but nothing
/// may be lost.
mod small {
    use super::*;

    fn make(blocking_ops: Option<BlockingOpCounter>) -> BackendMaker {
        let sizes = RingSizes {
            entries: 4,
            completions: 4,
            transfers: 8,
            polls: 1,
            files: 2,
        };
        sized(sizes, blocking_ops)
    }

    conforms!(super::make, super::SYSTEM, super::is_here);
}

#[test]
fn the_ring_carries_datagrams_in_a_bounded_number_of_calls() {
    if !is_here() {
        return;
    }
    let work = conformance::carries_datagrams_in_order(make(None));
    assert_eq!(work.datagrams_sent, 1_000);
    // Only a duty cycle with at most four sends bypasses the ring.
    assert!(work.ring_sends > 900, "{work:?}");
    assert_eq!(work.ring_receives, work.receives);
    assert_eq!(work.copied_bytes, 500 * 4);
    // At most eight datagrams are in flight, so a loop iteration sends and receives about eight
    // with two system calls. The limit of 700 allows for half that rate.
    assert!(work.system_calls < 700, "{work:?}");
}

#[test]
fn a_parked_thread_does_not_count_as_stalled_on_io_if_the_kernel_allows_that() {
    if !is_here() {
        return;
    }
    let is_allowed = IoUring::new(1).unwrap().params().is_feature_no_iowait();
    let mut seats = ScriptedAgents::new(1, make(None));
    seats.bind(0, Interest::Receive);
    let path = fs::canonicalize("/proc/thread-self/syscall").unwrap();
    let watcher = std::thread::Builder::new().spawn(move || {
        until("the thread waits in the ring", || {
            // The file has the call's number, and then its arguments.
            let call = fs::read_to_string(&path).unwrap();
            let words: Vec<_> = call.split(' ').collect();
            let flags = u32::from_str_radix(words.get(4)?.strip_prefix("0x")?, 16).ok()?;
            let flags = EnterFlags::from_bits_retain(flags);
            (words[0].parse() == Ok(libc::SYS_io_uring_enter)
                && flags.contains(EnterFlags::EXT_ARG))
            .then_some(flags)
        })
    });
    let watcher = watcher.unwrap();
    while !watcher.is_finished() {
        seats.park();
    }
    let flags = watcher.join().unwrap();
    assert_eq!(flags.contains(EnterFlags::NO_IOWAIT), is_allowed);
}

#[test]
fn a_few_single_datagrams_bypass_the_ring() {
    if !is_here() {
        return;
    }
    let mut seats = ScriptedAgents::new(1, make(None));
    let (from, _) = seats.bind(0, Interest::SendOnly);
    let (_, to) = seats.bind(0, Interest::Receive);
    for (count, through_ring) in [(1, 0), (4, 0), (5, 5)] {
        let before = seats.work();
        let tickets = seats.turn(0, move |cycle| {
            let mut send = |_| from.send_copy(cycle.net, b"few", Some(to)).unwrap();
            (0..count).map(&mut send).collect::<Vec<_>>()
        });
        for ticket in tickets {
            assert_eq!(seats.moved(0, ticket), Ok(3));
        }
        assert_eq!(seats.work().ring_sends - before.ring_sends, through_ring);
    }
}

/// Each duty cycle sends more datagrams than an agent can receive in one, so the sockets stay busy.
/// Every socket must still be read.
#[test]
fn no_socket_starves_when_more_are_busy_than_a_duty_cycle_can_serve() {
    const SOCKETS: usize = 200;
    if !is_here() {
        return;
    }
    let mut seats = ScriptedAgents::new(1, make(None));
    let (from, _) = seats.bind(0, Interest::SendOnly);
    let addresses: Vec<_> = (0..SOCKETS)
        .map(|_| seats.bind(0, Interest::Receive).1)
        .collect();
    for _ in 0..40 {
        let addresses = addresses.clone();
        seats.turn(0, move |cycle| {
            for to in addresses {
                from.send_copy(cycle.net, b"busy", Some(to)).unwrap();
            }
        });
    }
    let arrived = seats.datagrams(0, 1);
    let served: BTreeSet<_> = arrived.iter().map(|datagram| datagram.socket).collect();
    assert_eq!(served.len(), SOCKETS);
}

/// The kernel cancels the sends that are linked after a failed one. Each failure must not cause all
/// remaining sends to be resubmitted.
#[test]
fn a_failed_send_does_not_cause_all_later_sends_to_be_resubmitted() {
    if !is_here() {
        return;
    }
    const SENDS: usize = 256;
    let mut seats = ScriptedAgents::new(1, make(None));
    let (from, _) = seats.bind(0, Interest::SendOnly);
    let nowhere = "127.0.0.1:0".parse().unwrap();
    let before = seats.work().ring_entries;
    let tickets = seats.turn(0, move |cycle| {
        let mut send = |_| from.send_copy(cycle.net, b"lost", Some(nowhere)).unwrap();
        (0..SENDS).map(&mut send).collect::<Vec<_>>()
    });
    for ticket in tickets {
        let failure = seats.moved(0, ticket).unwrap_err();
        assert_eq!(failure.errno, libc::EINVAL);
    }
    let entries = seats.work().ring_entries - before;
    assert!(entries <= 2 * SENDS as u64, "{entries} entries");
}

/// Returns whether the file system takes a non-blocking direct write into a block that is only allocated.
/// If it does not, as ext4 in Linux 6.1, the backend must make such writes with a system call.
fn takes_first_writes(directory: &Path) -> bool {
    #[repr(align(4096))]
    struct Page([u8; PAGE]);

    let mut options = fs::OpenOptions::new();
    options.write(true).create_new(true);
    let options = options.custom_flags(libc::O_DIRECT);
    let (file, mut page) = (
        options.open(directory.join("first")).unwrap(),
        Page([1; PAGE]),
    );
    let vector = libc::iovec {
        iov_base: page.0.as_mut_ptr().cast(),
        iov_len: PAGE,
    };
    // SAFETY: the descriptor is open, and the vector describes the page, which outlives the calls.
    let written = unsafe {
        assert_eq!(libc::fallocate(file.as_raw_fd(), 0, 0, PAGE as i64), 0);
        libc::pwritev2(file.as_raw_fd(), &raw const vector, 1, 0, libc::RWF_NOWAIT)
    };
    if written < 0 {
        assert_eq!(io::Error::last_os_error().kind(), io::ErrorKind::WouldBlock);
        skip::left_out("the file system refuses a non-blocking first write into a block");
    }
    written > 0
}

#[test]
fn the_ring_carries_direct_writes_and_no_buffered_ones() {
    if !is_here() {
        return;
    }
    let directory = directory("ring-files");
    let work =
        conformance::writes_and_reads_back(make(None), &directory.path, FileAccess::Buffered);
    assert_eq!(work.ring_direct_writes, 0);
    fs::remove_file(directory.path.join("pages")).unwrap();
    let work = conformance::writes_and_reads_back(make(None), &directory.path, FileAccess::Direct);
    if !takes_first_writes(&directory.path) {
        assert_eq!(work.ring_direct_writes, 0);
        return;
    }
    assert_eq!(work.ring_direct_writes, 16);
    // The 16 writes share one system call, and the sync, the read and file registration need a few
    // more. Parks are not counted.
    assert!(work.system_calls - work.parks < 16, "{work:?}");
}

#[test]
fn no_kernel_worker_starts_whatever_is_done() {
    if !is_here() {
        return;
    }
    let directory = directory("workers");
    let mut seats = ScriptedAgents::new(1, make(None));
    let (from, _) = seats.bind(0, Interest::SendOnly);
    let (_, to) = seats.bind(0, Interest::Receive);
    let tmpfs = format!("/dev/shm/taranis-{}-workers", std::process::id());
    let allocated = Opening::New {
        len: 64 * PAGE as u64,
    };
    let files = [
        seats.open(
            0,
            directory.path.join("direct"),
            FileAccess::Direct,
            allocated,
        ),
        seats.open(
            0,
            directory.path.join("holes"),
            FileAccess::Direct,
            Opening::OrEmpty,
        ),
        seats.open(
            0,
            directory.path.join("buffered"),
            FileAccess::Buffered,
            Opening::OrEmpty,
        ),
        seats.open(0, &tmpfs, FileAccess::Buffered, Opening::OrEmpty),
    ];
    fs::remove_file(tmpfs).unwrap();
    let region = Region::heap(16 * PAGE);
    let tickets = seats.turn(0, move |cycle| {
        let mut tickets = Vec::new();
        for page in 0..16 {
            let span = region.span(page * PAGE, PAGE).unwrap();
            tickets.push(from.send(cycle.net, span.clone(), Some(to)).unwrap());
            for file in &files[..if page < 4 { 4 } else { 1 }] {
                let at = 2 * (page * PAGE) as u64;
                let write = FileOps::of(cycle).write(*file, span.clone(), at, Durability::OnDisk);
                tickets.push(write.unwrap());
            }
        }
        tickets
    });
    for ticket in tickets {
        assert_eq!(seats.moved(0, ticket), Ok(PAGE));
    }
    let region = Region::heap(16 * PAGE);
    let tickets = seats.turn(0, move |cycle| {
        let reads = files.map(|file| {
            let span = region.span(0, 7 * PAGE).unwrap();
            FileOps::of(cycle).read(file, span, 0).unwrap()
        });
        for file in files {
            FileOps::of(cycle).sync(file).unwrap();
        }
        reads
    });
    for ticket in tickets {
        assert_eq!(seats.moved(0, ticket), Ok(7 * PAGE));
    }
    assert_eq!(seats.datagrams(0, 16).len(), 16);
    assert!(!takes_first_writes(&directory.path) || seats.work().ring_direct_writes >= 16);
    assert_eq!(workers(), Vec::<String>::new());
}

/// Returns the names of the `io_uring` kernel workers among this process's threads.
fn workers() -> Vec<String> {
    let mut names = Vec::new();
    for task in fs::read_dir("/proc/self/task").unwrap() {
        // A thread may end meanwhile.
        let name = fs::read_to_string(task.unwrap().path().join("comm")).unwrap_or_default();
        names.push(name.trim().to_owned());
    }
    assert!(!names.is_empty());
    names.retain(|name| name.starts_with("iou-"));
    names
}

#[test]
fn requests_complete_at_shutdown() {
    if !is_here() {
        return;
    }
    conformance::blocking::completes_requests_at_shutdown(make);
}

#[test]
fn datagrams_and_files_work_on_a_pinned_thread() {
    if !is_here() {
        return;
    }
    threads::datagrams_and_files_work_on_a_pinned_thread(make);
}

#[test]
fn a_panic_frees_ports_and_files() {
    if !is_here() {
        return;
    }
    threads::a_panic_frees_ports_and_files(make);
}

#[test]
fn a_slow_disk_holds_up_only_who_waits_for_it() {
    if !is_here() {
        return;
    }
    conformance::files::a_slow_disk_holds_up_only_who_waits_for_it(make);
}

#[test]
fn the_worker_closes_a_released_file() {
    if !is_here() {
        return;
    }
    conformance::files::the_worker_closes_a_released_file(make);
}

#[test]
fn a_patient_file_is_written_where_disks_are_waited_for() {
    if !is_here() {
        return;
    }
    conformance::files::a_patient_file_is_written_where_disks_are_waited_for(make);
}

#[test]
fn no_flush_is_lost_when_a_thread_ends() {
    if !is_here() {
        return;
    }
    conformance::files::no_flush_is_lost_when_a_thread_ends(make);
}

#[test]
fn a_thread_without_sockets_parks_as_long_as_it_likes() {
    if !is_here() {
        return;
    }
    threads::a_thread_without_sockets_parks_as_long_as_it_likes(make);
}

#[test]
fn a_thread_that_worked_wakes_a_parked_thread() {
    if !is_here() {
        return;
    }
    wakers::a_thread_that_worked_wakes_a_parked_thread(make);
}

#[test]
fn a_client_in_another_process_wakes_a_parked_thread() {
    if !is_here() {
        return;
    }
    wakers::a_client_in_another_process_wakes_a_parked_thread(make);
}

#[test]
fn a_halt_wakes_everybody() {
    if !is_here() {
        return;
    }
    wakers::a_halt_wakes_everybody(make);
}

#[test]
fn an_idle_thread_hardly_wakes() {
    if !is_here() {
        return;
    }
    wakers::an_idle_thread_hardly_wakes(make);
}

#[test]
fn a_lonely_datagram_costs_few_calls() {
    if !is_here() {
        return;
    }
    wakers::a_lonely_datagram_costs_few_calls(make);
}

#[test]
fn each_kind_of_event_makes_the_descriptor_readable() {
    if is_here() {
        crate::event_loop::each_kind_of_event_makes_the_descriptor_readable(make);
    }
}

#[test]
fn no_wake_up_is_lost_in_a_race() {
    if is_here() {
        crate::event_loop::no_wake_up_is_lost_in_a_race(make);
    }
}

#[test]
fn the_timeout_follows_the_deadline_the_work_and_the_wakers() {
    if is_here() {
        crate::event_loop::the_timeout_follows_the_deadline_the_work_and_the_wakers(make);
    }
}

#[test]
fn another_thread_cannot_prepare_the_wait() {
    if is_here() {
        crate::event_loop::another_thread_cannot_prepare_the_wait(make);
    }
}
