//! Drivers and nodes whose duty cycles run on a measuring thread.

use std::{thread, time::Duration};

use taranis_cluster::node::{Invoked, NodeBuilder};
use taranis_runtime::{halt::HaltReason, invoker::CycleStatus};
use taranis_transport::client::{Client, Context, Handlers};

use super::site::{self, Site};
use crate::{
    error::{BenchError, STALL_TIMEOUT, check_stall},
    stopwatch::Stopwatch,
};

/// The sleep of a set-up without work, which leaves the core to helper threads.
const PAUSE: Duration = Duration::from_micros(20);

/// Creates a driver whose conductor, sender and receiver the caller invokes. `more` adds settings.
pub(super) fn driver(site: &Site, more: &[&str]) -> Result<Invoked, BenchError> {
    let mut own = site::driver(&site.aeron_dir);
    own.extend(more.iter().copied().map(str::to_owned));
    let settings = site.settings(&own)?;
    let mut builder = NodeBuilder::without_signals();
    builder.add_driver(&settings)?;
    Ok(builder.invoke(&settings.process, &["conductor", "sender", "receiver"])?)
}

/// Connects a client to the driver of `site`.
pub(super) fn client(site: &Site) -> Result<Client, BenchError> {
    let context = Context::new(&site.aeron_dir);
    Ok(Client::launch(context, Handlers::default())?)
}

/// Runs one duty cycle and returns its work count.
#[inline]
pub(super) fn cycle(node: &mut Invoked) -> Result<usize, BenchError> {
    match node.cycle() {
        Ok(CycleStatus::Worked(work)) => Ok(work),
        Ok(CycleStatus::Ended) | Err(_) => Err(ended(node)),
    }
}

/// Returns the error for a node that no longer runs.
#[cold]
pub(super) fn ended(node: &Invoked) -> BenchError {
    match node.reason() {
        Some(HaltReason { by, why }) => BenchError::DriverEnded { by, why },
        None => BenchError::GivenUp,
    }
}

/// Runs the duty cycles of `nodes` until `condition` returns a value. `what` names the step in the
/// error after a timeout.
pub(super) fn until<T>(
    what: &'static str,
    nodes: &mut [Invoked],
    mut condition: impl FnMut() -> Result<Option<T>, BenchError>,
) -> Result<T, BenchError> {
    let clock = Stopwatch::new();
    loop {
        if let Some(value) = condition()? {
            return Ok(value);
        }
        check_stall(what, clock.ns(), STALL_TIMEOUT)?;
        if nodes.iter_mut().map(cycle).sum::<Result<usize, _>>()? == 0 {
            thread::park_timeout(PAUSE);
        }
    }
}
