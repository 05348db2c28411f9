//! A service with a large state in copy-on-write parts.

use std::{iter, sync::Arc};

use taranis_cluster::{
    cli::echo::Echo,
    service::{ClientSession, Cluster, ClusteredService, ServiceError, Snapshot, SnapshotReader},
};

const PAGE: usize = 4_096;
/// The number of pages in a part, which then has 1 MiB.
pub(super) const PAGES_PER_MIB: usize = 256;
/// One in this many messages is also published.
const PUBLISH_EVERY: u64 = 16;

type Part = Vec<Arc<[u8; PAGE]>>;

/// Echoes each message. A message adds a page to the state until that has its size, and then changes one.
pub(in crate::part) struct Store {
    pages_max: usize,
    parts: Vec<Arc<Part>>,
    pages: usize,
    writes: u64,
    /// The sum of all bytes.
    sum: u64,
}

impl Store {
    pub(in crate::part) fn of_mib(mib: usize) -> Self {
        Self {
            pages_max: (mib * PAGES_PER_MIB).max(1),
            parts: Vec::new(),
            pages: 0,
            writes: 0,
            sum: 0,
        }
    }

    fn push(&mut self, page: [u8; PAGE]) {
        let part = self.pages / PAGES_PER_MIB;
        self.parts.resize_with(part + 1, Arc::default);
        Arc::make_mut(&mut self.parts[part]).push(Arc::new(page));
        self.sum += u64::from(page.iter().map(|it| u32::from(*it)).sum::<u32>());
        self.pages += 1;
    }

    fn write(&mut self) {
        self.writes += 1;
        let (mixed, new) = (
            (self.writes.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32) as usize,
            self.writes as u8,
        );
        if self.pages < self.pages_max {
            return self.push([new; PAGE]);
        }
        let page = mixed % self.pages;
        let part = Arc::make_mut(&mut self.parts[page / PAGES_PER_MIB]);
        let byte = &mut Arc::make_mut(&mut part[page % PAGES_PER_MIB])[mixed % PAGE];
        self.sum = self.sum + u64::from(new) - u64::from(*byte);
        *byte = new;
    }
}

impl ClusteredService for Store {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        self.write();
        if self.writes.is_multiple_of(PUBLISH_EVERY) {
            cluster.publish(message)?;
        }
        Echo.on_session_message(cluster, session, timestamp, message)
    }

    fn on_take_snapshot(&mut self, _: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        let pages = self
            .parts
            .clone()
            .into_iter()
            .flat_map(Arc::unwrap_or_clone);
        let pieces =
            iter::once(self.writes.to_le_bytes().to_vec()).chain(pages.map(|it| it.to_vec()));
        Ok(Snapshot::InPieces(Box::new(pieces)))
    }

    fn on_load_snapshot(
        &mut self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotReader<'_>,
    ) -> Result<(), ServiceError> {
        self.writes = u64::from_le_bytes(snapshot.read(cluster)?.unwrap_or_default().try_into()?);
        while let Some(page) = snapshot.read(cluster)? {
            self.push(page.try_into()?);
        }
        Ok(())
    }

    fn digest(&self) -> Option<u64> {
        Some(self.sum ^ self.writes.rotate_left(40))
    }
}
