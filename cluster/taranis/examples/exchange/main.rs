//! A small exchange: a matching engine, a gateway that pipelines orders, and a drop copy of its fills.
//! `docs/output.md` describes it.

pub mod book;
mod drop_copy;
mod gateway;

use std::{env, error::Error, os::fd::BorrowedFd, path::Path, time::Duration};

use rustix::event::{PollFd, PollFlags, poll};
use taranis::client::{Aeron, SharedClient};
use taranis::cluster::{ClusterClient, ClusterContext};
use taranis::node::{NodeBuilder, NodeSettings, run_member};

const MEMBERS: &str = "0,localhost:9002,localhost:9003,localhost:9004,localhost:0,localhost:8010";
const USAGE: &str = "usage: exchange member | driver | gateway ID_FILE ORDERS | drop-copy FILE";

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    run(&arguments.iter().map(String::as_str).collect::<Vec<_>>())
}

/// By default, the clients use the media driver of a cluster with one member.
pub fn run(arguments: &[&str]) -> Result<(), Box<dyn Error>> {
    let client = || -> Result<_, Box<dyn Error>> {
        let context = ClusterContext::new("0=localhost:9002").with_env()?;
        Ok((SharedClient::from_env()?, ClusterClient::new(context)?))
    };
    match arguments {
        ["member"] => {
            let settings = NodeSettings::default().with_members(MEMBERS.parse()?);
            run_member(&settings.with_env()?, book::Book::default)?;
        }
        ["driver"] => {
            let (settings, mut builder) =
                (NodeSettings::default().with_env()?, NodeBuilder::new()?);
            builder.add_driver(&settings)?;
            builder.run(&settings.process)?.wait()?;
        }
        ["gateway", file, orders] => gateway::run(client()?, Path::new(file), orders.parse()?)?,
        ["drop-copy", file] => drop_copy::run(client()?, Path::new(file))?,
        _ => return Err(USAGE.into()),
    }
    Ok(())
}

/// Fails once the media driver is gone. A cluster client would wait to be polled with a new Aeron client.
fn check_driver(aeron: &Aeron) -> Result<(), Box<dyn Error>> {
    if aeron.is_closed() {
        return Err("the media driver is gone".into());
    }
    Ok(())
}

/// Waits in `poll`, to which an application would add its own sockets.
fn wait(descriptor: BorrowedFd<'_>, timeout: Duration) -> Result<(), Box<dyn Error>> {
    let mut descriptors = [PollFd::from_borrowed_fd(descriptor, PollFlags::IN)];
    match poll(&mut descriptors, Some(&timeout.try_into()?)) {
        Ok(_) | Err(rustix::io::Errno::INTR) => Ok(()),
        Err(error) => Err(error.into()),
    }
}
