//! Driver startup. It sets up the directory, the CnC file and the counters, and creates the agents
//! for the caller to assign to threads (spec 04 §3.2).

use std::{
    io,
    path::{self, Path, PathBuf},
};

use taranis_runtime::{
    clock::Now,
    config::{Bytes, ConfigError, Nanos},
    cycle::Rng,
    mem::{
        Pages, RegionSource, broadcast::Transmitter, error_log::DistinctErrorLog, huge_pages,
        ring::mpsc::Consumer,
    },
};

use super::{
    conductor::{
        ConductorParts, DriverConductor,
        commands::{
            Commands,
            reply::{Refusal, Reply},
        },
        context::Context,
        counters::DriverCounters,
        dispatch::Components,
        endpoints::{confinement::Confinement, ports::Ports, protection::Policy},
        names::{Names, gossip::Gossip, lookups::LookUps, table::NameTable},
        storage::LogStore,
        streams::{prefaults::Prefaults, visits::Visits},
    },
    context::DriverSettings,
    delegates::{FromReceiver, FromSender, Queues, ToReceiver, ToSender, queues},
    encryption::{Encryption, EncryptionMode, KeyWorker, Links, LocalUsers, PlainTrafficChoice},
    event_log::EventLog,
    network_counters::{ReceiverSystem, SenderSystem},
    receiver::Receiver,
    sender::Sender,
    silence::IntervalTimer,
    stall,
    tap::Tap,
};
use crate::{
    cnc::{CNC_FILE, NewCnc, create::DriverIdentity},
    counters::{SystemCounter, VERSION_INFO},
    frame::limits::HEARTBEAT_INTERVAL_NS,
    loss_report::{LOSS_REPORT_FILE, LossReport},
};

/// An error that prevents a driver from starting.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The settings conflict with each other.
    #[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))]
    Settings(Vec<ConfigError>),
    /// An operation on the directory or on a file in it failed.
    #[error("{}: {cause}", path.display())]
    File {
        /// The path of the file or directory.
        path: PathBuf,
        /// The error from the OS.
        cause: io::Error,
    },
    /// A section of the CnC file is too small for its contents.
    #[error("cnc.dat: {0}")]
    Layout(String),
    /// The system provides no random bytes, without which encryption has no secrets.
    #[error("encryption needs random bytes, but getrandom failed: {0}")]
    Entropy(io::Error),
}

impl From<ConfigError> for StartError {
    fn from(error: ConfigError) -> Self {
        Self::Settings(vec![error])
    }
}

/// The conductor refuses something at startup only if it has no counter left for it.
impl From<Refusal> for StartError {
    fn from(refusal: Refusal) -> Self {
        Self::Layout(refusal.text().to_owned())
    }
}

/// A media driver's three agents and its directory. The caller runs the agents on threads.
///
/// Clients may attach as soon as this value exists, but get no response until the conductor runs.
/// The agents may share a thread or have one each. After they have stopped, the caller must remove
/// the files that remain in the directory
/// (`remove_log_buffers`).
pub struct MediaDriver {
    /// The absolute path of the directory through which clients connect.
    pub(crate) directory: PathBuf,
    /// The agent for the `conductor` role.
    pub conductor: DriverConductor,
    /// The agent for the `sender` role.
    pub sender: Sender,
    /// The agent for the `receiver` role.
    pub receiver: Receiver,
}

impl MediaDriver {
    /// Creates the driver's files in `directory`, and its agents.
    ///
    /// The directory must exist and must not be in use by another driver. This function blocks
    /// while it allocates the CnC file, so it is meant for startup code.
    ///
    /// # Errors
    /// Returns a [`StartError`] if the settings conflict or the files cannot be created.
    pub fn new(
        settings: DriverSettings,
        directory: &Path,
        names: &dyn RegionSource,
        now: Now,
        rng: Rng,
    ) -> Result<Self, StartError> {
        let pid = std::process::id();
        Self::of_process(pid, settings, directory, names, now, rng)
    }

    /// Passes the token of each client's termination request to `validator`, which returns whether the driver
    /// should terminate. By default, all requests are refused.
    #[must_use]
    pub fn with_termination_validator(
        mut self,
        validator: impl FnMut(&[u8]) -> bool + Send + 'static,
    ) -> Self {
        self.conductor
            .set_termination_validator(Box::new(validator));
        self
    }

    /// Appends Aeron's name for the threading mode to the labels of the duty cycle counters, for
    /// tools that read those labels.
    #[must_use]
    pub fn with_threading_mode(self, name: &str) -> Self {
        self.conductor.label_duty_cycles(name);
        self
    }

    /// Turns off the pre-faulting of log buffers. By default, the driver and its clients fault in
    /// the pages just ahead of each stream, which takes up to twice the memory that a young stream
    /// has used.
    #[must_use]
    pub fn without_prefaulting(mut self) -> Self {
        self.conductor.disable_prefaulting();
        self
    }

    /// Sets the interval between the heartbeats of a network publication that has sent no data for
    /// a second. It is at least Aeron's 100 ms, which is the default. It must be well below the
    /// image liveness timeout of every receiver.
    #[must_use]
    pub fn with_idle_heartbeat_interval(mut self, interval: Nanos) -> Self {
        self.sender.idle_heartbeat_ns = interval.0.clamp(HEARTBEAT_INTERVAL_NS, i64::MAX / 4);
        self
    }

    /// Asks for transparent huge pages for all log buffers, and logs a warning if the system does
    /// not grant them in the driver's directory.
    #[must_use]
    pub fn with_huge_pages(mut self) -> Self {
        self.conductor.use_huge_pages();
        let directory = self.directory.display();
        match huge_pages::are_granted(&self.directory) {
            Ok(true) => {}
            Ok(false) => tracing::warn!(
                "tuning.huge_pages is set, but the system grants no huge pages in {directory}, so \
                 log buffers get ordinary pages; use a tmpfs that is mounted with huge=advise"
            ),
            Err(error) => tracing::warn!(
                "tuning.huge_pages is set, but the check for huge pages in {directory} failed: \
                 {error}"
            ),
        }
        self
    }

    /// Makes a driver without encryption, if it gets confined to loopback, exchange datagrams only with the
    /// users who may write its directory. That needs real sockets.
    #[must_use]
    pub fn with_local_users_checked(mut self) -> Self {
        let choice = PlainTrafficChoice::of(&self.conductor);
        self.sender.users = LocalUsers::of(self.directory.clone(), choice.clone());
        self.receiver.users = LocalUsers::of(self.directory.clone(), choice);
        self
    }

    /// Turns encryption on. The caller must run the returned agent too, on a thread for blocking
    /// work.
    ///
    /// # Errors
    /// [`StartError::Layout`] if the counters of encryption do not fit into the CnC file.
    pub fn with_encryption(
        mut self,
        encryption: Encryption,
    ) -> Result<(Self, KeyWorker), StartError> {
        if encryption.settings().mode == EncryptionMode::Prefer {
            tracing::warn!(
                "encryption.mode is prefer, which accepts unencrypted traffic from anybody; set it \
                 to require once all peers have encryption"
            );
        }
        let (worker, [sender, receiver]) = self.conductor.encrypt(encryption)?;
        (self.sender.links, self.receiver.links) = (Some(sender), Some(receiver));
        self.sender.opened = vec![0; Links::SCRATCH_BYTES];
        self.receiver.opened = vec![0; Links::SCRATCH_BYTES];
        Ok((self, worker))
    }

    /// Like [`Self::new`], but with an explicit process id, which may be that of a simulated
    /// process.
    ///
    /// # Errors
    /// Returns a [`StartError`] if the settings conflict or the files cannot be created.
    pub fn of_process(
        pid: u32,
        settings: DriverSettings,
        directory: &Path,
        names: &dyn RegionSource,
        now: Now,
        mut rng: Rng,
    ) -> Result<Self, StartError> {
        let settings = settings.raised();
        let contradictions = settings.contradictions();
        if !contradictions.is_empty() {
            return Err(StartError::Settings(contradictions));
        }
        // Log buffer paths are sent to clients, which have their own working directories.
        let directory = path::absolute(directory).map_err(|cause| StartError::File {
            path: directory.to_owned(),
            cause,
        })?;
        check_page_size(&settings, &directory, names)?;
        let cnc = create_cnc(&settings, &directory, names, now, pid)?;
        let loss_report = create_loss_report(&settings, &directory, names)?;
        let mut counters = create_counters(&settings, &cnc, now)?;
        let look_ups = create_look_ups(&settings, &mut counters)?;
        let gossip = settings.gossip()?.map(|it| Gossip::new(it, &mut counters));
        let gossip = gossip.transpose()?;
        let (events, event_log) = EventLog::open(&settings);
        let mut reply = create_reply(&cnc, &counters, events)?;
        for refusal in gossip.iter().flat_map(Gossip::refusals) {
            reply.record(now.epoch_ms(), &refusal);
        }
        let commands = Consumer::open(cnc.cnc().to_driver().clone()).map_err(layout)?;
        let (sender_near, sender_queues) = queues::<ToSender, FromSender>();
        let (receiver_near, receiver_queues) = queues::<ToReceiver, FromReceiver>();
        let (mut sender, mut receiver) = create_network(
            &settings,
            &counters,
            &reply.events,
            sender_queues,
            receiver_queues,
        )?;
        if let Some(extension) = cnc.cnc().extension() {
            sender.share_notifications(extension.sender_notifications.clone());
            receiver.arrivals = Some(extension.arrivals.clone());
        }
        let stall = stall::CONDUCTOR.tracker(&counters, settings.conductor_cycle_threshold);
        cnc.ready(now.epoch_ms());
        let names = Names::new(look_ups, gossip);
        let components = Components::new(
            cnc.cnc().clone(),
            &directory.join(CNC_FILE),
            loss_report,
            names,
            &mut rng,
        );
        let context = Context {
            logs: LogStore::new(directory.clone(), &settings, &counters),
            ports: Ports::new(&settings),
            prefaults: Prefaults::default(),
            visits: Visits::new(&sender, &receiver),
            settings,
            policy: Policy::default(),
            confinement: Confinement::None,
            now,
            rng,
            counters,
            reply,
            to_sender: sender_near.outbox,
            to_receiver: receiver_near.outbox,
        };
        let parts = ConductorParts {
            cnc,
            event_log,
            from_sender: sender_near.inbox,
            from_receiver: receiver_near.inbox,
            stall,
        };
        let commands = Commands::new(commands, now.mono_ns);
        let conductor = DriverConductor::new(context, components, commands, parts);
        Ok(Self {
            directory,
            conductor,
            sender,
            receiver,
        })
    }
}

/// Checks the configured page size against the directory's file system. On hugetlbfs, the length of
/// each file must be a multiple of the size of a huge page.
fn check_page_size(
    settings: &DriverSettings,
    directory: &Path,
    names: &dyn RegionSource,
) -> Result<(), StartError> {
    let page = settings.file_page_size;
    let Some(huge) = names
        .huge_page_size(directory)
        .filter(|huge| *huge > page.0)
    else {
        return Ok(());
    };
    let text = format!(
        "driver.file_page_size=`{page}` is too small; expected at least {}, because {} is on \
         hugetlbfs with pages of that size",
        Bytes(huge),
        directory.display()
    );
    Err(ConfigError::Contradiction(text).into())
}

fn create_network(
    settings: &DriverSettings,
    counters: &DriverCounters,
    events: &EventLog,
    sender_queues: Queues<ToSender, FromSender>,
    receiver_queues: Queues<ToReceiver, FromReceiver>,
) -> Result<(Sender, Receiver), StartError> {
    let rounds = IntervalTimer::every(settings.reresolution_check_interval.0);
    let mut receiver = Receiver::new(
        receiver_queues,
        ReceiverSystem::of(counters),
        stall::RECEIVER.tracker(counters, settings.receiver_cycle_threshold),
        settings.stream_session_limit as usize,
        rounds,
    );
    let mut sender = Sender::new(
        sender_queues,
        SenderSystem::of(counters),
        stall::SENDER.tracker(counters, settings.sender_cycle_threshold),
        rounds,
    );
    (sender.tap, receiver.tap) = (Tap::new(settings, events)?, Tap::new(settings, events)?);
    Ok((sender, receiver))
}

fn create_loss_report(
    settings: &DriverSettings,
    directory: &Path,
    names: &dyn RegionSource,
) -> Result<LossReport, StartError> {
    let path = directory.join(LOSS_REPORT_FILE);
    let len = settings
        .loss_report_buffer_length
        .0
        .next_multiple_of(settings.file_page_size.0);
    let region = names.create(&path, len as usize, Pages::Populated);
    region
        .map(LossReport::new)
        .map_err(|cause| StartError::File { path, cause })
}

fn create_cnc(
    settings: &DriverSettings,
    directory: &Path,
    names: &dyn RegionSource,
    now: Now,
    pid: u32,
) -> Result<NewCnc, StartError> {
    let path = directory.join(CNC_FILE);
    let identity = DriverIdentity {
        client_liveness_timeout_ns: settings.client_liveness_timeout.0,
        start_epoch_ms: now.epoch_ms(),
        pid: i64::from(pid),
    };
    NewCnc::create(names, &path, settings.cnc_lengths(), identity)
        .map_err(|cause| StartError::File { path, cause })
}

fn create_counters(
    settings: &DriverSettings,
    cnc: &NewCnc,
    now: Now,
) -> Result<DriverCounters, StartError> {
    let reuse_ms = match settings.counters_free_to_reuse_timeout.0 {
        0 => 0,
        ns => (ns / 1_000_000).max(1),
    };
    let counters = DriverCounters::new(cnc.cnc(), reuse_ms, now.epoch_ms()).map_err(layout)?;
    counters.append_label(SystemCounter::Errors, &format!(": {VERSION_INFO}"));
    counters.append_label(SystemCounter::AeronVersion, &format!(": {VERSION_INFO}"));
    let name = settings.resolver_name.as_deref().unwrap_or_default();
    let driver_name = format!(": driverName={name}");
    counters.append_label(SystemCounter::ResolutionChanges, &driver_name);
    for (times, threshold) in [
        (stall::CONDUCTOR, settings.conductor_cycle_threshold),
        (stall::SENDER, settings.sender_cycle_threshold),
        (stall::RECEIVER, settings.receiver_cycle_threshold),
        (stall::NAME_RESOLVER, settings.name_resolver_threshold),
    ] {
        counters.append_label(times.exceeded, &format!(": threshold={}", threshold.0));
    }
    counters
        .system(SystemCounter::AeronVersion)
        .set(SOFTWARE_VERSION);
    counters
        .system(SystemCounter::ControlProtocolVersion)
        .set(CONTROL_PROTOCOL_VERSION);
    let mapped =
        settings.cnc_lengths().file_len() as i64 + settings.loss_report_buffer_length.0 as i64;
    counters
        .system(SystemCounter::BytesCurrentlyMapped)
        .set(mapped);
    Ok(counters)
}

fn create_look_ups(
    settings: &DriverSettings,
    counters: &mut DriverCounters,
) -> Result<LookUps, StartError> {
    let rows = settings.name_rows()?;
    let table = rows.map(|rows| NameTable::new(rows, counters));
    let time = stall::NAME_RESOLVER.tracker(counters, settings.name_resolver_threshold);
    Ok(LookUps::new(table.transpose()?, time))
}

/// The Aeron version whose formats this driver implements, 1.52.2, packed into an integer (01 §9).
const SOFTWARE_VERSION: i64 = 1 << 16 | 52 << 8 | 2;
/// The version of the control protocol, 1.0.0, packed into an integer (02 §6.1).
const CONTROL_PROTOCOL_VERSION: i64 = 1 << 16;

fn create_reply(
    cnc: &NewCnc,
    counters: &DriverCounters,
    events: EventLog,
) -> Result<Reply, StartError> {
    let transmitter = Transmitter::open(cnc.cnc().to_clients().clone()).map_err(layout)?;
    let error_log = DistinctErrorLog::new(cnc.cnc().error_log().clone()).map_err(layout)?;
    Ok(Reply::new(
        transmitter,
        error_log,
        counters.system(SystemCounter::Errors).clone(),
        events,
    ))
}

fn layout<E: std::error::Error>(error: E) -> StartError {
    StartError::Layout(error.to_string())
}

#[cfg(test)]
mod tests {
    use taranis_runtime::{
        mem::{FileRegions, Region},
        testing::FreshDir,
    };

    use super::*;

    const HUGE_PAGE: u64 = 2 << 20;

    /// A region source that, like hugetlbfs, only accepts lengths that are multiples of a huge
    /// page.
    struct HugePages;

    impl RegionSource for HugePages {
        fn open(&self, path: &Path) -> io::Result<Region> {
            FileRegions.open(path)
        }

        fn create(&self, path: &Path, len: usize, _: Pages) -> io::Result<Region> {
            if !(len as u64).is_multiple_of(HUGE_PAGE) {
                return Err(io::ErrorKind::InvalidInput.into());
            }
            FileRegions.create(path, len, Pages::Sparse)
        }

        fn unlink(&self, path: &Path) -> io::Result<()> {
            FileRegions.unlink(path)
        }

        fn huge_page_size(&self, _: &Path) -> Option<u64> {
            Some(HUGE_PAGE)
        }
    }

    #[test]
    #[cfg_attr(miri, ignore = "maps files")]
    fn on_hugetlbfs_a_page_size_below_that_of_a_huge_page_is_refused() {
        let fresh = FreshDir::in_shm("start-huge");
        let start = |page| {
            let settings = DriverSettings {
                file_page_size: Bytes(page),
                ..DriverSettings::default()
            };
            let (now, rng) = (Now::read(), Rng::new());
            MediaDriver::new(settings, fresh.path(), &HugePages, now, rng)
        };
        let refusal = start(4_096).err().unwrap().to_string();
        let expected = "driver.file_page_size=`4k` is too small; expected at least 2m";
        assert!(refusal.starts_with(expected), "{refusal}");
        assert!(start(HUGE_PAGE).is_ok());
    }
}
