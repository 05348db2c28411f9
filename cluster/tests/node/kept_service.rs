//! The service that has written `kept/0.1.0-957d1fb2.cluster`. Its logic must never change.

use std::ops::RangeInclusive;

use taranis_cluster::{
    demo::auction::Auction,
    service::{ClientSession, Cluster, ClusteredService, ServiceError, Snapshot, SnapshotReader},
};

/// The auction, which also publishes the version in force for each bid.
pub(crate) struct PublishingAuction(pub(crate) Auction);

impl ClusteredService for PublishingAuction {
    fn on_start(&mut self, cluster: &mut Cluster<'_>) -> Result<(), ServiceError> {
        self.0.on_start(cluster)
    }

    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        let output = format!("{} in version {}", message[0], cluster.version());
        cluster.publish(output.as_bytes())?;
        self.0
            .on_session_message(cluster, session, timestamp, message)
    }

    fn on_take_snapshot(&mut self, cluster: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        self.0.on_take_snapshot(cluster)
    }

    fn on_load_snapshot(
        &mut self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotReader<'_>,
    ) -> Result<(), ServiceError> {
        self.0.on_load_snapshot(cluster, snapshot)
    }

    fn digest(&self) -> Option<u64> {
        self.0.digest()
    }

    fn versions(&self) -> RangeInclusive<u16> {
        1..=2
    }
}
