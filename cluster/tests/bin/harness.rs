//! Helpers that run the command as a child process and wait for conditions.

#![expect(
    clippy::disallowed_methods,
    reason = "a test with real processes lives in real time"
)]

use std::{
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Output, Stdio},
    thread,
    time::{Duration, Instant},
};

use taranis_runtime::{
    clock::Now, config::Nanos, mem::RegionMapper, signals::end_with_this_thread, testing::FreshDir,
};
use taranis_transport::{
    client::{Client, Context, DriverState, Handlers, driver_state},
    cnc::{CNC_FILE, CncProbe, probe_cnc},
};

pub(crate) use taranis_runtime::testing::{TIMEOUT, until};

/// The flags that give a driver its default number of counters.
pub(crate) const ALL_COUNTERS: [&str; 2] = ["--set", "driver.counters_buffer_length=8m"];

/// Returns the `taranis` command with a cleared environment and small buffers. The process
/// ends at the latest when this thread does.
pub(crate) fn taranis(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_taranis"));
    end_with_this_thread(&mut command);
    taranis_runtime::testing::signals::reset_signals(&mut command);
    command
        .env_clear()
        .envs([
            ("AERON_TERM_BUFFER_LENGTH", "1m"),
            ("AERON_IPC_TERM_BUFFER_LENGTH", "1m"),
            ("AERON_COUNTERS_BUFFER_LENGTH", "1m"),
            ("TARANIS_CLUSTER_SERVICE", "auction"),
        ])
        .args(arguments)
        .stdin(Stdio::null());
    command
}

/// Runs the command, which must exit by itself, and returns its output.
pub(crate) fn output(arguments: &[&str]) -> Output {
    let mut command = taranis(arguments);
    let mut child = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let deadline = Instant::now() + TIMEOUT;
    while child.try_wait().unwrap().is_none() {
        if Instant::now() > deadline {
            child.kill().unwrap();
            panic!("{arguments:?} did not end: {:?}", child.wait_with_output());
        }
        thread::sleep(Duration::from_millis(1));
    }
    child.wait_with_output().unwrap()
}

pub(crate) fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).unwrap()
}

/// A `taranis driver` process with its own directory. It is killed on drop.
pub(crate) struct DriverProcess {
    pub(crate) dir: PathBuf,
    child: Child,
    _fresh: FreshDir,
}

impl DriverProcess {
    /// Starts the driver, and waits until clients can attach.
    pub(crate) fn start(test: &str, arguments: &[&str]) -> Self {
        Self::start_command(test, "driver", arguments)
    }

    /// Starts any subcommand that includes a driver, and waits until clients can attach.
    pub(crate) fn start_command(test: &str, command: &str, arguments: &[&str]) -> Self {
        let fresh = FreshDir::in_shm(test);
        let dir = fresh.join("driver");
        let child = spawn_command(&dir, command, arguments);
        let driver = Self {
            dir,
            child,
            _fresh: fresh,
        };
        driver.wait_until(DriverState::Active);
        driver
    }

    /// Kills the process, to simulate a crash.
    pub(crate) fn kill(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// Starts a new driver in the directory of the killed one.
    pub(crate) fn start_again(&mut self) {
        self.child = spawn(&self.dir, &[]);
        let pid = i64::from(self.child.id());
        until("a driver takes over", || {
            assert!(self.child.try_wait().unwrap().is_none(), "it ended");
            match probe_cnc(&RegionMapper::of_files(), &self.dir.join(CNC_FILE)) {
                Ok(CncProbe::Found(cnc)) => (cnc.pid() == pid).then_some(()),
                _ => None,
            }
        });
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    pub(crate) fn dir(&self) -> &str {
        self.dir.to_str().unwrap()
    }

    /// Returns the sorted names of the process's threads, except the main thread.
    pub(crate) fn threads(&self) -> Vec<String> {
        let pid = self.child.id().to_string();
        let tasks = std::fs::read_dir(format!("/proc/{pid}/task")).unwrap();
        let tasks = tasks.map(|task| task.unwrap().path());
        let names = tasks
            .filter(|task| task.file_name().unwrap() != pid.as_str())
            .map(|task| std::fs::read_to_string(task.join("comm")).unwrap());
        let mut names: Vec<_> = names.map(|name| name.trim_end().to_owned()).collect();
        names.sort();
        names
    }

    pub(crate) fn client(&self) -> Client {
        let context = Context {
            idle_sleep: Nanos(1_000_000),
            ..Context::new(&self.dir)
        };
        Client::launch(context, Handlers::default()).unwrap()
    }

    pub(crate) fn signal(&self, name: &str) {
        let pid = self.child.id().to_string();
        let sent = Command::new("kill").args(["-s", name, &pid]).status();
        assert!(sent.unwrap().success());
    }

    /// Waits for the process to exit, and returns its status, standard output and standard error.
    pub(crate) fn ended(&mut self) -> (ExitStatus, String, String) {
        let status = until("the driver ends", || self.child.try_wait().unwrap());
        let read = |stream: Option<&mut dyn std::io::Read>| {
            let mut text = String::new();
            stream.unwrap().read_to_string(&mut text).unwrap();
            text
        };
        let out = read(self.child.stdout.as_mut().map(|it| it as _));
        let err = read(self.child.stderr.as_mut().map(|it| it as _));
        (status, out, err)
    }

    pub(crate) fn wait_until(&self, state: DriverState) {
        until("the driver's state", || {
            let found = state_of(&self.dir);
            (found == state).then_some(())
        });
    }
}

impl Drop for DriverProcess {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn spawn(dir: &Path, arguments: &[&str]) -> Child {
    spawn_command(dir, "driver", arguments)
}

fn spawn_command(dir: &Path, command: &str, arguments: &[&str]) -> Child {
    taranis(&[command, "--dir", dir.to_str().unwrap()])
        .args(arguments)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap()
}

pub(crate) fn state_of(dir: &Path) -> DriverState {
    driver_state(&RegionMapper::of_files(), dir, 10_000_000_000, Now::read()).unwrap()
}
