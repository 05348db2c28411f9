//! A system under test (`Contender`): a benchmark client that takes commands, and the server
//! processes that it uses.

use std::{env, time::Duration};

use taranis_runtime::{
    clock::cpu_ns_of,
    testing::peer::{Peer, PeerError},
};

use super::{outcome::Cost, sample::Sample, usage::SystemCalls};
use crate::{error::BenchError, rig::ScratchDir, stopwatch::Stopwatch};

/// How long a process may take to exit by itself.
const EXIT_TIMEOUT: Duration = Duration::from_secs(3);

/// A system under test: a benchmark client and the server processes that it uses. Dropping it kills
/// them.
pub(super) struct Contender {
    /// The name of the system in error messages.
    pub(super) label: &'static str,
    pub(super) client: Peer,
    pub(super) servers: Vec<Peer>,
    /// The shared-memory directory. It is declared after the processes so that it outlives them.
    pub(super) place: ScratchDir,
    pub(super) _disks: Vec<ScratchDir>,
}

impl Contender {
    /// Runs one measurement and returns its result with the CPU time used after the warm-up.
    /// `timeout` applies to the warm-up and again to the rest. When the warm-up ends, `on_steady`
    /// is called.
    pub(super) fn measure(
        &mut self,
        command: &str,
        timeout: Duration,
        on_steady: &mut dyn FnMut(),
    ) -> Result<(Sample, Cost), BenchError> {
        self.warm_up(command, timeout)?;
        on_steady();
        self.result(timeout)
    }

    /// Runs a measurement and kills the leader after the warm-up, to simulate a crash. The client
    /// names the leader in the line that ends its warm-up.
    pub(super) fn measure_outage(
        &mut self,
        command: &str,
        timeout: Duration,
    ) -> Result<(Sample, Cost), BenchError> {
        let line = self.warm_up(command, timeout)?;
        let Some(leader) = line.parse().ok().filter(|it| *it < self.servers.len()) else {
            let who = self.label.to_owned();
            return Err(BenchError::Answer { who, line });
        };
        self.servers.remove(leader).kill()?;
        self.result(timeout)
    }

    /// Sends a command, and returns the rest of the client's `STEADY` line.
    fn warm_up(&mut self, command: &str, timeout: Duration) -> Result<String, BenchError> {
        self.client.send(command)?;
        let steady = self.client.line(timeout)?;
        let refused = || BenchError::Answer {
            who: self.label.to_owned(),
            line: steady.clone(),
        };
        let rest = steady.strip_prefix("STEADY").ok_or_else(refused)?;
        Ok(rest.trim().to_owned())
    }

    fn result(&mut self, timeout: Duration) -> Result<(Sample, Cost), BenchError> {
        let (before, clock) = (self.used(), Stopwatch::new());
        let line = self.client.line(timeout)?;
        let (after, elapsed_ns) = (self.used(), clock.ns().max(1));
        let sample = Sample::parse(self.label, &line)?;
        // The CPU time of a process that ended during the measurement is unknown.
        let used: Vec<_> = before
            .iter()
            .zip(&after)
            .map(|(before, after)| Some((*after)?.saturating_sub((*before)?) as f64))
            .collect();
        let messages = sample.messages.max(1) as f64;
        let (client, servers) = used.split_last().unwrap_or((&None, &[]));
        let all: Vec<_> = servers.iter().copied().flatten().collect();
        let cost = Cost {
            pauses: None,
            servers_ns: (!all.is_empty()).then(|| all.iter().sum::<f64>() / messages),
            client_ns: client.map(|ns| ns / messages),
            shares: all.iter().map(|ns| ns / elapsed_ns as f64).collect(),
        };
        Ok((sample, cost))
    }

    /// Returns the process ids of the servers, followed by the client's.
    pub(super) fn pids(&self) -> Vec<u32> {
        let all = self.servers.iter().chain([&self.client]);
        all.map(Peer::pid).collect()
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
        timeout: Duration,
    ) -> Result<Option<f64>, BenchError> {
        let file = self.place.join("system-calls");
        let Some(counting) = SystemCalls::begin(&self.pids(), file) else {
            return Ok(None);
        };
        let (sample, _) = self.measure(command, timeout, &mut || {})?;
        Ok(counting
            .end()
            .map(|count| count as f64 * 1e3 / sample.total.max(1) as f64))
    }

    /// Adds to `error` the last words of a server that has ended, of which `error` is then only the
    /// effect, and the logs of the other servers.
    pub(super) fn explain(&mut self, error: BenchError) -> BenchError {
        let (mut causes, mut logs) = (String::new(), String::new());
        for server in &mut self.servers {
            match server.line(Duration::ZERO) {
                Err(ended @ PeerError::Ended { .. }) => causes += &format!("{ended}\n"),
                Err(PeerError::Silent {
                    name, complaints, ..
                }) if !complaints.is_empty() => logs += &format!("\n{name} logged:\n{complaints}"),
                _ => {}
            }
        }
        if causes.is_empty() && logs.is_empty() {
            return error;
        }
        BenchError::Failed(format!("{causes}{error}{logs}"))
    }

    /// Ends the processes. They are killed, unless they are instrumented for profile-guided
    /// optimisation: then they must exit by themselves, to write their profiles.
    pub(super) fn stop(self) {
        if env::var_os("LLVM_PROFILE_FILE").is_some() {
            for process in [self.client].into_iter().chain(self.servers) {
                // A process that does not exit in time is killed.
                let _ = process.finish(EXIT_TIMEOUT);
            }
        }
    }
}
