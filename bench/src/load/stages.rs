//! Reads the members' histograms of the stages of a commit through their admin channel, before and after the
//! measurement of a rate.

use std::{
    fmt::Write as _,
    path::Path,
    sync::mpsc::{self, RecvTimeoutError, Sender},
    thread::{self, JoinHandle},
    time::Duration,
};

use taranis_cluster::{
    admin::output::{grouped, time},
    cli::remote::{Remote, RemoteContext, timings},
    node::NodeError,
    timings::stages::{STAGES, StageTimes},
};
use taranis_runtime::signals::Signals;

use crate::{error::BenchError, hgrm, report::write_file};

const TIMEOUT: Duration = Duration::from_secs(5);

/// Fails unless a member reports its stages. The sender keeps its session meanwhile.
pub(super) fn check(
    context: &RemoteContext,
    sender: &mut super::sender::Sender<'_>,
) -> Result<(), BenchError> {
    let context = context.clone();
    let thread =
        spawn(|| timings::stages(&mut Remote::connect(context, Signals::default())?, TIMEOUT))?;
    sender.wait_until(|| thread.is_finished())?;
    let why = match join(thread) {
        Ok(members) if members.iter().any(|it| it.1.is_some()) => return Ok(()),
        Ok(_) => "no member reports its stages; expected Taranis 0.3.0 or later".to_owned(),
        Err(why) => why,
    };
    Err(BenchError::Failed(format!("--stages: {why}")))
}

fn spawn<T: Send + 'static>(
    read: impl FnOnce() -> T + Send + 'static,
) -> Result<JoinHandle<T>, BenchError> {
    let thread = thread::Builder::new().name("stages".into()).spawn(read);
    thread.map_err(BenchError::system("thread"))
}

fn join<T>(thread: JoinHandle<Result<T, NodeError>>) -> Result<T, String> {
    let read = thread
        .join()
        .map_err(|_| "its thread has panicked".to_owned())?;
    read.map_err(|error| error.to_string())
}

/// A thread for the readings, so that a member that is down does not delay the load.
pub(super) struct StageWatch {
    /// The thread takes its second reading when this is dropped.
    sender: Option<Sender<()>>,
    thread: JoinHandle<Result<StageTimes, NodeError>>,
}

impl StageWatch {
    /// Takes the first reading after `delay_ns`.
    pub(super) fn start(context: RemoteContext, delay_ns: u64) -> Result<Self, BenchError> {
        let (sender, end) = mpsc::channel();
        let watch = move || {
            let (mut remote, mut added) = (
                Remote::connect(context, Signals::default())?,
                StageTimes::default(),
            );
            if end.recv_timeout(Duration::from_nanos(delay_ns)) != Err(RecvTimeoutError::Timeout) {
                return Ok(added);
            }
            let before = timings::stages(&mut remote, TIMEOUT)?;
            _ = end.recv();
            for (id, later) in timings::stages(&mut remote, TIMEOUT)? {
                let earlier = before
                    .iter()
                    .find(|it| it.0 == id)
                    .and_then(|it| it.1.as_ref());
                later.inspect(|later| added.add_between(earlier, later));
            }
            Ok(added)
        };
        Ok(Self {
            sender: Some(sender),
            thread: spawn(watch)?,
        })
    }

    /// Begins the second reading.
    pub(super) fn stop(&mut self) {
        self.sender = None;
    }

    pub(super) fn is_finished(&self) -> bool {
        self.thread.is_finished()
    }

    /// Returns what the members have sampled while they have led, or why that could not be read.
    pub(super) fn finish(mut self) -> Result<StageTimes, String> {
        self.stop();
        join(self.thread)
    }
}

/// Writes the distribution of each stage that has samples.
pub(super) fn write(folder: &Path, rate: u64, times: &StageTimes) -> Result<(), BenchError> {
    let mut stages = STAGES
        .into_iter()
        .zip(&times.0)
        .filter(|it| !it.1.is_empty());
    stages.try_for_each(|(name, it)| {
        write_file(
            &folder.join(format!("rate-{rate}-{name}.hgrm")),
            &hgrm::text(it),
        )
    })
}

/// Returns a table with a row for each rate and each stage that has samples, or nothing if there are no rates.
pub(super) fn table(rates: &[(u64, StageTimes)]) -> String {
    if rates.is_empty() {
        return String::new();
    }
    let mut text =
        "\nStages of a commit on the leader, from at most one sample per millisecond:\n\n"
            .to_owned();
    let mut row = |[rate, stage, samples]: [&str; 3], [a, b, c, d, e]: [String; 5]| {
        // Writing to a `String` cannot fail.
        let _ = writeln!(
            text,
            "{rate:>11} {stage:>13} {samples:>11} {a:>9} {b:>9} {c:>9} {d:>9} {e:>9}"
        );
    };
    row(
        ["rate", "stage", "samples"],
        ["p50", "p99", "p99.9", "max", "mean"].map(str::to_owned),
    );
    for (rate, times) in rates {
        for (name, it) in STAGES
            .into_iter()
            .zip(&times.0)
            .filter(|it| !it.1.is_empty())
        {
            let [p50, p99, p999] =
                [0.5, 0.99, 0.999].map(|quantile| it.value_at_quantile(quantile));
            row(
                [&grouped(*rate), name, &grouped(it.len())],
                [p50, p99, p999, it.max(), it.mean() as u64].map(time),
            );
        }
    }
    text + "\n"
}
