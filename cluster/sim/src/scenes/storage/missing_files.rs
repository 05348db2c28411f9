//! Members start once without some of their files, and the mistake is corrected later (09 §19.4 A).

use super::*;
use taranis_cluster::node::simulated::internals::sections;
use taranis_cluster::node::stopped_member::Edit;

/// Selects files by their path below the data directory.
pub(super) type Selection = fn(&str) -> bool;

pub(super) const ARCHIVE: Selection = |it| it.starts_with("archive/");
const CLUSTER: Selection = |it| it.starts_with("cluster/");
pub(super) const BOTH: Selection = |_| true;
/// The messages that [`serving`] has had answered.
pub(super) const ANSWERED: i64 = 25;

pub(super) fn keep_record(settings: &mut NodeSettings) {
    sections(settings).membership.identity_dir = Some("/etc/taranis".into());
}

/// Returns a cluster that has purged its log, and has stored its commit position.
pub(super) fn serving() -> Stage {
    let (mut stage, _) = Stage::with_settings(keep_record).started();
    stage.purge(&ALL);
    stage.call(5);
    stage.pass(1_500 * MS);
    stage.settle();
    stage
}

/// Returns the paths of a member's files below the data directory.
pub(super) fn names(cluster: &SimCluster, at: usize) -> impl Iterator<Item = String> + use<> {
    let name = |path: PathBuf| path.strip_prefix(DATA_DIR).unwrap().display().to_string();
    cluster.paths(at).into_iter().map(name)
}

/// Removes files of a stopped member, and returns them.
pub(super) fn take(
    stage: &mut SimCluster,
    at: usize,
    selection: impl Fn(&str) -> bool,
) -> DiskImage {
    let mut files = Vec::new();
    for path in names(stage, at).filter(|it| selection(it)).map(data) {
        files.extend(stage.read_file(at, &path).map(|it| (path.clone(), it)));
        stage.remove_file(at, &path);
    }
    files
}

/// Puts `files` in the place of the selected ones, and returns those.
pub(super) fn swap(
    stage: &mut SimCluster,
    at: usize,
    selection: impl Fn(&str) -> bool,
    files: DiskImage,
) -> DiskImage {
    let former = take(stage, at, selection);
    for (path, bytes) in files {
        stage.write_file(at, &path, &bytes);
    }
    former
}

/// Restarts the cluster without some files of the `wrong` members, and returns those files.
pub(super) fn start_without(
    stage: &mut Stage,
    wrong: &[usize],
    selection: Selection,
) -> Vec<DiskImage> {
    stage.kill_each(ALL);
    let taken = wrong.iter().map(|at| take(stage, *at, selection)).collect();
    stage.start_each(ALL);
    taken
}

fn correct(stage: &mut Stage, wrong: &[usize], selection: Selection, taken: Vec<DiskImage>) {
    stage.kill_each(ALL);
    for (at, files) in wrong.iter().zip(taken) {
        swap(stage, *at, selection, files);
    }
    stage.start_each(ALL);
}

#[track_caller]
pub(super) fn assert_has_everything(stage: &mut Stage) {
    stage.settle();
    assert_eq!(stage.count(), ANSWERED);
}

/// A majority, and then all members, start twice without the files.
fn assert_waits_for(selection: Selection) {
    let mut stage = serving();
    for wrong in [&ALL[1..], &ALL] {
        let taken = start_without(&mut stage, wrong, selection);
        stage.assert_no_leader(SECOND_NS);
        start_without(&mut stage, &[], selection);
        stage.assert_no_leader(SECOND_NS);
        correct(&mut stage, wrong, selection, taken);
        assert_has_everything(&mut stage);
    }
}

#[test]
fn members_wait_for_their_archives() {
    assert_waits_for(ARCHIVE);
}

#[test]
fn members_wait_for_their_cluster_directories() {
    assert_waits_for(CLUSTER);
}

#[test]
fn members_wait_for_both_directories() {
    assert_waits_for(BOTH);
}

#[test]
fn members_wait_for_their_recording_logs() {
    assert_waits_for(|it| it == "cluster/recording.log");
}

#[test]
fn members_with_a_roster_wait_for_their_archives_and_their_votes() {
    assert_roster_waits_for(ARCHIVE);
    assert_roster_waits_for(CLUSTER);
    assert_roster_waits_for(|it| {
        it == "cluster/node-state.dat" || it == "cluster/member-record.dat"
    });
    assert_roster_waits_for(|it| it == "cluster/node-state.dat");
}

fn assert_roster_waits_for(selection: Selection) {
    let mut stage = RosterStage::founded(1, &ALL);
    stage.call(5);
    stage.settle(&ALL, &[]);
    stage.kill_each(ALL);
    let taken = ALL.map(|at| take(&mut stage, at, selection));
    for _ in 0..2 {
        stage.start_each(ALL);
        stage.assert_no_leader(SECOND_NS);
        stage.kill_each(ALL);
    }
    for (at, files) in taken.into_iter().enumerate() {
        swap(&mut stage, at, selection, files);
    }
    stage.start_each(ALL);
    stage.settle(&ALL, &[]);
    assert_eq!(ALL.map(|at| stage.count(at)), [5; 3]);
}

#[test]
fn members_whose_archives_are_older_than_their_commit_positions_wait_for_the_newer_ones() {
    let (mut stage, _) = Stage::new(1).started();
    stage.call(20);
    stage.kill_each(ALL);
    let older = ALL.map(|at| take(&mut stage, at, ARCHIVE)).to_vec();
    correct(&mut stage, &ALL, ARCHIVE, older.clone());
    stage.call(5);
    stage.pass(1_500 * MS);
    stage.kill_each(ALL);
    let newer = ALL.map(|at| take(&mut stage, at, ARCHIVE)).to_vec();
    correct(&mut stage, &ALL, ARCHIVE, older);
    stage.assert_no_leader(SECOND_NS);
    start_without(&mut stage, &[], ARCHIVE);
    stage.assert_no_leader(SECOND_NS);
    correct(&mut stage, &ALL, ARCHIVE, newer);
    assert_has_everything(&mut stage);
}

/// The member copies the data meanwhile, under other recording ids than its own archive has.
#[test]
fn one_member_recovers_without_a_directory_and_again_when_that_is_back() {
    for selection in [ARCHIVE, CLUSTER, BOTH] {
        let mut stage = serving();
        let taken = start_without(&mut stage, &[2], selection);
        assert_has_everything(&mut stage);
        correct(&mut stage, &[2], selection, taken);
        assert_has_everything(&mut stage);
        assert_eq!(stage.take_faults(), []);
    }
}

/// Starts a member, and kills it at the `count`th change of the files that describe its log. Returns
/// whether there were that many.
fn kill_at_change(stage: &mut Stage, at: usize, count: usize) -> bool {
    let names = [
        "cluster/recording.log",
        "cluster/recording.log.copy",
        "cluster/member-record.dat",
        "archive/member-record.dat",
    ];
    let read = |stage: &Stage| names.map(|it| stage.read_file(at, &data(it)).ok());
    stage.start(at);
    let (mut files, mut changes, until_ns) = (read(stage), 0, stage.now_ns() + 100 * MS);
    while changes < count && stage.now_ns() < until_ns {
        stage.run_for(MS / 50);
        let now = read(stage);
        changes += usize::from(now != files);
        files = now;
    }
    stage.kill(at);
    changes == count
}

#[test]
fn a_kill_after_any_write_of_either_start_loses_nothing() {
    let mut stage = serving();
    for count in 1.. {
        stage.kill_each(ALL);
        let mut is_reached = false;
        for at in ALL {
            let files = take(&mut stage, at, ARCHIVE);
            is_reached |= kill_at_change(&mut stage, at, count);
            swap(&mut stage, at, ARCHIVE, files);
            kill_at_change(&mut stage, at, at + 1);
        }
        stage.start_each(ALL);
        assert_has_everything(&mut stage);
        if !is_reached {
            return assert!(count > 3);
        }
    }
}

/// Does what `taranis cluster accept-loss` does, and restarts the member.
pub(super) fn accept_loss(stage: &mut Stage, at: usize) {
    stage.kill(at);
    stage.run_offline(at, &Edit::AcceptLoss);
    stage.start(at);
}

#[test]
fn members_say_what_they_wait_for_and_go_on_without_it_once_after_the_loss_is_accepted() {
    let mut stage = serving();
    // The last member has the data in the first case.
    for (wrong, selection, count) in [
        (&ALL[..2], BOTH, ANSWERED),
        (&ALL, ARCHIVE, 0),
        (&ALL, CLUSTER, 0),
    ] {
        let messages = Messages::capture();
        start_without(&mut stage, wrong, selection);
        stage.pass(REPORT_NS);
        assert_eq!(causes(&stage, 0), ["data_missing"]);
        assert!(!condition(&stage, 0).is_healthy);
        messages.assert_logged(Some(0), "`taranis cluster accept-loss`");
        wrong.iter().for_each(|at| accept_loss(&mut stage, *at));
        stage.settle();
        assert_eq!(stage.count(), count);
        stage.pass(100 * MS);
    }
}

#[test]
fn one_start_with_bootstrap_goes_on_without_the_data() {
    let mut stage = serving();
    stage.set = |it| it.cluster.context.bootstrap = true;
    start_without(&mut stage, &ALL, ARCHIVE);
    stage.settle();
}

#[test]
fn a_member_does_not_start_on_its_data_with_other_members() {
    let mut stage = serving();
    stage.kill(0);
    let mut settings = stage.settings(0);
    settings.cluster.context.members = Some(configs::members(1));
    let started = stage.try_start(0, &settings, |builder| {
        add_member(builder, &settings, Box::new(Idle))
    });
    let error = format!("{:?}", started.unwrap_err());
    assert_contains(&error, &["0,1,2", "`taranis cluster accept-members`"]);
    stage.start(0);
    assert_has_everything(&mut stage);
}
