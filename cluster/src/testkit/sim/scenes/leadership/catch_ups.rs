//! A test in which a follower asks its leader for two catch-up replays in quick succession
//! (09 §13.6).

use taranis_runtime::config::Nanos;

use crate::{
    node::{Member, Members},
    testkit::sim::scenes::fixtures::{messages::Messages, stage::Stage},
};

/// All replays to one endpoint have the session id of the log, and the leader's driver refuses a
/// new publication while it is still closing the previous one. The test provokes that refusal, and
/// the leader must retry the replay.
#[test]
fn a_follower_that_needs_a_second_catch_up_at_once_does_not_wait_for_a_timeout() {
    let mut stage = Stage::new(1);
    let with_fixed_port = |member: &Member| Member {
        catchup: member.catchup.replace(":0", ":20440"),
        ..member.clone()
    };
    stage.members = Members::new(stage.members.iter().map(with_fixed_port).collect()).unwrap();
    // Make the heartbeat timeout longer than any wait in the test, so that the follower cannot
    // succeed by timing out and asking again.
    stage.set = |settings| {
        settings.cluster.context.leader_heartbeat_timeout = Nanos(20_000_000_000);
        settings.cluster.context.startup_canvass_timeout = Nanos(40_000_000_000);
    };
    let follower = (stage.start_all() + 1) % 3;
    let messages = Messages::capture();
    for _ in 0..2 {
        stage.kill(follower);
        stage.call(5);
        stage.start(follower);
        stage.settle();
    }
    messages.assert_logged(None, "clashing sessionId");
}
