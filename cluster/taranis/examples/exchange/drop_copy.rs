//! A consumer that copies the output stream to a file. Each line begins with its cursor, so that the
//! file itself says where to resume.

use std::{error::Error, fs::OpenOptions, io::Read as _, io::Write as _};

use taranis::{
    cluster::{Cursor, endpoints_from_env},
    typed::Consumer,
};

use super::{ENDPOINTS, book::Book};

/// Copies the stream until the process is ended.
pub fn run(path: &str) -> Result<(), Box<dyn Error>> {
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
    for received in Consumer::<Book>::connect(&endpoints_from_env(ENDPOINTS), cursor)? {
        let (event, cursor) = received?;
        file.write_all(format!("{cursor} {event:?}\n").as_bytes())?;
    }
    Ok(())
}
