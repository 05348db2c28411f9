//! What a driver tells of its work when it is asked to (04 §4.6).

use taranis_transport::command::CommandBody;

use crate::{loss::CHANNEL, loss_report::after_24k, names::subscribe, world::World};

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
fn a_log_that_nobody_reads_holds_up_nothing_and_says_what_it_lost() {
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
