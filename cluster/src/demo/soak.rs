//! The soak test behind `taranis demo --minutes`.
//!
//! It runs the demo's nodes for a given time, kills the leader every minute and takes periodic
//! snapshots. At the end it verifies that no data was lost and that the nodes' resource use has not
//! kept growing.

use std::{fmt::Write as _, io::Write};

use taranis_runtime::{clock::Now, runner::end_waits_on_time};

use super::{
    client::Client,
    error::DemoError,
    load::Load,
    nodes::{
        configs::{self, NODES, SNAPSHOTS_KEPT},
        directories::Directories,
        supervisor::Supervisor,
    },
    options::Options,
    report::{Report, millis},
    verify::Verdict,
};
use crate::admin::output::{bytes, grouped};

const SECOND_NS: i64 = 1_000_000_000;
const KILL_NS: i64 = 60 * SECOND_NS;
const SAMPLE_NS: i64 = 10 * SECOND_NS;
/// The target number of snapshots in a run. The interval is clamped to between 30 seconds and five
/// minutes.
const SNAPSHOTS: i64 = 12;
const SNAPSHOT_NS: (i64, i64) = (30 * SECOND_NS, 5 * KILL_NS);
/// The memory growth allowed between the second and last quarters of the run, in bytes, on top of a
/// 50% increase. Some growth is expected, because the service remembers bids.
const MEMORY_MORE: u64 = 64 << 20;
const LOG_MORE: u64 = 16 << 20;

/// The result of a soak test.
#[derive(Clone, Debug, Default)]
pub(crate) struct SoakReport {
    /// The duration of the test in minutes.
    pub(crate) minutes: u32,
    /// The number of times that the leader was killed.
    pub(crate) kills: u32,
    /// The number of snapshots that the cluster took.
    pub(crate) snapshots: u32,
    /// The longest time from killing a leader until the next bid was committed.
    pub(crate) failover_ms: i64,
    /// The peak private memory of any node in bytes, in the second and last quarters of the test.
    pub(crate) memory: (u64, u64),
    /// The peak archive size of any node in bytes, in the second and last quarters of the test.
    pub(crate) archive: (u64, u64),
    /// The result of the verification.
    pub(crate) verdict: Verdict,
}

/// Runs a soak test for `minutes` minutes, writing its progress and report to `output`. Bids that
/// do not fit into that time at the configured rate are sent in a burst before it begins. Blocks
/// until the test is over.
///
/// # Errors
/// Returns `DemoError` if the test could not be completed, for example because a node exited, a
/// step timed out or a signal arrived. It cleans up as [`run`](super::run()) does.
pub(crate) fn soak(
    options: &Options,
    minutes: u32,
    output: &mut dyn Write,
) -> Result<SoakReport, DemoError> {
    end_waits_on_time();
    let directories = Directories::make(options.dir.as_deref())?;
    let mut client = Client::start(
        &configs::driver(&directories.client()),
        options.signals.clone(),
    )?;
    let mut supervisor = Supervisor::new(options, output, &mut client);
    let rate = grouped(options.rate);
    supervisor.print_line(&format!(
        "Three nodes process {rate} bids per second for {minutes} minutes. Every minute the leader is killed and restarted.\n\n\
         \x20 directories  {}\n",
        directories.describe()
    ))?;
    let mut unused = Report::default();
    let mut load = supervisor.begin(&directories, &mut unused)?;
    load.progress_ns = SAMPLE_NS;
    let paced = options.rate.saturating_mul(minutes.saturating_mul(60));
    let at_once = options.messages.saturating_sub(paced) as usize;
    load.bids.bring_forward(at_once);
    load.work_until("the first bids to be answered", |load| {
        (load.bids.acknowledged() >= at_once).then_some(())
    })?;
    let mut soak = Soak::new(minutes);
    soak.run(&mut load)?;
    let mut report = soak.conclude(&mut load)?;
    let mut supervisor = load.end(&mut unused)?;
    report
        .verdict
        .differences
        .append(&mut unused.verdict.differences);
    supervisor.print_line(&report.to_text())?;
    Ok(report)
}

/// The state of a running soak test.
struct Soak {
    began_ns: i64,
    length_ns: i64,
    report: SoakReport,
}

impl Soak {
    fn new(minutes: u32) -> Self {
        Self {
            began_ns: Now::read().mono_ns,
            length_ns: i64::from(minutes) * KILL_NS,
            report: SoakReport {
                minutes,
                ..SoakReport::default()
            },
        }
    }

    fn run(&mut self, load: &mut Load<'_>) -> Result<(), DemoError> {
        let snapshot_ns = (self.length_ns / SNAPSHOTS).clamp(SNAPSHOT_NS.0, SNAPSHOT_NS.1);
        let (mut next_kill_ns, mut next_snapshot_ns) = (KILL_NS / 2, snapshot_ns);
        loop {
            let passed_ns = Now::read().mono_ns - self.began_ns;
            if passed_ns >= self.length_ns {
                return Ok(());
            }
            if passed_ns >= next_kill_ns {
                next_kill_ns += KILL_NS;
                self.kill(load)?;
            } else if passed_ns >= next_snapshot_ns {
                next_snapshot_ns += snapshot_ns;
                load.take_snapshot()?;
                self.report.snapshots += 1;
            }
            self.sample(load, passed_ns);
            let until_ns = (self.began_ns + self.length_ns).min(Now::read().mono_ns + SAMPLE_NS);
            load.work_until("time to pass", |_| {
                (Now::read().mono_ns >= until_ns).then_some(())
            })?;
        }
    }

    /// Raises the peaks of the second or the last quarter to what the nodes use now.
    fn sample(&mut self, load: &mut Load<'_>, passed_ns: i64) {
        let SoakReport {
            memory, archive, ..
        } = &mut self.report;
        let (memory, archive) = match passed_ns / (self.length_ns / 4) {
            1 => (&mut memory.0, &mut archive.0),
            3 => (&mut memory.1, &mut archive.1),
            _ => return,
        };
        for member in 0..NODES {
            let sizes = load.supervisor.nodes.sizes(member);
            (*memory, *archive) = (sizes.0.max(*memory), sizes.1.max(*archive));
        }
    }

    fn kill(&mut self, load: &mut Load<'_>) -> Result<(), DemoError> {
        let mut kill = Report::default();
        load.kill_and_restart(&mut kill)?;
        self.report.kills += 1;
        self.report.failover_ms = self.report.failover_ms.max(kill.failover_ms);
        Ok(())
    }

    /// Waits for all responses, then verifies that the nodes agree and that their memory and
    /// archives have not kept growing.
    fn conclude(mut self, load: &mut Load<'_>) -> Result<SoakReport, DemoError> {
        load.finish_bids()?;
        let (mut verdict, _) = load.verify()?;
        let kept = u32::try_from(SNAPSHOTS_KEPT).unwrap_or(u32::MAX);
        let is_purged = self.report.snapshots > 2 * kept;
        for (what, (before, after), more, is_flat) in [
            ("memory", self.report.memory, MEMORY_MORE, true),
            ("archive", self.report.archive, LOG_MORE, is_purged),
        ] {
            if is_flat && after > before + before / 2 + more {
                let (before, after) = (bytes(before), bytes(after));
                verdict.differences.push(format!(
                    "a node's {what} grew from {before} in the second quarter to {after} in the last"
                ));
            }
        }
        self.report.verdict = verdict;
        Ok(self.report)
    }
}

impl SoakReport {
    /// Formats the report as human-readable text.
    pub(crate) fn to_text(&self) -> String {
        let Self {
            minutes,
            kills,
            snapshots,
            failover_ms,
            memory,
            archive,
            verdict,
        } = self;
        let answered = grouped(verdict.acknowledged);
        let failover = millis(*failover_ms);
        let mut text = format!(
            "\n  {answered} bids answered in {minutes} minutes, {kills} leaders killed, {snapshots} snapshots taken\n\
             \x20 failover     {failover} at most\n"
        );
        for (what, (before, after)) in [("memory ", memory), ("archive", archive)] {
            let (before, after) = (bytes(*before), bytes(*after));
            // Writing to a string cannot fail.
            let _ = writeln!(
                text,
                "  {what}      per-node peak of {before} in the second quarter, {after} in the last"
            );
        }
        for difference in &verdict.differences {
            let _ = writeln!(text, "  DIFFERS      {difference}");
        }
        if verdict.holds() {
            text.push_str(
                "  verified     nothing was lost, and resource use did not keep growing\n",
            );
        }
        text
    }
}
