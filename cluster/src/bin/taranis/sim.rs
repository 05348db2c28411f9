//! The `taranis sim` command, which runs the deterministic cluster simulation.

use std::{
    io::{self, BufWriter, Write},
    process::ExitCode,
};

use clap::Args;
use taranis_cluster::{
    command_line::number,
    node::NodeError,
    sim::{self, Bug, Options, Outcome, SimError},
};
use taranis_runtime::{config::ConfigError, sim::Sink};

use crate::{CLI, application::auction, auction::Auction};

const BIDS: u32 = 2_000;

/// Simulate a three-node cluster and a client deterministically, in virtual time.
///
/// A run elects a leader, sends bids, kills and restarts a node, and verifies the result. It prints
/// one line per event (virtual time in ns, process, thread/agent, event, detail), then a summary,
/// and finally a hash over every delivered byte, completion and counter store. The same seed gives
/// the same hash.
///
/// A failure or panic is reported on standard error, with the command that reproduces it, and the
/// remaining seeds still run. The exit status is 0 if all runs pass, 1 if any fails, and 2 for
/// invalid flags.
#[derive(Debug, Args)]
#[command(
    verbatim_doc_comment,
    after_help = "Examples:\n  taranis sim --seed 7 | grep node1\n  taranis sim --seeds 1..20"
)]
pub(crate) struct Sim {
    /// The seed of a single run, which prints its event trace.
    #[arg(long, value_name = "N", default_value_t = 1, conflicts_with = "seeds")]
    seed: u64,
    /// Run an inclusive range of seeds, without event traces.
    #[arg(long, value_name = "A..B", value_parser = seeds)]
    seeds: Option<(u64, u64)>,
    /// Do not print the event trace.
    #[arg(long, short)]
    quiet: bool,
    /// The number of bids to send.
    #[arg(long, value_name = "N", default_value_t = BIDS, value_parser = number::<u32>(10..=100_000))]
    bids: u32,
    /// The number of members: 1 or 3.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = members)]
    members: usize,
    /// Flip one bit in the payload of the bid with this zero-based index.
    #[arg(long, value_name = "INDEX")]
    flip: Option<usize>,
    /// Inject a bug, such as lying-disks or leaky-cuts, to check that the simulation detects it. An
    /// unknown name lists all bugs.
    #[arg(long, value_name = "BUG")]
    plant: Option<Bug>,
}

impl Sim {
    pub(crate) fn run(self) -> Result<ExitCode, NodeError> {
        if let Some(index) = self.flip.filter(|index| *index >= self.bids as usize) {
            return Err(NodeError::Settings(vec![ConfigError::BadValue {
                place: "--flip".to_owned(),
                value: format!("`{index}`"),
                allowed: format!("0 to {}, with --bids {}", self.bids - 1, self.bids),
            }]));
        }
        self.run_all(|options, trace| sim::run_planted(options, self.plant, trace))
    }

    /// Runs all seeds, continuing after failures.
    fn run_all(
        &self,
        run: impl Fn(&Options, Option<Sink>) -> Result<Outcome, SimError>,
    ) -> Result<ExitCode, NodeError> {
        let (first, last) = self.seeds.unwrap_or((self.seed, self.seed));
        let is_traced = self.seeds.is_none() && !self.quiet;
        let mut bad = Vec::new();
        for seed in first..=last {
            match run(&self.options(seed), is_traced.then(sink)) {
                Ok(outcome) => CLI.print(&text(&outcome))?,
                Err(error) => {
                    let again = self.again(seed);
                    CLI.print_error(&format!("seed {seed}: {error}\ntry: taranis {again}"));
                    bad.push(seed);
                }
            }
        }
        if bad.is_empty() {
            return Ok(ExitCode::SUCCESS);
        }
        if first < last {
            CLI.print_error(&format!("failed seeds: {bad:?}"));
        }
        Ok(ExitCode::FAILURE)
    }

    fn options(&self, seed: u64) -> Options {
        Options {
            seed,
            bids: self.bids as usize,
            members: self.members,
            flipped: self.flip,
            application: auction(),
            service: || Box::new(Auction::new()),
        }
    }

    /// Returns the arguments that rerun one seed with its event trace.
    fn again(&self, seed: u64) -> String {
        let (bids, members) = (self.bids, self.members);
        let flip = self.flip.map(|index| format!(" --flip {index}"));
        let flip = flip.unwrap_or_default();
        let plant = self.plant.map(|bug| format!(" --plant {bug}"));
        let plant = plant.unwrap_or_default();
        format!("sim --seed {seed} --bids {bids} --members {members}{flip}{plant}")
    }
}

/// Returns a trace sink that writes to standard output. It is flushed when the simulation ends.
fn sink() -> Sink {
    let mut output = BufWriter::new(io::stdout());
    Box::new(move |line| {
        // The simulation continues even if the output is closed.
        let _ = writeln!(output, "{line}");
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

fn members(text: &str) -> Result<usize, String> {
    match text {
        "1" => Ok(1),
        "3" => Ok(3),
        _ => Err("expected 1 or 3".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        sim: Sim,
    }

    fn sim(arguments: &str) -> Sim {
        Command::parse_from(arguments.split(' ')).sim
    }

    #[test]
    fn a_bad_seed_does_not_keep_the_others_from_running() {
        let ran = RefCell::new(Vec::new());
        let run = |options: &Options, _: Option<Sink>| {
            ran.borrow_mut().push(options.seed);
            Err(SimError::Panicked("planted".to_owned()))
        };
        let status = sim("sim --seeds 3..5").run_all(run).unwrap();
        assert_eq!(status, ExitCode::FAILURE);
        assert_eq!(*ran.borrow(), [3, 4, 5]);
    }

    #[test]
    fn the_command_to_repeat_a_seed_has_the_same_options() {
        let many = sim("sim --seeds 1..9 --bids 70 --members 1 --flip 5 --plant leaky-cuts");
        let again = sim(&many.again(7));
        assert!(again.seeds.is_none() && !again.quiet);
        assert_eq!(again.plant, Some(Bug::LeakyCuts));
        let (one, other) = (many.options(7), again.options(again.seed));
        assert_eq!(
            (one.seed, one.bids, one.members, one.flipped),
            (other.seed, other.bids, other.members, other.flipped)
        );
    }
}
