//! The client conductor's handling of events from the driver (spec 05 §1.6, the table of dispatch
//! rules).

use std::{collections::BTreeMap, sync::Arc};

use taranis_runtime::mem::{Word64, counters::HeldCounter};

use super::{
    ConductorState,
    logs::Mapper,
    pending::{CommandState, Leftover},
    resources::{CounterEntry, Feed, PublicationEntry, SubscriptionEntry},
};
use crate::{
    client::{
        counter::{Counter, CounterEvent},
        error::ClientError,
        image::{Image, ImageFacts, ImageHandlers, ImageInfo},
        lifeline::HandleState,
        link::{Operation, Stream},
        pending::Reply,
        publication::{
            Publication,
            exclusive::ExclusivePublication,
            facts::{IPC, PublicationIds, PublicationInfo},
            limit::PositionLimit,
        },
        subscription::Subscription,
    },
    command::{AvailableImage, CommandBody, ErrorCode, Event, PublicationReady},
    log::{LogBuffer, LogError, position::SubscriberPosition},
};

impl ConductorState {
    /// Handles one event from the driver's broadcast. The event is deferred while a log buffer that
    /// it or an earlier event needs is still being mapped.
    ///
    /// # Errors
    /// Returns only fatal errors. Other errors go to the requester or to the error handler.
    pub(super) fn on_event(
        &mut self,
        type_id: i32,
        message: &[u8],
        mapper: &mut Mapper<'_>,
    ) -> Result<(), ClientError> {
        match Event::decode(type_id, message) {
            Ok(Some(event)) => {
                // Start mapping even if earlier events are deferred, so that log buffers are mapped
                // concurrently.
                let has_log = self.has_log_for(&event, mapper);
                if has_log && self.deferred.is_empty() {
                    return self.apply(event);
                }
                self.deferred.push_back((type_id, message.into()));
                Ok(())
            }
            // Ignore unknown event types, which come from a later protocol version.
            Ok(None) => Ok(()),
            Err(malformed) => {
                self.report(&ClientError::malformed("event", malformed));
                Ok(())
            }
        }
    }

    /// Applies deferred events in order, up to the first whose log buffer is not mapped yet.
    /// Returns the number applied.
    ///
    /// # Errors
    /// Returns only fatal errors. Other errors go to the requester or to the error handler.
    pub(super) fn apply_deferred(&mut self, mapper: &mut Mapper<'_>) -> Result<usize, ClientError> {
        let mut done = 0;
        while let Some((type_id, message)) = self.deferred.pop_front() {
            if let Ok(Some(event)) = Event::decode(type_id, &message) {
                if !self.has_log_for(&event, mapper) {
                    self.deferred.push_front((type_id, message));
                    return Ok(done);
                }
                self.apply(event)?;
            }
            done += 1;
        }
        self.logs.forget_arrivals();
        Ok(done)
    }

    /// Returns whether the log buffer that `event` needs, if any, is mapped. Starts mapping it if
    /// not.
    fn has_log_for(&mut self, event: &Event<'_>, mapper: &mut Mapper<'_>) -> bool {
        let (id, path) = match event {
            Event::AvailableImage(image)
                if self
                    .resources
                    .subscriptions
                    .contains_key(&image.subscription_id) =>
            {
                (image.correlation_id, image.log_path())
            }
            Event::PublicationReady(ready) | Event::ExclusivePublicationReady(ready)
                if self.awaited.is_wanted(ready.correlation_id) =>
            {
                (ready.registration_id, ready.log_path())
            }
            _ => return true,
        };
        self.logs.prepare(id, path, mapper)
    }

    fn apply(&mut self, event: Event<'_>) -> Result<(), ClientError> {
        match event {
            Event::Error {
                correlation_id,
                code: ErrorCode::ChannelEndpointError,
                text,
            } => {
                self.on_channel_endpoint_error(correlation_id, text);
            }
            Event::Error {
                correlation_id,
                code,
                text,
            } => {
                if let Some(CommandState::Request(request)) = self.awaited.take(correlation_id) {
                    let error = ClientError::registration(correlation_id, code, text);
                    self.refusals.refuse(request, error, self.now_ns);
                }
            }
            Event::AvailableImage(image) => self.on_available_image(&image),
            Event::UnavailableImage {
                image_correlation_id,
                subscription_id,
                ..
            } => {
                if let Some(entry) = self.resources.subscriptions.get_mut(&subscription_id) {
                    entry.remove_image(
                        image_correlation_id,
                        &mut self.logs,
                        &mut self.handlers,
                        self.now_ns,
                    );
                }
            }
            Event::PublicationReady(ready) | Event::ExclusivePublicationReady(ready) => {
                self.on_publication_ready(&ready);
            }
            Event::SubscriptionReady {
                correlation_id,
                channel_status_id,
            } => {
                self.on_subscription_ready(correlation_id, channel_status_id);
            }
            Event::OperationSuccess { correlation_id } => self.on_success(correlation_id),
            Event::CounterReady {
                correlation_id,
                counter_id,
            } => {
                if correlation_id == self.link.client_id {
                    self.heartbeat.find_and_label(&self.link.counters);
                }
                self.on_counter_ready(correlation_id, counter_id);
                self.listeners.notify(CounterEvent::Available {
                    registration_id: correlation_id,
                    counter_id,
                });
            }
            Event::StaticCounter {
                correlation_id,
                counter_id,
            } => self.on_counter_ready(correlation_id, counter_id),
            Event::UnavailableCounter {
                registration_id,
                counter_id,
            } => {
                self.listeners.notify(CounterEvent::Unavailable {
                    registration_id,
                    counter_id,
                });
            }
            Event::ClientTimeout { client_id } if client_id == self.link.client_id => {
                return Err(ClientError::ClientTimeout);
            }
            Event::ClientTimeout { .. } => {}
            Event::PublicationError(error) => {
                let publications = self.resources.publications.values();
                let concerned = publications
                    .filter(|entry| entry.original_registration_id == error.registration_id);
                for _ in 0..concerned.count() {
                    self.handlers.publication_error(&error);
                }
            }
            Event::NextAvailableSessionId {
                correlation_id,
                session_id,
            } => match self.take_request(correlation_id) {
                Some(Operation::NextSessionId { reply, .. }) => reply.done(session_id),
                Some(other) => self.wrong_answer(correlation_id, other),
                None => {}
            },
        }
        Ok(())
    }

    fn on_publication_ready(&mut self, ready: &PublicationReady<'_>) {
        let id = ready.correlation_id;
        let made = match self.take_accepted(id) {
            Some(CommandState::Request(request)) => match request.ask {
                Operation::AddPublication { stream, reply } => {
                    let made =
                        self.open_publication(ready, stream, |log| log.concurrent_appender());
                    let made = made.map(|(appender, facts)| Publication::new(appender, facts));
                    answer(reply, made)
                }
                Operation::AddExclusivePublication { stream, reply } => {
                    answer(reply, self.open_exclusive(ready, stream))
                }
                other => {
                    self.wrong_answer(id, other);
                    return;
                }
            },
            Some(CommandState::Late(Leftover::Publication)) => false,
            Some(CommandState::Late(_)) | None => return,
        };
        if !made {
            self.remove(CommandBody::RemovePublication {
                registration_id: id,
                revoke: false,
            });
        }
    }

    /// Creates the handle for an exclusive publication that the driver has added. Its registration
    /// id must equal the request's correlation id, because it shares no log buffer.
    fn open_exclusive(
        &mut self,
        ready: &PublicationReady<'_>,
        stream: Stream,
    ) -> Result<ExclusivePublication, ClientError> {
        if ready.registration_id != ready.correlation_id {
            return Err(ClientError::Malformed {
                what: "event",
                why: format!(
                    "exclusive publication {} has registration id {}",
                    ready.correlation_id, ready.registration_id
                ),
            });
        }
        self.open_publication(ready, stream, LogBuffer::take_announced_appender)
            .map(|(appender, facts)| ExclusivePublication::new(appender, facts))
    }

    fn open_publication<A>(
        &mut self,
        ready: &PublicationReady<'_>,
        stream: Stream,
        take_appender: impl FnOnce(&mut LogBuffer) -> Result<A, LogError>,
    ) -> Result<(A, PublicationInfo), ClientError> {
        let limit = PositionLimit::open(&self.link.cnc, ready.limit_counter_id)
            .ok_or_else(|| self.no_such_counter(ready.limit_counter_id))?;
        let mut log = self.logs.acquire(ready.registration_id, ready.log_path())?;
        let appender = take_appender(&mut log).map_err(|source| {
            self.logs.release(ready.registration_id, self.now_ns);
            ClientError::Log {
                path: ready.log_path().to_owned(),
                source: source.into(),
            }
        })?;
        let lifeline = HandleState::new();
        let entry = PublicationEntry {
            lifeline: lifeline.clone(),
            original_registration_id: ready.registration_id,
            channel_status_id: ready.channel_status_id,
        };
        self.resources
            .publications
            .insert(ready.correlation_id, entry);
        let ids = PublicationIds {
            stream,
            session_id: ready.session_id,
            registration_id: ready.correlation_id,
            original_registration_id: ready.registration_id,
            limit_counter_id: ready.limit_counter_id,
            channel_status_id: ready.channel_status_id,
        };
        let facts = PublicationInfo::new(&log, limit, ids, lifeline, Arc::clone(&self.link));
        Ok((appender, facts))
    }

    fn on_subscription_ready(&mut self, registration_id: i64, channel_status_id: i32) {
        match self.take_accepted(registration_id) {
            Some(CommandState::Request(request)) => match request.ask {
                Operation::AddSubscription {
                    stream,
                    handlers,
                    reply,
                    ..
                } => {
                    let subscription = self.enter_subscription(
                        registration_id,
                        channel_status_id,
                        stream,
                        *handlers,
                    );
                    reply.done(subscription);
                }
                other => self.wrong_answer(registration_id, other),
            },
            Some(CommandState::Late(Leftover::Subscription)) => {
                self.remove(CommandBody::RemoveSubscription { registration_id });
            }
            Some(CommandState::Late(_)) | None => {}
        }
    }

    fn enter_subscription(
        &mut self,
        registration_id: i64,
        channel_status_id: i32,
        stream: Stream,
        handlers: ImageHandlers,
    ) -> Subscription {
        let (lifeline, (feed, poller)) = (HandleState::new(), Feed::new());
        let entry = SubscriptionEntry {
            lifeline: lifeline.clone(),
            channel: Arc::clone(&stream.channel),
            channel_status_id,
            handlers,
            images: BTreeMap::new(),
            feed,
        };
        self.resources.subscriptions.insert(registration_id, entry);
        let link = Arc::clone(&self.link);
        Subscription::new(
            link,
            registration_id,
            stream,
            channel_status_id,
            lifeline,
            poller,
        )
    }

    fn on_available_image(&mut self, event: &AvailableImage<'_>) {
        let Some(entry) = self.resources.subscriptions.get(&event.subscription_id) else {
            return;
        };
        let channel = Arc::clone(&entry.channel);
        match self.open_image(event, channel) {
            Ok(Some(image)) => self.enter_image(event, image),
            Ok(None) => {}
            Err(error) => self.report(&error),
        }
    }

    /// Returns `None` if the event is so old that the image has ended and its counter has been reused.
    fn open_image(
        &mut self,
        event: &AvailableImage<'_>,
        channel: Arc<str>,
    ) -> Result<Option<Image>, ClientError> {
        let (id, image_id) = (event.subscriber_position_id, event.correlation_id);
        if self.link.counters.state(id).is_none() {
            return Err(self.no_such_counter(id));
        }
        let counter =
            HeldCounter::take(&self.link.counters, id, |registration_id, reference_id| {
                registration_id == event.subscription_id
                    && SubscriberPosition::is_of_image(reference_id, image_id)
            });
        let Some((counter, join_position)) =
            counter.and_then(|it| SubscriberPosition::new(it, image_id))
        else {
            return Ok(None);
        };
        let position = Word64::alone(join_position);
        let log = self.logs.acquire(event.correlation_id, event.log_path())?;
        let facts = ImageFacts {
            correlation_id: event.correlation_id,
            session_id: event.session_id,
            stream_id: event.stream_id,
            subscription_id: event.subscription_id,
            subscriber_position_id: event.subscriber_position_id,
            source_identity: String::from_utf8_lossy(event.source_identity).into_owned(),
            channel,
        };
        let info = ImageInfo::new(facts, &log, position.clone(), Arc::clone(&self.link));
        let mut reader = (log.reader(position, info.latch().clone())).reporting_to(counter);
        if let Some(remote_waker) = &self.link.remote_waker {
            let is_ipc = event.source_identity == IPC.as_bytes();
            reader = reader.with_remote_waker(is_ipc, Arc::clone(remote_waker));
        }
        Ok(Some(Image::new(reader, info, log.tails().ok())))
    }

    fn enter_image(&mut self, event: &AvailableImage<'_>, image: Image) {
        let Some(entry) = self.resources.subscriptions.get_mut(&event.subscription_id) else {
            return;
        };
        // If the driver announces an image again, the new one replaces the old. This happens when
        // an untethered subscriber rejoins.
        entry.remove_image(
            event.correlation_id,
            &mut self.logs,
            &mut self.handlers,
            self.now_ns,
        );
        let info = image.info().clone();
        let held = image.info().clone_strong();
        entry.images.insert(event.correlation_id, held);
        entry.feed.push(image);
        self.resources.has_backlog |= entry.feed.has_backlog();
        self.handlers.available_image(&mut entry.handlers, &info);
    }

    fn on_success(&mut self, correlation_id: i64) {
        match self.take_accepted(correlation_id) {
            Some(CommandState::Request(request)) => match request.ask {
                Operation::ChangeDestination { reply, .. }
                | Operation::RejectImage { reply, .. } => reply.done(()),
                Operation::Remove(_) => {}
                other => self.wrong_answer(correlation_id, other),
            },
            Some(CommandState::Late(Leftover::Destination(registration_id))) => {
                self.remove(CommandBody::RemoveDestinationById {
                    registration_id,
                    destination_id: correlation_id,
                });
            }
            Some(CommandState::Late(_)) | None => {}
        }
    }

    fn on_counter_ready(&mut self, correlation_id: i64, counter_id: i32) {
        let (reply, registration_id, is_static) = match self.take_accepted(correlation_id) {
            Some(CommandState::Request(request)) => match request.ask {
                Operation::AddCounter { reply, .. } => (reply, correlation_id, false),
                Operation::AddStaticCounter {
                    registration_id,
                    reply,
                    ..
                } => (reply, registration_id, true),
                other => {
                    self.wrong_answer(correlation_id, other);
                    return;
                }
            },
            Some(CommandState::Late(Leftover::Counter)) => {
                self.remove(CommandBody::RemoveCounter {
                    registration_id: correlation_id,
                });
                return;
            }
            Some(CommandState::Late(_)) | None => return,
        };
        let value = HeldCounter::take(&self.link.counters, counter_id, |it, _| {
            it == registration_id
        });
        let Some(value) = value.filter(|it| it.word().is_some()) else {
            reply.fail(self.no_such_counter(counter_id));
            return;
        };
        let lifeline = HandleState::new();
        if is_static {
            self.resources
                .static_counters
                .retain(|lifeline| !lifeline.is_closed());
            self.resources.static_counters.push(lifeline.clone());
        } else {
            let entry = CounterEntry {
                lifeline: lifeline.clone(),
                counter_id,
            };
            self.resources.counters.insert(registration_id, entry);
        }
        reply.done(Counter {
            link: Arc::clone(&self.link),
            registration_id,
            lifeline,
            value,
            is_static,
        });
    }

    fn on_channel_endpoint_error(&mut self, offending_id: i64, text: &[u8]) {
        let publications = self.resources.publications.values();
        let subscriptions = self.resources.subscriptions.values();
        let concerned: Vec<i32> = publications
            .map(|entry| entry.channel_status_id)
            .chain(subscriptions.map(|entry| entry.channel_status_id))
            .filter(|&status_id| i64::from(status_id) == offending_id)
            .collect();
        for status_id in concerned {
            let text = String::from_utf8_lossy(text).into_owned();
            self.report(&ClientError::ChannelEndpoint { status_id, text });
        }
    }

    fn take_request(&mut self, correlation_id: i64) -> Option<Operation> {
        match self.take_accepted(correlation_id)? {
            CommandState::Request(request) => Some(request.ask),
            CommandState::Late(_) => None,
        }
    }

    /// Removes and returns the entry of a command that has succeeded.
    fn take_accepted(&mut self, correlation_id: i64) -> Option<CommandState> {
        let command = self.awaited.take(correlation_id);
        if let Some(CommandState::Request(request)) = &command {
            self.refusals.accept(&request.ask);
        }
        command
    }

    /// Fails a request to which the driver sent the wrong type of response.
    fn wrong_answer(&mut self, correlation_id: i64, ask: Operation) {
        let why = format!(
            "the response to command {correlation_id} ({ask:?}) has the wrong type for that command"
        );
        ask.fail(ClientError::Malformed { what: "event", why });
    }

    fn no_such_counter(&self, counter_id: i32) -> ClientError {
        ClientError::NoSuchCounter {
            counter_id,
            max: self.link.counters.max_counter_id(),
        }
    }
}

/// Completes an add-publication request with `made`, the new handle or an error, and returns
/// whether it succeeded. After a failure the caller must remove the publication from the driver.
fn answer<T>(reply: Reply<T>, made: Result<T, ClientError>) -> bool {
    let is_made = made.is_ok();
    match made {
        Ok(made) => reply.done(made),
        Err(error) => reply.fail(error),
    }
    is_made
}
