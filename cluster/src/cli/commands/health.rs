//! The `taranis health` command, which checks that a driver is alive and that the components which
//! use it are working.

use std::process::ExitCode;

use clap::Args;
use taranis_transport::tools::sample::{Life, Sample};

use crate::{
    admin::{
        local::Condition,
        output::{Cell, Table},
    },
    cli::commands::{
        installed::{self, Installed},
        show,
        stat::{DriverDirFlag, confirmed_sample},
    },
    node::NodeError,
};

/// Check the health of a driver and the components that use it. Exits with status 0 if all are
/// healthy.
#[derive(Debug, Args)]
#[command(after_help = "Example: taranis health --dir /dev/shm/aeron-0 --expect member")]
pub(crate) struct Health {
    #[command(flatten)]
    place: DriverDirFlag,
    /// The components that must be present. Without this flag, a component that has not started or
    /// has stopped goes unnoticed.
    #[arg(long, value_name = "PART", value_delimiter = ',', value_parser = ["archive", "member", "leader", "backup"])]
    expect: Vec<String>,
    /// Print the output as JSON.
    #[arg(long)]
    json: bool,
}

impl Health {
    pub(crate) fn run(mut self) -> Result<ExitCode, NodeError> {
        // A machine may have both, and the one that runs must not stand in for the expected one.
        if self.place.dir.is_none() && !self.expect.is_empty() {
            let is_backup = self.expect.iter().any(|it| it == "backup");
            let nodes: &[_] = match &self.expect[..] {
                _ if is_backup => &[Installed::Backup],
                [only] if only == "archive" => &[Installed::Member, Installed::Backup],
                _ => &[Installed::Member],
            };
            self.place.dir = Some(installed::driver_dir(nodes)?);
        }
        let sample = confirmed_sample(&self.place.open()?);
        let (table, are_healthy) = report(&sample, &self.expect);
        show(&table, self.json)?;
        Ok(ExitCode::from(u8::from(!are_healthy)))
    }
}

/// Returns a row for the driver and for each component, and whether all of them are healthy.
pub(crate) fn report(sample: &Sample, expect: &[String]) -> (Table, bool) {
    let lives = sample.life == Life::Alive;
    let parts = Condition::all_of(sample);
    let mut table = Table::new(&["part", "healthy", "state"]);
    let mut are_healthy = true;
    let mut add = |part: &str, is_healthy: bool, state: &str| {
        are_healthy &= is_healthy;
        table.add(vec![
            Cell::Text(part.to_owned()),
            Cell::Is(is_healthy),
            Cell::Text(state.to_owned()),
        ]);
    };
    add(
        "driver",
        lives,
        &format!("{}, pid {}", sample.life, sample.pid),
    );
    for it in &parts {
        add(it.part, lives && it.is_healthy, &it.state);
    }
    for expected in expect {
        let is_it = |it: &Condition| it.part == expected || it.leads && expected == "leader";
        if !parts.iter().any(is_it) {
            add(expected, false, "there is none on this driver");
        }
    }
    (table, are_healthy)
}
