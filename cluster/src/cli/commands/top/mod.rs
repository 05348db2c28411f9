//! The `taranis top` command, an interactive terminal monitor for a driver or a whole node.
//!
//! ```text
//!   two samples ──► Picture ──────────► View ─────────────────────► frame ──► Terminal
//!                   (heading, panes)    (pane, sort order, filter, size)
//! ```

mod pane;
mod picture;
mod terminal;
mod view;

use std::{
    io::{self, IsTerminal as _},
    path::PathBuf,
    process::ExitCode,
    thread,
    time::Duration,
};

use clap::Args;
use taranis_runtime::{clock::Now, config::Nanos, signals::Signals};
use taranis_transport::tools::{
    sample::{Life, Sample},
    stat::Stat,
};

use crate::{
    cli::commands::{
        CLI,
        errors::{duration, of_marks},
        stat::{DriverDirFlag, confirmed_sample, driver_dir, other_drivers, status_of},
    },
    node::{NodeError, metrics::agents::AgentTable},
    timings::stages::StageTimes,
};
use picture::{Observation, Picture};
use terminal::Terminal;
use view::View;

/// The longest interval between checks for signals and for a change of the window size.
const POLL_INTERVAL_NS: i64 = 100_000_000;

/// Monitor a driver or a node: stream rates, slow consumers, recordings, agents and errors.
///
/// Keys: 1 to 7 or Tab select a pane, s sorts by the next column, r reverses the order, / filters,
/// the arrows scroll, and q quits. Without a terminal, the command prints a single report.
///
/// The pane `slow` has the slowest recent events, and `stages` shows where a commit's time goes on the leader.
#[derive(Debug, Args)]
#[command(after_help = "Example: taranis top --dir /dev/shm/aeron-0 --marks node-0/cluster")]
pub(crate) struct Top {
    #[command(flatten)]
    place: DriverDirFlag,
    /// Also show the errors in the mark files of this archive.dir or cluster.dir.
    #[arg(long, value_name = "DIR")]
    marks: Vec<PathBuf>,
    /// The refresh interval. Rates are measured over this interval.
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = duration)]
    interval: Nanos,
    /// Show only rows that contain this text, ignoring case.
    #[arg(long, value_name = "TEXT")]
    filter: Option<String>,
}

impl Top {
    pub(crate) fn run(self) -> Result<ExitCode, NodeError> {
        let stat = match self.place.open() {
            Err(error)
                if self.place.dir.is_none()
                    && !error.is_config_error()
                    && other_drivers(&error).is_empty() =>
            {
                CLI.print_error(&error.to_string());
                CLI.note("try: taranis top --aeron-dir DIR, with a directory that `node` or `dev` has printed");
                return Ok(ExitCode::FAILURE);
            }
            opened => opened?,
        };
        let first = self.observe(stat.sample(Now::read()))?;
        let view = View::new(self.filter.clone().unwrap_or_default());
        if io::stdout().is_terminal() && io::stdin().is_terminal() {
            let picture = self.picture(&stat, &first, &first)?;
            // Unmap the CnC file, or its memory would stay allocated after the driver exits.
            drop(stat);
            self.watch(view, picture, first)
                .map_err(|cause| NodeError::system("terminal", cause))?;
            return Ok(ExitCode::SUCCESS);
        }
        if first.sample.life == Life::Alive {
            thread::park_timeout(Duration::from_nanos(self.interval.0.unsigned_abs()));
        }
        let second = self.observe(confirmed_sample(&stat))?;
        CLI.print(&view.page(&self.picture(&stat, &first, &second)?))?;
        Ok(status_of(second.sample.life))
    }

    fn watch(&self, mut view: View, mut picture: Picture, mut last: Observation) -> io::Result<()> {
        let signals = Signals::take_over()?;
        let mut terminal = Terminal::enter()?;
        let (mut looked_ns, mut is_drawn) = (last.sample.at.mono_ns, false);
        while signals.raised().is_none() {
            let now_ns = Now::read().mono_ns;
            if now_ns - looked_ns >= self.interval.0 {
                match self.refresh(&mut last) {
                    Ok(next) => picture = next,
                    Err(error) => picture.mark_stale(&error),
                }
                (looked_ns, is_drawn) = (now_ns, false);
            }
            if terminal.follow_resize()? || !is_drawn {
                terminal.draw(|frame| view.render(&picture, frame))?;
                is_drawn = true;
            }
            let wait_ns = POLL_INTERVAL_NS.min(self.interval.0 - (now_ns - looked_ns));
            if let Some(key) = terminal.key(Duration::from_nanos(wait_ns.unsigned_abs())) {
                if view.press(key, &picture).is_break() {
                    break;
                }
                is_drawn = false;
            }
        }
        Ok(())
    }

    /// Takes a new sample. It reopens the CnC file, so that the display follows a restarted driver.
    fn refresh(&self, last: &mut Observation) -> Result<Picture, NodeError> {
        let stat = self.place.open()?;
        let before = std::mem::replace(last, self.observe(stat.sample(Now::read()))?);
        self.picture(&stat, &before, last)
    }

    fn observe(&self, sample: Sample) -> Result<Observation, NodeError> {
        let table = AgentTable::open(&driver_dir(self.place.dir.clone())?);
        let timings = table
            .as_ref()
            .map(|it| it.timings.clone())
            .unwrap_or_default();
        Ok(Observation {
            sample,
            agents: table.map(|it| it.read()).unwrap_or_default(),
            findings: timings.findings(),
            stages: timings
                .stages()
                .filter(|it| it.owner().is_some())
                .map(|it| StageTimes::of(it.buckets())),
        })
    }

    fn picture(
        &self,
        stat: &Stat,
        before: &Observation,
        now: &Observation,
    ) -> Result<Picture, NodeError> {
        let errors = [stat.errors(), of_marks(&self.marks)?].concat();
        Ok(Picture::new(before, now, errors))
    }
}
