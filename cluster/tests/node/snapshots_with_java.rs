//! Checks that Aeron's consensus module loads our snapshots, and vice versa (08 §1.9, §5.4; 09 §17;
//! check 29).

use std::fs;

use taranis_cluster::consensus::codecs::snapshot::Timer;
use taranis_runtime::{sbe::Message as _, testing::peer::Peer};

use crate::{
    harness::{DataDirs, Nodes, TIMEOUT},
    snapshots::{module_snapshots, run_admin_command, take_snapshot},
    with_a_java_client::{BIDS, await_line, bidder},
    with_a_java_service::{await_own, service_on},
};

/// Moves a node's directories and deletes the mark files, because Aeron would wait until those of a
/// dead process time out.
pub(crate) fn hand_over(from: &DataDirs, to: &DataDirs) {
    for (from, to) in [(&from.archive, &to.archive), (&from.cluster, &to.cluster)] {
        fs::create_dir_all(to.parent().unwrap()).unwrap();
        let _ = fs::remove_dir_all(to);
        fs::rename(from, to).unwrap();
        for file in fs::read_dir(to).unwrap() {
            let path = file.unwrap().path();
            if path.to_string_lossy().contains("-mark") {
                fs::remove_file(path).unwrap();
            }
        }
    }
}

/// The module's snapshot holds the sessions, timers and service messages, which must survive each
/// change of implementation. The Java service detects a timer that fires twice or never.
#[test]
fn a_node_switches_to_aeron_and_back_and_starts_from_its_last_snapshot_each_time() {
    let own = [("cluster", "service = \"none\"")];
    let mut nodes = Nodes::start("node-snapshot-java", 1, &own);
    nodes.until("there is a driver", || nodes.counter(0, 0));
    let ours = nodes.data_dirs(0);
    let Some(mut java) = service_on(&nodes.driver_dir(0), &ours.cluster) else {
        return;
    };
    assert_eq!(java.ready(TIMEOUT).unwrap(), "0");
    assert_eq!(nodes.await_leader(), 0);
    await_line(&mut bidder(&nodes).unwrap(), "DONE");
    await_own(&mut java, BIDS);
    take_snapshot(&nodes, &[0], 0);
    await_line(&mut bidder(&nodes).unwrap(), "DONE");
    await_own(&mut java, 2 * BIDS);
    java.finish(TIMEOUT).unwrap();
    nodes.await_end(0);

    let theirs = ours.archive.with_file_name("theirs");
    let their_dirs = DataDirs::under(&theirs.join("0"));
    hand_over(&ours, &their_dirs);
    let arguments = [theirs.to_str().unwrap(), "1"];
    let mut modules = Peer::java("tests/peers/ModulePeer.java", &arguments).unwrap();
    modules.ready(TIMEOUT).unwrap();
    let driver = theirs.join("0/driver");
    let mut java = service_on(&driver, &their_dirs.cluster).unwrap();
    assert_eq!(java.ready(TIMEOUT).unwrap(), BIDS.to_string());
    await_own(&mut java, 2 * BIDS);
    nodes.until("Aeron's module leads and takes a snapshot", || {
        run_admin_command(&nodes, "snapshot", &driver).ok()
    });
    java.finish(TIMEOUT).unwrap();
    modules.finish(TIMEOUT).unwrap();

    hand_over(&their_dirs, &ours);
    nodes.start_node(0);
    let mut java = nodes.until("there is a driver", || {
        nodes.counter(0, 0)?;
        service_on(&nodes.driver_dir(0), &ours.cluster)
    });
    assert_eq!(java.ready(TIMEOUT).unwrap(), (2 * BIDS).to_string());
    nodes.await_leader();
    await_line(&mut bidder(&nodes).unwrap(), "DONE");
    await_own(&mut java, 3 * BIDS);

    // The service's timers that are due in the year 2100 must all still be pending. A third of them
    // have passed through our snapshot and Aeron's, and another third through Aeron's only.
    take_snapshot(&nodes, &[0], 0);
    let last = module_snapshots(&ours.archive).pop().unwrap();
    for applied in (1_000..=3 * BIDS as i64).step_by(1_000) {
        let timer = Timer {
            correlation_id: -applied * 16,
            deadline: 4_102_444_800_000,
        };
        let bytes = timer.to_vec();
        let found = last.windows(bytes.len()).filter(|there| *there == bytes);
        assert_eq!(found.count(), 1, "{timer:?}");
    }
}
