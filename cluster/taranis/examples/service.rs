// A single-member cluster that numbers messages. After Ctrl-C and a restart, the count continues.
use std::error::Error;

use taranis::cluster::{ClientSession, Cluster, ClusteredService, ServiceError};
use taranis::node::{NodeSettings, run_member};

const MEMBERS: &str = "0,localhost:9002,localhost:9003,localhost:9004,localhost:0,localhost:8010";

struct Count(u64);

impl ClusteredService for Count {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        _timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        self.0 += 1;
        if let Some(session) = session {
            let answer = format!("{} is number {}", message.escape_ascii(), self.0);
            session.send(cluster, answer.as_bytes())?;
        }
        Ok(())
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let settings = NodeSettings::default().with_members(MEMBERS.parse()?);
    let settings = settings.with_env()?;
    let reason = run_member(&settings, || Count(0))?;
    println!("ended by {}", reason.why);
    Ok(())
}
