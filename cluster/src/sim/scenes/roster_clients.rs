//! Reads and reconnections while the members change (09 §19.4 K, Q).

use taranis_runtime::{config::Nanos, sim::Act};

use super::{
    querying::{Client, Register},
    reads::on,
    roster_stage::{MS, RosterStage, member, members},
};
use crate::{
    client::Level,
    roster::Change,
    sim::{
        configs,
        tally::Tally,
        tally_client::{TallyClient, TallyControl, TallyOptions},
    },
};

/// Starts three voters, and a client that is also configured with a fourth member.
fn started(seed: u64) -> (RosterStage, Client) {
    let mut stage = RosterStage::new(seed, &[0, 1, 2]);
    stage.service = |counting| Box::new(Register(counting));
    stage.found(&[0, 1, 2]);
    (0..4).for_each(|at| stage.start(at));
    stage.settle(&[0, 1, 2], &[]);
    let context = configs::client(&members(&[0, 1, 2, 3]));
    let client = Client::start_on(&mut stage, context, |_| {});
    (stage, client)
}

#[test]
fn every_member_reads_the_last_write_during_each_change_of_the_roster() {
    let (mut stage, client) = started(1);
    let mut written = 0;
    // The first change ends with a new leader, whose list of members lacks the later learner.
    for (change, readers) in [
        (Change::Demote(0), &[0, 1, 2][..]),
        (Change::AddLearner(member(3)), &[0, 1, 2]),
        (Change::Promote(0), &[0, 1, 2, 3]),
        (Change::Promote(3), &[0, 1, 2, 3]),
        (Change::Remove(1), &[0, 2, 3]),
        (Change::Demote(2), &[0, 2, 3]),
    ] {
        stage.operator.begin(&[change]);
        let mut is_done = false;
        while !is_done {
            for &reader in readers {
                let answer = stage.operator.poll(stage.simulation.now_ns());
                assert_ne!(answer, Some(false), "{}", stage.operator.text);
                is_done |= answer.is_some();
                client.write(&mut stage);
                // A write is sent again after a change of leader.
                let read = client.ask(&mut stage, on(reader), b"").unwrap();
                assert!(read.count > written, "member {reader}");
                written = read.count;
            }
        }
    }
    stage.settle(&[0, 3], &[2]);
}

#[test]
fn a_learner_that_is_cut_off_answers_only_reads_that_may_be_stale() {
    let (mut stage, client) = started(2);
    stage.change(&[Change::AddLearner(member(3))]).unwrap();
    client.write(&mut stage);
    client.offer(on(3), b"connected");
    stage.pass(500 * MS);
    for voter in 0..3 {
        let (from, to) = (stage.machines[voter].host, stage.machines[3].host);
        stage.simulation.act(Act::Cut(from, to));
    }
    client.write(&mut stage);
    client.offer(on(3), b"linearizable");
    client.offer(on(3).with_level(Level::AtLeast(0)), b"stale");
    stage.pass(300 * MS);
    let reads = client.received().into_iter().map(Result::unwrap);
    let reads: Vec<_> = reads.map(|it| (it.rest, it.count)).collect();
    assert_eq!(reads, [(b"connected".to_vec(), 1), (b"stale".to_vec(), 1)]);
}

#[test]
fn a_client_opens_a_new_session_after_every_member_that_it_was_given_has_gone() {
    for is_exactly_once in [true, false] {
        let mut stage = RosterStage::new(3, &[0]);
        stage.service = |_| Box::new(Tally::default());
        stage.set = |settings| settings.cluster.context.session_timeout = Nanos(60_000_000_000);
        stage.found(&[0]);
        (0..2).for_each(|at| stage.start(at));
        let (context, mut control) = (configs::client(&members(&[0])), None);
        let options = TallyOptions {
            is_exactly_once,
            may_lose_data: false,
        };
        stage.start_client(context.clone(), |aeron, _| {
            let (client, its_control) = TallyClient::new(aeron, context, options);
            control = Some(its_control);
            client
        });
        let mut control: TallyControl = control.unwrap();
        control.allow(1);
        stage.until("it is answered", |_| control.progress().answered == 1);
        let replacement = [Change::AddVoter(member(1)), Change::Remove(0)];
        stage.change(&replacement).unwrap();
        stage.until("the first member stops", |stage| !stage.is_alive(0));
        // The service closes the session at the fortieth request.
        control.allow(40);
        stage.until("it reconnects", |_| control.progress().reconnections > 0);
    }
}
