//! A single-threaded Taranis driver process with Aeron's default settings.

use std::{io, path::Path};

use taranis_cluster::node::{NodeBuilder, ThreadingMode};

use super::print_line;
use crate::error::BenchError;

/// Runs a driver in `dir` until standard input closes.
pub(super) fn driver(dir: &Path) -> Result<(), BenchError> {
    let mut settings = super::settings()?;
    settings.driver.dir = Some(dir.to_owned());
    settings.process.threading_mode = ThreadingMode::Shared;
    let mut parts = NodeBuilder::without_signals();
    parts.add_driver(&settings)?;
    let running = parts.run(&settings.process)?;
    print_line(&format!("READY {}", running.backend()))?;
    io::copy(&mut io::stdin(), &mut io::sink()).map_err(BenchError::system("standard input"))?;
    Ok(())
}
