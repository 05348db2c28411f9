//! Tests that members start from directories in the formats 3 and 8.
//!
//! A roster holds the members' addresses, so these directories are opened in the simulator, whose
//! machines have those addresses.

mod faults;
mod outcomes;

use std::fs;

use taranis_cluster::node::simulated::internals::sections;
use taranis_runtime::{
    mem::Pages,
    testing::{FreshDir, kept},
};

use super::*;
use taranis_cluster::{
    consensus::codecs::callers::CallerRecord,
    demo::{ServiceState, auction::Auction},
    storage::recording_log::layout::NO_SERVICE,
};

/// The directories `node0` to `node3` and `keys`, written by real processes of an unchanged build.
///
/// `init-config --encrypt` made the keys, which protect nothing else. `cluster init` founded three
/// voters, and `cluster add` added a learner. One `taranis request --exactly-once` sent 20 bids
/// before a snapshot and a leadership transfer, and 3 after them. A second one then sent 5. Both
/// were killed, and after their sessions had timed out, `cluster abort` stopped the members.
const RELEASED: &[u8] = include_bytes!("../../../../../tests/kept/0.1.0-7131d61c.cluster");
const BIDS: ServiceState = ServiceState {
    count: 28,
    digest: 2_546_356_127_138_859_151,
    position: 3_872,
};
const IDENTITY: &str = "343c4e10207a273b";
/// The simulated clocks are advanced by two years, to a time after the files were written.
const LATER_NS: i64 = 2 * 365 * 86_400 * 1_000_000_000;
const VOTERS: [usize; 3] = [0, 1, 2];
const LEARNER: usize = 3;

/// Copies the files of a real directory to a machine.
fn copy(stage: &mut SimCluster, at: usize, from: &Path, to: &Path) {
    let (host, simulation) = (stage.host(at), &mut stage.simulation);
    simulation.create_directory(host, to).unwrap();
    let shared = simulation.place("copy", host).name_source();
    for file in fs::read_dir(from).unwrap() {
        let name = file.unwrap().file_name().into_string().unwrap();
        let (bytes, path) = (fs::read(from.join(&name)).unwrap(), to.join(&name));
        // The simulator distinguishes the files that are mapped.
        if name.contains("-mark") || name == "archive-recorded.dat" {
            let region = shared.create(&path, bytes.len(), Pages::Populated);
            region.unwrap().write(0, &bytes).unwrap();
        } else {
            simulation.write_file(host, &path, &bytes).unwrap();
        }
    }
}

/// Gives the machines the directories of `tests/kept/0.2.0-8ae8805c-NAME.cluster`, and returns the unpacked files.
///
/// The unchanged commit `8ae8805c` wrote them in the simulator, where `node3` is a backup. Unless a test says
/// otherwise, the members were static, ran [`Counting`] with the default storage settings, and were killed.
fn load(stage: &mut SimCluster, name: &str) -> FreshDir {
    let kept_dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/kept");
    let packed = fs::read(kept_dir.join(format!("0.2.0-8ae8805c-{name}.cluster"))).unwrap();
    let unpacked = FreshDir::on_disk(&format!("released-{name}"));
    kept::unpack(&packed, unpacked.path()).unwrap();
    for at in 0..=BACKUP {
        for name in ["archive", "cluster"] {
            let from = unpacked.join(format!("node{at}/{name}"));
            if from.exists() {
                copy(stage, at, &from, &data(name));
            }
        }
        // No simulation that wrote them has taken this long.
        stage.act(Act::StepEpoch(stage.host(at), 120 * SECOND_NS as i64));
    }
    unpacked
}

fn start_released() -> RosterStage {
    let unpacked = FreshDir::on_disk("released-cluster");
    kept::unpack(RELEASED, unpacked.path()).unwrap();
    let mut stage = RosterStage::new(1, &VOTERS);
    stage.service = |_| Box::new(Auction::new());
    stage.cluster.observer = Observer::new(MACHINES);
    stage.set = |settings| {
        let id = settings.cluster.context.member_id;
        let encryption = sections(settings).encryption;
        if cfg!(feature = "encryption") {
            encryption.mode = Some(EncryptionMode::Require);
            encryption.key = Some(format!("/keys/node-{id}.key").into());
            encryption.trusted = Some("/keys/trusted".into());
        }
    };
    for at in 0..=LEARNER {
        for name in ["archive", "cluster"] {
            let from = unpacked.join(format!("node{at}/{name}"));
            copy(&mut stage, at, &from, &data(name));
        }
        copy(&mut stage, at, &unpacked.join("keys"), Path::new("/keys"));
        let host = stage.host(at);
        stage.act(Act::StepEpoch(host, LATER_NS));
        stage.start(at);
    }
    stage
}

#[test]
fn members_keep_the_roster_the_state_and_the_callers_of_the_release() {
    let mut stage = start_released();
    let leader = stage.settle(&VOTERS, &[LEARNER]);
    stage.until("all have replayed the log", |stage| {
        (0..=LEARNER).all(|at| stage.shown(at).is_some_and(|it| it.service == BIDS))
    });
    let roster = stage.roster(leader).unwrap();
    assert_eq!(roster.identity.to_string(), IDENTITY);

    // A new snapshot shows what each member has read from the old snapshot and from the log.
    stage.begin_snapshot();
    stage.until("all have taken it", |stage| {
        (0..=LEARNER).all(|at| stage.shown(at).is_some_and(|it| it.snapshots == 1))
    });
    for at in 0..=LEARNER {
        let part = |service_id| snapshot_messages(&stage, at, service_id);
        let count_in = |message: &Vec<u8>| Some(CallerRecord::decode(message).ok()?.count);
        let mut counts: Vec<_> = part(NO_SERVICE).iter().filter_map(count_in).collect();
        counts.sort_unstable();
        assert_eq!(counts, [5, 23], "member {at}");

        // The container keeps the answers to each caller's last 16 requests.
        let number_in = |message: &Vec<u8>| Some(AnswersRecord::decode(message).ok()?.number);
        let mut numbers: Vec<_> = part(0).iter().filter_map(number_in).collect();
        numbers.sort_unstable();
        let expected: Vec<_> = (1..=5).chain(8..=23).collect();
        assert_eq!(numbers, expected, "member {at}");
    }
}
