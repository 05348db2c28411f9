//! Each file and each pair of files is missing, empty or older for one start (09 §19.4 A).

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::{
    missing_files::{BOTH, keep_record, swap, take},
    *,
};
use taranis_cluster::module::membership::settings::Mode;
use taranis_cluster::node::simulated::internals::sections;

/// The ends of the paths of a member's files.
const FILES: [&str; 12] = [
    "cluster/member-record.dat",
    "archive/member-record.dat",
    "node-state.dat",
    "recording.log",
    "recording.log.copy",
    "checkpoints.dat",
    "archive.catalog",
    "archive-run.dat",
    "archive-recorded.dat",
    "archive-scrub.dat",
    ".rec",
    ".sum",
];
/// The messages that the cluster has answered.
const ANSWERED: i64 = 30;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mistake {
    Missing,
    Empty,
    Older,
}

/// The files of all members at two times, with an election and a purge in between.
struct History {
    set: fn(&mut NodeSettings),
    older: [DiskImage; 3],
    current: [DiskImage; 3],
}

fn with_roster(settings: &mut NodeSettings) {
    keep_record(settings);
    sections(settings).membership.mode = Mode::Roster;
}

fn copy(stage: &mut Stage, at: usize) -> DiskImage {
    let files = take(stage, at, BOTH);
    swap(stage, at, BOTH, files.clone());
    files
}

impl History {
    /// Static members run first, and then get the settings from `set`.
    fn of(set: fn(&mut NodeSettings)) -> Self {
        let (mut stage, _) = Stage::with_settings(keep_record).started();
        stage.set = set;
        let [_, older, current] = [false, false, true].map(|purges| {
            if purges {
                stage.purge(&ALL);
            }
            stage.call(if purges { 0 } else { 5 });
            stage.pass(1_500 * MS);
            stage.settle();
            stage.kill_each(ALL);
            let files = ALL.map(|at| copy(&mut stage, at));
            stage.start_all();
            files
        });
        assert_eq!(stage.count(), ANSWERED);
        Self {
            set,
            older,
            current,
        }
    }

    /// Starts the cluster with a mistake in some files of the `wrong` members. It may serve or not, and members
    /// may refuse to start. With the files back, it must have everything.
    fn assert_survives(&self, names: &[&str], wrong: &[usize], mistake: Mistake) {
        let (mut stage, _messages) = (Stage::with_settings(self.set), Messages::capture());
        let is_hit = |it: &str| names.iter().any(|name| it.ends_with(name));
        let hit = |files: &DiskImage| {
            let mut files = files.clone();
            files.retain(|(path, _)| is_hit(path.to_str().unwrap()));
            files
        };
        for at in ALL {
            for directory in ["cluster", "archive"] {
                let host = stage.host(at);
                (stage.simulation.create_directory(host, &data(directory))).unwrap();
            }
            swap(&mut stage, at, BOTH, self.current[at].clone());
        }
        for &at in wrong {
            let mut files = hit(&self.older[at]);
            files.retain(|_| mistake != Mistake::Missing);
            (files.iter_mut().filter(|_| mistake == Mistake::Empty)).for_each(|it| it.1.clear());
            swap(&mut stage, at, is_hit, files);
        }
        let started = ALL
            .into_iter()
            .filter(|at| stage.try_start_member(*at).is_ok());
        let started = Vec::from_iter(started);
        stage.pass(SECOND_NS);
        if let Some(leader) = stage.leader() {
            assert_eq!(stage.count_of(leader), ANSWERED);
        }
        stage.kill_each(started);
        for &at in wrong {
            swap(&mut stage, at, is_hit, hit(&self.current[at]));
        }
        stage.start_each(ALL);
        stage.until("all members have everything", |it| {
            it.leader().is_some() && ALL.map(|at| it.count_of(at)) == [ANSWERED; 3]
        });
    }
}

/// Tries each `step`th combination of files, members and mistake.
fn try_combinations(set: fn(&mut NodeSettings), step: usize) {
    let history = History::of(set);
    let pairs = (0..FILES.len()).flat_map(|one| (one..FILES.len()).map(move |other| (one, other)));
    let cases = pairs.flat_map(|(one, other)| {
        let mistakes = [Mistake::Missing, Mistake::Older, Mistake::Empty];
        let mistakes = mistakes.into_iter().take(if one == other { 3 } else { 2 });
        mistakes.flat_map(move |it| [2, 1, 0].map(|first| ([FILES[one], FILES[other]], first, it)))
    });
    let fails = |(names, first, mistake): &([&str; 2], usize, Mistake)| {
        let case = || history.assert_survives(names, &ALL[*first..], *mistake);
        catch_unwind(AssertUnwindSafe(case)).is_err()
    };
    assert_eq!(Vec::from_iter(cases.step_by(step).filter(fails)), []);
}

#[test]
fn some_mistakes_with_one_or_two_files_cost_no_data() {
    try_combinations(keep_record, 61);
    try_combinations(with_roster, 67);
}

#[test]
fn an_older_catalog_costs_no_data() {
    History::of(keep_record).assert_survives(&["archive.catalog"], &ALL, Mistake::Older);
}

#[test]
fn a_missing_catalog_with_missing_segments_costs_no_data() {
    let names = ["archive.catalog", ".rec"];
    History::of(keep_record).assert_survives(&names, &ALL, Mistake::Missing);
}

#[test]
#[ignore = "long"]
fn no_mistake_with_one_or_two_files_costs_static_members_any_data() {
    try_combinations(keep_record, 1);
}

#[test]
#[ignore = "long"]
fn no_mistake_with_one_or_two_files_costs_a_roster_any_data() {
    try_combinations(with_roster, 1);
}
