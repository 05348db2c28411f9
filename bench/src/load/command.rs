//! The `load` command, which measures a running cluster.
//!
//! ```text
//!   Recorder: what is due ──► Sender ──► cluster ──► Sender ──► Recorder ──► Sweep ──► table, files
//!                               └── Workload: requests, and which one a reply belongs to
//! ```

use std::{path::PathBuf, time::Duration};

use clap::Args;
use taranis_cluster::{
    admin::output::grouped,
    cli::{client::SessionFlags, remote::RemoteContext},
    program::{CliOutput, number},
    timings::stages::StageTimes,
};
use taranis_runtime::{
    config::Nanos,
    pin::{self, Core},
};

use super::{
    Schedule, Sweep,
    requests::Requests,
    schedule::{BURSTS, LONGEST_NS, RATES},
    sender::Sender,
    stages::{self, StageWatch},
    step::NoResponse,
    workload::Workload,
};
use crate::{
    affinity,
    error::BenchError,
    pauses::{PauseWatch, Pauses},
    settings::{IDLE_NAMES, MESSAGE_MIN, idle_strategy},
};

/// Measure the latency of a running Taranis or Aeron cluster at fixed rates.
///
/// The cluster's service must return each message, as that of `taranis node --echo` does. With
/// --requests, it may be any service that answers each request once and in order. All messages stay
/// in its log. Latency is measured from the time at which a message is due, so it includes any wait
/// for back pressure or for a new leader.
#[derive(Debug, Args)]
#[command(
    after_help = "Example: taranis-bench load --endpoints 0=a:9002,1=b:9002,2=c:9002 --rate 10000,100000 --out results"
)]
pub struct Load {
    /// Messages per second. Several rates are measured one after the other.
    #[arg(long, value_name = "R,…", value_delimiter = ',', default_value = "10000", value_parser = number::<u64>(RATES))]
    rate: Vec<u64>,
    /// The number of messages that are due at once.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = number::<u64>(BURSTS))]
    burst: u64,
    /// Message length in bytes.
    #[arg(long, value_name = "B", default_value_t = 288, value_parser = number::<usize>(MESSAGE_MIN as u64..=16 << 20))]
    size: usize,
    /// Send the lines of this file in turn, again and again, instead of messages for an echo service.
    #[arg(long, value_name = "FILE", conflicts_with = "size")]
    requests: Option<PathBuf>,
    /// Each line of --requests is in hexadecimal digits.
    #[arg(long, requires = "requests")]
    hex: bool,
    /// How long each rate is offered before it is measured.
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = duration)]
    warmup: Duration,
    /// How long each rate is measured.
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = duration)]
    duration: Duration,
    /// Write each rate's distribution (.hgrm) and interval log (.hlog), and two charts, into this folder.
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Idle strategy of the measuring thread.
    #[arg(long, value_name = "STRATEGY", default_value = IDLE_NAMES[0], value_parser = IDLE_NAMES)]
    idle: String,
    /// Pin the measuring thread to this core, and keep this command's other threads off it.
    #[arg(long, value_name = "N", value_parser = core)]
    core: Option<Core>,
    /// Show the stages of a commit on the leader. With --out, also write their distributions.
    #[arg(long)]
    stages: bool,
    #[command(flatten)]
    session: SessionFlags,
}

/// The results of all rates so far.
struct Results {
    sweep: Sweep,
    /// Where the stages come from, if they are wanted.
    members: Option<RemoteContext>,
    stages: Vec<(u64, StageTimes)>,
    pauses: Vec<(u64, Option<Pauses>)>,
}

impl Results {
    /// Says how much of the tail is due to this machine.
    fn pauses(&self) -> String {
        let line = |&(rate, pauses): &(u64, Option<Pauses>)| {
            Some(format!("  at {}/s: {}\n", grouped(rate), pauses?))
        };
        match self.pauses.iter().map(line).collect::<Option<String>>() {
            Some(lines) => format!("Pauses of this whole machine, of over 5 ms:\n{lines}"),
            None => "This machine's own pauses were not measured, which needs CAP_SYS_NICE.\n"
                .to_owned(),
        }
    }
}

fn duration(text: &str) -> Result<Duration, &'static str> {
    let has_unit = text == "0" || text.trim_end().ends_with(char::is_alphabetic);
    let Nanos(ns) = text.parse().unwrap_or(Nanos(-1));
    match u64::try_from(ns) {
        Ok(ns @ ..=LONGEST_NS) if has_unit => Ok(Duration::from_nanos(ns)),
        _ => Err("expected a duration of up to a week with its unit, such as 500ms or 10s"),
    }
}

fn core(text: &str) -> Result<Core, String> {
    let (allowed, core) = (pin::allowed_cores(), text.parse().ok().map(Core));
    core.filter(|it| allowed.contains(it)).ok_or_else(|| {
        let numbers: Vec<_> = allowed.iter().map(|it| it.0).collect();
        format!("expected one of this process's cores, which are {numbers:?}")
    })
}

impl Load {
    /// Measures each rate, and reports the results. It also reports them after a failure or a signal.
    ///
    /// # Errors
    /// Fails for invalid flags, if the session ends, if the service does not answer as it must, or if a
    /// rate has no response.
    pub fn run(&self, cli: CliOutput) -> Result<(), BenchError> {
        let (schedules, idle) = (self.schedules()?, idle_strategy(&self.idle)?);
        let mut plan = self.session.plan(false)?;
        let timeout = plan.context.request_timeout;
        plan.context.new_leader_timeout = Some(timeout);
        let workload = match &self.requests {
            Some(path) => Workload::file(Requests::read(path, self.hex)?),
            None => Workload::echo(self.size),
        };
        let heading = workload.heading(self.burst);
        self.keep_core_free()?;
        let sweep = self.out.as_ref().map(Sweep::with_folder).transpose()?;
        let mut results = Results {
            sweep: sweep.unwrap_or_default(),
            members: self.stages.then(|| plan.remote()).transpose()?,
            stages: Vec::new(),
            pauses: Vec::new(),
        };
        let mut ended = Ok(());
        plan.with_session(|session, connection| {
            let mut sender = Sender::new(session, connection, workload, idle, timeout, cli);
            ended = self
                .prepare(&mut sender, results.members.as_ref())
                .and_then(|()| {
                    let mut schedules = schedules.into_iter();
                    schedules.try_for_each(|it| self.measure(it, &mut sender, &mut results, cli))
                });
            Ok(())
        })?;
        if !results.sweep.results().is_empty() {
            cli.print(&(heading + &results.sweep.table() + &stages::table(&results.stages)))?;
            cli.print_info(&results.pauses());
        }
        ended
    }

    fn schedules(&self) -> Result<Vec<Schedule>, BenchError> {
        let schedule = |(index, &rate): (usize, &u64)| {
            let schedule = Schedule::new(rate, self.warmup, self.duration).with_burst(self.burst);
            match schedule.fault(self.rate[..index].iter().copied()) {
                Some(fault) => Err(BenchError::Settings(format!("--rate {rate}: {fault}"))),
                None => Ok(schedule),
            }
        };
        self.rate.iter().enumerate().map(schedule).collect()
    }

    /// Takes the core of `--core` out of the mask that all other threads inherit, unless it is the
    /// only one.
    fn keep_core_free(&self) -> Result<(), BenchError> {
        let mut others = pin::present_cores();
        others.retain(|it| Some(*it) != self.core);
        if self.core.is_none() || others.is_empty() {
            return Ok(());
        }
        affinity::restrict_to(&others)
    }

    /// Checks the cluster, and pins this thread. The members run by now, because there is a session.
    fn prepare(
        &self,
        sender: &mut Sender<'_>,
        members: Option<&RemoteContext>,
    ) -> Result<(), BenchError> {
        sender.probe()?;
        if let Some(context) = members {
            stages::check(context, sender)?;
        }
        let pinned = self.core.map_or(Ok(()), pin::pin_current_thread);
        pinned.map_err(|refused| BenchError::Settings(format!("--core: {refused}")))
    }

    fn measure(
        &self,
        schedule: Schedule,
        sender: &mut Sender<'_>,
        results: &mut Results,
        cli: CliOutput,
    ) -> Result<(), BenchError> {
        let (rate, warmup_ns) = (schedule.rate, schedule.warmup_ns);
        cli.note(&format!(
            "sending {} messages per second to member {}",
            grouped(rate),
            sender.leader_member_id()
        ));
        let (pauses, stages) = results.sweep.on_own_cores(|| {
            let stages = results
                .members
                .clone()
                .map(|it| StageWatch::start(it, warmup_ns));
            (PauseWatch::start(warmup_ns), stages)
        })?;
        let (mut stages, mut recorder) = (stages.transpose()?, results.sweep.begin(schedule)?);
        let sent = sender.run(&mut recorder);
        let pauses = pauses.finish();
        stages.iter_mut().for_each(StageWatch::stop);
        let sent =
            sent.and_then(|()| sender.wait_until(|| stages.iter().all(StageWatch::is_finished)));
        if sent.is_ok() || recorder.has_latencies() {
            match stages.map(StageWatch::finish) {
                Some(Ok(times)) => {
                    self.out
                        .iter()
                        .try_for_each(|it| stages::write(it, rate, &times))?;
                    results.stages.push((rate, times));
                }
                Some(Err(why)) => cli.note(&format!("--stages: {why}")),
                None => {}
            }
            results.pauses.push((rate, pauses));
            let missing = results.sweep.finish(recorder)?.step.no_response();
            sent?;
            return missing.map_or(Ok(()), |why| Err(self.without_response(rate, why)));
        }
        sent
    }

    /// Returns the error for a rate whose figures say nothing about the service's work.
    fn without_response(&self, rate: u64, why: NoResponse) -> BenchError {
        let text = match why {
            NoResponse::OnlyRejections if self.hex => {
                "every request was rejected. Check that each line is a request in the service's \
                 encoding, that its version is active, and that the service has the state that it needs"
            }
            NoResponse::OnlyRejections => {
                "every request was rejected. Each line is sent as text; if the file has hexadecimal \
                 digits, add --hex"
            }
            NoResponse::NoReply => {
                "no request had a reply after the warm-up. Check the cluster with `taranis cluster status`"
            }
        };
        BenchError::Failed(format!("--rate {rate}: {text}"))
    }
}
