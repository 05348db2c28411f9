//! Tests of the I/O backend that uses plain system calls.

use std::fs;

use taranis_runtime::{
    invoker::BackendMaker,
    io::{BlockingOpCounter, FileAccess, plain::PlainBackend},
    mem::RegionMapper,
};

use crate::{
    conformance::{self, conforms, directory},
    threads, wakers,
};

fn make(blocking_ops: Option<BlockingOpCounter>) -> BackendMaker {
    Box::new(|| Box::new(PlainBackend::new(RegionMapper::of_files(), blocking_ops)))
}

conforms!(super::make);
conforms! { super::make, super::SYSTEM, crate::conformance::always;
    watches {
        each_change_of_a_watched_descriptor_reaches_its_agent_alone,
        a_descriptor_is_closed_when_its_watch_or_its_agent_ends,
    }
}

#[test]
fn carries_datagrams_in_order_and_copies_only_small_frames() {
    let work = conformance::carries_datagrams_in_order(make(None));
    assert_eq!(work.datagrams_sent, 1_000);
    assert_eq!(work.copied_bytes, 500 * 4);
    assert_eq!(work.ring_entries, 0);
}

#[test]
fn writes_and_reads_back_buffered_and_direct() {
    let directory = directory("plain-files");
    conformance::writes_and_reads_back(make(None), &directory.path, FileAccess::Buffered);
    fs::remove_file(directory.path.join("pages")).unwrap();
    conformance::writes_and_reads_back(make(None), &directory.path, FileAccess::Direct);
}

#[test]
fn requests_complete_at_shutdown() {
    conformance::blocking::completes_requests_at_shutdown(make);
}

#[test]
fn datagrams_and_files_work_on_a_pinned_thread() {
    threads::datagrams_and_files_work_on_a_pinned_thread(make);
}

#[test]
fn a_panic_frees_ports_and_files() {
    threads::a_panic_frees_ports_and_files(make);
}

#[test]
fn a_slow_disk_holds_up_only_who_waits_for_it() {
    conformance::files::a_slow_disk_holds_up_only_who_waits_for_it(make);
}

#[test]
fn the_worker_closes_a_released_file() {
    conformance::files::the_worker_closes_a_released_file(make);
}

#[test]
fn a_patient_file_is_written_where_disks_are_waited_for() {
    conformance::files::a_patient_file_is_written_where_disks_are_waited_for(make);
}

#[test]
fn a_read_that_waits_for_the_disk_blocks_no_agent() {
    conformance::files::a_read_that_waits_for_the_disk_blocks_no_agent(make);
}

#[test]
fn no_flush_is_lost_when_a_thread_ends() {
    conformance::files::no_flush_is_lost_when_a_thread_ends(make);
}

#[test]
fn a_thread_without_sockets_parks_as_long_as_it_likes() {
    threads::a_thread_without_sockets_parks_as_long_as_it_likes(make);
}

#[test]
fn a_thread_that_worked_wakes_a_parked_thread() {
    wakers::a_thread_that_worked_wakes_a_parked_thread(make);
}

#[test]
fn a_client_in_another_process_wakes_a_parked_thread() {
    wakers::a_client_in_another_process_wakes_a_parked_thread(make);
}

#[test]
fn an_append_that_appears_late_is_found_before_the_park() {
    wakers::an_append_that_appears_late_is_found_before_the_park(make);
}

#[test]
fn a_halt_wakes_everybody() {
    wakers::a_halt_wakes_everybody(make);
}

#[test]
fn an_idle_thread_hardly_wakes() {
    wakers::an_idle_thread_hardly_wakes(make);
}

#[test]
fn a_lonely_datagram_costs_few_calls() {
    wakers::a_lonely_datagram_costs_few_calls(make);
}

#[test]
fn each_kind_of_event_makes_the_descriptor_readable() {
    crate::event_loop::each_kind_of_event_makes_the_descriptor_readable(make);
}

#[test]
fn no_wake_up_is_lost_in_a_race() {
    crate::event_loop::no_wake_up_is_lost_in_a_race(make);
}

#[test]
fn the_timeout_follows_the_deadline_the_work_and_the_wakers() {
    crate::event_loop::the_timeout_follows_the_deadline_the_work_and_the_wakers(make);
}

#[test]
fn another_thread_cannot_prepare_the_wait() {
    crate::event_loop::another_thread_cannot_prepare_the_wait(make);
}
