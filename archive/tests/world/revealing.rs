//! Tests that a crash does not take back what a client has learnt about a recording (07 §6.1).

use taranis_archive::{
    client::{ArchiveError, Incoming, Session},
    codecs::{RecordingSignal, SourceLocation},
};
use taranis_runtime::sim::{Delay, Settings};

use crate::world::{CHANNEL, CONTROL, MS, STREAM, TERM, World, replication_within};

/// The duration of each write and sync. A new catalog entry takes three writes.
const WRITE_NS: u64 = 20 * MS;

type Request = fn(&mut Session) -> Result<i64, ArchiveError>;

#[derive(Clone, Copy, Debug)]
enum Crash {
    Kill,
    PowerCut,
}

const CRASHES: [Crash; 2] = [Crash::Kill, Crash::PowerCut];

impl World {
    fn with_slow_disk() -> Self {
        let (mut settings, slow) = (Settings::seeded(1), Delay::between(WRITE_NS, WRITE_NS));
        (settings.disk.direct_write, settings.disk.sync) = (slow, slow);
        Self::with(settings, |storage| storage.file_sync_level = 1)
    }

    fn restart_after(&mut self, crash: Crash) {
        match crash {
            Crash::Kill => {
                self.kill_archive_after(0);
                self.start_archive();
            }
            Crash::PowerCut => self.lose_power(),
        }
    }

    fn has_recording(&mut self, id: i64) -> bool {
        self.ask(|it| it.start_position(id)).is_ok()
    }

    /// Returns whether a request for a listing is answered with a descriptor.
    fn is_listed(&mut self, list: Request) -> bool {
        let correlation_id = list(&mut self.session).unwrap();
        self.until("the listing's end", |world| {
            let is_listed = world.descriptors > 0;
            (is_listed || world.take_answer(correlation_id).is_some()).then_some(is_listed)
        })
    }
}

#[test]
fn a_recording_survives_a_crash_at_any_time_after_its_counter_appears() {
    for crash in CRASHES {
        for delay_ns in (0..8).map(|it| it * WRITE_NS / 2) {
            let mut world = World::with_slow_disk();
            let (_publication, id, _) = world.record();
            world.run_for(delay_ns);
            world.restart_after(crash);
            assert!(world.has_recording(id), "{crash:?} after {delay_ns} ns");
        }
    }
}

#[test]
fn a_recording_survives_a_crash_once_a_response_or_a_signal_has_shown_it() {
    type Probe = fn(&mut World, i32) -> bool;
    let probes: [(&str, Probe); 6] = [
        ("signal", |world, _| {
            world.signal(RecordingSignal::Start) == 0
        }),
        ("search", |world, session_id| {
            let found = world.ask(|it| it.find_last_matching_recording(0, "", STREAM, session_id));
            found.unwrap() == 0
        }),
        ("listing", |world, _| {
            world.is_listed(|it| it.list_recordings(0, 1))
        }),
        ("descriptor", |world, _| {
            world.is_listed(|it| it.list_recording(0))
        }),
        ("start position", |world, _| world.has_recording(0)),
        ("recorded position", |world, _| {
            world.ask(|it| it.recording_position(0)).is_ok()
        }),
    ];
    let mut lost = Vec::new();
    for (name, shows) in probes {
        for crash in CRASHES {
            let mut world = World::with_slow_disk();
            let started =
                world.ask(|it| it.start_recording(CHANNEL, STREAM, SourceLocation::Local, false));
            started.unwrap();
            let pending = world.aeron.async_add_exclusive_publication(CHANNEL, STREAM);
            let publication = world.wait(pending.unwrap());
            world.until(name, |it| shows(it, publication.session_id()).then_some(()));
            world.restart_after(crash);
            if !world.has_recording(0) {
                lost.push((name, crash));
            }
        }
    }
    assert!(lost.is_empty(), "{lost:?}");
}

/// A client that has lost the response to its request asks whether the change was made.
#[test]
fn a_change_survives_a_crash_once_a_query_has_shown_it() {
    let (start, stop): (Request, Request) = (|it| it.start_position(0), |it| it.stop_position(0));
    let changes: [(&str, Request, Request, Option<i64>); 3] = [
        (
            "truncation",
            |it| it.truncate_recording(0, TERM),
            stop,
            Some(TERM),
        ),
        (
            "detachment",
            |it| it.detach_segments(0, TERM),
            start,
            Some(TERM),
        ),
        ("purge", |it| it.purge_recording(0), start, None),
    ];
    let mut undone = Vec::new();
    for (name, change, query, expected) in changes {
        for crash in CRASHES {
            let mut world = World::with_slow_disk();
            world.record_all([992; 70]);
            change(&mut world.session).unwrap();
            assert_eq!(world.ask(query).ok(), expected, "{name}");
            world.restart_after(crash);
            if world.ask(query).ok() != expected {
                undone.push((name, crash));
            }
        }
    }
    assert!(undone.is_empty(), "{undone:?}");
}

#[test]
fn the_destination_of_a_stopped_replication_survives_a_crash_once_a_signal_has_named_it() {
    let (replication, options) = replication_within(0, -1);
    let mut named = 0;
    for delay_ns in (0..8).map(|it| it * WRITE_NS) {
        let mut world = World::with_slow_disk();
        world.record_all([992; 3]);
        let mut session = world.connect(CONTROL);
        let id = session.replicate_with(&replication, &options).unwrap();
        let (mut destination, mut stop) = (None, None);
        let stop_ns = world.simulation.now_ns() + delay_ns;
        let destination = world.until("a signal", |world| {
            let polled = session.poll(|incoming| match incoming {
                Incoming::Response(it) if it.correlation_id == id => stop = it.into_result().ok(),
                Incoming::Signal(it) => destination = Some(it.recording_id),
                _ => {}
            });
            polled.unwrap();
            if let Some(id) = stop.take_if(|_| world.simulation.now_ns() >= stop_ns) {
                session.stop_replication(id).unwrap();
            }
            destination
        });
        if destination != -1 {
            named += 1;
            world.lose_power();
            assert!(world.has_recording(destination), "after {delay_ns} ns");
        }
    }
    assert!(named > 0);
}

/// Neither waits for its catalog write, because recovery finds the same stop position without it.
#[test]
fn a_stop_signal_and_the_counter_of_an_extension_promise_nothing_that_a_crash_takes_back() {
    for crash in CRASHES {
        for is_extended in [false, true] {
            let mut world = World::with_slow_disk();
            let (id, end) = world.record_all([992; 3]);
            let mut extension = is_extended.then(|| world.extend(id, end).0);
            if let Some(publication) = &mut extension {
                world.publish(publication, [992]);
                assert!(world.until("the counter", |it| it.rec_pos(id)) <= end);
            }
            world.restart_after(crash);
            let stop = world.ask(|it| it.stop_position(id)).unwrap();
            assert_eq!(stop, end, "{crash:?}, extended: {is_extended}");
        }
    }
}
