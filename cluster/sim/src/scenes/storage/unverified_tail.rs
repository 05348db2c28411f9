//! Tests in which a power failure loses the checksums of the log's tail (09 §19.4 V 7).
//! The service panics if a damaged message reaches it.

use std::ops::Range;

use taranis_archive::sums::{PAGE, SECTOR};
use taranis_cluster::node::simulated::internals::sections;

use super::{damage::Scene, *};

const GARBAGE: FileDamage<'static> = FileDamage::Bytes(b"?");
/// The number of messages before the tail, and in it.
const BEFORE: i64 = 2;
const IN_TAIL: i64 = 5;

fn unsynced_and_bare(settings: &mut NodeSettings) {
    unsynced(settings);
    bare_frames(settings);
}

fn scene_with(set: fn(&mut NodeSettings)) -> Scene {
    Scene::on(Stage::with_settings(set), BEFORE)
}

/// Appends the tail, and returns its positions.
fn append_tail(scene: &mut Scene) -> Range<i64> {
    let from = scene.stage.committed(scene.leader);
    scene.send(IN_TAIL);
    scene.pass_seconds(1);
    from..scene.stage.committed(scene.leader)
}

/// Cuts a member's power, which loses the checksums of the tail.
fn lose_checksums(scene: &mut Scene, member: usize, tail: &Range<i64>) {
    let sums = scene.log_file(member, 0).with_extension("sum");
    let before = scene.read_file(member, &sums).unwrap();
    scene.stage.cut_power(member);
    // Without syncs, the whole file may be lost, which is another case.
    if scene.read_file(member, &sums).is_err() {
        scene.write_file(member, &sums, &before);
    }
    let (first, last) = (tail.start / SECTOR, tail.end / SECTOR);
    let zeros = vec![0; (last + 1 - first) as usize * 8];
    scene.damage(member, &sums, first as u64 * 8, FileDamage::Bytes(&zeros));
}

/// Appends the tail, has all members lose its checksums, and returns its positions.
fn append_unverified_tail(scene: &mut Scene) -> Range<i64> {
    let tail = append_tail(scene);
    for member in ALL {
        lose_checksums(scene, member, &tail);
    }
    tail
}

/// Returns the position and the length of each frame in the tail.
fn frames(scene: &Scene, member: usize, tail: &Range<i64>) -> Vec<(i64, i32)> {
    let path = scene.log_file(member, 0);
    let bytes = scene.read_file(member, &path).unwrap();
    let frame = |at: i64| {
        let length = i32::from_le_bytes(*bytes[at as usize..].first_chunk().unwrap());
        (at < tail.end && length > 0).then_some((at, length))
    };
    let next = |&(at, length): &(i64, i32)| frame(at + i64::from((length + 31) & -32));
    std::iter::successors(frame(tail.start), next).collect()
}

fn damage_payload(scene: &mut Scene, member: usize, tail: &Range<i64>, frame: usize) {
    let (position, _) = frames(scene, member, tail)[frame];
    scene.damage_log(member, position + 200, GARBAGE);
}

fn wait_for_all_messages(scene: &mut Scene, members: &[usize]) {
    let has_all = |stage: &Stage, at| stage.count_of(at) == BEFORE + IN_TAIL;
    scene.until("they have all", |it| {
        members.iter().all(|at| has_all(it, *at))
    });
}

#[test]
fn an_isolated_member_waits_for_a_verified_copy_even_after_another_restart() {
    let mut scene = scene_with(bare_frames);
    let (tail, member) = (append_tail(&mut scene), scene.followers[0]);
    lose_checksums(&mut scene, member, &tail);
    damage_payload(&mut scene, member, &tail, 1);
    scene.stage.set_links(member, Act::Cut);
    scene.stage.start(member);
    scene.pass_seconds(5);
    scene.stage.terminate(member);
    scene.stage.start(member);
    scene.stage.set_links(member, Act::Heal);
    scene.assert_healed();
}

#[test]
fn members_that_all_lost_their_checksums_outvote_each_damaged_copy() {
    for set in [synced, bare_frames] {
        let mut scene = scene_with(set);
        let tail = append_tail(&mut scene);
        for member in ALL {
            lose_checksums(&mut scene, member, &tail);
            damage_payload(&mut scene, member, &tail, 3 * member);
        }
        scene.assert_heals_on_start(ALL);
    }
}

#[test]
fn a_majority_resumes_alone_even_if_only_one_of_them_has_the_tail() {
    for has_lagged in [false, true] {
        let mut scene = scene_with(bare_frames);
        let majority = [scene.leader, scene.followers[0]];
        if has_lagged {
            scene.stage.cut_power(majority[1]);
        }
        append_unverified_tail(&mut scene);
        scene.stage.start_each(majority);
        wait_for_all_messages(&mut scene, &majority);
    }
}

#[test]
fn two_unverified_copies_that_differ_wait_for_a_third() {
    let mut scene = scene_with(bare_frames);
    let tail = append_unverified_tail(&mut scene);
    damage_payload(&mut scene, 0, &tail, 1);
    scene.stage.start_each([0, 1]);
    scene.pass_seconds(11);
    assert_eq!([0, 1].map(|it| scene.stage.count_of(it)), [0, 0]);
    scene.assert_heals_on_start([2]);
}

#[test]
fn a_frame_checksum_decides_between_two_unverified_copies() {
    let mut scene = scene_with(synced);
    let tail = append_unverified_tail(&mut scene);
    damage_payload(&mut scene, 0, &tail, 1);
    scene.stage.start_each([0, 1]);
    wait_for_all_messages(&mut scene, &[0, 1]);
}

/// A frame's checksum omits its header, so only the comparison finds this.
#[test]
fn damaged_flags_in_the_tail_lose_no_message() {
    let mut scene = scene_with(synced);
    let (tail, member) = (append_unverified_tail(&mut scene), scene.leader);
    let (position, _) = frames(&scene, member, &tail)[0];
    scene.damage_log(member, position + 5, FileDamage::Bytes(&[0]));
    scene.stage.start_each(ALL);
    wait_for_all_messages(&mut scene, &ALL);
}

#[test]
fn a_damaged_frame_length_does_not_move_the_end_of_the_log() {
    for (is_last, change) in [(true, 64), (true, -32), (false, 64)] {
        let mut scene = scene_with(bare_frames);
        let (tail, member) = (append_unverified_tail(&mut scene), scene.leader);
        let frames = frames(&scene, member, &tail);
        let (position, length) = frames[if is_last { frames.len() - 1 } else { 1 }];
        let length = (length + change).to_le_bytes();
        scene.damage_log(member, position, FileDamage::Bytes(&length));
        scene.assert_heals_on_start(ALL);
    }
}

#[test]
fn an_unreadable_page_inside_the_tail_is_repaired_by_a_bare_majority() {
    let mut scene = scene_with(bare_frames);
    let tail = append_unverified_tail(&mut scene);
    scene.damage_log(0, tail.start + 2 * PAGE, FileDamage::Unreadable);
    scene.stage.start_each([0, 1]);
    wait_for_all_messages(&mut scene, &[0, 1]);
    scene.assert_heals_on_start([2]);
}

#[test]
fn a_member_whose_end_is_hidden_by_damage_elects_no_shorter_log() {
    for is_unreadable in [true, false] {
        let mut scene = scene_with(bare_frames);
        let (keeper, [damaged, lagging]) = (scene.leader, scene.followers);
        scene.stage.cut_power(lagging);
        let tail = append_tail(&mut scene);
        scene.stage.kill(keeper);
        lose_checksums(&mut scene, damaged, &tail);
        if is_unreadable {
            scene.damage_log(damaged, tail.end - 1, FileDamage::Unreadable);
        } else {
            let (position, _) = frames(&scene, damaged, &tail)[1];
            scene.damage_log(damaged, position + 11, GARBAGE);
        }
        scene.stage.start_each([damaged, lagging]);
        scene.pass_seconds(11);
        assert_eq!(scene.stage.leader(), None);
        scene.assert_heals_on_start([keeper]);
    }
}

#[test]
fn a_member_with_the_only_copy_of_later_entries_does_not_truncate_at_earlier_damage() {
    for (is_in_first_event, is_in_next_entry) in [(false, false), (true, false), (true, true)] {
        let mut scene = scene_with(bare_frames);
        let (wiped, [damaged, lagging]) = (scene.leader, scene.followers);
        let shared = 0..scene.stage.committed(wiped);
        scene.stage.terminate(lagging);
        let tail = 0..append_tail(&mut scene).end;
        scene.stage.kill(wiped);
        scene.stage.wipe(wiped);
        lose_checksums(&mut scene, damaged, &tail);
        let before = frames(&scene, damaged, &tail);
        let frames = frames(&scene, damaged, &shared);
        if is_in_first_event {
            scene.damage_log(damaged, 50, GARBAGE);
            if is_in_next_entry {
                scene.damage_log(damaged, frames[1].0 + 41, GARBAGE);
            }
        } else {
            let [.., (position, _), _, (next, _)] = frames[..] else {
                panic!("{frames:?}");
            };
            let length = ((next - position) as i32).to_le_bytes();
            scene.damage_log(damaged, position, FileDamage::Bytes(&length));
        }
        scene.stage.start_each(ALL);
        if is_in_next_entry {
            scene.pass_seconds(11);
            assert_eq!(scene.stage.leader(), None);
            assert_eq!(self::frames(&scene, damaged, &tail), before);
        } else {
            wait_for_all_messages(&mut scene, &ALL);
        }
    }
}

/// The other member is as long and has the first event, but not what follows it.
#[test]
fn damage_in_a_terms_first_event_does_not_cost_the_only_sound_copy_of_later_entries() {
    let mut scene = scene_with(bare_frames);
    let (keeper, [damaged, lagging]) = (scene.leader, scene.followers);
    scene.stage.terminate(lagging);
    let tail = append_tail(&mut scene);
    scene.stage.terminate(keeper);
    lose_checksums(&mut scene, damaged, &(0..tail.end));
    scene.damage_log(damaged, 50, GARBAGE);
    damage_payload(&mut scene, keeper, &tail, 3);
    scene.assert_heals_on_start(ALL);
}

#[test]
fn without_syncs_no_damaged_copy_replaces_the_sound_ones() {
    for damaged in ALL {
        let mut scene = scene_with(unsynced_and_bare);
        let tail = append_unverified_tail(&mut scene);
        damage_payload(&mut scene, damaged, &tail, 1);
        scene.assert_heals_on_start(ALL);
    }
}

/// Turns the messages that begin with this block length and template id into ones that no member knows.
fn garble(scene: &mut Scene, block_length: u16, template_id: u16) {
    let header = [block_length, template_id].map(u16::to_le_bytes).concat();
    scene.set_wire(move |datagram| {
        for frame in datagram.bytes.chunks_mut(32) {
            if frame.starts_with(&header) {
                frame[3] = 0x7f;
            }
        }
        Fate::Pass
    });
}

#[test]
fn silence_does_not_cost_the_last_sound_copy() {
    const QUERY: (u16, u16) = (44, 1057);
    const ANSWER: (u16, u16) = (52, 1058);
    for (block_length, template_id) in [QUERY, ANSWER] {
        let mut scene = scene_with(unsynced_and_bare);
        let (tail, [keeper, other]) = (append_tail(&mut scene), scene.followers);
        lose_checksums(&mut scene, keeper, &tail);
        for member in [scene.leader, other] {
            damage_payload(&mut scene, member, &tail, 1);
        }
        garble(&mut scene, block_length, template_id);
        scene.stage.start(keeper);
        scene.pass_seconds(7);
        scene.mend_wire();
        scene.assert_healed();
    }
}

/// The others cannot confirm the damaged tail, so the member must not replay it.
#[test]
fn without_syncs_a_tail_that_the_others_have_purged_is_not_used() {
    let mut scene = scene_with(unsynced_and_bare);
    let (tail, [member, other]) = (append_tail(&mut scene), scene.followers);
    lose_checksums(&mut scene, member, &tail);
    damage_payload(&mut scene, member, &tail, 1);
    scene.purge(&[scene.leader, other]);
    scene.assert_heals_on_start([member]);
}

#[test]
fn without_syncs_a_tail_is_copied_again_from_a_leader_that_has_no_checksums() {
    let mut scene = scene_with(unsynced_and_bare);
    let (leader, [member, other]) = (scene.leader, scene.followers);
    scene.stage.set = |it| {
        unsynced_and_bare(it);
        sections(it).integrity.checksums = false;
    };
    for unchecked in [other, leader] {
        scene.stage.restart(unchecked);
        scene.leader = scene.stage.settle();
    }
    scene.stage.set = unsynced_and_bare;
    let tail = append_tail(&mut scene);
    lose_checksums(&mut scene, member, &tail);
    damage_payload(&mut scene, member, &tail, 1);
    scene.stage.await_leader();
    scene.stage.start(member);
    wait_for_all_messages(&mut scene, &ALL);
}

#[test]
fn without_syncs_a_tail_is_copied_again_from_a_leader_that_ignores_the_comparison_as_java_does() {
    let mut scene = scene_with(|it| {
        unsynced_and_bare(it);
        it.cluster.context.rules = Rules::Mixed;
    });
    let (tail, member) = (append_tail(&mut scene), scene.followers[0]);
    lose_checksums(&mut scene, member, &tail);
    damage_payload(&mut scene, member, &tail, 1);
    garble(&mut scene, 44, 1057);
    scene.assert_heals_on_start([member]);
    let saved = scene.saved_lengths(member);
    assert!(
        saved.len() == 1 && saved[0] >= (tail.end - tail.start) as u64,
        "{saved:?}"
    );
}
