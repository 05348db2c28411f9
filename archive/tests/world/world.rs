//! A simulated machine with a driver process and an archive process, which tests can kill, and a
//! client whose duty cycles the test runs.

use std::path::{Path, PathBuf};

use taranis_archive::{
    client::{ArchiveError, Incoming, Replay, Replication, ReplicationOptions, Session},
    codecs::{RecordingSignal, SourceLocation},
    conductor::{
        ArchiveSettings, ArchiveThreadingMode,
        inspector::{RecoveredEnd, RepairLink},
    },
    context::Context as Storage,
    recorder::RecPos,
};
use taranis_runtime::{
    clock::Now,
    config::{Bytes, Settings as _, system_environment},
    io::Disk,
    mem::{RegionMapper, RegionSource, dir_lock::Owner},
    sim::{Act, DiskFaults, HostId, ProcessId, Settings, SimAction, Simulation},
};
use taranis_transport::{
    client::{self, Aeron, ClientConductor, ExclusivePublication, Pending},
    counters::{CHANNEL_CLOSING, type_id},
    driver::SendHold,
    uri::ChannelUri,
};

use crate::processes::{
    Extras, archive_config, connect_archive, connect_client, recover_partly, start_archive,
    start_driver,
};

/// The timeout of every wait, in virtual time.
pub(crate) const TIMEOUT_NS: u64 = 30_000_000_000;
pub(crate) const AERON: &str = "/dev/shm/aeron";
const ARCHIVE: &str = "/archive";
pub(crate) const CONTROL: &str = "aeron:ipc?term-length=64k";

pub(crate) const MS: u64 = 1_000_000;
pub(crate) const TERM: i64 = 65_536;
pub(crate) const CHANNEL: &str = "aeron:ipc?term-length=64k|init-term-id=7|term-id=7|term-offset=0";
pub(crate) const STREAM: i32 = 1001;
pub(crate) const CONTROL_STREAM: i32 = 10;

/// Returns a replication from the world's archive to itself.
pub(crate) fn replication_within(
    src_recording_id: i64,
    dst_recording_id: i64,
) -> (Replication<'static>, ReplicationOptions<'static>) {
    let replication = Replication {
        src_recording_id,
        dst_recording_id,
        stop_position: -1,
        src_control_channel: CONTROL,
        src_control_stream_id: CONTROL_STREAM,
        live_destination: "",
        replication_channel: "aeron:udp?endpoint=10.0.0.1:0",
    };
    let options = ReplicationOptions {
        src_response_channel: CONTROL,
        ..ReplicationOptions::default()
    };
    (replication, options)
}

pub(crate) struct World {
    pub(crate) simulation: Simulation,
    pub(crate) aeron: Aeron,
    pub(crate) session: Session,
    /// The recording signals that the test has not consumed yet, in order.
    pub(crate) signals: Vec<(RecordingSignal, i64)>,
    /// The total number of recording descriptors received.
    pub(crate) descriptors: usize,
    /// The minimum interval between two polls of the control session.
    pub(crate) pause_ns: u64,
    /// Whether the archive keeps sector checksums from its next start on.
    pub(crate) has_checksums: bool,
    pub(crate) scrub_rate: u64,
    /// What the archive has found at its last start, if it keeps checksums.
    pub(crate) recovered: Vec<RecoveredEnd>,
    /// If present, this keeps the archive's repair links open, as a cluster member does.
    pub(crate) open_links: Option<Vec<RepairLink>>,
    /// Whether the archive holds the driver's sender at its shutdown, from its next start on.
    pub(crate) stops_with_driver: bool,
    pub(crate) driver: (ProcessId, SendHold),
    last_poll_ns: u64,
    answers: Vec<(i64, Result<i64, ArchiveError>)>,
    pub(crate) host: HostId,
    conductor: ClientConductor,
    pub(crate) archive: ProcessId,
    pub(crate) storage: Storage,
    settings: ArchiveSettings,
    /// The previous archive processes, most recent first.
    previous_owners: Vec<Owner>,
}

impl World {
    pub(crate) fn new(seed: u64) -> Self {
        Self::with(Settings::seeded(seed), |_| {})
    }

    /// Creates a simulation for tests that wait for seconds. Virtual time advances in larger steps
    /// while all agents are idle.
    pub(crate) fn with_long_idle(seed: u64) -> Self {
        let mut settings = Settings::seeded(seed);
        settings.longest_idle_ns = 25 * MS;
        Self::with(settings, |_| {})
    }

    pub(crate) fn with(settings: Settings, change: impl FnOnce(&mut Storage)) -> Self {
        Self::with_archive(settings, change, |_| {})
    }

    pub(crate) fn with_archive(
        world: Settings,
        change: impl FnOnce(&mut Storage),
        set: impl FnOnce(&mut ArchiveSettings),
    ) -> Self {
        let mut simulation = Simulation::new(world);
        let host = simulation.add_host("node", &[[10, 0, 0, 1].into()]);
        for folder in ["publications", "images"] {
            let folder = Path::new(AERON).join(folder);
            simulation.create_directory(host, &folder).unwrap();
        }
        let mut storage = Storage {
            dir: PathBuf::from(ARCHIVE),
            segment_file_length: Bytes(1 << 16),
            // Recovery has most to do without these. A test sets them if it needs them.
            file_sync_level: 0,
            record_checksum: None,
            ..Storage::default()
        };
        change(&mut storage);
        let mut settings = ArchiveSettings {
            control_channel: String::new(),
            ..ArchiveSettings::default()
        };
        if let Some(mode) = system_environment("AERON_ARCHIVE_THREADING_MODE") {
            settings.set("threading_mode", &mode).unwrap();
        }
        set(&mut settings);
        simulation.create_directory(host, &storage.dir).unwrap();
        let driver = start_driver(&mut simulation, host);
        let (aeron, mut conductor) = connect_client(&mut simulation, host);
        let mut previous_owners = Vec::new();
        let config = archive_config(&storage, &settings);
        let (archive, recovered) = start_archive(
            &mut simulation,
            host,
            config,
            &mut previous_owners,
            Extras::default(),
        );
        let session = connect_archive(&mut simulation, host, &aeron, &mut conductor, CONTROL);
        Self {
            simulation,
            aeron,
            session,
            signals: Vec::new(),
            descriptors: 0,
            pause_ns: 0,
            has_checksums: false,
            scrub_rate: 1 << 30,
            recovered,
            open_links: None,
            stops_with_driver: false,
            driver,
            last_poll_ns: 0,
            answers: Vec::new(),
            host,
            conductor,
            archive,
            storage,
            settings,
            previous_owners,
        }
    }

    /// Kills the archive process after each of its threads has run about `steps` more simulation
    /// steps, and waits until it is gone.
    pub(crate) fn kill_archive_after(&mut self, steps: u64) {
        let is_shared = self.settings.threading_mode == ArchiveThreadingMode::Shared;
        let steps = if is_shared { steps } else { 3 * steps };
        self.simulation.act(Act::KillAfter(self.archive, steps));
        self.until_archive_is_gone();
    }

    /// Requests an orderly shutdown of the archive after `ns`, and waits until it has exited.
    pub(crate) fn stop_archive_after(&mut self, ns: u64) {
        self.simulation.plan(ns, Act::Stop(self.archive));
        self.until_archive_is_gone();
    }

    /// Suspends the archive's duty cycles for `ns`.
    pub(crate) fn stall_archive(&mut self, ns: u64) {
        self.simulation.act(Act::Stall(self.archive, ns));
    }

    fn until_archive_is_gone(&mut self) {
        let archive = self.archive;
        self.until("the archive's end", |world| {
            (!world.simulation.is_alive(archive)).then_some(())
        });
    }

    /// Cuts the machine's power, and restarts the driver and the archive on the surviving files.
    pub(crate) fn lose_power(&mut self) {
        self.simulation.act(Act::CutPower(self.host));
        self.driver = start_driver(&mut self.simulation, self.host);
        (self.aeron, self.conductor) = connect_client(&mut self.simulation, self.host);
        self.start_archive();
    }

    /// Cuts the power, and again after recovery has changed files this many times. Neither cut loses a
    /// write. Returns whether that recovery had finished.
    pub(crate) fn lose_power_twice(&mut self, changes: usize) -> bool {
        let (simulation, host) = (&mut self.simulation, self.host);
        SimAction::WriteBack(host).apply(simulation);
        simulation.act(Act::CutPower(host));
        start_driver(simulation, host);
        let config = archive_config(&self.storage, &self.settings);
        let has_finished =
            recover_partly(simulation, host, config, &mut self.previous_owners, changes);
        SimAction::WriteBack(host).apply(simulation);
        self.lose_power();
        has_finished
    }

    /// Sets the faults that the machine's disk injects from now on.
    pub(crate) fn set_disk_faults(&mut self, faults: DiskFaults) {
        self.simulation.set_disk_faults(self.host, faults);
    }

    /// Starts the archive on the existing files, and connects to it.
    pub(crate) fn start_archive(&mut self) {
        let Self {
            simulation,
            storage,
            settings,
            previous_owners,
            ..
        } = self;
        (self.archive, self.recovered) = start_archive(
            simulation,
            self.host,
            archive_config(storage, settings),
            previous_owners,
            Extras {
                scrub_rate: self.has_checksums.then_some(self.scrub_rate),
                open_links: self.open_links.as_mut(),
                send_hold: self.stops_with_driver.then(|| self.driver.1.clone()),
            },
        );
        self.session = self.connect(CONTROL);
        self.answers.clear();
        self.signals.clear();
    }

    /// Opens another control session with the given response channel.
    pub(crate) fn connect(&mut self, response_channel: &str) -> Session {
        connect_archive(
            &mut self.simulation,
            self.host,
            &self.aeron,
            &mut self.conductor,
            response_channel,
        )
    }

    /// Runs the simulation and the client until `condition` returns a value.
    pub(crate) fn until<T>(
        &mut self,
        what: &str,
        mut condition: impl FnMut(&mut Self) -> Option<T>,
    ) -> T {
        let deadline = self.simulation.now_ns() + TIMEOUT_NS;
        loop {
            if let Some(value) = condition(self) {
                return value;
            }
            let now_ns = self.simulation.now_ns();
            assert!(now_ns < deadline, "timed out waiting for: {what}");
            self.step();
        }
    }

    /// Runs the simulation and the client for `ns` of virtual time.
    pub(crate) fn run_for(&mut self, ns: u64) {
        let end = self.simulation.now_ns() + ns;
        while self.simulation.now_ns() < end {
            self.step();
        }
    }

    /// Runs one round of the simulation and one duty cycle of the client.
    fn step(&mut self) {
        let mut is_over = false;
        let round = self
            .simulation
            .run_until(TIMEOUT_NS, |_| std::mem::replace(&mut is_over, true));
        round.unwrap();
        let faults = self.simulation.take_faults();
        assert!(faults.is_empty(), "{faults:?}");
        let names = self.simulation.names(self.host);
        self.conductor
            .do_cycle(self.simulation.now_of(self.host), &names);
        if self.simulation.now_ns() < self.last_poll_ns + self.pause_ns {
            return;
        }
        self.last_poll_ns = self.simulation.now_ns();
        let Self {
            session,
            signals,
            descriptors,
            answers,
            ..
        } = self;
        let heard = session.poll(|incoming| match incoming {
            Incoming::Signal(signal) => signals.push((signal.signal, signal.position)),
            Incoming::Response(response) => {
                answers.push((response.correlation_id, response.into_result()));
            }
            Incoming::Descriptor(_) => *descriptors += 1,
            Incoming::Challenged => {}
        });
        heard.unwrap();
    }

    /// Sends a request and waits for the answer.
    pub(crate) fn ask(
        &mut self,
        request: impl FnOnce(&mut Session) -> Result<i64, ArchiveError>,
    ) -> Result<i64, ArchiveError> {
        let correlation_id = request(&mut self.session).unwrap();
        self.answer(correlation_id)
    }

    /// Waits for the answer to the request with `correlation_id`.
    pub(crate) fn answer(&mut self, correlation_id: i64) -> Result<i64, ArchiveError> {
        self.until("an answer", |world| world.take_answer(correlation_id))
    }

    pub(crate) fn take_answer(&mut self, correlation_id: i64) -> Option<Result<i64, ArchiveError>> {
        let at = self
            .answers
            .iter()
            .position(|(id, _)| *id == correlation_id)?;
        Some(self.answers.remove(at).1)
    }

    /// Waits for a recording signal of the given type and returns its position. Earlier signals are
    /// discarded.
    pub(crate) fn signal(&mut self, wanted: RecordingSignal) -> i64 {
        self.until("a signal", |world| {
            let mut signals = world.signals.iter();
            let at = signals.position(|(signal, _)| *signal == wanted)?;
            world.signals.drain(..=at).next_back().map(|(_, at)| at)
        })
    }

    /// Waits until the driver is about to close the endpoint that sends to an address, or receives at it.
    pub(crate) fn until_endpoint_closes(&mut self, address: &str) {
        self.until("the endpoint closes", |world| {
            let counters = world.aeron.counters();
            let closing = counters.iter().find(|counter| {
                [
                    type_id::SEND_CHANNEL_STATUS,
                    type_id::RECEIVE_CHANNEL_STATUS,
                ]
                .contains(&counter.type_id())
                    && counter.label().contains(address)
                    && counter.value() == CHANNEL_CLOSING
            });
            closing.map(|_| ())
        });
    }

    pub(crate) fn wait<T>(&mut self, mut pending: Pending<T>) -> T {
        self.until("the driver's answer", |_| pending.poll().unwrap())
    }

    /// Publishes all-zero messages of these lengths, and returns the publication's position.
    pub(crate) fn publish(
        &mut self,
        publication: &mut ExclusivePublication,
        lengths: impl IntoIterator<Item = usize>,
    ) -> i64 {
        for length in lengths {
            let message = vec![0; length];
            self.until("a message is taken", |_| publication.offer(&message).ok());
        }
        publication.position()
    }

    /// Starts recording a new stream. Returns the publication, the recording id and the
    /// subscription id.
    pub(crate) fn record(&mut self) -> (ExclusivePublication, i64, i64) {
        self.record_on(CHANNEL)
    }

    pub(crate) fn record_on(&mut self, channel: &str) -> (ExclusivePublication, i64, i64) {
        let correlation_id =
            self.session
                .start_recording(channel, STREAM, SourceLocation::Local, false);
        let subscription_id = self.answer(correlation_id.unwrap()).unwrap();
        let pending = self.aeron.async_add_exclusive_publication(channel, STREAM);
        let publication = self.wait(pending.unwrap());
        let (session_id, archive_id) = (publication.session_id(), self.session.archive_id());
        let recording_id = self.until("a counter of the recording", |world| {
            let counters = world.aeron.counters();
            RecPos::find_by_session(counters, archive_id, session_id).map(|(id, _)| id)
        });
        (publication, recording_id, subscription_id)
    }

    /// Extends a recording. Returns a publication that starts at `stop`, and the subscription id.
    pub(crate) fn extend(&mut self, recording_id: i64, stop: i64) -> (ExclusivePublication, i64) {
        let mut channel = ChannelUri::parse(CHANNEL).unwrap();
        channel.set_initial_position(stop, 7, TERM as i32).unwrap();
        let (channel, source) = (channel.to_string(), SourceLocation::Local);
        let extended = self
            .ask(|session| session.extend_recording(recording_id, &channel, STREAM, source, false));
        let pending = self.aeron.async_add_exclusive_publication(&channel, STREAM);
        (self.wait(pending.unwrap()), extended.unwrap())
    }

    /// Records messages of these lengths and stops the recording. Returns its id and stop position.
    pub(crate) fn record_all(&mut self, lengths: impl IntoIterator<Item = usize>) -> (i64, i64) {
        self.record_all_on(CHANNEL, lengths)
    }

    pub(crate) fn record_all_on(
        &mut self,
        channel: &str,
        lengths: impl IntoIterator<Item = usize>,
    ) -> (i64, i64) {
        let (mut publication, id, subscription_id) = self.record_on(channel);
        let end = self.publish(&mut publication, lengths);
        self.until_recorded(id, end);
        self.ask(|session| session.stop_recording(subscription_id))
            .unwrap();
        assert_eq!(self.signal(RecordingSignal::Stop), end);
        (id, end)
    }

    pub(crate) fn until_recorded(&mut self, recording_id: i64, position: i64) {
        self.until("it is recorded", |world| {
            (world.rec_pos(recording_id)? >= position).then_some(())
        });
    }

    /// Returns the value of an active recording's position counter.
    pub(crate) fn rec_pos(&self, recording_id: i64) -> Option<i64> {
        let archive_id = self.session.archive_id();
        let counter = RecPos::find(self.aeron.counters(), archive_id, recording_id)?;
        counter.recorded().map(|recorded| recorded.position())
    }

    /// Returns the names of all files in the archive directory.
    pub(crate) fn names(&self) -> Vec<String> {
        let listed = self.simulation.list(self.host, &self.storage.dir).unwrap();
        listed.into_iter().map(|entry| entry.name).collect()
    }

    /// Returns the names of a recording's segment files and their concatenated bytes.
    pub(crate) fn files(&self, recording_id: i64) -> (Vec<String>, Vec<u8>) {
        let prefix = format!("{recording_id}-");
        let base = |name: &str| -> Option<i64> {
            name.strip_prefix(&prefix)?
                .strip_suffix(".rec")?
                .parse()
                .ok()
        };
        let names = self.names().into_iter();
        let mut names: Vec<String> = names.filter(|name| base(name).is_some()).collect();
        names.sort_by_key(|name| base(name));
        let path = |name: &String| self.storage.dir.join(name);
        let bytes = names.iter().map(|name| self.read(&path(name)));
        let bytes = bytes.collect::<Vec<_>>().concat();
        (names, bytes)
    }

    /// Returns the shared memory and the current time, as a process on the archive's host sees
    /// them.
    pub(crate) fn host_view(&self) -> (RegionMapper, Now) {
        let simulation = &self.simulation;
        (simulation.names(self.host), simulation.now_of(self.host))
    }

    pub(crate) fn archive_file(&self, name: &str) -> PathBuf {
        self.storage.dir.join(name)
    }

    /// Runs `work` as a separate simulated process with access to the machine's files.
    pub(crate) fn with_files<T>(
        &mut self,
        work: impl FnOnce(&mut dyn Disk, &dyn RegionSource) -> T,
    ) -> T {
        let mut done = None;
        self.simulation.start("tool", self.host, |place| {
            let names = place.name_source();
            done = Some(work(&mut *place.disk(), &*names));
            Vec::new()
        });
        done.unwrap()
    }

    /// Sends a request that must be rejected, and returns the error message.
    pub(crate) fn refusal(
        &mut self,
        request: impl FnOnce(&mut Session) -> Result<i64, ArchiveError>,
    ) -> String {
        match self.ask(request) {
            Err(ArchiveError::Refused { message, .. }) => message,
            other => panic!("not refused: {other:?}"),
        }
    }

    pub(crate) fn subscribe(&mut self, channel: &str, stream_id: i32) -> client::Subscription {
        let pending =
            self.aeron
                .async_add_subscription(channel, stream_id, client::ImageHandlers::default());
        self.wait(pending.unwrap())
    }

    /// Returns the values of all counters of a type.
    pub(crate) fn counted(&self, type_id: i32) -> Vec<i64> {
        let counters = self.aeron.counters().iter();
        counters
            .filter(|one| one.type_id() == type_id)
            .map(|one| one.value())
            .collect()
    }

    /// Puts a file into the archive's directory.
    pub(crate) fn put_file(&mut self, name: &Path, bytes: &[u8]) {
        let path = self.storage.dir.join(name);
        self.simulation.write_file(self.host, &path, bytes).unwrap();
    }

    /// Writes a file into the archive directory that fills a disk of `capacity` bytes.
    pub(crate) fn fill_disk(&mut self, name: &Path, capacity: u64) {
        let listed = self.simulation.list(self.host, &self.storage.dir).unwrap();
        let is_durable = |name: &str| name.ends_with(".rec") || name.ends_with(".catalog");
        let used = listed.iter().filter(|entry| is_durable(&entry.name));
        let left = capacity - used.map(|entry| entry.len).sum::<u64>();
        self.put_file(name, &vec![1; left as usize]);
    }

    /// Removes a file from the archive directory.
    pub(crate) fn remove_file(&mut self, name: &Path) {
        let path = self.storage.dir.join(name);
        self.simulation.remove_file(self.host, &path).unwrap();
    }

    /// Removes a segment file as soon as it exists.
    pub(crate) fn remove_segment(&mut self, recording_id: i64, base: i64) {
        let path = self.storage.dir.join(format!("{recording_id}-{base}.rec"));
        self.until("the segment", |world| {
            world.simulation.remove_file(world.host, &path).ok()
        });
    }

    pub(crate) fn read(&self, path: &Path) -> Vec<u8> {
        self.simulation.read_file(self.host, path).unwrap()
    }
}

/// Returns the request for a replay of a whole recording.
pub(crate) fn whole(recording_id: i64, channel: &str) -> Replay<'_> {
    Replay {
        recording_id,
        position: -1,
        length: -1,
        channel,
        stream_id: 77,
        limit_counter_id: None,
    }
}
