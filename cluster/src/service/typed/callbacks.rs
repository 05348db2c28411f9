//! What a typed service's callbacks need of the container beyond its public handle.

use std::{error::Error, io};

use super::{Exchange, Job, Work};
use crate::{
    client::typed::reasons::{REJECTED, is_reserved},
    service::{ClientSession, Cluster, ContainerError, Query, Rejection},
};

/// The longest notification. It fits the shortest egress term, so no member refuses it later.
const NOTIFICATION_MAX: usize = 8_000;

/// How a typed service codes its messages at a position of the log (09 §19.4 Y 14, Y 15).
#[derive(Clone, Copy, Debug)]
pub struct Coding {
    /// Whether they have the coding of 0.2.0.
    pub is_exact: bool,
    /// Whether the decoding of a request has budgets.
    pub has_budgets: bool,
}

/// Returns the coding in force.
#[inline]
pub const fn coding(cluster: &Cluster<'_>) -> Coding {
    let standing = cluster.state.standing();
    Coding {
        is_exact: standing.has_exact_coding,
        has_budgets: standing.has_budgets,
    }
}

/// Has the helper thread prepare the snapshot that is being taken. `clone` copies the state, and returns the work
/// on that copy. The container reads the snapshot's first piece only after that work has ended.
///
/// # Errors
/// Fails if the thread cannot be started.
pub fn prepare_snapshot<T: Send + 'static>(
    cluster: &mut Cluster<'_>,
    clone: impl FnOnce() -> Work<T>,
) -> io::Result<Job<T>> {
    let timestamp = cluster.time();
    cluster.state.helper().prepare_snapshot(timestamp, clone)
}

/// Returns the handle of the session with this id, which need not be open.
pub fn session_of(id: i64) -> ClientSession {
    ClientSession::of(id)
}

/// Returns the version of its types that a session's client has declared.
#[inline]
pub fn declared_version(cluster: &Cluster<'_>, session: ClientSession) -> Option<u16> {
    cluster.state.sessions().get(session.id())?.types_version
}

/// Returns that version, if conversions of these messages are in force for it.
#[inline]
pub fn converted_version(
    cluster: &Cluster<'_>,
    session: ClientSession,
    exchange: Exchange,
) -> Option<u16> {
    let conversions = cluster.state.standing().conversions;
    (conversions.oldest(exchange) > 0).then_some(())?;
    conversions.of(declared_version(cluster, session), exchange)
}

/// Like [`converted_version`], for a query.
#[inline]
pub const fn version_of_query(query: &Query<'_>) -> Option<u16> {
    query.converted_version
}

/// Sends a typed client a notification in the types of a version. The client is told that it has missed one if the
/// message's conversion has failed, if it is too long, or if the client could not read it. Any other session gets nothing.
#[inline]
pub fn notify(
    cluster: &mut Cluster<'_>,
    session: ClientSession,
    types_version: u16,
    message: Result<&[u8], &dyn Error>,
) {
    match message {
        Ok(it) if it.len() <= NOTIFICATION_MAX => {
            cluster.state.notify(session.id(), types_version, it);
        }
        unsent => notify_missed(cluster, session.id(), unsent),
    }
}

#[cold]
fn notify_missed(cluster: &mut Cluster<'_>, id: i64, message: Result<&[u8], &dyn Error>) {
    cluster.state.notify(id, 0, &[]);
    if cluster.state.has_clients() {
        let reason = match message.map(<[u8]>::len) {
            Ok(length) => format!("it has {length} bytes; the limit is {NOTIFICATION_MAX}"),
            Err(error) => format!("its conversion has failed: {error}"),
        };
        let error = ContainerError::NotificationNotSent { id, reason };
        cluster.state.report_once(id, error);
    }
}

/// Returns a service's own reason in a form that no client takes for one of the container's.
#[cold]
pub fn own_reason(reason: String) -> String {
    match is_reserved(&reason) {
        true => format!("\"{reason}\""),
        false => reason,
    }
}

/// Like [`own_reason`].
#[cold]
pub fn own_rejection(rejection: Rejection) -> Rejection {
    let reason = rejection.to_string().split_off(REJECTED.len());
    own_reason(reason).into()
}
