//! The end of a run. The members must recover, restart together, and then have every answered write and
//! all output. So must a member that is restored from the backup.

use taranis_archive::conductor::inspector::IntegrityCounter;
use taranis_runtime::cycle::Rng;

use super::{Scenario, backup, changes::lists_absent, files, nodes::NEW_VERSION, settings};
use crate::{
    bug::Bug,
    checks::leaks::leaked_recordings,
    coverage::Branch,
    error::SimError,
    observer::WATCHED,
    plan::{Feature, Kind},
    workloads::gateway::Refusal,
};
use taranis_cluster::{
    client::Cursor,
    consensus::roster::Standing,
    demo::verify::verify,
    module::{
        activation_toggle,
        monitoring::problem::{Area, Cause, Problem},
    },
};

/// The interval at which a snapshot is requested again.
const SNAPSHOT_NS: u64 = 1_000_000_000;
/// Members have this time after their last snapshot to delete what they do not need.
const CLEAN_UP_NS: u64 = 5_000_000_000;
const LEAK_CHECK_INTERVAL_NS: u64 = 20_000_000;

/// The result of a successful run. Times are in nanoseconds of virtual time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// The seed of the run.
    pub(crate) seed: u64,
    /// A hash of every delivered byte and I/O completion, and in an audited run of every counter store.
    /// Equal runs have equal hashes.
    pub(crate) hash: u64,
    /// The number of simulation events.
    pub(crate) events: u64,
    /// The duration of the run.
    pub took_ns: u64,
    /// The time from the start until the first leader was elected.
    pub(crate) election_ns: u64,
    /// The time from when a leader was first taken down until a new leader answered a bid, or `None`
    /// in a single-member cluster.
    pub(crate) failover_ns: Option<u64>,
    /// The number of answered bids, which is all of them.
    pub(crate) answered: usize,
    /// The number of times a bid was resent.
    pub(crate) repeats: usize,
    /// The number of back-pressure events on egress streams by the time the client resumed reading
    /// after its pause. It is 0 if the client never paused.
    pub(crate) held_up: i64,
    /// The number of leadership terms in which a leader was observed.
    pub(crate) terms: usize,
    /// The final digest of the service's state, on which all members and the client agree.
    pub(crate) digest: u64,
    /// The log position after the last bid, on which all members agree.
    pub(crate) position: i64,
}

pub(super) fn conclude(mut scenario: Scenario<'_>, election_ns: u64) -> Result<Outcome, SimError> {
    let plan = scenario.plan;
    tracing::warn!(
        "{} ms: all faults have ended",
        scenario.now_ns() / 1_000_000
    );
    finish_roll_out(&mut scenario)?;
    scrub(&mut scenario)?;
    tracing::warn!("{} ms: all nodes restart", scenario.now_ns() / 1_000_000);
    scenario.clients.on_leader_lost(scenario.now_ns());
    let mut rng = Rng::with_seed(plan.seed);
    for node in plan.nodes() {
        scenario.nodes.kill(node);
        if plan.shape.sync_level > 0 && rng.bool() {
            scenario.lose_page_cache(node, true);
        }
    }
    scenario.clients.allow(&scenario.nodes, 0, plan.shape.bids);
    scenario.wait("all bids to be answered", |it| it.clients.done.is_some())?;
    scenario.wait_for_all("all members to have all bids")?;
    answer_last_request(&mut scenario)?;
    consume_all(&mut scenario, rng.usize(..plan.shape.voters))?;
    scenario.wait("all tasks of the services to be done", |it| {
        let mut voters = 0..plan.shape.voters;
        voters.all(|voter| {
            it.nodes
                .shown(voter)
                .is_some_and(|it| it.timer_workload.left == 0)
        })
    })?;
    scenario.wait("a read on every member", |it| it.clients.are_reads_done)?;
    check_leaks(&mut scenario)?;
    backup::catch_up(&mut scenario)?;
    let outcome = compare(&mut scenario, election_ns)?;
    backup::restore(scenario).map(|()| outcome)
}

/// Gives the new build and the late features to the nodes that lack them, and waits until all members
/// are back and use them.
fn finish_roll_out(scenario: &mut Scenario<'_>) -> Result<(), SimError> {
    let plan = scenario.plan;
    let upgrades = plan.has_fault(&[Kind::NewBuild]);
    let turns_on = plan.has_fault(&[Kind::TurnOn]);
    let wanted = (if upgrades { NEW_VERSION } else { 1 }, turns_on);
    // Before a cluster has an identity, a new disk joins only without a roster, as the leader's warning says.
    let (voters, cluster) = (0..plan.shape.voters, &scenario.nodes.cluster);
    let has_none = |at| !files::has_identity(cluster, at);
    let stored = |at| cluster.stored_on(at);
    let is_blank = |at: &usize| stored(*at).is_some_and(|it| it.standing == Standing::Blank);
    if plan.has(Feature::LateRoster) && voters.clone().all(has_none) {
        for at in voters.clone().filter(is_blank).collect::<Vec<_>>() {
            scenario.nodes.all[at].is_turned_on = false;
            scenario.nodes.wipe(at);
        }
        scenario.wait_for_all("the static members to be back")?;
    }
    for at in plan.nodes() {
        let node = &mut scenario.nodes.all[at];
        if (node.highest_version, node.is_turned_on) != wanted {
            (node.highest_version, node.is_turned_on) = wanted;
            scenario.nodes.kill(at);
        }
    }
    scenario.wait_for_all("all members to be back")?;
    scenario.wait("all members to have the right roster", |it| {
        voters.clone().all(|voter| {
            let stored = it.nodes.cluster.stored_on(voter);
            let has_roster = stored.is_some_and(|it| it.roster().is_some());
            (has_roster || !turns_on || !plan.has(Feature::LateRoster))
                && !lists_absent(&it.nodes, voter)
        })
    })?;
    // The command is repeated, because a member may not have answered in time.
    scenario.wait("all members to have the new version", |it| {
        let is_done = !upgrades || voters.clone().all(|voter| it.nodes.has_new_version(voter));
        if !is_done {
            it.nodes
                .cluster
                .observer
                .command(activation_toggle(NEW_VERSION));
        }
        is_done
    })
}

/// Has every voter scrub its archive, and waits until none knows of any damage.
fn scrub(scenario: &mut Scenario<'_>) -> Result<(), SimError> {
    let (plan, observer) = (scenario.plan, &scenario.nodes.cluster.observer);
    if plan.bug == Some(Bug::UnverifiedDisks) || plan.has(Feature::LateChecksums) {
        return Ok(());
    }
    let voters = 0..plan.shape.voters;
    voters
        .clone()
        .for_each(|voter| observer.request_scrub(voter));
    let mut snapshot_ns = scenario.now_ns() + SNAPSHOT_NS;
    let may_stay = |voter| scenario.nodes.keeps_former_recordings(voter);
    let may_stay: Vec<bool> = voters.clone().map(may_stay).collect();
    scenario.wait("a scrub to leave no damage", |it| {
        let (now_ns, observer) = (it.now_ns(), &mut it.nodes.cluster.observer);
        // Damage in a part of the log that the others have purged goes with the next purge.
        if now_ns > snapshot_ns && observer.request_snapshot().is_some() {
            snapshot_ns = now_ns + SNAPSHOT_NS;
        }
        voters.clone().all(|voter| {
            if observer.integrity(voter, IntegrityCounter::RepairedBytes) > Some(0) {
                it.coverage.on_branch(Branch::DamageRepaired);
            }
            let damaged = observer.integrity(voter, IntegrityCounter::DamagedBytes);
            observer.has_scrubbed(voter) && (damaged == Some(0) || may_stay[voter])
        })
    })
}

/// Waits for one more answer to the exactly-once client, which accounts for all earlier requests.
fn answer_last_request(scenario: &mut Scenario<'_>) -> Result<(), SimError> {
    let before = scenario
        .clients
        .tally
        .as_mut()
        .map(|it| it.progress().answered);
    scenario.wait("a last exactly-once request to be answered", |it| {
        it.clients.tally.as_mut().is_none_or(|client| {
            let progress = client.progress().clone();
            client.allow(progress.ended + 1);
            Some(progress.answered) > before
        })
    })
}

/// Waits for one more order's response and fill, and then has another consumer read all fills, beginning
/// at this member.
fn consume_all(scenario: &mut Scenario<'_>, member: usize) -> Result<(), SimError> {
    scenario.clients.allow_orders(scenario.clients.orders + 1);
    await_last_fill(scenario, "the last order's response and fill")?;
    if let Some(gateway) = &mut scenario.clients.gateway {
        gateway.consume(Cursor::START, Some(member as i32));
    }
    await_last_fill(scenario, "a late consumer to catch up")
}

/// Waits until the last order is answered, and the current consumer has its fill.
fn await_last_fill(scenario: &mut Scenario<'_>, what: &'static str) -> Result<(), SimError> {
    let last_id = scenario.clients.orders;
    // The first refusal may be from a time when the members that have the output were down.
    let mut was_refused = false;
    scenario.wait(what, |it| {
        let Some(gateway) = &mut it.clients.gateway else {
            return true;
        };
        let report = gateway.report().clone();
        if report.packed > 0 {
            it.coverage.on_branch(Branch::RequestsPacked);
        }
        if let Some(Refusal::Purged(oldest)) = report.refusal {
            gateway.consume(report.cursor, None);
            if std::mem::replace(&mut was_refused, true) {
                let lost = format!("the output before position {} is lost", oldest.position());
                it.nodes.cluster.observer.rules.on_violation(lost);
            }
        }
        let consumed = report.fills.map(|(_, last)| last);
        (report.committed, report.answered, consumed) == (last_id, last_id, Some(last_id))
    })
}

/// Waits until the archives contain only recordings that their members' recording logs name. A service may
/// finish its part of an abandoned snapshot late, so the members take one more.
fn check_leaks(scenario: &mut Scenario<'_>) -> Result<(), SimError> {
    let plan = scenario.plan;
    let committed = scenario.nodes.cluster.observer.rules.committed();
    let (voters, mut snapshot_ns) = (0..plan.shape.voters, 0);
    scenario.wait("all members to take a last snapshot", |it| {
        let (now_ns, cluster) = (it.now_ns(), &mut it.nodes.cluster);
        if now_ns > snapshot_ns && cluster.observer.request_snapshot().is_some() {
            snapshot_ns = now_ns + SNAPSHOT_NS;
        }
        voters
            .clone()
            .all(|voter| files::latest_snapshot(cluster, voter) >= Some(committed))
    })?;
    let deadline_ns = scenario.now_ns() + CLEAN_UP_NS;
    loop {
        let cluster = &scenario.nodes.cluster;
        let is_checked = |voter: &usize| !scenario.nodes.keeps_former_recordings(*voter);
        let leaks = voters.clone().filter(is_checked).flat_map(|voter| {
            let (host, checksum) = (cluster.host(voter), settings::checksum(plan, voter));
            let leaked = leaked_recordings(&cluster.simulation, host, checksum).into_iter();
            leaked.map(move |recording| format!("member {voter} has leaked {recording}"))
        });
        let leaks: Vec<_> = leaks.collect();
        if leaks.is_empty() {
            return Ok(());
        }
        if scenario.now_ns() > deadline_ns {
            return Err(SimError::Broken(leaks));
        }
        scenario.pass_until(scenario.now_ns() + LEAK_CHECK_INTERVAL_NS)?;
    }
}

/// Compares the members' final states with the client's answers.
fn compare(scenario: &mut Scenario<'_>, election_ns: u64) -> Result<Outcome, SimError> {
    let Scenario {
        plan,
        nodes,
        clients,
        coverage,
        ..
    } = scenario;
    let state_of = |member| nodes.shown(member).map(|it| it.service);
    let states: Vec<_> = plan.members().map(state_of).enumerate().collect();
    let (bids, cluster) = (
        clients.done.take().expect("it was waited for"),
        &nodes.cluster,
    );
    let mut broken = verify(&bids, &clients.workload, &states).differences;
    broken.extend(plan.members().filter_map(|member| {
        let problem = Problem::of(cluster.observer.counter(member, Area::History.type_id())?)?;
        (problem != Cause::ReplayUnchecked.into()).then(|| format!("member {member}: {problem}"))
    }));
    if cluster.observer.has_unwatched() {
        broken.push(format!(
            "a member has more than {WATCHED} counters, so some were not observed"
        ));
    }
    if !broken.is_empty() {
        return Err(SimError::Broken(broken));
    }
    for path in plan.members().flat_map(|it| files::paths(cluster, it)) {
        for (part, branch) in [
            ("/cut-", Branch::RecordingCut),
            (".kept-", Branch::FileSetAside),
        ] {
            if path.to_string_lossy().contains(part) {
                coverage.on_branch(branch);
            }
        }
    }
    if clients.held_up > 0 {
        coverage.on_branch(Branch::EgressBackPressured);
    }
    let state = states.into_iter().find_map(|(_, state)| state);
    Ok(Outcome {
        seed: plan.seed,
        hash: cluster.simulation.hash(),
        events: cluster.simulation.events(),
        took_ns: cluster.now_ns(),
        election_ns,
        failover_ns: clients.failover_ns.filter(|_| plan.shape.voters > 1),
        answered: bids.acknowledged(),
        repeats: bids.repeats(),
        held_up: clients.held_up,
        terms: cluster.observer.rules.leaders().len(),
        digest: state.map_or(0, |state| state.digest),
        position: state.map_or(0, |state| state.position),
    })
}
