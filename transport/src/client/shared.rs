//! A cloneable client (`SharedClient`) that threads, archive clients and cluster clients can share.

use std::{mem, sync::Arc};

use taranis_runtime::{
    config::system_environment,
    halt::{Halt, halt_with_wakers},
    idle::{Backoff, IdleStrategy},
    invoker::Invoker,
    io::plain::PlainBackend,
    mem::RegionMapper,
    runner::{Runners, ThreadPlan},
    wakers::Wakers,
};

use super::{
    Aeron, Client, ClientConductor, ClientError, Context, Counter, ExclusivePublication, Handlers,
    ImageHandlers, Publication, Subscription, application::connect,
};

/// A cloneable [`Client`] that can be called from any thread. Its conductor has a dedicated thread.
/// Dropping the last clone closes the client and all its publications, subscriptions and counters.
#[derive(Clone, Debug)]
#[must_use = "the client closes when its last clone is dropped"]
pub struct SharedClient(Arc<ClientThread>);

#[derive(Debug)]
struct ClientThread {
    aeron: Aeron,
    runners: Runners,
}

impl SharedClient {
    /// Connects with the settings in the `AERON_*` environment variables. The default driver
    /// directory is `/dev/shm/aeron-$USER`.
    ///
    /// # Errors
    /// Fails if there is no driver, the settings are invalid, or the thread cannot be started.
    pub fn from_env() -> Result<Self, ClientError> {
        Self::launch(Context::from_env(system_environment)?, Handlers::default())
    }

    /// Connects to the driver, and starts the client conductor on a dedicated thread.
    ///
    /// # Errors
    /// Fails if there is no driver, the settings are invalid, or the thread cannot be started.
    pub fn launch(context: Context, handlers: Handlers) -> Result<Self, ClientError> {
        let sleep_ns = context.idle_sleep.0.unsigned_abs();
        let plan = ThreadPlan {
            name: "aeron-client".into(),
            core: None,
            idle: IdleStrategy::Backoff(Backoff::new(0, 0, sleep_ns, sleep_ns)),
        };
        Self::start(plan, context, handlers, ClientConductor::register_wakers)
    }

    /// Like `launch`, but `plan` sets the name, CPU core and idle strategy of the conductor's
    /// thread.
    ///
    /// # Errors
    /// Fails if there is no driver, the settings are invalid, or the thread cannot be started.
    pub fn launch_on(
        plan: ThreadPlan,
        context: Context,
        handlers: Handlers,
    ) -> Result<Self, ClientError> {
        Self::start(plan, context, handlers, |_| Wakers::none())
    }

    fn start(
        plan: ThreadPlan,
        context: Context,
        handlers: Handlers,
        wakers: fn(&ClientConductor) -> Wakers,
    ) -> Result<Self, ClientError> {
        let names = RegionMapper::of_files();
        let (aeron, conductor) = connect(context, handlers, &names)?;
        let halt = halt_with_wakers(&wakers(&conductor));
        let invoker = Invoker::new(
            vec![Box::new(conductor)],
            Box::new(move || Box::new(PlainBackend::new(names, None))),
            fastrand::Rng::new(),
            halt.clone(),
            Box::new(|agent, fault| tracing::error!("{agent}: {fault}")),
        );
        let mut runners = Runners::new(halt);
        runners.start(plan, invoker).map_err(ClientError::Thread)?;
        Ok(Self(Arc::new(ClientThread { aeron, runners })))
    }

    /// Returns the handle that submits requests without waiting for the driver's responses.
    pub fn aeron(&self) -> &Aeron {
        &self.0.aeron
    }

    /// Adds a concurrent publication, which several threads may share.
    ///
    /// # Errors
    /// Fails if the driver rejects the request or does not respond in time.
    pub fn add_publication(
        &self,
        channel: &str,
        stream_id: i32,
    ) -> Result<Publication, ClientError> {
        Client::from(self).add_publication(channel, stream_id)
    }

    /// Adds an exclusive publication, which has a single writer.
    ///
    /// # Errors
    /// Fails if the driver rejects the request or does not respond in time.
    pub fn add_exclusive_publication(
        &self,
        channel: &str,
        stream_id: i32,
    ) -> Result<ExclusivePublication, ClientError> {
        Client::from(self).add_exclusive_publication(channel, stream_id)
    }

    /// Adds a subscription.
    ///
    /// # Errors
    /// Fails if the driver rejects the request or does not respond in time.
    pub fn add_subscription(
        &self,
        channel: &str,
        stream_id: i32,
    ) -> Result<Subscription, ClientError> {
        Client::from(self).add_subscription(channel, stream_id)
    }

    /// Adds a subscription with handlers for its images.
    ///
    /// # Errors
    /// Fails if the driver rejects the request or does not respond in time.
    pub fn add_subscription_with(
        &self,
        channel: &str,
        stream_id: i32,
        handlers: ImageHandlers,
    ) -> Result<Subscription, ClientError> {
        Client::from(self).add_subscription_with(channel, stream_id, handlers)
    }

    /// Adds a counter.
    ///
    /// # Errors
    /// Fails if the key or label is too long, or if the driver rejects the request or does not
    /// respond in time.
    pub fn add_counter(
        &self,
        type_id: i32,
        key: &[u8],
        label: &str,
    ) -> Result<Counter, ClientError> {
        Client::from(self).add_counter(type_id, key, label)
    }
}

impl Drop for ClientThread {
    fn drop(&mut self) {
        self.aeron.close();
        // The conductor finishes once the client is closed, which ends its thread.
        let _ = mem::replace(&mut self.runners, Runners::new(Halt::new())).join();
    }
}
