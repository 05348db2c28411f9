//! A test in which the leader's log buffer fills up with uncommitted messages, because no follower
//! receives them.

use super::*;

/// The term length of the log channel that the [`Stage`] fixture sets.
const TERM_LENGTH: i64 = 64 << 10;
/// Enough messages to fill the leader's log buffer when no follower receives it.
const MESSAGES: i64 = 40;
/// Enough messages to show the leader that its service could apply a full log buffer in time.
const EARLIER: i64 = 200;

/// Returns how many errors a member's consensus module has reported. The report that a service is
/// blocking the log counts as one.
pub(crate) fn errors_of(stage: &Stage, member: usize) -> i64 {
    let errors = stage.counter(member, type_id::CONSENSUS_MODULE_ERRORS);
    errors.unwrap()
}

/// Reads a counter of a member's log publication.
fn log_counter(stage: &Stage, member: usize, type_id: i32) -> i64 {
    let counters = stage.counters(member);
    let log = ModuleContext::default().log_stream_id;
    let of_log = counters.iter().filter(|counter| {
        counter.type_id() == type_id
            && StreamKey::decode(&counter.key()).is_some_and(|key| key.stream_id == log)
    });
    // A catch-up replay uses the same stream id, but is never ahead of the log.
    of_log.map(|counter| counter.value()).max().unwrap()
}

/// One follower is dead. The other one still reports to the leader, but receives no log. The
/// service has read all that is committed, so the leader has no reason to hand over.
#[test]
fn a_leader_that_waits_for_followers_does_not_blame_its_service() {
    let mut stage = Stage::new(1);
    // With a larger window the sender would get out of reach, and a catch-up would bring the log.
    stage.set =
        |settings| settings.driver.rcv_initial_window_length = Some(Bytes(TERM_LENGTH as u64 / 4));
    let leader = stage.start_all();
    let unsent = stage.start_streamer();
    unsent.add(EARLIER);
    stage.until("they are applied", |stage| stage.count() == EARLIER);
    stage.settle();
    let before = stage.state(leader);

    let dead = (leader + 1) % 3;
    stage.kill(dead);
    stage.lose(|datagram| datagram.to.port() == LOG_PORT);
    unsent.add(MESSAGES);
    let position = |stage: &Stage| log_counter(stage, leader, type_id::PUBLISHER_POSITION);
    let is_full =
        |stage: &Stage| position(stage) >= log_counter(stage, leader, type_id::PUBLISHER_LIMIT);
    stage.until("the log is full", |stage| is_full(stage));
    let end = position(&stage);
    // The unread part of the log must exceed a quarter of a term, because only then could the
    // leader suspect its service of blocking the log.
    assert!(end - before.commit_position > TERM_LENGTH / 4, "{end}");

    // Let the log stay full for more than three leader heartbeat timeouts.
    stage.run_for(SECOND_NS);
    assert_eq!(errors_of(&stage, leader), 0, "the leader reported an error");
    let stalled = stage.state(leader);
    assert!(stalled.is_leader() && is_full(&stage), "{stalled:?}");
    assert_eq!(position(&stage), end);
    assert_eq!(stalled.commit_position, before.commit_position);

    stage.mend_wire();
    stage.start(dead);
    stage.until("all is applied", |stage| {
        stage.count() == EARLIER + MESSAGES
    });
    assert_eq!(stage.settle(), leader);
    assert_eq!(stage.state(leader).term, before.term);
}
