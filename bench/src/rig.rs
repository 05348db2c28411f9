//! The benchmark fixture (`Rig`): an embedded or external driver, and the streams that run over it.

use std::{
    env,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    thread,
    time::Duration,
};

use taranis_cluster::node::{NodeBuilder, NodeSettings, Running, ThreadingMode};
use taranis_runtime::{
    config::Nanos, halt::HaltReason, idle::IdleStrategy, io::permissions::DIRECTORY_MODE,
    signals::Signals, testing::free_ports,
};
use taranis_transport::client::{Client, Context, ExclusivePublication, Handlers, Subscription};
use tempfile::TempDir;

use crate::{
    aeron_wire::AeronWire,
    error::{BenchError, STALL_TIMEOUT, check_stall},
    settings::{Channel, Settings, idle_strategy},
    stopwatch::Stopwatch,
};

/// The default outbound stream id.
const DEFAULT_STREAM_ID: i32 = 1001;
/// The term length. It is over eight times the longest message, yet small enough to warm up
/// quickly.
pub(crate) const TERM_LENGTH: usize = 4 << 20;
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// The client conductor's idle sleep. It can be long, because the conductor only keeps streams
/// alive.
const CLIENT_SLEEP: Nanos = Nanos(4_000_000);

/// The client and driver that a benchmark runs on. Dropping it stops an embedded driver and removes
/// that driver's directory.
pub(crate) struct Rig {
    // Field order matters: the client must close while its driver is still running.
    client: Client,
    own: Option<Running>,
    _place: Option<ScratchDir>,
    channel: String,
    /// The outbound stream id. Replies use `stream_id + 1`.
    stream_id: i32,
    clock: Stopwatch,
    signals: Signals,
}

impl Rig {
    /// Connects a client to the configured driver, or starts an embedded driver if there is none.
    pub(crate) fn start(
        settings: &Settings,
        signals: Signals,
        clock: Stopwatch,
    ) -> Result<Self, BenchError> {
        let (own, place, dir) = match &settings.driver {
            Some(dir) => (None, None, dir.clone()),
            None => {
                let place = ScratchDir::make()?;
                let idle = idle_strategy(&settings.idle)?;
                let node = driver(settings.channel, idle, place.0.path());
                let mut builder = NodeBuilder::without_signals();
                builder.add_driver(&node)?;
                let dir = node.aeron_dir();
                (Some(builder.run(&node.process)?), Some(place), dir)
            }
        };
        let channel = match settings.channel {
            Channel::Ipc => format!("aeron:ipc?term-length={TERM_LENGTH}"),
            Channel::Udp => {
                format!("aeron:udp?endpoint=127.0.0.1:0|term-length={TERM_LENGTH}|linger=0")
            }
        };
        Ok(Self {
            client: client(dir)?,
            own,
            _place: place,
            channel,
            stream_id: DEFAULT_STREAM_ID,
            clock,
            signals,
        })
    }

    /// Connects a client to the driver in `dir`, for streams on the given channel.
    pub(crate) fn attach(
        dir: &Path,
        channel: String,
        stream_id: i32,
        clock: Stopwatch,
    ) -> Result<Self, BenchError> {
        Ok(Self {
            client: client(dir.to_owned())?,
            own: None,
            _place: None,
            channel,
            stream_id,
            clock,
            signals: Signals::default(),
        })
    }

    /// Returns the I/O backend of the embedded driver, or `None` for an external driver.
    pub(crate) fn backend(&self) -> Option<&'static str> {
        self.own.as_ref().map(Running::backend)
    }

    /// Fails if a signal was received or the embedded driver has stopped.
    pub(crate) fn check(&self) -> Result<(), BenchError> {
        check(&self.signals)?;
        match self.own.as_ref().and_then(Running::reason) {
            None => Ok(()),
            Some(HaltReason { by, why }) => Err(BenchError::DriverEnded { by, why }),
        }
    }

    /// Creates a stream in each direction. Once both are connected, returns the ends for the
    /// sending (near) thread and the echoing (far) thread.
    pub(crate) fn wires(&mut self) -> Result<(AeronWire, AeronWire), BenchError> {
        let (near_publication, far_subscription) = self.stream(self.stream_id)?;
        let (far_publication, near_subscription) = self.stream(self.stream_id + 1)?;
        let near = AeronWire {
            publication: near_publication,
            subscription: near_subscription,
        };
        let far = AeronWire {
            publication: far_publication,
            subscription: far_subscription,
        };
        Ok((near, far))
    }

    /// Creates the outbound stream and returns both ends once they are connected.
    pub(crate) fn one_way(&mut self) -> Result<(ExclusivePublication, Subscription), BenchError> {
        self.stream(self.stream_id)
    }

    /// Like [`Self::one_way`], but the publication sends to `channel`, from where something else
    /// passes its datagrams on.
    pub(crate) fn one_way_via(
        &mut self,
        channel: &str,
    ) -> Result<(ExclusivePublication, Subscription), BenchError> {
        let subscription = self
            .client
            .add_subscription(&self.channel, self.stream_id)?;
        self.publish_to(subscription, channel, self.stream_id)
    }

    /// Creates `count` connected streams that will carry no messages. They have the minimum term
    /// length and share one endpoint. Streams that are created afterwards get new stream ids.
    pub(crate) fn idle_streams(
        &mut self,
        channel: Channel,
        count: u16,
    ) -> Result<Vec<(ExclusivePublication, Subscription)>, BenchError> {
        if count == 0 {
            return Ok(Vec::new());
        }
        let uri = match channel {
            Channel::Ipc => "aeron:ipc?term-length=64k".to_owned(),
            Channel::Udp => format!(
                "aeron:udp?endpoint=127.0.0.1:{}|term-length=64k|linger=0",
                free_ports(1)[0]
            ),
        };
        let mut streams = Vec::new();
        for _ in 0..count {
            // Skip `stream_id` and `stream_id + 1`, which an earlier measurement may have used.
            streams.push(self.stream_on(&uri, self.stream_id + 2)?);
            self.stream_id += 3;
        }
        Ok(streams)
    }

    fn stream(
        &mut self,
        stream_id: i32,
    ) -> Result<(ExclusivePublication, Subscription), BenchError> {
        self.stream_on(&self.channel.clone(), stream_id)
    }

    /// Creates a publication and a subscription for `stream_id`, and waits until they are
    /// connected.
    fn stream_on(
        &mut self,
        channel: &str,
        stream_id: i32,
    ) -> Result<(ExclusivePublication, Subscription), BenchError> {
        let subscription = self.client.add_subscription(channel, stream_id)?;
        let channel = self.until(|| subscription.try_resolve_channel_endpoint_port())?;
        self.publish_to(subscription, &channel, stream_id)
    }

    fn publish_to(
        &mut self,
        mut subscription: Subscription,
        channel: &str,
        stream_id: i32,
    ) -> Result<(ExclusivePublication, Subscription), BenchError> {
        let publication = self.client.add_exclusive_publication(channel, stream_id)?;
        self.until(|| {
            let is_connected = publication.is_connected() && subscription.is_connected();
            is_connected.then_some(())
        })?;
        Ok((publication, subscription))
    }

    fn until<T>(&self, mut condition: impl FnMut() -> Option<T>) -> Result<T, BenchError> {
        let start_ns = self.clock.ns();
        loop {
            if let Some(value) = condition() {
                return Ok(value);
            }
            self.check()?;
            let waited_ns = self.clock.ns() - start_ns;
            check_stall("streams to be connected", waited_ns, STALL_TIMEOUT)?;
            thread::park_timeout(POLL_INTERVAL);
        }
    }
}

fn client(dir: PathBuf) -> Result<Client, BenchError> {
    let context = Context {
        client_name: "bench".to_owned(),
        idle_sleep: CLIENT_SLEEP,
        pre_touch_mapped_memory: true,
        ..Context::new(dir)
    };
    Ok(Client::launch(context, Handlers::default())?)
}

/// Fails if a termination signal was received.
pub(crate) fn check(signals: &Signals) -> Result<(), BenchError> {
    match signals.raised() {
        None => Ok(()),
        Some(signal) => Err(BenchError::Interrupted(signal)),
    }
}

/// Returns the settings of a single-threaded driver. For UDP, the driver is on the message path and
/// uses the measuring threads' idle strategy. For IPC it is not, so it backs off.
fn driver(channel: Channel, idle: IdleStrategy, dir: &Path) -> NodeSettings {
    let mut settings = NodeSettings::default();
    settings.driver.dir = Some(dir.join("driver"));
    settings.process.threading_mode = ThreadingMode::Shared;
    settings.process.shared_idle_strategy = match channel {
        Channel::Ipc => IdleStrategy::BACKOFF,
        Channel::Udp => idle,
    };
    settings
}

/// Returns the folder for temporary files on a disk. That is not `/tmp` by default, which is often in memory.
pub(crate) fn disk_folder() -> PathBuf {
    let chosen = env::var_os("TMPDIR").filter(|it| !it.is_empty());
    chosen.map_or_else(|| "/var/tmp".into(), PathBuf::from)
}

/// A temporary directory, by default in shared memory if available. It is removed when dropped.
pub(crate) struct ScratchDir(TempDir);

impl ScratchDir {
    pub(crate) fn make() -> Result<Self, BenchError> {
        let shm = Path::new("/dev/shm");
        if shm.is_dir() {
            Self::make_in(shm)
        } else {
            Self::on_disk()
        }
    }

    /// Creates a directory in [`disk_folder`] instead of shared memory.
    pub(crate) fn on_disk() -> Result<Self, BenchError> {
        Self::make_in(&disk_folder())
    }

    pub(crate) fn make_in(parent: &Path) -> Result<Self, BenchError> {
        let mut builder = tempfile::Builder::new();
        builder.permissions(PermissionsExt::from_mode(DIRECTORY_MODE));
        let made = builder.prefix("taranis-bench-").tempdir_in(parent);
        made.map(Self)
            .map_err(BenchError::system(parent.display().to_string()))
    }

    /// Returns the path of `name` in this directory.
    pub(crate) fn join(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }
}
