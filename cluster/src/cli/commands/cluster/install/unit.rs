//! Controls the package's systemd units.

use std::{fmt, io, process::Command, thread, time::Duration};

use taranis_runtime::clock::Now;
use taranis_transport::tools::sample::Life;

use super::{
    file::Owner,
    start::{Outcome, Sighting, StartWatch},
};
use crate::{
    admin::{local::Condition, output::Progress},
    cli::{
        client::refused,
        commands::{
            CLI,
            installed::Installed,
            stat::{DriverDirFlag, confirmed_sample},
        },
    },
    module::monitoring::statistics::IMPAIRED,
    node::NodeError,
};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// One of the package's units.
#[derive(Clone, Copy)]
pub(super) struct Unit(pub(super) Installed);

impl Unit {
    const fn name(self) -> &'static str {
        match self.0 {
            Installed::Member => "taranis",
            Installed::Backup => "taranis-backup",
        }
    }

    pub(super) fn is_running(self) -> Result<bool, NodeError> {
        let state = run(
            "systemctl",
            &["show", "--property=LoadState,ActiveState", self.name()],
        );
        let state = state.map_err(|error| {
            refused(format!(
                "{error}\nthis command needs systemd; without it, start the node with --config DIR"
            ))
        })?;
        if state.contains("LoadState=not-found") {
            return Err(refused(format!(
                "systemd has no unit {self}; install the Taranis package first"
            )));
        }
        Ok(state.lines().any(|line| line == "ActiveState=active"))
    }

    pub(super) fn enable(self) -> Result<(), NodeError> {
        run("systemctl", &["enable", self.name()]).map(drop)
    }

    /// Stops the unit if it runs, and starts it.
    pub(super) fn restart(self) -> Result<(), NodeError> {
        run("systemctl", &["stop", self.name()])?;
        // systemd would refuse a start after several quick failures. This fails for a unit that has never run.
        let _ = run("systemctl", &["reset-failed", self.name()]);
        run("systemctl", &["start", self.name()]).map(drop)
    }

    /// Waits until the node serves, or can go no further without the others. Returns whether it serves. If it
    /// exits instead, this prints its log since `start` and fails.
    pub(super) fn await_start(self, mut watch: StartWatch, start: Now) -> Result<bool, NodeError> {
        let mut progress = Progress::start();
        loop {
            let seen = self.look();
            thread::park_timeout(POLL_INTERVAL);
            if !self.is_running()? {
                drop(progress);
                return Err(self.report_exit(start));
            }
            let state = seen.as_ref().map_or("it is starting", |it| &it.state);
            match watch.judge(seen.as_ref(), Now::read().mono_ns) {
                None => progress.update(|| state.to_owned()),
                Some(Outcome::Fails) => return Err(self.report_stall(state)),
                Some(outcome) => return Ok(outcome == Outcome::Serves),
            }
        }
    }

    /// Returns what the unit's node shows, if it runs.
    pub(super) fn look(self) -> Option<Sighting> {
        let dir = Some(self.0.aeron_dir().to_owned());
        let sample = confirmed_sample(&DriverDirFlag { dir }.open().ok()?);
        let mut all = Condition::all_of(&sample).into_iter();
        let own = all.find(|it| it.part == self.0.part() && sample.life == Life::Alive)?;
        Some(Sighting {
            phase: own.phase,
            state: own.state,
            is_impaired: sample.of_type(IMPAIRED).any(|it| it.value != 0),
        })
    }

    fn report_stall(self, state: &str) -> NodeError {
        NodeError::Fault {
            by: format!("{self}.service"),
            why: format!(
                "the files are installed and the unit runs, but the node does not serve: {state}. Stop no other \
                 member until it does. `sudo journalctl -u {self}` shows its log, and each replaced file is kept \
                 as NAME.old"
            ),
        }
    }

    fn report_exit(self, start: Now) -> NodeError {
        // The error says where the log is, so it does not matter if these fail.
        let _ = run("journalctl", &["--sync"]);
        let since = format!("--since=@{}ms", start.epoch_ms());
        let log = run(
            "journalctl",
            &["--output=cat", &since, "--unit", self.name()],
        );
        log.unwrap_or_default()
            .lines()
            .for_each(|line| CLI.note(&format!("  {line}")));
        NodeError::Fault {
            by: format!("{self}.service"),
            why: format!(
                "the files are installed, but the node has exited. Correct the cause that `sudo journalctl -u \
                 {self}` shows, and repeat the command. If it shows none, check that the program's `main` runs a \
                 Taranis `Program`. Each replaced file is kept as NAME.old"
            ),
        }
    }
}

impl fmt::Display for Unit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Returns the user who runs the units. Unlike a static binary, `id` can ask every user database.
pub(super) fn user() -> Result<Owner, NodeError> {
    let printed = run("id", &["-u", "taranis"]).map_err(|error| error.to_string());
    let id = printed.and_then(|it| {
        it.trim()
            .parse()
            .map_err(|_| format!("`id` printed {it:?}"))
    });
    id.map_err(|why| {
        refused(format!(
            "{why}; expected the user taranis, which the package creates"
        ))
    })
}

/// Runs a program, and returns its output. A failure keeps the program's own message.
fn run(program: &str, arguments: &[&str]) -> Result<String, NodeError> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim_end().to_owned();
    let done = Command::new(program).args(arguments).output();
    let output = done.and_then(|done| match done.status.success() {
        true => Ok(text(&done.stdout)),
        false => Err(io::Error::other(text(&done.stderr))),
    });
    output.map_err(|cause| NodeError::system(format!("`{program} {}`", arguments.join(" ")), cause))
}
