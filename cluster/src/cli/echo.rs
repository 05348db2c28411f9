//! The service against which latency is measured.

use std::time::Duration;

use crate::service::{
    ClientSession, Cluster, ClusteredService, Query, QueryError, ServiceError, Snapshot,
    SnapshotReader, SnapshotWriter,
};

/// How long a response waits for a client that does not read.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A service without state, which answers every message and every query with its own bytes.
#[derive(Clone, Copy, Debug)]
pub struct Echo;

impl ClusteredService for Echo {
    fn is_built_in(&self) -> bool {
        true
    }

    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        _timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        if let Some(client) = session {
            client.offer_within(cluster, TIMEOUT, message)?;
        }
        Ok(())
    }

    fn on_query(&self, query: &Query<'_>, answer: &mut Vec<u8>) -> Result<(), QueryError> {
        answer.extend_from_slice(query.bytes);
        Ok(())
    }

    fn on_take_snapshot(&mut self, _: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        Ok(Snapshot::AtOnce)
    }

    fn write_snapshot(
        &mut self,
        _: &mut Cluster<'_>,
        _: &mut SnapshotWriter<'_>,
    ) -> Result<(), ServiceError> {
        Ok(())
    }

    fn on_load_snapshot(
        &mut self,
        _: &mut Cluster<'_>,
        _: &mut SnapshotReader<'_>,
    ) -> Result<(), ServiceError> {
        Ok(())
    }
}
