//! The driver conductor's state (`ConductorTables`): its tables of resources, and the helpers that
//! all of its operations share.

use std::{
    collections::VecDeque,
    fmt::Display,
    path::{Path, PathBuf},
};

use taranis_runtime::{
    clock::Now,
    cycle::Rng,
    idmap::IdMap,
    io::{BlockingOp, Outcome},
    mem::Region,
};

use super::{
    clients::Client,
    counters::DriverCounters,
    endpoints::{ReceiveEndpoint, SendEndpoint},
    gossip::Gossip,
    images::PublicationImage,
    ipc::IpcPublication,
    look_ups::LookUps,
    network::NetworkPublication,
    pending_publications::PendingPublication,
    ports::Ports,
    reply::{Refusal, Reply},
    subscriptions::Subscription,
    visits::AgentNotifications,
    work::unexpected,
};
use crate::{
    cnc::NewCnc,
    counters::SystemCounter,
    driver::{
        context::DriverSettings,
        delegates::{Outbox, ToReceiver, ToSender},
        event_log::Code,
    },
    loss_report::LossReport,
    uri::CanonicalSuffixes,
};

/// The conductor's resource tables.
///
/// The operations on each kind of resource are in that resource's file (`ipc.rs`, `network.rs`,
/// `images.rs`, …). Each file accesses its own table directly and the others through methods.
pub(crate) struct ConductorTables {
    pub(in crate::driver) settings: DriverSettings,
    pub(in crate::driver) directory: PathBuf,
    pub(in crate::driver) cnc: NewCnc,
    pub(in crate::driver) counters: DriverCounters,
    pub(in crate::driver) reply: Reply,
    pub(in crate::driver) loss_report: LossReport,
    pub(in crate::driver) now: Now,
    pub(in crate::driver) rng: Rng,

    pub(in crate::driver) clients: IdMap<Client>,
    pub(in crate::driver) ipc: IdMap<IpcPublication>,
    pub(in crate::driver) network: IdMap<NetworkPublication>,
    pub(in crate::driver) pending_publications: IdMap<PendingPublication>,
    pub(in crate::driver) images: IdMap<PublicationImage>,
    pub(in crate::driver) subscriptions: Vec<Subscription>,
    pub(in crate::driver) send_endpoints: IdMap<SendEndpoint>,
    pub(in crate::driver) receive_endpoints: IdMap<ReceiveEndpoint>,

    pub(in crate::driver) look_ups: LookUps,
    /// The state of name gossip with other drivers, if this driver has a resolver name.
    pub(in crate::driver) gossip: Option<Gossip>,
    pub(in crate::driver) sender_ports: Ports,
    pub(in crate::driver) receiver_ports: Ports,
    pub(in crate::driver) suffixes: CanonicalSuffixes,
    pub(in crate::driver) next_session_id: i32,
    pub(in crate::driver) next_endpoint_id: i64,
    pub(in crate::driver) next_receiver_id: i64,

    pub(in crate::driver) to_sender: Outbox<ToSender>,
    pub(in crate::driver) to_receiver: Outbox<ToReceiver>,
    pub(in crate::driver) notifications: AgentNotifications,
    /// Queued blocking operations whose result is not awaited: unlinking and unmapping logs.
    pub(in crate::driver) unawaited_blocking_ops: VecDeque<BlockingOp>,
    pub(in crate::driver) is_storage_low: bool,
    /// Whether a client has requested termination and the validator has accepted it.
    pub(in crate::driver) is_termination_requested: bool,
}

impl ConductorTables {
    pub(super) fn now_ns(&self) -> i64 {
        self.now.mono_ns
    }

    pub(super) fn now_ms(&self) -> i64 {
        self.now.epoch_ms()
    }

    /// Adds an entry to the event log, if `code` is enabled.
    pub(super) fn note(&self, code: Code, what: &dyn Display) {
        self.reply.events.note(code, || what.to_string());
    }

    pub(super) fn publication_path(&self, registration_id: i64) -> PathBuf {
        log_path(&self.directory, "publications", registration_id)
    }

    pub(super) fn image_path(&self, correlation_id: i64) -> PathBuf {
        log_path(&self.directory, "images", correlation_id)
    }

    /// Returns a new endpoint id. Endpoints have no registration id of their own.
    pub(super) fn endpoint_id(&mut self) -> i64 {
        self.next_endpoint_id += 1;
        self.next_endpoint_id
    }

    /// Returns the log buffer that a blocking operation has mapped, and counts its bytes as mapped.
    pub(super) fn mapped_log(&mut self, outcome: Outcome) -> Result<Region, Refusal> {
        let Outcome::Region(region) = outcome else {
            return Err(unexpected("map log buffer", &outcome));
        };
        let mapped = self.counters.system(SystemCounter::BytesCurrentlyMapped);
        mapped.add(region.len() as i64);
        Ok(region)
    }

    /// Queues the unmapping of a log buffer and the removal of its file, both of which may block.
    pub(super) fn free_log(&mut self, path: PathBuf, region: Region) {
        let mapped = self.counters.system(SystemCounter::BytesCurrentlyMapped);
        mapped.add(-(region.len() as i64));
        let is_image = path.parent().is_some_and(|it| it.ends_with("images"));
        let code = if is_image {
            Code::ImageCleanup
        } else {
            Code::PublicationCleanup
        };
        self.note(code, &path.display());
        self.unawaited_blocking_ops
            .push_back(BlockingOp::Unlink { path });
        self.unawaited_blocking_ops
            .push_back(BlockingOp::Free { region });
    }

    /// Returns whether the conductor may take another client command. The queues to the sender, to
    /// the receiver and for blocking operations must each have room for all that one command can
    /// produce.
    pub(super) fn has_room(&self) -> bool {
        self.to_sender.has_room()
            && self.to_receiver.has_room()
            && self.unawaited_blocking_ops.len() < 64
    }

    /// Allocates a session id for a new publication: the next one in sequence that is not reserved,
    /// not held by a pending publication and not rejected by `is_used` (04 §2.5).
    pub(super) fn take_session_id(&mut self, is_used: impl Fn(&Self, i32) -> bool) -> i32 {
        let mut id = self.unreserved(self.next_session_id);
        let is_promised = |id| {
            self.pending_publications
                .values()
                .any(|one| one.session_id == Some(id))
        };
        while is_used(self, id) || is_promised(id) {
            id = self.unreserved(id.wrapping_add(1));
        }
        self.next_session_id = id.wrapping_add(1);
        id
    }

    fn unreserved(&self, id: i32) -> i32 {
        let low = self.settings.publication_reserved_session_id_low;
        let high = self.settings.publication_reserved_session_id_high;
        if (low..=high).contains(&id) {
            high.wrapping_add(1)
        } else {
            id
        }
    }
}

fn log_path(directory: &Path, folder: &str, id: i64) -> PathBuf {
    directory.join(folder).join(format!("{id}.logbuffer"))
}
