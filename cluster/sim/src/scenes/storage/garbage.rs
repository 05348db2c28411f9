//! Tests that unreferenced recordings are deleted, wherever a kill or a failure interrupts the
//! process that creates them.

use taranis_archive::catalog::{
    Catalog, Recording,
    layout::{ALIGNMENT, ENTRY_BLOCK_AT, ENTRY_BLOCK_LENGTH, HEADER_LENGTH, RawEntry},
};
use taranis_runtime::sim::SimAction;

use super::*;

impl Stage {
    /// Runs one round at a time until `holds` is true, so that a kill can follow immediately.
    #[track_caller]
    pub(super) fn step_until(&mut self, what: &str, mut holds: impl FnMut(&Self) -> bool) {
        let until_ns = self.now_ns() + 8 * SECOND_NS;
        while !holds(self) {
            let mut is_first = true;
            let once = |_: &mut Simulation| !std::mem::take(&mut is_first);
            self.simulation.run_until(SECOND_NS, once).unwrap();
            assert!(self.now_ns() < until_ns, "{what}");
        }
    }
}

fn kill_now(stage: &mut Stage, at: usize) {
    let process = stage.cluster.machines[at].process.take().unwrap();
    stage.act(Act::Kill(process));
    stage.run_for(SECOND_NS / 100);
    stage.cluster.observer.on_kill(at);
}

/// Returns the number of recordings in a machine's record that may have to be deleted.
fn listed(stage: &Stage, at: usize) -> usize {
    (stage.record_on(at).unwrap_or_default().garbage.len() / 3).saturating_sub(1)
}

/// Returns the fixture and a follower that has just been restarted. The follower has an old log and
/// snapshot, which it must replace with the leader's newer snapshot.
fn begin_install(seed: u64) -> (Stage, usize) {
    let (mut stage, leader) = Stage::new(seed).started();
    let member = (leader + 1) % 3;
    stage.call(5);
    stage.snapshot(&ALL);
    stage.kill(member);
    stage.purge(&[leader, (leader + 2) % 3]);
    stage.start(member);
    (stage, member)
}

#[test]
fn a_member_that_is_killed_just_after_an_install_deletes_its_old_log() {
    // With some seeds, a recording is already gone when the kill takes effect.
    let leaves_all = |seed| {
        let (mut stage, member) = begin_install(seed);
        let old = stage.snapshots(member);
        stage.step_until("the copy is named", |stage| stage.snapshots(member) != old);
        kill_now(&mut stage, member);
        let left = stage.leaks(member);
        println!("seed {seed}: {left:?}");
        stage.rejoin(member);
        stage.await_no_leaks(member);
        left.len() == 3
    };
    assert!((1..=8).any(leaves_all));
}

/// The archive creates the copy, and names it only when its catalog is written.
#[test]
fn a_copy_that_is_given_up_before_the_archive_has_named_it_is_deleted() {
    let (mut stage, member) = begin_install(1);
    let seen = stage.count_on_wire(|it| {
        let is_descriptor = it.bytes.windows(8).any(|text| text == b"snapshot");
        is_descriptor.into()
    });
    stage.step_until("a part is described", |_| seen.get() > 0);
    let (host, leader) = (stage.host(member), stage.leader().unwrap());
    stage.simulation.stall_disk(host, 2 * SECOND_NS);
    stage.run_for(SECOND_NS / 10);
    stage.kill(leader);
    stage.run_for(2 * SECOND_NS);
    stage.rejoin(leader);
    stage.await_no_leaks(member);
}

#[test]
fn a_member_killed_before_an_install_completes_keeps_its_old_log_until_it_is_replaced() {
    let (mut stage, member) = begin_install(1);
    let old = stage.entries(member);
    stage.step_until("the copies and the old ones are listed", |stage| {
        listed(stage, member) == 6
    });
    kill_now(&mut stage, member);
    assert_eq!(stage.entries(member), old);

    // Without its recording log, the member cannot know that the old recordings are unused, so it
    // must keep them.
    stage.remove_file(member, &recording_log());
    stage.rejoin(member);
    stage.run_for(SECOND_NS);
    let old = [(0, 100), (1, 106), (2, 107)];
    let old = old.map(|(id, stream)| format!("recording {id} of stream {stream}"));
    assert_eq!(stage.leaks(member), old);
}

const CATALOG: &str = "archive/archive.catalog";

/// Returns the fixture, a follower that was killed as it began to record a part of its second snapshot
/// on this stream, and that recording.
fn interrupt_snapshot(stream_id: i32) -> (Stage, usize, Recording) {
    let (mut stage, leader) = Stage::new(1).started();
    let (member, part) = ((leader + 1) % 3, format!("of stream {stream_id}"));
    stage.call(5);
    stage.snapshot(&ALL);
    stage.call(5);
    stage.begin_snapshot();
    stage.step_until("the recording exists", |stage| {
        stage.leaks(member).iter().any(|it| it.ends_with(&part))
    });
    kill_now(&mut stage, member);
    assert!(stage.leaks(member).iter().any(|it| it.ends_with(&part)));
    let last = catalog_of(&stage, member).from(0).last().unwrap().clone();
    (stage, member, last)
}

fn catalog_of(stage: &Stage, at: usize) -> Catalog {
    Catalog::decode(&stage.read_file(at, &data(CATALOG)).unwrap(), None).unwrap()
}

/// Damages the strings of these recordings in a machine's catalog.
fn damage_strings(stage: &mut Stage, at: usize, ids: RangeInclusive<i64>, damage: fn(&mut [u8])) {
    let sound = stage.read_file(at, &data(CATALOG)).unwrap();
    let (mut file, mut next) = (sound.clone(), HEADER_LENGTH);
    while let Some(entry) = RawEntry::decode(&sound, next, ALIGNMENT).unwrap() {
        let strings = (next + ENTRY_BLOCK_AT) as usize + ENTRY_BLOCK_LENGTH;
        next += entry.frame.len() as u64;
        if ids.contains(&entry.descriptor().unwrap().recording_id) {
            damage(&mut file[strings..next as usize]);
        }
    }
    stage.write_file(at, &data(CATALOG), &file);
}

/// Returns the bytes from the cluster id in an owner's mark on.
fn from_cluster_id(strings: &mut [u8]) -> &mut [u8] {
    let start = strings.windows(8).position(|it| it == b"=cluster").unwrap();
    &mut strings[start + 8..]
}

/// Interrupts a snapshot in the service's part, and then in the module's, which follows it.
fn deletes_an_interrupted_snapshot_despite(damage: fn(&mut [u8])) {
    for stream_id in [106, 107] {
        let (mut stage, member, last) = interrupt_snapshot(stream_id);
        damage_strings(&mut stage, member, 1..=last.id, damage);
        stage.rejoin(member);
        stage.await_no_leaks(member);
        // The complete snapshot has the same damage, and must have been spared.
        let catalog = catalog_of(&stage, member);
        assert!(catalog.get(1).is_some() && catalog.get(2).is_some());
    }
}

#[test]
fn an_interrupted_snapshot_is_deleted_although_both_its_channels_are_lost() {
    deletes_an_interrupted_snapshot_despite(|it| it.fill(0));
}

#[test]
fn an_interrupted_snapshot_is_deleted_although_its_stripped_channel_has_replaced_the_original() {
    deletes_an_interrupted_snapshot_despite(|it| from_cluster_id(it).fill(0));
}

#[test]
fn an_interrupted_snapshot_is_deleted_although_its_mark_has_a_flipped_bit() {
    deletes_an_interrupted_snapshot_despite(|it| from_cluster_id(it)[0] ^= 1);
}

/// Gives a member's archive a recording that differs from its interrupted snapshot only in the mark.
fn keeps_a_foreign_recording(mark: &str, damage: fn(&mut [u8])) {
    let (mut stage, member, mut foreign) = interrupt_snapshot(106);
    let channel = &mut foreign.original_channel;
    *channel = channel.replace("taranis-owner=cluster0", mark);
    let mut catalog = catalog_of(&stage, member);
    let (id, _) = catalog.added(foreign.empty_copy()).unwrap();
    stage.write_file(member, &data(CATALOG), &catalog.image());
    damage_strings(&mut stage, member, id..=id, damage);
    stage.rejoin(member);
    stage.snapshot(&ALL);
    stage.run_for(SECOND_NS);
    let kept = format!("recording {id} of stream 106");
    assert_eq!(stage.leaks(member), [kept]);
}

#[test]
fn a_foreign_recording_is_kept_although_both_its_channels_are_lost() {
    keeps_a_foreign_recording("user=", |it| it.fill(0));
}

#[test]
fn a_foreign_recording_is_kept_although_a_flipped_bit_gives_it_the_mark_of_this_member() {
    keeps_a_foreign_recording("taranis-owner=cluster1", |it| from_cluster_id(it)[0] ^= 1);
}

#[test]
fn a_backup_deletes_an_unfinished_copy_although_both_its_channels_are_lost() {
    let mut stage = backup_that_copies_a_snapshot();
    kill_now(&mut stage, BACKUP);
    assert_ne!(stage.leaks(BACKUP), [""; 0]);
    damage_strings(&mut stage, BACKUP, 0..=i64::MAX, |it| it.fill(0));
    stage.purge(&ALL);
    stage.back_up();
    stage.await_no_leaks(BACKUP);
}

/// Returns the fixture and a member on a new disk. It has stopped because it could not write
/// `recording.log`, after its archive had begun to record the log.
fn interrupt_first_recording(has_earlier_term: bool) -> (Stage, usize) {
    let (mut stage, first) = Stage::new(1).started();
    stage.call(5);
    if has_earlier_term {
        stage.restart(first);
    }
    let member = (stage.settle() + 1) % 3;
    stage.replace_disk(member);
    let (host, copy) = (stage.host(member), data("cluster/recording.log.copy"));
    let empty_copy = stage.read_file(member, &copy);
    SimAction::FailWrites(host, &recording_log()).apply(&mut stage.cluster.simulation);
    stage.step_until("it stops", |it| !it.is_alive(member));
    kill_now(&mut stage, member);
    stage.take_faults();
    SimAction::MendWrites(host).apply(&mut stage.cluster.simulation);
    // If the copy's write has won the race with the stop, the member would take the recording for its log.
    match empty_copy {
        Ok(bytes) => stage.write_file(member, &copy, &bytes),
        Err(_) => stage.remove_file(member, &copy),
    }
    assert_eq!(stage.leaks(member), ["recording 0 of stream 100"]);
    (stage, member)
}

#[test]
fn a_new_member_that_stops_as_it_begins_to_record_deletes_that_recording() {
    for has_earlier_term in [false, true] {
        let (mut stage, member) = interrupt_first_recording(has_earlier_term);
        stage.rejoin(member);
        stage.await_no_leaks(member);
        assert_eq!(stage.count_of(member), 5);
    }
}

/// The slow disks make the first attempts to follow time out while their recordings begin.
#[test]
fn a_new_member_whose_first_attempt_to_record_is_abandoned_keeps_one_log() {
    for write_ms in (100..=175).step_by(25) {
        let mut stage = Stage::in_world(1, |world| {
            world.disk.buffered_write = Delay::exactly(write_ms * MS);
            world.disk.direct_write = world.disk.buffered_write;
        });
        stage.set = |it| {
            it.cluster.context.leader_heartbeat_timeout = Nanos(1_000_000_000);
            it.cluster.context.election_timeout = Nanos(500_000_000);
        };
        stage.start_all();
        stage.call(1);
        let leader = stage.settle();
        stage.restart(leader);
        for at in ALL {
            stage.await_no_leaks(at);
            stage.restart(at);
        }
    }
}

#[test]
fn a_stale_list_deletes_no_log_after_the_loss_of_the_recording_log() {
    keeps_its_log_after(SimCluster::remove_file);
}

#[test]
fn a_stale_list_deletes_no_log_after_the_truncation_of_the_recording_log() {
    keeps_its_log_after(|cluster, at, path| cluster.write_file(at, path, &[]));
}

/// Brings back the announcement of a member's first recording, and harms the recording log and its copy.
fn keeps_its_log_after(harm: fn(&mut SimCluster, usize, &Path)) {
    let (mut stage, member) = interrupt_first_recording(false);
    let path = |name| data("cluster").join(name);
    let stale = stage.record_on(member).unwrap().garbage;
    stage.rejoin(member);
    stage.await_no_leaks(member);
    stage.kill(member);
    stage.edit_record(member, |it| it.garbage = stale);
    for name in ["recording.log", "recording.log.copy"] {
        harm(&mut stage, member, &path(name));
    }
    // The second start finds a recording log again.
    for _ in 0..2 {
        stage.rejoin(member);
        stage.run_for(SECOND_NS);
        assert_eq!(stage.leaks(member), ["recording 1 of stream 100"]);
        stage.kill(member);
    }
}

#[test]
fn a_backup_that_is_killed_deletes_its_unfinished_copies() {
    // The kill happens while the backup copies the first part of the snapshot, the second part, or
    // the log.
    let leaves_unfinished = |copies, seed| {
        let mut stage = Stage::new(seed);
        stage.pieces = 100;
        stage.start_all();
        stage.purge(&ALL);
        stage.start_backup();
        stage.step_until("the copies are listed", |it| listed(it, BACKUP) >= copies);
        kill_now(&mut stage, BACKUP);
        let unfinished = stage.leaks(BACKUP);
        println!("seed {seed}, {copies} copies listed: {unfinished:?}");
        stage.back_up();
        stage.await_no_leaks(BACKUP);
        unfinished.len() >= copies
    };
    // A copy can be listed in the record before its catalog entry is on disk, or only after the
    // recording log refers to it. A kill at such a moment leaves fewer unfinished copies than
    // wanted, so try several seeds.
    for copies in 1..=3 {
        assert!((1..=8).any(|seed| leaves_unfinished(copies, seed)));
    }
}

/// Returns whether a machine's archive is recording something, and has a part of it.
fn is_copying(stage: &Stage, at: usize) -> bool {
    stage.counter(at, type_id::RECORDING_POSITION) > Some(0)
}

/// Returns the fixture with a backup that has a part of a large snapshot.
fn backup_that_copies_a_snapshot() -> Stage {
    let mut stage = Stage::new(1);
    stage.pieces = 1_000;
    stage.start_all();
    stage.purge(&ALL);
    stage.start_backup();
    stage.step_until("it has a part", |it| {
        listed(it, BACKUP) > 0 && is_copying(it, BACKUP)
    });
    stage
}

#[test]
fn a_backup_continues_the_copy_of_a_snapshot_after_a_cut() {
    let mut stage = backup_that_copies_a_snapshot();
    stage.set_links(BACKUP, Act::Cut);
    let errors = |stage: &Stage| stage.counter(BACKUP, type_id::BACKUP_ERRORS);
    stage.until("the copy has failed", |it| errors(it) > Some(0));
    stage.set_links(BACKUP, Act::Heal);
    stage.until("it has the snapshot", |it| {
        it.snapshots(BACKUP).last() == it.snapshots(0).last()
    });
    let entries = stage.entries(BACKUP);
    let ids: Vec<_> = entries.iter().map(|it| it.recording_id).collect();
    assert!(ids.contains(&0), "recording 0 was not continued: {ids:?}");
    stage.await_no_leaks(BACKUP);
}

#[test]
#[ignore = "long"]
fn a_kill_after_each_change_of_the_list_loses_and_leaks_nothing() {
    for is_backup in [false, true] {
        for changes in 1.. {
            let (mut stage, mut at) = begin_install(1);
            if is_backup {
                stage.settle();
                stage.start_backup();
                at = BACKUP;
            }
            let other = (at + 1) % 3;
            let has_snapshot = |it: &Stage| it.snapshots(at).last() == it.snapshots(other).last();
            let mut counts = vec![0];
            stage.step_until("the list changes", |stage| {
                counts.push(listed(stage, at));
                counts.dedup();
                counts.len() > changes || counts.last() == Some(&0) && has_snapshot(stage)
            });
            if counts.last() == Some(&0) {
                assert!(changes > 2, "{counts:?}");
                break;
            }
            kill_now(&mut stage, at);
            if is_backup {
                stage.start_backup();
            } else {
                stage.start(at);
            }
            stage.until("it has the snapshot", |it| has_snapshot(it));
            stage.settle();
            stage.await_no_leaks(at);
        }
    }
}

fn set_disk_full(stage: &mut Stage, at: usize, is_full: bool) {
    let host = stage.host(at);
    stage.cluster.simulation.set_disk_full(host, is_full);
}

/// Starts a backup whose disk is full by the time at which it reaches the members.
fn start_backup_on_a_full_disk(stage: &mut Stage) {
    stage.set_links(BACKUP, Act::Cut);
    stage.start_backup();
    stage.run_for(SECOND_NS / 10);
    stage.set_links(BACKUP, Act::Heal);
    let state = |it: &Stage| it.counter(BACKUP, type_id::BACKUP_STATE);
    stage.step_until("it has an answer", |it| matches!(state(it), Some(1 | 2)));
    // The backup stores the cluster's identity first, and would stop if that failed.
    stage.set_links(BACKUP, Act::Cut);
    stage.run_for(SECOND_NS / 20);
    kill_now(stage, BACKUP);
    // A simulated disk reports free space even while it is full.
    let set = std::mem::replace(&mut stage.set, |it| {
        it.archive.server.low_storage_space_threshold.0 = u64::MAX;
    });
    stage.start_backup();
    stage.set = set;
    stage.run_for(SECOND_NS / 10);
    set_disk_full(stage, BACKUP, true);
    stage.set_links(BACKUP, Act::Heal);
    stage.run_for(3 * SECOND_NS);
}

/// Kills a backup that wants to copy a snapshot or else the log, while its disk is full.
fn leaks_nothing_on_a_full_disk(has_snapshot: bool) {
    let (mut stage, _) = Stage::new(1).started();
    stage.call(5);
    if has_snapshot {
        stage.purge(&ALL);
    }
    start_backup_on_a_full_disk(&mut stage);
    assert!(stage.counter(BACKUP, type_id::BACKUP_ERRORS) > Some(0));
    kill_now(&mut stage, BACKUP);
    assert_eq!(stage.leaks(BACKUP), [""; 0]);
    assert_eq!(stage.entries(BACKUP), []);
    set_disk_full(&mut stage, BACKUP, false);
    stage.back_up();
    stage.await_no_leaks(BACKUP);
}

#[test]
fn a_backup_on_a_full_disk_begins_no_copy_of_a_snapshot() {
    leaks_nothing_on_a_full_disk(true);
}

#[test]
fn a_backup_on_a_full_disk_begins_no_copy_of_the_log() {
    leaks_nothing_on_a_full_disk(false);
}

#[test]
fn a_copy_is_listed_even_on_a_full_disk() {
    let mut stage = Stage::new(1);
    stage.pieces = 1_000;
    stage.start_all();
    stage.purge(&ALL);
    stage.start_backup();
    stage.step_until("the copy exists", |it| !it.leaks(BACKUP).is_empty());
    set_disk_full(&mut stage, BACKUP, true);
    stage.set_links(BACKUP, Act::Cut);
    stage.run_for(SECOND_NS / 10);
    assert_eq!(listed(&stage, BACKUP), 1);
    kill_now(&mut stage, BACKUP);
    set_disk_full(&mut stage, BACKUP, false);
    stage.set_links(BACKUP, Act::Heal);
    stage.back_up();
    stage.await_no_leaks(BACKUP);
}

#[test]
fn a_backup_whose_new_log_breaks_off_before_the_snapshot_deletes_it() {
    let (mut stage, _) = Stage::new(1).started();
    // The log before the newest snapshot takes several round trips to copy.
    for messages in [20, 40] {
        stage.call(messages);
        stage.snapshot(&ALL);
    }
    stage.run_for(SECOND_NS / 10);
    // The recording must end before the backup's own timeout.
    stage.set = |settings| {
        settings.driver.image_liveness_timeout = Nanos(150_000_000);
        settings.driver.timer_interval = Nanos(20_000_000);
        settings.driver.rcv_status_message_timeout = Nanos(10_000_000);
    };
    stage.start_backup();
    stage.step_until("the log has a recording", |stage| {
        listed(stage, BACKUP) >= 2 && stage.leaks(BACKUP).len() == 3
    });
    stage.set_links_from(&ALL, &[BACKUP], Act::Cut);
    stage.run_for(SECOND_NS / 10);
    assert_eq!(stage.entries(BACKUP), []);
    stage.until("the log is deleted", |it| it.leaks(BACKUP).len() == 2);
    stage.set_links_from(&ALL, &[BACKUP], Act::Heal);
    stage.await_no_leaks(BACKUP);
}

#[test]
fn a_backup_that_is_killed_as_its_former_copy_expires_deletes_all_of_it() {
    let (mut stage, _) = Stage::with_settings(|it| it.backup.snapshots_kept = 2).started();
    for purges in [1, 2] {
        (0..purges).for_each(|_| stage.purge(&ALL));
        stage.back_up();
        stage.run_for(SECOND_NS / 10);
        kill_now(&mut stage, BACKUP);
    }
    stage.snapshot(&ALL);
    stage.start_backup();
    stage.step_until("it expires", |it| {
        !it.leaks(BACKUP).is_empty() && it.snapshots(BACKUP).len() == 2
    });
    kill_now(&mut stage, BACKUP);
    assert_ne!(stage.leaks(BACKUP), [""; 0]);
    stage.start_backup();
    stage.await_no_leaks(BACKUP);
}

/// The service records its snapshot on another stream than the member expects, so the member's
/// search for unreferenced recordings cannot find it, as with one of Aeron's service containers.
/// The member must still delete it, through its entry in its record.
#[test]
fn a_member_deletes_the_unfinished_snapshot_of_a_service_on_another_stream() {
    let (mut stage, leader) = Stage::new(1).started();
    let member = (leader + 1) % 3;
    stage.kill(member);
    let of_service = stage.settings(member);
    stage.set = |settings| settings.cluster.context.snapshot_stream_id = Some(200);
    let settings = stage.settings(member);
    let service = Box::new(Counting::new(Shared::default(), 0, 1_000));
    stage.start_unobserved(member, &settings, |builder| {
        add_node(builder, &settings, None)?;
        builder.add_service_as(&of_service, 0, service)
    });
    stage.run_for(SECOND_NS);
    assert_eq!(stage.request_snapshot(), Some(leader));
    stage.step_until("the recording is listed", |it| listed(it, member) == 1);
    kill_now(&mut stage, member);
    assert_eq!(stage.leaks(member), ["recording 1 of stream 106"]);
    stage.rejoin(member);
    stage.await_no_leaks(member);
}

#[test]
fn a_snapshot_costs_no_more_archive_requests_when_many_are_kept() {
    let mut stage = Stage::with_settings(|it| {
        it.cluster.context.snapshots_kept = 0;
        it.cluster.context.snapshot_interval = Nanos(0);
    });
    let leader = stage.start_all();
    let costs: [i64; 8] = std::array::from_fn(|_| {
        let before = stage.archive_requests(leader);
        stage.snapshot(&ALL);
        stage.run_for(SECOND_NS / 10);
        stage.archive_requests(leader) - before
    });
    assert!(costs[0] > 0 && costs[7] < costs[0] * 3 / 2, "{costs:?}");
}
