//! Tests of archive shutdown, and of stopping a recording by its id, which also cancels pending
//! extensions and replications (07 §4.4).

use taranis_archive::{
    client::{Replication, ReplicationOptions},
    codecs::{RecordingSignal, SourceLocation},
};
use taranis_runtime::sim::{Act, SimAction};

use crate::world::{CHANNEL, MS, STREAM, World};

/// Stopping a recording by its id also ends a replication into it that is still connecting. The
/// client that requested the replication may be dead, and a new client cannot know the replication
/// id.
#[test]
fn stopping_a_recording_ends_a_replication_into_it_that_is_still_connecting() {
    let mut world = World::new(4);
    let (id, _) = world.record_all([100; 10]);
    let replication = Replication {
        src_recording_id: 0,
        dst_recording_id: id,
        stop_position: -1,
        src_control_channel: "aeron:udp?endpoint=10.0.0.1:9",
        src_control_stream_id: 10,
        live_destination: "",
        replication_channel: "aeron:udp?endpoint=10.0.0.1:0",
    };
    let options = ReplicationOptions {
        src_response_channel: "aeron:udp?endpoint=10.0.0.1:0",
        ..ReplicationOptions::default()
    };
    world
        .ask(|session| session.replicate_with(&replication, &options))
        .unwrap();
    let requested_ns = world.simulation.now_ns();
    let stopped = world.ask(|session| session.stop_recording_by_identity(id));
    assert_eq!(stopped.unwrap(), 0, "nothing was recorded");
    world.signal(RecordingSignal::ReplicateEnd);
    let took_ns = world.simulation.now_ns() - requested_ns;
    assert!(took_ns < 1_000 * MS, "it ended by its time-out");
}

#[test]
fn stopping_a_recording_cancels_an_extension_that_waits_for_its_stream() {
    let mut world = World::new(5);
    let (id, _) = world.record_all([100; 10]);
    let source = SourceLocation::Local;
    let subscription_id = world
        .ask(|session| session.extend_recording(id, CHANNEL, STREAM, source, true))
        .unwrap();
    let stopped = world.ask(|session| session.stop_recording_by_identity(id));
    assert_eq!(stopped.unwrap(), 1);
    let again = world.ask(|session| session.stop_recording(subscription_id));
    let refused = again.unwrap_err().to_string();
    assert!(
        refused.contains("no recording subscription found"),
        "{refused}"
    );
}

/// After an orderly shutdown of the archive, its clients see the disconnection at once, without
/// waiting for the driver to time the archive out.
#[test]
fn clients_notice_an_orderly_shutdown_of_the_archive_at_once() {
    let mut world = World::new(6);
    world.stop_archive_after(0);
    let ended_ns = world.simulation.now_ns();
    world.until("the session's end", |world| {
        (!world.session.is_connected()).then_some(())
    });
    let took_ns = world.simulation.now_ns() - ended_ns;
    assert!(took_ns < 5_000 * MS, "{took_ns}");
}

/// The driver sends these messages while the archive is held up, so live readers may have them.
#[test]
fn an_orderly_shutdown_records_what_has_been_published() {
    let udp = "aeron:udp?endpoint=10.0.0.1:9000|term-length=64k|ssc=true";
    for seed in 0..12 {
        let mut world = World::with_long_idle(seed);
        let (mut publication, id, _) = world.record_on([CHANNEL, udp][seed as usize % 2]);
        // Some of the unrecorded ranges cross the end of a term and of a segment.
        let recorded = world.publish(&mut publication, vec![992; 10 * seed as usize]);
        world.until_recorded(id, recorded);
        world.run_for(100 * MS);
        world.stall_archive(1_000 * MS);
        let end = world.publish(&mut publication, [900; 20]);
        assert_eq!(world.rec_pos(id), Some(recorded));
        world.stop_archive_after(0);
        world.start_archive();
        let stop = world.ask(|session| session.stop_position(id));
        assert_eq!(stop.unwrap(), end, "{seed}");
    }
}

/// A publisher in another process goes on. The driver closes after the archive if they share a
/// thread, and otherwise at the same time.
#[test]
fn an_archive_that_stops_with_its_driver_records_all_that_is_sent() {
    let udp = "aeron:udp?endpoint=10.0.0.1:9000|term-length=64k";
    for seed in 0..12 {
        let mut world = World::with_long_idle(seed);
        world.stops_with_driver = true;
        world.stop_archive_after(0);
        world.start_archive();
        let mut live = world.subscribe(udp, STREAM);
        let (mut publication, id, _) = world.record_on(udp);
        let mut received = world.publish(&mut publication, vec![300; 1 + 5 * seed as usize]);
        let (archive, driver) = (world.archive, world.driver.0);
        world.simulation.act(Act::Stop(archive));
        world.until("both have stopped", |world| {
            let _ = publication.offer(&[0; 300]);
            live.poll(9, |it| received = received.max(it.header.position));
            if seed % 2 == 0 || !world.simulation.is_alive(archive) {
                world.simulation.act(Act::Stop(driver));
            }
            let is_alive = [archive, driver].map(|it| world.simulation.is_alive(it));
            (is_alive == [false; 2]).then_some(())
        });
        SimAction::WriteBack(world.host).apply(&mut world.simulation);
        world.lose_power();
        let stop = world.ask(|session| session.stop_position(id)).unwrap();
        assert!(stop >= received, "{seed}: {stop} < {received}");
    }
}
