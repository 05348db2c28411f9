//! Commands that wait to be written to the driver, in the order in which they were requested.

use std::collections::BTreeMap;

use crossbeam_channel::Receiver;

use crate::{
    client::link::{Operation, Request},
    command::CommandBody,
};

/// Merges the application's queued requests with the removal commands for handles that it has
/// closed or dropped, in order of correlation id. The id is allocated when the request is made, so
/// this preserves the application's order. An application that adds a stream's next subscription
/// before it drops the previous one relies on that.
///
/// Only one request is taken from the queue at a time, so the queue's capacity bounds the number of
/// waiting requests.
#[derive(Debug)]
pub(super) struct Outbox {
    requests: Receiver<Request>,
    /// The first request of the queue, dequeued in order to read its id.
    head: Option<Request>,
    /// The requests that are not in the queue, by correlation id. These are removals, which bypass
    /// the queue, and requests that found the to-driver ring buffer full.
    others: BTreeMap<i64, Request>,
}

impl Outbox {
    pub(super) fn new(requests: Receiver<Request>) -> Self {
        Self {
            requests,
            head: None,
            others: BTreeMap::new(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.head.is_none() && self.others.is_empty() && self.requests.is_empty()
    }

    pub(super) fn push(&mut self, request: Request) {
        self.others.insert(request.correlation_id, request);
    }

    /// Dequeues the first request into `head` if that is empty. Returns whether it dequeued one.
    pub(super) fn fill_head(&mut self) -> bool {
        if self.head.is_some() {
            return false;
        }
        self.head = self.requests.try_recv().ok();
        self.head.is_some()
    }

    /// Removes and returns the oldest request in `head` or `others`.
    pub(super) fn pop(&mut self) -> Option<Request> {
        let other_id = self.others.keys().next().copied();
        let is_head_first = |head: &mut Request| other_id.is_none_or(|id| head.correlation_id < id);
        let head = self.head.take_if(is_head_first);
        head.or_else(|| Some(self.others.pop_first()?.1))
    }

    /// Removes and returns the requests that a closing client need not send, which is all except
    /// revocations. Closing a client removes its resources but does not revoke published data.
    pub(super) fn take_obsolete(&mut self) -> Vec<Request> {
        let is_revocation = |request: &Request| {
            matches!(
                request.ask,
                Operation::Remove(CommandBody::RemovePublication { revoke: true, .. })
            )
        };
        let (revocations, others): (_, BTreeMap<_, _>) = std::mem::take(&mut self.others)
            .into_iter()
            .partition(|(_, request)| is_revocation(request));
        self.others = revocations;
        let queued = self.head.take().into_iter().chain(self.requests.try_iter());
        others.into_values().chain(queued).collect()
    }
}
