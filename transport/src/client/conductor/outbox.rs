//! Commands that wait to be written to the driver, in the order in which they were requested.

use std::collections::BTreeMap;

use crossbeam_channel::Receiver;

use crate::client::link::{Ask, Request};

/// Requests come through a queue, what handles gave back through their lifelines. Their ids, taken when they were asked for,
/// say which was first: whoever adds a stream's next reader before it drops the last one counts on that.
///
/// Only one request is taken out of the queue at a time, so the queue's bound is that of all of them.
#[derive(Debug)]
pub(super) struct Outbox {
    requests: Receiver<Request>,
    /// The queue's first, taken out to see its id.
    head: Option<Request>,
    /// What did not come through the queue, or found the driver's ring full. By id.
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

    pub(super) fn push(&mut self, request: Request) {
        self.others.insert(request.correlation_id, request);
    }

    /// Looks at the queue's first, unless it is known. Returns whether there is a new one.
    pub(super) fn look_at_queue(&mut self) -> bool {
        if self.head.is_some() {
            return false;
        }
        self.head = self.requests.try_recv().ok();
        self.head.is_some()
    }

    /// Takes out what was asked for first, of all that was pushed and the queue's first.
    pub(super) fn pop(&mut self) -> Option<Request> {
        let other_id = self.others.keys().next().copied();
        let is_head_first = |head: &mut Request| other_id.is_none_or(|id| head.correlation_id < id);
        let head = self.head.take_if(is_head_first);
        head.or_else(|| Some(self.others.pop_first()?.1))
    }

    /// Takes out everything that a closing client need not tell the driver: all but revocations, because the client's end
    /// ends what it had, but takes back nothing that was published.
    pub(super) fn take_obsolete(&mut self) -> Vec<Request> {
        let is_revocation =
            |request: &Request| matches!(request.ask, Ask::RemovePublication { revoke: true, .. });
        let (revocations, others): (_, BTreeMap<_, _>) = std::mem::take(&mut self.others)
            .into_iter()
            .partition(|(_, request)| is_revocation(request));
        self.others = revocations;
        let queued = self.head.take().into_iter().chain(self.requests.try_iter());
        others.into_values().chain(queued).collect()
    }
}
