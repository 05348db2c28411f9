//! A system under test (`Contender`): a benchmark client that takes commands, and the server
//! processes that it uses.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use taranis_runtime::{
    clock::cpu_ns_of,
    signals::end_with_this_thread,
    testing::peer::{Java, Peer},
};

use super::{
    outcome::{Column, Cost},
    sample::Sample,
    usage::SystemCalls,
};
use crate::{error::BenchError, rig::ScratchDir, stopwatch::Stopwatch};

/// The source of the Java program that runs Aeron's Java components in comparisons.
const JAVA: &str = include_str!("MeasuringPeer.java");
/// The folder into which `docs/measuring.md` installs Aeron's C driver.
const C_DRIVER: &str = "target/c-driver/bin";
/// The timeout for a child process to start.
pub(super) const START: Duration = Duration::from_secs(60);
/// The timeout for each response from a benchmark client.
const TIMEOUT: Duration = Duration::from_secs(90);

/// A system under test: a benchmark client and the server processes that it uses.
pub(super) struct Contender {
    pub(super) column: Column,
    /// The name of the system in reports.
    pub(super) label: &'static str,
    pub(super) servers: Vec<u32>,
    pub(super) client: Peer,
}

impl Contender {
    /// Runs one measurement and returns its result with the CPU time used after the warm-up. When
    /// the warm-up ends, `on_steady` is called with the rest of the client's `STEADY` line.
    pub(super) fn measure(
        &mut self,
        command: &str,
        on_steady: &mut dyn FnMut(&str),
    ) -> Result<(Sample, Cost), BenchError> {
        self.client.send(command)?;
        let steady = self.client.line(TIMEOUT)?;
        let (before, clock) = (self.used(), Stopwatch::new());
        let refused = || BenchError::Answer {
            who: self.label.to_owned(),
            line: steady.clone(),
        };
        on_steady(steady.strip_prefix("STEADY").ok_or_else(refused)?.trim());
        let line = self.client.line(TIMEOUT)?;
        let (after, elapsed_ns) = (self.used(), clock.ns().max(1));
        let sample = Sample::parse(self.label, &line)?;
        // The CPU time of a process that was killed during the measurement is unknown.
        let used: Vec<_> = before
            .iter()
            .zip(&after)
            .map(|(before, after)| Some((*after)?.saturating_sub((*before)?) as f64))
            .collect();
        let messages = sample.messages.max(1) as f64;
        let (client, servers) = used.split_last().unwrap_or((&None, &[]));
        let all: Vec<_> = servers.iter().copied().flatten().collect();
        let cost = Cost {
            servers_ns: (!all.is_empty()).then(|| all.iter().sum::<f64>() / messages),
            client_ns: client.map(|ns| ns / messages),
            shares: all.iter().map(|ns| ns / elapsed_ns as f64).collect(),
        };
        Ok((sample, cost))
    }

    /// Returns the process ids of the servers, followed by the client's.
    pub(super) fn pids(&self) -> Vec<u32> {
        self.servers
            .iter()
            .copied()
            .chain([self.client.pid()])
            .collect()
    }

    /// Returns the CPU time that each process has used so far, in the order of `pids`.
    fn used(&self) -> Vec<Option<u64>> {
        let pids = self.pids().into_iter();
        pids.map(|pid| cpu_ns_of(pid)?.try_into().ok()).collect()
    }

    /// Runs one measurement and returns the system calls of all processes per thousand messages.
    /// Returns `None` if system calls cannot be counted.
    pub(super) fn system_calls(
        &mut self,
        command: &str,
        place: &ScratchDir,
    ) -> Result<Option<f64>, BenchError> {
        let Some(counting) = SystemCalls::begin(&self.pids(), place.join("system-calls")) else {
            return Ok(None);
        };
        let (sample, _) = self.measure(command, &mut |_| {})?;
        Ok(counting
            .end()
            .map(|count| count as f64 * 1e3 / sample.total.max(1) as f64))
    }
}

/// The locations of the executables that a comparison starts.
pub(super) struct Programs {
    /// The path of the `taranis-bench` executable.
    own: PathBuf,
    /// The folder with Aeron's C driver and client.
    c: Option<PathBuf>,
}

impl Programs {
    /// Uses `own` as the `taranis-bench` executable. Takes the C driver from the folder `c`, else
    /// from the one in `TARANIS_C_DRIVER`, else from [`C_DRIVER`] if the driver is installed there.
    pub(super) fn new(own: &Path, c: Option<&Path>) -> Self {
        let named = || env::var_os("TARANIS_C_DRIVER").map(PathBuf::from);
        let installed = || Some(PathBuf::from(C_DRIVER)).filter(|it| it.join("aeronmd").is_file());
        Self {
            own: own.to_owned(),
            c: c.map(Path::to_owned).or_else(named).or_else(installed),
        }
    }

    pub(super) fn has_c(&self) -> bool {
        self.c.is_some()
    }

    /// Starts a child process with `taranis-bench part`. `part` names its role, such as `driver`,
    /// `node` or `client`.
    pub(super) fn own(&self, part: &str, arguments: &[&str]) -> Result<Peer, BenchError> {
        let mut command = Command::new(&self.own);
        command.arg("part").arg(part).args(arguments);
        start(part, command)
    }

    /// Starts Aeron's C driver and client. Returns `None` if they are not installed.
    pub(super) fn c(&self, dir: &str) -> Result<Option<(Peer, Peer)>, BenchError> {
        let Some(folder) = &self.c else {
            return Ok(None);
        };
        let mut driver = Command::new(folder.join("aeronmd"));
        driver
            .args(["--dir", dir])
            .env("AERON_THREADING_MODE", "SHARED");
        let mut client = Command::new(folder.join("aeronc"));
        client.arg(dir);
        let mut driver = start("the C driver", driver)?;
        driver.ready(START)?;
        Ok(Some((driver, start("the C client", client)?)))
    }
}

fn start(name: &str, mut command: Command) -> Result<Peer, BenchError> {
    end_with_this_thread(&mut command);
    Ok(Peer::start(name, command)?)
}

/// Starts a component of Aeron for Java. If Java or Aeron is missing, reports that and returns
/// `None`.
pub(super) fn java(
    place: &ScratchDir,
    part: &str,
    arguments: &[&str],
) -> Result<Option<Peer>, BenchError> {
    let program = place.join("MeasuringPeer.java");
    if !program.exists() {
        fs::write(&program, JAVA).map_err(BenchError::system(program.display().to_string()))?;
    }
    let options = [
        // Optimise for peak performance instead of startup time.
        "-XX:TieredStopAtLevel=4",
        "-Dagrona.disable.bounds.checks=true",
        "-Daeron.threading.mode=SHARED",
        "-Daeron.pre.touch.mapped.memory=true",
    ];
    let java = options.into_iter().fold(Java::new(program), Java::option);
    let java = [part]
        .iter()
        .chain(arguments)
        .fold(java, |java, argument| java.argument(*argument));
    Ok(java.start())
}
