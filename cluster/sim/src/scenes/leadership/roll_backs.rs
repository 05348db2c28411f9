//! A leader that loses its role takes back what it has appended, and nothing that is committed.

use super::*;

/// The last committed entry opens a session.
#[test]
fn the_entry_before_a_snapshot_that_was_never_committed_stays_in_force() {
    let mut stage =
        Stage::with_settings(|it| it.cluster.context.session_timeout = Nanos(10_000_000_000));
    let former = stage.start_all();
    let unsent = stage.start_streamer();
    stage.run_for(500 * MS);
    stage.set_links(former, Act::Cut);
    assert_eq!(stage.request_snapshot(), Some(former));
    stage.until("only another member leads", |stage| {
        let mut leads = |member| stage.shown(member).is_some_and(|it| it.is_leader());
        !leads(former) && ALL.into_iter().any(leads)
    });
    stage.set_links(former, Act::Heal);
    stage.settle();
    stage.request_transfer(Some(former as i32));
    stage.run_for(500 * MS);
    assert_eq!(stage.settle(), former);
    unsent.add(1);
    stage.until("the session's message is applied", |it| it.count() == 1);
}
