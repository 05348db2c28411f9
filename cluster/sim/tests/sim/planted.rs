//! Tests that inject bugs, to show that each check of a simulation run detects what it should. The
//! simulated cluster runs the example auction service, whose client messages are called bids.

use taranis_cluster::service::{
    ClientSession, Cluster, ClusteredService, Role, ServiceError, Snapshot, SnapshotReader,
};
use taranis_runtime::mem::counters::AtomicCounter;
use taranis_sim::{
    Bug, SimError,
    plan::{Constraints, Plan},
    scenario::run_plan,
};
use taranis_transport::counters::type_id;

use crate::auction::{Auction, COUNT_TYPE, POSITION_TYPE};

const LEADER: i64 = 2;

/// An auction service with an injected bug. The hooks `alter` and `meddle` receive the number of
/// bids since the service started.
struct Buggy {
    auction: Auction,
    bids: u32,
    /// Modifies a bid before it is applied.
    alter: fn(&Cluster<'_>, u32, &mut [u8]),
    /// Runs after each bid is applied.
    meddle: fn(&mut Cluster<'_>, u32) -> Result<(), ServiceError>,
}

fn altering(alter: fn(&Cluster<'_>, u32, &mut [u8])) -> Box<dyn ClusteredService> {
    Box::new(Buggy {
        auction: Auction::new(),
        bids: 0,
        alter,
        meddle: |_, _| Ok(()),
    })
}

fn meddling(
    meddle: fn(&mut Cluster<'_>, u32) -> Result<(), ServiceError>,
) -> Box<dyn ClusteredService> {
    Box::new(Buggy {
        auction: Auction::new(),
        bids: 0,
        alter: |_, _, _| {},
        meddle,
    })
}

impl ClusteredService for Buggy {
    fn on_start(&mut self, cluster: &mut Cluster<'_>) -> Result<(), ServiceError> {
        self.auction.on_start(cluster)
    }

    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        let mut bytes = message.to_vec();
        self.bids += 1;
        (self.alter)(cluster, self.bids, &mut bytes);
        self.auction
            .on_session_message(cluster, session, timestamp, &bytes)?;
        (self.meddle)(cluster, self.bids)
    }

    fn on_take_snapshot(&mut self, cluster: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        self.auction.on_take_snapshot(cluster)
    }

    fn on_load_snapshot(
        &mut self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotReader<'_>,
    ) -> Result<(), ServiceError> {
        self.auction.on_load_snapshot(cluster, snapshot)
    }
}

/// Falsifies one of the member's counters by adding to it.
fn forge(cluster: &Cluster<'_>, type_id: i32, added: i64) {
    let counters = cluster.aeron().counters();
    let forged = counters.iter().find(|one| one.type_id() == type_id);
    let forged = AtomicCounter::find(counters, forged.unwrap().id()).unwrap();
    forged.set(forged.get() + added);
}

/// Makes a follower's counters claim that it is the leader, `terms` terms after the current one.
fn usurp(cluster: &Cluster<'_>, terms: i64) {
    if cluster.role() == Role::Follower {
        forge(cluster, type_id::LEADERSHIP_TERM_ID, terms);
        forge(cluster, type_id::CLUSTER_NODE_ROLE, LEADER);
    }
}

/// Returns the failure of a plan with 60 bids, in which no member restarts before the end.
fn found(members: usize, service: fn() -> Box<dyn ClusteredService>) -> SimError {
    let text = format!("voters {members}\nbids 60\nat 500ms clock-step for 300ms");
    let plan = Plan::parse("plan", &text).unwrap();
    run_plan(&plan, service, None).0.unwrap_err()
}

/// Asserts that the run reports an invariant violation that contains `expected`.
fn breaks(members: usize, service: fn() -> Box<dyn ClusteredService>, expected: &str) {
    let found = found(members, service);
    let broken = match found {
        SimError::Broken(broken) => broken,
        SimError::Delayed(delay) => vec![delay],
        _ => panic!("{found}"),
    };
    let is_expected = broken.iter().any(|one| one.contains(expected));
    assert!(is_expected, "{expected}: {broken:?}");
}

/// Asserts that a simulation run with the injected `bug` reports an error that contains `expected`.
/// Any change in message timing changes which seeds expose a bug, so this tries up to 100 seeds,
/// beginning with `first_seed`.
fn found_in_the_world(bug: Bug, first_seed: u64, expected: &str) {
    assert_eq!(bug.to_string().parse(), Ok(bug));
    let mut others = Vec::new();
    let constraints = Constraints {
        voters: Some(3),
        bids: Some(120),
        flipped: None,
        bug: Some(bug),
    };
    for seed in first_seed..first_seed + 100 {
        let plan = Plan::draw(seed, &constraints);
        match run_plan(&plan, || Box::new(Auction::new()), None).0 {
            Err(found) if found.to_string().contains(expected) => return,
            other => others.extend(other.err()),
        }
    }
    panic!("no seed reported `{expected}`; they reported {others:?}");
}

/// Asserts that one of the plans that `text` returns for the numbers 1 to 30 fails with `expected`. It
/// is for the bugs that few seeds expose.
fn found_with_plan(text: impl Fn(u64) -> String, expected: &str) {
    let finds = |number| {
        let plan = Plan::parse("plan", &text(number)).unwrap();
        let (outcome, _) = run_plan(&plan, || Box::new(Auction::new()), None);
        outcome.is_err_and(|it| it.to_string().contains(expected))
    };
    assert!((1..=30).any(finds), "no plan reported `{expected}`");
}

#[test]
fn a_request_that_is_applied_twice_is_found() {
    found_in_the_world(Bug::BlindResends, 1, "was applied twice");
}

/// The disks acknowledge fsyncs without performing them, which a power failure of a majority reveals.
/// Unsynced data may survive by chance, so the test tries several seeds.
#[test]
fn disks_that_do_not_sync_are_found() {
    let cuts = [0, 1, 2].map(|node| format!("at 1500ms power-cut node{node} for 10ms\n"));
    let plan = format!("sync-level 1\nplant lying-disks\n{}", cuts.concat());
    found_with_plan(
        |number| format!("seed {}\n{plan}", 11 + number),
        "was committed",
    );
}

#[test]
fn damage_that_reaches_a_service_is_found() {
    let plan = "plant unverified-disks\nat 300ms damage-log leader+1 detail";
    found_with_plan(|number| format!("{plan} {number}"), "where another had");
}

#[test]
fn a_second_cluster_is_found() {
    let plan = "features roster purges production one-host\nplant lost-records\n\
                at 100ms wipe node0 for 10ms\nat 100ms cut-off node0 for 5s";
    found_with_plan(|seed| format!("seed {seed}\n{plan}"), "is founded beside");
}

#[test]
fn a_founder_that_answers_alone_is_found() {
    let plan = "features roster purges production\nplant unlisted-members";
    found_with_plan(
        |seed| format!("seed {seed}\n{plan}"),
        "before 2 members vote",
    );
}

#[test]
fn a_leader_that_hides_a_stall_is_found() {
    // With a third voter, the leader would give way.
    let plan =
        "voters 2\nthreading-mode dedicated\nplant hidden-stalls\nat 100ms slow-disk leader for 7s";
    found_with_plan(|seed| format!("seed {seed}\n{plan}"), "and does not say so");
}

#[test]
fn a_network_that_changes_bids_is_found() {
    found_in_the_world(Bug::FlippedBits, 1, "where another had");
}

#[test]
fn a_network_that_changes_bids_for_all_members_is_found() {
    found_in_the_world(Bug::FlippedBids, 1, "but the responses give");
}

#[test]
fn a_network_that_changes_the_timer_workload_is_found() {
    found_in_the_world(Bug::FlippedTimers, 1, "twice or too early");
    found_in_the_world(Bug::FlippedTimes, 1, "tasks, where another had");
    found_in_the_world(Bug::FlippedTasks, 1, "the message of task");
}

#[test]
#[ignore = "long"]
fn a_network_that_deposes_a_healthy_leader_is_found() {
    found_in_the_world(Bug::MutedFollowers, 3, "and was healthy");
}

#[test]
fn memory_that_loses_terms_or_positions_is_found() {
    found_in_the_world(Bug::StuckTerms, 1, "both led term");
    found_in_the_world(Bug::WipedCommits, 1, "the commit position went back");
    found_in_the_world(Bug::LostCommits, 1, "its service is at position");
}

#[test]
#[ignore = "long"]
fn an_answer_of_a_deposed_leader_is_found() {
    found_in_the_world(Bug::LeakyCuts, 10, "after it was cut off");
}

/// The injected bug keeps network links cut after they should be restored.
#[test]
#[ignore = "long"]
fn a_member_that_never_comes_back_is_found() {
    found_in_the_world(Bug::LastingCuts, 1, "all members to be back");
}

#[test]
fn a_sound_majority_that_does_not_serve_is_found() {
    let plan = "voters 1\nplant lasting-cuts\nat 100ms isolate for 300ms";
    found_with_plan(
        |seed| format!("seed {seed}\n{plan}"),
        "a sound majority has not answered",
    );
}

#[test]
fn a_leaked_recording_is_found() {
    found_in_the_world(Bug::StrayRecordings, 1, "has leaked recording");
}

#[test]
fn a_history_that_is_not_linearizable_is_found() {
    found_in_the_world(Bug::StaleAnswers, 1, "not linearizable");
}

#[test]
fn a_stale_read_is_found() {
    found_in_the_world(Bug::StaleReads, 1, "a read is stale");
}

#[cfg(feature = "encryption")]
#[test]
fn a_repeated_nonce_and_an_unencrypted_datagram_are_found() {
    found_in_the_world(Bug::ClonedMachines, 1, "a nonce was used twice");
    found_in_the_world(Bug::PlainLog, 1, "has sent an unencrypted datagram");
}

#[test]
fn a_member_that_applied_another_byte_is_found() {
    let service = || {
        altering(|cluster, bids, bid| {
            if (cluster.member_id(), bids) == (Some(1), 6) {
                *bid.last_mut().unwrap() ^= 1;
            }
        })
    };
    breaks(3, service, "where another had");
}

#[test]
fn a_byte_that_all_members_have_wrong_is_found_by_the_client() {
    let service = || {
        altering(|_, bids, bid| {
            if bids == 6 {
                *bid.last_mut().unwrap() ^= 1;
            }
        })
    };
    breaks(1, service, "but the responses give");
}

#[test]
fn a_bid_that_counts_twice_is_found_by_the_client() {
    let service = || {
        meddling(|cluster, bids| {
            if bids == 60 {
                forge(cluster, COUNT_TYPE, 1);
            }
            Ok(())
        })
    };
    breaks(1, service, "61 bids applied, 60 answered");
}

#[test]
fn a_commit_position_that_goes_back_is_found() {
    let service = || {
        meddling(|cluster, bids| {
            if bids == 40 {
                forge(cluster, type_id::COMMIT_POSITION, -4_096);
            }
            Ok(())
        })
    };
    breaks(1, service, "the commit position went back");
}

#[test]
fn a_service_ahead_of_what_is_committed_is_found() {
    let service = || {
        meddling(|cluster, _| {
            forge(cluster, POSITION_TYPE, 1 << 20);
            Ok(())
        })
    };
    breaks(1, service, "its service is at position");
}

#[test]
fn two_leaders_of_a_term_are_found() {
    let service = || {
        meddling(|cluster, bids| {
            if bids == 3 {
                usurp(cluster, 0);
            }
            Ok(())
        })
    };
    breaks(3, service, "both led term");
}

#[test]
fn a_leader_that_lacks_what_was_committed_is_found() {
    let service = || {
        meddling(|cluster, bids| {
            // After the last bid, no commit replaces the forged position before the checker sees it.
            if bids == 60 && cluster.role() == Role::Follower {
                forge(cluster, type_id::COMMIT_POSITION, -4_096);
                usurp(cluster, 1);
            }
            Ok(())
        })
    };
    breaks(3, service, "was committed");
}

/// A follower falsely claims to lead a later term at bid 45. By then the leader has been in place for
/// long enough that it must stay.
#[test]
fn a_member_that_deposes_a_healthy_leader_is_found() {
    let service = || {
        meddling(|cluster, bids| {
            if bids == 45 {
                usurp(cluster, 1);
            }
            Ok(())
        })
    };
    breaks(3, service, "and was healthy");
}

#[test]
fn more_counters_than_the_simulator_watches_are_found() {
    let service = || {
        meddling(|cluster, bids| {
            for _ in 0..if bids == 1 { 2_048 } else { 0 } {
                let added = cluster.aeron().async_add_counter(2_000, &[], "more")?;
                std::mem::forget(cluster.wait(added)?);
            }
            Ok(())
        })
    };
    breaks(1, service, "more than 2048 counters");
}

#[test]
fn a_panic_of_an_agent_is_reported_as_the_error_of_its_run() {
    let service = || altering(|_, bids, _| assert!(bids < 3, "a third bid"));
    let found = found(3, service);
    let SimError::Panicked(text) = found else {
        panic!("{found}");
    };
    assert!(text.contains("a third bid"), "{text}");
}

#[test]
fn a_timer_that_never_fires_is_found() {
    let service = || {
        meddling(|cluster, bids| {
            if bids == 3 {
                cluster.cancel_timer(1)?;
            }
            Ok(())
        })
    };
    let found = found(1, service);
    let SimError::InVain { what, shown, .. } = found else {
        panic!("{found}");
    };
    assert!(
        what.contains("tasks") && shown.contains("left: 1"),
        "{shown}"
    );
}

fn ends_a_member(service: fn() -> Box<dyn ClusteredService>, expected: &str) {
    let found = found(1, service);
    let SimError::Ended { faults, .. } = found else {
        panic!("{found}");
    };
    assert!(faults.contains(expected), "{faults}");
}

#[test]
fn an_unexpected_timer_is_found() {
    let service = || {
        meddling(|cluster, bids| {
            if bids == 3 {
                cluster.schedule_timer(1_000, 0)?;
            }
            Ok(())
        })
    };
    ends_a_member(service, "timer 1000 fired");
}

#[test]
fn an_out_of_order_service_message_is_found() {
    let service = || {
        meddling(|cluster, bids| {
            if bids == 3 {
                let message = [b"errand ".as_slice(), &99_i64.to_le_bytes()].concat();
                cluster.offer(&message)?;
            }
            Ok(())
        })
    };
    ends_a_member(service, "the message of task Some(99) came");
}
