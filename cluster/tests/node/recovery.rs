//! Tests of members whose catalog or log is not what they left, beside healthy members (09 §19.4 D, V).

use std::{fs, ops::RangeInclusive};

use taranis_archive::client::{Archive, ArchiveContext};
use taranis_transport::client::{Client, Context, Handlers};

use crate::{
    bidder::Bidder,
    damage::flip,
    harness::Nodes,
    purged_logs::{SETTINGS, UNPURGED, log_start, purge},
    restart::restart_all,
    snapshots::{take_snapshot, taken},
};

const SIZES: RangeInclusive<usize> = 400..=1_200;
const SOME: usize = 300;

/// Starts a member again, which must catch up. The bids are then held, because their flood fills the log's
/// short window, and a catch-up is no faster than that.
fn catch_up(nodes: &mut Nodes, bidder: &Bidder, id: usize) {
    nodes.start_node(id);
    bidder.await_more(nodes, SOME);
    bidder.hold_and_compare(nodes);
    nodes.until("it can vote", || nodes.can_vote(id).then_some(()));
}

fn rejoin(mut nodes: Nodes, bidder: &Bidder, id: usize) {
    catch_up(&mut nodes, bidder, id);
    restart_all(&mut nodes);
}

#[test]
#[ignore = "long"]
fn a_follower_whose_catalog_is_older_than_its_snapshots_and_its_purge_rejoins() {
    for (test, is_stopped) in [("stale-catalog", false), ("stale-stop", true)] {
        let mut nodes = Nodes::start(test, 3, SETTINGS);
        let id = (nodes.await_first_leader() + 1) % 3;
        let bidder = Bidder::start(test, &nodes, SIZES);
        bidder.await_more(&nodes, SOME);
        let path = nodes.archive_dir(id).join("archive.catalog");
        if is_stopped {
            nodes.terminate(id);
        }
        let stale = fs::read(&path).unwrap();
        if is_stopped {
            catch_up(&mut nodes, &bidder, id);
            bidder.resume();
        }
        purge(&nodes, &bidder, &[0, 1, 2]);
        nodes.terminate(id);
        fs::write(&path, stale).unwrap();
        rejoin(nodes, &bidder, id);
    }
}

#[test]
#[ignore = "long"]
fn damage_in_the_part_that_only_the_leader_has_kept_does_not_block_a_new_disk() {
    let mut nodes = Nodes::start("kept-damage", 3, SETTINGS);
    let leader = nodes.await_first_leader();
    let [id, other] = [1, 2].map(|it| (leader + it) % 3);
    let bidder = Bidder::start("kept-damage", &nodes, SIZES);
    bidder.await_more(&nodes, SOME);
    flip(&nodes.archive_dir(leader).join("0-0.rec"), 5_000);
    nodes.kill(id);
    nodes.wipe(id);
    for before in 0..2 {
        take_snapshot(&nodes, &[leader, other], before);
        bidder.await_more(&nodes, SOME);
    }
    nodes.until("a purge", || (log_start(&nodes, other) > 0).then_some(()));
    rejoin(nodes, &bidder, id);
}

#[test]
#[ignore = "long"]
fn a_new_disk_gets_a_snapshot_after_an_application_has_purged_the_logs() {
    // An earlier term is replicated, and the current one is replayed.
    purge_and_wipe("own-purge-earlier-term", true);
    purge_and_wipe("own-purge", false);
}

#[test]
#[ignore = "long"]
fn members_elect_a_leader_after_an_application_has_purged_their_logs() {
    let mut nodes = Nodes::start("purged-terms", 3, UNPURGED);
    nodes.await_first_leader();
    // With their votes but no log, the members begin with an empty term, as after a failed ballot.
    (0..3).for_each(|id| nodes.kill(id));
    for id in 0..3 {
        fs::remove_dir_all(nodes.archive_dir(id)).unwrap();
    }
    crate::identity::start_and_accept_loss(&mut nodes, &[0, 1, 2]);
    nodes.until("all have settled", || {
        (0..3).all(|id| nodes.has_settled(id)).then_some(())
    });
    let bidder = Bidder::start("purged-terms", &nodes, SIZES);
    bidder.await_more(&nodes, SOME);
    purge_as_application(&nodes);
    let leader = nodes.await_leader();
    nodes.kill(leader);
    bidder.await_more(&nodes, SOME);
    rejoin(nodes, &bidder, leader);
}

fn purge_and_wipe(test: &str, has_earlier_term: bool) {
    let mut nodes = Nodes::start(test, 3, UNPURGED);
    let first = nodes.await_first_leader();
    let bidder = Bidder::start(test, &nodes, SIZES);
    bidder.await_more(&nodes, SOME);
    if has_earlier_term {
        nodes.terminate(first);
        catch_up(&mut nodes, &bidder, first);
        bidder.resume();
    }
    let id = (nodes.await_leader() + 1) % 3;
    purge_as_application(&nodes);
    nodes.kill(id);
    nodes.wipe(id);
    rejoin(nodes, &bidder, id);
}

/// Takes a snapshot, and purges each log's first segment with an archive client.
fn purge_as_application(nodes: &Nodes) {
    take_snapshot(nodes, &[0, 1, 2], taken(nodes, 0));
    for member in 0..3 {
        let context = Context::new(nodes.driver_dir(member));
        let mut client = Client::launch(context, Handlers::default()).unwrap();
        let context = ArchiveContext {
            control_channel: "aeron:ipc".into(),
            control_response_channel: "aeron:ipc".into(),
            ..ArchiveContext::default()
        };
        let mut archive = Archive::connect(&mut client, context).unwrap();
        let purge = archive.session().purge_segments(0, 64 << 10).unwrap();
        assert_eq!(archive.wait("the purge", purge).unwrap(), 1);
    }
}
