//! Checks that a cluster recovers its state from directories that an earlier release wrote. The
//! cluster runs the example auction service, whose client messages are called bids.

use std::{fs, path::Path};

use taranis_cluster::recording_log::layout;
use taranis_runtime::testing::kept;

use crate::{
    backup_node::restore,
    bidder::Bidder,
    harness::{Auction, Nodes},
    purged_logs::log_start_in,
    timer_service::{TimerCounts, TimerProcess},
};

/// The directories of three members, written by an early build of version 0.1.0. The cluster had
/// lost a leader once, and was shut down in order.
const FIRST: &[u8] = include_bytes!("../kept/0.1.0-first.cluster");
const BIDS: Auction = Auction {
    count: 393,
    digest: 1_390_929_210_101_870_095,
    position: 50_304,
};

#[test]
fn a_cluster_of_the_first_release_recovers_all_of_its_bids() {
    let settings = [
        ("archive", "segment_file_length = \"64k\""),
        ("cluster", "log_channel = \"aeron:udp?term-length=64k\""),
    ];
    let mut nodes = Nodes::start("node-kept", 3, &settings);
    for id in 0..3 {
        nodes.kill(id);
    }
    let old = nodes.config(0).with_file_name("kept");
    kept::unpack(FIRST, &old).unwrap();
    for id in 0..3 {
        let kept = old.join(format!("node{id}"));
        for (name, dir) in [
            ("archive", nodes.archive_dir(id)),
            ("cluster", nodes.cluster_dir(id)),
        ] {
            // The node may have been killed before it created the directory.
            let _ = fs::remove_dir_all(&dir);
            fs::rename(kept.join(name), dir).unwrap();
        }
        nodes.start_node(id);
    }
    assert_eq!(nodes.await_bids(BIDS.count), [BIDS; 3]);
}

/// The directories `node0` to `node2` and `backup`, written by an unchanged build of the released
/// commit `bb080b1`.
///
/// Three `taranis node` processes ran the auction as service 0, with [`TimerProcess`] as service 1.
/// They used [`RELEASED_SETTINGS`], `snapshots_kept = 2` and `purge_delay = "0ns"`, and `taranis
/// backup` followed them. `taranis auction bid` sent bids before, between and after three
/// snapshots, and the leadership was transferred before the second snapshot and after the third.
/// Then the backup got SIGTERM, `taranis cluster abort` stopped the members, and [`kept::pack`]
/// packed the directories. Session 1 sent no bids, because the auction would take the ids of
/// [`Bidder`] for repetitions of that session's ids.
///
/// A preloaded `clock_gettime` set the real-time clock of all processes back to January 2001, so
/// the pending timers are overdue on any machine. A preloaded `open64` gave them a made-up boot id,
/// so every machine sees the data as after a reboot. All client sessions were closed, so no member
/// connects to a port of the machine that wrote the data.
pub(crate) const RELEASED: &[u8] = include_bytes!("../kept/0.1.0-bb080b1.cluster");
const RELEASED_SETTINGS: [(&str, &str); 3] = [
    ("archive", "segment_file_length = \"64k\""),
    ("cluster", "log_channel = \"aeron:udp?term-length=64k\""),
    ("cluster", "service_count = 2"),
];
/// The state of the auction when the members stopped.
pub(crate) const RELEASED_BIDS: Auction = Auction {
    count: 520,
    digest: 497_854_421_324_067_045,
    position: 81_568,
};
/// The position at which the recorded log ends.
const RELEASED_LOG_END: i64 = 81_728;
/// The number of pending timers in the last snapshot. The log after it adds four more.
const RELEASED_SNAPSHOT_TIMERS: i64 = 48;

#[test]
fn members_recover_from_directories_of_bb080b1() {
    recover_released("node-kept-members", ["node0", "node1", "node2"]);
}

/// All members are restored, so none of them can get from a peer what it failed to read.
#[test]
fn members_are_restored_from_a_backup_of_bb080b1() {
    recover_released("node-kept-backup", ["backup"; 3]);
}

/// Starts each member on a copy of the named directory, and checks the old state and new bids.
fn recover_released(test: &str, sources: [&str; 3]) {
    let mut nodes = Nodes::configure(test, None, 3, &RELEASED_SETTINGS);
    let unpacked = nodes.config(0).with_file_name("kept");
    kept::unpack(RELEASED, &unpacked).unwrap();
    for (id, source) in sources.iter().enumerate() {
        let [archive, cluster] = ["archive", "cluster"].map(|it| unpacked.join(source).join(it));
        let (to_archive, to_cluster) = (nodes.archive_dir(id), nodes.cluster_dir(id));
        restore((&archive, &cluster), (&to_archive, &to_cluster));
        check_released_files(&nodes, &archive, &cluster);
    }
    (0..3).for_each(|id| nodes.start_node(id));
    let _services = [0, 1, 2].map(|id| TimerProcess::start(&nodes, id));

    assert_eq!(nodes.await_bids(RELEASED_BIDS.count), [RELEASED_BIDS; 3]);
    for id in 0..3 {
        // Each bid scheduled one timer.
        let timers = nodes.until(&format!("all timers have fired on member {id}"), || {
            TimerCounts::read(&nodes, id).filter(|timers| timers.fired >= RELEASED_BIDS.count)
        });
        assert_eq!(timers.fired, RELEASED_BIDS.count, "member {id}");
        assert_eq!(timers.restored, RELEASED_SNAPSHOT_TIMERS, "member {id}");
        assert!(
            timers.first_delayed_position > RELEASED_LOG_END,
            "member {id}: {timers:?}"
        );
    }

    let bidder = Bidder::start(test, &nodes, (32, 288));
    bidder.await_more(&nodes, 100);
    bidder.hold(&nodes);
    let count = RELEASED_BIDS.count + i64::try_from(bidder.answered()).unwrap();
    let auctions = nodes.await_bids(count);
    assert_eq!(auctions[0].count, count);
    assert_eq!(auctions, [auctions[0]; 3]);
    for id in 0..3 {
        // Each member must have used its own last snapshot, not an older one or the leader's.
        let log = nodes.log(id);
        assert!(log.contains("starts from a snapshot"), "{log}");
        assert!(!log.contains("is passed over"), "{log}");
        assert!(!log.contains("its snapshot is copied"), "{log}");
    }
}

/// Checks that the directories hold two snapshots, a purged log and bids after the last snapshot,
/// and that every recording is intact.
fn check_released_files(nodes: &Nodes, archive: &Path, cluster: &Path) {
    let entries = layout::entries(&fs::read(cluster.join(layout::FILE_NAME)).unwrap()).unwrap();
    let snapshots = entries.iter().filter(|entry| entry.is_valid_snapshot());
    let positions: Vec<i64> = snapshots.map(|entry| entry.log_position).collect();
    // A snapshot has one entry for the consensus module and one for each service.
    assert_eq!(positions.len(), 2 * 3, "{entries:#?}");
    assert!(positions.iter().all(|at| *at < RELEASED_BIDS.position));
    assert!(log_start_in(archive) > 0, "the log was not purged");

    let mut verify = nodes.client_command();
    verify.args(["archive", "verify", "--all-segments", "--dry-run"]);
    let output = verify.arg(archive).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}
