// A single-member echo cluster. The consensus module runs on this program's main thread.
use std::error::Error;

use taranis::cluster::{ClientSession, Cluster, ClusteredService, ServiceError};
use taranis::node::{NodeSettings, Supervisor};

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

fn main() -> Result<(), Box<dyn Error>> {
    let settings = NodeSettings::default().with_members(MEMBERS.parse()?);
    let settings = settings.with_env()?;
    let reason = Supervisor::new()?.run(|builder| {
        let builder = builder.with_member(&settings, Echo)?;
        let mut node = builder.invoke(&settings.process, &["consensus*"])?;
        let mut idle = taranis::IdleStrategy::BACKOFF;
        while let taranis::CycleStatus::Worked(work) = node.cycle()? {
            idle.pause(work); // Do the application's own work here too.
        }
        Ok::<_, Box<dyn Error>>(node.wait()?)
    })?;
    println!("ended by {}", reason.why);
    Ok(())
}
