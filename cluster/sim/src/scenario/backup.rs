//! The checks of a run's backup. It deletes nothing that it has listed, because it has no retention. And
//! wherever it is stopped, a member that starts from its files gets all that it has reported.

use std::collections::BTreeSet;

use crate::machine::Operated as _;
use taranis_runtime::cycle::Rng;
use taranis_transport::counters::type_id;

use super::{
    Scenario,
    files::{self, Copies},
    nodes::{Disk, Nodes},
    settings,
};
use crate::{
    coverage::Branch,
    error::SimError,
    observer::Observer,
    plan::{Feature, Plan},
};

/// The interval at which the backup's recording log is read.
const LOOK_NS: u64 = 20_000_000;
/// The time in which a backup would give up its copy for another history.
const REPLACE_NS: u64 = 3_000_000_000;
/// The number of earlier states from which a member is restored at the end.
const STATES_MAX: usize = 3;

/// What the backup has promised since its disk last lost data.
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct BackupCheck {
    reported: i64,
    recordings: BTreeSet<i64>,
    /// Some of the states in which it was stopped, and the number of all.
    states: Vec<State>,
    stops: usize,
    /// Whether the members have gone back, so that it may have another history.
    is_ahead: bool,
    /// Whether it lacks files because of a mistake, and so promises nothing new.
    pub(super) is_suspended: bool,
    was_up: bool,
    next_look_ns: u64,
    rng: Rng,
}

/// The files of a stopped backup, and the position that it had reported.
struct State(Copies, i64);

impl BackupCheck {
    pub(super) fn new(plan: &Plan) -> Self {
        Self {
            reported: 0,
            recordings: BTreeSet::new(),
            states: Vec::new(),
            stops: 0,
            is_ahead: false,
            is_suspended: false,
            was_up: false,
            next_look_ns: 0,
            rng: Rng::with_seed(plan.seed),
        }
    }

    /// Releases the backup from its promises, because its disk has lost data.
    pub(super) fn on_loss(&mut self) {
        (self.reported, self.was_up) = (0, false);
        self.recordings.clear();
    }

    /// Notes that the members have lost committed entries.
    pub(super) fn on_rollback(&mut self) {
        self.states.clear();
        self.is_ahead = true;
    }

    /// Notes what the backup reports and lists. Call it before a stopped one is started again.
    pub(super) fn observe(&mut self, plan: &Plan, nodes: &Nodes<'_>) {
        let (at, cluster) = (plan.backup(), &nodes.cluster);
        let is_up = cluster.is_alive(at);
        if !std::mem::replace(&mut self.was_up, is_up && !self.is_suspended) || self.is_suspended {
            return;
        }
        if !is_up || cluster.now_ns() >= self.next_look_ns {
            self.next_look_ns = cluster.now_ns() + LOOK_NS;
            let position = cluster.counter_of(at, type_id::BACKUP_LIVE_LOG_POSITION);
            self.reported = self.reported.max(position.unwrap_or(0));
            self.recordings.extend(files::listed(cluster, at));
        }
        if !is_up && self.reported > 0 && !self.is_ahead {
            // Each stop has the same chance to be among those that are kept.
            let slot = self.rng.usize(..=self.stops);
            self.stops += 1;
            if self.states.len() == STATES_MAX && slot < STATES_MAX {
                self.states.swap_remove(slot);
            }
            if self.states.len() < STATES_MAX {
                (self.states).push(State(Copies::of_all(nodes, at), self.reported));
            }
        }
    }

    fn check_kept(&self, plan: &Plan, nodes: &Nodes<'_>) -> Result<(), SimError> {
        let checksum = settings::checksum(plan, plan.backup());
        let catalog = files::catalog(&nodes.cluster, plan.backup(), checksum);
        let is_gone = |id: &&i64| catalog.as_ref().is_none_or(|it| it.get(**id).is_none());
        match self.recordings.iter().find(is_gone) {
            Some(id) => broken(format!("the backup has deleted its recording {id}")),
            None => Ok(()),
        }
    }
}

fn broken(violation: String) -> Result<(), SimError> {
    Err(SimError::Broken(vec![violation]))
}

/// Waits until the backup has the latest snapshot. If the members have gone back, it must first keep its
/// copy, until the operator moves that aside.
pub(super) fn catch_up(scenario: &mut Scenario<'_>) -> Result<(), SimError> {
    let plan = scenario.plan;
    if !plan.has(Feature::Backup) {
        return Ok(());
    }
    if scenario.backup.is_ahead {
        scenario.pass_until(scenario.now_ns() + REPLACE_NS)?;
        scenario.backup.check_kept(plan, &scenario.nodes)?;
        scenario.nodes.wipe(plan.backup());
        scenario.backup = BackupCheck::new(plan);
    }
    let latest = files::latest_snapshot(&scenario.nodes.cluster, 0);
    scenario.wait("the backup to have the latest snapshot", |it| {
        files::latest_snapshot(&it.nodes.cluster, plan.backup()) >= latest
    })?;
    scenario.backup.check_kept(plan, &scenario.nodes)?;
    let [theirs, own] = [0, plan.backup()].map(|it| files::terms(&scenario.nodes.cluster, it));
    let is_wrong = |(term, base): &(&i64, &i64)| {
        let has_bytes = theirs.get(&(*term + 1)).is_none_or(|next| next > base);
        has_bytes && own.get(term).is_some_and(|it| it != *base)
    };
    match theirs.iter().find(is_wrong) {
        Some((term, base)) => broken(format!(
            "term {term} begins at {base}, and the backup lists {own:?}"
        )),
        None => Ok(()),
    }
}

/// Kills all nodes, and restores a member from the backup's last state and from some earlier ones.
pub(super) fn restore(scenario: Scenario<'_>) -> Result<(), SimError> {
    let Scenario {
        plan,
        mut nodes,
        mut backup,
        coverage,
        ..
    } = scenario;
    if !plan.has(Feature::Backup) {
        return Ok(());
    }
    let at = plan.backup();
    plan.nodes().for_each(|node| nodes.kill(node));
    let mut states = std::mem::take(&mut backup.states);
    backup.observe(plan, &nodes);
    states.push(State(Copies::of_all(&nodes, at), backup.reported));
    (nodes.all[at].disk, nodes.all[at].highest_version) =
        (Disk::Alone, nodes.all[0].highest_version);
    for State(copies, reported) in states {
        tracing::warn!("a member is restored from a backup at position {reported}");
        nodes.wipe(at);
        copies.restore(&mut nodes, at);
        nodes.start(at, false)?;
        check_restored(&mut nodes, at, reported)?;
        coverage.on_branch(Branch::BackupRestored);
    }
    Ok(())
}

/// Checks that a restored member comes to lead, with the cluster's state and all that was `reported`.
fn check_restored(nodes: &mut Nodes<'_>, at: usize, reported: i64) -> Result<(), SimError> {
    let cluster = &mut nodes.cluster;
    let mut observer = Observer::new(1);
    observer.on_start(0, &cluster.simulation.names(cluster.host(at)));
    let deadline_ns = cluster.now_ns() + super::TIMEOUT_NS;
    let bids = cluster.observer.rules.bids_up_to(reported);
    let shown = loop {
        let shown = observer.shown(0);
        if let Some(shown) = shown.filter(|it| it.is_leader() && it.service.count >= bids) {
            break shown;
        }
        if !cluster.is_alive(at) {
            let error = cluster.machines[at].exit_error();
            return broken(format!("a member from the backup exits: {error}"));
        }
        if cluster.now_ns() > deadline_ns {
            let faults = nodes.take_faults();
            return broken(format!(
                "a member from the backup does not lead with {bids} bids: {shown:?}, {faults}"
            ));
        }
        cluster.run_for(super::TICK_NS);
    };
    let end = files::terms(cluster, at).into_values().max().unwrap_or(0);
    if end < reported {
        return broken(format!(
            "the backup has reported position {reported}, and restores {end}"
        ));
    }
    let rules = &mut cluster.observer.rules;
    rules.check_service(at, shown);
    match rules.broken() {
        [] => Ok(()),
        broken => Err(SimError::Broken(broken.to_vec())),
    }
}
