//! The agent that writes a driver's event log to standard output or to files (spec 04 §4.6).

use std::{
    fs::{self, OpenOptions},
    io::{self, Write},
    path::{Path, PathBuf},
};

use taranis_runtime::{
    agent::{Agent, AgentProfile, Fault, WorkStatus},
    cycle::Cycle,
    io::follow_links,
};
use taranis_transport::driver::EventLogReader;

use super::{error::NodeError, settings::process::Process};

/// The writer's role name in thread layouts. The writer blocks on its output, so it has its own
/// thread in every layout.
pub(super) const ROLE: &str = "event-log";
const LINES_PER_CYCLE: usize = 256;

/// The agent that writes the driver's events.
pub(crate) struct EventWriter {
    events: EventLogReader,
    output: Box<dyn Write + Send>,
    /// The path of the file, and the length at which the file is rotated.
    limit: Option<(PathBuf, u64)>,
}

impl EventWriter {
    pub(super) fn open(events: EventLogReader, process: &Process) -> Result<Self, NodeError> {
        let output = match &process.event_log_filename {
            Some(path) => append_to(path).map_err(|cause| NodeError::System {
                what: format!("process.event_log_filename=`{}`", path.display()),
                cause,
            })?,
            None => Box::new(io::stdout()),
        };
        let max_length = process.event_log_file_max_length.map(|bytes| bytes.0);
        let path = process.event_log_filename.as_deref().map(follow_links);
        let limit = path.zip(max_length);
        Ok(Self {
            events,
            output,
            limit,
        })
    }

    fn write(&mut self, text: &str) -> io::Result<()> {
        self.output.write_all(text.as_bytes())?;
        let Some((path, max_length)) = &self.limit else {
            return Ok(());
        };
        if fs::metadata(path)?.len() >= *max_length {
            let mut names = (1..u32::MAX).map(|number| format!("{}.{number}", path.display()));
            let free = names.find(|name| !Path::new(name).exists());
            fs::rename(path, free.ok_or(io::ErrorKind::AlreadyExists)?)?;
            self.output = append_to(path)?;
        }
        Ok(())
    }
}

fn append_to(path: &Path) -> io::Result<Box<dyn Write + Send>> {
    let file =
        taranis_runtime::io::permissions::open_or_create(OpenOptions::new().append(true), path)?;
    Ok(Box::new(file))
}

impl Agent for EventWriter {
    fn name(&self) -> &str {
        ROLE
    }

    fn do_work(&mut self, _cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let lines = std::iter::from_fn(|| self.events.poll()).take(LINES_PER_CYCLE);
        let text: String = lines.map(|line| line + "\n").collect();
        if text.is_empty() {
            return Ok(WorkStatus::Worked(0));
        }
        self.write(&text).map_err(Fault::count)?;
        Ok(WorkStatus::Worked(1))
    }

    fn close_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let turn = self.do_work(cycle)?;
        Ok(if turn.work() == 0 {
            WorkStatus::Finished
        } else {
            turn
        })
    }

    /// The writer may be abandoned at shutdown, because a write to a pipe that is not being read
    /// must not keep the process from exiting.
    fn profile(&self) -> AgentProfile {
        AgentProfile::MAY_BE_LEFT
    }
}
