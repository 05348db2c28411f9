//! The `taranis cluster` subcommands that give a node, or a gateway, another history.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::{ArgGroup, Args};
use tempfile::TempDir;

use super::{
    files::WithArchive,
    log::{Time, position, time},
    roster::Stopped,
};
use crate::{
    backup::former::FORMER_LOG,
    cli::{
        client::refused,
        commands::{CLI, json, member_files::system},
        restore::{self, RestorePoint, in_place::Target},
        set_aside::{StoppedData, describe, ignore_checksums},
    },
    client::id_record::resume_gateway,
    node::{NodeError, NodeSettings},
    replay::recorded::{RecordedLog, snapshot::time_unit_of},
    storage::{recording_log::layout::FILE_NAME, temporary::temporary_directory},
};

/// The flags of `taranis cluster restore`.
#[derive(Debug, Args)]
#[command(
    group(ArgGroup::new("end")),
    after_help = "Examples:\n  sudo taranis cluster restore --from backup-copy --accept-loss\n  \
        taranis cluster restore --config node-0.toml --before 4320 --into restored"
)]
pub(super) struct Restore {
    #[command(flatten)]
    node: WithArchive,
    /// The data to restore, such as a copy of a backup's, with the subdirectories `cluster` and `archive`. It is not
    /// changed. Default: the node's own.
    #[arg(long, value_name = "DIR")]
    from: Option<PathBuf>,
    /// Restore a copy that a backup gave up after a missed purge, which its file recording.log.former-N lists.
    #[arg(long, value_name = "N")]
    former: Option<u64>,
    /// Keep the log up to and including the event at this position. If later requests share its pack, that is dropped whole.
    #[arg(long, value_name = "POSITION", value_parser = position, group = "end")]
    to: Option<i64>,
    /// Keep the log before the event at this position.
    #[arg(long, value_name = "POSITION", value_parser = position, group = "end")]
    before: Option<i64>,
    /// Keep the log up to this time: `YYYY-MM-DD[ HH:MM:SS[.mmm]]` in UTC, an age such as `5min`, or a number in the cluster's
    /// time unit.
    #[arg(long, value_name = "TIME", value_parser = time, group = "end")]
    until: Option<Time>,
    /// Only write a new directory, with the subdirectories `cluster` and `archive`, and leave the node alone.
    #[arg(long, value_name = "DIR")]
    into: Option<PathBuf>,
    /// Write the directories. Without this flag, the command only prints what it would drop, and
    /// exits with status 1.
    #[arg(long)]
    accept_loss: bool,
}

impl Restore {
    pub(super) fn run(self) -> Result<ExitCode, NodeError> {
        let own = self.node.settings()?;
        if let Some(from) = self.from.as_ref().filter(|it| !it.join("cluster").is_dir()) {
            return Err(refused(format!(
                "--from {}: expected a directory with the subdirectories `cluster` and `archive`",
                from.display()
            )));
        }
        let source = self.from.iter().fold(own.clone(), |it, from| {
            it.with_cluster_dir(from.join("cluster"))
                .with_archive_dir(from.join("archive"))
        });
        let former = self
            .former
            .map(|it| former_view(&source.cluster.context.dir, it))
            .transpose()?;
        let source = former
            .iter()
            .map(TempDir::path)
            .fold(source, NodeSettings::with_cluster_dir);
        let target = self
            .into
            .is_none()
            .then(|| Target::hold(&own))
            .transpose()?;
        let restore = restore::Restore::plan(&source, self.point(&source)?)?;
        self.into
            .iter()
            .try_for_each(|it| restore.check_target(it))?;
        CLI.print(&match self.node.is_json() {
            true => json::table(&restore.to_table()),
            false => {
                restore.to_text()
                    + &target
                        .as_ref()
                        .map(|it| it.describe(&restore))
                        .unwrap_or_default()
            }
        })?;
        if !self.accept_loss {
            CLI.print_error("nothing was written. Add --accept-loss to drop all that");
            return Ok(ExitCode::FAILURE);
        }
        if let Some(into) = &self.into {
            CLI.note(&restore.write(into)?);
            CLI.note(
                "With a roster, name it as --from on one member. Static members each need a copy \
                 that keeps its holes and owners, as `cp -a` and `rsync -aS` do.",
            );
        } else if let Some(target) = target {
            CLI.note(&target.write(&restore)?);
        }
        CLI.note(
            "Leave no other member or backup on its former data: stop each, and run `taranis cluster \
             set-aside` there. Then start all.",
        );
        Ok(ExitCode::SUCCESS)
    }

    fn point(&self, source: &NodeSettings) -> Result<RestorePoint, NodeError> {
        if let Some(time) = self.until {
            let log = RecordedLog::open(&source.cluster.context.dir, &source.archive.storage.dir)?;
            return Ok(RestorePoint::Time(time.range(time_unit_of(&log)?).1));
        }
        let last = self.to.or_else(|| Some(self.before? - 1));
        Ok(last.map_or(RestorePoint::End, RestorePoint::Position))
    }
}

/// Returns a copy of a backup's cluster directory in which a former recording log is the present one.
fn former_view(dir: &Path, number: u64) -> Result<TempDir, NodeError> {
    let (former, view) = (
        dir.join(format!("{FORMER_LOG}{number}")),
        temporary_directory("taranis-restore-", &env::temp_dir()).map_err(system(dir))?,
    );
    fs::copy(&former, view.path().join(FILE_NAME)).map_err(system(&former))?;
    for entry in fs::read_dir(dir).map_err(system(dir))? {
        let (path, name) = entry
            .map(|it| (it.path(), it.file_name()))
            .map_err(system(dir))?;
        if path.is_file() && !name.to_string_lossy().starts_with(FILE_NAME) {
            fs::copy(&path, view.path().join(name)).map_err(system(&path))?;
        }
    }
    Ok(view)
}

/// The flags of `taranis cluster set-aside`.
#[derive(Debug, Args)]
pub(super) struct SetAside {
    /// Also make a member forget that it has had a cluster, so that the members can found a new, empty one.
    #[arg(long)]
    forget_cluster: bool,
    #[command(flatten)]
    node: Stopped,
}

impl SetAside {
    pub(super) fn run(&self) -> Result<ExitCode, NodeError> {
        let Some(settings) = self.node.settings().load_unchecked()? else {
            return Ok(ExitCode::SUCCESS);
        };
        let data = StoppedData::hold(&settings)?;
        let mut moved = data.set_aside()?;
        if self.forget_cluster {
            moved.extend(data.forget_cluster()?);
        }
        CLI.print(&match moved.is_empty() {
            true => format!("{} has no data\n", settings.cluster.context.dir.display()),
            false => describe(&moved),
        })?;
        Ok(ExitCode::SUCCESS)
    }
}

/// The flags of `taranis cluster accept-damage`.
#[derive(Debug, Args)]
pub(super) struct AcceptDamage {
    /// The segment file, which ends in .rec.
    segment: PathBuf,
}

impl AcceptDamage {
    pub(super) fn run(&self) -> Result<ExitCode, NodeError> {
        CLI.print(&describe(&[ignore_checksums(&self.segment)?]))?;
        Ok(ExitCode::SUCCESS)
    }
}

/// The flags of `taranis cluster resume-gateway`.
#[derive(Debug, Args)]
#[command(after_help = "Example: taranis cluster resume-gateway gateway.id")]
pub(super) struct ResumeGateway {
    /// The gateway's id file.
    file: PathBuf,
    /// The number of the gateway's requests that were applied. It is needed if the cluster does not know the gateway.
    #[arg(long, value_name = "COUNT", value_parser = crate::program::number::<u64>(0..=u64::MAX / 2 - 1))]
    applied: Option<u64>,
}

impl ResumeGateway {
    pub(super) fn run(&self) -> Result<ExitCode, NodeError> {
        resume_gateway(&self.file, self.applied).map_err(|error| refused(error.to_string()))?;
        CLI.print(&match self.applied {
            Some(count) => format!("the gateway goes on after request {count}\n"),
            None => "the gateway goes on after the last request that the cluster has\n".to_owned(),
        })?;
        Ok(ExitCode::SUCCESS)
    }
}
