//! Tests in which a follower's copy of the leader's snapshot is interrupted. The copy must resume
//! if the snapshot and the leader are the same, and start again otherwise (09 §19.4 S 2).

use super::*;

const PIECES: usize = 100;
const SNAPSHOT: i64 = (PIECES * LENGTH) as i64;
const MOST: i64 = SNAPSHOT * 3 / 4;

/// A cluster with a purged log, and a follower that receives nothing more once it has been sent
/// `left` bytes of recordings.
struct Scene {
    stage: Stage,
    member: usize,
    /// The other two members, with the leader first.
    others: [usize; 2],
    left: Shared,
}

impl Scene {
    fn new() -> Self {
        let mut stage = Stage::new(1);
        stage.pieces = PIECES;
        let leader = stage.start_all();
        stage.purge(&ALL);
        let (member, left) = ((leader + 1) % 3, Shared::default());
        let (address, bytes) = (address(member), left.clone());
        stage.set_wire(move |datagram| {
            if datagram.to.ip() == address && datagram.from.ip() != address {
                if bytes.get() <= 0 {
                    return Fate::Lose;
                }
                if datagram.bytes.len() > 1_000 {
                    bytes.add(-(datagram.bytes.len() as i64));
                }
            }
            Fate::Pass
        });
        Self {
            stage,
            member,
            others: [leader, (leader + 2) % 3],
            left,
        }
    }

    fn break_after(&mut self, bytes: i64) {
        self.left.set(bytes);
        self.stage.replace_disk(self.member);
        self.stage.until("it breaks off", |_| self.left.get() <= 0);
        // Keep the copy interrupted for longer than the leader heartbeat timeout.
        self.stage.run_for(SECOND_NS * 2 / 5);
        assert_eq!(self.stage.snapshots(self.member), [0; 0]);
    }

    /// Restores the network, and returns how many more bytes the follower needs to rejoin. Also
    /// waits until its archive holds only the recordings that its recording log refers to.
    #[track_caller]
    fn heal(&mut self) -> i64 {
        self.left.set(i64::MAX);
        self.stage.settle();
        self.stage.until("nothing is left over", |stage| {
            let files = stage.list(self.member, "archive");
            let id_in = |name: &str| name.split_once('-')?.0.parse::<i64>().ok();
            let ids = files.iter().filter_map(|file| id_in(&file.name));
            let entries = stage.entries(self.member);
            let named: BTreeSet<i64> = entries.iter().map(|it| it.recording_id).collect();
            named == ids.collect()
        });
        i64::MAX - self.left.get()
    }
}

#[test]
fn an_install_resumes_after_a_network_cut_and_after_a_kill() {
    let mut scene = Scene::new();
    scene.break_after(MOST);
    scene.stage.snapshot(&scene.others);
    assert!(scene.heal() < SNAPSHOT / 2);
    // The second interruption comes after the snapshot, while the log is being copied.
    for bytes in [MOST, SNAPSHOT + 5 * LENGTH as i64] {
        scene.break_after(bytes);
        scene.stage.restart(scene.member);
        assert!(scene.heal() < SNAPSHOT / 2, "after {bytes}");
    }
}

#[test]
fn an_install_restarts_with_another_snapshot_or_another_leader() {
    let mut scene = Scene::new();
    scene.break_after(MOST);
    scene.stage.purge(&scene.others);
    assert!(scene.heal() > SNAPSHOT);

    scene.break_after(MOST);
    let next = scene.others[1];
    scene.stage.request_transfer(Some(next as i32));
    scene.stage.await_lead_of(next);
    assert!(scene.heal() > SNAPSHOT);
}
