//! The `taranis cluster install` command, which runs a production directory under the package's unit.

mod directory;
mod file;
mod restart;
mod start;
#[cfg(test)]
mod tests;
mod unit;

use std::{path::PathBuf, process::ExitCode};

use clap::Args;
use taranis_runtime::{clock::Now, user::user_name};

use self::{
    directory::NodeDirectory,
    file::{Change, InstalledFile, Owner},
    restart::PendingRestart,
    start::StartWatch,
    unit::Unit,
};
use crate::{
    cli::{
        client::refused,
        commands::{CLI, installed::SETTINGS_DIR, member_files::quoted},
    },
    node::{NodeError, checks::own_node::OwnNode},
};

/// Install the directory of a member or a backup on this machine, and start its systemd unit.
///
/// The directory comes from `init-config --production` or from `add`. Its files are copied to
/// /etc/taranis, and the unit is enabled. The command needs root, and is safe to repeat.
#[derive(Debug, Args)]
#[command(after_help = "Example: sudo taranis cluster install node-0 --program kv")]
pub(super) struct Install {
    /// The directory, such as node-0 or backup.
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// Your service's program, which is copied to the path in the directory's service.env. A backup
    /// ignores it.
    #[arg(long, value_name = "FILE")]
    program: Option<PathBuf>,
    /// Replace installed files that differ, keep them as NAME.old, and restart the unit unless only
    /// keys or the other members have changed. The command succeeds once the member serves again. Do this on one member at a time.
    #[arg(long)]
    replace: bool,
    /// Only install the files, for example before a restore.
    #[arg(long)]
    no_start: bool,
}

impl Install {
    pub(super) fn run(&self) -> Result<ExitCode, NodeError> {
        let directory = NodeDirectory::read(&self.dir)?;
        let files = directory.files(SETTINGS_DIR.as_ref(), self.program.as_deref())?;
        if user_name().as_deref() != Some("root") {
            return Err(refused(format!(
                "only root may install into {SETTINGS_DIR}; run the command with sudo"
            )));
        }
        let (unit, node) = (Unit(directory.installed()), directory.describe());
        let is_running = unit.is_running()?;
        let process = match OwnNode::of(directory.installed().aeron_dir()) {
            // The unit may be between two starts, or its driver may not have started yet.
            OwnNode::Stopped if is_running => OwnNode::Unknown,
            OwnNode::Stopped => OwnNode::StoppedUnit,
            found => found,
        };
        for line in directory.check(process, !self.no_start)? {
            CLI.note(&line);
        }
        let pending = PendingRestart::of(unit, process);
        let is_outdated = is_running && pending.is_due();
        if is_outdated && !self.replace && !self.no_start {
            return Err(refused(format!(
                "the running node has not been restarted since its files were replaced. If {} is \
                 the right and current directory for this machine, add --replace, which restarts it",
                quoted(&self.dir)
            )));
        }
        let needs_restart = directory.needs_restart(&files)?;
        let note = || {
            if is_running && needs_restart {
                pending.note()
            } else {
                Ok(())
            }
        };
        let has_changed = self.copy(&files, unit::user()?, is_running, note)? || is_outdated;
        if is_running && has_changed && !needs_restart && !is_outdated {
            CLI.print(&format!(
                "The unit runs {node}, which needs no restart for these files.\n"
            ))?;
            return Ok(ExitCode::SUCCESS);
        }
        if self.no_start {
            let step = match is_running {
                true if !has_changed => "It runs, and nothing has changed".to_owned(),
                true => format!("Restart it with `sudo systemctl restart {unit}`"),
                false => "To start it, repeat the command without --no-start".to_owned(),
            };
            CLI.print(&format!("Installed {node} in {SETTINGS_DIR}. {step}.\n"))?;
            return Ok(ExitCode::SUCCESS);
        }
        unit.enable()?;
        let watch = StartWatch::new(self.replace, unit.look().as_ref());
        let start = Now::read();
        if has_changed || !is_running {
            unit.restart()?;
        }
        let outcome = match is_running {
            true if !has_changed => "Nothing has changed. The unit already runs",
            true => "The unit has restarted, and runs",
            false => "The unit has started, and runs",
        };
        pending.clear()?;
        let wait = match unit.await_start(watch, start)? {
            true => "",
            false => ", which waits for the other members",
        };
        CLI.print(&format!(
            "{outcome} {node}{wait}. `sudo journalctl -u {unit}` shows its log.\n"
        ))?;
        Ok(ExitCode::SUCCESS)
    }

    /// Installs the files, unless any would need `--replace`. Returns whether any content has changed.
    /// `before_change` is called before any does.
    fn copy(
        &self,
        files: &[InstalledFile],
        owner: Owner,
        is_running: bool,
        before_change: impl FnOnce() -> Result<(), NodeError>,
    ) -> Result<bool, NodeError> {
        files
            .iter()
            .try_for_each(InstalledFile::check_revocations)?;
        let changes = files.iter().map(|file| Ok((file, file.change()?)));
        let changes = changes.collect::<Result<Vec<_>, NodeError>>()?;
        let conflicts = changes.iter().filter(|(_, change)| match change {
            Change::None => false,
            Change::Add => is_running,
            Change::Replace => true,
        });
        let conflicts: Vec<_> = conflicts.map(|(file, _)| file.describe_change()).collect();
        if !conflicts.is_empty() && !self.replace {
            return Err(self.refusal(&conflicts, is_running));
        }
        // A full disk must not leave a mix of old and new files.
        let staged = changes
            .iter()
            .map(|(file, change)| file.stage(owner, *change));
        let staged = staged.collect::<Result<Vec<_>, _>>()?;
        let has_changed = changes.iter().any(|(_, change)| *change != Change::None);
        if has_changed {
            before_change()?;
        }
        for file in staged {
            file.commit()?;
        }
        for file in conflicts {
            CLI.note(&format!("Changed {file}."));
        }
        Ok(has_changed)
    }

    fn refusal(&self, conflicts: &[String], is_running: bool) -> NodeError {
        let restart = match is_running && !self.no_start {
            true => ", which also restarts the running node if it needs that",
            false => "",
        };
        refused(format!(
            "nothing was installed, because {} would change. If {} is the right and current \
             directory for this machine, add --replace{restart}",
            conflicts.join(", "),
            quoted(&self.dir)
        ))
    }
}
