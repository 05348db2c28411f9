//! Tests of running members whose services disagree (09 §19.4 Y 10 to Y 12).

use super::*;
use crate::scenes::fixtures::querying::Client;
use taranis_cluster::{
    module::monitoring::{counters::DIFFERENCES, problem::Area},
    service::{Query, QueryError},
    storage::checkpoints,
};

/// The number of messages that all builds treat alike.
const COMMON: i64 = 3;

/// A build whose total is the number of messages, plus `SKEW` after the first few.
struct Skewed<const SKEW: i64, const HAS_DIGEST: bool>(Counting);

impl<const SKEW: i64, const HAS_DIGEST: bool> Skewed<SKEW, HAS_DIGEST> {
    fn total(&self) -> i64 {
        let count = self.0.count.get();
        count + if count > COMMON { SKEW } else { 0 }
    }
}

impl<const SKEW: i64, const HAS_DIGEST: bool> ClusteredService for Skewed<SKEW, HAS_DIGEST> {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        _: i64,
        _: &[u8],
    ) -> Handled {
        self.0.count.add(1);
        respond(cluster, session.unwrap(), &self.total().to_le_bytes())
    }

    fn on_query(&self, _: &Query<'_>, answer: &mut Vec<u8>) -> Result<(), QueryError> {
        answer.extend(self.total().to_le_bytes());
        Ok(())
    }

    fn on_take_snapshot(&mut self, cluster: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        self.0.on_take_snapshot(cluster)
    }

    fn on_load_snapshot(
        &mut self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotReader<'_>,
    ) -> Handled {
        self.0.on_load_snapshot(cluster, snapshot)
    }

    fn digest(&self) -> Option<u64> {
        HAS_DIGEST.then(|| self.total().cast_unsigned())
    }
}

type Build = fn(Counting) -> Service;

/// Returns the right build and two wrong ones.
fn builds<const HAS_DIGEST: bool>() -> [Build; 3] {
    [
        |it| Box::new(Skewed::<0, HAS_DIGEST>(it)),
        |it| Box::new(Skewed::<100, HAS_DIGEST>(it)),
        |it| Box::new(Skewed::<200, HAS_DIGEST>(it)),
    ]
}

fn with_and_without_digest() -> [[Build; 3]; 2] {
    [builds::<true>(), builds::<false>()]
}

fn restart_as(stage: &mut Stage, member: usize, build: Build) {
    stage.service = build;
    stage.restart(member);
}

/// Starts one build on each member, and makes member 0 the leader.
fn start(builds: [Build; 3]) -> Stage {
    let mut stage = Stage::new(1);
    for (member, build) in builds.into_iter().enumerate() {
        stage.service = build;
        stage.start(member);
    }
    if stage.settle() != 0 {
        stage.pass(SECOND_NS);
        stage.transfer_to(0);
        stage.settle();
    }
    stage
}

/// Starts a client that sends five messages per second, as long as the cluster has a leader.
fn start_trickle(stage: &mut Stage) {
    let (mut next_ns, context) = (0, stage.context());
    stage.start_script(context.clone(), "trickle", move |link, cycle| {
        let now = cycle.now;
        cycle.wake.at(now.mono_ns + 10 * MS.cast_signed());
        if link.keep_open(&context, now).is_some_and(|session| {
            now.mono_ns >= next_ns && session.offer(&[0; LENGTH], now).is_ok()
        }) {
            next_ns = now.mono_ns + 200 * MS.cast_signed();
        }
        0
    });
}

fn differs(stage: &Stage, member: usize) -> bool {
    let is_up = stage.counter(member, Area::History.type_id()).is_some();
    is_up && causes(stage, member).contains(&"members_differ".to_owned())
}

fn serves(stage: &mut Stage, member: usize) -> bool {
    stage.is_settled(member) && condition(stage, member).is_healthy
}

fn accept_history(stage: &mut Stage, member: usize) {
    stage.kill(member);
    let path = data("cluster").join(checkpoints::FILE_NAME);
    stage.write_file(member, &path, &checkpoints::accepting());
}

#[test]
fn without_a_majority_no_member_serves_until_an_operator_accepts_one_build() {
    for builds in with_and_without_digest() {
        let mut stage = start(builds);
        start_trickle(&mut stage);
        stage.pass(5 * SECOND_NS);
        stage.assert_no_leader(3 * SECOND_NS);
        assert!(ALL.iter().all(|at| differs(&stage, *at)));

        // Each replay agrees with its member's own checkpoints.
        for member in ALL {
            stage.cut_power(member);
            restart_as(&mut stage, member, builds[member]);
        }
        stage.assert_no_leader(3 * SECOND_NS);

        (ALL.into_iter()).for_each(|member| accept_history(&mut stage, member));
        stage.service = builds[0];
        stage.start_each(ALL);
        stage.until("all serve", |it| ALL.iter().all(|at| serves(it, *at)));
    }
}

#[test]
fn one_against_one_serve_nothing_and_the_third_member_decides() {
    let [right, wrong, _] = builds::<true>();
    for (sound, odd) in [(0, 1), (1, 0)] {
        let mut stage = start(ALL.map(|at| if at == odd { wrong } else { right }));
        stage.kill(2);
        start_trickle(&mut stage);
        stage.pass(6 * SECOND_NS);
        stage.assert_no_leader(3 * SECOND_NS);
        assert!(differs(&stage, 0) && differs(&stage, 1));

        // Its log is the shortest, so one of the others must first pass the rest on.
        let count = stage.count_of(sound);
        restart_as(&mut stage, 2, right);
        stage.until("the third member leads", |it| {
            let leads = it.leader() == Some(2);
            assert!(leads || it.count_of(sound) == count);
            leads
        });
        stage.until("the sound member serves again", |it| serves(it, sound));
        assert!(differs(&stage, odd));
        // It is also fit to lead, and has forgotten the difference.
        stage.kill(2);
        stage.await_lead_of(sound);
        restart_as(&mut stage, sound, right);
        stage.await_lead_of(sound);
    }
}

#[test]
fn a_leader_takes_no_request_while_it_awaits_the_deciding_digest() {
    let [right, wrong, _] = builds::<true>();
    let mut stage = start([wrong, right, right]);
    stage.kill(2);
    start_trickle(&mut stage);
    stage.pass(6 * SECOND_NS);
    // Five messages arrive in each second, and the difference shows within a second.
    assert!(stage.count_of(0) <= COMMON + 7, "{}", stage.count_of(0));
}

#[test]
fn a_member_in_the_minority_stops_and_does_not_lead_after_a_restart() {
    for [right, wrong, _] in with_and_without_digest() {
        for odd in [0, 1] {
            let mut stage = start(ALL.map(|at| if at == odd { wrong } else { right }));
            let (elections, sound) = (stage.elections(), 1 - odd);
            start_trickle(&mut stage);
            stage.until("it stops", |it| !it.is_alive(odd));
            stage.until("the others serve", |it| serves(it, sound) && serves(it, 2));
            if odd != 0 {
                assert_eq!(stage.elections()[0], elections[0]);
            }

            restart_as(&mut stage, odd, wrong);
            stage.until("it follows", |it| it.is_settled(odd));
            assert!(!serves(&mut stage, odd));
            // Its digests no longer count, so it cannot make a tie with the last sound member.
            stage.kill(2);
            stage.await_lead_of(sound);
            stage.pass(5 * SECOND_NS);
            assert!(serves(&mut stage, sound) && differs(&stage, odd));
        }
    }
}

#[test]
fn a_member_that_was_outvoted_gives_out_neither_answers_nor_its_snapshot() {
    let [right, wrong, _] = builds::<true>();
    let mut stage = start([right, wrong, right]);
    let client = Client::start(&mut stage);
    (0..=COMMON).for_each(|_| client.write(&mut stage));
    stage.snapshot(&ALL);
    while stage.is_alive(1) {
        client.write(&mut stage);
        stage.pass(200 * MS);
    }
    restart_as(&mut stage, 1, wrong);
    stage.until("it follows", |it| it.is_settled(1));
    let refusal = client.ask(&mut stage, on(1), b"").unwrap_err();
    assert_contains(&refusal, &["member 1 answers no queries"]);
    assert_eq!(client.read(&mut stage, on(2), b"").count, stage.count());

    stage.set_links_between(&[BACKUP], &[0, 2], Act::Cut);
    stage.start_backup();
    stage.pass(7 * SECOND_NS);
    assert!(stage.backed_up() <= Some(0), "{:?}", stage.backed_up());
    stage.set_links_between(&[BACKUP], &[0, 2], Act::Heal);
    stage.until("it copies a sound member", |it| it.backed_up() > Some(0));
}

/// Responds with its member's number, which is no part of its state.
struct Signing(Counting);

impl ClusteredService for Signing {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        _: i64,
        _: &[u8],
    ) -> Handled {
        self.0.count.add(1);
        respond(cluster, session.unwrap(), &[self.0.member; 8])
    }

    fn digest(&self) -> Option<u64> {
        Some(self.0.count.get().cast_unsigned())
    }
}

#[test]
fn members_whose_states_are_equal_serve_despite_other_responses() {
    let mut stage = start([|it| Box::new(Signing(it)); 3]);
    let elections = stage.elections();
    start_trickle(&mut stage);
    stage.pass(6 * SECOND_NS);
    assert!(ALL.iter().all(|at| serves(&mut stage, *at)));
    assert_eq!(stage.elections(), elections);
    assert_eq!(stage.counter(0, DIFFERENCES), Some(1));
}

#[test]
fn a_service_without_a_digest_may_respond_only_while_it_leads() {
    let build: Build = |counting| {
        handling(counting, |inner, cluster, session, _, message| {
            inner.count.add(1);
            // This is output on every member.
            cluster.schedule_timer(1, i64::MAX - 1)?;
            match cluster.role() {
                Role::Leader => respond(cluster, session.unwrap(), message),
                _ => Ok(()),
            }
        })
    };
    let mut stage = start([build; 3]);
    start_trickle(&mut stage);
    stage.pass(2_500 * MS);
    // Both remaining members respond within one digest interval.
    stage.kill(2);
    for leader in [1, 0, 1] {
        stage.transfer_to(leader);
        stage.pass(1_400 * MS);
    }
    stage.pass(3 * SECOND_NS);
    for member in [0, 1] {
        assert!(serves(&mut stage, member));
        assert_eq!(stage.counter(member, DIFFERENCES), Some(0));
    }
}
