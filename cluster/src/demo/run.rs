//! The main sequence of a demo run, from starting the nodes to stopping them.

use std::{
    io::{self, Write},
    path::Path,
};

use taranis_runtime::runner::end_waits_on_time;

use super::{
    client::Client,
    error::DemoError,
    floor,
    load::Load,
    nodes::{
        configs::{self, CANVASS_TIMEOUT, ELECTION_TIMEOUT, HEARTBEAT_TIMEOUT, NEW_LEADER_TIMEOUT},
        directories::Directories,
        supervisor::Supervisor,
    },
    options::{Options, Sizes},
    replacement::replace_follower,
    report::Report,
};
use crate::{admin::output::grouped, program::ResultFile};

/// The number of samples used to measure the machine's latency floor.
const FLOOR_SAMPLES: usize = 500;

/// Runs the demo, writing its progress and report to `output`. Blocks until the run is over, and
/// returns the report even if the verification fails.
///
/// # Errors
/// Returns [`DemoError`] if the run could not be completed. In every case, all child processes are
/// stopped and all directories except that of `--dir` are removed.
pub fn run(options: &Options, output: &mut dyn Write) -> Result<Report, DemoError> {
    end_waits_on_time();
    let directories = Directories::make(options.dir.as_deref())?;
    // Prepare the JSON file after the directories, because it may be inside one of them.
    let json = options.json.as_deref().map(prepare).transpose()?;
    let mut client = Client::start(
        &configs::driver(&directories.client()),
        options.signals.clone(),
    )?;
    let mut supervisor = Supervisor::new(options, output, &mut client);
    supervisor.print_line(&introduction(options, &directories))?;
    let mut report = Report::default();
    let mut load = supervisor.begin(&directories, &mut report)?;
    play(&mut load, &mut report)?;
    let mut supervisor = load.end(&mut report)?;
    let floor = floor::four_hops(FLOOR_SAMPLES).map_err(DemoError::system("UDP sockets"))?;
    report.take_floor(&floor);
    // Print the report first, so that it is shown even if the JSON file cannot be written.
    supervisor.print_line(&report.to_text())?;
    if let (Some(json), Some(path)) = (json, &options.json) {
        json.write(&report.to_json()).map_err(of_json(path))?;
    }
    Ok(report)
}

fn prepare(json: &Path) -> Result<ResultFile, DemoError> {
    ResultFile::prepare(json).map_err(of_json(json))
}

fn of_json(path: &Path) -> impl FnOnce(io::Error) -> DemoError {
    DemoError::system(format!("--json {}", path.display()))
}

fn introduction(options: &Options, directories: &Directories) -> String {
    let Options {
        messages,
        rate,
        sizes: Sizes { min, max },
        ..
    } = options;
    let (messages, rate) = (grouped(messages), grouped(rate));
    let replacement = if options.replaces_member {
        "A fourth replaces one of them. "
    } else {
        ""
    };
    format!(
        "Three nodes on this machine elect a leader and process {messages} bids. {replacement}Halfway through, the leader is killed.\n\n\
             \x20 bids         {rate} per second, {min} to {max} bytes each\n\
             \x20 timeouts     leader heartbeat {HEARTBEAT_TIMEOUT}, election {ELECTION_TIMEOUT}, startup canvass {CANVASS_TIMEOUT}; \
             the client waits {NEW_LEADER_TIMEOUT} for a new leader\n\
             \x20 directories  {}\n",
        directories.describe()
    )
}

/// Sends all bids, makes the changes and injects the failures meanwhile, and verifies the result.
fn play(load: &mut Load<'_>, report: &mut Report) -> Result<(), DemoError> {
    let (tenth, half) = (load.bids.count() / 10, load.bids.count() / 2);
    load.bids.hold_from(load.bids.count() - half / 2);
    load.work_until("the first bids to be answered", |load| {
        (load.bids.acknowledged() >= tenth).then_some(())
    })?;
    if let Some(spare) = load.supervisor.spare.clone() {
        replace_follower(load, spare)?;
    }
    load.work_until("half of the bids to be answered", |load| {
        (load.bids.acknowledged() >= half).then_some(())
    })?;
    load.kill_and_restart(report)?;
    load.finish_bids()?;
    load.wipe_follower(report)?;
    (report.verdict, report.first_state) = load.verify()?;
    Ok(())
}
