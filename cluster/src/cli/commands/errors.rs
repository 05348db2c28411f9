//! The `taranis errors` command, which prints the error logs of a driver and of mark files.

use std::{
    fs, io,
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::Args;
use taranis_runtime::{
    clock::Now,
    config::{Nanos, Setting},
    mem::{
        RegionMapper,
        error_log::{ErrorLogReader, is_error},
        mark_file::{Kind, MarkFileReader},
    },
};
use taranis_transport::tools::errors::{DistinctError, text};

use crate::{
    admin::output::Table,
    cli::commands::{
        CLI, json,
        member_files::system,
        stat::{DriverDirFlag, has},
    },
    node::NodeError,
};

/// Show the distinct errors of a running or stopped driver, with their counts and times.
#[derive(Debug, Args)]
#[command(after_help = "Example: taranis errors --dir /dev/shm/aeron-mine")]
pub(crate) struct Errors {
    #[command(flatten)]
    place: DriverDirFlag,
    /// Show the errors in the mark files of this archive.dir or cluster.dir. The driver's errors
    /// are then included only with --dir.
    #[arg(long, value_name = "DIR")]
    marks: Vec<PathBuf>,
    /// Show only errors seen within this time, such as 30s or 10min.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    since: Option<Nanos>,
    /// Show only errors that contain this text, ignoring case.
    #[arg(long, value_name = "TEXT")]
    text: Option<String>,
    /// Print the output as JSON.
    #[arg(long)]
    json: bool,
    /// Exit with status 1 if there are errors other than warnings.
    #[arg(long)]
    check: bool,
}

impl Errors {
    pub(crate) fn run(self) -> Result<ExitCode, NodeError> {
        let mut errors = Vec::new();
        if self.marks.is_empty() || self.place.dir.is_some() {
            errors = self.place.open()?.errors();
        }
        errors.extend(of_marks(&self.marks)?);
        let since_ms = self
            .since
            .map(|since| Now::read().epoch_ms() - since.0 / 1_000_000);
        errors.retain(|it| Some(it.last_ms) >= since_ms && has(&it.text, self.text.as_deref()));
        let status = u8::from(self.check && errors.iter().any(|it| is_error(&it.text)));
        let report = if self.json {
            json::table(&table(&errors))
        } else {
            text(&errors)
        };
        CLI.print(&report)?;
        Ok(ExitCode::from(status))
    }
}

fn table(errors: &[DistinctError]) -> Table {
    Table::of(errors)
        .column("count", |it| it.count)
        .column("first_ms", |it| it.first_ms)
        .column("last_ms", |it| it.last_ms)
        .column("text", |it| it.text.as_str())
        .build()
}

/// Parses a duration flag. The unit is required, because a bare number would mean nanoseconds.
pub(crate) fn duration(text: &str) -> Result<Nanos, &'static str> {
    let duration = <Nanos as Setting>::parse(text)
        .filter(|it| it.0 >= 1_000_000 && text.ends_with(char::is_alphabetic));
    duration.ok_or("expected a duration of at least 1ms with a unit, such as 500ms, 30s or 10min")
}

/// Returns the errors in the mark files of archives, consensus modules, services and backups. Each
/// is prefixed with the name of its file.
pub(crate) fn of_marks(dirs: &[PathBuf]) -> Result<Vec<DistinctError>, NodeError> {
    let mut errors = Vec::new();
    for dir in dirs {
        for name in marks_in(dir).map_err(system(dir))? {
            errors.extend(of_mark(dir, &name).map_err(system(&dir.join(&name)))?);
        }
    }
    Ok(errors)
}

fn marks_in(dir: &Path) -> io::Result<Vec<String>> {
    let names = fs::read_dir(dir)?.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    let is_mark = |name: &String| {
        name == "archive-mark.dat" || name.starts_with("cluster-mark") && name.ends_with(".dat")
    };
    let mut names: Vec<_> = names.filter(is_mark).collect();
    if names.is_empty() {
        return Err(io::Error::other(
            "no mark file found; expected a directory with archive-mark.dat or cluster-mark*.dat",
        ));
    }
    names.sort();
    Ok(names)
}

fn of_mark(dir: &Path, name: &str) -> io::Result<Vec<DistinctError>> {
    let kind = if name.starts_with("archive") {
        Kind::Archive
    } else {
        Kind::Cluster
    };
    let region = RegionMapper::of_files_to_read().open(&dir.join(name))?;
    let log = MarkFileReader::open(region, kind)
        .ok()
        .and_then(|mark| mark.error_log());
    let log =
        log.ok_or_else(|| io::Error::other("no error log found; expected a complete mark file"))?;
    let mut errors = DistinctError::all_of(&ErrorLogReader::new(log));
    for error in &mut errors {
        error.text = format!("{name}: {}", error.text);
    }
    Ok(errors)
}
