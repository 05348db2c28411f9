//! The startup of the consensus module. It opens its streams, connects to the archive, recovers its
//! state and waits for its services (09 §2).

use std::{collections::VecDeque, mem, path::PathBuf, task::Poll};

use taranis_archive::{
    client::{ArchiveContext, Connect},
    conductor::inspector::RepairLink,
    error::ErrorCode,
};
use taranis_runtime::{
    clock::Now,
    config::Nanos,
    cycle::{Cycle, Rng},
    retry_backoff::RetryBackoff,
};
use taranis_transport::{
    client::{Aeron, Counter, Pending},
    security::AccessControl,
    uri::{ChannelUri, keys},
};

use super::{
    first_snapshot,
    lost_log::{self, LogReset, Search},
    restoring::{LoadedSnapshot, SnapshotLoader},
    single_read::SingleRead,
    slot::Slot,
};
use crate::{
    archive_ops::{
        link::{ArchiveLink, END_BACKOFF, RecordingInfo, Request},
        login::ArchiveLogin,
        recording::LogRecording,
    },
    consensus::{
        members::Members,
        proposed::TermProposed,
        protocol::{CommitPacing, NodeStateEntry, Recovered, Settings},
        quorum::Committed,
        roster::{Membership, Options},
        versions::Validator,
    },
    module::{
        channels::archive_control,
        component::Resources,
        context::ModuleContext,
        control::Control,
        election_state::Election,
        error::ModuleError,
        events::Outbox,
        faults::Faults,
        files::ModuleFiles,
        log::{Log, leader::LeaderLog},
        member::RunningMember,
        member_list::MemberList,
        monitoring::{
            counters::{self, ModuleCounters},
            notices::Notices,
            phase::LOADING,
        },
        peers::{self, Peers, states::MemberStates},
        repair::RepairStart,
        service_requests::ServiceRequests,
        services::{self, Services, comparison::Comparisons, replays::Replays},
        sessions::{Sessions, access::StartupAccess},
        snapshot_content,
        timers::cluster_clock::ClusterClock,
    },
    storage::recording_log::{At, layout},
};

/// The term length assumed for a log channel that does not specify one.
const TERM_LENGTH: i32 = 64 << 20;
/// The maximum distance in bytes from the end of the live log at which a follower joins it.
const LIVE_JOIN_MAX: i64 = 32 << 20;
const IPC: &str = "aeron:ipc";
/// The response stream id of a consensus module's archive session is this plus 100 times the
/// cluster id.
const RESPONSE_STREAM: i32 = 120;

/// What a consensus module starts with.
pub(crate) struct ModuleSetup {
    pub(crate) aeron: Aeron,
    pub(crate) context: ModuleContext,
    pub(crate) files: ModuleFiles,
    /// The module reaches its archive over IPC. An empty control channel means Aeron's default, and
    /// the response stream is always the one for this cluster's consensus module (08 §3.1).
    pub(crate) archive: ArchiveLogin,
    /// The archive's directory, used only in error messages.
    pub(crate) archive_dir: PathBuf,
    /// The authentication and authorisation of client sessions.
    pub(crate) access_control: AccessControl,
    /// The rule by which the application version of a log, a snapshot or a leader is accepted.
    pub(crate) validator: Validator,
    /// The link to an archive in this process whose damage the module repairs. Only its checksums
    /// allow a single read of the snapshot, because they keep damaged bytes from the services.
    pub(crate) repair: Option<RepairLink>,
    pub(crate) single_read: SingleRead,
}

/// A consensus module that is starting.
pub(crate) struct Starting {
    aeron: Aeron,
    context: ModuleContext,
    archive: ArchiveLogin,
    members: Members,
    files: Option<ModuleFiles>,
    stage: Stage,
    /// The errors that have not been logged yet.
    faults: VecDeque<String>,
    archive_dir: PathBuf,
    access_control: AccessControl,
    validator: Validator,
    repair: RepairStart,
    single_read: SingleRead,
}

enum Stage {
    New,
    Connecting(Box<Connecting>),
    Recovering(Box<Recovering>),
    Taken,
}

struct Connecting {
    counters: Slot<counters::Connecting, ModuleCounters>,
    peers: Slot<peers::Connecting, Peers>,
    services: Slot<services::Connecting, Services>,
    archive: Slot<Connect, ArchiveLink>,
}

/// The stage in which the log is located, a snapshot is loaded and the services start.
struct Recovering {
    counters: ModuleCounters,
    peers: Peers,
    services: Services,
    requests: ServiceRequests,
    archive: ArchiveLink,
    step: Step,
    /// The backoff between queries for the log's stop position.
    backoff: RetryBackoff,
    recovery: Option<Pending<Counter>>,
    recovery_counter: Option<Counter>,
    log: Option<RecordingInfo>,
    /// The node state that was written during this startup, if the archive turned out to have lost
    /// the log.
    node_state: Option<(TermProposed, NodeStateEntry)>,
    restored: Option<LoadedSnapshot>,
}

enum Step {
    /// Stops a log recording that a killed module left active or pending in a running archive.
    Stop(Request),
    Describe(Request),
    /// Forgets the log, because the archive does not have its recording.
    LogReset(LogReset),
    /// The recording log names no recording, so this checks whether the archive has one anyway, from
    /// this recording id on.
    Find(i64, Request),
    /// Waits until the recording log has the entries again that were kept for this archive.
    Reinstate,
    /// Loads the newest snapshot that is not beyond the end of the log.
    Restore(Box<SnapshotLoader>),
    Services,
}

impl Starting {
    pub(crate) fn new(setup: ModuleSetup) -> Result<Self, ModuleError> {
        Ok(Self {
            members: setup.context.check()?,
            aeron: setup.aeron,
            context: setup.context,
            archive: setup.archive,
            files: Some(setup.files),
            stage: Stage::New,
            faults: VecDeque::new(),
            archive_dir: setup.archive_dir,
            access_control: setup.access_control,
            validator: setup.validator,
            repair: RepairStart::new(setup.repair),
            single_read: setup.single_read,
        })
    }

    /// Advances the startup, and returns the member once startup is complete.
    pub(crate) fn work(
        &mut self,
        cycle: &mut Cycle<'_>,
    ) -> Result<Option<Box<RunningMember>>, ModuleError> {
        let now = cycle.now;
        if let Some(files) = &mut self.files {
            files.work(cycle)?;
        }
        if self.aeron.is_closed() {
            return Err(ModuleError::AeronClosed);
        }
        self.stage = match mem::replace(&mut self.stage, Stage::Taken) {
            Stage::New => Stage::Connecting(Box::new(self.connect(now)?)),
            Stage::Connecting(connecting) => self.await_streams(connecting, now)?,
            Stage::Recovering(mut recovering) => {
                if self.recover(&mut recovering, now)? {
                    self.single_read.set_loading(false);
                    return self
                        .become_member(*recovering, now, cycle.rng.fork())
                        .map(Some);
                }
                Stage::Recovering(recovering)
            }
            Stage::Taken => Stage::Taken,
        };
        Ok(None)
    }

    /// Takes the oldest error that has not been logged yet.
    pub(crate) fn next_fault(&mut self) -> Option<String> {
        self.faults.pop_front()
    }

    fn connect(&self, now: Now) -> Result<Connecting, ModuleError> {
        let (aeron, context) = (&self.aeron, &self.context);
        let archive = Self::local_login(&self.context, &self.archive)?;
        Ok(Connecting {
            counters: Slot::Coming(counters::Connecting::new(aeron, context)?),
            peers: Slot::Coming(peers::Connecting::new(aeron, context, &self.members)?),
            services: Slot::Coming(services::Connecting::new(aeron, context)?),
            archive: Slot::Coming(archive.connect(aeron, now)?),
        })
    }

    fn local_login(
        context: &ModuleContext,
        login: &ArchiveLogin,
    ) -> Result<ArchiveLogin, ModuleError> {
        let archive = login.context();
        for channel in [&archive.control_channel, &archive.control_response_channel] {
            if !channel.is_empty() && !channel.starts_with(IPC) {
                let fault = format!(
                    "archive control channel=`{channel}` is invalid; expected an IPC channel"
                );
                return Err(ModuleError::Contradiction(fault));
            }
        }
        Ok(login.with(ArchiveContext {
            control_channel: archive_control(context, &archive.control_channel, "req")?,
            control_response_channel: archive_control(
                context,
                &archive.control_response_channel,
                "resp",
            )?,
            control_response_stream_id: context
                .cluster_id
                .saturating_mul(100)
                .saturating_add(RESPONSE_STREAM),
            message_timeout: Nanos(i64::MAX),
            client_name: context.name(),
            ..archive.clone()
        }))
    }

    fn await_streams(
        &self,
        mut connecting: Box<Connecting>,
        now: Now,
    ) -> Result<Stage, ModuleError> {
        connecting.counters.poll(|it| it.poll(&self.context))?;
        connecting.peers.poll(peers::Connecting::poll)?;
        connecting
            .services
            .poll(|it| it.poll(&self.aeron, &self.context))?;
        connecting.archive.poll(|mut connect| {
            Ok(match connect.poll(&self.aeron, now)? {
                Some(session) => Ok(ArchiveLink::new(session)),
                None => Err(connect),
            })
        })?;
        let all = *connecting;
        Ok(match (all.counters, all.peers, all.services, all.archive) {
            (
                Slot::There(counters),
                Slot::There(peers),
                Slot::There(services),
                Slot::There(archive),
            ) => Stage::Recovering(Box::new(Recovering {
                counters,
                peers,
                services,
                requests: ServiceRequests::of(self.context.service_count),
                archive,
                step: Step::Stop(Request::default()),
                backoff: END_BACKOFF,
                recovery: None,
                recovery_counter: None,
                log: None,
                node_state: None,
                restored: None,
            })),
            (counters, peers, services, archive) => Stage::Connecting(Box::new(Connecting {
                counters,
                peers,
                services,
                archive,
            })),
        })
    }

    /// Advances recovery, and returns whether the log and the services are ready.
    fn recover(&mut self, recovering: &mut Recovering, now: Now) -> Result<bool, ModuleError> {
        let mut faults = Faults::default();
        recovering.archive.poll(|error| faults.report(error))?;
        recovering
            .services
            .poll(&mut recovering.requests, &mut faults);
        faults.check(
            recovering
                .services
                .check_awaited(now.mono_ns, &self.context),
        );
        let found = self.find_log(recovering, now, &mut faults);
        let mut faults: Vec<_> = faults.drain().collect();
        if let Some(fatal) = faults.iter().position(ModuleError::ends_node) {
            return Err(faults.swap_remove(fatal));
        }
        for fault in faults {
            recovering.counters.on_error();
            self.faults.push_back(fault.to_string());
        }
        found?;
        // A service that loads may block this thread, so the counter must be set before.
        let has_snapshot = self
            .files
            .as_ref()
            .is_some_and(|it| it.log.snapshot().is_some());
        if has_snapshot && matches!(recovering.step, Step::Restore(_)) {
            recovering.counters.set_service_lag(LOADING);
        }
        // The election may overwrite the evidence that data is missing.
        let is_noted = self.files.as_mut().is_some_and(ModuleFiles::is_idle);
        let is_ready = is_noted && matches!(recovering.step, Step::Services);
        Ok(is_ready && self.await_services(recovering)?)
    }

    /// Takes one step towards finding the end of the log, or finding that there is no log.
    fn find_log(
        &mut self,
        recovering: &mut Recovering,
        now: Now,
        faults: &mut Faults,
    ) -> Result<(), ModuleError> {
        let Some(files) = &mut self.files else {
            return Err(ModuleError::AeronClosed);
        };
        let recording_id = files.log.recording_id();
        let (login, context, validator) = (&self.archive, &self.context, self.validator);
        let reads_once = self.single_read.is_allowed(context.service_count);
        let restore = |files: &mut ModuleFiles, log: Option<RecordingInfo>, faults: &mut Faults| {
            lost_log::assess(files, log);
            let snapshots = Self::local_login(context, login)?;
            let mut loader =
                first_snapshot::load(files, context, validator, &snapshots, log, faults);
            // A power failure may have lost the checksums.
            loader.skips_services = reads_once && !files.may_have_lost_data();
            Ok::<_, ModuleError>(Step::Restore(loader))
        };
        let reset = |files: &mut ModuleFiles, recording_id, faults: &mut Faults| {
            faults.report(ModuleError::ArchiveLost {
                recording_log: context.dir.join(layout::FILE_NAME),
                archive: self.archive_dir.clone(),
                recording_id,
            });
            Step::LogReset(LogReset::begin(files, now.epoch_ms()))
        };
        let archive = &mut recovering.archive;
        match (&mut recovering.step, recording_id) {
            (Step::Stop(_) | Step::Describe(_), None) => {
                recovering.step = Step::Find(0, Request::default());
            }
            (Step::Stop(_), Some(id)) if lost_log::is_former_archive(files) => {
                recovering.step = reset(files, id, faults);
            }
            (Step::Stop(request), Some(id)) => {
                match archive.ask(request, |session| session.stop_recording_by_identity(id)) {
                    Ok(Some(_)) => recovering.step = Step::Describe(Request::default()),
                    Ok(None) => {}
                    Err(error) if error.is_refusal(ErrorCode::UnknownRecording) => {
                        recovering.step = reset(files, id, faults);
                    }
                    Err(error) => return Err(error.into()),
                }
            }
            (Step::Describe(_), Some(_)) if !recovering.backoff.is_due(now.mono_ns) => {}
            (Step::Describe(request), Some(recording_id)) => {
                match archive.describe(request, recording_id)? {
                    Poll::Ready(None) => {
                        return Err(ModuleError::UnknownRecording { recording_id });
                    }
                    // The recording has not stopped yet.
                    Poll::Ready(Some(log)) if log.stop_position < 0 => {
                        *request = Request::default();
                        recovering.backoff.failed(now.mono_ns);
                    }
                    Poll::Ready(Some(log)) => {
                        recovering.log = Some(log);
                        recovering.step = restore(files, Some(log), faults)?;
                    }
                    Poll::Pending => {}
                }
            }
            (Step::LogReset(forget), _) => {
                if let Some(written) = forget.poll(files) {
                    recovering.node_state = Some(written);
                    recovering.step = Step::Find(0, Request::default());
                }
            }
            (Step::Find(from, request), _) => {
                if let Poll::Ready(found) = archive.find(request, *from, context.log_stream_id)? {
                    let search =
                        lost_log::on_unnamed(found, files, &context.dir, &self.archive_dir, faults);
                    recovering.step = match search {
                        Search::From(next) => Step::Find(next, Request::default()),
                        Search::Reinstated => Step::Reinstate,
                        Search::Ended => restore(files, None, faults)?,
                    };
                }
            }
            (Step::Reinstate, _) => {
                if files.is_idle() {
                    recovering.step = Step::Stop(Request::default());
                }
            }
            (Step::Restore(_), _) => self.load_snapshot(recovering, now, faults)?,
            (Step::Services, _) => {}
        }
        Ok(())
    }

    /// Advances the load of the snapshot from which the node starts.
    fn load_snapshot(
        &mut self,
        recovering: &mut Recovering,
        now: Now,
        faults: &mut Faults,
    ) -> Result<(), ModuleError> {
        let (Some(files), Step::Restore(restoring)) = (&mut self.files, &mut recovering.step)
        else {
            return Ok(());
        };
        let Some(restored) = restoring.poll(&self.aeron, now, faults)? else {
            return Ok(());
        };
        let has_peers = self.members.len() > 1 || files.membership.is_some();
        let may_copy = || has_peers && self.repair.begin_without_state();
        let (log, loaded) = (recovering.log, restored.as_ref());
        let unusable = first_snapshot::check_beginning(files, log, loaded, restoring, may_copy)?;
        let recording_id = files.log.recording_id();
        let of_snapshot = |at: &At| files.log.recordings_at(at.log_position);
        let passed_over = unusable.iter().flat_map(of_snapshot).collect();
        files.passed_over.set(passed_over);
        self.repair.on_unloadable(&unusable, &mut files.log);
        // Set the commit position counter now, because services appear ready as soon as they have
        // loaded the snapshot.
        if let (Some(restored), Some(log)) = (loaded, log) {
            let (archive_id, end) = (recovering.archive.archive_id(), log.stop_position);
            let mut log = LogRecording::stopped(archive_id, recording_id, end);
            let committed = Committed::from_leader(restored.set.at.log_position, log.recorded());
            recovering.counters.propose_commit(committed);
        }
        if restored.is_some() && restoring.skips_services {
            self.single_read.set_loading(true);
        }
        recovering.restored = restored;
        recovering.step = Step::Services;
        Ok(())
    }

    /// Adds the recovery counter, and returns whether all services have acked that they are ready.
    fn await_services(&self, recovering: &mut Recovering) -> Result<bool, ModuleError> {
        if recovering.recovery_counter.is_none() {
            match &mut recovering.recovery {
                Some(pending) => recovering.recovery_counter = pending.poll()?,
                None => {
                    let set = recovering.restored.as_ref().map(|restored| &restored.set);
                    let counter = first_snapshot::add_recovery_counter(
                        &self.aeron,
                        self.context.cluster_id,
                        set,
                    );
                    recovering.recovery = Some(counter?);
                }
            }
            return Ok(false);
        }
        // A service that started quickly may die before the last one has started.
        recovering
            .services
            .check_alive(None, &mut recovering.requests)?;
        let restored = recovering.restored.as_ref();
        let from = restored.map_or(0, |restored| restored.set.at.log_position);
        recovering.services.take_acks(from, None)
    }

    fn become_member(
        &mut self,
        mut recovering: Recovering,
        now: Now,
        rng: Rng,
    ) -> Result<Box<RunningMember>, ModuleError> {
        let own = (self.members.get(self.context.member_id)).ok_or(ModuleError::AeronClosed)?;
        let mut files = self.files.take().ok_or(ModuleError::AeronClosed)?;
        let recording_id = recovering.log.and_then(|_| files.log.recording_id());
        let (log_start, append) = recovering
            .log
            .map_or((0, 0), |log| (log.start_position, log.stop_position));
        let archive_id = recovering.archive.archive_id();
        let mut recording = LogRecording::stopped(archive_id, recording_id, append);
        let append = recording.recorded();
        // Use the newest snapshot even if it is beyond the end of the log, because that shows the
        // election that this node has lost log data.
        let snapshot = files.log.snapshot();
        let recovered = Recovered {
            node_state: recovering
                .node_state
                .or_else(|| files.node_state_at_start()),
            term_history: files.log.term_history().clone(),
            recording_id,
            log_start,
            append,
            snapshot: snapshot.map_or(0, |newest| newest.log_position),
            snapshot_term: snapshot.map_or(-1, |newest| newest.leadership_term_id),
            doubtful_from: (recovering.log)
                .and_then(|log| self.repair.on_log(log, files.may_have_lost_data())),
            seed_term: files.log.seed_term(),
        };
        // The setting lets a member elect a leader whatever it has lost.
        let is_whole = recovered.node_state.is_some_and(|(_, it)| !it.impaired);
        if self.context.bootstrap && (!is_whole || files.missing.position().is_some()) {
            files.identity.set_accepted_loss(true);
        }
        let (archive, aeron) = (self.archive.context(), self.aeron.clone());
        let mut sessions = Sessions::new(&self.context, archive, &self.members, aeron);
        let mut loading = StartupAccess::from(&mut sessions);
        loading.guard(mem::take(&mut self.access_control));
        let log = self.log_at(recovering.restored.as_ref());
        if let Some(LoadedSnapshot { set, pieces }) = recovering.restored {
            snapshot_content::load(&pieces, set.at, &mut loading, &mut recovering.requests)?;
            recovering.counters.set_term(set.at.leadership_term_id);
            let member = self.context.member_id;
            tracing::info!(
                member,
                log_position = log.applied(),
                "starts from a snapshot"
            );
        }
        let settings = self.election_settings(&files, &recovering.services)?;
        let start = files.membership.take();
        let joins_only = start
            .as_ref()
            .and_then(|(_, settings, _)| settings.identity);
        let can_grow = ChannelUri::parse(&self.context.log_channel)?.is_udp();
        let membership = start.map(|(stored, wanted, past)| {
            let mut options = Options::new(own.clone(), self.members.clone(), &settings);
            (options.reach, options.can_grow) = (wanted.reach, can_grow);
            options.founder = wanted.founder.filter(|_| joins_only.is_none());
            options.past = past;
            Box::new(Membership::new(options, stored, now.mono_ns))
        });
        let all = Resources {
            bound: Committed::from_leader(log.applied(), recording.recorded()),
            notices: Notices::new(settings.member_id, &settings.members, now.mono_ns),
            election: Election::start(settings, recovered, now.mono_ns),
            aeron: self.aeron.clone(),
            context: self.context.clone(),
            own: own.clone(),
            local_stream_id: None,
            members: MemberList::new(own.id, self.members.clone(), joins_only),
            archive: recovering.archive,
            login: self.archive.clone(),
            local_login: Self::local_login(&self.context, &self.archive)?,
            services: recovering.services,
            requests: recovering.requests,
            recording,
            leader_log: LeaderLog::default(),
            log,
            replays: Replays::default(),
            comparison: Comparisons::new(self.context.stop_diverged),
            faults: Faults::default(),
            now,
            cluster_clock: ClusterClock::new(now),
            peers: recovering.peers,
            member_states: MemberStates::default(),
            sessions,
            files,
            counters: recovering.counters,
            control: Control::new(),
            repair_start: mem::take(&mut self.repair),
            membership,
            rng,
            outbox: Outbox::default(),
        };
        Ok(Box::new(RunningMember::new(
            all,
            mem::take(&mut self.faults),
        )))
    }

    fn election_settings(
        &self,
        files: &ModuleFiles,
        services: &Services,
    ) -> Result<Settings, ModuleError> {
        let (context, supported) = (&self.context, services.reports().supported());
        let join_window = self.live_join_window()?;
        Ok(Settings {
            missing_data: files.missing.position(),
            compares_tail: self.repair.has_checksums(),
            // A window has at most half a term, and the join window a quarter.
            commit_pacing: CommitPacing::within(context.commit_position_interval.0)
                .for_window(2 * join_window),
            first_source: first_snapshot::first_source(
                context,
                files,
                &self.single_read,
                supported,
            ),
            ..context.election(&self.members, join_window)
        })
    }

    fn log_at(&self, snapshot: Option<&LoadedSnapshot>) -> Log {
        let mut convention = self.context.convention(self.validator);
        convention.format = snapshot.map_or(convention.format, LoadedSnapshot::format);
        Log::new(&self.context, convention, snapshot.map(|it| it.set.at))
    }

    fn live_join_window(&self) -> Result<i64, ModuleError> {
        let channel = ChannelUri::parse(&self.context.log_channel)?;
        let term_length = channel.length(keys::TERM_LENGTH)?.unwrap_or(TERM_LENGTH);
        Ok((i64::from(term_length) / 4).min(LIVE_JOIN_MAX))
    }
}
