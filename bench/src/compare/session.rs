//! Runs the scenarios of a comparison. A system that fails is stopped and left out of the rest of
//! that scenario, and all other measurements go on.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    time::Duration,
};

use taranis_runtime::{pin, signals::Signals};

use super::{
    Compare, TARGETS,
    contender::Contender,
    launch::Launch,
    memory,
    outcome::{Column, Outcome},
    production::{
        self,
        volumes::{Volumes, flushes},
    },
    profile::Profile,
    programs::Programs,
    rows::{self, Metric, Row, Setup, Stage},
    system::{Entrant, System},
    table,
};
use crate::{
    error::BenchError,
    part::guarantees::{
        Guarantees::{Level2, Synced, Unsynced},
        require_disk,
    },
    pauses::PauseWatch,
    rig,
};

/// The default durations of a measurement's warm-up and steady phase.
const DEFAULT_DURATIONS: &str = "warmup_ms=250 steady_ms=500";
const QUICK: &str = "warmup_ms=50 steady_ms=100";
/// The command that warms up a new cluster, so that JIT compilation and page faults are not
/// measured.
const WARM_UP: &str = "throughput size=32 warmup_ms=0 steady_ms=1000";
/// The time that a count of stalls gets in addition to the timeout.
const STALLS_TIME: Duration = Duration::from_secs(60);
/// The same for a scenario at production size.
const SCALE_TIME: Duration = Duration::from_secs(900);
const FIRST_STREAM: i32 = 1_001;
const STAGES: [Stage; 9] = [
    Stage::SpinningNode,
    Stage::Embedded,
    Stage::Drivers,
    Stage::Archives,
    Stage::Cluster(Unsynced),
    Stage::Roster,
    Stage::Cluster(Synced),
    Stage::Cluster(Level2),
    Stage::Scale,
];

/// The purpose of one run of a command. Counting and profiling slow the processes down, so each
/// has a run of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pass {
    Measure,
    CountSystemCalls,
    Profile,
}

pub(super) struct Session<'a> {
    programs: Programs,
    flags: &'a Compare,
    /// A signal stops the comparison, which then cleans up.
    signals: Signals,
    on_progress: &'a mut dyn FnMut(&str),
    /// The systems of the current stage that are running.
    running: BTreeMap<System, Contender>,
    /// The file systems of the current stage. They are declared after the systems, so that they outlive them.
    volumes: Option<Volumes>,
    /// The columns whose implementation is not installed.
    missing: BTreeSet<Column>,
    profiles: Vec<Profile>,
    /// The next unused stream id. Each measurement uses new streams, so that messages left over
    /// from the previous one cannot affect it.
    next_stream: i32,
}

impl<'a> Session<'a> {
    pub(super) fn new(
        flags: &'a Compare,
        signals: Signals,
        on_progress: &'a mut dyn FnMut(&str),
    ) -> Result<Self, BenchError> {
        Ok(Self {
            programs: Programs::new(flags)?,
            flags,
            signals,
            on_progress,
            running: BTreeMap::new(),
            volumes: None,
            missing: BTreeSet::new(),
            profiles: Vec::new(),
            next_stream: FIRST_STREAM,
        })
    }

    /// Runs all selected scenarios. It fails only if one that syncs has no disk, or if a signal
    /// interrupts it.
    pub(super) fn run(mut self) -> Result<(Vec<Outcome>, Vec<Profile>), BenchError> {
        if let Some(row) = rows::all().find(|row| row.syncs() && self.is_run(row)) {
            require_disk(&rig::disk_folder(), row.name)?;
        }
        let mut all = Vec::new();
        for stage in STAGES.into_iter().chain(production::rows::STAGES) {
            let rows = rows::all().filter(|row| row.stage == stage && self.is_run(row));
            let mut outcomes: Vec<_> = rows.map(Outcome::new).collect();
            match stage {
                Stage::Drivers | Stage::Archives => self.side_by_side(stage, &mut outcomes)?,
                Stage::Production(_) if outcomes.is_empty() => {}
                Stage::Production(deployment) => {
                    match Volumes::mount(deployment, self.flags.quick) {
                        Ok(volumes) => self.volumes = Some(volumes),
                        Err(error) => {
                            (self.on_progress)(&format!("skipping a production cluster: {error}"));
                            continue;
                        }
                    }
                    self.one_at_a_time(stage, &mut outcomes)?;
                    self.volumes = None;
                }
                _ => self.one_at_a_time(stage, &mut outcomes)?,
            }
            all.extend(outcomes);
        }
        Ok((all, self.profiles))
    }

    fn is_run(&self, row: &Row) -> bool {
        self.is_selected(row) || self.is_only_for_targets(row)
    }

    fn is_selected(&self, row: &Row) -> bool {
        let selected = &self.flags.rows;
        selected.is_empty() || selected.iter().any(|name| name == row.name)
    }

    /// Returns whether a scenario runs only because of its targets. What they do not need is then
    /// left out, to save time.
    fn is_only_for_targets(&self, row: &Row) -> bool {
        let wants_targets = self.flags.rows.iter().any(|name| name == TARGETS);
        wants_targets && !row.targets.is_empty() && !self.is_selected(row)
    }

    /// Keeps all systems running. Each sleeps while another is being measured.
    fn side_by_side(&mut self, stage: Stage, outcomes: &mut [Outcome]) -> Result<(), BenchError> {
        for outcome in outcomes {
            for round in 0..self.flags.rounds {
                for system in System::all(stage, round) {
                    self.take_turn(system, outcome, round)?;
                }
            }
        }
        self.stop_all();
        Ok(())
    }

    /// Restarts each system in each round, because they would compete for the cores.
    fn one_at_a_time(&mut self, stage: Stage, outcomes: &mut [Outcome]) -> Result<(), BenchError> {
        for round in 0..self.flags.rounds {
            if matches!(stage, Stage::Embedded | Stage::Scale) {
                for outcome in &mut *outcomes {
                    for system in System::all(stage, round) {
                        self.take_turn(system, outcome, round)?;
                    }
                }
                continue;
            }
            for system in System::all(stage, round) {
                for outcome in &mut *outcomes {
                    self.take_turn(system, outcome, round)?;
                }
                self.stop_all();
            }
        }
        Ok(())
    }

    fn stop_all(&mut self) {
        while let Some((_, contender)) = self.running.pop_first() {
            contender.stop();
        }
    }

    /// Takes all measurements of one system in one round of a scenario, and records its failures.
    fn take_turn(
        &mut self,
        system: System,
        outcome: &mut Outcome,
        round: usize,
    ) -> Result<(), BenchError> {
        let (row, column) = (outcome.row, system.column());
        let is_needed = |column| row.targets.iter().any(|target| target.needs(column));
        if column.is_peer() && self.is_only_for_targets(row) && !is_needed(column) {
            return Ok(());
        }
        let has_own_setup = row.setup != Setup::COMMON;
        for entrant in system.entrants(row) {
            for pass in self.passes(row, entrant, round) {
                if self.missing.contains(&column) || outcome.has_failed(entrant.label) {
                    break;
                }
                if has_own_setup {
                    self.stop_all();
                }
                let result = self.run_pass(system, entrant, pass, outcome);
                rig::check(&self.signals)?;
                if let Err(error) = result {
                    let error = match self.running.remove(&system) {
                        Some(mut contender) => contender.explain(error),
                        None => error,
                    };
                    (self.on_progress)(&format!("{}, {} failed: {error}", row.name, entrant.label));
                    outcome.fail(entrant, &error);
                }
                // A client's own nodes need new directories, and an outage leaves a node dead.
                if matches!(row.stage, Stage::Embedded | Stage::Scale)
                    || row.metric == Metric::Outage
                    || has_own_setup
                {
                    self.stop_all();
                }
            }
        }
        Ok(())
    }

    fn passes(&self, row: &Row, entrant: Entrant, round: usize) -> Vec<Pass> {
        // These take minutes, so only the first round has them.
        if matches!(row.metric, Metric::Stalls | Metric::Usage) && round > 0 {
            return Vec::new();
        }
        let mut passes = vec![Pass::Measure];
        if round + 1 < self.flags.rounds || row.metric == Metric::Outage {
            return passes;
        }
        if row.metric == Metric::Result && !self.is_only_for_targets(row) {
            passes.push(Pass::CountSystemCalls);
        }
        if self.flags.profile && entrant.label == System::Taranis.label(row.stage) {
            passes.push(Pass::Profile);
        }
        passes
    }

    fn run_pass(
        &mut self,
        system: System,
        entrant: Entrant,
        pass: Pass,
        outcome: &mut Outcome,
    ) -> Result<(), BenchError> {
        let (row, mut timeout) = (outcome.row, self.flags.timeout());
        if row.stage == Stage::Scale || row.metric == Metric::Growth {
            timeout = timeout.saturating_add(SCALE_TIME);
        }
        let (command, is_quick) = (self.command(entrant), self.flags.quick);
        let devices = self
            .volumes
            .as_ref()
            .map(Volumes::devices)
            .unwrap_or_default();
        let Some(contender) = self.contender(system, row, row.setup.of(entrant.column))? else {
            return Ok(());
        };
        if !is_quick {
            memory::touch(&rig::disk_folder(), row).map_err(BenchError::system("memory"))?;
        }
        match pass {
            Pass::Measure => {
                // The watching threads would show in latencies of microseconds.
                let (is_watched, mut watch) = (
                    matches!(
                        row.stage,
                        Stage::Cluster(_) | Stage::Scale | Stage::Production(_)
                    ),
                    None,
                );
                let mut flushes_before = Ok(0);
                let on_steady = &mut || {
                    flushes_before = flushes(&devices);
                    watch = is_watched.then(|| PauseWatch::start(0));
                };
                let (sample, mut cost) = match row.metric {
                    Metric::Outage if entrant.column != Column::Machine => {
                        contender.measure_outage(&command, timeout)?
                    }
                    Metric::Stalls => contender.measure(
                        &command,
                        timeout.saturating_add(STALLS_TIME),
                        on_steady,
                    )?,
                    _ => contender.measure(&command, timeout, on_steady)?,
                };
                // A pause of the machine can outlast a quick measurement.
                if sample.messages == 0 && !is_quick {
                    return Err(BenchError::Failed("no message was measured".to_owned()));
                }
                cost.pauses = watch.and_then(PauseWatch::finish);
                let (sample, cost) = match row.metric {
                    Metric::Cpu => sample.of_shares(cost),
                    Metric::Flushes => (
                        sample.of_flushes(flushes(&devices)? - flushes_before?),
                        cost,
                    ),
                    _ => (sample, cost),
                };
                let value = table::format_figures(sample.kind, sample.figures);
                (self.on_progress)(&format!("{}, {}: {value}", row.name, entrant.label));
                outcome.entry(entrant).samples.push((sample, cost));
            }
            Pass::CountSystemCalls => {
                outcome.entry(entrant).system_calls = contender.system_calls(&command, timeout)?;
            }
            Pass::Profile => {
                let profile = Profile::take(row.title, contender, &command, timeout)?;
                self.profiles.push(profile);
            }
        }
        Ok(())
    }

    /// Returns the running system, and starts it if necessary. Returns `None` if it is not
    /// installed.
    fn contender(
        &mut self,
        system: System,
        row: &Row,
        setup: Setup,
    ) -> Result<Option<&mut Contender>, BenchError> {
        let place = match self.running.entry(system) {
            Entry::Occupied(running) => return Ok(Some(running.into_mut())),
            Entry::Vacant(place) => place,
        };
        let (settings, timeout) = (&self.flags.set, self.flags.timeout());
        let launch = Launch::new(
            &self.programs,
            system,
            setup,
            settings,
            timeout.saturating_mul(2),
        )?;
        let Some(contender) = launch.start(row.stage, self.volumes.as_ref())? else {
            if system.column() == Column::C {
                (self.on_progress)(
                    "skipping Aeron's C driver: it is not in target/c-driver/bin, and neither --c nor TARANIS_C_DRIVER names its folder",
                );
            }
            self.missing.insert(system.column());
            return Ok(None);
        };
        let contender = place.insert(contender);
        let is_only_killed = row.metric == Metric::Outage && row.setup != Setup::COMMON;
        if matches!(row.stage, Stage::Cluster(_) | Stage::Production(_))
            && system != System::Machine
            && !is_only_killed
        {
            contender.measure(WARM_UP, timeout, &mut || {})?;
        }
        Ok(Some(contender))
    }

    /// Returns an entrant's command with its duration, cores and stream id.
    fn command(&mut self, Entrant { command, .. }: Entrant) -> String {
        let (program, rest) = command.split_once(' ').unwrap_or((command, ""));
        let cores = match pin::present_cores()[..] {
            [near, far, ..] => format!("cores={},{}", near.0, far.0),
            _ => String::new(),
        };
        let stream = self.next_stream;
        self.next_stream += 2;
        let quick = match program {
            _ if !self.flags.quick => "",
            "scale" | "names" => &format!("{QUICK} divisor=200"),
            _ => QUICK,
        };
        // The command may repeat a key. The last value wins, so a scenario overrides the default
        // durations, and `QUICK` overrides both.
        format!("{program} {DEFAULT_DURATIONS} {rest} {cores} {quick} stream={stream}")
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ")
    }
}
