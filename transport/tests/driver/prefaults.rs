//! The pages of a log buffer are in each of its mappings before the stream reaches them, and idle
//! streams cost little memory.

use std::{fs, os::unix::fs::MetadataExt};

use taranis_runtime::{
    mem::huge_pages,
    testing::{
        skip::{left_out, say},
        until,
    },
};
use taranis_transport::driver::MediaDriver;

use super::turns::SteppedDriver;

const KIB: i64 = 1 << 10;
const UDP: &str = "aeron:udp?endpoint=127.0.0.1:0|term-length=2m";

/// Returns the value of a field of `smaps` for each mapping of the driver's log buffers.
fn mappings(turns: &SteppedDriver, field: &str) -> Vec<String> {
    let directory = turns.directory().display().to_string();
    let text = fs::read_to_string("/proc/self/smaps").unwrap();
    let (mut lines, mut values) = (text.lines(), Vec::new());
    while lines.any(|line| line.ends_with(".logbuffer") && line.contains(&directory)) {
        let value = lines.find_map(|line| line.strip_prefix(field));
        values.push(value.unwrap().trim().to_owned());
    }
    values
}

/// Returns the bytes that are present in each mapping of a log buffer.
fn resident(turns: &SteppedDriver) -> Vec<i64> {
    let sizes = mappings(turns, "Rss:").into_iter();
    sizes
        .map(|size| size.trim_end_matches(" kB").parse::<i64>().unwrap() * KIB)
        .collect()
}

/// Returns the bytes that all log buffers occupy.
fn allocated(turns: &SteppedDriver) -> i64 {
    let files = ["publications", "images"]
        .into_iter()
        .flat_map(|folder| fs::read_dir(turns.directory().join(folder)).unwrap());
    files
        .map(|file| file.unwrap().metadata().unwrap().blocks() as i64 * 512)
        .sum()
}

fn run(turns: &mut SteppedDriver) {
    for _ in 0..100 {
        turns.turn();
    }
}

/// Runs the driver until each of `count` mappings has at least `bytes`.
fn await_resident(turns: &mut SteppedDriver, count: usize, bytes: i64) {
    until("the pages are mapped", || {
        run(turns);
        let resident = resident(turns);
        (resident.len() == count && resident.iter().all(|size| *size >= bytes)).then_some(())
    });
}

#[test]
fn the_driver_and_the_client_map_pages_before_the_stream_reaches_them() {
    const STEP: i64 = 256 * KIB;
    for (channel, logs) in [(UDP, 2), ("aeron:ipc?term-length=2m", 1)] {
        let mut turns = SteppedDriver::new("prefault");
        let (mut publication, mut subscription) = turns.stream(channel);
        for end in (1..=24).map(|step| step * STEP) {
            await_resident(&mut turns, 2 * logs, end);
            assert!(allocated(&turns) <= logs as i64 * (2 * end + 8 * KIB));
            while publication.position() < end {
                // A refused offer is repeated after the driver has run.
                let _ = publication.offer(&[7; 992]);
                turns.turn();
                subscription.poll(usize::MAX, |_| {});
            }
        }
    }
}

#[test]
fn a_log_that_is_not_sparse_is_mapped_completely_in_the_client() {
    let mut turns = SteppedDriver::new("prefault-whole");
    let _stream = turns.stream("aeron:ipc?term-length=2m|sparse=false");
    await_resident(&mut turns, 2, 6_144 * KIB);
}

#[test]
fn an_invoked_client_maps_at_most_64_kib_per_duty_cycle() {
    let mut turns = SteppedDriver::new("prefault-inline");
    let _stream = turns.stream("aeron:ipc?term-length=2m|sparse=false");
    // The driver's mapping is complete from the start, so the smaller one is the client's.
    let of_client = |turns: &SteppedDriver| {
        until("both mappings are listed", || match resident(turns)[..] {
            [one, other] => Some(one.min(other)),
            _ => None,
        })
    };
    let mut before = of_client(&turns);
    while before < 6_144 * KIB {
        for _ in 0..8 {
            turns.turn();
        }
        let after = of_client(&turns);
        assert!(after - before <= 8 * 64 * KIB, "{before} and {after}");
        before = after;
    }
}

#[test]
fn only_the_first_streams_take_memory_before_they_carry_data() {
    let mut turns = SteppedDriver::new("prefault-many");
    let mut streams = Vec::new();
    let [first, all] = [64, 200].map(|count| {
        streams.extend((0..count).map(|_| turns.stream("aeron:ipc?term-length=1m")));
        run(&mut turns);
        allocated(&turns)
    });
    assert_eq!(first, 64 * (512 + 4) * KIB);
    assert_eq!(all - first, 200 * 4 * KIB);
}

#[test]
fn prefaulting_can_be_turned_off() {
    let mut turns = SteppedDriver::changed("prefault-off", MediaDriver::without_prefaulting);
    let _stream = turns.stream(UDP);
    run(&mut turns);
    assert!(allocated(&turns) <= 2 * 8 * KIB);
}

#[test]
fn every_mapping_of_the_terms_requests_huge_pages_if_they_are_configured() {
    if !fs::exists("/sys/kernel/mm/transparent_hugepage").unwrap() {
        return left_out("the kernel has no transparent huge pages");
    }
    let mut turns = SteppedDriver::changed("prefault-huge", MediaDriver::with_huge_pages);
    let _stream = turns.stream(&format!("{UDP}|sparse=false"));
    let flags = mappings(&turns, "VmFlags:");
    assert_eq!(flags.iter().filter(|flags| flags.contains("hg")).count(), 4);
    until("the logs are allocated", || {
        run(&mut turns);
        (allocated(&turns) >= 2 * 6_144 * KIB).then_some(())
    });
    let are_granted = huge_pages::are_granted(&turns.directory()).unwrap();
    let huge = mappings(&turns, "ShmemPmdMapped:");
    say(&format!(
        "huge pages are granted: {are_granted}; mapped: {huge:?}"
    ));
}
