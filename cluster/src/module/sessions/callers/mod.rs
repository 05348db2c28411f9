//! The consensus module's part in exactly-once requests (09 §19.4 O).
//!
//! [`Callers`] is the part of the session table that the ingress, the log and snapshots feed.
//! With a [`Binder`], a leader binds and forgets callers.

mod binding;
mod departures;
mod replies;

use std::collections::VecDeque;

use taranis_runtime::{
    idmap::IdMap,
    sbe::{Malformed, Message as _},
};

pub(crate) use binding::Binder;

use crate::consensus::{
    codecs::callers::{Bind, CallerEntry, CallerSnapshot, Receipt},
    exactly_once::{Change, Table, TornEntry},
};

/// The table of callers, and the requests of clients that the leader has yet to act on.
#[derive(Debug, Default)]
pub(crate) struct Callers {
    pub(super) table: Table,
    /// The latest `Bind` of each session, oldest first.
    binds: IdMap<Bind>,
    /// The closed sessions whose callers are to be forgotten.
    gone: VecDeque<i64>,
    /// The latest receipt of each session.
    receipts: IdMap<Receipt>,
    /// Whether this leader has bound a client that can use packs.
    wants_packing: bool,
}

impl Callers {
    /// See [`Table::torn_entry`].
    #[inline]
    pub(in crate::module) fn torn_entry(&self) -> TornEntry {
        self.table.torn_entry()
    }

    /// Queues a `Bind` that has come from the owner of its session.
    pub(super) fn on_bind(&mut self, bind: Bind) {
        self.binds.insert(bind.cluster_session_id, bind);
    }

    /// Queues a receipt that has come from the owner of its session.
    pub(super) fn on_receipt(&mut self, receipt: Receipt) {
        self.receipts.insert(receipt.cluster_session_id, receipt);
    }

    #[inline]
    pub(in crate::module) const fn wants_packing(&self) -> bool {
        self.wants_packing
    }

    /// Notes that the client of a session gives up its caller, which no other process can resume.
    pub(super) fn on_release(&mut self, session: i64) {
        if !self.gone.contains(&session) {
            self.gone.push_back(session);
        }
    }

    /// Notes that a client has closed its session, and with that has given up a caller that has no
    /// window.
    pub(super) fn on_client_close(&mut self, session: i64) {
        if self.table.ends_with(session) {
            self.gone.push_back(session);
        }
    }

    /// Applies a log entry that Aeron does not define, if it concerns callers.
    #[cold]
    pub(super) fn on_entry(&mut self, entry: &[u8]) -> Result<(), Malformed> {
        match CallerEntry::decode(entry)? {
            CallerEntry::CallerBound(bound) => self.table.apply(&Change::bound(&bound)),
            CallerEntry::CallerGone(gone) => self.table.apply(&Change::Gone(gone.caller)),
            CallerEntry::Receipt(_) | CallerEntry::Unknown(_) => {}
        }
        Ok(())
    }

    /// Returns the encoded snapshot records.
    pub(crate) fn snapshot(&self) -> impl Iterator<Item = Vec<u8>> {
        self.table.snapshot().map(|record| record.to_vec())
    }

    /// Loads a snapshot record that Aeron does not define, if it concerns callers.
    pub(super) fn load(&mut self, record: &[u8]) -> Result<(), Malformed> {
        if let CallerSnapshot::CallerRecord(caller) = CallerSnapshot::decode(record)? {
            self.table.load(&caller);
        }
        Ok(())
    }
}
