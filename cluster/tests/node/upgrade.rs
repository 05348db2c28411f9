//! Tests a rolling upgrade of a running cluster from a released build to the current one.
//! Meanwhile a client sends bids to the example auction service.

use std::{
    collections::BTreeMap,
    env, fs,
    ops::RangeInclusive,
    path::{Path, PathBuf},
    process::Command,
};

use crate::{
    bidder::Bidder,
    harness::Nodes,
    identity::await_identity,
    restart::restart_all,
    snapshots::{run_admin_command, taken},
    transfers::transfer,
};

/// The environment variable that holds the path of the latest released `taranis` binary.
const RELEASED_BINARY: &str = "TARANIS_RELEASED_BINARY";
/// The number of bids that the cluster must answer in each phase of the upgrade.
const BIDS_PER_PHASE: usize = 400;
const SIZES: RangeInclusive<usize> = 32..=288;
const ALL: [usize; 3] = [0, 1, 2];
/// A member logs this text when it recovers from a snapshot.
const RECOVERY: &str = "starts from a snapshot";

pub(crate) fn released_binary() -> PathBuf {
    let Some(path) = env::var_os(RELEASED_BINARY) else {
        panic!("{RELEASED_BINARY} is not set; `.ci/run upgrade` builds that binary and sets it");
    };
    let binary = fs::canonicalize(&path)
        .unwrap_or_else(|error| panic!("{RELEASED_BINARY}={}: {error}", path.display()));
    assert_ne!(
        binary,
        current_binary(),
        "{RELEASED_BINARY} is the current build"
    );
    binary
}

fn current_binary() -> PathBuf {
    fs::canonicalize(env!("CARGO_BIN_EXE_taranis")).unwrap()
}

/// Returns the binary that a member's process runs, according to the kernel.
fn running_binary(nodes: &Nodes, id: usize) -> PathBuf {
    fs::read_link(format!("/proc/{}/exe", nodes.pid(id))).unwrap()
}

pub(crate) fn start_released(nodes: &mut Nodes, id: usize, released: &Path) {
    let mut command = Command::new(released);
    command
        .env_clear()
        .args(["--log-level", "info", "node", "--config"])
        .arg(nodes.config(id));
    nodes.spawn(id, command);
}

/// Requests snapshots until every member has one. An election can make a request fail.
fn take_snapshot_on_all(nodes: &Nodes) {
    nodes.until("every member has taken a snapshot", || {
        if ALL.iter().all(|id| taken(nodes, *id) > 0) {
            return Some(());
        }
        let leader = nodes.await_leader();
        if let Err(error) = run_admin_command(nodes, "snapshot", &nodes.driver_dir(leader)) {
            println!("the snapshot request failed and is repeated: {error}");
        }
        None
    });
}

/// Transfers the leadership until the member leads. An election can make a transfer fail.
pub(crate) fn make_leader(nodes: &Nodes, id: usize) {
    nodes.until(&format!("member {id} leads"), || {
        let leader = nodes.await_first_leader();
        if leader == id {
            return Some(());
        }
        let (is_done, output) = transfer(nodes, leader, &id.to_string());
        if !is_done {
            println!("the transfer failed and is repeated: {output}");
        }
        None
    });
}

/// Waits until more bids are answered and every member has applied them. The bidder keeps running.
fn await_progress_on_all(nodes: &Nodes, bidder: &Bidder) {
    bidder.await_more(nodes, BIDS_PER_PHASE);
    nodes.await_bids(i64::try_from(bidder.answered()).unwrap());
    nodes.await_first_leader();
}

/// Stops or kills a member, and starts the current build on the same directories.
fn upgrade(nodes: &mut Nodes, bidder: &Bidder, id: usize, released: &Path) {
    assert_eq!(running_binary(nodes, id), released, "member {id}");
    // The first start of the current build migrates the files of a killed member too.
    match id % 2 {
        0 => nodes.terminate(id),
        _ => nodes.kill(id),
    }
    let released_log_length = nodes.log(id).len();
    bidder.await_more(nodes, BIDS_PER_PHASE);
    nodes.start_node(id);
    let record = nodes.archive_dir(id).join("member-record.dat");
    nodes.until("the migration has begun", || record.exists().then_some(()));
    nodes.kill(id);
    nodes.start_node(id);
    await_progress_on_all(nodes, bidder);
    // No snapshot is requested after the first member is upgraded, so the member recovers from one
    // that the released build wrote.
    nodes.until(&format!("member {id} logs `{RECOVERY}`"), || {
        let log = nodes.log(id);
        let current_log = log.get(released_log_length..)?;
        current_log.contains(RECOVERY).then_some(())
    });
}

/// Returns the path and the content of each file below a directory.
fn files_below(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(directory)
        .unwrap()
        .map(|it| it.unwrap().path());
    let of_path = |path: PathBuf| match fs::read(&path) {
        Ok(bytes) => BTreeMap::from([(path, bytes)]),
        Err(_) => files_below(&path),
    };
    paths.flat_map(of_path).collect()
}

/// The released build refuses a migrated member's directories, and leaves them unchanged. It joins on empty ones.
fn go_back(nodes: &mut Nodes, bidder: &Bidder, id: usize, released: &Path) {
    nodes.kill(id);
    let directories = [nodes.cluster_dir(id), nodes.archive_dir(id)];
    let files = || directories.each_ref().map(|it| files_below(it));
    let before = files();
    start_released(nodes, id, released);
    let log = nodes.await_end(id);
    assert!(log.contains("Is a directory"), "{log}");
    assert!(files() == before);
    nodes.wipe(id);
    start_released(nodes, id, released);
    await_progress_on_all(nodes, bidder);
    nodes.terminate(id);
    nodes.start_node(id);
    await_progress_on_all(nodes, bidder);
}

/// Follows the procedure in `docs/upgrading.md`: one member at a time, and the leader last.
#[test]
#[ignore = "needs TARANIS_RELEASED_BINARY; `.ci/run full` builds that binary and runs this test"]
fn a_rolling_upgrade_from_the_released_build_loses_no_bid() {
    let (test, released) = ("node-upgrade", released_binary());
    let current = current_binary();
    let mut nodes = Nodes::configure(test, None, 3, &[]);
    for id in ALL {
        start_released(&mut nodes, id, &released);
    }
    nodes.await_first_leader();
    let bidder = Bidder::start(test, &nodes, SIZES);
    await_progress_on_all(&nodes, &bidder);
    take_snapshot_on_all(&nodes);
    await_progress_on_all(&nodes, &bidder);

    let last = nodes.await_leader();
    let followers = [(last + 1) % 3, (last + 2) % 3];
    for id in followers {
        make_leader(&nodes, last);
        upgrade(&mut nodes, &bidder, id, &released);
    }
    // An election can happen at any time, so the released build must also follow the current one.
    make_leader(&nodes, followers[0]);
    await_progress_on_all(&nodes, &bidder);
    make_leader(&nodes, last);
    await_progress_on_all(&nodes, &bidder);
    make_leader(&nodes, last);
    upgrade(&mut nodes, &bidder, last, &released);

    for id in ALL {
        assert_eq!(running_binary(&nodes, id), current, "member {id}");
    }
    await_identity(&nodes, &ALL);
    for id in ALL {
        let log = nodes.log(id);
        assert!(!log.contains("does not trust its unsynced data"), "{log}");
    }
    go_back(&mut nodes, &bidder, last, &released);
    bidder.hold_and_compare(&nodes);
    let (bids, sessions) = (bidder.answered(), bidder.sessions());
    println!("the cluster answered {bids} bids over {sessions} sessions");
    restart_all(&mut nodes);
}
