//! The network, the settings and the processes of a run's members.

use taranis_runtime::sim::{Act, Simulation};

use super::{DiskFaultKind, Scenario, addresses, overruns::Overrun, purges};
use crate::{
    module::membership::settings::Mode,
    node::{Members, ModuleChoice, NodeSettings},
    service::ClusteredService,
    testkit::sim::{
        attacker::Attacker,
        bug::Bug,
        configs,
        encryption::Encrypted,
        error::SimError,
        features::{Feature, Features},
        machine::Machine,
        workloads::timer_workload::TimerWorkload,
    },
};

/// Limits the length of datagrams, and gives keys to the machines, if the run has these features.
/// The last machine is the client's.
pub(super) fn set_up_network(
    simulation: &mut Simulation,
    mut machines: Vec<&mut Machine>,
    features: &Features,
    seed: u64,
    bug: Option<Bug>,
) -> Result<Option<Encrypted>, SimError> {
    let longest = features
        .has(Feature::SmallMtu)
        .then_some(configs::SMALL_DATAGRAM);
    if features.has(Feature::Encryption) {
        let attacker = Attacker::listen(simulation, seed, longest.unwrap_or(usize::MAX));
        return Encrypted::set_up(simulation, &mut machines, attacker, bug).map(Some);
    }
    if let Some(longest) = longest {
        simulation.set_wire(Some(Box::new(move |it| configs::fate_within(longest, it))));
    }
    Ok(None)
}

/// Returns the settings of a node that lists `members`. `at` is the index of its machine.
pub(super) fn settings(scenario: &Scenario<'_>, members: &Members, at: usize) -> NodeSettings {
    let plan = &scenario.plan;
    let mut settings = configs::node(members, at, plan.threading_mode);
    if scenario.features.has(Feature::Hostnames) {
        addresses::use_hostnames(&mut settings);
    }
    if Overrun::of(scenario.options, plan).is_some() {
        Overrun::shorten_log_terms(&mut settings);
    }
    if scenario.features.has(Feature::Roster) {
        settings.added.membership.mode = Mode::Roster;
    }
    if scenario.bug == Some(Bug::UnverifiedDisks) {
        settings.added.integrity.checksums = Some(false);
    }
    let storage = &mut settings.archive.storage;
    storage.file_sync_level = plan.sync_level();
    storage.catalog_file_sync_level = storage.file_sync_level;
    storage.record_checksum = scenario.checksum_of(at);
    if plan.has_purges {
        purges::keep_little(&mut settings);
    }
    let fails = matches!(
        plan.trouble,
        Some(DiskFaultKind::Full | DiskFaultKind::FailedSyncs)
    );
    if plan.has_purges || fails {
        purges::shorten_segments(&mut settings);
    }
    fit_network(scenario, &mut settings);
    settings
}

/// Sets what every driver of a run needs.
pub(super) fn fit_network(scenario: &Scenario<'_>, settings: &mut NodeSettings) {
    if scenario.features.has(Feature::SmallMtu) {
        settings.driver.mtu_length = configs::SMALL_MTU;
    }
    if let Some(encrypted) = &scenario.encrypted {
        encrypted.require(settings);
    }
}

pub(super) fn service(scenario: &Scenario<'_>) -> Box<dyn ClusteredService> {
    let timer_workload = TimerWorkload::around((scenario.options.service)()).with_tally();
    let timer_workload = timer_workload
        .with_orders(super::gateways::is_wanted(scenario))
        .up_to_version(scenario.highest_version);
    Box::new(timer_workload.with_extra_load(scenario.plan.extra_load))
}

/// The process of a member's service, if it has one of its own.
pub(super) struct ServiceProcess(Machine);

impl ServiceProcess {
    pub(super) fn beside(member: &Machine) -> Self {
        Self(member.another_process("service"))
    }

    /// Replaces the process after its node has started, as a supervisor would.
    pub(super) fn restart(
        &mut self,
        simulation: &mut Simulation,
        mut settings: NodeSettings,
        service: Box<dyn ClusteredService>,
    ) -> Result<(), SimError> {
        if let Some(process) = self.0.process {
            simulation.act(Act::Kill(process));
        }
        settings.cluster.parts.module = ModuleChoice::None;
        self.0.start(simulation, &settings, |builder| {
            builder.add_service(&settings, service)
        })
    }
}
