//! A consumer that copies the output stream to a file. Each line begins with its cursor, so that the
//! file itself says where to resume.

use std::{error::Error, fs::OpenOptions, io::Read as _, io::Write as _, path::Path};

use taranis::cluster::{ClusterClient, Consumer, Cursor};
use taranis::{Now, client::SharedClient};

use super::{check_driver, wait};

/// Copies the stream until the process is ended.
pub fn run(
    (shared, client): (SharedClient, ClusterClient),
    path: &Path,
) -> Result<(), Box<dyn Error>> {
    let mut file = OpenOptions::new()
        .read(true)
        .append(true)
        .create(true)
        .open(path)?;
    let mut lines = String::new();
    file.read_to_string(&mut lines)?;
    // A crash may have cut the last line short.
    lines.truncate(lines.rfind('\n').map_or(0, |at| at + 1));
    file.set_len(lines.len() as u64)?;
    let last = lines.lines().last().and_then(|line| line.split(' ').next());
    let cursor = last.map_or(Ok(Cursor::START), str::parse)?;

    let (aeron, mut consumer) = (shared.aeron(), Consumer::new(client, cursor));
    loop {
        lines.clear();
        consumer.poll(aeron, Now::read(), |message, cursor| {
            lines += &format!("{cursor} {}\n", message.escape_ascii());
        })?;
        file.write_all(lines.as_bytes())?;
        check_driver(aeron)?;
        let timeout = consumer.prepare_to_wait(aeron, Now::read());
        wait(consumer.descriptor()?, timeout)?;
    }
}
