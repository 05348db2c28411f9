//! The client's table of mapped log buffers (spec 05 §2.4).
//!
//! Mappings are shared within a client, so an IPC image and its publication use the same one.

use std::{
    collections::{BTreeMap, VecDeque},
    io,
    path::Path,
};

use taranis_runtime::{
    io::{BlockingOp, BlockingOps, CompletionQueue, Outcome, Ticket},
    mem::{Region, RegionMapper},
};

use crate::{client::error::ClientError, log::LogBuffer};

/// Log buffers by their id: original registration id of a publication, correlation id of an image.
///
/// Memory lives as long as any handle on it, so dropping here is always safe. What is released lingers, so that as a rule it
/// is the conductor that unmaps, not a thread that polls.
#[derive(Debug)]
pub(super) struct Logs {
    /// Asked for, and not used yet.
    arriving: BTreeMap<i64, Arrival>,
    in_use: BTreeMap<i64, Shared>,
    lingering: VecDeque<(i64, Region)>,
    linger_ns: i64,
    pre_touch: bool,
}

/// How a conductor has its logs mapped and unmapped, which may block.
#[derive(Debug)]
pub(super) enum Mapper<'a> {
    /// By itself: nobody but its own client waits meanwhile.
    Now(&'a RegionMapper),
    /// As a chore, where it shares its thread.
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
            arriving: BTreeMap::new(),
            in_use: BTreeMap::new(),
            lingering: VecDeque::new(),
            linger_ns,
            pre_touch,
        }
    }

    /// Whether [`Self::acquire`] may be called; has the file mapped if not.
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
            Mapper::Later(chores) => {
                let path = path.to_owned();
                // With too many under way, it is asked for in a later turn.
                if let Ok(ticket) = chores.ask(BlockingOp::OpenShared { path }) {
                    self.arriving.insert(id, Arrival::Mapping(ticket));
                }
                false
            }
        }
    }

    /// Takes what came of the chores.
    pub(super) fn take_arrivals(&mut self, mail: &mut CompletionQueue, chores: &mut BlockingOps) {
        for arrival in self.arriving.values_mut() {
            let (Arrival::Mapping(ticket) | Arrival::Touching(ticket, _)) = arrival else {
                continue;
            };
            let Some(outcome) = mail.take_outcome(*ticket) else {
                continue;
            };
            *arrival = match (&*arrival, outcome) {
                (Arrival::Mapping(_), Outcome::Region(region)) if self.pre_touch => {
                    Arrival::touching(region, chores)
                }
                (Arrival::Mapping(_), Outcome::Region(region)) => Arrival::Here(Ok(region)),
                (Arrival::Touching(_, region), _) => Arrival::Here(Ok(region.clone())),
                (_, Outcome::Failed(failure)) => Arrival::Here(Err(failure.into())),
                (_, other) => Arrival::Here(Err(io::Error::other(format!("{other:?}")))),
            };
        }
    }

    /// Nobody wants any more what came and was not used.
    pub(super) fn forget_arrivals(&mut self) {
        self.arriving.clear();
    }

    /// Shares a mapping that [`Self::prepare`] said is here; checks that it is a log.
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
            source,
        })?;
        let shared = self.in_use.entry(id).or_insert(Shared { region, users: 0 });
        shared.users += 1;
        Ok(log)
    }

    /// One user less; the last one's mapping lingers.
    pub(super) fn release(&mut self, id: i64, now_ns: i64) {
        let Some(shared) = self.in_use.get_mut(&id) else {
            return;
        };
        shared.users -= 1;
        if shared.users == 0
            && let Some(shared) = self.in_use.remove(&id)
        {
            let until_ns = now_ns.saturating_add(self.linger_ns);
            self.lingering.push_back((until_ns, shared.region));
        }
    }

    /// Lets go what has lingered long enough.
    pub(super) fn expire(&mut self, now_ns: i64, mapper: &mut Mapper<'_>) {
        while let Some((until_ns, _)) = self.lingering.front()
            && *until_ns <= now_ns
            && let Some((_, region)) = self.lingering.pop_front()
        {
            if let Mapper::Later(chores) = mapper {
                // With too many under way, it goes here.
                let _ = chores.ask(BlockingOp::Free { region });
            }
        }
    }

    /// Nothing is in use any more, and nothing lingers beyond the next [`Self::expire`].
    pub(super) fn release_all(&mut self) {
        self.arriving.clear();
        let in_use = std::mem::take(&mut self.in_use).into_values();
        self.lingering
            .extend(in_use.map(|shared| (i64::MIN, shared.region)));
        for (until_ns, _) in &mut self.lingering {
            *until_ns = i64::MIN;
        }
    }
}

impl Arrival {
    fn touching(region: Region, chores: &mut BlockingOps) -> Self {
        let its = region.clone();
        match chores.ask(BlockingOp::Touch { region: its }) {
            Ok(ticket) => Self::Touching(ticket, region),
            // With too many under way, its page faults come later.
            Err(_) => Self::Here(Ok(region)),
        }
    }
}
