//! What `taranis health`, the metrics and the log say about a cluster that cannot commit or purge.

use taranis_transport::tools::{sample::Sample, stat::Stat};

use super::*;
use taranis_cluster::{admin::local::Condition, node::metrics_of};

/// The time within which a member must report a problem.
pub(super) const REPORT_NS: u64 = 4 * SECOND_NS;
pub(super) const SUSPEND: i64 = 2;
pub(super) const RESUME: i64 = 3;

pub(super) fn sample(stage: &Stage, member: usize) -> Sample {
    let host = stage.host(member);
    let stat = Stat::open(&stage.cluster.simulation.names(host), Path::new(AERON_DIR)).unwrap();
    stat.sample(stage.cluster.simulation.now_of(host))
}

pub(super) fn condition(stage: &Stage, member: usize) -> Condition {
    let mut all = Condition::all_of(&sample(stage, member)).into_iter();
    all.find(|it| it.part == "member").unwrap()
}

/// Returns the causes whose series of the problem metric are 1.
pub(super) fn causes(stage: &Stage, member: usize) -> Vec<String> {
    let text = metrics_of(sample(stage, member)).into_text();
    let raised = |line: &&str| line.starts_with("taranis_cluster_problem{") && line.ends_with(" 1");
    let cause = |line: &str| Some(line.split_once("cause=\"")?.1.split_once('"')?.0.to_owned());
    text.lines().filter(raised).filter_map(cause).collect()
}

pub(super) fn control_toggle(stage: &Stage, member: usize) -> AtomicCounter {
    let counters = stage.counters(member);
    let mut all = counters.iter();
    let found = all.find(|it| it.type_id() == type_id::CLUSTER_CONTROL_TOGGLE);
    AtomicCounter::find(&counters, found.unwrap().id()).unwrap()
}

/// Sets a member's control toggle, as an operator's tool does.
pub(super) fn command(stage: &Stage, member: usize, toggle: i64) {
    control_toggle(stage, member).set(toggle);
}

/// Makes the network drop all datagrams whose payload exceeds `length`.
pub(super) fn limit_datagrams(stage: &mut Stage, length: usize) {
    let client = IpAddr::from(ip(CLIENT));
    stage.lose(move |it| it.bytes.len() > length && it.from.ip() != client);
}

#[track_caller]
fn assert_stalled(stage: &Stage, member: usize, cause: &str, text: &str) {
    let condition = condition(stage, member);
    assert!(!condition.is_healthy, "{condition:?}");
    assert!(condition.state.contains(text), "{condition:?}");
    assert_eq!(causes(stage, member), [cause]);
}

fn are_all_fine(stage: &Stage) -> bool {
    (ALL.into_iter()).all(|it| condition(stage, it).is_healthy && causes(stage, it).is_empty())
}

/// Keeps the members from giving up on each other before they report a problem.
pub(super) fn be_patient(settings: &mut NodeSettings) {
    settings.cluster.context.leader_heartbeat_timeout = Nanos(10_000_000_000);
    settings.cluster.context.startup_canvass_timeout = Nanos(20_000_000_000);
}

fn start_patient() -> (Stage, usize) {
    let (mut stage, leader) = Stage::with_settings(be_patient).started();
    stage.call(1);
    (stage, leader)
}

#[test]
fn no_member_is_healthy_while_the_network_drops_the_long_datagrams_of_the_log() {
    let (mut stage, leader) = start_patient();
    let messages = Messages::capture();
    limit_datagrams(&mut stage, 1_200);
    stage.calls.left.set(1);
    stage.run_for(REPORT_NS);
    for member in ALL {
        let cause = if member == leader {
            "followers_not_recording"
        } else {
            "log_not_arriving"
        };
        assert_stalled(&stage, member, cause, "MTU of 1408 bytes");
        assert_eq!(messages.count(Some(member), "cannot commit"), 1);
    }

    stage.mend_wire();
    stage.until("it is answered", |stage| stage.calls.left.get() == 0);
    stage.run_for(SECOND_NS / 10);
    assert!(are_all_fine(&stage));
}

#[test]
fn a_leader_warns_of_a_voter_only_once_it_has_stayed_away_for_a_minute() {
    let (mut stage, leader) = start_patient();
    let (messages, dead) = (Messages::capture(), (leader + 1) % 3);
    stage.kill(dead);
    stage.run_for(60 * SECOND_NS);
    messages.assert_logged(None, &format!("goes on without member {dead}"));
    assert_eq!(messages.warnings(), [""; 0]);
    stage.run_for(15 * SECOND_NS);
    let [warning] = &messages.warnings()[..] else {
        panic!("expected one warning");
    };
    let expected = format!("has not heard member {dead} for 70 s");
    assert!(warning.contains(&expected), "{warning}");
}

#[test]
fn a_leader_with_a_stalled_disk_names_its_archive() {
    let (mut stage, leader) = start_patient();
    stage.stall_disk(leader, 2 * REPORT_NS);
    stage.calls.left.set(1);
    stage.run_for(REPORT_NS);
    assert_stalled(&stage, leader, "archive_not_recording", "check its disk");
    assert_stalled(&stage, (leader + 1) % 3, "leader_not_committing", "leader");
}

#[test]
fn a_leader_names_the_service_that_has_let_the_log_fill() {
    let mut stage = Stage::with_settings(|it| {
        be_patient(it);
        it.cluster.context.service_count = 2;
    });
    let services = stage.start_with_second_services(ALL, |_| Idle);
    let leader = stage.settle();
    stage.act(Act::Stall(services[leader], 2 * REPORT_NS));
    stage.start_streamer().add(100);
    stage.run_for(REPORT_NS);
    assert_stalled(&stage, leader, "service_not_reading", "service 1");
}

#[test]
fn a_member_says_that_it_cannot_purge_because_its_snapshot_has_failed() {
    let (mut stage, leader) = Stage::with_service(|_| Box::new(Idle)).started();
    stage.request_snapshot().unwrap();
    stage.until("it is reported", |it| {
        causes(it, leader) == ["snapshot_failed"]
    });
    assert!(condition(&stage, leader).is_healthy);
}

#[test]
fn members_of_an_idle_cluster_report_a_partition_before_their_heartbeat_timeout() {
    let (mut stage, leader) = start_patient();
    stage.set_links(leader, Act::Cut);
    stage.run_for(REPORT_NS);
    assert_stalled(&stage, leader, "majority_silent", "majority");
    let text = format!("member {leader}, is silent");
    assert_stalled(&stage, (leader + 1) % 3, "leader_silent", &text);
}

#[test]
fn a_member_keeps_reporting_a_lost_majority_after_its_election_has_begun() {
    let (mut stage, leader) = start_patient();
    stage.kill_each(ALL.into_iter().filter(|it| *it != leader));
    stage.run_for(REPORT_NS);
    for _ in 0..100 {
        assert_eq!(causes(&stage, leader).len(), 1);
        stage.run_for(SECOND_NS / 10);
    }
    assert_stalled(&stage, leader, "no_leader", "finds no leader");
}

#[test]
fn a_majority_that_has_just_started_names_the_timeout_that_it_waits_for() {
    let (mut stage, _) = start_patient();
    let messages = Messages::capture();
    stage.kill_each(ALL);
    stage.start(0);
    stage.run_for(REPORT_NS);
    assert_stalled(&stage, 0, "no_leader", "finds no leader");

    stage.start(1);
    stage.run_for(REPORT_NS);
    for member in [0, 1] {
        assert_stalled(&stage, member, "startup_canvass", "waits 20 s");
        let text = format!("member {member} cannot commit: a majority runs");
        assert_eq!(messages.count(None, &text), 1);
    }
    stage.rejoin(2);
    stage.run_for(SECOND_NS / 10);
    assert!(are_all_fine(&stage));
}

#[test]
fn members_without_data_do_not_name_a_timeout_after_which_they_would_still_wait() {
    let mut stage = Stage::with_settings(be_patient);
    stage.start_each([0, 1]);
    stage.run_for(REPORT_NS);
    for member in [0, 1] {
        assert_stalled(
            &stage,
            member,
            "no_leader",
            "its log says whom it waits for",
        );
    }
}

#[test]
fn an_idle_suspended_or_busy_cluster_raises_no_alarm() {
    let (mut stage, leader) = Stage::with_settings(be_patient).started();
    let messages = Messages::capture();
    let unsent = stage.start_streamer();
    stage.run_for(REPORT_NS);
    assert!(are_all_fine(&stage));

    command(&stage, leader, SUSPEND);
    unsent.add(1_000_000);
    stage.run_for(REPORT_NS);
    assert!(condition(&stage, leader).state.contains("SUSPENDED"));
    assert!(are_all_fine(&stage));

    // The leader's disk is so slow that the log is full nearly all the time.
    command(&stage, leader, RESUME);
    for _ in 0..4 {
        let before = stage.count();
        stage.stall_disk(leader, SECOND_NS);
        stage.until("some messages are applied", |it| it.count() > before + 8);
    }
    assert_eq!(stage.leader(), Some(leader));
    assert_eq!(messages.count(None, "cannot commit"), 0);
}

#[test]
fn a_leader_says_for_which_member_it_does_not_purge_and_stays_healthy() {
    let mut stage =
        Stage::with_settings(|it| it.cluster.context.purge_wait_timeout = Nanos(600_000_000_000));
    let leader = stage.start_all();
    let (member, others) = ((leader + 1) % 3, [leader, (leader + 2) % 3]);
    stage.terminate(member);
    stage.start_without_service(member);
    let messages = Messages::capture();
    stage.purge(&others);
    stage.run_for(REPORT_NS);
    let held = condition(&stage, leader);
    let text = format!("cannot purge: member {member} is behind");
    assert!(held.is_healthy && held.state.contains(&text), "{held:?}");
    assert_eq!(causes(&stage, leader), ["member_behind"]);
    messages.assert_logged(Some(leader), &text);

    stage.restart(member);
    stage.settle();
    stage.until("the leader purges", |it| causes(it, leader).is_empty());
}
