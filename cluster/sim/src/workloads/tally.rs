//! A service that counts requests, and notices one that it applies twice.

use std::time::Duration;

use taranis_cluster::service::{
    ClientSession, Cluster, ClusteredService, ServiceError, Snapshot, SnapshotReader,
};

/// The beginning of a request, which tells it from the messages of other workloads.
const MARK: &[u8] = b"exactly once:";
const TIMEOUT: Duration = Duration::from_secs(1);

/// The service's state, which is also its answer to each request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    /// The id of the last request. The one client numbers its requests in ascending order.
    pub(crate) last_id: i64,
    /// The number of requests that were applied.
    pub(crate) sum: i64,
    /// The id of a request that was applied twice, or 0.
    pub(crate) twice: i64,
}

impl Tally {
    /// Returns a request of at least `length` bytes. If `closes` is set, the service closes the
    /// session instead of answering.
    pub(crate) fn request(id: i64, closes: bool, length: usize) -> Vec<u8> {
        let mut request = [MARK, &id.to_le_bytes(), &[closes.into()]].concat();
        request.resize(length.max(request.len()), 0xA5);
        request
    }

    pub(super) fn is_request(message: &[u8]) -> bool {
        message.starts_with(MARK)
    }

    pub(crate) fn encode(self) -> Vec<u8> {
        [self.last_id, self.sum, self.twice]
            .map(i64::to_le_bytes)
            .concat()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let words = <[_; 3]>::try_from(bytes.as_chunks().0).ok()?;
        let [last_id, sum, twice] = words.map(i64::from_le_bytes);
        Some(Self {
            last_id,
            sum,
            twice,
        })
    }
}

impl ClusteredService for Tally {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        _timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        let fields = message
            .strip_prefix(MARK)
            .and_then(<[u8]>::split_first_chunk);
        let (Some(session), Some((id, [closes, ..]))) = (session, fields) else {
            return Err("a request to the tally is malformed".into());
        };
        let id = i64::from_le_bytes(*id);
        self.sum += 1;
        if id <= std::mem::replace(&mut self.last_id, id) {
            self.twice = id;
        } else if *closes != 0 {
            return Ok(session.close(cluster)?);
        }
        session.offer_within(cluster, TIMEOUT, &self.encode())?;
        Ok(())
    }

    fn on_take_snapshot(&mut self, _cluster: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        Ok(Snapshot::InPieces(Box::new([self.encode()].into_iter())))
    }

    fn on_load_snapshot(
        &mut self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotReader<'_>,
    ) -> Result<(), ServiceError> {
        let loaded = snapshot.read(cluster)?.and_then(Self::decode);
        *self = loaded.ok_or("the tally in a snapshot is damaged")?;
        Ok(())
    }
}
