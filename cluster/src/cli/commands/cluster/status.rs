//! The `taranis cluster status` command, which shows all members from any machine.

use std::{
    io::{self, IsTerminal as _},
    process::ExitCode,
    time::Duration,
};

use clap::Args;
use termion::{clear, cursor};

use super::remote::RemoteFlags;
use crate::{
    admin::{
        local::OperatorError,
        output::{Cell, deliver},
    },
    cli::{
        commands::{CLI, json},
        remote::{ClusterStatus, Remote},
    },
    node::NodeError,
    program::number,
};

const WATCH_INTERVAL: Duration = Duration::from_secs(1);

/// The flags of `taranis cluster status`.
#[derive(Debug, Args)]
#[command(after_help = "Example: taranis cluster status --endpoints 10.0.0.1:9002 --watch")]
pub(super) struct Status {
    #[command(flatten)]
    remote: RemoteFlags,
    /// The cluster id, if several clusters share the endpoints.
    #[arg(long, value_name = "ID")]
    cluster_id: Option<i32>,
    /// How long to wait for the first answer, or with --wait for all members.
    #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = number::<u32>(1..=1_000_000))]
    timeout: u32,
    /// Print the output as JSON. With --watch, each update is one line.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    mode: Mode,
}

#[derive(Debug, Args)]
#[group(multiple = false)]
struct Mode {
    /// Update the status every second, until Ctrl-C.
    #[arg(long)]
    watch: bool,
    /// Wait until all voters, present and future, are healthy. Exit with status 1 if they are not
    /// by the timeout.
    #[arg(long)]
    wait: bool,
}

impl Status {
    pub(super) fn run(self) -> Result<ExitCode, NodeError> {
        let mut remote = self.remote.connect(self.cluster_id)?;
        let timeout = Duration::from_secs(self.timeout.into());
        if self.mode.watch {
            return match self.watch(&mut remote, timeout) {
                Ok(()) | Err(NodeError::Operator(OperatorError::Interrupted { .. })) => {
                    Ok(ExitCode::SUCCESS)
                }
                Err(error) => Err(error),
            };
        }
        let status = if self.mode.wait {
            remote.await_health(timeout)?
        } else {
            remote.status(timeout)?
        };
        let status = status.with_own_revocations(self.remote.revocations()?);
        CLI.print(&if self.json {
            json::table(&status.to_table())
        } else {
            status.to_text_within(output_width())
        })?;
        if self.mode.wait && !status.is_healthy() {
            let seconds = self.timeout;
            CLI.note(&format!(
                "not all voters are healthy after {seconds} s; --timeout sets a longer wait"
            ));
            return Ok(ExitCode::FAILURE);
        }
        Ok(ExitCode::SUCCESS)
    }

    /// Prints updates until a signal arrives or the reader of the output has gone.
    fn watch(&self, remote: &mut Remote, timeout: Duration) -> Result<(), NodeError> {
        let (mut status, mut output) = (remote.status(timeout)?, io::stdout());
        let mut lines_shown = 0;
        loop {
            let shown = status.with_own_revocations(self.remote.revocations()?);
            let update = self.update(&shown, output.is_terminal(), &mut lines_shown);
            if !deliver(&mut output, update.as_bytes())? {
                return Ok(());
            }
            status = remote.status_after(WATCH_INTERVAL)?;
        }
    }

    /// Formats one update. On a terminal, a table replaces the one before it.
    fn update(&self, status: &ClusterStatus, is_terminal: bool, lines_shown: &mut u16) -> String {
        if self.json {
            return json::line(&Cell::Rows(status.to_table()));
        }
        let width = output_width();
        let table = status.to_text_within(width);
        if !is_terminal {
            return table + "\n";
        }
        let back = match *lines_shown {
            0 => String::new(),
            lines => cursor::Up(lines).to_string(),
        };
        let lines = table
            .lines()
            .map(|line| line.chars().count().div_ceil(width));
        *lines_shown = u16::try_from(lines.sum::<usize>()).unwrap_or(u16::MAX);
        format!("{back}\r{}{table}", clear::AfterCursor)
    }
}

/// Returns the width of the terminal on standard output, or `usize::MAX` if there is none.
fn output_width() -> usize {
    // A terminal that does not know its width reports 0.
    match termion::terminal_size() {
        Ok((width @ 1.., _)) if io::stdout().is_terminal() => width.into(),
        _ => usize::MAX,
    }
}
