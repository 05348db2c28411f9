//! The driver's record of its clients: their heartbeats, the resources they hold, and the cleanup
//! when they close or time out (spec 04 §2.4).

use std::collections::{BTreeMap, BTreeSet};

use taranis_runtime::{
    idmap::IdMap,
    readiness::{Due, Readiness, Schedule},
    wakers::WakerRegistry,
};

use super::{
    commands::{
        reply::Refusal,
        work::{CommandIds, Progress},
    },
    context::Context,
    counters::{AllocatedCounter, Ids, NO_OWNER},
    rounds::Rounds,
};
use crate::{
    cnc::presence::Presence,
    command::{ErrorCode, Event},
    counters::{SystemCounter, heartbeat_key, heartbeat_label, type_id},
};

/// The interval between two checks of the clients' locks.
const WATCH_INTERVAL_NS: i64 = 50_000_000;

/// The driver's clients.
#[derive(Debug, Default)]
pub(crate) struct Clients {
    table: IdMap<Client>,
    rounds: Rounds,
    /// The clients that did not send wake-ups when they were last checked.
    polled: BTreeSet<i64>,
    presence: Option<Presence>,
    /// The clients that hold a lock for as long as their process lives.
    watched: BTreeSet<i64>,
    /// The first of them whose lock was free at the last check.
    absent: Option<i64>,
    next_watch_ns: i64,
}

/// A client, tracked from its first command that creates a resource.
#[derive(Debug)]
struct Client {
    heartbeat: AllocatedCounter,
    /// The last value of the client's heartbeat, and the monotonic time at which it changed.
    last_beat: (i64, i64),
    publications: Registrations<PublicationRef>,
    counter_ids: Registrations<i32>,
    is_closed: bool,
}

/// A client's resources of one kind, by registration id. A faulty client may use an id twice, so
/// each key also has a sequence number.
#[derive(Debug)]
struct Registrations<T> {
    all: BTreeMap<(i64, u64), T>,
    added: u64,
}

/// A publication, identified by its original registration id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PublicationRef {
    Ipc(i64),
    Network(i64),
}

impl<T> Registrations<T> {
    fn new() -> Self {
        Self {
            all: BTreeMap::new(),
            added: 0,
        }
    }

    fn add(&mut self, registration_id: i64, resource: T) {
        self.added += 1;
        self.all.insert((registration_id, self.added), resource);
    }

    fn remove(&mut self, registration_id: i64) -> Option<T> {
        let mut of_id = self
            .all
            .range((registration_id, 0)..=(registration_id, u64::MAX));
        let key = *of_id.next()?.0;
        self.all.remove(&key)
    }
}

impl Client {
    /// Returns whether the client's heartbeat has not changed for `liveness_ns`. The heartbeat is a
    /// wall-clock time and the clock can be stepped, so only changes matter, not the value.
    fn is_silent(&mut self, now_ns: i64, liveness_ns: i64) -> bool {
        let beat = self.heartbeat.word.load_acquire();
        if beat != self.last_beat.0 {
            self.last_beat = (beat, now_ns);
        }
        now_ns - self.last_beat.1 > liveness_ns
    }

    fn free_counters(&mut self, context: &mut Context) {
        for ((registration_id, _), counter_id) in std::mem::take(&mut self.counter_ids.all) {
            free_counter(context, registration_id, counter_id);
        }
    }
}

/// A counter that a client asks for.
#[derive(Clone, Copy)]
pub(super) struct NewCounter<'a> {
    pub(super) type_id: i32,
    pub(super) key: &'a [u8],
    pub(super) label: &'a [u8],
}

impl NewCounter<'_> {
    /// Allocates the counter, and returns its id.
    fn allocate(self, context: &mut Context, ids: Ids) -> Result<i32, Refusal> {
        let label = String::from_utf8_lossy(self.label);
        let counters = &mut context.counters;
        let counter = counters.allocate(self.type_id, self.key, &label, ids, 0)?;
        Ok(counter.id)
    }
}

impl Clients {
    pub(super) fn new(presence: Option<Presence>) -> Self {
        Self {
            presence,
            ..Self::default()
        }
    }

    pub(super) fn contains(&self, client_id: i64) -> bool {
        self.table.contains_key(client_id)
    }

    /// Registers a client if it is new. A new client's heartbeat counter is announced before any
    /// response to its command.
    pub(super) fn register(
        &mut self,
        context: &mut Context,
        client_id: i64,
    ) -> Result<(), Refusal> {
        self.client(context, client_id).map(|_| ())
    }

    fn client(&mut self, context: &mut Context, client_id: i64) -> Result<&mut Client, Refusal> {
        if !self.table.contains_key(client_id) {
            let ids = Ids::new(client_id, client_id);
            let (key, label) = (heartbeat_key(client_id), heartbeat_label(client_id));
            let (now_ms, type_id) = (context.now_ms(), type_id::CLIENT_HEARTBEAT);
            let heartbeat = context
                .counters
                .allocate(type_id, &key, &label, ids, now_ms)?;
            context.reply.send(&Event::CounterReady {
                correlation_id: client_id,
                counter_id: heartbeat.id,
            });
            let client = Client {
                heartbeat,
                last_beat: (now_ms, context.now_ns()),
                publications: Registrations::new(),
                counter_ids: Registrations::new(),
                is_closed: false,
            };
            self.table.insert(client_id, client);
            self.rounds.insert(client_id);
            if self.is_present(client_id) == Some(true) {
                self.watched.insert(client_id);
            }
        }
        Ok(self
            .table
            .get_mut(client_id)
            .expect("it was inserted above"))
    }

    /// Records that a client holds a reference to a publication. Returns the id of the client's
    /// heartbeat counter.
    pub(super) fn hold(
        &mut self,
        context: &mut Context,
        request: CommandIds,
        publication: PublicationRef,
    ) -> Result<i32, Refusal> {
        let client = self.client(context, request.client_id)?;
        client.publications.add(request.correlation_id, publication);
        Ok(client.heartbeat.id)
    }

    /// Removes a client's reference to a publication, and returns that publication.
    pub(super) fn unlink_publication(
        &mut self,
        client_id: i64,
        registration_id: i64,
    ) -> Result<PublicationRef, Refusal> {
        let client = self.table.get_mut(client_id);
        let publication = client.and_then(|client| client.publications.remove(registration_id));
        let code = ErrorCode::UnknownPublication;
        publication.ok_or_else(|| unknown(code, "publication", client_id, registration_id))
    }

    pub(super) fn add_counter(
        &mut self,
        context: &mut Context,
        request: CommandIds,
        counter: NewCounter<'_>,
    ) -> Result<(), Refusal> {
        let client = self.client(context, request.client_id)?;
        let correlation_id = request.correlation_id;
        let counter_id = counter.allocate(context, Ids::new(correlation_id, request.client_id))?;
        client.counter_ids.add(correlation_id, counter_id);
        context.reply.send(&Event::CounterReady {
            correlation_id,
            counter_id,
        });
        Ok(())
    }

    pub(super) fn add_static_counter(
        &mut self,
        context: &mut Context,
        request: CommandIds,
        registration_id: i64,
        counter: NewCounter<'_>,
    ) -> Result<(), Refusal> {
        self.register(context, request.client_id)?;
        let type_id = counter.type_id;
        let counter_id = match context.counters.find(type_id, registration_id) {
            Some((counter_id, true)) => counter_id,
            Some((counter_id, false)) => {
                let text = format!(
                    "cannot add static counter, because a non-static counter exists \
                     (counterId={counter_id}) for typeId={type_id} and \
                     registrationId={registration_id}"
                );
                return Err(Refusal::generic(text));
            }
            None => counter.allocate(context, Ids::new(registration_id, NO_OWNER))?,
        };
        context.reply.send(&Event::StaticCounter {
            correlation_id: request.correlation_id,
            counter_id,
        });
        Ok(())
    }

    pub(super) fn remove_counter(
        &mut self,
        context: &mut Context,
        request: CommandIds,
        registration_id: i64,
    ) -> Result<Progress, Refusal> {
        let client = self.table.get_mut(request.client_id);
        let Some(counter_id) = client.and_then(|one| one.counter_ids.remove(registration_id))
        else {
            let code = ErrorCode::UnknownCounter;
            return Err(unknown(code, "counter", request.client_id, registration_id));
        };
        let done = request.succeed(context);
        free_counter(context, registration_id, counter_id);
        Ok(done)
    }

    /// Updates a client's heartbeat. Keepalives from unknown clients are ignored.
    pub(super) fn keepalive(&self, client_id: i64, now_ms: i64) {
        if let Some(client) = self.table.get(client_id) {
            client.heartbeat.word.store_release(now_ms);
        }
    }

    /// Marks a client as closed; the next timer check cleans it up. Its counters are freed
    /// immediately, because a restarted archive would mistake them for those of another running
    /// archive.
    pub(super) fn close(&mut self, context: &mut Context, client_id: i64) {
        if let Some(client) = self.table.get_mut(client_id) {
            client.heartbeat.word.store_release(0);
            client.is_closed = true;
            client.free_counters(context);
        }
    }

    /// Removes the clients that have closed or timed out, among those whose check is due. `release`
    /// receives the id and the publications of each, and must also remove its subscriptions.
    /// Returns the number of clients checked.
    pub(super) fn check(
        &mut self,
        context: &mut Context,
        wakers: &WakerRegistry,
        mut release: impl FnMut(&mut Context, i64, Vec<PublicationRef>),
    ) -> usize {
        let (now_ns, liveness_ns) = (context.now_ns(), context.settings.client_liveness_timeout.0);
        let due = self.rounds.slice(now_ns, context.settings.timer_interval.0);
        let ended = self.find_ended(now_ns);
        for &client_id in ended.iter().chain(due.iter().rev()) {
            let is_gone = self.table.get_mut(client_id).is_some_and(|one| {
                ended == Some(client_id) || one.is_closed || one.is_silent(now_ns, liveness_ns)
            });
            if is_gone && let Some(mut client) = self.table.remove(client_id) {
                self.rounds.remove(client_id);
                self.watched.remove(&client_id);
                if !client.is_closed {
                    context.count(SystemCounter::ClientTimeouts);
                    context.reply.send(&Event::ClientTimeout { client_id });
                }
                client.free_counters(context);
                release(
                    context,
                    client_id,
                    client.publications.all.into_values().collect(),
                );
                free_counter(context, client_id, client.heartbeat.id);
            }
            self.check_waker(wakers, client_id);
        }
        due.len() + usize::from(ended.is_some())
    }

    fn is_present(&self, client_id: i64) -> Option<bool> {
        self.presence.as_ref()?.is_present(client_id)
    }

    /// Returns a client whose process has ended, if a check is due. The client's last commands
    /// may have closed it in order, so it must have been absent at the check before, too.
    fn find_ended(&mut self, now_ns: i64) -> Option<i64> {
        if now_ns < self.next_watch_ns {
            return None;
        }
        let is_absent = |id: &i64| self.is_present(*id) == Some(false);
        let absent = self.watched.iter().copied().find(is_absent);
        let before = std::mem::replace(&mut self.absent, absent);
        let pause_ns = absent.map_or(WATCH_INTERVAL_NS, |_| WATCH_INTERVAL_NS / 10);
        self.next_watch_ns = now_ns + pause_ns;
        absent.filter(|_| absent == before)
    }

    /// Records whether a client wakes the driver when it has work for it.
    pub(super) fn check_waker(&mut self, wakers: &WakerRegistry, client_id: i64) {
        if self.contains(client_id) && !wakers.knows(client_id) {
            self.polled.insert(client_id);
        } else {
            self.polled.remove(&client_id);
        }
    }

    /// Tells the driver's threads whether they must poll for a client that sends no wake-ups.
    pub(super) fn report_polled(&mut self, wakers: &WakerRegistry) {
        while self.polled.first().is_some_and(|id| wakers.knows(*id)) {
            self.polled.pop_first();
        }
        wakers.expect_strangers(!self.polled.is_empty());
    }
}

fn free_counter(context: &mut Context, registration_id: i64, counter_id: i32) {
    context.reply.send(&Event::UnavailableCounter {
        registration_id,
        counter_id,
    });
    context.free_counter(counter_id);
}

fn unknown(code: ErrorCode, what: &str, client_id: i64, registration_id: i64) -> Refusal {
    Refusal::new(
        code,
        format!("unknown {what} client_id={client_id} registration_id={registration_id}"),
    )
}

impl Readiness for Clients {
    fn add_deadlines(&self, schedule: &mut Schedule) {
        schedule.add(Due::At(self.rounds.deadline_ns()));
        if !self.watched.is_empty() {
            schedule.add(Due::At(self.next_watch_ns));
        }
    }
}
