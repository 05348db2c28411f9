//! A node as a child process, for the demo, `taranis dev` and the tests.

use std::{
    fs, io,
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    thread,
    time::Duration,
};

use taranis_runtime::{
    clock::Now,
    config::system_variables,
    io::permissions::open_or_create,
    mem::{RegionMapper, counters::CountersReader},
    signals::{end_with_this_thread, terminate},
};

use crate::admin::local::driver_counters;

/// The interval at which a stopping process is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The successive processes of one node, and their log. A process is killed when this is dropped,
/// and when the thread that has started it ends.
///
/// # Errors
/// The methods fail if the log cannot be opened, or if a system call on the process fails.
#[derive(Debug)]
pub struct LocalNode {
    log: PathBuf,
    child: Option<Child>,
}

#[expect(clippy::missing_errors_doc, reason = "the type documents them")]
impl LocalNode {
    /// Creates a node that is not running, whose processes append to the file `log`.
    pub const fn new(log: PathBuf) -> Self {
        Self { log, child: None }
    }

    /// Starts `command` with its standard error in the log, and returns the process id.
    pub fn start(&mut self, command: &mut Command) -> io::Result<u32> {
        end_with_this_thread(command.stdin(Stdio::null()).stderr(self.open_log()?));
        Ok(self.child.insert(command.spawn()?).id())
    }

    /// Like `start`, with all output in the log. The node gets its own process group, so that a
    /// terminal's Ctrl-C does not reach it, and none of the variables that would override its settings.
    pub(crate) fn start_isolated(&mut self, command: &mut Command) -> io::Result<u32> {
        let output = self.open_log()?;
        for name in system_variables() {
            if ["AERON_", "TARANIS_"].iter().any(|it| name.starts_with(it)) {
                command.env_remove(name);
            }
        }
        self.start(command.process_group(0).stdout(output))
    }

    /// Returns the id of the process, until its exit has been reported.
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// Sends `SIGKILL`, and waits for the process to exit.
    pub fn kill(&mut self) -> io::Result<()> {
        let child = self.child.take();
        child.map_or(Ok(()), |mut it| {
            it.kill().and_then(|()| it.wait().map(drop))
        })
    }

    /// Sends `SIGTERM`.
    pub fn terminate(&mut self) -> io::Result<()> {
        self.child.as_mut().map_or(Ok(()), terminate)
    }

    /// Reports the exit of the process, once.
    pub fn try_exit(&mut self) -> io::Result<Option<ExitStatus>> {
        let status = self.child.as_mut().map_or(Ok(None), Child::try_wait)?;
        Ok(status.inspect(|_| self.child = None))
    }

    /// Like `try_exit`, but waits while the process runs and the monotonic clock is before
    /// `deadline_ns`.
    pub(crate) fn await_exit(&mut self, deadline_ns: i64) -> io::Result<Option<ExitStatus>> {
        loop {
            let status = self.try_exit()?;
            if self.child.is_none() || Now::read().mono_ns >= deadline_ns {
                return Ok(status);
            }
            thread::park_timeout(POLL_INTERVAL);
        }
    }

    /// Returns the counters of the driver in `aeron_dir`, unless an earlier process has left them.
    pub fn counters(&self, aeron_dir: &Path) -> Option<CountersReader> {
        counters_of(aeron_dir, self.pid()?)
    }

    /// Returns everything that the node has logged.
    pub fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// Returns the end of the log, with `show` applied to each line.
    pub(crate) fn last_lines(&self, count: usize, show: fn(&str) -> String) -> String {
        let log = self.log();
        let older = log.lines().count().saturating_sub(count);
        let lines: Vec<_> = log.lines().skip(older).map(show).collect();
        lines.join("\n")
    }

    fn open_log(&self) -> io::Result<Stdio> {
        open_or_create(fs::OpenOptions::new().append(true), &self.log).map(Stdio::from)
    }
}

impl Drop for LocalNode {
    fn drop(&mut self) {
        // The process may already have exited.
        let _ = self.kill();
    }
}

/// Returns the counters of the driver in `aeron_dir`, if the process `pid` runs it.
pub(crate) fn counters_of(aeron_dir: &Path, pid: u32) -> Option<CountersReader> {
    let (owner, counters) = driver_counters(&RegionMapper::of_files(), aeron_dir)?;
    (owner == i64::from(pid)).then_some(counters)
}
