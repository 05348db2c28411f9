//! Runs an example that uses `Program`, and the three members that its command `dev` starts.
#![expect(
    clippy::disallowed_types,
    reason = "child processes write their output to files"
)]

use std::{
    env,
    error::Error,
    fs,
    os::unix::fs::symlink,
    process::{Child, Command, ExitCode},
};

use taranis::config::system_environment;
use taranis_runtime::{
    signals,
    testing::{FreshDir, free_ports, until},
};

const ARGUMENTS: &str = "TARANIS_TEST_ARGUMENTS";

/// Runs an example's `main` in a test that a [`Project`] has started.
pub fn run_child(run: impl Fn(&[String]) -> Result<ExitCode, Box<dyn Error>>) {
    let arguments = system_environment(ARGUMENTS).unwrap();
    let words: Vec<_> = arguments.split(' ').map(str::to_owned).collect();
    // A failed assertion would add lines to the program's own last ones.
    if run(&words).unwrap() != ExitCode::SUCCESS {
        std::process::exit(1);
    }
}

/// Returns the first of the ports of a cluster, which no other test gets before this process exits. `--port 0` reserves
/// ports only while `dev` runs, so another test could take them between two runs.
///
/// `dev` uses four ports in each of three hundreds. A port that this process has reserved stands for one of 750 such sets,
/// which all lie below the reserved ports.
fn first_port() -> u16 {
    let mut numbers = std::iter::repeat_with(|| free_ports(1)[0] - 20_000);
    let set = numbers.find(|it| *it < 750).unwrap();
    10_000 + set / 25 * 300 + set % 25 * 4
}

/// A working directory with a script that stands for an example's program.
pub struct Project {
    dev: Option<Child>,
    pub endpoints: String,
    pub disk: FreshDir,
    /// Further variables of the program.
    pub variables: Vec<(&'static str, &'static str)>,
}

impl Project {
    /// `module` has the ignored test `child`.
    pub fn new(module: &str) -> Self {
        let disk = FreshDir::on_disk(&module.replace("::", "-"));
        // A process that another test is starting could hold a script open for writing, which fails its
        // `exec`. A child process therefore writes it.
        let script = format!(
            "#!/bin/sh\n{ARGUMENTS}=\"$0 $*\" exec \"${{0%/*}}/tests\" {module}::child --exact --ignored --nocapture"
        );
        let mut write = Command::new("sh");
        write.args([
            "-c",
            "printf '%s\\n' \"$0\" > program && chmod +x program",
            &script,
        ]);
        assert!(write.current_dir(disk.path()).status().unwrap().success());
        symlink(env::current_exe().unwrap(), disk.join("tests")).unwrap();
        let endpoints = String::new();
        Self {
            dev: None,
            endpoints,
            disk,
            variables: Vec::new(),
        }
    }

    pub fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(self.disk.join("program"));
        signals::end_with_this_thread(&mut command);
        command
            .args(arguments.split(' '))
            .current_dir(self.disk.path())
            .env_clear()
            .envs(self.variables.iter().copied());
        command.env("AERON_DIR", self.disk.join("no-driver"));
        command.env("AERON_CLUSTER_INGRESS_ENDPOINTS", &self.endpoints);
        command
    }

    /// Starts the program with its output in the file `name`.
    pub fn start(&self, arguments: &str, name: &str) -> Child {
        let file = fs::File::create(self.disk.join(name)).unwrap();
        let mut command = self.command(arguments);
        command
            .stdout(file.try_clone().unwrap())
            .stderr(file)
            .spawn()
            .unwrap()
    }

    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.disk.join(name)).unwrap()
    }

    /// Runs `dev`, and waits for its first leader. A new cluster gets ports of its own, unless the arguments name some.
    pub fn start_dev(&mut self, arguments: &str) {
        let port = if self.endpoints.is_empty() && !arguments.contains("--port") {
            format!(" --port {}", first_port())
        } else {
            String::new()
        };
        self.dev = Some(self.start(&format!("{arguments}{port}"), "dev.txt"));
        let text = self.await_dev(" leads.\n");
        let (_, rest) = text
            .split_once("AERON_CLUSTER_INGRESS_ENDPOINTS='")
            .unwrap();
        rest.split('\'')
            .next()
            .unwrap()
            .clone_into(&mut self.endpoints);
    }

    /// Waits until `dev` has printed this, and returns all its output.
    pub fn await_dev(&mut self, expected: &str) -> String {
        until(expected, || {
            let ended = self.dev.as_mut().unwrap().try_wait().unwrap();
            let text = self.read("dev.txt");
            assert!(ended.is_none(), "{text}");
            text.contains(expected).then_some(text)
        })
    }

    pub fn stop_dev(&mut self) -> bool {
        self.dev.take().is_some_and(|mut dev| {
            signals::terminate(&mut dev).is_ok() && dev.wait().is_ok_and(|it| it.success())
        })
    }
}

impl Drop for Project {
    fn drop(&mut self) {
        self.stop_dev();
    }
}
