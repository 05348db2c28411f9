//! The `replay` command, which runs a program's service over a recorded log.

use std::{
    io::{self, BufWriter, Write},
    panic::{self, AssertUnwindSafe},
    path::PathBuf,
    process::ExitCode,
};

use clap::Args;
use taranis_runtime::config::system_environment;

use crate::{
    admin::output::has_reader,
    node::{NodeError, NodeSettings},
    program::number,
    replay::{Event, EventKind, RecordedLog, Replay, text::describe},
    service::{
        ClusteredService, Output,
        typed::{MessageKind, TypedService, types_of},
    },
};

/// Run the service over the log of a member or a backup, and print each event with what the service sends.
///
/// The node may be running. Nothing is written, and nothing times out, so a debugger may stop the replay.
#[derive(Debug, Args)]
pub(super) struct ReplayFlags {
    /// A directory with the subdirectories `cluster` and `archive`, such as DIR/node-0 after `dev --dir DIR`.
    #[arg(
        value_name = "DIR",
        required_unless_present = "config",
        conflicts_with = "config"
    )]
    dir: Option<PathBuf>,
    /// The node's settings file. Run the command in the node's working directory.
    #[arg(long, value_name = "FILE")]
    config: Vec<PathBuf>,
    /// Start from the snapshot at this log position. Default: the beginning of the log, or else the oldest
    /// snapshot that the log continues.
    #[arg(long, value_name = "POSITION", value_parser = number::<i64>(0..=i64::MAX as u64))]
    snapshot: Option<i64>,
    /// End with the event at this log position.
    #[arg(long, value_name = "POSITION", value_parser = number::<i64>(0..=i64::MAX as u64))]
    to: Option<i64>,
}

impl ReplayFlags {
    pub(super) fn run(&self, service: impl ClusteredService) -> Result<ExitCode, NodeError> {
        let mut replay = Replay::new(&self.open()?, service)?;
        let mut out = BufWriter::new(io::stdout().lock());
        let run = AssertUnwindSafe(|| print_steps(&mut replay, &mut out));
        // The panic's own message may come before lines that were still buffered.
        let printed = panic::catch_unwind(run).map_err(|_| NodeError::Fault {
            by: "the service".to_owned(),
            why: format!(
                "it has panicked in the entry at log position {0}. To see that entry, run `taranis \
                 cluster log --from {0} --to {0}` with the same directories",
                replay.position
            ),
        })??;
        has_reader(printed.and_then(|()| out.flush()))?;
        Ok(ExitCode::SUCCESS)
    }

    fn open(&self) -> Result<RecordedLog, NodeError> {
        let settings = match &self.dir {
            Some(dir) => NodeSettings::default().with_data_dir(dir),
            None => NodeSettings::load(&self.config, system_environment, &[])?,
        };
        let log = RecordedLog::open(&settings.cluster.context.dir, &settings.archive.storage.dir)?;
        let oldest = || {
            let mut usable = log.snapshots().into_iter();
            usable.find(|at| log.ensure_kept(*at).is_ok() && log.ensure_kept(0).is_err())
        };
        let snapshot = self.snapshot.or_else(oldest);
        let log = snapshot.into_iter().fold(log, RecordedLog::with_snapshot);
        Ok(log.until_position(self.to.unwrap_or(i64::MAX)))
    }
}

/// Prints the rest of the replay and the final digest, until the output fails.
fn print_steps(
    replay: &mut Replay<impl ClusteredService>,
    out: &mut impl Write,
) -> Result<io::Result<()>, NodeError> {
    let mut printed = Ok(());
    while printed.is_ok()
        && let Some(step) = replay.step()?
    {
        let (event, outputs) = (step.event.clone(), step.outputs.to_vec());
        let typed = types_of(replay.service(), replay.version());
        let text = typed.and_then(|it| named_event(it, &event));
        let text = text.unwrap_or_else(|| event.to_string());
        printed = writeln!(out, "{:>12}  {text}", event.position).and_then(|()| {
            let mut sent = outputs.iter().map(|output| {
                let named = typed.and_then(|it| named_output(it, output));
                named.unwrap_or_else(|| describe(output, 0, false))
            });
            sent.try_for_each(|text| writeln!(out, "{:14}  sends {text}", ""))
        });
    }
    let digest = match types_of(replay.service(), replay.version()) {
        Some(typed) => typed.hash(usize::MAX).and_then(|it| Some(it.ok()?.value)),
        None => replay.service().digest(),
    };
    let digest = digest.map(|it| format!("the state's digest is {it:#018x}\n"));
    Ok(printed.and_then(|()| out.write_all(digest.unwrap_or_default().as_bytes())))
}

fn named_event(typed: &dyn TypedService, event: &Event) -> Option<String> {
    let message = (event.kind == EventKind::Message).then_some(&event.payload)?;
    let request = typed.describe(MessageKind::Request, message)?;
    Some(match event.session_id {
        Some(id) => format!("message session={id} {request}"),
        None => format!("message {request}"),
    })
}

fn named_output(typed: &dyn TypedService, output: &Output) -> Option<String> {
    let (kind, message, place) = match output {
        Output::Response {
            session_id,
            message,
        } => (
            MessageKind::Response,
            message,
            format!("to session {session_id}"),
        ),
        Output::Notification {
            session_id,
            message,
        } => (
            MessageKind::Event,
            message,
            format!("as a notification of session {session_id}"),
        ),
        Output::Message(message) => (MessageKind::Request, message, "to the cluster".into()),
        Output::Published(message) => (MessageKind::Event, message, "in the output stream".into()),
        Output::Timer { .. } | Output::Rejection(_) => return None,
    };
    Some(format!("{} {place}", typed.describe(kind, message)?))
}
