//! Clients that the cluster refuses or forgets, and leaders that do not know callers.

use super::*;
use taranis_cluster::{
    client::local::{egress_alias, egress_stream_id},
    consensus::codecs::callers::Bind,
    node::metrics::metrics_of,
};

/// Asserts that a request is refused unsent, for a reason that contains `expected`.
#[track_caller]
fn expect_refusal(client: &Puppet, stage: &mut Stage, expected: &str) {
    client.begin(Tally::request(1, false, 0));
    match client.outcome(stage) {
        Err(ClusterError::ExactlyOnceUnavailable {
            why,
            may_be_applied: false,
            ..
        }) if why.contains(expected) => {}
        outcome => panic!("{outcome:?}"),
    }
}

/// Gives the puppet a new client. The old one is closed, or else dropped without a word.
fn replace(client: &Puppet, stage: &Stage, closes: bool) {
    let new = ClusterClient::new(context(stage)).unwrap().exactly_once();
    client.command(move |hand, now| {
        if let Some(old) = hand.client.replace(new).filter(|_| closes) {
            old.close(now);
        }
    });
}

#[test]
fn a_closed_client_frees_its_place_at_once_and_a_vanished_one_keeps_it() {
    let (mut stage, client, _) = started(|it| it.cluster.context.max_callers = 1);
    client.ask(&mut stage, 1, 1);
    replace(&client, &stage, true);
    client.ask(&mut stage, 2, 2);
    replace(&client, &stage, false);
    expect_refusal(&client, &mut stage, "cluster.max_callers");
}

/// Returns the value of a member's first series whose name and labels contain `part`.
fn metric(stage: &Stage, member: usize, part: &str) -> Option<i64> {
    let text = metrics_of(health::sample(stage, member)).into_text();
    let mut series = text.lines().filter(|it| !it.starts_with('#'));
    series
        .find(|it| it.contains(part))?
        .rsplit_once(' ')?
        .1
        .parse()
        .ok()
}

#[test]
fn a_closed_window_keeps_its_place_only_if_its_id_was_read() {
    let (mut stage, client, leader) = started(|it| it.cluster.context.max_callers = 1);
    for (id, is_read) in [(1, false), (2, true)] {
        let job = ClusterClient::new(context(&stage)).unwrap().with_window(4);
        client.command(|hand, now| hand.client.replace(job).unwrap().close(now));
        stage.run_for(300 * MS);
        client.command(move |hand, _| {
            let job = hand.client.as_ref().unwrap();
            assert!(job.committed() == Some(0) && (!is_read || job.caller_id().is_some()));
        });
        replace(&client, &stage, true);
        match is_read {
            false => client.ask(&mut stage, id, id),
            true => expect_refusal(&client, &mut stage, "cluster.max_callers"),
        }
    }
    stage.run_for(1_500 * MS);
    for part in [
        "cluster_callers{",
        "cluster_callers_max{",
        "cause=\"callers_full\"",
    ] {
        assert_eq!(metric(&stage, leader, part), Some(1), "{part}");
    }
}

#[test]
fn a_members_own_clients_take_no_place_from_others() {
    let (mut stage, client, leader) = started(|it| {
        (
            it.cluster.context.max_sessions,
            it.cluster.context.max_callers,
        ) = (2, 2);
    });
    client.ask(&mut stage, 1, 1);
    let mut own = context(&stage);
    own.egress_channel += &format!("|alias={}", egress_alias(9));
    own.egress_stream_id = egress_stream_id(1);
    let contexts = [own.clone(), context(&stage), own];
    for (id, context) in (2..).zip(contexts) {
        client.add(context);
        client.ask(&mut stage, id, id);
    }
    let is_refusing = |stage: &Stage| metric(stage, leader, "cause=\"sessions_full\"");
    assert_eq!(is_refusing(&stage), Some(0));
    client.add(context(&stage));
    stage.run_for(1_500 * MS);
    assert_eq!(is_refusing(&stage), Some(1));
    assert_eq!(metric(&stage, leader, "cluster_sessions{"), Some(2));
}

/// Gives the puppet a new client without options, and drops the old one without a word.
fn replace_by_plain(client: &Puppet, context: ClusterContext) {
    let new = ClusterClient::new(context).unwrap();
    client.command(move |hand, _| hand.client = Some(new));
}

#[test]
fn a_plain_client_without_a_place_is_served_but_sends_nothing_twice() {
    let (mut stage, client, leader) = started(|it| it.cluster.context.max_callers = 1);
    client.ask(&mut stage, 1, 1);
    replace_by_plain(&client, context(&stage));
    client.ask(&mut stage, 2, 2);
    stage.lose_egress();
    client.begin_and_commit(&mut stage, Tally::request(3, false, 0));
    stage.kill(leader);
    stage.mend_wire();
    let outcome = client.outcome(&mut stage);
    let is_unknown = matches!(outcome, Err(ClusterError::OutcomeUnknown));
    assert!(is_unknown, "{outcome:?}");
    client.ask(&mut stage, 4, 4);
}

#[test]
fn a_plain_client_takes_no_place_before_its_first_request() {
    let (mut stage, client, _) = started(|it| it.cluster.context.max_callers = 2);
    client.ask(&mut stage, 1, 1);
    replace_by_plain(&client, context(&stage));
    stage.run_for(500 * MS);
    client.offer(Tally::request(2, false, 0));
    stage.run_for(500 * MS);
    replace(&client, &stage, false);
    client.ask(&mut stage, 3, 3);
}

#[test]
fn a_request_of_a_forgotten_client_expires_and_the_next_one_works() {
    let (mut stage, client, _) = started(|it| {
        it.cluster.context.session_timeout = Nanos(500_000_000);
        it.cluster.context.caller_timeout = Nanos(1_000_000_000);
    });
    client.ask(&mut stage, 1, 1);
    // A client that has a session is never forgotten.
    stage.run_for(1_500 * MS);
    client.ask(&mut stage, 2, 2);
    client.lose_answer_and_pause(&mut stage, 3, 2_000 * MS);
    let outcome = client.outcome(&mut stage);
    assert!(matches!(outcome, Err(ClusterError::Expired)), "{outcome:?}");
    client.ask(&mut stage, 4, 4);
}

#[test]
fn a_cluster_that_may_have_java_members_refuses() {
    let (mut stage, client, _) = started(|it| it.cluster.context.rules = Rules::Mixed);
    expect_refusal(&client, &mut stage, "cluster.rules");
}

#[test]
fn a_leader_that_ignores_the_binding_is_sent_no_request() {
    let (mut stage, _) = stage().started();
    stage.set_wire(|datagram| {
        let mut frames = &mut *datagram.bytes;
        while datagram.to.port() == INGRESS_PORT && frames.len() > TEMPLATE_AT + 2 {
            let length = usize::from(u16::from_le_bytes([frames[0], frames[1]]));
            let template = &mut frames[TEMPLATE_AT..TEMPLATE_AT + 2];
            if *template == Bind::TEMPLATE_ID.to_le_bytes() {
                template.copy_from_slice(&1_999_u16.to_le_bytes());
            }
            let next = length.next_multiple_of(32).clamp(32, frames.len());
            frames = &mut frames[next..];
        }
        Fate::Pass
    });
    let client = Puppet::start(&mut stage);
    expect_refusal(&client, &mut stage, "it runs Aeron, or");
    stage.mend_wire();
    replace(&client, &stage, true);
    client.ask(&mut stage, 2, 1);
}

#[test]
fn a_request_that_is_too_long_for_the_log_is_refused_unsent() {
    let (mut stage, _) = stage().started();
    let mut context = context(&stage);
    context.ingress_channel = "aeron:udp?term-length=256k".to_owned();
    let client = Puppet::start_with(&mut stage, context);
    let (length, max) = (8_161, 8_160);
    client.begin(Tally::request(1, false, length));
    match client.outcome(&mut stage) {
        Err(ClusterError::NotTaken(it)) => assert_eq!(it, Refused::MessageTooLong { length, max }),
        outcome => panic!("{outcome:?}"),
    }
    client.begin(Tally::request(2, false, max));
    client.expect(&mut stage, 2, 1);
}

#[test]
fn the_response_to_an_offer_is_not_taken_for_that_of_the_next_request() {
    let (mut stage, client, _) = started(|_| {});
    replace_by_plain(&client, context(&stage));
    stage.run_for(500 * MS);
    // The first offer comes before the client's messages have numbers.
    for id in [1, 3] {
        client.offer(Tally::request(id, false, 0));
        client.ask(&mut stage, id + 1, id + 1);
    }
}
