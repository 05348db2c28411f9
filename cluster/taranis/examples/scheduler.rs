// A single-member echo cluster on one thread, with a scheduler that favours the consensus module.
use std::error::Error;

use taranis::cluster::{ClientSession, Cluster, ClusteredService, ServiceError};
use taranis::node::{NodeSettings, Supervisor, ThreadingMode};
use taranis::scheduler::{Agents, Scheduler};

const MEMBERS: &str = "0,localhost:9002,localhost:9003,localhost:9004,localhost:0,localhost:8010";

struct Echo;

impl ClusteredService for Echo {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        _timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        if let Some(session) = session {
            session.send(cluster, message)?;
        }
        Ok(())
    }
}

/// Gives the consensus module another turn after each other agent that has done work.
#[derive(Default)]
struct ConsensusFirst {
    /// The module's index on this thread, if it is there. It is looked up in the first cycle.
    module: Option<Option<usize>>,
}

impl Scheduler for ConsensusFirst {
    fn run_cycle(&mut self, agents: &mut Agents<'_>) {
        let is_module = |index: &usize| agents.name(*index).starts_with("consensus-module");
        let find = || (0..agents.count()).rfind(is_module);
        let module = *self.module.get_or_insert_with(find);
        for index in 0..agents.count() {
            let has_worked = agents.run_if_ready(index).is_some_and(|work| work > 0);
            if let Some(module) = module.filter(|module| has_worked && *module != index) {
                agents.run_if_ready(module);
            }
        }
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let settings = NodeSettings::default()
        .with_members(MEMBERS.parse()?)
        .with_threading_mode(ThreadingMode::OneCore)
        .with_env()?;
    let reason = Supervisor::new()?.run(|mut builder| {
        builder.set_scheduler(ConsensusFirst::default);
        let builder = builder.with_member(&settings, Echo)?;
        builder.run(&settings.process)?.wait()
    })?;
    println!("ended by {}", reason.why);
    Ok(())
}
