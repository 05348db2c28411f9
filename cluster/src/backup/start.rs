//! The startup sequence of a backup node, which adds its counters, connects to its archive and
//! subscribes to the members' responses.

use taranis_archive::client::{ArchiveContext, Connect};
use taranis_runtime::{clock::Now, config::Nanos, io::Disk};
use taranis_transport::{
    client::{Aeron, ImageHandlers, Pending, Subscription},
    uri::{ChannelUri, UriError, keys},
};

use super::{
    context::{BackupContext, ReplayStart},
    continuity::Continuity,
    counters::{self, Counters},
    error::BackupError,
    former::FormerCopies,
    identity::BackupIdentity,
    known_members::KnownMembers,
    stored::StoredCopy,
};
use crate::{
    archive_ops::{
        link::ArchiveLink,
        login::{ArchiveLogin, Credentials},
        replication::{ArchiveRoutes, Origin},
        store::Store,
    },
    consensus::members::Member,
    module::{
        ModuleContext, ModuleError,
        channels::{destination, with_endpoint_if_none},
    },
    service::OutputSettings,
    storage::{record::RecordWriter, recording_log::RecordingLog, space::DiskSpace},
};

/// The backup node's settings, the cluster's settings and the archive login.
#[derive(Debug)]
pub(crate) struct Contexts {
    pub(crate) backup: BackupContext,
    /// It supplies the cluster's id, streams and directory.
    pub(crate) module: ModuleContext,
    /// The login for the local archive and the members' archives.
    pub(crate) archive: ArchiveLogin,
    /// How long the copies of the output streams are kept.
    pub(crate) output: OutputSettings,
    /// The directories whose disks the node reports to the members when they are full.
    pub(crate) space: DiskSpace,
    /// Credentials for members and their challenges, which override those in the settings.
    pub(crate) credentials: Option<Credentials>,
}

impl Contexts {
    pub(super) fn name(&self) -> String {
        format!("cluster-backup clusterId={}", self.module.cluster_id)
    }

    /// Returns a UDP channel for responses, on this node's host with an ephemeral port.
    pub(super) fn any_port(&self) -> String {
        format!("aeron:udp?endpoint={}", self.backup.any_port())
    }

    pub(super) fn catchup_endpoint(&self) -> String {
        let endpoint = &self.backup.catchup_endpoint;
        if endpoint.is_empty() {
            self.backup.any_port()
        } else {
            endpoint.clone()
        }
    }

    pub(super) fn begins_at_snapshot(&self) -> bool {
        self.backup.initial_replay_start == ReplayStart::LatestSnapshot
    }

    /// Returns the channels and login for one attempt to reach a member's archive.
    pub(super) fn origin(
        &self,
        member: &Member,
        routes: &mut ArchiveRoutes,
    ) -> Result<Origin, UriError> {
        let mut channel = ChannelUri::parse(&self.backup.catchup_channel)?;
        channel.put(keys::ENDPOINT, &self.backup.any_port())?;
        let control = &self.module.leader_archive_control_channel;
        Ok(Origin {
            member_id: member.id,
            control_channel: destination(control, &member.archive)?,
            replication_channel: channel.to_string(),
            response_channel: routes.choose(member, &self.backup.catchup_channel)?,
            login: self.archive.clone(),
        })
    }
}

/// A backup that is starting.
pub(super) struct Starting {
    pub(super) aeron: Aeron,
    pub(super) contexts: Contexts,
    pub(super) stored: StoredCopy,
    pub(super) continuity: Continuity,
    pub(super) identity: BackupIdentity,
    pub(super) record: RecordWriter,
    pub(super) known: KnownMembers,
    /// The pending requests for the counters, the subscription and the archive session. `None`
    /// until the first duty cycle.
    connecting: Option<Box<Connecting>>,
}

/// The resources requested at startup. Each pair holds the request and, once ready, its result.
struct Connecting {
    counters: (counters::Connecting, Option<Counters>),
    answers: (Pending<Subscription>, Option<Subscription>),
    archive: (Connect, Option<Box<ArchiveLink>>),
}

/// The counters, response subscription, archive session and resolved response channel.
pub(super) type Connected = (Counters, Subscription, Box<ArchiveLink>, String);

impl Connecting {
    /// Polls the requests, and returns the resources once all are ready.
    fn poll(&mut self, aeron: &Aeron, now: Now) -> Result<Option<Connected>, BackupError> {
        if self.counters.1.is_none() {
            self.counters.1 = self.counters.0.poll()?;
        }
        if self.answers.1.is_none() {
            self.answers.1 = self.answers.0.poll()?;
        }
        if self.archive.1.is_none() {
            let session = self.archive.0.poll(aeron, now)?;
            self.archive.1 = session.map(|session| Box::new(ArchiveLink::new(session)));
        }
        let answers = self.answers.1.as_ref();
        let channel = answers.and_then(Subscription::try_resolve_channel_endpoint_port);
        let (Some(channel), Some(_), Some(_)) = (channel, &self.counters.1, &self.archive.1) else {
            return Ok(None);
        };
        let all = (
            self.counters.1.take(),
            self.answers.1.take(),
            self.archive.1.take(),
        );
        Ok(match all {
            (Some(counters), Some(answers), Some(archive)) => {
                Some((counters, answers, archive, channel))
            }
            _ => None,
        })
    }
}

impl Starting {
    /// Reads what earlier processes have stored. This function blocks.
    pub(super) fn open(
        aeron: Aeron,
        contexts: Contexts,
        disk: &dyn Disk,
        log: RecordingLog,
        record: RecordWriter,
    ) -> Result<Self, BackupError> {
        let directory = &contexts.module.dir;
        let store = Store::new(record.record().garbage.clone(), &log);
        let known = KnownMembers::open(disk, directory);
        if contexts.backup.endpoints().is_empty() {
            return Err(BackupError::NotSet {
                key: "consensus_endpoints",
                allowed: "endpoints host:port, joined by commas",
            });
        }
        Ok(Self {
            identity: BackupIdentity::stored_in(&record),
            record,
            stored: StoredCopy::new(Box::new(log), store, FormerCopies::open(disk, directory)),
            continuity: Continuity::open(disk, directory),
            known,
            aeron,
            contexts,
            connecting: None,
        })
    }

    /// Advances the startup, and returns its resources once the backup can query members.
    pub(super) fn poll(&mut self, now: Now) -> Result<Option<Connected>, BackupError> {
        if self.aeron.is_closed() {
            return Err(ModuleError::AeronClosed.into());
        }
        let Some(connecting) = &mut self.connecting else {
            self.connecting = Some(Box::new(self.connect(now)?));
            return Ok(None);
        };
        connecting.poll(&self.aeron, now)
    }

    fn connect(&self, now: Now) -> Result<Connecting, BackupError> {
        let (aeron, module) = (&self.aeron, &self.contexts.module);
        let endpoint = &self.contexts.backup.endpoint;
        let channel = with_endpoint_if_none(&module.consensus_channel, endpoint)?;
        let (stream_id, handlers) = (module.consensus_stream_id, ImageHandlers::default());
        Ok(Connecting {
            counters: (counters::Connecting::new(aeron, module.cluster_id)?, None),
            answers: (
                aeron.async_add_subscription(&channel, stream_id, handlers)?,
                None,
            ),
            archive: (self.archive_login().connect(aeron, now)?, None),
        })
    }

    fn archive_login(&self) -> ArchiveLogin {
        self.contexts.archive.with(ArchiveContext {
            message_timeout: Nanos(i64::MAX),
            client_name: self.contexts.name(),
            ..self.contexts.archive.context().clone()
        })
    }
}
