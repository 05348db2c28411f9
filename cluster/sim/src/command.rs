//! The `taranis-sim` command, which runs the deterministic cluster simulation.

use std::{
    collections::BTreeMap,
    io::{self, BufWriter, Write},
    ops::RangeInclusive,
    path::PathBuf,
    process::ExitCode,
    sync::mpsc::{RecvTimeoutError, channel},
    thread,
    time::Duration,
};

use clap::Parser;
use taranis_runtime::io::whole_file::read_text;
use taranis_runtime::{
    clock::Now,
    config::{ConfigError, Nanos},
    cycle::Rng,
    mem::Word64,
    sim::Sink,
};

use crate::{
    Bug, Outcome, SimError,
    coverage::Coverage,
    plan::{Constraints, Plan, shrink_plan},
    scenario::run_plan,
};
use taranis_cluster::program::log::begin_logging;
use taranis_cluster::{
    admin::output::Progress,
    demo::auction::Auction,
    node::NodeError,
    program::{CliOutput, number},
};
use tracing_subscriber::filter::LevelFilter;

const CLI: CliOutput = CliOutput("taranis-sim");

type Run = (Result<Outcome, SimError>, Coverage);

/// A run fails if its virtual time has not changed in this many checks. They are counted instead of timed,
/// so that the process may be suspended.
const STILL_CHECKS: u32 = 60;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Takes the place of a run's virtual time while it prints, because the reader may keep it waiting.
const PRINTING: i64 = -1;

/// Simulate a cluster and its clients deterministically, in virtual time.
///
/// A seed draws a plan: the shape of a cluster, its features, and faults that overlap. A run injects
/// the faults under load, heals them, restarts all members, and verifies the result. A single run
/// prints one line per event (virtual time in ns, process, thread/agent, event, detail), then a
/// summary, and finally a hash over every delivered byte and completion. The same plan gives the same
/// hash.
///
/// A failure is one of safety, of liveness or of delay. It is reported on standard error, with the
/// command that reproduces it, and the remaining seeds still run.
/// The exit status is 0 if all runs pass, 1 if any fails, and 2 for
/// invalid flags.
#[derive(Debug, Parser)]
#[command(
    name = "taranis-sim",
    version,
    verbatim_doc_comment,
    after_help = "Examples:\n  taranis-sim --seed 7 | grep node1\n  taranis-sim --seeds 1..20\n  \
                  taranis-sim --fresh 1000 --jobs 4 --time-limit 600s --report\n  \
                  taranis-sim --seed 7 --shrink > 7.plan\n  taranis-sim --plan 7.plan --quiet"
)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
struct Sim {
    /// The level of logging to standard error: error, warn, info, debug or trace. By default, a single
    /// run logs its warnings.
    #[arg(long, value_name = "LEVEL")]
    log_level: Option<LevelFilter>,
    /// The seed of a single run, which prints its event trace.
    #[arg(long, value_name = "N", default_value_t = 1, conflicts_with = "many")]
    seed: u64,
    /// Run an inclusive range of seeds, without event traces.
    #[arg(long, value_name = "A..B", value_parser = seeds, group = "many")]
    seeds: Option<(u64, u64)>,
    /// Run this many seeds, from a random one on.
    #[arg(long, value_name = "N", value_parser = number::<u64>(1..=1_000_000_000), group = "many")]
    fresh: Option<u64>,
    /// Run the plan in this file.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["seed", "many", "bids", "members", "flip", "plant"])]
    plan: Option<PathBuf>,
    /// Print the plan instead of running it.
    #[arg(long, conflicts_with_all = ["many", "shrink", "report"])]
    print_plan: bool,
    /// Reduce a failing plan to the faults and features that matter, and print it.
    #[arg(long, conflicts_with_all = ["many", "report"])]
    shrink: bool,
    /// The number of seeds that run at once.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = number::<usize>(1..=1_024))]
    jobs: usize,
    /// Begin no further seed after this time, such as 600s.
    #[arg(long, value_name = "TIME", value_parser = time_limit, requires = "many")]
    time_limit: Option<Nanos>,
    /// End with a report of the faults and the rare branches that the runs have reached, and of their failures.
    #[arg(long)]
    report: bool,
    /// Do not print the event trace.
    #[arg(long, short)]
    quiet: bool,
    /// The number of bids to send. By default, the seed draws it.
    #[arg(long, value_name = "N", value_parser = number::<usize>(10..=100_000))]
    bids: Option<usize>,
    /// The number of voters, from 1 to 5. By default, the seed draws it.
    #[arg(long, value_name = "N", value_parser = number::<usize>(1..=5))]
    members: Option<usize>,
    /// Flip one bit in the payload of the bid with this zero-based index.
    #[arg(long, value_name = "INDEX")]
    flip: Option<usize>,
    /// Inject a bug, such as lying-disks or leaky-cuts, to check that the simulation detects it. An
    /// unknown name lists all bugs.
    #[arg(long, value_name = "BUG")]
    plant: Option<Bug>,
}

impl Sim {
    /// Returns whether the command makes more than one run, so that their warnings would be mixed.
    const fn has_many_runs(&self) -> bool {
        self.seeds.is_some() || self.fresh.is_some() || self.shrink
    }

    fn run(self) -> Result<ExitCode, NodeError> {
        let bids = self.bids.unwrap_or(100_000);
        if let Some(index) = self.flip.filter(|index| *index >= bids) {
            return Err(NodeError::Settings(vec![ConfigError::BadValue {
                place: "--flip".to_owned(),
                value: format!("`{index}`"),
                allowed: format!("0 to {}, with --bids {bids}", bids - 1),
            }]));
        }
        if let Some(count) = self.fresh {
            let first = Rng::with_seed(Now::read().epoch_ns.cast_unsigned()).u64(1 << 20..1 << 40);
            CLI.print(&format!("seeds {first}..{}\n", first + count - 1))?;
            return self.run_many(first..=first + count - 1, |plan| run(plan, Trace::Off));
        }
        if let Some((first, last)) = self.seeds {
            return self.run_many(first..=last, |plan| run(plan, Trace::Off));
        }
        let plan = self
            .single_plan()
            .map_err(|it| NodeError::Settings(vec![it]))?;
        if self.print_plan {
            CLI.print(&plan.to_string())?;
            return Ok(ExitCode::SUCCESS);
        }
        if self.shrink {
            return shrink(plan);
        }
        let trace = if self.quiet { Trace::Off } else { Trace::On };
        let (outcome, coverage) = run(&plan, trace);
        let has_passed = self.print_outcome(self.seed, outcome)?;
        self.conclude(&coverage, has_passed)
    }

    fn single_plan(&self) -> Result<Plan, ConfigError> {
        let Some(path) = &self.plan else {
            return Ok(self.draw(self.seed));
        };
        let file = path.display().to_string();
        match read_text(path) {
            Ok(text) => Plan::parse(&file, &text),
            Err(error) => Err(ConfigError::Syntax {
                file,
                problem: format!("can't be read: {error}; expected a plan"),
            }),
        }
    }

    fn draw(&self, seed: u64) -> Plan {
        let constraints = Constraints {
            voters: self.members,
            bids: self.bids,
            flipped: self.flip,
            bug: self.plant,
        };
        Plan::draw(seed, &constraints)
    }

    /// Runs seeds on several threads, continuing after failures, and prints their results in order.
    fn run_many(
        &self,
        mut seeds: RangeInclusive<u64>,
        run: impl Fn(&Plan) -> Run + Sync,
    ) -> Result<ExitCode, NodeError> {
        let (first, last) = (*seeds.start(), *seeds.end());
        let limit_ns = self.time_limit.map_or(i64::MAX, |it| it.0);
        let (end_ns, mut progress) = (
            Now::read().mono_ns.saturating_add(limit_ns),
            Progress::start(),
        );
        let (mut waiting, mut coverage, mut bad) =
            (BTreeMap::new(), Coverage::default(), Vec::new());
        let ((results, finished), run, mut printed) = (channel(), &run, 0);
        thread::scope(|scope| {
            let mut begin = || {
                let is_first = *seeds.start() == first;
                let seed = seeds
                    .next()
                    .filter(|_| is_first || Now::read().mono_ns < end_ns)?;
                let results = results.clone();
                // The send fails only if the command is ending because its output has failed.
                Some(scope.spawn(move || drop(results.send((seed, run(&self.draw(seed)))))))
            };
            let mut running = (0..self.jobs).map_while(|_| begin()).count();
            while running > 0
                && let Ok((seed, (outcome, reached))) = finished.recv()
            {
                running -= usize::from(begin().is_none());
                coverage.add(reached);
                waiting.insert(seed - first, outcome);
                while let Some(outcome) = waiting.remove(&printed) {
                    if !self.print_outcome(first + printed, outcome)? {
                        bad.push(first + printed);
                    }
                    printed += 1;
                }
                progress
                    .update(|| format!("{printed} seeds of {first}..{last}, {} failed", bad.len()));
            }
            Ok::<_, NodeError>(())
        })?;
        drop(progress);
        if printed <= last - first {
            CLI.note(&format!(
                "the time limit ended the run after {printed} seeds"
            ));
        }
        if !bad.is_empty() && first < last {
            CLI.print_error(&format!("failed seeds: {bad:?}"));
        }
        self.conclude(&coverage, bad.is_empty())
    }

    /// Prints the result of a run, and returns whether it has passed.
    fn print_outcome(
        &self,
        seed: u64,
        outcome: Result<Outcome, SimError>,
    ) -> Result<bool, NodeError> {
        match (&outcome, &self.plan) {
            (Ok(outcome), _) => CLI.print(&text(outcome))?,
            (Err(error), Some(path)) => {
                CLI.print_error(&format!(
                    "{}: {}: {error}",
                    path.display(),
                    error.severity()
                ));
            }
            (Err(error), None) => {
                CLI.print_error(&format!(
                    "seed {seed}: {}: {error}\ntry: taranis-sim {}",
                    error.severity(),
                    self.again(seed)
                ));
            }
        }
        Ok(outcome.is_ok())
    }

    fn conclude(&self, coverage: &Coverage, has_passed: bool) -> Result<ExitCode, NodeError> {
        if self.report {
            CLI.print(&format!("\n{coverage}"))?;
        }
        Ok(if has_passed {
            ExitCode::SUCCESS
        } else {
            ExitCode::FAILURE
        })
    }

    /// Returns the arguments that rerun one seed with its event trace.
    fn again(&self, seed: u64) -> String {
        let flags = [
            self.bids.map(|bids| format!(" --bids {bids}")),
            self.members.map(|members| format!(" --members {members}")),
            self.flip.map(|index| format!(" --flip {index}")),
            self.plant.map(|bug| format!(" --plant {bug}")),
        ];
        format!(
            "--seed {seed}{}",
            flags.into_iter().flatten().collect::<String>()
        )
    }
}

/// Runs `taranis-sim` with the process's arguments, and returns its exit status.
pub fn run_command() -> ExitCode {
    let sim = match Sim::try_parse() {
        Ok(sim) => sim,
        Err(error) => return CLI.report_usage_error(&error),
    };
    // The notices about elections are meant for operators.
    let level = if sim.has_many_runs() {
        LevelFilter::OFF
    } else {
        LevelFilter::WARN
    };
    let log = begin_logging(sim.log_level.or(Some(level)));
    let done = sim.run();
    drop(log);
    CLI.report_result(done, NodeError::is_config_error)
}

/// Whether a run prints its events.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Trace {
    Off,
    On,
}

fn run(plan: &Plan, trace: Trace) -> Run {
    let plan = plan.clone();
    watched(CHECK_INTERVAL, move |virtual_ns| {
        let sink = sink(virtual_ns, trace);
        run_plan(&plan, || Box::new(Auction::new()), Some(sink))
    })
}

/// Calls `run` on a new thread, and fails if the virtual time that it publishes stands still. Such a
/// thread is left behind, because nothing can interrupt a duty cycle that does not return.
fn watched(interval: Duration, run: impl FnOnce(Word64) -> Run + Send + 'static) -> Run {
    let failed = |error| {
        let mut coverage = Coverage::of_one_run();
        coverage.on_failure(&error);
        (Err(error), coverage)
    };
    let (virtual_ns, (result, finished)) = (Word64::alone(0), channel());
    let published = virtual_ns.clone();
    let thread = thread::Builder::new().name("simulation".to_owned());
    // The send fails only if the run has been given up.
    if let Err(cause) = thread.spawn(move || drop(result.send(run(published)))) {
        let (process, what) = ("the simulation".to_owned(), "a new thread".to_owned());
        let cause = NodeError::System { what, cause };
        return failed(SimError::Start { process, cause });
    }
    let (mut seen_ns, mut checks) = (0, 0);
    while checks < STILL_CHECKS {
        match finished.recv_timeout(interval) {
            Ok(run) => return run,
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => {
                return failed(SimError::Panicked("outside the simulation".to_owned()));
            }
        }
        let now_ns = virtual_ns.load_relaxed();
        let is_still = now_ns == seen_ns && now_ns != PRINTING;
        (seen_ns, checks) = (now_ns, if is_still { checks + 1 } else { 0 });
    }
    failed(SimError::Stuck(format!(
        "the run makes no progress: it has had no event for {:?} of real time, since {seen_ns} ns of \
         virtual time",
        interval * STILL_CHECKS
    )))
}

/// Prints the smallest plan that fails as this one does, with the failure as a comment.
fn shrink(plan: Plan) -> Result<ExitCode, NodeError> {
    let Err(mut error) = run(&plan, Trace::Off).0 else {
        CLI.note("the plan passes, so there is nothing to shrink");
        return Ok(ExitCode::SUCCESS);
    };
    let (expected, mut progress, mut runs) = (gist(&error), Progress::start(), 0);
    let shrunk = shrink_plan(plan, |smaller| {
        runs += 1;
        progress.update(|| format!("{runs} runs"));
        let same = run(smaller, Trace::Off)
            .0
            .err()
            .filter(|it| gist(it) == expected);
        same.map(|same| error = same).is_some()
    });
    drop(progress);
    let error = error.to_string();
    let failure: String = error
        .chars()
        .take_while(|it| !";\n".contains(*it))
        .take(200)
        .collect();
    CLI.print(&format!("# {failure}\n{shrunk}"))?;
    Ok(ExitCode::FAILURE)
}

/// Returns the first words of a failure without their numbers, which tell it from other failures.
fn gist(error: &SimError) -> Vec<String> {
    let text = error.to_string();
    let words = text
        .split_whitespace()
        .filter(|it| !it.contains(|it: char| it.is_ascii_digit()));
    words.take(8).map(str::to_owned).collect()
}

/// Returns a sink that publishes the time of each event, and writes the trace to standard output. That is
/// flushed when the simulation ends.
fn sink(virtual_ns: Word64, trace: Trace) -> Sink {
    let mut output = BufWriter::new(io::stdout());
    Box::new(move |line| {
        if trace == Trace::On {
            virtual_ns.store_relaxed(PRINTING);
            // The simulation continues even if the output is closed.
            let _ = writeln!(output, "{line}");
        }
        virtual_ns.store_relaxed(line.at_ns.cast_signed());
    })
}

fn text(outcome: &Outcome) -> String {
    let ms = |ns: u64| ns / 1_000_000;
    let failover = outcome
        .failover_ns
        .map_or_else(String::new, |ns| format!(", fail-over {} ms", ms(ns)));
    format!(
        "seed {}: {} bids answered ({} sent again, {} answers held up), {} terms, election {} ms{failover}, digest {:016x} at {} on all, {} ms, {} events\nhash {:016x}\n",
        outcome.seed,
        outcome.answered,
        outcome.repeats,
        outcome.held_up,
        outcome.terms,
        ms(outcome.election_ns),
        outcome.digest,
        outcome.position,
        ms(outcome.took_ns),
        outcome.events,
        outcome.hash
    )
}

fn seeds(text: &str) -> Result<(u64, u64), String> {
    let allowed = || "expected an inclusive range A..B with A <= B".to_owned();
    let (first, last) = text.split_once("..").ok_or_else(allowed)?;
    let range = (
        first.parse().map_err(|_| allowed())?,
        last.parse().map_err(|_| allowed())?,
    );
    (range.0 <= range.1).then_some(range).ok_or_else(allowed)
}

fn time_limit(text: &str) -> Result<Nanos, String> {
    let limit = text
        .parse()
        .ok()
        .filter(|_| text.ends_with(char::is_alphabetic));
    limit.ok_or_else(|| "expected a time with its unit, such as 600s".to_owned())
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    fn sim(arguments: &str) -> Sim {
        Sim::parse_from(arguments.split(' '))
    }

    /// Returns the plans that the command runs for the seeds 3 to 9, if each fails.
    fn failing_plans(command: &Sim) -> Vec<Plan> {
        let (sender, ran) = channel();
        let run = |plan: &Plan| {
            sender.send(plan.clone()).unwrap();
            (
                Err(SimError::Panicked("planted".to_owned())),
                Coverage::default(),
            )
        };
        assert_eq!(command.run_many(3..=9, run).unwrap(), ExitCode::FAILURE);
        ran.try_iter().collect()
    }

    #[test]
    fn a_bad_seed_does_not_keep_the_others_from_running() {
        for command in [
            "taranis-sim --seeds 3..9",
            "taranis-sim --seeds 3..9 --jobs 3",
        ]
        .map(sim)
        {
            let plans = failing_plans(&command);
            assert_eq!(plans.len(), 7);
            assert!((3..=9).all(|seed| plans.contains(&command.draw(seed))));
        }
    }

    #[test]
    fn a_run_whose_virtual_time_stands_still_fails() {
        let (_release, released) = channel::<()>();
        let (outcome, _) = watched(Duration::from_millis(5), move |virtual_ns| {
            virtual_ns.store_relaxed(7);
            released.recv().unwrap_err();
            (Err(SimError::Broken(Vec::new())), Coverage::default())
        });
        let error = outcome.unwrap_err().to_string();
        assert!(error.starts_with("the run makes no progress"), "{error}");
    }

    #[test]
    fn no_seed_begins_after_the_time_limit() {
        let command = sim("taranis-sim --seeds 3..9 --jobs 2 --time-limit 0s");
        assert_eq!(failing_plans(&command), [command.draw(3)]);
    }

    #[test]
    fn the_command_to_repeat_a_seed_draws_the_same_plan() {
        let flags = " --bids 70 --members 1 --flip 5 --plant leaky-cuts";
        for many in [flags, ""].map(|flags| sim(&format!("taranis-sim --seeds 1..9{flags}"))) {
            let again = sim(&format!("taranis-sim {}", many.again(7)));
            assert!(!again.has_many_runs() && !again.quiet);
            assert_eq!(again.single_plan().unwrap(), many.draw(7));
        }
    }
}
