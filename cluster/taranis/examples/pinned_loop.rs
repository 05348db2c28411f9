// A single-member echo cluster whose whole data path spins on the main thread, pinned to a core.
// For the lowest latency, isolate that core from the kernel's scheduler and from interrupts.
use std::error::Error;

use taranis::cluster::{ClientSession, Cluster, ClusteredService, ServiceError};
use taranis::node::{NodeSettings, Supervisor};
use taranis::{CycleStatus, pin};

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
    // Threads that the node starts later do not inherit this affinity.
    let core = *pin::allowed_cores().last().ok_or("no core is allowed")?;
    pin::pin_current_thread(core)?;
    println!("the data path spins on core {}", core.0);

    let reason = Supervisor::new()?.run(|builder| {
        let builder = builder.with_member(&settings, Echo)?;
        let mut node = builder.invoke_data_path(&settings.process)?;
        while let CycleStatus::Worked(work) = node.cycle()? {
            // Do the application's own work here. It must not block.
            if work == 0 {
                std::hint::spin_loop();
            }
        }
        Ok::<_, Box<dyn Error>>(node.wait()?)
    })?;
    println!("ended by {}", reason.why);
    Ok(())
}
