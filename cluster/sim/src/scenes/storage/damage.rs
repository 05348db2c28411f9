//! Tests in which members' disks damage the log and the snapshots (09 §19.4 V). The service panics
//! if a damaged message reaches it.

use taranis_archive::conductor::inspector::IntegrityCounter::{
    DamagedBytes, FoundBytes, RepairedBytes,
};

use super::{torn_log::checking, *};
use taranis_cluster::storage::recording_log::layout::Kind;

const SEGMENT: i64 = 64 << 10;
const GARBAGE: FileDamage<'static> = FileDamage::Bytes(b"?");

/// A cluster whose log has some messages.
pub(super) struct Scene {
    pub(super) stage: Stage,
    unsent: Shared,
    sent: i64,
    pub(super) leader: usize,
    pub(super) followers: [usize; 2],
}

extends!(Scene, stage: Stage);

impl Scene {
    fn new(messages: i64) -> Self {
        Self::on(Stage::new(1), messages)
    }

    pub(super) fn on(mut stage: Stage, messages: i64) -> Self {
        stage.service = checking;
        stage.write_through(ALL);
        let (leader, unsent) = (stage.start_all(), stage.start_streamer());
        let followers = [1, 2].map(|it| (leader + it) % 3);
        let mut scene = Self {
            stage,
            unsent,
            sent: 0,
            leader,
            followers,
        };
        scene.send(messages);
        scene.stage.settle();
        // The archives store their checksums meanwhile.
        scene.stage.run_for(SECOND_NS / 3);
        scene
    }

    pub(super) fn send(&mut self, messages: i64) {
        self.sent += messages;
        self.unsent.add(messages);
        let (sent, leader) = (self.sent, self.leader);
        self.until("all is applied", |stage| stage.count_of(leader) == sent);
    }

    pub(super) fn purge(&mut self, members: &[usize]) {
        self.send(20);
        (0..2).for_each(|_| self.stage.snapshot(members));
        self.stage.run_for(SECOND_NS / 10);
    }

    pub(super) fn log_file(&self, member: usize, position: i64) -> PathBuf {
        let mut entries = self.stage.entries(member).into_iter();
        let term = entries.find(|it| it.kind == Kind::Term).unwrap();
        segment(term.recording_id, position / SEGMENT * SEGMENT)
    }

    pub(super) fn damage_log(&mut self, member: usize, position: i64, damage: FileDamage<'_>) {
        let path = self.log_file(member, position);
        self.damage(member, &path, (position % SEGMENT).unsigned_abs(), damage);
    }

    fn remove_log_file(&mut self, member: usize, position: i64, extension: &str) {
        let path = self.log_file(member, position).with_extension(extension);
        self.remove_file(member, &path);
    }

    fn damage_snapshots(&mut self, member: usize) {
        for entry in self.stage.entries(member) {
            if entry.is_valid_snapshot() && entry.service_id == 0 {
                self.damage(member, &segment(entry.recording_id, 0), 40, GARBAGE);
            }
        }
    }

    fn scrub(&mut self, member: usize) {
        self.stage.observer.request_scrub(member);
        self.until("it is scrubbed", |it| it.observer.has_scrubbed(member));
    }

    #[track_caller]
    fn assert_complete(&mut self) {
        let sent = self.sent;
        self.until("all have everything", |stage| {
            ALL.map(|it| stage.count_of(it)) == [sent; 3]
        });
        self.stage.settle();
    }

    /// Starts these members, and then does what `assert_healed` does.
    #[track_caller]
    pub(super) fn assert_heals_on_start(&mut self, members: impl IntoIterator<Item = usize>) {
        self.start_each(members);
        self.assert_healed();
    }

    /// Asserts that all members have every message, and that a further scrub finds nothing.
    #[track_caller]
    pub(super) fn assert_healed(&mut self) {
        self.assert_complete();
        for member in ALL {
            let value = |stage: &Stage, counter| stage.integrity(member, counter).unwrap();
            self.scrub(member);
            self.until("it is repaired", |stage| value(stage, DamagedBytes) == 0);
            let repaired = value(&self.stage, RepairedBytes);
            self.scrub(member);
            assert_eq!(value(&self.stage, FoundBytes), repaired);
        }
    }
}

fn segment(recording_id: i64, base: i64) -> PathBuf {
    data(format!("archive/{recording_id}-{base}.rec"))
}

#[test]
fn a_leader_repairs_from_a_follower_before_a_new_member_copies_its_log() {
    let mut scene = Scene::new(5);
    let (leader, end) = (scene.leader, scene.stage.committed(0));
    for position in [9_000, end - 1] {
        scene.damage_log(leader, position, GARBAGE);
    }
    scene.stage.replace_disk(scene.followers[0]);
    scene.assert_complete();
    assert_eq!(scene.stage.settle(), leader);
    scene.assert_healed();
    assert_eq!(scene.stage.integrity(leader, RepairedBytes), Some(1024));
}

#[test]
fn members_repair_different_damage_in_one_page_without_a_leader() {
    let mut scene = Scene::new(20);
    let end = scene.stage.committed(0);
    scene.stage.kill_each(ALL);
    // The first frame becomes padding, and each member lacks two of the first three sectors.
    for (member, position) in [(0, 6), (1, 6), (1, 600), (2, 600), (2, 1_100), (0, 1_100)] {
        scene.damage_log(member, position, FileDamage::Bytes(&[0]));
    }
    scene.damage_log(0, end - 1, FileDamage::Unreadable);
    scene.damage_log(1, (end - 1) & -4096, FileDamage::Bytes(&[0; 4096]));
    scene.assert_heals_on_start(ALL);
}

#[test]
fn members_repair_different_damage_in_what_they_recorded_just_before_a_kill() {
    let mut scene = Scene::new(5);
    let from = scene.stage.committed(0);
    scene.send(3);
    for member in ALL {
        scene.stage.kill(member);
        scene.damage_log(member, from + 600 * (member as i64 + 1), GARBAGE);
    }
    scene.assert_heals_on_start(ALL);
}

#[test]
fn a_missing_segment_and_unreadable_checksums_are_fetched_again() {
    let mut scene = Scene::new(20);
    let member = scene.followers[0];
    scene.stage.terminate(member);
    scene.remove_log_file(member, 0, "rec");
    let sums = scene.log_file(member, SEGMENT).with_extension("sum");
    scene.damage(member, &sums, 0, FileDamage::Unreadable);
    scene.assert_heals_on_start([member]);
}

#[test]
fn a_long_range_comes_from_one_member_and_from_another_once_that_one_fails() {
    for kills_supplier in [false, true] {
        let mut scene = Scene::new(150);
        let [member, other] = scene.followers;
        scene.stage.terminate(member);
        (0..8).for_each(|index| scene.remove_log_file(member, index * SEGMENT, "rec"));
        // Only the answers are this long.
        let sent = scene.count_on_wire(|it| usize::from(it.bytes.len() > 1_000) * it.bytes.len());
        if kills_supplier {
            scene.stage.kill(scene.leader);
        }
        scene.stage.start(member);
        if kills_supplier {
            scene.until("it fetches", |_| sent.get() > SEGMENT);
            scene.stage.kill(other);
            assert!(sent.get() < 7 * SEGMENT);
            scene.stage.start(scene.leader);
            scene.until("it goes on", |_| sent.get() > 8 * SEGMENT);
            scene.stage.start(other);
        }
        scene.assert_healed();
        let sent = sent.get();
        assert!(kills_supplier || sent < 12 * SEGMENT, "{sent}");
    }
}

#[test]
#[ignore = "long"]
fn deleted_files_of_the_current_segment_are_fetched_again_once_it_is_full() {
    for extensions in [&["rec"][..], &["sum"], &["rec", "sum"]] {
        for is_leader in [false, true] {
            let mut scene = Scene::new(3);
            let member = [scene.followers[0], scene.leader][usize::from(is_leader)];
            for extension in extensions {
                scene.remove_log_file(member, 0, extension);
            }
            for messages in [2, 2, 20] {
                scene.send(messages);
                scene.scrub(member);
            }
            scene.assert_healed();
            // The member now has the only copy.
            ALL.into_iter().for_each(|it| scene.stage.terminate(it));
            for other in ALL.into_iter().filter(|it| *it != member) {
                scene.damage_log(other, 0, FileDamage::Bytes(&[7; SEGMENT as usize]));
            }
            scene.assert_heals_on_start(ALL);
        }
    }
}

#[test]
fn a_segment_whose_checksum_file_is_lost_is_fetched_again() {
    let mut scene = Scene::new(20);
    let member = scene.followers[0];
    scene.stage.terminate(member);
    scene.remove_log_file(member, 0, "sum");
    scene.damage_log(member, 9_000, GARBAGE);
    scene.assert_heals_on_start([member]);
}

#[test]
fn after_a_power_failure_of_all_members_each_keeps_what_the_others_need() {
    for set in SYNC_LEVELS {
        let mut scene = Scene::on(Stage::with_settings(set), 5);
        for member in ALL {
            scene.stage.cut_power(member);
            scene.damage_log(member, 5_000 * (member as i64 + 1), GARBAGE);
        }
        scene.assert_heals_on_start(ALL);
    }
}

#[test]
fn members_wait_for_the_only_good_copy() {
    let mut scene = Scene::new(5);
    scene.stage.kill_each(ALL);
    for member in [0, 1] {
        scene.damage_log(member, 9_000, GARBAGE);
        scene.stage.start(member);
    }
    scene.pass_seconds(11);
    assert!(scene.stage.count_of(0).max(scene.stage.count_of(1)) <= 2);
    scene.assert_heals_on_start([2]);
}

#[test]
fn damage_in_a_tail_that_no_other_member_has_is_truncated() {
    let mut scene = Scene::new(2);
    let (leader, end) = (scene.leader, scene.stage.committed(0));
    scene.stage.kill_each(scene.followers);
    scene.unsent.add(1);
    scene.stage.run_for(SECOND_NS / 10);
    scene.stage.kill(leader);
    let log = scene.read_file(leader, &scene.log_file(leader, 0));
    let byte = log.unwrap()[end as usize + 1_000];
    assert_ne!(byte, 0, "the leader has no tail");
    scene.damage_log(leader, end + 1_000, GARBAGE);
    scene.stage.start_each(ALL);
    scene.pass_seconds(6);
    scene.assert_healed();
}

impl Scene {
    /// Returns the lengths of the files in which a member has saved what it has cut off its log.
    pub(super) fn saved_lengths(&self, member: usize) -> Vec<u64> {
        let files = self.list(member, "archive").into_iter();
        let saved =
            files.filter(|it| it.name.starts_with("cut-") && it.name.matches('.').count() == 2);
        saved.map(|it| it.len).collect()
    }
}

/// After its power failure, the follower does not vote until it has heard from the former leader.
#[test]
fn a_damaged_end_that_no_other_voter_has_is_saved_and_cut() {
    // The first, a middle and the last sector of two uncommitted entries.
    for (offset, damage) in [
        (0, GARBAGE),
        (6_000, GARBAGE),
        (8_400, GARBAGE),
        (6_000, FileDamage::Unreadable),
    ] {
        let mut scene = Scene::on(Stage::with_settings(unsynced), 2);
        let (leader, end) = (scene.leader, scene.stage.committed(0));
        let [impaired, killed] = scene.followers;
        scene.pass_seconds(1);
        scene.stage.cut_power(impaired);
        scene.stage.kill(killed);
        scene.unsent.add(2);
        scene.stage.run_for(SECOND_NS / 10);
        scene.stage.terminate(leader);
        scene.damage_log(leader, end + offset, damage);
        scene.stage.start_each([leader, impaired]);
        scene.pass_seconds(8);
        assert_eq!(
            scene.saved_lengths(leader),
            [0; 0],
            "a voter has not answered"
        );
        scene.stage.start(killed);
        scene.stage.await_leader();
        // The entries before the damage survive.
        let count = scene.stage.settle();
        scene.sent = scene.stage.count_of(count);
        assert!((2..4).contains(&scene.sent), "{offset}: {}", scene.sent);
        assert_eq!(scene.saved_lengths(leader).len(), 1, "{offset}");
        scene.assert_healed();
    }
}

#[test]
fn a_damaged_end_that_is_known_to_be_committed_is_kept() {
    let mut scene = Scene::new(2);
    let (leader, [wiped, lagging]) = (scene.leader, scene.followers);
    scene.stage.kill(lagging);
    scene.send(1);
    let end = scene.stage.committed(leader);
    scene.pass_seconds(2);
    scene.stage.kill_each([leader, wiped]);
    scene.stage.wipe(wiped);
    scene.damage_log(leader, end - 1_000, GARBAGE);
    scene.stage.start_each(ALL);
    scene.pass_seconds(11);
    assert_eq!(
        (scene.stage.leader(), scene.saved_lengths(leader)),
        (None, vec![])
    );
}

#[test]
fn a_snapshot_that_a_scrub_finds_damaged_is_copied_from_a_member() {
    let mut scene = Scene::new(2);
    scene.stage.snapshot(&ALL);
    let before = scene.stage.snapshots(scene.leader);
    scene.damage_snapshots(scene.leader);
    scene.assert_healed();
    assert_eq!(scene.stage.snapshots(scene.leader), before);
    assert_eq!(scene.stage.integrity(scene.leader, FoundBytes), Some(512));
}

#[test]
fn a_snapshot_is_kept_if_only_its_checksum_is_damaged() {
    let mut scene = Scene::new(2);
    scene.stage.snapshot(&ALL);
    scene.pass_seconds(1);
    let before = scene.stage.entries(0);
    let part = before.iter().find(|it| it.is_valid_snapshot()).unwrap();
    let sums = segment(part.recording_id, 0).with_extension("sum");
    scene.damage(0, &sums, 0, GARBAGE);
    scene.assert_healed();
    scene.pass_seconds(1);
    let found = scene.stage.integrity(0, FoundBytes);
    assert!(found > Some(0));
    assert_eq!(scene.stage.entries(0), before);
}

#[test]
fn a_snapshot_that_is_damaged_on_all_members_is_replaced_by_a_new_one() {
    let mut scene = Scene::new(2);
    scene.stage.snapshot(&ALL);
    let before = scene.stage.snapshots(0);
    (0..3).for_each(|member| scene.damage_snapshots(member));
    ALL.into_iter().for_each(|member| scene.scrub(member));
    scene.assert_healed();
    assert!(scene.stage.snapshots(0) > before);
}

#[test]
fn two_members_without_a_sound_snapshot_copy_one_while_there_is_no_leader() {
    let mut scene = Scene::new(1);
    scene.purge(&ALL);
    scene.send(2);
    scene.stage.settle();
    scene.stage.kill_each(ALL);
    (0..2).for_each(|member| scene.damage_snapshots(member));
    scene.assert_heals_on_start(ALL);
}

/// An installed snapshot is older than the log's recording, so no search for orphans finds it. The copy
/// is either of the same snapshot, or of a later one. The member is killed as soon as it has the copy.
#[test]
fn a_member_that_restarts_from_a_copied_snapshot_deletes_its_damaged_installed_one() {
    for snapshots in [1, 2] {
        let mut scene = Scene::new(1);
        scene.purge(&ALL);
        let member = scene.followers[0];
        scene.stage.replace_disk(member);
        scene.assert_complete();
        scene.send(1);
        (1..snapshots).for_each(|_| scene.stage.snapshot(&ALL));
        scene.pass_seconds(1);
        assert_eq!(scene.stage.snapshots(member).len(), snapshots);
        scene.stage.kill(member);
        scene.damage_snapshots(member);
        let newest = |stage: &Stage| {
            let entries = stage.entries(member).into_iter();
            let valid = entries.filter(|it| it.is_valid_snapshot());
            valid.map(|it| it.recording_id).max()
        };
        let damaged = newest(&scene.stage);
        scene.stage.start(member);
        let until_ns = scene.stage.now_ns() + 8 * SECOND_NS;
        while newest(&scene.stage) <= damaged {
            assert!(scene.stage.now_ns() < until_ns, "it has no copy");
            scene.stage.run_for(20_000);
            if !scene.stage.is_alive(member) {
                scene.stage.start(member);
            }
        }
        scene.stage.restart(member);
        scene.assert_healed();
    }
}

#[test]
fn a_member_whose_damaged_range_the_others_have_purged_installs_a_snapshot() {
    let mut scene = Scene::new(2);
    let [member, other] = scene.followers;
    scene.stage.kill(member);
    scene.damage_log(member, 50, GARBAGE);
    scene.purge(&[scene.leader, other]);
    scene.stage.start(member);
    scene.pass_seconds(3);
    scene.assert_healed();
}

#[test]
fn a_new_snapshot_covers_a_range_that_is_damaged_on_all_members() {
    let mut scene = Scene::new(5);
    for member in ALL {
        scene.damage_log(member, 50, GARBAGE);
    }
    ALL.into_iter().for_each(|member| scene.scrub(member));
    scene.until("there is a snapshot", |stage| {
        ALL.iter().all(|it| !stage.snapshots(*it).is_empty())
    });
    scene.stage.restart_all();
    scene.pass_seconds(3);
    scene.assert_complete();
}

#[test]
fn damage_before_the_snapshot_prevents_no_start_although_a_term_there_is_not_listed() {
    for (unlisted, damaged_term) in [(0, 0), (1, 0), (1, 1), (1, 2), (2, 3)] {
        let mut scene = Scene::new(1);
        for _ in 0..3 {
            scene.leader = (scene.leader + 1) % 3;
            scene.stage.transfer_to(scene.leader);
            scene.stage.settle();
            scene.send(1);
        }
        scene.stage.snapshot(&ALL);
        scene.send(1);
        scene.stage.settle();
        scene.pass_seconds(1);
        scene.stage.kill_each(ALL);
        for member in ALL {
            let mut entries = scene.stage.entries(member);
            let terms: Vec<_> = entries.iter().filter(|it| it.is_valid_term()).collect();
            let base = terms[damaged_term].term_base_log_position;
            let term = terms[unlisted].leadership_term_id;
            scene.damage_log(member, base + 1_000, GARBAGE);
            entries.retain(|it| !it.is_valid_term() || it.leadership_term_id != term);
            scene.write_entries(member, &entries);
        }
        scene.stage.start_each(ALL);
        scene.pass_seconds(8);
        scene.assert_complete();
    }
}

#[test]
fn a_member_that_has_installed_a_snapshot_repairs_and_supplies_the_terms_before_it() {
    let mut scene = Scene::new(1);
    scene.purge(&ALL);
    let end = scene.stage.committed(0);
    scene.stage.kill(scene.leader);
    scene.pass_seconds(3);
    let leader = scene.stage.rejoin(scene.leader);
    scene.stage.snapshot(&ALL);
    let [member, other] = [1, 2].map(|it| (leader + it) % 3);
    scene.stage.replace_disk(member);
    scene.assert_complete();
    scene.pass_seconds(1);
    for (member, before) in [(member, 1_000), (other, 2_000), (leader, 2_000)] {
        scene.damage_log(member, end - before, GARBAGE);
    }
    scene.assert_healed();
}

#[test]
fn snapshots_that_no_member_could_load_are_used_once_their_files_are_restored() {
    let mut scene = Scene::new(1);
    scene.purge(&ALL);
    let mut saved = Vec::new();
    for member in ALL {
        scene.stage.kill(member);
        let entries = scene.entries(member);
        for entry in entries.iter().filter(|it| it.is_valid_snapshot()) {
            let path = segment(entry.recording_id, 0);
            let bytes = scene.read_file(member, &path).unwrap();
            saved.push((member, path, bytes[40]));
        }
        scene.damage_snapshots(member);
    }
    scene.stage.start_each(ALL);
    scene.pass_seconds(2);
    scene.stage.kill_each(ALL);
    for (member, path, byte) in saved {
        scene.damage(member, &path, 40, FileDamage::Bytes(&[byte]));
    }
    scene.assert_heals_on_start(ALL);
}

/// The offering member may fail at any time, and then only restored files help.
#[test]
fn a_member_keeps_its_unloadable_snapshots_until_it_has_a_copy() {
    let mut scene = Scene::new(1);
    scene.purge(&ALL);
    let member = scene.followers[0];
    scene.stage.kill(member);
    scene.damage_snapshots(member);
    scene.stage.start(member);
    let until_ns = scene.stage.now_ns() + 8 * SECOND_NS;
    // It ends in order to restart from the copy.
    while scene.stage.is_alive(member) {
        assert!(scene.stage.now_ns() < until_ns, "it has no copy");
        assert!(!scene.stage.snapshots(member).is_empty());
        scene.stage.run_for(1_000_000);
    }
    scene.assert_heals_on_start([member]);
}
