//! IPC publications: their publisher limits, their lifecycle, and the positions at which
//! subscribers join (spec 04 §2.6–§2.8).

use super::{
    clients::PublicationRef,
    core::ConductorTables,
    links::Source,
    publication_log::{PublicationLog, window},
    reply::Refusal,
    subscribers::Subscribers,
    visits::Visited,
};
use crate::{driver::agenda::Watches, uri::PublicationParams};

/// The limit on the enlarged window of `own_window`, in bytes. In terms up to this length, a
/// publisher can fill half a term before the conductor's thread completes a duty cycle.
const SHORT_TERM: i64 = 1 << 20;

/// An IPC publication. Subscribers read its log buffer directly, and their positions limit the
/// publishers.
#[derive(Debug)]
pub(crate) struct IpcPublication {
    pub(crate) registration_id: i64,
    pub(crate) session_id: i32,
    pub(crate) stream_id: i32,
    pub(crate) is_exclusive: bool,
    pub(crate) params: PublicationParams,
    pub(crate) log: PublicationLog,
    pub(crate) subscribers: Subscribers,
    state: State,
    /// The number of bytes that publishers may be ahead of the slowest subscriber.
    window: i64,
    /// The furthest position that any subscriber has consumed.
    consumed: i64,
    /// The end of the cool-down after a rejection. No subscriber is linked before then.
    cool_down_until_ns: Option<i64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Active,
    Draining,
    Linger,
}

impl IpcPublication {
    pub(crate) fn new(
        registration_id: i64,
        (session_id, stream_id): (i32, i32),
        is_exclusive: bool,
        params: PublicationParams,
        log: PublicationLog,
    ) -> Self {
        let start = log.producer_position();
        Self {
            registration_id,
            session_id,
            stream_id,
            is_exclusive,
            window: window(&params),
            params,
            log,
            subscribers: Subscribers::default(),
            state: State::Active,
            consumed: start,
            cool_down_until_ns: None,
        }
    }

    pub(crate) fn is_active(&self) -> bool {
        self.state == State::Active
    }

    /// Returns whether the publication still reserves its session id.
    pub(crate) fn holds_session(&self) -> bool {
        self.state != State::Linger
    }

    /// Returns whether a subscriber may join now.
    pub(crate) fn accepts(&self) -> bool {
        let position = self.log.producer_position();
        let lives = match self.state {
            State::Active => true,
            State::Draining => !self.subscribers.are_drained(position),
            State::Linger => false,
        };
        lives && self.cool_down_until_ns.is_none()
    }

    /// Returns the position at which a new subscriber joins.
    pub(crate) fn join_position(&self) -> i64 {
        self.subscribers
            .min_working(self.consumed)
            .unwrap_or(self.consumed)
    }

    /// Removes a subscriber. Returns `None` if it was not one, and otherwise the id of its position
    /// counter, unless that was already freed. The consumed position is updated first, so that a
    /// later subscriber does not read the same data again.
    pub(crate) fn remove_subscriber(&mut self, subscription_id: i64) -> Option<Option<i32>> {
        let position = self.log.producer_position();
        if let Some(furthest) = self.subscribers.max_working(position) {
            self.consumed = self.consumed.max(furthest);
        }
        let removed = self.subscribers.remove(subscription_id)?;
        if !self.subscribers.has_working() {
            self.log.status.set_connected(false);
        }
        Some(removed)
    }

    /// Marks the publication as connected. Its limit is raised first, so that a publisher that sees
    /// the connection can offer.
    pub(super) fn connect(&mut self) {
        if self.state == State::Active {
            self.update();
        }
        self.log.status.set_connected(true);
    }

    /// Updates the limit of an active publication. Adds its log tail and subscriber positions to
    /// `watches`, so that the conductor calls this again when one of them moves.
    pub(super) fn visit(&mut self, watches: &mut Watches) -> Visited {
        if self.state != State::Active {
            return Visited::default();
        }
        self.subscribers.watch(watches);
        Visited {
            is_unwatched: !self.log.watch(watches),
            work: self.update(),
            due_ns: None,
        }
    }

    /// Updates `pub-pos`, raises the publisher limit and cleans consumed data (04 §2.7). Returns a
    /// work count, because publishers may be waiting for the limit.
    fn update(&mut self) -> usize {
        let position = self.log.publish_position();
        let window = self.window;
        let (slowest, is_raised) = match (
            self.subscribers.min_working(position),
            self.subscribers.max_working(position),
        ) {
            (Some(slowest), Some(furthest)) => {
                self.consumed = self.consumed.max(furthest);
                (slowest, self.log.raise_limit(slowest + window, window))
            }
            _ => {
                self.log.lower_limit(self.consumed);
                (self.consumed, false)
            }
        };
        usize::from(is_raised) + usize::from(self.log.clean(slowest, window))
    }

    fn consumer_position(&self) -> i64 {
        let position = self.log.producer_position();
        self.subscribers
            .min_working(position)
            .unwrap_or(self.consumed)
    }

    fn release(&mut self, revoke: bool) {
        if !self.log.release(revoke) {
            return;
        }
        let position = self.log.producer_position();
        self.log.lower_limit(position);
        self.log.status.set_end_of_stream_position(position);
        if !self.log.is_revoked() {
            self.state = State::Draining;
        }
    }

    fn revoke(&mut self) {
        self.log.revoke();
        self.state = State::Linger;
    }
}

/// Returns the window of a publication that only clients of this library (Taranis) hold. Unless the
/// window was configured, it grows from half a term to a whole term, up to `SHORT_TERM`. With only
/// half of a short term, publishers would spend most of their time waiting for the conductor's next
/// duty cycle.
fn own_window(params: &PublicationParams) -> i64 {
    let (window, term_length) = (window(params), i64::from(params.term_length.value));
    if params.window_length.is_explicit || window < term_length / 2 {
        window
    } else {
        window.max(term_length.min(SHORT_TERM))
    }
}

impl ConductorTables {
    /// Sets the window of each IPC publication. A publication that an Aeron client holds gets
    /// Aeron's window, because Aeron applications rely on where back pressure begins.
    pub(super) fn fit_ipc_windows(&mut self) {
        self.ipc
            .for_each_mut(|_, one| one.window = own_window(&one.params));
        self.clients.for_each_mut(|_, client| {
            if client.ipc_publications().next().is_none() || client.is_ours(&self.counters) {
                return;
            }
            for id in client.ipc_publications() {
                if let Some(publication) = self.ipc.get_mut(id) {
                    publication.window = window(&publication.params);
                }
            }
        });
    }

    pub(super) fn release_ipc(&mut self, id: i64, revoke: bool) {
        if let Some(publication) = self.ipc.get_mut(id) {
            publication.release(revoke);
        }
    }

    /// Links the publication to the client and sends the response, which precedes the announcement
    /// of any image of the publication.
    pub(super) fn announce_ipc(
        &mut self,
        id: i64,
        (client_id, correlation_id): (i64, i64),
    ) -> Result<(), Refusal> {
        let held = self.hold(client_id, correlation_id, PublicationRef::Ipc(id));
        self.fit_ipc_windows();
        let Some(publication) = self.ipc.get_mut(id) else {
            return Ok(());
        };
        publication.log.hold();
        if held.is_err() {
            // If the publication was created for this client, it now ends as if it had been closed.
            self.release_ipc(id, false);
            return held;
        }
        let ids = (
            publication.registration_id,
            publication.session_id,
            publication.stream_id,
        );
        let (log, is_exclusive) = (&publication.log, publication.is_exclusive);
        let event = log.ready(correlation_id, ids, is_exclusive, -1);
        self.reply.send(&event);
        Ok(())
    }

    /// Advances the lifecycle of each IPC publication, from the last in the table to the first.
    /// Runs once per timer interval.
    pub(super) fn check_ipc(&mut self) {
        // Recompute the windows, because a client identifies itself as a Taranis client only after
        // its first command, which may already have added a publication.
        self.fit_ipc_windows();
        let ids: Vec<i64> = self.ipc.keys().collect();
        for id in ids.into_iter().rev() {
            self.check_one_ipc(id);
        }
    }

    fn check_one_ipc(&mut self, id: i64) {
        let (now_ns, timeout_ns) = (self.now_ns(), self.settings.publication_unblock_timeout.0);
        let Some(publication) = self.ipc.get_mut(id) else {
            return;
        };
        match publication.state {
            State::Active if publication.log.is_revoked() => {
                publication.revoke();
                let position = publication.log.producer_position();
                self.on_revoked(Source::Ipc(id), position);
            }
            State::Active => {
                publication
                    .log
                    .status
                    .set_connected(publication.subscribers.has_working());
                let consumer = publication.consumer_position();
                if publication.log.check_blocked(consumer, now_ns, timeout_ns) {
                    self.count_unblocked();
                }
                self.check_ipc_untethered(id);
                self.end_cool_down(id);
            }
            State::Draining => {
                let position = publication.log.producer_position();
                if publication.subscribers.are_drained(position) {
                    publication.state = State::Linger;
                    self.unlink_source(Source::Ipc(id));
                } else if publication.log.unblock(publication.consumer_position()) {
                    self.count_unblocked();
                } else {
                    self.check_draining(Source::Ipc(id), position);
                }
            }
            State::Linger if !publication.log.is_held() => self.delete_ipc(id),
            State::Linger => {}
        }
    }

    fn check_ipc_untethered(&mut self, id: i64) {
        let now_ns = self.now_ns();
        let Some(publication) = self.ipc.get_mut(id) else {
            return;
        };
        let window = publication.window;
        let limit = publication.consumed - window + window / 4;
        let join = publication.join_position();
        let events = publication.subscribers.check_untethered(now_ns, limit);
        self.apply_untethered(Source::Ipc(id), join, events);
    }

    /// Handles a subscriber's rejection of an IPC image (04 §2.14). All subscribers lose the stream
    /// for the image liveness timeout.
    pub(super) fn reject_ipc(&mut self, id: i64) {
        let until_ns = self.now_ns() + self.settings.image_liveness_timeout.0;
        let Some(publication) = self.ipc.get_mut(id) else {
            return;
        };
        let was_cooling = publication.cool_down_until_ns.replace(until_ns).is_some();
        if !was_cooling {
            publication.log.status.set_connected(false);
            self.unlink_source(Source::Ipc(id));
        }
    }

    fn end_cool_down(&mut self, id: i64) {
        let now_ns = self.now_ns();
        let Some(publication) = self.ipc.get_mut(id) else {
            return;
        };
        if publication
            .cool_down_until_ns
            .is_some_and(|until_ns| now_ns > until_ns)
        {
            publication.cool_down_until_ns = None;
            self.link_all(Source::Ipc(id));
        }
    }

    fn delete_ipc(&mut self, id: i64) {
        self.unlink_source(Source::Ipc(id));
        let Some(publication) = self.ipc.remove(id) else {
            return;
        };
        let now_ms = self.now_ms();
        self.counters.free(now_ms, publication.log.position.id);
        self.counters.free(now_ms, publication.log.limit_counter.id);
        self.free_publication_log(&publication.log);
    }
}
