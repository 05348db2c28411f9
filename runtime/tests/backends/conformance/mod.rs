//! The conformance tests that every backend must pass. Each backend's own test file supplies a
//! factory and checks the I/O counters.

pub(crate) mod blocking;
pub(crate) mod files;
pub(crate) mod net;
pub(crate) mod watches;

use std::{
    fs,
    path::{Path, PathBuf},
};

use taranis_runtime::{
    agent::Agent,
    cycle::Rng,
    halt::Halt,
    invoker::{BackendMaker, CycleStatus, Invoker},
    io::{BlockingOpCounter, FileAccess, IoWork},
};

use crate::agents::{AgentEvent, Datagrams, Writer};

/// The number of cycles after which a run counts as stuck. Each idle one parks for up to a
/// millisecond.
const CYCLES: usize = 20_000;

/// A factory for the backend under test. Its argument is a handle to the agent that performs
/// blocking operations; with `None` they are performed inline.
pub(crate) type Make = fn(Option<BlockingOpCounter>) -> BackendMaker;

/// Direct access to the file system of the backend under test, bypassing the backend.
pub(crate) struct TestFileSystem {
    /// Prepares a directory that a test is about to use.
    pub(crate) prepare: fn(&Path),
    pub(crate) write: fn(&Path, &[u8]),
    pub(crate) read: fn(&Path) -> Vec<u8>,
    pub(crate) remove: fn(&Path),
    /// Returns the path of an existing file on a full device.
    pub(crate) full: fn() -> PathBuf,
}

impl TestFileSystem {
    /// Creates a fresh directory on this file system.
    pub(crate) fn directory(&self, test: &str) -> Directory {
        let directory = directory(test);
        (self.prepare)(&directory.path);
        directory
    }
}

/// The real file system.
pub(crate) const SYSTEM: TestFileSystem = TestFileSystem {
    prepare: |_| {},
    write: |path, bytes| fs::write(path, bytes).unwrap(),
    read: |path| fs::read(path).unwrap(),
    remove: |path| fs::remove_file(path).unwrap(),
    full: || PathBuf::from("/dev/full"),
};

/// A fresh directory on disk, removed at the end of its test.
pub(crate) struct Directory {
    pub(crate) path: PathBuf,
}

pub(crate) fn directory(test: &str) -> Directory {
    // Include the thread id, because the tests of several backends run concurrently.
    let thread = std::thread::current().id();
    let name = format!("{}-{thread:?}-{test}", std::process::id());
    let path = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(name);
    fs::create_dir_all(&path).unwrap();
    Directory { path }
}

impl Drop for Directory {
    fn drop(&mut self) {
        // If this fails, the directory's name identifies the test that left it.
        let _ = fs::remove_dir_all(&self.path);
    }
}

/// Runs agents on this thread until all have finished.
pub(crate) fn run_here(agents: Vec<Box<dyn Agent>>, backend: BackendMaker) -> IoWork {
    let on_fault = Box::new(|agent: &str, fault: &_| panic!("{agent}: {fault}"));
    let mut invoker = Invoker::new(agents, backend, Rng::with_seed(1), Halt::new(), on_fault);
    let mut work = IoWork::default();
    for _ in 0..CYCLES {
        match invoker.cycle().unwrap() {
            CycleStatus::Ended => return work,
            CycleStatus::Worked(0) => invoker.park(1_000_000).unwrap(),
            CycleStatus::Worked(_) => {}
        }
        work = invoker.io_work().map_or(work, |(_, work)| work);
    }
    panic!("not at its end after {CYCLES} cycles");
}

pub(crate) fn carries_datagrams_in_order(backend: BackendMaker) -> IoWork {
    let (agent, seen) = Datagrams::new(1_000);
    let work = run_here(vec![Box::new(agent)], backend);
    assert!(matches!(seen.recv().unwrap(), AgentEvent::Bound(_)));
    assert!(matches!(seen.recv().unwrap(), AgentEvent::Bound(_)));
    assert_eq!(
        seen.recv().unwrap(),
        AgentEvent::Numbers((0..1_000).collect())
    );
    work
}

pub(crate) fn writes_and_reads_back(
    backend: BackendMaker,
    directory: &Path,
    access: FileAccess,
) -> IoWork {
    let (agent, seen) = Writer::new(directory.join("pages"), access, 16);
    let work = run_here(vec![Box::new(agent)], backend);
    assert_eq!(
        seen.recv().unwrap(),
        AgentEvent::Written {
            bytes: 16 * 4096,
            read_back: true
        }
    );
    work
}

/// The availability check for backends that work everywhere.
pub(crate) fn always() -> bool {
    true
}

/// Generates all conformance tests for one backend. They do nothing if the backend is unavailable.
macro_rules! conforms {
    ($make:path) => {
        $crate::conformance::conforms!($make, $crate::conformance::SYSTEM);
    };
    ($make:path, $ground:path) => {
        $crate::conformance::conforms!($make, $ground, $crate::conformance::always);
    };
    ($make:path, $ground:path, $here:path) => {
        $crate::conformance::conforms! { $make, $ground, $here;
            net {
                keeps_the_order_of_what_a_turn_sends_on_two_sockets,
                a_send_that_fails_fails_alone,
                sends_segments_and_splits_joined_ones,
                brings_a_group_to_its_members_alone,
                carries_empty_datagrams_and_both_families,
                receives_on_more_sockets_than_a_turn_takes,
                takes_a_long_run_of_datagrams_without_loss,
                a_released_socket_sends_what_was_staged_and_frees_its_port,
                a_refused_datagram_is_reported_once_and_the_socket_stays_usable,
                an_agent_that_is_gone_holds_nothing_and_disturbs_nobody,
                agents_that_are_gone_leave_room_for_the_completions_of_others,
            }
            files on ground {
                reads_up_to_the_end_and_nothing_beyond,
                a_full_device_is_a_failure_with_its_reason,
                refuses_misaligned_direct_access_and_impossible_positions,
                a_hole_is_written_and_a_file_grows,
                an_allocation_extends_a_file_and_a_write_back_has_no_completion,
                a_released_file_has_ended_everything_staged_before,
            }
            blocking {
                does_blocking_ops_inline,
                a_desk_on_another_thread_does_blocking_ops,
                a_slow_look_up_holds_up_no_other_blocking_op,
                no_blocking_op_is_lost_when_the_desk_ends,
            }
        }
    };
    ($make:path, $ground:path, $here:path; $($area:ident $(on $on:ident)? { $($case:ident,)* })*) => {
        $($crate::conformance::conforms! { @area $make, $ground, $here; $area $(on $on)? { $($case,)* } })*
    };
    (@area $make:path, $ground:path, $here:path; $area:ident { $($case:ident,)* }) => {
        mod $area {
            $(#[test]
            fn $case() {
                if $here() {
                    $crate::conformance::$area::$case($make);
                }
            })*
        }
    };
    (@area $make:path, $ground:path, $here:path; $area:ident on ground { $($case:ident,)* }) => {
        mod $area {
            $(#[test]
            fn $case() {
                if $here() {
                    $crate::conformance::$area::$case($make, &$ground);
                }
            })*
        }
    };
}
pub(crate) use conforms;
