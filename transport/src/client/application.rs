//! The blocking client for applications (`Client`), whose calls wait for the driver's response.
//!
//! The client conductor either runs on its own thread or is invoked by the client's owner.

use std::{thread, time::Duration};

use taranis_runtime::{agent::WorkStatus, clock::Now, mem::RegionMapper, runner::ThreadPlan};

use super::{
    aeron::{Aeron, Connect},
    conductor::{ClientConductor, Handlers},
    context::Context,
    counter::Counter,
    error::ClientError,
    image::ImageHandlers,
    pending::Pending,
    publication::{Publication, exclusive::ExclusivePublication},
    shared::SharedClient,
    subscription::Subscription,
};

/// How often a blocking call repeats a request after a temporary error. That takes several seconds.
const REPETITIONS_MAX: u32 = 16;
/// The sleep between polls while a blocking call waits for the driver.
const AWAIT_SLEEP: Duration = Duration::from_millis(1);

/// A blocking client for applications that own their thread. Its calls wait for the driver's
/// response.
///
/// Dropping it closes the client and all its publications, subscriptions and counters. If it is
/// dropped inside one of its own handlers, it closes as soon as the handler returns.
///
/// After a fatal error (see [`ClientError::is_fatal`]), for example when the driver has died or the
/// process was suspended for too long, all of those resources report that they are closed. To
/// recover, drop the client and launch another with a clone of the same [`Context`]. The old
/// handles may be dropped at any time and in any order.
///
/// ```no_run
/// # use taranis_transport::client::{Client, Context, Handlers};
/// let mut client = Client::launch(Context::new("/dev/shm/aeron-me"), Handlers::default())?;
/// let mut subscription = client.add_subscription("aeron:ipc", 1001)?;
/// let publication = client.add_publication("aeron:ipc", 1001)?;
/// while let Err(refused) = publication.offer(b"hello") {
///     assert!(refused.is_temporary(), "{refused}");
/// }
/// while subscription.poll(10, |message| println!("{} bytes", message.payload.len())) == 0 {}
/// # Ok::<(), taranis_transport::client::ClientError>(())
/// ```
#[derive(Debug)]
pub struct Client {
    aeron: Aeron,
    mode: ConductorMode,
}

/// How the client conductor is run: on its own thread, or invoked by the client's owner.
#[derive(Debug)]
enum ConductorMode {
    Thread { _shared: SharedClient },
    Owner(Box<InvokedConductor>),
}

#[derive(Debug)]
struct InvokedConductor {
    conductor: ClientConductor,
    names: RegionMapper,
}

impl Client {
    /// Connects to the driver, waiting up to the driver timeout, and starts a thread for the client
    /// conductor. The conductor polls for work every [`Context::idle_sleep`], and is woken
    /// immediately when a caller submits a request or waits for a response.
    ///
    /// # Errors
    /// Fails if there is no driver, the settings are invalid, or the thread cannot be started.
    pub fn launch(context: Context, handlers: Handlers) -> Result<Self, ClientError> {
        SharedClient::launch(context, handlers).map(Self::from)
    }

    /// Like [`Client::launch`], but `plan` sets the name, CPU core and idle strategy of the
    /// conductor's thread.
    ///
    /// # Errors
    /// Fails if there is no driver, the settings are invalid, or the thread cannot be started.
    pub fn launch_on(
        plan: ThreadPlan,
        context: Context,
        handlers: Handlers,
    ) -> Result<Self, ClientError> {
        SharedClient::launch_on(plan, context, handlers).map(Self::from)
    }

    /// Connects like [`Client::launch`], but starts no thread. The conductor runs only inside
    /// [`Client::invoke`] and the blocking calls.
    ///
    /// # Errors
    /// Fails if there is no driver or the settings are invalid.
    pub fn invoked(context: Context, handlers: Handlers) -> Result<Self, ClientError> {
        let names = RegionMapper::of_files();
        let (aeron, conductor) = connect(context, handlers, &names)?;
        Ok(Self {
            aeron,
            mode: ConductorMode::Owner(Box::new(InvokedConductor { conductor, names })),
        })
    }

    /// Returns the non-blocking handle, which can also be cloned for other threads.
    pub fn aeron(&self) -> &Aeron {
        &self.aeron
    }

    /// Runs one duty cycle of the conductor and returns its work count. Does nothing if the
    /// conductor has its own thread. Otherwise it must be called at least once per client liveness
    /// timeout of the driver.
    pub fn invoke(&mut self) -> usize {
        match &mut self.mode {
            ConductorMode::Thread { .. } => 0,
            ConductorMode::Owner(owned) => owned.turn().work(),
        }
    }

    /// Blocks until `pending` completes. If the conductor has no thread of its own, this runs its
    /// duty cycles in the meantime.
    ///
    /// # Errors
    /// The request's error, or [`ClientError::Reentrant`] if called from one of the client's
    /// handlers.
    pub fn wait<T>(&mut self, pending: Pending<T>) -> Result<T, ClientError> {
        pending.wait(|| {
            if self.invoke() == 0 {
                sleep_briefly();
            }
            Ok(())
        })
    }

    /// Sends a request and waits for its response. It repeats the request while the driver is still
    /// closing an earlier endpoint of the channel. The conductor paces those rejections.
    fn add<T>(
        &mut self,
        mut send: impl FnMut(&Aeron) -> Result<Pending<T>, ClientError>,
    ) -> Result<T, ClientError> {
        let mut repetitions = 0..REPETITIONS_MAX;
        loop {
            let pending = send(&self.aeron)?;
            match self.wait(pending) {
                Err(error) if error.is_temporary() && repetitions.next().is_some() => {}
                response => return response,
            }
        }
    }

    /// Adds a concurrent publication, which several threads may share. If the driver is still closing
    /// the channel's socket, this waits for that, like the other calls that add a stream.
    ///
    /// # Errors
    /// Fails if the driver rejects the request, or with [`ClientError::NoResponse`] if it does not
    /// respond in time.
    pub fn add_publication(
        &mut self,
        channel: &str,
        stream_id: i32,
    ) -> Result<Publication, ClientError> {
        self.add(|aeron| aeron.async_add_publication(channel, stream_id))
    }

    /// Adds an exclusive publication, which has a single writer.
    ///
    /// # Errors
    /// Fails if the driver rejects the request or does not respond in time.
    pub fn add_exclusive_publication(
        &mut self,
        channel: &str,
        stream_id: i32,
    ) -> Result<ExclusivePublication, ClientError> {
        self.add(|aeron| aeron.async_add_exclusive_publication(channel, stream_id))
    }

    /// Adds a subscription.
    ///
    /// # Errors
    /// Fails if the driver rejects the request or does not respond in time.
    pub fn add_subscription(
        &mut self,
        channel: &str,
        stream_id: i32,
    ) -> Result<Subscription, ClientError> {
        self.add_subscription_with(channel, stream_id, ImageHandlers::default())
    }

    /// Adds a subscription with handlers for its images.
    ///
    /// # Errors
    /// Fails if the driver rejects the request or does not respond in time.
    pub fn add_subscription_with(
        &mut self,
        channel: &str,
        stream_id: i32,
        handlers: ImageHandlers,
    ) -> Result<Subscription, ClientError> {
        let (unused, returned) = crossbeam_channel::bounded(1);
        let mut first = Some(handlers);
        self.add(|aeron| {
            let handlers = first.take().or_else(|| returned.try_recv().ok());
            let handlers = handlers.ok_or(ClientError::Closed)?;
            aeron.request_subscription(channel, stream_id, handlers, Some(unused.clone()))
        })
    }

    /// Adds a counter.
    ///
    /// # Errors
    /// Fails if the key or label is too long, or if the driver rejects the request or does not
    /// respond in time.
    pub fn add_counter(
        &mut self,
        type_id: i32,
        key: &[u8],
        label: &str,
    ) -> Result<Counter, ClientError> {
        let pending = self.aeron.async_add_counter(type_id, key, label)?;
        self.wait(pending)
    }

    /// Closes the client and waits for the conductor to finish, unless it is called from a handler
    /// on the conductor's thread. A client created from a [`SharedClient`] only releases its
    /// reference to the shared client.
    pub fn close(self) {
        drop(self);
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        if let ConductorMode::Owner(owned) = &mut self.mode {
            self.aeron.close();
            while owned.turn() != WorkStatus::Finished {}
        }
    }
}

impl From<SharedClient> for Client {
    fn from(shared: SharedClient) -> Self {
        Self {
            aeron: shared.aeron().clone(),
            mode: ConductorMode::Thread { _shared: shared },
        }
    }
}

impl From<&SharedClient> for Client {
    fn from(shared: &SharedClient) -> Self {
        shared.clone().into()
    }
}

impl InvokedConductor {
    fn turn(&mut self) -> WorkStatus {
        self.conductor.do_cycle(Now::read(), &self.names)
    }
}

pub(super) fn connect(
    context: Context,
    handlers: Handlers,
    names: &RegionMapper,
) -> Result<(Aeron, ClientConductor), ClientError> {
    let mut connect = Connect::new(context, handlers, Now::read())?;
    loop {
        if let Some(connected) = connect.poll(Now::read(), names)? {
            return Ok(connected);
        }
        sleep_briefly();
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "this runs on the application's thread, in a call that is documented to block"
)]
fn sleep_briefly() {
    thread::sleep(AWAIT_SLEEP);
}
