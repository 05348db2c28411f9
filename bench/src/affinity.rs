//! Chooses the cores on which new threads and processes run, which inherit them from their creator.

use nix::{
    sched::{CpuSet, sched_getaffinity, sched_setaffinity},
    unistd::Pid,
};
use taranis_runtime::pin::Core;

use crate::error::BenchError;

const THIS_THREAD: Pid = Pid::from_raw(0);

/// Runs `start` with this thread restricted to `cores`.
pub(crate) fn on_cores<T>(cores: &[Core], start: impl FnOnce() -> T) -> Result<T, BenchError> {
    let before = sched_getaffinity(THIS_THREAD).map_err(refused)?;
    restrict_to(cores)?;
    let started = start();
    sched_setaffinity(THIS_THREAD, &before).map_err(refused)?;
    Ok(started)
}

/// Restricts this thread to `cores`.
pub(crate) fn restrict_to(cores: &[Core]) -> Result<(), BenchError> {
    let mut mask = CpuSet::new();
    let added = cores.iter().try_for_each(|core| mask.set(core.0));
    added
        .and_then(|()| sched_setaffinity(THIS_THREAD, &mask))
        .map_err(refused)
}

fn refused(errno: nix::Error) -> BenchError {
    BenchError::system("CPU affinity")(errno.into())
}
