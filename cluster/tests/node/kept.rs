//! Checks that a cluster recovers its state from directories that an earlier release wrote. The
//! cluster runs the example auction service, whose client messages are called bids.

use std::{env, fs, path::Path, process::Command};

use taranis_cluster::{
    demo::auction,
    node::{NodeSettings, run_member},
    storage::recording_log::layout,
};
use taranis_runtime::testing::kept;

use crate::{
    backup_node::restore,
    bid::{Bid, digest},
    bidder::Bidder,
    harness::{Auction, DataDirs, Nodes, SETTINGS},
    hosts::Hosts,
    identity::{record_in, value_in},
    kept_service::PublishingAuction,
    purged_logs::log_start_in,
    remote::run,
    restart::restart_all,
    timer_service::{TimerCounts, TimerProcess},
};

/// The directories of three members in format 1. The cluster had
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
    restart_all(&mut nodes);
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
        let released = DataDirs::under(&unpacked.join(source));
        restore(&released, &nodes.data_dirs(id));
        check_released_files(&nodes, &released.archive, &released.cluster);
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

    let bidder = Bidder::start(test, &nodes, 32..=288);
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

/// The directories `node0` to `node2` in format 4, written by the unchanged libraries of the released
/// commit `957d1fb2`.
///
/// Three static members ran [`PublishingAuction`] at 10.83.0.1 to 10.83.0.3. They applied the bids 1
/// to 10, activated version 2, applied 11 to 20, took a snapshot, and applied 21 to 25. They then
/// turned the roster on, transferred the leadership, and applied 26 to 30 before `taranis cluster
/// abort` stopped them. That release left each `node-state.dat` in the static format.
const FORMAT_4: &[u8] = include_bytes!("../kept/0.1.0-957d1fb2.cluster");

#[test]
#[ignore = "run by the test below, in a process of its own"]
fn child_that_is_a_member() {
    let config = env::var(SETTINGS).unwrap();
    let settings = NodeSettings::load(&[config.into()], |_| None, &[]).unwrap();
    run_member(&settings, || PublishingAuction(auction::Auction::new())).unwrap();
}

/// Starts a member with the endpoints that the roster of [`FORMAT_4`] has.
fn start_with_roster(nodes: &mut Nodes, id: usize) {
    let members = [0, 1, 2].map(|id| {
        let endpoints = (9002..=9006).map(|port| format!(",10.83.0.{}:{port}", id + 1));
        format!("{id}{}", endpoints.collect::<String>())
    });
    let config = fs::read_to_string(nodes.config(id)).unwrap();
    let line = format!("members = \"{}\"", members.join("|"));
    let config = config.replace(
        config
            .lines()
            .find(|it| it.starts_with("members = "))
            .unwrap(),
        &line,
    );
    fs::write(
        nodes.config(id),
        config + "[membership]\nmode = \"roster\"\n",
    )
    .unwrap();
    let mut member = nodes
        .hosts()
        .command(id, env::current_exe().unwrap().to_str().unwrap());
    member.args([
        "--exact",
        "kept::child_that_is_a_member",
        "--ignored",
        "--nocapture",
    ]);
    member.env(SETTINGS, nodes.config(id));
    nodes.spawn(id, member);
}

#[test]
fn members_keep_the_roster_the_version_and_the_output_of_957d1fb2() {
    // A roster holds the members' addresses, which are those of these hosts.
    let Some(hosts) = Hosts::make("kept", 4) else {
        return;
    };
    let mut nodes = Nodes::configure("node-kept-4", Some(hosts), 3, &RELEASED_SETTINGS[..2]);
    let unpacked = nodes.config(0).with_file_name("kept");
    kept::unpack(FORMAT_4, &unpacked).unwrap();
    let read = |nodes: &Nodes, id, name| fs::read(nodes.cluster_dir(id).join(name)).unwrap();
    let incarnation = |nodes: &Nodes, id| {
        let dir = nodes.cluster_dir(id);
        let text = fs::read_to_string(dir.join("roster.dat")).unwrap_or_else(|_| record_in(&dir));
        value_in(&text, "incarnation=").unwrap().to_owned()
    };
    let major_version = |nodes: &Nodes, id| read(nodes, id, "node-state.dat")[2];
    let incarnations = [0, 1, 2].map(|id| {
        let from = unpacked.join(format!("node{id}"));
        restore(&DataDirs::under(&from), &nodes.data_dirs(id));
        assert_eq!(major_version(&nodes, id), 0);
        let before = incarnation(&nodes, id);

        start_with_roster(&mut nodes, id);
        before
    });

    let expected = (1..=30).fold(0, |before, number| {
        let bid = Bid {
            id: (1 << 61) + number,
            customer_id: 1,
            price: number,
        };
        digest(before, number, bid.id, &bid.encode(0))
    });
    for auction in nodes.await_bids(30) {
        assert_eq!(
            (auction.count, auction.digest),
            (30, expected.cast_signed())
        );
    }
    let on = |id: usize, words: &str| -> Command {
        let mut command = nodes.command(id);
        command.args(words.split(' '));
        command
    };
    // A member whose replay differs from its checkpoints is not healthy.
    let status = on(
        0,
        "cluster status --wait --timeout 60 --endpoints 10.83.0.1:9002",
    );
    assert!(
        run(&nodes, status, 0)
            .0
            .contains("service version 2 is active")
    );
    let version_of = |bid| if bid <= 10 { 1 } else { 2 };
    let output = (1..=30).map(|bid| format!("{bid} in version {}\n", version_of(bid)));
    let output: String = output.collect();
    for (id, before) in incarnations.into_iter().enumerate() {
        assert_eq!(incarnation(&nodes, id), before);
        assert_eq!(major_version(&nodes, id), 1);
        let endpoints = "0=10.83.0.1:9002,1=10.83.0.2:9002,2=10.83.0.3:9002";
        let mut consume = on(
            id,
            &format!("consume --count 30 --member {id} --endpoints {endpoints}"),
        );
        consume.arg("--aeron-dir").arg(nodes.driver_dir(id));
        assert_eq!(run(&nodes, consume, 0).0, output);
        // The start moves a file that it finds damaged aside.
        let files =
            [nodes.cluster_dir(id), nodes.archive_dir(id)].map(|it| fs::read_dir(it).unwrap());
        let mut names = files
            .into_iter()
            .flatten()
            .map(|it| it.unwrap().file_name());
        assert_eq!(
            names.find(|it| it.to_string_lossy().contains(".kept")),
            None
        );
    }
    restart_all(&mut nodes);
}
