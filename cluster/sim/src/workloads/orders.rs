//! A service that counts a gateway's orders, responds to each, and publishes a fill for each.

use taranis_cluster::service::{
    ClientSession, Cluster, ClusteredService, ServiceError, Snapshot, SnapshotReader,
};

/// The beginning of an order, which tells it from the messages of other workloads.
const MARK: &[u8] = b"order:";
/// The principal that may not consume the fills.
pub(crate) const OUTSIDER: &[u8] = b"outsider";

/// The number of orders that were applied.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Orders(u64);

/// What the service publishes for an order, and how it responds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fill {
    pub(crate) id: u64,
    /// The number of orders up to this one. It differs from `id` after a loss or a repetition.
    pub(crate) count: u64,
}

impl Fill {
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let [id, count] = bytes.as_chunks().0.first_chunk()?.map(u64::from_le_bytes);
        Some(Self { id, count })
    }
}

impl Orders {
    /// Returns an order whose fill has at least `fill_length` bytes.
    pub(crate) fn order(id: u64, fill_length: usize) -> Vec<u8> {
        [MARK, &id.to_le_bytes(), &fill_length.to_le_bytes()].concat()
    }

    /// Returns the log position of the order that has this response.
    pub(super) fn position(response: &[u8]) -> i64 {
        response.last_chunk().copied().map_or(0, i64::from_le_bytes)
    }

    pub(super) fn is_order(message: &[u8]) -> bool {
        message.starts_with(MARK)
    }

    pub(super) fn encode(self) -> Vec<u8> {
        self.0.to_le_bytes().to_vec()
    }
}

impl ClusteredService for Orders {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        let fields = message.strip_prefix(MARK).map(|it| it.as_chunks().0);
        let (Some(session), Some(&[id, length])) = (session, fields) else {
            return Err("an order is malformed".into());
        };
        self.0 += 1;
        // The timestamp tells apart two histories with the same orders.
        let mut fill = [id, self.0.to_le_bytes(), timestamp.to_le_bytes()].concat();
        let position = cluster.log_position().to_le_bytes();
        session.send(cluster, &[&fill[..], &position].concat())?;
        fill.resize(fill.len().max(usize::from_le_bytes(length)), 0xA5);
        cluster.publish(&fill)?;
        Ok(())
    }

    fn may_consume(&self, encoded_principal: &[u8]) -> bool {
        encoded_principal != OUTSIDER
    }

    fn on_take_snapshot(&mut self, cluster: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        if cluster.publish(b"").is_ok() {
            return Err("a snapshot's callback may publish".into());
        }
        Ok(Snapshot::InPieces(Box::new([self.encode()].into_iter())))
    }

    fn on_load_snapshot(
        &mut self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotReader<'_>,
    ) -> Result<(), ServiceError> {
        let piece = snapshot.read(cluster)?.unwrap_or_default();
        self.0 = u64::from_le_bytes(piece.try_into()?);
        Ok(())
    }
}
