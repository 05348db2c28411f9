//! A gateway with many orders in flight. After a restart, it continues where the cluster is.

use std::{error::Error, fs, io::ErrorKind, io::Write as _, path::Path, time::Duration};

use rustix::event::{PollFd, PollFlags, poll};
use taranis::cluster::{ClientDriver, ClientEvent, ClusterError, client_of};
use taranis::{Now, typed::encode};

use super::{ENDPOINTS, book::Order};

const WINDOW: usize = 1_024;
/// The example's orders arrive at this interval.
const INTERVAL: Duration = Duration::from_micros(200);

/// Sends orders until the cluster has `total` of them.
pub fn run(id_file: &Path, total: u64) -> Result<(), Box<dyn Error>> {
    let driver = ClientDriver::find_or_start()?;
    let (shared, client) = (driver.connect()?, client_of(ENDPOINTS)?);
    let mut client = match fs::read_to_string(id_file) {
        Ok(text) => client.resume(text.parse()?, WINDOW),
        Err(error) if error.kind() == ErrorKind::NotFound => client.with_window(WINDOW),
        Err(error) => return Err(error.into()),
    };
    let (aeron, mut offered, mut due_ns) = (shared.aeron(), None, Now::read().mono_ns);
    loop {
        let now = Now::read();
        let polled = client.poll(aeron, now, |event| {
            if let ClientEvent::ResponsesLost { first, last, .. } = event {
                println!("orders {first} to {last} were applied, but their responses are lost");
            }
        });
        match polled {
            Ok(_) => {}
            // The client keeps asking.
            Err(error @ ClusterError::ExactlyOnceUnavailable { .. }) => eprintln!("{error}"),
            Err(error) => return Err(error.into()),
        }
        if let (Some(committed), Some(id)) = (client.committed(), client.caller_id()) {
            if offered.is_none() {
                store(id_file, &id.to_string())?;
            }
            let offered = offered.get_or_insert(committed);
            if committed >= total {
                println!("{committed} orders are committed");
                client.close(now);
                return Ok(());
            }
            while *offered < total && due_ns <= now.mono_ns {
                let order = encode(&Order::sample(*offered as i64 + 1))?;
                if client.offer(&order, now).is_err() {
                    break;
                }
                (*offered, due_ns) = (*offered + 1, due_ns + INTERVAL.as_nanos() as i64);
            }
        }
        if aeron.is_closed() {
            return Err("the media driver is gone".into());
        }
        // An application would add its own sockets.
        let timeout = client.prepare_to_wait(aeron, now).min(5 * INTERVAL);
        let descriptor = PollFd::from_borrowed_fd(client.descriptor()?, PollFlags::IN);
        rustix::io::retry_on_intr(|| {
            poll(&mut [descriptor.clone()], timeout.try_into().ok().as_ref())
        })?;
    }
}

/// Replaces a file in such a way that a crash leaves its old text or the new one.
#[expect(
    clippy::disallowed_types,
    reason = "the gateway is no agent, and may block"
)]
fn store(path: &Path, text: &str) -> std::io::Result<()> {
    let staging = path.with_extension("new");
    let mut file = fs::File::create(&staging)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(staging, path)?;
    fs::File::open(path.with_file_name("."))?.sync_all()
}
