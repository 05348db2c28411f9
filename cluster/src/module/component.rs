//! The interface between a member and its components.
//!
//! A component is one concern of the consensus module, with private state. It declares with
//! [`needs!`] which of the member's [`Resources`] it borrows, and reaches nothing else. Components
//! never call each other: they publish an [`Event`], or an [`Activity`](super::control::Activity).

pub(super) use taranis_runtime::readiness::Due;
use taranis_runtime::{clock::Now, cycle::Rng};
use taranis_transport::client::Aeron;

use super::{
    context::ModuleContext,
    control::Control,
    election_state::Election,
    error::ModuleError,
    events::{Event, Outbox},
    faults::Faults,
    files::ModuleFiles,
    install_note::InstallNote,
    log::{Log, leader::LeaderLog},
    member_list::MemberList,
    monitoring::{counters::ModuleCounters, notices::Notices},
    peers::{Peers, states::MemberStates},
    repair::RepairStart,
    service_requests::ServiceRequests,
    services::{Services, comparison::Comparisons, replays::Replays},
    sessions::Sessions,
    timers::cluster_clock::ClusterClock,
};
use crate::{
    archive_ops::{link::ArchiveLink, login::ArchiveLogin, recording::LogRecording, store::Store},
    consensus::{members::Member, quorum::Committed, roster::Membership},
    storage::{
        checkpoints::CheckpointFile, known_backups::KnownBackupsFile, recording_log::RecordingLog,
        stored_identity::StoredIdentity, stored_roster::StoredRoster,
    },
};

macro_rules! resources {
    ($($(#[$doc:meta])* $field:ident: $type:ty,)+) => {
        /// What a member's components can borrow.
        pub(crate) struct Resources {
            $($(#[$doc])* pub(super) $field: $type,)+
            /// It does the I/O of all files. A component borrows single files: see `place!`.
            pub(super) files: ModuleFiles,
        }

        /// The type of each resource, under the name of its field.
        #[expect(non_camel_case_types, reason = "`needs!` finds a type by the name of its field")]
        pub(super) mod type_of {
            use super::*;

            $(pub(crate) type $field = $type;)+

            pub(crate) type recording_log = RecordingLog;
            pub(crate) type checkpoints = CheckpointFile;
            pub(crate) type backups_file = KnownBackupsFile;
            pub(crate) type store = Store;
            pub(crate) type install_note = InstallNote;
            pub(crate) type stored_identity = StoredIdentity;
            /// `None` if the members are static.
            pub(crate) type stored_roster = Option<StoredRoster>;
        }
    };
}

resources! {
    aeron: Aeron,
    context: ModuleContext,
    /// This node's id and endpoints.
    own: Member,
    /// The IPC stream for the clients in this process, if there are any.
    local_stream_id: Option<i32>,
    members: MemberList,
    archive: ArchiveLink,
    /// The login for other members' archives, which use the same control stream id and credentials
    /// as the local one.
    login: ArchiveLogin,
    /// The login for further sessions with the local archive, such as those that record snapshots.
    local_login: ArchiveLogin,
    services: Services,
    requests: ServiceRequests,
    recording: LogRecording,
    leader_log: LeaderLog,
    log: Log,
    replays: Replays,
    comparison: Comparisons,
    faults: Faults,
    /// The current time. Its monotonic part excludes the member's own pauses, so it falls behind
    /// the system's clock and must not be compared with another agent's time. Its epoch part is
    /// the [cluster clock](super::timers::cluster_clock), which may differ from the system's too.
    now: Now,
    cluster_clock: ClusterClock,
    peers: Peers,
    member_states: MemberStates,
    sessions: Sessions,
    counters: ModuleCounters,
    control: Control,
    /// Components only read it. They give it inputs through `outbox`.
    election: Election,
    /// `None` if the members are static.
    membership: Option<Box<Membership>>,
    notices: Notices,
    /// The position up to which the log may be consumed.
    bound: Committed,
    repair_start: RepairStart,
    rng: Rng,
    outbox: Outbox,
}

/// Expands to a resource's place in [`Resources`].
macro_rules! place {
    ($all:ident.recording_log) => {
        $all.files.log
    };
    ($all:ident.checkpoints) => {
        $all.files.checkpoints
    };
    ($all:ident.backups_file) => {
        $all.files.backups
    };
    ($all:ident.store) => {
        $all.files.store
    };
    ($all:ident.install_note) => {
        $all.files.snapshot_install
    };
    ($all:ident.stored_identity) => {
        $all.files.identity
    };
    ($all:ident.stored_roster) => {
        $all.files.roster
    };
    ($all:ident.$field:ident) => {
        $all.$field
    };
}
pub(crate) use place;

/// Borrows a resource mutably, unless only its owner may change it.
macro_rules! borrow_mut {
    ($all:ident.sessions) => {
        compile_error!("only `sessions` changes its table: name a type of `sessions::access`")
    };
    ($all:ident.$field:ident) => {
        &mut $crate::module::component::place!($all.$field)
    };
}
pub(crate) use borrow_mut;

/// Declares a struct with the lifetime `'a`, which borrows the named fields of [`Resources`]: the
/// first list mutably, and the second for reading. A component that has the session table changed
/// names its kind of [`access`](super::sessions::access) last.
macro_rules! needs {
    (
        struct $name:ident;
        mut: $($changed:ident),+;
        ref: $($read:ident),+;
        $(sessions: $access:ident;)?
    ) => {
        /// The resources that a component borrows.
        pub(crate) struct $name<'a> {
            $(pub(in crate::module) $changed: &'a mut $crate::module::component::type_of::$changed,)+
            $(pub(in crate::module) $read: &'a $crate::module::component::type_of::$read,)+
            $(pub(in crate::module) sessions: $crate::module::sessions::access::$access<'a>,)?
        }

        impl<'a> From<&'a mut $crate::module::component::Resources> for $name<'a> {
            #[inline]
            fn from(all: &'a mut $crate::module::component::Resources) -> Self {
                Self {
                    $($changed: $crate::module::component::borrow_mut!(all.$changed),)+
                    $($read: &$crate::module::component::place!(all.$read),)+
                    $(sessions: $crate::module::sessions::access::$access::from(&mut all.sessions),)?
                }
            }
        }
    };
}
pub(crate) use needs;

/// Creates a component when its member starts. A component that implements `Default` starts with
/// that value.
pub(crate) trait Create: Component {
    fn new(needs: &mut Self::Needs<'_>) -> Self;
}

impl<C: Component + Default> Create for C {
    fn new(_: &mut C::Needs<'_>) -> Self {
        Self::default()
    }
}

/// One concern of the consensus module. List it in [`components`](super::components).
///
/// An error from any method stops the node. Report other errors with [`Faults::report`].
pub(crate) trait Component: Sized {
    /// The borrows that [`needs!`] declares.
    type Needs<'a>: From<&'a mut Resources>;

    /// Whether the component is still polled after a snapshot install has replaced the files.
    const OUTLIVES_FILES: bool = false;

    /// Whether every message passes the component, which is therefore polled in brief duty cycles too.
    const IS_ON_DATA_PATH: bool = false;

    /// Returns when the component must be polled, on the member's clock. It is asked before and after
    /// each duty cycle.
    fn due(&self, needs: &Self::Needs<'_>) -> Due;

    /// Returns whether work has arrived from outside the module. It is asked in each cycle of the
    /// thread, so it may take only a few loads.
    #[inline]
    fn has_input(&mut self, _needs: &mut Self::Needs<'_>, _now: Now) -> bool {
        false
    }

    /// Returns whether a client waits for this component, so that the next duty cycle must not be brief.
    #[inline]
    fn is_urgent(&mut self, _needs: &mut Self::Needs<'_>, _now: Now) -> bool {
        false
    }

    /// Does a bounded amount of work, and returns the work count. Published events, requests to the
    /// archive and messages to other members are counted for it.
    fn poll(&mut self, needs: &mut Self::Needs<'_>) -> Result<usize, ModuleError>;

    /// Reacts to the start of an election, or of another attempt at one. Whatever this member has
    /// appended after `log_position` may be lost.
    fn on_election(&mut self, log_position: i64, needs: &mut Self::Needs<'_>);

    /// Reacts to an event. Every component sees every event, including its own.
    fn on_event(
        &mut self,
        _event: &Event<'_>,
        _needs: &mut Self::Needs<'_>,
    ) -> Result<(), ModuleError> {
        Ok(())
    }
}
