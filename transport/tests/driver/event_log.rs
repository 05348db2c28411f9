//! Tests of the driver's event log (04 §4.6).

use taranis_transport::command::CommandBody;

use crate::{
    loss::CHANNEL,
    loss_report::after_24k,
    names::{publish, subscribe},
    world::{MS, SECOND, World},
};

fn lines(world: &mut World, driver: usize) -> Vec<String> {
    let log = world.drivers[driver].event_log.as_mut().unwrap();
    std::iter::from_fn(|| log.poll()).collect()
}

fn count(lines: &[String], event: &str, text: &str) -> usize {
    let event = format!("] DRIVER: {event} [");
    lines
        .iter()
        .filter(|line| line.contains(&event) && line.contains(text))
        .count()
}

#[test]
fn commands_answers_and_each_datagram_are_logged() {
    let mut line = after_24k(&[
        ("event_log", "all"),
        ("incoming_interceptors", "fixed-loss"),
        ("fixed_loss_args", "length=32"),
    ]);
    let [sent, got] = [0, 1].map(|driver| lines(&mut line.world, driver));
    for (lines, event, text, expected) in [
        (&sent, "CMD_IN_ADD_EXCLUSIVE_PUBLICATION", CHANNEL, 1..2),
        (&sent, "SEND_CHANNEL_CREATION", CHANNEL, 1..2),
        (&sent, "FRAME_OUT", "[64/1024]", 25..26),
        (&sent, "FRAME_OUT", "term_offset: 23552,", 1..2),
        (&sent, "RESEND", "term_id=0 term_offset=0 length=1024", 1..2),
        (&sent, "NAK_RECEIVED", "length: 1024", 1..9),
        (&got, "CMD_OUT_AVAILABLE_IMAGE", "source=10.0.0.1:", 1..2),
        (&got, "FRAME_IN", "[64/1024]: address=10.0.0.1:", 25..26),
        (&got, "NAK_SENT", "length: 1024", 1..9),
    ] {
        assert!(
            expected.contains(&count(lines, event, text)),
            "{event} {text}: {lines:#?}"
        );
    }
}

#[test]
fn only_what_is_chosen_is_logged() {
    assert!(World::of_two(&[]).drivers[0].event_log.is_none());
    for chosen in ["CMD_IN_ADD_SUBSCRIPTION, FRAME_IN,RESEND", "5,1,99", "0x22"] {
        let mut line = after_24k(&[("event_log", chosen), ("event_log_disable", "FRAME_IN")]);
        let got = lines(&mut line.world, 1);
        assert_eq!(
            (count(&got, "CMD_IN_ADD_SUBSCRIPTION", CHANNEL), got.len()),
            (1, 1),
            "{got:?}"
        );
    }
}

#[test]
fn an_unread_event_log_blocks_nothing_and_reports_how_many_events_it_lost() {
    let mut world = World::of_two(&[("event_log", "CMD_IN_CLIENT_CLOSE")]);
    for _ in 0..16_400 {
        world.command(0, 999, CommandBody::ClientClose);
    }
    subscribe(&mut world, 0, "aeron:ipc");
    assert_eq!(
        lines(&mut world, 0)[0],
        "16 events were lost: the log was full"
    );
}

fn assert_once(lines: &[String], event: &str, text: &str) {
    assert_eq!(count(lines, event, text), 1, "{event} {text}: {lines:#?}");
}

#[test]
fn a_groups_receivers_and_a_revocation_are_logged() {
    let mut world = World::of_two(&[("event_log", "admin"), ("timer_interval", "10ms")]);
    let channel =
        "aeron:udp?control=10.0.0.1:20000|control-mode=dynamic|fc=min,t:500ms|session-id=7";
    let mut publication = publish(&mut world, 0, channel);
    let _subscription = subscribe(&mut world, 1, channel);
    world.until("a message is taken", |_| publication.offer(&[1]).ok());
    world.run_for(10 * MS);
    publication.revoke();
    world.run_for(SECOND);
    let [sent, got] = [0, 1].map(|driver| lines(&mut world, driver));
    assert_once(&sent, "FLOW_CONTROL_RECEIVER_ADDED", "receiver_count=1");
    assert_once(&sent, "FLOW_CONTROL_RECEIVER_REMOVED", "receiver_count=0");
    let place = "session_id=7 stream_id=1001 position=64";
    assert_once(&sent, "PUBLICATION_REVOKE", place);
    assert_once(&got, "PUBLICATION_IMAGE_REVOKE", place);
}

#[test]
fn each_state_of_an_untethered_reader_is_logged() {
    let event = "UNTETHERED_SUBSCRIPTION_STATE_CHANGE";
    let mut world = World::of_two(&[("event_log", event), ("timer_interval", "10ms")]);
    // The subscriber inherits the publication's untethered timeouts.
    let impatient = "aeron:ipc?term-length=64k|untethered-window-limit-timeout=20ms|untethered-resting-timeout=20ms";
    let _idler = subscribe(&mut world, 0, "aeron:ipc?tether=false");
    let mut reader = subscribe(&mut world, 0, "aeron:ipc");
    let mut publication = publish(&mut world, 0, impatient);
    world.run_for(MS);
    while publication.offer(&[0; 992]).is_ok() {}
    reader.poll(64, |_| {});
    world.run_for(200 * MS);
    let got = lines(&mut world, 0);
    for change in ["ACTIVE -> LINGER", "LINGER -> RESTING", "RESTING -> ACTIVE"] {
        assert_once(&got, event, change);
    }
}

#[test]
fn neighbours_and_names_are_logged() {
    let mut world = crate::gossip::world(92, 2);
    world.run_for(3 * SECOND);
    publish(&mut world, 1, "aeron:udp?endpoint=name1:20000|linger=0").close();
    world.stop(0);
    world.run_for(12 * SECOND);
    let got = lines(&mut world, 1);
    assert_once(&got, "NAME_RESOLUTION_NEIGHBOR_ADDED", "10.0.0.1:8050");
    assert_once(&got, "NAME_RESOLUTION_NEIGHBOR_REMOVED", "10.0.0.1:8050");
    // No receiver answers, so the name is resolved again before the endpoint closes.
    assert_eq!(count(&got, "NAME_RESOLUTION_RESOLVE", "name1: 10.0.0.1"), 2);
    assert!(count(&got, "NAME_RESOLUTION_LOOKUP", "driver1: driver1") > 0);
}
