//! Connects a client with one call. It starts a media driver if none runs, and leaves signals alone.
//!
//! It builds that driver as a node does, so it is a layer above `node`.

pub(crate) mod driver;
pub(crate) mod egress;

use std::{
    fmt,
    ops::{Deref, DerefMut},
};

use taranis_runtime::config::system_environment;
use taranis_transport::client::{Context, Handlers, SharedClient};

use self::driver::{OwnDriver, has_usable_driver};
use crate::{
    client::{BlockingClient, ClusterClient, ClusterContext, ClusterError},
    node::{NodeError, encryption::check_driver_against_variables},
};

/// The media driver of a client: the one that runs in `AERON_DIR` or in the default directory, or else a
/// small one in this process, which stops when this value is dropped. Drop its clients first.
///
/// If the process is killed, the next such client of the same user removes the driver's files.
#[non_exhaustive]
pub struct ClientDriver {
    context: Context,
    _own: Option<OwnDriver>,
}

/// A [`BlockingClient`] together with its media driver: the one that runs in `AERON_DIR` or in the default
/// directory, or else a small one in this process. Dropping it closes the session.
///
/// ```no_run
/// # use taranis_cluster::connection::ClusterConnection;
/// let mut cluster = ClusterConnection::open("0=localhost:9002,1=localhost:9102,2=localhost:9202")?;
/// println!("{}", cluster.request(b"colour")?.escape_ascii());
/// # Ok::<(), taranis_cluster::client::ClusterError>(())
/// ```
#[derive(Debug)]
#[non_exhaustive]
pub struct ClusterConnection {
    client: BlockingClient,
    _driver: ClientDriver,
}

/// Returns a client of the members with these ingress endpoints, written as `0=host:port,1=host:port`. It
/// receives on the address from which this machine reaches them. Environment variables supply the other settings.
///
/// If the program has no `tracing` subscriber, the client prints its warning about a long wait for the cluster.
///
/// # Errors
/// Fails if the endpoints or a variable are invalid.
pub fn client_of(endpoints: &str) -> Result<ClusterClient, ClusterError> {
    let context = ClusterContext::new(endpoints).with_env();
    let mut context = context.map_err(|error| ClusterError::Setup(error.into()))?;
    if context.egress_channel.is_empty() && !context.ingress_channel.starts_with("aeron:ipc") {
        let egress = egress::egress_towards(&context.ingress_endpoints);
        context.egress_channel = egress.unwrap_or_default();
    }
    Ok(ClusterClient::new(context)?.printing_warnings())
}

impl ClientDriver {
    /// Finds a running driver, or starts one. The `TARANIS_ENCRYPTION` variables apply to a new one.
    ///
    /// # Errors
    /// Fails if a variable is invalid, if a running driver does not encrypt as they say, or if no driver can
    /// be started.
    pub fn find_or_start() -> Result<Self, ClusterError> {
        let failed = |error: NodeError| ClusterError::Setup(error.into());
        let context = Context::from_env(system_environment);
        let mut context = context.map_err(|error| ClusterError::Setup(error.into()))?;
        let mut own = None;
        if has_usable_driver(&context)? {
            check_driver_against_variables(&context.aeron_dir).map_err(failed)?;
        } else {
            own =
                OwnDriver::for_client(&mut context.aeron_dir, false, |_| Ok(())).map_err(failed)?;
        }
        Ok(Self { context, _own: own })
    }

    /// Connects an Aeron client to the driver.
    ///
    /// # Errors
    /// Fails if the driver has stopped.
    pub fn connect(&self) -> Result<SharedClient, ClusterError> {
        Ok(SharedClient::launch(
            self.context.clone(),
            Handlers::default(),
        )?)
    }
}

impl fmt::Debug for ClientDriver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ClientDriver({})", self.context.aeron_dir.display())
    }
}

impl ClusterConnection {
    /// Opens a session with the members that have these ingress endpoints, written as `0=host:port,1=host:port`.
    /// It receives on the address from which this machine reaches them. Environment variables supply the other settings.
    ///
    /// # Errors
    /// Fails if the endpoints or a variable are invalid, if a running driver does not encrypt as the
    /// `TARANIS_ENCRYPTION` variables say, if no driver can be started, and like [`BlockingClient::connect`].
    pub fn open(endpoints: &str) -> Result<Self, ClusterError> {
        Self::open_with(client_of(endpoints)?)
    }

    /// Opens a session with the options of `client`.
    ///
    /// # Errors
    /// Fails like [`Self::open`].
    pub fn open_with(client: ClusterClient) -> Result<Self, ClusterError> {
        let driver = ClientDriver::find_or_start()?;
        Ok(Self {
            client: BlockingClient::connect_with(driver.context.clone(), client)?,
            _driver: driver,
        })
    }
}

impl Deref for ClusterConnection {
    type Target = BlockingClient;

    fn deref(&self) -> &BlockingClient {
        &self.client
    }
}

impl DerefMut for ClusterConnection {
    fn deref_mut(&mut self) -> &mut BlockingClient {
        &mut self.client
    }
}
