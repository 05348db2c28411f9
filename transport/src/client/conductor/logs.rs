//! The client's table of mapped log buffers (spec 05 §2.4).
//!
//! Mappings are shared within a client, so an IPC image and its publication use the same one.

use std::{
    collections::{BTreeMap, VecDeque},
    io,
    path::Path,
};

use taranis_runtime::{
    io::{BlockingOp, BlockingOps, CompletionQueue, Outcome, Ticket, completions},
    mem::{Region, RegionMapper},
};

use super::prefaults::Prefaults;
use crate::{client::error::ClientError, log::LogBuffer};

/// The mapped log buffers, keyed by a publication's original registration id or an image's
/// correlation id.
///
/// A mapping lives as long as any handle to it, so removing an entry is always safe. Released
/// mappings linger, so that the conductor normally does the unmapping rather than a polling thread.
#[derive(Debug, Default)]
pub(super) struct Logs {
    /// Mappings that were requested but that no publication or image uses yet.
    arriving: BTreeMap<i64, Arrival>,
    in_use: BTreeMap<i64, Shared>,
    lingering: VecDeque<(i64, Region)>,
    linger_ns: i64,
    pre_touch: bool,
    pub(super) prefaults: Prefaults,
}

/// How the conductor maps and unmaps log buffers, which may block.
#[derive(Debug)]
pub(super) enum Mapper<'a> {
    /// Directly on the conductor's thread. Only its own client is delayed.
    Now(&'a RegionMapper),
    /// Through blocking operations that are queued and complete in a later duty cycle, for a
    /// conductor that shares its thread with other agents.
    Later(&'a mut BlockingOps),
}

#[derive(Debug)]
enum Arrival {
    Mapping(Ticket),
    Touching(Ticket, Region),
    Here(io::Result<Region>),
}

#[derive(Debug)]
struct Shared {
    region: Region,
    users: usize,
}

impl Logs {
    pub(super) fn new(linger_ns: i64, pre_touch: bool) -> Self {
        Self {
            linger_ns,
            pre_touch,
            ..Self::default()
        }
    }

    /// Returns whether [`Self::acquire`] may be called for this log buffer. Starts mapping the file
    /// if needed.
    pub(super) fn prepare(&mut self, id: i64, path: &Path, mapper: &mut Mapper<'_>) -> bool {
        if self.in_use.contains_key(&id) {
            return true;
        }
        if let Some(arrival) = self.arriving.get(&id) {
            return matches!(arrival, Arrival::Here(_));
        }
        match mapper {
            Mapper::Now(names) => {
                let region = names.open(path);
                if let (Ok(region), true) = (&region, self.pre_touch) {
                    region.touch();
                }
                self.arriving.insert(id, Arrival::Here(region));
                true
            }
            Mapper::Later(blocking_ops) => {
                let path = path.to_owned();
                // If too many operations are in flight, a later duty cycle retries.
                if let Ok(ticket) = blocking_ops.ask(BlockingOp::OpenShared { path }) {
                    self.arriving.insert(id, Arrival::Mapping(ticket));
                }
                false
            }
        }
    }

    /// Collects the completions of the blocking operations that map and pre-touch log buffers.
    pub(super) fn take_arrivals(
        &mut self,
        mail: &mut CompletionQueue,
        blocking_ops: &mut BlockingOps,
    ) {
        for arrival in self.arriving.values_mut() {
            let (Arrival::Mapping(ticket) | Arrival::Touching(ticket, _)) = arrival else {
                continue;
            };
            let Some(outcome) = completions::take_outcome(mail, *ticket) else {
                continue;
            };
            *arrival = match (&*arrival, outcome) {
                (Arrival::Mapping(_), Outcome::Region(region)) if self.pre_touch => {
                    Arrival::touching(region, blocking_ops)
                }
                (Arrival::Mapping(_), Outcome::Region(region)) => Arrival::Here(Ok(region)),
                (Arrival::Touching(_, region), _) => Arrival::Here(Ok(region.clone())),
                (_, Outcome::Failed(failure)) => Arrival::Here(Err(failure.into())),
                (_, other) => Arrival::Here(Err(io::Error::other(format!("{other:?}")))),
            };
        }
    }

    /// Drops the mappings that were requested but never acquired.
    pub(super) fn forget_arrivals(&mut self) {
        self.arriving.clear();
    }

    /// Adds a user to a mapping that [`Self::prepare`] reported as ready, and validates it as a log
    /// buffer.
    pub(super) fn acquire(&mut self, id: i64, path: &Path) -> Result<LogBuffer, ClientError> {
        let region = match (self.in_use.get(&id), self.arriving.remove(&id)) {
            (Some(shared), _) => Ok(shared.region.clone()),
            (None, Some(Arrival::Here(region))) => region,
            (None, _) => Err(io::ErrorKind::NotFound.into()),
        };
        let region = region.map_err(|source| ClientError::OpenLog {
            path: path.to_owned(),
            source,
        })?;
        let log = LogBuffer::attach(region.clone()).map_err(|source| ClientError::Log {
            path: path.to_owned(),
            source: source.into(),
        })?;
        let shared = self.in_use.entry(id).or_insert(Shared { region, users: 0 });
        shared.users += 1;
        if shared.users == 1 {
            self.prefaults.add(id, &log);
        }
        Ok(log)
    }

    /// Removes one user of a mapping. After the last user is gone, the mapping lingers.
    pub(super) fn release(&mut self, id: i64, now_ns: i64) {
        let Some(shared) = self.in_use.get_mut(&id) else {
            return;
        };
        shared.users -= 1;
        if shared.users == 0
            && let Some(shared) = self.in_use.remove(&id)
        {
            self.prefaults.remove(id);
            let until_ns = now_ns.saturating_add(self.linger_ns);
            self.lingering.push_back((until_ns, shared.region));
        }
    }

    /// Drops the mappings whose linger time has elapsed.
    pub(super) fn expire(&mut self, now_ns: i64, mapper: &mut Mapper<'_>) {
        while let Some((until_ns, _)) = self.lingering.front()
            && *until_ns <= now_ns
            && let Some((_, region)) = self.lingering.pop_front()
        {
            if let Mapper::Later(blocking_ops) = mapper {
                // If too many operations are in flight, the region is dropped on this thread.
                let _ = blocking_ops.ask(BlockingOp::Free { region });
            }
        }
    }

    /// Releases all mappings, so that the next [`Self::expire`] drops them without lingering.
    pub(super) fn release_all(&mut self) {
        self.arriving.clear();
        self.prefaults = Prefaults::default();
        let in_use = std::mem::take(&mut self.in_use).into_values();
        self.lingering
            .extend(in_use.map(|shared| (i64::MIN, shared.region)));
        for (until_ns, _) in &mut self.lingering {
            *until_ns = i64::MIN;
        }
    }
}

impl Arrival {
    fn touching(region: Region, blocking_ops: &mut BlockingOps) -> Self {
        let its = region.clone();
        match blocking_ops.ask(BlockingOp::Touch { region: its }) {
            Ok(ticket) => Self::Touching(ticket, region),
            // If too many operations are in flight, skip pre-touching and take the page faults
            // later.
            Err(_) => Self::Here(Ok(region)),
        }
    }
}
