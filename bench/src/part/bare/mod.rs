//! The floors of a comparison. Each does the work of one scenario with raw sockets, files and
//! shared memory, on as many threads as Taranis has there, but without a protocol.

#![expect(
    clippy::disallowed_types,
    reason = "the floors use raw sockets, files and atomics instead of the Taranis runtime"
)]

mod batches;
pub(super) mod cluster;
pub(super) mod file;
pub(super) mod flow;
pub(super) mod lines;
mod seal;
pub(super) mod trips;

use std::{io, path::Path};

use taranis_runtime::runner::end_waits_on_time;

use self::batches::Writes;
use super::serve;
use crate::error::BenchError;

/// Runs the floor of a cluster at sync level 1, with a member in each folder.
pub(super) fn synced(folders: &[&str]) -> Result<(), BenchError> {
    let folders: Vec<_> = folders.iter().map(Path::new).collect();
    end_waits_on_time();
    serve(|command| batches::measure(&folders, Writes::Zeroed, command.plan))
}

/// Returns the result of a call on a non-blocking socket, or `None` if the call would block.
pub(super) fn done<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
        Err(error) => Err(error),
    }
}

#[cold]
pub(super) fn socket_error(cause: io::Error) -> BenchError {
    BenchError::system("UDP socket on 127.0.0.1")(cause)
}
