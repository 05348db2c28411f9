//! The non-blocking client API (spec 05 §1.4, §2). `Connect` connects to a media driver, and
//! `Aeron` requests publications, subscriptions and counters from it.

use std::sync::Arc;

use taranis_runtime::{
    clock::Now,
    config::{Setting as _, system_environment},
    mem::{RegionMapper, counters::CountersReader},
    wakers::RemoteWaker,
};

use super::{
    conductor::{ClientConductor, Handlers},
    context::Context,
    counter::{Counter, CounterListener},
    error::ClientError,
    image::ImageHandlers,
    link::{CounterSpec, Link, Operation, Stream, checked_channel},
    pending::Pending,
    publication::{Publication, exclusive::ExclusivePublication},
    subscription::Subscription,
};
use crate::{
    cnc::presence::Presence,
    cnc::{Attach, SemanticVersion},
    counters::{KEY_LENGTH, LABEL_MAX, SystemCounter, type_id},
    driver::encryption::EncryptionMode,
};

/// The first control protocol version that supports requests for a session id.
const SESSION_ID_PROTOCOL: SemanticVersion = SemanticVersion::new(1, 0, 0);

/// A connection attempt, which the caller polls until it finds a driver or the driver timeout
/// expires.
///
/// It yields a handle for submitting requests and the client conductor that processes them. The
/// conductor is an agent, and the caller must run it.
#[derive(Debug)]
pub struct Connect {
    attach: Attach,
    parts: Option<(Context, Handlers)>,
    wakes_driver: bool,
    announces_presence: bool,
}

impl Connect {
    /// Starts a connection attempt at `now`.
    ///
    /// # Errors
    /// [`ClientError::Config`] if the settings are invalid.
    pub fn new(mut context: Context, handlers: Handlers, now: Now) -> Result<Self, ClientError> {
        context.check()?;
        let mode = system_environment("TARANIS_ENCRYPTION");
        context.plain_credentials |=
            mode.and_then(|it| EncryptionMode::parse(&it)) == Some(EncryptionMode::Off);
        Ok(Self {
            attach: Attach::new(
                context.cnc_path(),
                context.driver_timeout.as_ns(),
                now.mono_ns,
            ),
            parts: Some((context, handlers)),
            wakes_driver: true,
            announces_presence: false,
        })
    }

    /// Checks for a driver if the next check is due. Returns `None` until the client is connected.
    ///
    /// # Errors
    /// [`ClientError::Attach`] if there is no usable driver, [`ClientError::Config`] if the
    /// driver's settings conflict with the client's, and [`ClientError::Closed`] if an earlier call
    /// has already succeeded.
    pub fn poll(
        &mut self,
        now: Now,
        names: &RegionMapper,
    ) -> Result<Option<(Aeron, ClientConductor)>, ClientError> {
        if self.parts.is_none() {
            return Err(ClientError::Closed);
        }
        let Some(cnc) = self.attach.poll(names, now.mono_ns, now.epoch_ms())? else {
            return Ok(None);
        };
        let Some((context, handlers)) = self.parts.take() else {
            return Err(ClientError::Closed);
        };
        let names = self.wakes_driver.then_some(names);
        let presence = (self.announces_presence).then(|| Presence::open(&cnc, &context.cnc_path()));
        let (mut conductor, link) = ClientConductor::new(context, handlers, cnc, now, names)?;
        conductor.presence = presence
            .flatten()
            .and_then(|it| it.announce(link.client_id));
        Ok(Some((Aeron(Arc::new(Owner(link))), conductor)))
    }

    /// Returns the time of the next check for a driver, in monotonic nanoseconds.
    pub fn next_poll_ns(&self) -> i64 {
        self.attach.next_poll_ns()
    }
}

/// Makes a Taranis driver free the client's streams as soon as its process has ended. The driver
/// makes 20 system calls per second for each such client.
pub const fn announce_presence(connect: &mut Connect) {
    connect.announces_presence = true;
}

/// Returns whether the client's driver runs in a simulation.
pub fn is_simulated(aeron: &Aeron) -> bool {
    !aeron.0.0.cnc.to_driver().is_mapped()
}

/// A non-blocking client handle, which can be cloned and used from any thread. Dropping the last
/// clone closes the client and all its publications, subscriptions and counters.
///
/// No method blocks. A request returns a [`Pending`], which the caller polls once per duty cycle.
#[derive(Clone, Debug)]
pub struct Aeron(Arc<Owner>);

#[derive(Debug)]
struct Owner(Arc<Link>);

impl Drop for Owner {
    fn drop(&mut self) {
        self.0.signals.ask_to_close();
    }
}

impl Aeron {
    /// Requests a concurrent publication, which shares its log buffer with the driver's other
    /// concurrent publications of this channel and stream.
    ///
    /// # Errors
    /// Fails if the channel is empty or not ASCII, the client is closed, or the conductor's queue
    /// is full.
    pub fn async_add_publication(
        &self,
        channel: &str,
        stream_id: i32,
    ) -> Result<Pending<Publication>, ClientError> {
        let stream = stream(channel, stream_id)?;
        self.link()
            .ask(|reply| Operation::AddPublication { stream, reply })
    }

    /// Requests an exclusive publication, which has its own session and a single writer.
    ///
    /// # Errors
    /// Fails if the channel is empty or not ASCII, the client is closed, or the conductor's queue
    /// is full.
    pub fn async_add_exclusive_publication(
        &self,
        channel: &str,
        stream_id: i32,
    ) -> Result<Pending<ExclusivePublication>, ClientError> {
        let stream = stream(channel, stream_id)?;
        self.link()
            .ask(|reply| Operation::AddExclusivePublication { stream, reply })
    }

    /// Requests a subscription. The `handlers` are called when its images become available or
    /// unavailable.
    ///
    /// # Errors
    /// Fails if the channel is empty or not ASCII, the client is closed, or the conductor's queue
    /// is full.
    pub fn async_add_subscription(
        &self,
        channel: &str,
        stream_id: i32,
        handlers: ImageHandlers,
    ) -> Result<Pending<Subscription>, ClientError> {
        self.request_subscription(channel, stream_id, handlers, None)
    }

    /// Requests a subscription. `unused` gets the handlers back if the driver rejects the request.
    pub(super) fn request_subscription(
        &self,
        channel: &str,
        stream_id: i32,
        handlers: ImageHandlers,
        unused: Option<crossbeam_channel::Sender<ImageHandlers>>,
    ) -> Result<Pending<Subscription>, ClientError> {
        let stream = stream(channel, stream_id)?;
        self.link().ask(|reply| Operation::AddSubscription {
            stream,
            handlers: Box::new(handlers),
            unused,
            reply,
        })
    }

    /// Requests a counter, which exists until its handle or this client is closed. The key may have
    /// at most 112 bytes and the label 380. Application type ids start at 1,000.
    ///
    /// # Errors
    /// Fails if the key or label is too long, the client is closed, or the conductor's queue is
    /// full.
    pub fn async_add_counter(
        &self,
        type_id: i32,
        key: &[u8],
        label: &str,
    ) -> Result<Pending<Counter>, ClientError> {
        let spec = counter_spec(type_id, key, label)?;
        self.link()
            .ask(|reply| Operation::AddCounter { spec, reply })
    }

    /// Requests a static counter, which outlives this client. If a counter with this type id and
    /// registration id already exists, the request yields that counter.
    ///
    /// # Errors
    /// Fails if the key or label is too long, the client is closed, or the conductor's queue is
    /// full.
    pub fn async_add_static_counter(
        &self,
        type_id: i32,
        key: &[u8],
        label: &str,
        registration_id: i64,
    ) -> Result<Pending<Counter>, ClientError> {
        let spec = counter_spec(type_id, key, label)?;
        self.link().ask(|reply| Operation::AddStaticCounter {
            registration_id,
            spec,
            reply,
        })
    }

    /// Requests a session id that no publication of the stream uses. The id is not reserved.
    ///
    /// # Errors
    /// [`ClientError::DriverTooOld`] if the driver does not support the request. Choose a random id
    /// in that case. Also fails if the client is closed or the conductor's queue is full.
    pub fn async_next_session_id(&self, stream_id: i32) -> Result<Pending<i32>, ClientError> {
        let has = self.control_protocol_version();
        if has < SESSION_ID_PROTOCOL {
            let what = "next session ids";
            return Err(ClientError::DriverTooOld {
                what,
                has,
                needs: SESSION_ID_PROTOCOL,
            });
        }
        self.link()
            .ask(|reply| Operation::NextSessionId { stream_id, reply })
    }

    /// Registers a listener that is called when any of the driver's counters becomes available or
    /// unavailable. Returns an id for removing the listener.
    ///
    /// # Errors
    /// Fails if the client is closed or the conductor's queue is full.
    pub fn add_counter_listener(&self, listener: CounterListener) -> Result<i64, ClientError> {
        let id = self.next_correlation_id();
        self.link()
            .notify(Operation::AddCounterListener { id, listener })?;
        Ok(id)
    }

    /// Removes the counter listener with this id, if there is one.
    ///
    /// # Errors
    /// Fails if the client is closed or the conductor's queue is full.
    pub fn remove_counter_listener(&self, id: i64) -> Result<(), ClientError> {
        self.link().notify(Operation::RemoveCounterListener { id })
    }

    /// Returns a reader for all of the driver's counters.
    pub fn counters(&self) -> &CountersReader {
        &self.link().counters
    }

    /// Returns the id that identifies this client to the driver.
    pub fn client_id(&self) -> i64 {
        self.link().client_id
    }

    /// Allocates a correlation id from the driver's shared id counter.
    pub fn next_correlation_id(&self) -> i64 {
        self.link().cnc.next_correlation_id()
    }

    /// Returns the page size of the driver's files, in bytes.
    pub fn file_page_size(&self) -> usize {
        self.link().cnc.lengths().page_size
    }

    /// Returns the version of the driver's control protocol, or 0.0.0 if the driver does not
    /// publish one.
    pub fn control_protocol_version(&self) -> SemanticVersion {
        let id = SystemCounter::ControlProtocolVersion.id();
        let counter = self.counters().get(id).filter(|counter| {
            counter.type_id() == type_id::SYSTEM && counter.registration_id() == i64::from(id)
        });
        let version = counter.and_then(|counter| i32::try_from(counter.value()).ok());
        SemanticVersion::from_wire(version.unwrap_or(0))
    }

    /// Returns whether any request (to add, change or close a resource) still awaits the driver's
    /// response.
    pub fn has_active_commands(&self) -> bool {
        !self.is_closed() && self.link().signals.outstanding() > 0
    }

    /// Returns whether the client is closed or closing.
    #[inline]
    pub fn is_closed(&self) -> bool {
        self.link().signals.is_closed()
    }

    /// Returns whether the conductor has carried out the close, as opposed to the close only having
    /// been requested.
    pub fn is_terminated(&self) -> bool {
        self.link().signals.is_terminated()
    }

    /// Asks the conductor to close the client and all its resources. This takes a few of the
    /// conductor's duty cycles.
    pub fn close(&self) {
        self.link().signals.ask_to_close();
        self.link().wake();
    }

    /// Wakes the conductor if it is sleeping on the thread started by
    /// [`Client::launch`](super::Client::launch) and the driver has broadcast new events. Call this
    /// in loops that wait for an image. It costs two loads when there are no new events.
    #[inline]
    pub fn wake_for_events(&self) {
        if let Some(alarm) = self.link().alarm.get() {
            alarm.wake_if_new_events();
        }
    }

    pub(crate) fn allows_plain_credentials(&self) -> bool {
        self.link().plain_credentials
    }

    #[inline]
    fn link(&self) -> &Link {
        &self.0.0
    }
}

/// Makes a client connect without a `RemoteWaker`, because it will run on its driver's threads, which
/// wake each other.
pub const fn omit_remote_waker(connect: &mut Connect) {
    connect.wakes_driver = false;
}

/// Returns the client's connection to a driver that can wake it.
pub fn remote_waker(aeron: &Aeron) -> Option<&RemoteWaker> {
    aeron.link().remote_waker.as_deref()
}

/// Returns a number that changes whenever the driver broadcasts an event, such as a new image.
pub fn event_position(aeron: &Aeron) -> i64 {
    aeron.link().event_tail.load_acquire()
}

fn stream(channel: &str, stream_id: i32) -> Result<Stream, ClientError> {
    Ok(Stream {
        channel: checked_channel(channel)?.into(),
        stream_id,
    })
}

fn counter_spec(type_id: i32, key: &[u8], label: &str) -> Result<CounterSpec, ClientError> {
    if key.len() > KEY_LENGTH {
        return Err(ClientError::InvalidArgument {
            what: "counter key length",
            value: key.len().to_string(),
            rule: "must be at most 112 bytes",
        });
    }
    if label.len() > LABEL_MAX {
        return Err(ClientError::InvalidArgument {
            what: "counter label length",
            value: label.len().to_string(),
            rule: "must be at most 380 bytes",
        });
    }
    Ok(CounterSpec {
        type_id,
        key: key.to_owned(),
        label: label.to_owned(),
    })
}
