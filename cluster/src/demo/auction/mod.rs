//! An auction as a clustered service. The highest bid wins, and every bid receives a response.
//!
//! All members apply the same bids in the same order, so they agree on the winner. Only the
//! leader's responses reach clients. A client that misses a response because the leader changed
//! sends the bid again. The service then responds again, but counts the bid only once.
//!
//! This is the service of the demo, the simulator and `taranis node`. It uses only the public API.

pub mod bid;
mod query;
mod remembered;
pub(crate) mod rounds;
mod snapshot;

use bid::{Answer, Bid, digest};
use remembered::RecentBids;
use taranis_transport::client::Counter;

use crate::service::{
    ClientSession, Cluster, ClusteredService, Query, QueryError, ServiceError, Snapshot,
    SnapshotReader,
};

/// The type id of the counter of applied bids. This counter and the next two are equal on all
/// members that have applied the same log.
pub const COUNT_TYPE: i32 = 1_201;
/// The type id of the counter with the digest of all applied bids.
pub const DIGEST_TYPE: i32 = 1_202;
/// The type id of the counter with the log position after the last applied bid.
pub const POSITION_TYPE: i32 = 1_203;
/// The counters, in the order in which they are updated. The count is last, so a reader that sees a
/// count also sees a digest and a position that are at least as recent.
const COUNTERS: [(i32, &str); 3] = [
    (DIGEST_TYPE, "auction: digest of all bids"),
    (POSITION_TYPE, "auction: log position"),
    (COUNT_TYPE, "auction: bids"),
];

/// The auction's state, which is derived only from the log.
#[derive(Default)]
pub struct Auction {
    winner: i64,
    best_price: i64,
    count: i64,
    digest: u64,
    /// The log position of the last message, used to check that no message is delivered twice.
    position: i64,
    /// The log position after the last bid that was applied.
    bid_position: i64,
    applied: RecentBids,
    counters: Vec<Counter>,
    answer: Vec<u8>,
}

impl Auction {
    /// Creates an auction without bids.
    pub fn new() -> Self {
        Self {
            winner: -1,
            ..Self::default()
        }
    }

    /// Applies a bid, unless it is a duplicate. Returns its sequence number, and whether it was
    /// accepted.
    fn apply(&mut self, name: i64, bid: &Bid, bytes: &[u8], log_position: i64) -> (i64, bool) {
        if let Some(applied) = self.applied.get(name) {
            return applied;
        }
        let is_accepted = bid.price > self.best_price;
        if is_accepted {
            (self.best_price, self.winner) = (bid.price, bid.customer_id);
        }
        self.count += 1;
        self.digest = digest(self.digest, self.count, bid.id, bytes);
        let number = if is_accepted { self.count } else { -self.count };
        self.applied.push([name, number]);
        self.bid_position = log_position;
        self.show();
        (self.count, is_accepted)
    }

    fn show(&self) {
        let shown = [self.digest.cast_signed(), self.bid_position, self.count];
        for (counter, value) in self.counters.iter().zip(shown) {
            counter.set(value);
        }
    }
}

impl ClusteredService for Auction {
    fn is_built_in(&self) -> bool {
        true
    }

    fn on_start(&mut self, cluster: &mut Cluster<'_>) -> Result<(), ServiceError> {
        let key = [cluster.cluster_id(), cluster.service_id()].map(i32::to_le_bytes);
        for (type_id, label) in COUNTERS {
            let counter = cluster
                .aeron()
                .async_add_counter(type_id, &key.concat(), label)?;
            self.counters.push(cluster.wait(counter)?);
        }
        Ok(())
    }

    fn digest(&self) -> Option<u64> {
        Some(self.digest)
    }

    fn on_query(&self, query: &Query<'_>, answer: &mut Vec<u8>) -> Result<(), QueryError> {
        query::answer(self, query.bytes, answer)
    }

    fn on_take_snapshot(&mut self, _cluster: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        Ok(Snapshot::InPieces(Box::new(self.to_pieces())))
    }

    fn on_load_snapshot(
        &mut self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotReader<'_>,
    ) -> Result<(), ServiceError> {
        let mut is_head = true;
        while let Some(piece) = snapshot.read(cluster)? {
            self.take_piece(piece, is_head)?;
            is_head = false;
        }
        // An operator may have begun a new log from this snapshot, so the log position can be lower
        // than the one that the snapshot stored.
        self.position = self.position.min(cluster.log_position());
        self.show();
        Ok(())
    }

    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        _timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        let position = cluster.log_position();
        if position <= std::mem::replace(&mut self.position, position) {
            return Err("a message came again".into());
        }
        let Some(bid) = Bid::decode(message) else {
            // A malformed message from a client must not stop the cluster.
            return Ok(());
        };
        let name = bid.name(session.map(|session| session.id()));
        let (number, is_accepted) = self.apply(name, &bid, message, position);
        let answer = Answer {
            bid_id: bid.id,
            winner: self.winner,
            best_price: self.best_price,
            is_accepted,
            number,
        };
        answer.encode_into(&mut self.answer, message.len());
        if let Some(session) = session {
            session.send(cluster, &self.answer)?;
        }
        Ok(())
    }
}
