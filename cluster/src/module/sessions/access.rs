//! The operations through which the rest of the module has the session table changed.
//!
//! Every method that changes [`Sessions`] is private to this folder. A component names one of the
//! types below in its `needs!`, and can then read the table and call that type's operations. No
//! operation lends out a session, or another part of the table.

use std::ops::Deref;

use taranis_runtime::{clock::Now, cycle::Rng, sbe::Malformed};
use taranis_transport::security::AccessControl;

use super::{
    Batch, Entropy, Ingress, LogPublisher, NodeRequest, SessionFault, SessionRole, Sessions, Time,
    admin::SnapshotRequest,
};
use crate::{
    consensus::{
        codecs::{
            ingress::ChallengeResponse,
            log::{SessionCloseEvent, SessionOpenEvent},
            query::AnswerCode,
            snapshot,
        },
        exactly_once::TornEntry,
        identity::Identity,
        members::Members,
        quorum::Committed,
    },
    module::monitoring::problem::Problem,
    storage::recording_log::layout::Entry,
};

/// Declares types that read the table, and forward the listed methods to it.
macro_rules! access {
    ($(
        $(#[$doc:meta])*
        $name:ident { $(fn $method:ident($($argument:ident: $type:ty),*) $(-> $result:ty)?;)* }
    )+) => {$(
        $(#[$doc])*
        pub(crate) struct $name<'a>(pub(super) &'a mut Sessions);

        impl<'a> From<&'a mut Sessions> for $name<'a> {
            #[inline]
            fn from(sessions: &'a mut Sessions) -> Self {
                Self(sessions)
            }
        }

        impl Deref for $name<'_> {
            type Target = Sessions;

            #[inline]
            fn deref(&self) -> &Sessions {
                self.0
            }
        }

        impl $name<'_> {$(
            #[doc = concat!("See [`Sessions::", stringify!($method), "`].")]
            #[inline]
            pub(crate) fn $method(&mut self, $($argument: $type),*) $(-> $result)? {
                self.0.$method($($argument),*)
            }
        )*}
    )+};
}

access! {
    /// For a member's startup, which fills the table from its settings, files and snapshot.
    StartupAccess {
        fn guard(access_control: AccessControl);
        fn load_session(record: &snapshot::ClusterSession<'_>);
        fn load_caller(record: &[u8]) -> Result<(), Malformed>;
        fn load_next_session_id(next_session_id: i64);
        fn use_secret_ids(entropy: Entropy, seeded: &mut Rng);
        fn load_known_backups(text: &str, now: Now);
    }

    /// For the member's duty cycle, which commits, and reports errors and problems.
    MemberAccess {
        fn sweep(committed: Committed);
        fn take_faults() -> impl Iterator<Item = SessionFault>;
        fn limit_problem(leads: bool) -> Option<Problem>;
        fn retry_handover_notices(time: Time) -> usize;
    }

    /// For the component that opens sessions, times them out, and carries them through elections.
    UpkeepAccess {
        fn check(log: &mut LogPublisher, time: Time) -> usize;
        fn send_answers(time: Time) -> usize;
        fn retry_handover_notices(time: Time) -> usize;
        fn extend_timeouts(since_ns: i64, now_ns: i64);
        fn set_identity(identity: Option<Identity>);
        fn set_members(members: &Members);
        fn prepare_for_election(log_position: i64);
        fn close_all();
        fn lead(leadership_term_id: i64, time: Time);
        fn follow(leadership_term_id: i64, leader_member_id: i32);
        fn stand_down();
    }

    /// For the component that has the ingress subscriptions.
    IngressAccess {
        fn set_names_keys(names_keys: bool);
        fn poll_ingress(ingress: &mut Ingress, role: SessionRole<'_>, time: Time) -> usize;
        fn take_snapshot_requests() -> Vec<SnapshotRequest>;
        fn answer_snapshot_request(request: SnapshotRequest, is_taken: bool);
        fn get_ready(registration_id: Option<i64>);
        fn stand_down();
    }

    /// For the component that binds callers. It passes this to its [`Binder`](super::Binder).
    CallerAccess {}

    /// For the reader of the log, which passes on the entries that concern sessions.
    LogAccess {
        fn on_session_open(event: &SessionOpenEvent<'_>, position: i64);
        fn on_session_close(event: &SessionCloseEvent);
        fn on_session_messages(id: i64, timestamp: i64, count: usize);
        fn on_caller_entry(entry: &[u8]) -> Result<(), Malformed>;
        fn on_log_polled(watcher: TornEntry);
    }

    /// For the component that passes on the services' requests to close a session.
    ServiceAccess {
        fn on_service_close(cluster_session_id: i64, role: SessionRole<'_>, time: Time);
    }

    /// For a leadership transfer, of which the old leader and its successor tell the clients.
    TransferAccess {
        fn announce_transfer();
        fn take_leave(time: Time, are_answers_pending: bool);
        fn invite() -> usize;
    }

    /// For the component that takes queries to the services.
    QueryAccess {
        fn review_early_queries(now_ns: i64);
        fn take_queries() -> Option<Batch>;
        fn release_queries(batch: Batch);
        fn refuse_queries(batch: Batch, code: AnswerCode, detail: &str);
    }

    /// For the component that answers backup and standby nodes.
    BackupAccess {
        fn on_node_request(request: NodeRequest, time: Time);
        fn on_challenge_response(response: &ChallengeResponse<'_>, time: Time);
        fn answer_backups(time: Time, answer: impl Fn(i64, i64, bool) -> Vec<u8>) -> usize;
        fn take_known_backups(now: Now) -> Option<String>;
    }

    /// For the component that lists the snapshots which standby nodes have announced.
    StandbyAccess {
        fn next_standby_snapshot(applied: i64, now_ns: i64, delay_ns: i64) -> Option<Vec<Entry>>;
    }
}
