//! CPU profiles of a system under test, sampled with `perf`.

use std::{cmp::Reverse, collections::BTreeMap, process::Command, time::Duration};

use taranis_runtime::{clock::Now, testing::peer::Peer};

use super::{contender::Contender, table::markdown};
use crate::error::BenchError;

/// The CPU time that one sample represents.
const PERIOD_NS: u64 = 250_000;
/// The number of top functions that the table lists.
const NAMED: usize = 4;

/// A CPU profile of the steady phase of one measurement.
#[derive(Clone, Debug)]
pub(super) struct Profile {
    title: &'static str,
    elapsed_ns: i64,
    servers: Samples,
    client: Samples,
}

#[derive(Clone, Debug, Default)]
struct Samples {
    in_kernel: u64,
    by_function: BTreeMap<String, u64>,
}

impl Profile {
    /// Runs one extra measurement under `perf record` and returns its profile.
    pub(super) fn take(
        title: &'static str,
        contender: &mut Contender,
        command: &str,
        timeout: Duration,
    ) -> Result<Self, BenchError> {
        let file = contender.place.join("samples");
        let pids: Vec<_> = contender.pids().iter().map(u32::to_string).collect();
        let mut record = Command::new("perf");
        record
            .args(["record", "-qNB", "-e", "cpu-clock", "-k", "monotonic"])
            .args(["-c", &PERIOD_NS.to_string(), "-p", &pids.join(","), "-o"])
            .arg(&file)
            .args(["--", "sh", "-c", "echo READY; exec cat"]);
        let mut perf = Peer::start("perf", record)?;
        perf.ready(timeout)?;
        let mut from_ns = 0;
        contender.measure(command, timeout, &mut || from_ns = Now::read().mono_ns)?;
        let to_ns = Now::read().mono_ns;
        perf.finish(timeout)?;
        let steady = format!("{:.6},{:.6}", from_ns as f64 / 1e9, to_ns as f64 / 1e9);
        let mut script = Command::new("perf");
        script.args(["script", "-F", "pid,ip,sym", "--time", &steady, "-i"]);
        let output = script
            .arg(&file)
            .output()
            .map_err(BenchError::system("perf"))?;
        if !output.status.success() {
            let line = String::from_utf8_lossy(&output.stderr).into_owned();
            return Err(BenchError::Answer {
                who: "perf".to_owned(),
                line,
            });
        }
        let samples = String::from_utf8_lossy(&output.stdout);
        Ok(Self::parse(
            title,
            &samples,
            contender.client.pid(),
            to_ns - from_ns,
        ))
    }

    /// Parses `perf script` output, in which each line has a process id, an address and a function.
    fn parse(title: &'static str, samples: &str, client_pid: u32, elapsed_ns: i64) -> Self {
        let (mut servers, mut client) = (Samples::default(), Samples::default());
        for line in samples.lines() {
            let mut words = line.split_whitespace();
            let (Some(pid), Some(address), Some(path)) = (words.next(), words.next(), words.last())
            else {
                continue;
            };
            let whose = if pid.parse() == Ok(client_pid) {
                &mut client
            } else {
                &mut servers
            };
            whose.in_kernel += u64::from(address.len() == 16 && address.starts_with("ff"));
            let last_two = path.rmatch_indices("::").nth(1).map_or(0, |(at, _)| at + 2);
            let function = path[last_two..].replace(['<', '>'], "");
            *whose.by_function.entry(function).or_default() += 1;
        }
        Self {
            title,
            elapsed_ns,
            servers,
            client,
        }
    }

    fn row(&self, who: &str, samples: &Samples) -> [String; 5] {
        let all: u64 = samples.by_function.values().sum();
        let share = |count: u64| format!("{} %", count * 100 / all.max(1));
        let mut functions: Vec<_> = samples.by_function.iter().collect();
        functions.sort_by_key(|(_, count)| Reverse(**count));
        let named = functions.iter().take(NAMED);
        let named: Vec<_> = named
            .map(|(name, count)| format!("{name} {}", share(**count)))
            .collect();
        [
            self.title.to_owned(),
            who.to_owned(),
            format!("{:.2}", (all * PERIOD_NS) as f64 / self.elapsed_ns as f64),
            share(samples.in_kernel),
            named.join(", "),
        ]
    }
}

/// Formats a table with a server row and a client row per profile. Returns an empty string if there
/// are no profiles.
pub(super) fn table(profiles: &[Profile]) -> String {
    if profiles.is_empty() {
        return String::new();
    }
    let mut rows = vec![["work", "who", "cores", "kernel", "most of it"].map(str::to_owned)];
    for profile in profiles {
        rows.push(profile.row("servers", &profile.servers));
        rows.push(profile.row("client", &profile.client));
    }
    format!("\n{}", markdown(&rows))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_are_grouped_by_process_and_by_kernel_or_user_code() {
        let samples = " 7  ffffffff81001234 copy\n".repeat(3)
            + " 8      55d0c0ffee00 a::b::<impl a::term::Term>::zero\n\n 9  ffff8a001000 poll\n";
        let profile = Profile::parse("Flow", &samples, 9, 2_000_000);
        assert_eq!(
            profile.row("servers", &profile.servers)[2..],
            ["0.50", "75 %", "copy 75 %, Term::zero 25 %"]
        );
        assert_eq!(
            profile.row("client", &profile.client)[3..],
            ["0 %", "poll 100 %"]
        );
    }
}
