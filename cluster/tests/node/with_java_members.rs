//! Tests of clusters that mix Taranis members and Aeron's Java members (09 §19.4, Mixed). Every
//! member runs an implementation of the same example auction service, whose client messages are
//! called bids.

use std::{fs, ops::RangeInclusive, process::Child};

use taranis_runtime::testing::peer::Java;
use taranis_sim::TimerWorkload;

use crate::{
    bidder::Bidder,
    harness::Nodes,
    restart::restart_all,
    snapshots::{run_admin_command, take_snapshot},
    timer_workload::{be_a_service, start_service, timer_workload_done},
};

/// The number of bids that are answered between two test steps.
const SOME: usize = 400;
const SIZES: RangeInclusive<usize> = 32..=288;
const MEMBERS: usize = 3;
/// Mixed-cluster settings, with timeouts that are long enough for a JVM on a busy machine.
const SETTINGS: [(&str, &str); 3] = [
    ("cluster", "rules = \"mixed\""),
    ("cluster", "leader_heartbeat_timeout = \"2s\""),
    ("cluster", "startup_canvass_timeout = \"4s\""),
];

/// Returns the Java program that runs an Aeron member.
pub(crate) fn program() -> Java {
    Java::new("tests/peers/MemberPeer.java")
}

/// Starts Aeron on a node's files and addresses.
pub(crate) fn start_java(nodes: &mut Nodes, id: usize) {
    let java = program().argument(nodes.config(id).to_str().unwrap());
    nodes.spawn(id, java.command().unwrap());
}

/// Deletes a member's mark files, because Aeron would wait until those of a killed process time out.
pub(crate) fn forget_marks(nodes: &Nodes, id: usize) {
    for dir in [nodes.cluster_dir(id), nodes.archive_dir(id)] {
        for file in fs::read_dir(dir).unwrap() {
            let path = file.unwrap().path();
            if path.to_string_lossy().contains("-mark") {
                fs::remove_file(path).unwrap();
            }
        }
    }
}

/// Which implementation a member runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Ours,
    Java,
}

/// Where a member's service runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Service {
    /// The service runs in the member's process, and is written in the member's language.
    Within,
    /// Our service runs in a separate process, and also uses timers and service messages.
    Beside,
}

struct MixedCluster {
    nodes: Nodes,
    kinds: [Kind; MEMBERS],
    service: Service,
    services: [Option<Child>; MEMBERS],
}

#[test]
#[ignore = "run by the tests below, in a process of its own"]
fn child_that_is_a_service() {
    be_a_service(TimerWorkload::on_aerons);
}

impl MixedCluster {
    /// Starts a cluster in which members of kind `first` have the shorter election timeout. Returns
    /// `None` if Java is not available.
    fn start(test: &str, kinds: [Kind; MEMBERS], first: Kind, service: Service) -> Option<Self> {
        program().command()?;
        let beside = (service == Service::Beside).then_some(("cluster", "service = \"none\""));
        // Members with an in-process service replicate over response channels.
        let more = beside.unwrap_or(("responses", ""));
        // A cluster that starts with only Java members uses Aeron's nanosecond clock. Each
        // implementation later reads the other's log and snapshots.
        let unit = (kinds == [Kind::Java; MEMBERS]).then_some(("cluster", "time_unit = \"ns\""));
        let settings: Vec<_> = SETTINGS.into_iter().chain([more]).chain(unit).collect();
        let mut cluster = Self {
            nodes: Nodes::configure(test, None, MEMBERS, &settings),
            kinds,
            service,
            services: [None, None, None],
        };
        for (id, kind) in kinds.into_iter().enumerate() {
            let election_timeout = if kind == first { "200ms" } else { "1s" };
            let config = cluster.nodes.config(id);
            let text = fs::read_to_string(config).unwrap();
            fs::write(config, text.replace("500ms", election_timeout)).unwrap();
            cluster.start_member(id);
        }
        cluster.nodes.await_first_leader();
        Some(cluster)
    }

    /// Starts a member with the implementation in `kinds`.
    fn start_member(&mut self, id: usize) {
        match self.kinds[id] {
            Kind::Ours => self.nodes.start_node(id),
            Kind::Java => start_java(&mut self.nodes, id),
        }
        if self.service == Service::Beside {
            let child = "with_java_members::child_that_is_a_service";
            self.services[id] = Some(start_service(&self.nodes, id, child));
        }
    }

    /// Kills the separate service process of a stopped member, if it has one.
    fn end_service(&mut self, id: usize) {
        if let Some(mut service) = self.services[id].take() {
            service.kill().unwrap();
            service.wait().unwrap();
        }
    }

    /// Stops a member with SIGTERM, and starts implementation `kind` on its files and addresses.
    fn end_and_start(&mut self, id: usize, kind: Kind) {
        self.nodes.terminate(id);
        self.end_service(id);
        // The Java service is the same auction, which the operator confirms as the node's error says.
        if (self.kinds[id], kind, self.service) == (Kind::Java, Kind::Ours, Service::Within) {
            let dir = self.nodes.cluster_dir(id);
            fs::remove_file(dir.join("cluster-mark-service-0.dat")).unwrap();
        }
        self.kinds[id] = kind;
        self.start_member(id);
    }

    /// Waits until a member has completed its election.
    fn await_member(&self, id: usize) {
        let nodes = &self.nodes;
        nodes.until("a member is in the cluster", || {
            nodes.has_settled(id).then_some(())
        });
    }

    /// Makes a member of this kind the leader, and returns its id. Usually one already leads.
    /// Otherwise that member gets the longest log of those that take part in the next election.
    fn await_leader_of(&mut self, kind: Kind, bidder: &Bidder) -> usize {
        loop {
            let leader = self.nodes.await_leader();
            if self.kinds[leader] == kind {
                return leader;
            }
            (0..MEMBERS).for_each(|id| self.await_member(id));
            let wanted = self.kinds.iter().position(|&one| one == kind).unwrap();
            let third = (0..MEMBERS).find(|id| ![leader, wanted].contains(id));
            let third = third.unwrap();
            self.nodes.terminate(third);
            self.end_service(third);
            bidder.await_more(&self.nodes, SOME);
            match self.kinds[leader] {
                // On SIGTERM it would look for a Taranis member to transfer the leadership to.
                Kind::Ours => self.nodes.kill(leader),
                Kind::Java => self.nodes.terminate(leader),
            }
            self.end_service(leader);
            self.start_member(third);
            bidder.await_more(&self.nodes, SOME);
            self.start_member(leader);
            self.await_member(leader);
        }
    }

    /// Kills a leader of this kind under load, and restarts it once `others` further leaders have
    /// been elected. If `others` is more than one, the restarted member must replicate a whole term
    /// from the leader's archive.
    fn kill_leader(&mut self, kind: Kind, bidder: &Bidder, others: usize) {
        bidder.resume();
        bidder.await_more(&self.nodes, SOME);
        let id = self.await_leader_of(kind, bidder);
        self.nodes.kill(id);
        self.end_service(id);
        bidder.await_more(&self.nodes, SOME);
        for _ in 1..others {
            let leader = self.nodes.await_leader();
            self.end_and_start(leader, self.kinds[leader]);
            bidder.await_more(&self.nodes, SOME);
        }
        if kind == Kind::Java {
            forget_marks(&self.nodes, id);
        }
        self.start_member(id);
        self.await_member(id);
        bidder.await_more(&self.nodes, SOME);
        bidder.hold_and_compare(&self.nodes);
        if self.service == Service::Beside {
            let done = timer_workload_done(&self.nodes);
            assert!(done.iter().all(|one| *one == done[0]), "{done:?}");
        }
    }

    /// Shuts the cluster down with a snapshot, and waits until all members have exited.
    fn shut_down(&mut self, leader: usize) {
        let output_text =
            run_admin_command(&self.nodes, "shutdown", &self.nodes.driver_dir(leader));
        output_text.unwrap_or_else(|complaint| panic!("{complaint}\n{}", self.nodes.logs()));
        (0..MEMBERS).for_each(|id| self.nodes.await_good_end(id));
    }
}

impl Drop for MixedCluster {
    fn drop(&mut self) {
        (0..MEMBERS).for_each(|id| self.end_service(id));
    }
}

/// Kills a leader of each kind under load. Each bid must be applied once, and all services must
/// reach the same state.
fn lose_nothing(test: &str, kinds: [Kind; MEMBERS], order: [Kind; 2], service: Service) {
    let Some(mut cluster) = MixedCluster::start(test, kinds, order[0], service) else {
        return;
    };
    let bidder = Bidder::start(test, &cluster.nodes, SIZES);
    cluster.kill_leader(order[0], &bidder, 2);
    cluster.kill_leader(order[1], &bidder, 1);
    bidder.resume();
    let leader = cluster.await_leader_of(order[0], &bidder);
    // A quorum answers bids while the third member is still in its election. A shutdown does not
    // wait for that member beyond the termination timeout, and would leave it running.
    bidder.hold_and_compare(&cluster.nodes);
    (0..MEMBERS).for_each(|id| cluster.await_member(id));
    row(&bidder, test);
    drop(bidder);
    cluster.shut_down(leader);
}

fn row(bidder: &Bidder, test: &str) {
    println!(
        "peer-row: peer=java-cluster-members direction={test} transport=udp messages={} bytes={}",
        bidder.answered(),
        bidder.answered() * SIZES.start()
    );
}

#[test]
fn one_java_member_and_two_of_ours_lose_nothing_whichever_leader_is_killed() {
    let kinds = [Kind::Java, Kind::Ours, Kind::Ours];
    let order = [Kind::Java, Kind::Ours];
    lose_nothing("one-and-two-of-ours", kinds, order, Service::Beside);
}

#[test]
#[ignore = "long"]
fn two_java_members_and_one_of_ours_lose_nothing_whichever_leader_is_killed() {
    let kinds = [Kind::Java, Kind::Ours, Kind::Java];
    let order = [Kind::Ours, Kind::Java];
    lose_nothing("two-and-one-of-ours", kinds, order, Service::Within);
}

/// Members are replaced one at a time. In each direction, the later ones start from a snapshot that
/// all members took at the same position.
#[test]
#[ignore = "long"]
fn a_java_cluster_migrates_to_taranis_under_load_and_back() {
    let test = "moved-to-ours-and-back";
    let all = [Kind::Java; MEMBERS];
    let Some(mut cluster) = MixedCluster::start(test, all, Kind::Java, Service::Within) else {
        return;
    };
    let bidder = Bidder::start(test, &cluster.nodes, SIZES);
    for kind in [Kind::Ours, Kind::Java] {
        for id in 0..MEMBERS {
            bidder.await_more(&cluster.nodes, SOME);
            cluster.end_and_start(id, kind);
            bidder.await_more(&cluster.nodes, SOME);
            cluster.await_member(id);
            if id == 0 {
                // Every snapshot count is still 0, because no member has taken one since it was
                // started.
                take_snapshot(&cluster.nodes, &[0, 1, 2], 0);
            }
        }
        bidder.hold_and_compare(&cluster.nodes);
        bidder.resume();
    }
    bidder.hold_and_compare(&cluster.nodes);
    row(&bidder, test);
    restart_all(&mut cluster.nodes);
}
