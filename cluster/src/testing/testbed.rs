//! The simulated machines of one test run. The testbed advances virtual time, and checks after each
//! step what the services and the clients have reported.

use std::{
    rc::Rc,
    sync::mpsc::{Receiver, Sender, channel},
};

use taranis_runtime::sim::{Act, SimAction};

use super::{
    client_host::ClientHost,
    clients::Clients,
    comparison::{Comparison, Instance},
    failure::{Failure, FailureKind},
    members::{MemberState, Members},
    queries::{Question, Questions},
    recorder::{Links, MakeService, Note},
    rejections::Rejections,
    seed::Seed,
    settings::{self, MEMBERS},
};
use crate::{
    admin::local::{Member, OperatorError, PendingActivation},
    client::ClusterContext,
    node::{
        NodeSettings, ProcessRole,
        simulated::{Machine, configs::CLIENT},
    },
};

/// The virtual time between two checks.
pub(super) const STEP_NS: u64 = 1_000_000;
/// The virtual time after which a wait fails.
const TIMEOUT_NS: u64 = 30_000_000_000;
/// The number of most recent errors of the members that a report shows.
const FAULTS_SHOWN: usize = 5;

/// What all runs of a test share.
#[derive(Clone)]
pub(super) struct Setup {
    pub(super) members: Vec<NodeSettings>,
    pub(super) compares_pieces: bool,
    pub(super) checks_rejections: bool,
    /// The queries to ask after each event, or `None` if no answers are compared.
    pub(super) queries: Option<Vec<Vec<u8>>>,
    pub(super) seed: Option<Rc<Seed>>,
}

pub(super) struct Testbed {
    setup: Setup,
    seed: u64,
    /// The builds of the service, of which the first is the one that the test begins with.
    builds: Vec<MakeService>,
    /// The queries that clients have sent.
    questions: Vec<Question>,
    cluster: Members,
    members: [SimulatedMember; MEMBERS],
    client_machine: Machine,
    pub(super) clients: Clients,
    pub(super) client_context: ClusterContext,
    notes: (Sender<Note>, Receiver<Note>),
    comparison: Comparison,
    rejections: Option<Rejections>,
    /// Whether a long state has not been compared after some event.
    pub(super) has_skipped_digest: bool,
    /// Whether the service has declined a snapshot, because it does not support them.
    pub(super) lacks_snapshots: bool,
    steps: Vec<String>,
    /// A failure that ends the run, even if the script ignores it.
    fatal: Option<Failure>,
}

#[derive(Default)]
struct SimulatedMember {
    is_isolated: bool,
    build: usize,
    /// The way by which its service learns of new queries.
    questions: Option<Sender<Question>>,
    /// The log position of the last event that its service has reported.
    applied: i64,
}

impl Testbed {
    /// Creates the machines, and starts the clients' process.
    pub(super) fn new(setup: Setup, build: MakeService, seed: u64) -> Result<Self, Failure> {
        let usage = |what| Failure::new(FailureKind::Usage, what, seed, &[]);
        for member in &setup.members {
            let checked = member.check(ProcessRole::Node);
            checked.map_err(|error| usage(error.to_string()))?;
        }
        let mut world = settings::world(seed);
        world.epoch_ns = setup
            .seed
            .as_ref()
            .map_or(world.epoch_ns, |it| it.epoch_ns());
        let mut cluster = Members::new(world);
        SimAction::Audit(false).apply(&mut cluster.simulation);
        for (machine, member) in cluster.machines.iter().zip(&setup.members) {
            let write = |seed: &Rc<Seed>| seed.write(&mut cluster.simulation, machine.host, member);
            let written = setup.seed.as_ref().map_or(Ok(()), write);
            written.map_err(|error| usage(format!("the snapshot cannot be used: {error}")))?;
        }
        let simulation = &mut cluster.simulation;
        let mut client_machine = Machine::new(simulation, "clients", CLIENT);
        let (driver, client_context) = settings::clients(&setup.members[0]);
        let (clients, (commands, news)) = Clients::new();
        let host = |aeron| ClientHost::new(aeron, commands, news);
        let started = client_machine.start_client(simulation, &driver, "clients", host);
        started.map_err(|error| usage(error.to_string()))?;
        Ok(Self {
            comparison: Comparison::new(setup.compares_pieces),
            rejections: setup.checks_rejections.then(Rejections::default),
            has_skipped_digest: false,
            builds: vec![build],
            questions: Vec::new(),
            setup,
            seed,
            cluster,
            members: Default::default(),
            client_machine,
            clients,
            client_context,
            notes: channel(),
            lacks_snapshots: false,
            steps: Vec::new(),
            fatal: None,
        })
    }

    /// Records a step of the script, for the report of a failure.
    pub(super) fn log(&mut self, step: &str) {
        let ms = self.now_ns() / 1_000_000;
        self.steps.push(format!("{ms:>6} ms  {step}"));
    }

    pub(super) fn failure(&self, kind: FailureKind, what: String) -> Failure {
        Failure::new(kind, what, self.seed, &self.steps)
    }

    pub(super) fn now_ns(&self) -> u64 {
        self.cluster.simulation.now_ns()
    }

    pub(super) fn is_stopping(&self, member: usize) -> bool {
        self.cluster.machines[member].is_stopping()
    }

    pub(super) fn start(&mut self, member: usize) -> Result<(), Failure> {
        let (build, (sender, new)) = (self.members[member].build, channel());
        // Sending cannot fail, because the receiver is here.
        self.questions
            .iter()
            .for_each(|it| drop(sender.send(it.clone())));
        self.members[member].questions = Some(sender);
        let service = self.builds[build](Links {
            instance: Instance {
                member,
                build,
                restored_at: None,
            },
            notes: self.notes.0.clone(),
            rejections: self.rejections.clone(),
            questions: Questions::new(self.setup.queries.as_deref().unwrap_or_default(), new),
        });
        self.members[member].applied = 0;
        let settings = &self.setup.members[member];
        let started = self.cluster.start(member, settings, service);
        started.map_err(|error| self.failure(FailureKind::MemberStopped, error.to_string()))
    }

    /// Returns the number of a new build.
    pub(super) fn add_build(&mut self, build: MakeService) -> usize {
        self.builds.push(build);
        self.builds.len() - 1
    }

    /// Sets the build with which a member starts from now on.
    pub(super) fn set_build(&mut self, member: usize, build: usize) {
        self.log(&format!("member {member} gets new build {build}"));
        self.members[member].build = build;
    }

    /// Has the leader activate a version. The inner result is the leader's.
    pub(super) fn activate(
        &mut self,
        leader: usize,
        version: u16,
    ) -> Result<Result<String, OperatorError>, Failure> {
        let cluster_id = self.setup.members[leader].cluster.context.cluster_id;
        let find = |it: &mut Self| Member::among(it.cluster.counters(leader)?, cluster_id);
        let leader = self.wait("the leader's counters", find)?;
        match PendingActivation::begin(&leader, version) {
            Ok(pending) => self.wait("the activation", |_| pending.poll(&leader).transpose()),
            Err(refused) => Ok(Err(refused)),
        }
    }

    /// Returns whether clients have sent queries, whose answers are compared at the next event.
    pub(super) const fn has_questions(&self) -> bool {
        !self.questions.is_empty()
    }

    /// Kills a member's process after it has run `steps` more simulation steps.
    pub(super) fn kill(&mut self, member: usize, steps: u64) -> Result<(), Failure> {
        let machine = &mut self.cluster.machines[member];
        machine.kill_after(&mut self.cluster.simulation, steps);
        let process = machine.process.take();
        self.cluster.on_kill(member);
        self.wait("the kill", |testbed| {
            let is_alive = process.is_some_and(|it| testbed.cluster.simulation.is_alive(it));
            (!is_alive).then_some(())
        })
    }

    pub(super) fn wipe(&mut self, member: usize) {
        self.cluster.machines[member].wipe(&mut self.cluster.simulation);
    }

    /// Cuts a member off from all other machines, or reconnects it.
    pub(super) fn set_isolated(&mut self, member: usize, is_isolated: bool) {
        self.members[member].is_isolated = is_isolated;
        let host = self.cluster.host(member);
        let others = self.cluster.machines.iter().zip(&self.members);
        let others = others.map(|(machine, other)| (machine.host, other.is_isolated));
        for (other, is_other_isolated) in others.chain([(self.client_machine.host, false)]) {
            let is_cut = other != host && (is_isolated || is_other_isolated);
            let act = if is_cut { Act::Cut } else { Act::Heal };
            self.cluster.simulation.act(act(host, other));
            self.cluster.simulation.act(act(other, host));
        }
    }

    pub(super) fn is_running(&self, member: usize) -> bool {
        self.cluster.machines[member].process.is_some()
    }

    pub(super) fn is_isolated(&self, member: usize) -> bool {
        self.members[member].is_isolated
    }

    /// Returns the members that run and are not isolated.
    pub(super) fn reachable(&self) -> Vec<usize> {
        let is_reachable = |id: &usize| self.is_running(*id) && !self.is_isolated(*id);
        (0..MEMBERS).filter(is_reachable).collect()
    }

    pub(super) fn has_majority(&self) -> bool {
        self.reachable().len() > MEMBERS / 2
    }

    pub(super) fn state(&mut self, member: usize) -> Option<MemberState> {
        self.cluster.state(member)
    }

    pub(super) fn applied(&self, member: usize) -> i64 {
        self.members[member].applied
    }

    /// Returns the leader and its state, if all reachable members follow it.
    pub(super) fn leader(&mut self) -> Option<(usize, MemberState)> {
        let (reachable, leader) = (self.reachable(), self.cluster.leader()?);
        let state = self.state(leader)?;
        let follows = |it: MemberState| it.is_settled && it.term == state.term;
        let is_followed = reachable
            .iter()
            .all(|id| self.state(*id).is_some_and(follows));
        (is_followed && reachable.contains(&leader)).then_some((leader, state))
    }

    /// Asks the leader for a snapshot, and returns whether it has taken the request.
    pub(super) fn request_snapshot(&mut self) -> bool {
        self.cluster.request_snapshot().is_some()
    }

    /// Advances virtual time until `reached` returns a value.
    pub(super) fn wait<T>(
        &mut self,
        what: &str,
        mut reached: impl FnMut(&mut Self) -> Option<T>,
    ) -> Result<T, Failure> {
        let deadline_ns = self.now_ns() + TIMEOUT_NS;
        loop {
            if let Some(value) = reached(self) {
                return Ok(value);
            }
            if self.now_ns() > deadline_ns {
                let (seconds, faults) = (TIMEOUT_NS / 1_000_000_000, self.faults());
                let what = format!("waited {seconds} s of virtual time for {what}{faults}");
                return Err(self.failure(FailureKind::Timeout, what));
            }
            self.run_for(STEP_NS)?;
        }
    }

    /// Advances virtual time in short steps until the clients have offered their queued messages,
    /// so that these are still on their way afterwards. It gives up after 20 ms.
    pub(super) fn run_until_sent(&mut self) -> Result<(), Failure> {
        let until_ns = self.now_ns() + 20 * STEP_NS;
        while !self.clients.have_sent_all() && self.now_ns() < until_ns {
            self.run_for(STEP_NS / 20)?;
        }
        Ok(())
    }

    /// Advances virtual time, and checks what happens meanwhile.
    pub(super) fn run_for(&mut self, ns: u64) -> Result<(), Failure> {
        let until_ns = self.now_ns().saturating_add(ns);
        while self.fatal.is_none() && self.now_ns() < until_ns {
            let step_ns = (10 * STEP_NS).min(until_ns - self.now_ns());
            self.cluster.simulation.run_for(step_ns);
            self.fatal = self.check().err();
        }
        self.fatal.clone().map_or(Ok(()), Err)
    }

    fn check(&mut self) -> Result<(), Failure> {
        while let Ok(note) = self.notes.1.try_recv() {
            match note {
                Note::Record(record) => {
                    let applied = &mut self.members[record.instance.member].applied;
                    *applied = record.position.max(*applied);
                    let checked = self.comparison.check(*record);
                    checked.map_err(|(kind, what)| self.failure(kind, what))?;
                }
                Note::Query(question) => self.on_query(question),
                Note::SkippedDigest => self.has_skipped_digest = true,
                Note::ChangedBeforeRejection(what) => {
                    return Err(self.failure(FailureKind::Rejection, what));
                }
                Note::NoSnapshots => self.lacks_snapshots = true,
                Note::SnapshotError(error) => {
                    let what = format!("the service failed to save a snapshot: {error}");
                    return Err(self.failure(FailureKind::Snapshot, what));
                }
            }
        }
        for member in 0..MEMBERS {
            let machine = &self.cluster.machines[member];
            if machine.process.is_none() || machine.is_alive(&self.cluster.simulation) {
                continue;
            }
            if !machine.needs_restart() {
                let what = format!("member {member} has stopped{}", self.faults());
                return Err(self.failure(FailureKind::MemberStopped, what));
            }
            self.log(&format!("member {member} installs the leader's snapshot"));
            self.start(member)?;
        }
        let mut news = self.clients.read_news();
        if !self.client_machine.is_alive(&self.cluster.simulation) {
            news = Err(format!("its process has stopped{}", self.faults()));
        }
        news.map_err(|error| self.failure(FailureKind::Client, format!("a client failed: {error}")))
    }

    fn on_query(&mut self, question: Question) {
        if self.setup.queries.is_some() && !self.questions.contains(&question) {
            for sender in self.members.iter().filter_map(|it| it.questions.as_ref()) {
                // Sending fails if the member is down. It gets the query at its start.
                let _ = sender.send(question.clone());
            }
            self.questions.push(question);
        }
    }

    /// Returns the most recent errors that agents have reported, each on a line of its own.
    fn faults(&mut self) -> String {
        let faults = self.cluster.simulation.take_faults();
        let shown = faults
            .iter()
            .skip(faults.len().saturating_sub(FAULTS_SHOWN));
        let lines: Vec<_> = shown.map(|(_, text)| format!("\n  {text}")).collect();
        lines.concat()
    }
}
