//! The subcommands that work on an archive's directory, such as `taranis archive list` and
//! `taranis archive verify`.

mod catalog;
mod dump;
mod progress;
mod report;

use std::{
    error::Error,
    io::{self, BufWriter, Write},
    num::NonZeroU64,
    path::PathBuf,
    process::ExitCode,
};

use crate::{
    cli::{
        client::refused,
        commands::{CLI, json},
    },
    node::{NodeError, NodeSettings},
};
use clap::{Args, Subcommand};
use taranis_archive::{
    checksum::Checksum,
    codecs::RecordingState,
    tool::{self, ArchiveTool, ToolError, Verification},
};
use taranis_runtime::{
    clock::Now,
    config::{Setting, system_environment},
    io::OsDisk,
    mem::{
        FileRegions,
        dir_lock::{DirectoryLock, Owner},
    },
};
use taranis_transport::tools::printable;

use self::{
    progress::{Reading, WatchedDisk},
    report::Report,
};

#[derive(Debug, Subcommand)]
pub(crate) enum Tool {
    /// List the recordings, one per line.
    List {
        #[command(flatten)]
        place: ArchiveDirFlags,
        /// Include invalid and deleted recordings.
        #[arg(long)]
        all: bool,
    },
    /// Show the archive's details, and the catalog entries of all recordings or of one.
    Describe(Recordings),
    /// Print the data frames and payloads of all valid recordings or of one.
    Dump {
        #[command(flatten)]
        of: Recordings,
        /// Show at most this many frames of each recording.
        #[arg(long)]
        limit: Option<NonZeroU64>,
    },
    /// Print the number of valid recordings.
    CountEntries(ArchiveDirFlags),
    /// Print the id of the process that uses the directory, or that used it last.
    Pid(ArchiveDirFlags),
    /// Show the archive's error log.
    Errors {
        #[command(flatten)]
        place: ArchiveDirFlags,
        /// Exit with status 1 if there are errors other than warnings.
        #[arg(long)]
        check: bool,
    },
    /// Check frames against the catalog, and mark recordings as valid or invalid. Exits with status
    /// 1 if a recording is damaged.
    ///
    /// Sector checksums are checked in all segments. Damage that they locate leaves the recording
    /// valid, so that it can be repaired.
    Verify {
        #[command(flatten)]
        of: Recordings,
        /// Read all segments, not only the last of each recording.
        #[arg(short, long)]
        all_segments: bool,
        /// The checksum that was used for recording: CRC-32 or CRC-32C.
        #[arg(long, value_parser = checksum)]
        checksum: Option<Checksum>,
        /// Truncate a last frame that may be only partly written.
        #[arg(long)]
        cut_torn_tail: bool,
        /// Change nothing. This is safe while the archive is running.
        #[arg(long)]
        dry_run: bool,
    },
    /// Write checksums into the catalog entries and all frames of recordings.
    Checksum {
        #[command(flatten)]
        of: Recordings,
        /// The checksum algorithm: CRC-32 or CRC-32C.
        #[arg(long, value_parser = checksum)]
        checksum: Checksum,
    },
    /// Mark an invalid recording as valid, so that the archive serves it again.
    MarkValid(Recording),
    /// Mark a recording as invalid, so that the archive ignores it. Its files are kept.
    MarkInvalid(Recording),
    /// Permanently remove invalid and deleted recordings, and their files.
    Compact {
        #[command(flatten)]
        place: ArchiveDirFlags,
        #[command(flatten)]
        consent: Consent,
    },
    /// Convert an archive directory from Aeron's format 2 to format 3.
    Migrate {
        #[command(flatten)]
        place: ArchiveDirFlags,
        #[command(flatten)]
        consent: Consent,
    },
    /// Delete segment files that lie before a recording's start position or after its stop
    /// position.
    DeleteOrphanedSegments {
        #[command(flatten)]
        of: Recordings,
        #[command(flatten)]
        consent: Consent,
    },
}

#[derive(Debug, Args)]
pub(crate) struct ArchiveDirFlags {
    /// The archive's directory. Leave it out with --config.
    #[arg(required_unless_present = "config")]
    archive_dir: Option<PathBuf>,
    /// The node's settings file, which names the directory. The variables override it as they do
    /// for the node. Run the command in the node's working directory.
    #[arg(long, value_name = "FILE")]
    config: Vec<PathBuf>,
    #[arg(skip)]
    dir: PathBuf,
    /// Print the output as JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Recordings {
    #[command(flatten)]
    place: ArchiveDirFlags,
    /// The id of a single recording to work on. Default: all recordings.
    id: Option<i64>,
}

#[derive(Debug, Args)]
pub(crate) struct Recording {
    #[command(flatten)]
    place: ArchiveDirFlags,
    /// The recording id.
    #[arg(required_unless_present = "config")]
    id: Option<i64>,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub(crate) struct Consent {
    /// Make the changes.
    #[arg(long)]
    yes: bool,
    /// Only show what would be done.
    #[arg(long)]
    dry_run: bool,
}

type CommandResult = Result<ExitCode, Box<dyn Error>>;

impl Tool {
    /// Finds the directory. With --config, the first argument is the recording id instead.
    pub(crate) fn locate(&mut self) -> Result<(), NodeError> {
        let (place, id) = match self {
            Self::List { place, .. }
            | Self::CountEntries(place)
            | Self::Pid(place)
            | Self::Errors { place, .. }
            | Self::Compact { place, .. }
            | Self::Migrate { place, .. } => (place, None),
            Self::Describe(of)
            | Self::Dump { of, .. }
            | Self::Verify { of, .. }
            | Self::Checksum { of, .. }
            | Self::DeleteOrphanedSegments { of, .. } => (&mut of.place, Some(&mut of.id)),
            Self::MarkValid(one) | Self::MarkInvalid(one) => (&mut one.place, Some(&mut one.id)),
        };
        let first = place.archive_dir.take();
        if place.config.is_empty() {
            place.dir = first.unwrap_or_default();
            return Ok(());
        }
        if let Some(first) = first {
            let number = first.to_str().and_then(|it| it.parse().ok());
            let Some((id, number)) = id.filter(|it| it.is_none()).zip(number) else {
                let first = first.display().to_string();
                return Err(refused(format!(
                    "`{}` and --config both name the archive's directory; expected one of them",
                    first.escape_debug()
                )));
            };
            *id = Some(number);
        }
        let settings = NodeSettings::load(&place.config, system_environment, &[])?;
        place.dir = settings.archive.storage.dir;
        Ok(())
    }

    pub(crate) fn run(self) -> CommandResult {
        let now_ms = Now::read().epoch_ms();
        match self {
            Self::List { place, all } => catalog::list(&place, all),
            Self::Describe(of) => catalog::describe(&of, now_ms),
            Self::Dump { of, limit } => dump::dump(&of, limit),
            Self::Migrate { place, consent } => place.migrate(&consent),
            Self::CountEntries(place) => {
                place.look(|tool| Ok(report::number(tool.catalog().len())))
            }
            Self::Pid(place) => place.look(|tool| Ok(report::number(tool.mark()?.pid))),
            Self::Errors { place, check } => {
                place.look(|tool| Ok(report::errors(&tool.mark()?.errors, check, now_ms)))
            }
            Self::Verify {
                of,
                all_segments,
                checksum,
                cut_torn_tail,
                dry_run,
            } => {
                let verification = Verification {
                    recording_id: of.id,
                    all_segments,
                    checksum,
                    cut_torn_tail,
                };
                of.place.read(!dry_run, |tool, reading| {
                    reading.begin("verifying", tool, of.id, all_segments)?;
                    let findings = tool.verify(verification, now_ms)?;
                    Ok(report::findings(&findings, tool))
                })
            }
            Self::Checksum { of, checksum } => of.place.read(true, |tool, reading| {
                reading.begin("checksumming", tool, of.id, true)?;
                Ok(report::checksummed(&tool.checksum(checksum, of.id)?))
            }),
            Self::MarkValid(one) => one.mark(RecordingState::Valid),
            Self::MarkInvalid(one) => one.mark(RecordingState::Invalid),
            Self::Compact { place, consent } => place.work(consent.yes, |tool| {
                Ok(report::tidied(&tool.compact()?, consent.dry_run))
            }),
            Self::DeleteOrphanedSegments { of, consent } => of.place.work(consent.yes, |tool| {
                Ok(report::tidied(
                    &tool.delete_orphaned_segments(of.id)?,
                    consent.dry_run,
                ))
            }),
        }
    }
}

impl Recording {
    fn mark(&self, state: RecordingState) -> CommandResult {
        let id = self.id.ok_or("the recording id is missing")?;
        self.place.work(true, |tool| {
            let has_changed = match state {
                RecordingState::Valid => tool.mark_valid(id),
                _ => tool.mark_invalid(id),
            };
            Ok(report::marked(id, state, has_changed?))
        })
    }
}

impl ArchiveDirFlags {
    fn look(
        &self,
        look: impl FnOnce(&ArchiveTool<'_>) -> Result<Report, ToolError>,
    ) -> CommandResult {
        self.work(false, |tool| look(tool))
    }

    fn work(
        &self,
        writes: bool,
        work: impl FnOnce(&mut ArchiveTool<'_>) -> Result<Report, ToolError>,
    ) -> CommandResult {
        self.read(writes, |tool, _| work(tool))
    }

    /// Like `work`, for a subcommand that shows its progress.
    fn read(
        &self,
        writes: bool,
        work: impl FnOnce(&mut ArchiveTool<'_>, &Reading) -> Result<Report, ToolError>,
    ) -> CommandResult {
        let reading = Reading::default();
        let mut disk = WatchedDisk(&reading);
        // Open the catalog before locking, so that no lock file is left in an unrelated directory.
        let mut tool = ArchiveTool::open(&mut disk, &FileRegions, &self.dir)?;
        let held = writes.then(|| self.lock()).transpose()?;
        if let Some((me, lock)) = &held {
            tool = tool.take_over(*me, lock.previous())?;
        }
        let report = work(&mut tool, &reading)?;
        reading.end();
        self.print_report(report)
    }

    fn migrate(&self, consent: &Consent) -> CommandResult {
        let migrate = |owners| tool::migrate(&mut OsDisk, &FileRegions, &self.dir, owners);
        let mut is_old = migrate(None)?;
        if is_old && consent.yes {
            let (me, lock) = self.lock()?;
            is_old = migrate(Some((me, lock.previous())))?;
        }
        self.print_report(report::migrated(is_old, consent.dry_run))
    }

    fn lock(&self) -> Result<(Owner, DirectoryLock), Box<dyn Error>> {
        let me = Owner {
            pid: std::process::id(),
            start_ms: Now::read().epoch_ms(),
        };
        Ok((me, DirectoryLock::acquire(&self.dir, me)?))
    }

    fn print_report(&self, report: Report) -> CommandResult {
        CLI.print(&if self.json {
            json::line(&report.json)
        } else {
            printable::lines(&report.text)
        })?;
        Ok(ExitCode::from(u8::from(report.is_bad)))
    }
}

/// Lets `write` stream a command's output. Its inner result is that of the writes.
fn stream(
    write: impl FnOnce(&mut dyn Write) -> Result<io::Result<()>, ToolError>,
) -> CommandResult {
    let mut out = BufWriter::new(io::stdout().lock());
    match write(&mut out)?.and_then(|()| out.flush()) {
        // A broken pipe is not an error: the reader wants no more output.
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(format!("standard output: {error}").into())
        }
        _ => Ok(ExitCode::SUCCESS),
    }
}

fn checksum(text: &str) -> Result<Checksum, &'static str> {
    Checksum::parse(text).ok_or("expected CRC-32 or CRC-32C")
}
