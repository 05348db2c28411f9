//! IPC publications: their publisher limits, their lifecycle, and the positions at which
//! subscribers join (spec 04 §2.6–§2.8).

use std::collections::BTreeMap;

use taranis_runtime::{
    mem::Region,
    readiness::{Due, Readiness, Schedule},
};

use super::{
    links::{self, Place, Source, Stream},
    publication_counters::NewPublication,
    publication_log::{PublicationLog, window},
    publication_setup::{confirm_match, init_log},
    responses::{correlation_id, named_by},
    subscribers::Subscribers,
    subscriptions::Subscriptions,
    table::StreamTable,
    visits::Visited,
};
use crate::{
    command::ErrorCode,
    counters::{OUR_COMMIT, SystemCounter},
    driver::{
        agenda::Watches,
        conductor::{
            clients::{Clients, PublicationRef},
            commands::{add_publication::AddPublication, reply::Refusal, work::CommandIds},
            context::Context,
            counters::DriverCounters,
        },
        delegates::PublicationError,
    },
    log::LogBuffer,
    uri::PublicationParams,
};

/// The limit on the enlarged window of `own_window`, in bytes. In terms up to this length, a
/// publisher can fill half a term before the conductor's thread completes a duty cycle.
const SHORT_TERM: i64 = 1 << 20;

/// An IPC publication. Subscribers read its log buffer directly, and their positions limit the
/// publishers.
#[derive(Debug)]
struct IpcPublication {
    log: PublicationLog,
    subscribers: Subscribers,
    state: State,
    /// The number of bytes that publishers may be ahead of the slowest subscriber.
    window: i64,
    /// The id and heartbeat counter id of each holder that is not known to be a Taranis client.
    aeron_holders: Vec<(i64, i32)>,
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

impl Source for IpcPublication {
    fn stream(&self) -> Stream<'_> {
        self.log.stream(Place::Ipc)
    }

    fn log(&self) -> (&LogBuffer, i64) {
        (self.log.buffer(), self.log.producer_position())
    }

    fn subscribers(&self) -> &Subscribers {
        &self.subscribers
    }

    fn subscribers_mut(&mut self) -> &mut Subscribers {
        &mut self.subscribers
    }

    fn accepts(&self) -> bool {
        let position = self.log.producer_position();
        let lives = match self.state {
            State::Active => true,
            State::Draining => !self.subscribers.are_drained(position),
            State::Linger => false,
        };
        lives && self.cool_down_until_ns.is_none()
    }

    fn join_position(&self) -> i64 {
        self.consumer_position()
    }

    /// Removes a subscriber. Returns `None` if it was not one, and otherwise the id of its position
    /// counter, unless that was already freed. The consumed position is updated first, so that a
    /// later subscriber does not read the same data again.
    fn remove_subscriber(&mut self, subscription_id: i64) -> Option<Option<i32>> {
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
    fn on_linked(&mut self, counters: &DriverCounters) {
        self.fit_window(counters);
        if self.state == State::Active {
            self.update();
        }
        self.log.status.set_connected(true);
    }
}

impl IpcPublication {
    /// Sets the window, and returns whether it has changed. A publication that an Aeron client
    /// holds gets Aeron's window, because Aeron applications rely on where back pressure begins.
    /// A Taranis client is recognised by the version text in the label of its heartbeat counter.
    fn fit_window(&mut self, counters: &DriverCounters) -> bool {
        let is_ours = |heartbeat_id| counters.label_has(heartbeat_id, OUR_COMMIT);
        while self.aeron_holders.last().is_some_and(|one| is_ours(one.1)) {
            self.aeron_holders.pop();
        }
        let fitting = if self.aeron_holders.is_empty() {
            own_window(&self.log.params)
        } else {
            window(&self.log.params)
        };
        std::mem::replace(&mut self.window, fitting) != fitting
    }

    /// Updates the limit of an active publication. Adds its log tail and subscriber positions to
    /// `watches`, so that the conductor calls this again when one of them moves.
    fn visit(&mut self, watches: &mut Watches) -> Visited {
        if self.state != State::Active {
            return Visited::default();
        }
        watches.set_window(self.window);
        self.subscribers.watch(watches);
        Visited {
            is_unwatched: !self.log.watch(watches),
            work: self.update(),
            due_ns: None,
            position: self.log.producer_position(),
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

    /// Advances the lifecycle, and returns whether the publication can be deleted. Runs once per
    /// timer interval.
    fn check(&mut self, context: &mut Context, subscriptions: &mut Subscriptions) -> bool {
        let position = self.log.producer_position();
        match self.state {
            State::Active if self.log.is_revoked() => {
                self.log.revoke();
                self.state = State::Linger;
                links::on_revoked(context, self, position);
            }
            State::Active => self.check_active(context, subscriptions),
            State::Draining if self.subscribers.are_drained(position) => {
                self.state = State::Linger;
                links::unlink_all(context, self);
            }
            State::Draining if self.log.unblock(self.consumer_position()) => {
                context.count(SystemCounter::UnblockedPublications);
            }
            State::Draining => links::check_draining(context, self, position),
            State::Linger => return !self.log.is_held(),
        }
        false
    }

    fn check_active(&mut self, context: &mut Context, subscriptions: &mut Subscriptions) {
        // A client identifies itself as a Taranis client only after its first command, which may
        // already have added the publication.
        if self.fit_window(&context.counters) {
            context.visits.wake(self.stream().id);
        }
        self.log.publish_position();
        self.log
            .status
            .set_connected(self.subscribers.has_working());
        self.log.check_blocked(context, self.consumer_position());
        let limit = self.consumed - self.window + self.window / 4;
        links::check_untethered(context, self, limit);
        if self
            .cool_down_until_ns
            .take_if(|until_ns| context.now_ns() > *until_ns)
            .is_some()
        {
            subscriptions.link_all(context, self);
        }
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

/// The driver's IPC publications.
#[derive(Debug, Default)]
pub(crate) struct IpcPublications {
    table: StreamTable<IpcPublication>,
    /// The newest concurrent publication for each stream id and response correlation id.
    shared: BTreeMap<(i32, i64), i64>,
}

impl IpcPublications {
    pub(crate) fn contains(&self, id: i64) -> bool {
        self.table.get(id).is_some()
    }

    pub(crate) fn ids(&self, stream_id: i32, session_id: Option<i32>) -> Vec<i64> {
        self.table.ids(Place::Ipc, stream_id, session_id)
    }

    pub(crate) fn source(&mut self, id: i64) -> Option<&mut dyn Source> {
        Some(self.table.get_mut(id)?)
    }

    /// Returns whether a publication still reserves a session id.
    pub(crate) fn holds_session(&self, stream_id: i32, session_id: i32) -> bool {
        let mut all = self.table.find(Place::Ipc, stream_id, Some(session_id));
        all.any(|one| one.state != State::Linger)
    }

    /// Returns the existing publication that `add` shares, if any. Fails if its parameters differ.
    pub(crate) fn find_shared(&self, add: &AddPublication) -> Result<Option<i64>, Refusal> {
        let id = self
            .shared
            .get(&(add.stream_id, correlation_id(&add.params)));
        match id.and_then(|id| self.table.get(*id)) {
            Some(one) if !add.is_exclusive && one.state == State::Active => {
                confirm_match(&one.log, &add.params)?;
                Ok(Some(one.stream().id))
            }
            Some(_) | None => Ok(None),
        }
    }

    /// Returns the id of the subscription that a response publication answers. An IPC image has the
    /// id of its request publication, whose parameters name that subscription.
    pub(crate) fn answered_subscription(&self, responses: &PublicationParams) -> Option<i64> {
        named_by(&self.table.get(named_by(responses)?)?.log.params)
    }

    /// Creates a publication on its mapped log buffer.
    pub(crate) fn create(
        &mut self,
        context: &mut Context,
        new: NewPublication<'_>,
        region: Region,
    ) -> Result<(), Refusal> {
        let (id, add) = (new.request.correlation_id, new.add);
        let (log, start) = init_log(context, new, region, false)?;
        let path = context.logs.publication_path(id);
        let mut batch = context.counters.batch();
        let log = PublicationLog::new(path, log, start, new, &mut batch, context.now.mono_ns)?
            .cleaned_ahead();
        batch.keep();
        let publication = IpcPublication {
            log,
            subscribers: Subscribers::default(),
            state: State::Active,
            window: window(&add.params),
            aeron_holders: Vec::new(),
            consumed: start,
            cool_down_until_ns: None,
        };
        self.table.insert(context, publication);
        if !add.is_exclusive {
            self.shared
                .insert((add.stream_id, correlation_id(&add.params)), id);
        }
        Ok(())
    }

    /// Links the publication to the client and sends the response, which precedes the announcement
    /// of any image of the publication.
    pub(crate) fn announce(
        &mut self,
        context: &mut Context,
        clients: &mut Clients,
        id: i64,
        request: CommandIds,
    ) -> Result<(), Refusal> {
        let Some(publication) = self.table.get_mut(id) else {
            return Ok(());
        };
        publication.log.hold();
        context.visits.wake(id);
        // If the publication was created for a client that is refused, it ends as if it had been
        // closed.
        let held = clients.hold(context, request, PublicationRef::Ipc(id));
        let heartbeat_id = held.inspect_err(|_| publication.release(false))?;
        publication
            .aeron_holders
            .push((request.client_id, heartbeat_id));
        publication.fit_window(&context.counters);
        context
            .reply
            .send(&publication.log.ready(request.correlation_id, -1));
        Ok(())
    }

    /// Releases one reference of a client. `revoke` discards the data that is not read yet.
    pub(crate) fn release(&mut self, context: &mut Context, id: i64, client_id: i64, revoke: bool) {
        let Some(publication) = self.table.get_mut(id) else {
            return;
        };
        let holders = &mut publication.aeron_holders;
        if let Some(at) = holders.iter().position(|one| one.0 == client_id) {
            holders.swap_remove(at);
        }
        publication.release(revoke);
        context.visits.wake(id);
    }

    /// Handles a subscriber's rejection of an IPC image (04 §2.14), and returns whether the image
    /// exists. All subscribers lose the stream for the image liveness timeout.
    pub(super) fn reject(&mut self, context: &mut Context, id: i64, reason: &[u8]) -> bool {
        let Some(publication) = self.table.get_mut(id) else {
            return false;
        };
        let error = PublicationError {
            registration_id: id,
            destination_registration_id: -1,
            session_id: publication.stream().session_id,
            stream_id: publication.stream().stream_id,
            receiver_id: -1,
            group_tag: -1,
            source: ([127, 0, 0, 1], 0).into(),
            error_code: ErrorCode::ImageRejected.to_wire(),
            message: String::from_utf8_lossy(reason).into(),
        };
        context
            .reply
            .publication_error(context.now.epoch_ms(), &error);
        let until_ns = context.now_ns() + context.settings.image_liveness_timeout.0;
        if publication.cool_down_until_ns.replace(until_ns).is_none() {
            publication.log.status.set_connected(false);
            links::unlink_all(context, publication);
        }
        true
    }

    pub(crate) fn visit(&mut self, id: i64, watches: &mut Watches) -> Option<Visited> {
        Some(self.table.get_mut(id)?.visit(watches))
    }

    /// Advances the lifecycle of the publications whose check is due, and returns their number.
    pub(crate) fn check(
        &mut self,
        context: &mut Context,
        subscriptions: &mut Subscriptions,
    ) -> usize {
        let due = self.table.due(context);
        for &id in due.iter() {
            let publication = self.table.get_mut(id);
            if publication.is_some_and(|one| one.check(context, subscriptions)) {
                self.delete(context, id);
            }
        }
        due.len()
    }

    fn delete(&mut self, context: &mut Context, id: i64) {
        let Some(mut publication) = self.table.remove(context, id) else {
            return;
        };
        let key = (
            publication.stream().stream_id,
            correlation_id(&publication.log.params),
        );
        if self.shared.get(&key) == Some(&id) {
            self.shared.remove(&key);
        }
        links::unlink_all(context, &mut publication);
        context.free_counter(publication.log.position.id);
        context.free_counter(publication.log.limit_counter.id);
        publication.log.free(context);
    }
}

impl Readiness for IpcPublications {
    fn add_deadlines(&self, schedule: &mut Schedule) {
        schedule.add(Due::At(self.table.deadline_ns()));
    }
}
