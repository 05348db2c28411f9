//! The replicated service: a key-value store.

use std::{collections::BTreeMap, iter};

use taranis::cluster::{
    ClientSession, Cluster, ClusteredService, NewLeadershipTermEvent, Rejection, ServiceError,
    Snapshot, SnapshotReader,
};

/// A `BTreeMap` has the same order on every member, which a `HashMap` does not.
#[derive(Default)]
pub struct Store {
    entries: BTreeMap<String, String>,
    writes: u64,
}

impl ClusteredService for Store {
    /// Applies a request: `KEY=VALUE` stores a value, `KEY` reads one, and `list` lists the keys.
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        _timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        // A `Rejection` refuses only this request. Any other error would stop every member.
        let request = str::from_utf8(message).map_err(Rejection::new)?;
        let response = match request.split_once('=') {
            Some((key, value)) => {
                self.entries.insert(key.to_owned(), value.to_owned());
                self.writes += 1;
                "stored"
            }
            None if request == "list" => {
                &format!("{:?} after {} writes", self.entries.keys(), self.writes)
            }
            None => self.entries.get(request).map_or("not set", String::as_str),
        };
        if let Some(session) = session {
            session.send(cluster, response.as_bytes())?;
        }
        Ok(())
    }

    fn on_take_snapshot(&mut self, _: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        // Requests that arrive while the snapshot is written change `self`, not this copy.
        let entries = self.entries.clone().into_iter();
        let pieces = entries.map(|(key, value)| format!("{key}={value}").into_bytes());
        let writes = iter::once(self.writes.to_string().into_bytes());
        Ok(Snapshot::InPieces(Box::new(writes.chain(pieces))))
    }

    fn on_load_snapshot(
        &mut self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotReader<'_>,
    ) -> Result<(), ServiceError> {
        while let Some(piece) = snapshot.read(cluster)? {
            let piece = str::from_utf8(piece)?;
            if let Some((key, value)) = piece.split_once('=') {
                self.entries.insert(key.to_owned(), value.to_owned());
            } else {
                self.writes = piece.parse()?;
            }
        }
        println!("loaded a snapshot: {:?}", self.entries);
        Ok(())
    }

    fn on_new_leadership_term_event(
        &mut self,
        _: &mut Cluster<'_>,
        event: &NewLeadershipTermEvent,
    ) -> Result<(), ServiceError> {
        println!("member {} is the leader", event.leader_member_id);
        Ok(())
    }
}
