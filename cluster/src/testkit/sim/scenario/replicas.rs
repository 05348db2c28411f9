//! The learner and the backup of a run. They copy the log through all faults of the voters, and
//! must have everything in the end.

use std::path::Path;

use taranis_runtime::{
    config::Nanos,
    sim::{Act, HostId, Simulation},
};

use super::{Scenario, member_changes, nodes};
use crate::{
    consensus::roster::Change,
    node::Members,
    storage::recording_log::layout::{self, NO_SERVICE},
    testkit::sim::{
        configs::{self, DATA_DIR, machine_of},
        error::SimError,
        features::{Feature, Features},
        machine::{Machine, add_backup, add_member},
    },
};

/// The indexes of the two machines. The learner's is also its member id and its place in the
/// observer.
pub(super) const LEARNER: usize = 3;
const BACKUP: usize = 4;
const BACKUP_INTERVAL: Nanos = Nanos(1_000_000_000);

/// The machines that have the log but do not vote.
pub(super) struct Replicas {
    learner: Option<Machine>,
    backup: Option<Machine>,
}

impl Replicas {
    pub(super) fn new(simulation: &mut Simulation, features: &Features) -> Self {
        let mut machine = |feature, at| {
            let name = format!("node{at}");
            (features.has(feature)).then(|| Machine::new(simulation, &name, machine_of(at)))
        };
        Self {
            learner: machine(Feature::Learner, LEARNER),
            backup: machine(Feature::Backup, BACKUP),
        }
    }

    pub(super) fn machines(&mut self) -> impl Iterator<Item = &mut Machine> {
        self.learner.iter_mut().chain(&mut self.backup)
    }
}

/// Starts the backup and the learner, and adds the learner to the roster.
pub(super) fn add(scenario: &mut Scenario<'_>) -> Result<(), SimError> {
    start_backup(scenario)?;
    start_learner(scenario)?;
    let members = with_learner(scenario);
    let learner = members.iter().last().cloned();
    match learner.filter(|_| scenario.replicas.learner.is_some()) {
        Some(learner) => member_changes::change(scenario, Change::AddLearner(learner), None),
        None => Ok(()),
    }
}

fn with_learner(scenario: &Scenario<'_>) -> Members {
    super::addresses::members(LEARNER + 1, &scenario.features)
}

fn start_learner(scenario: &mut Scenario<'_>) -> Result<(), SimError> {
    let Some(mut machine) = scenario.replicas.learner.take() else {
        return Ok(());
    };
    let settings = nodes::settings(scenario, &with_learner(scenario), LEARNER);
    let service = nodes::service(scenario);
    machine.start(&mut scenario.cluster.simulation, &settings, |builder| {
        add_member(builder, &settings, service)
    })?;
    let names = scenario.cluster.simulation.names(machine.host);
    scenario.cluster.observer.on_start(LEARNER, &names);
    scenario.replicas.learner = Some(machine);
    Ok(())
}

/// Kills the learner, if there is one, and starts it again.
pub(super) fn restart_learner(scenario: &mut Scenario<'_>) -> Result<(), SimError> {
    if let Some(process) = scenario.replicas.learner.as_ref().and_then(|it| it.process) {
        scenario.cluster.simulation.act(Act::Kill(process));
    }
    start_learner(scenario)
}

fn start_backup(scenario: &mut Scenario<'_>) -> Result<(), SimError> {
    let Some(mut machine) = scenario.replicas.backup.take() else {
        return Ok(());
    };
    let mut settings = configs::node(&scenario.members, BACKUP, scenario.plan.threading_mode);
    nodes::fit_network(scenario, &mut settings);
    let backup = &mut settings.backup;
    backup.endpoint = format!("10.0.0.{}:0", machine_of(BACKUP));
    (backup.interval, backup.cool_down_interval) = (BACKUP_INTERVAL, BACKUP_INTERVAL);
    settings.fill_for_backup();
    machine.start(&mut scenario.cluster.simulation, &settings, |builder| {
        add_backup(builder, &settings)
    })?;
    scenario.replicas.backup = Some(machine);
    Ok(())
}

/// Restarts the learner after a snapshot install. Fails if either process has ended otherwise.
pub(super) fn supervise(scenario: &mut Scenario<'_>) -> Result<(), SimError> {
    let simulation = &scenario.cluster.simulation;
    let has_ended = |it: &&mut Machine| it.process.is_some() && !it.is_alive(simulation);
    let ended = scenario.replicas.machines().find(has_ended);
    match ended.map(|it| (it.needs_restart(), it.name.clone())) {
        None => Ok(()),
        Some((true, _)) => start_learner(scenario),
        Some((false, process)) => Err(SimError::Ended {
            process,
            faults: scenario.faults(),
        }),
    }
}

/// Restarts both on empty directories, as an operator must who accepts that the voters have lost
/// committed data.
pub(super) fn reset(scenario: &mut Scenario<'_>) -> Result<(), SimError> {
    for machine in scenario.replicas.machines() {
        scenario.cluster.simulation.act(Act::CutPower(machine.host));
        machine.wipe(&mut scenario.cluster.simulation);
    }
    start_backup(scenario)?;
    start_learner(scenario)
}

/// Waits until the learner has applied every bid, and the backup has a member's latest snapshot.
pub(super) fn conclude(scenario: &mut Scenario<'_>) -> Result<(), SimError> {
    if scenario.replicas.learner.is_some() {
        scenario.wait("the learner to have all bids", |scenario| {
            let shown = scenario.cluster.observer.shown(LEARNER);
            shown.is_some_and(|it| it.service.count >= scenario.answered as i64)
        })?;
    }
    let Some(backup) = scenario.replicas.backup.as_ref().map(|it| it.host) else {
        return Ok(());
    };
    let latest = latest_snapshot(&scenario.cluster.simulation, scenario.cluster.host(0));
    scenario.wait("the backup to have the latest snapshot", |scenario| {
        latest.is_some() && latest_snapshot(&scenario.cluster.simulation, backup) >= latest
    })
}

fn latest_snapshot(simulation: &Simulation, host: HostId) -> Option<i64> {
    let path = Path::new(DATA_DIR).join("cluster").join(layout::FILE_NAME);
    let entries = layout::entries(&simulation.read_file(host, &path).ok()?).ok()?;
    let snapshots = entries
        .iter()
        .filter(|it| it.is_valid_snapshot() && it.service_id == NO_SERVICE);
    snapshots.map(|it| it.log_position).max()
}
