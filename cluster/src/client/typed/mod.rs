//! What the typed clients of the crate `taranis` need beyond the public API.

pub mod reasons;
pub(super) mod replies;

use taranis_runtime::{clock::Now, config::Nanos};
use taranis_transport::uri::ChannelUri;

pub use self::replies::Reply;
use super::{BlockingClient, ClusterClient, ClusterError, Consumer};
use crate::consensus::{identity::Identity, types::VERSION_PARAMETER};

/// Has the client's sessions declare the version of its types, so that the cluster can refuse it once it no
/// longer matches. A client with types never sends a request of unknown fate again.
pub fn declare_version(client: &mut ClusterClient, version: u16) {
    declare(client, &version.to_string());
}

/// Like [`declare_version`], and asks for the log positions of the requests in place of their timestamps.
pub fn declare_gateway(client: &mut ClusterClient, version: u16) {
    declare(client, &format!("+{version}"));
}

/// Declares another version, for which the client opens a new session.
pub fn redeclare_version(client: &mut ClusterClient, version: u16, now: Now) {
    declare_version(client, version);
    if let Some(session) = client.machine.session() {
        session.send_close(now);
        session.end("the client declares another version");
    }
}

/// Returns whether the cluster has refused a client or a consumer because an activation has left it behind.
pub fn is_outdated(error: &ClusterError) -> bool {
    matches!(error, ClusterError::OtherVersion { detail }
        if detail.starts_with(reasons::OTHER_TYPES) && detail.contains(", which version ")
            || detail.starts_with(reasons::OTHER_EVENTS) && detail.contains("the events after"))
}

fn declare(client: &mut ClusterClient, version: &str) {
    client.machine.set_resends(false);
    let channel = client.machine.egress_channel_mut();
    // The client has parsed the channel before, and a number is a valid value.
    if let Ok(mut uri) = ChannelUri::parse(channel)
        && uri.put(VERSION_PARAMETER, version).is_ok()
    {
        *channel = uri.to_string();
    }
}

/// Returns how long a client waits for an answer.
pub fn request_timeout(client: &ClusterClient) -> Nanos {
    client.machine.context().request_timeout
}

/// Returns how many sessions a client has opened.
#[inline]
pub const fn session_count(client: &ClusterClient) -> u64 {
    client.machine.session_count()
}

/// Returns the identity of a client's cluster, once it is known, and whether the client may move to another.
pub fn cluster_of(client: &mut ClusterClient) -> (Option<u64>, bool) {
    let session = client.machine.latest_session();
    let identity = session.and_then(|it| it.cluster_identity());
    let accepts_other = client.machine.context().accepts_other_cluster;
    (identity.map(Identity::get), accepts_other)
}

/// Holds back or releases the requests and the offers of the latest session. The poll that opens a session sends
/// none.
#[inline]
pub fn hold_messages(client: &mut ClusterClient, is_held: bool) {
    if let Some(session) = client.machine.latest_session() {
        session.hold_messages(is_held);
    }
}

/// Returns the client that a blocking one wraps.
#[inline]
pub const fn non_blocking(client: &BlockingClient) -> &ClusterClient {
    &client.inner
}

/// Like [`BlockingClient::request`], and calls `guard` after each poll. That may [hold](hold_messages) the request.
///
/// # Errors
/// An error of `guard` ends the request too.
#[inline]
pub fn request_guarded<'c>(
    client: &'c mut BlockingClient,
    request: &[u8],
    guard: impl FnMut(&mut ClusterClient, Now) -> Result<(), ClusterError>,
) -> Result<&'c [u8], ClusterError> {
    let awaited = client.await_guarded(request, None, guard);
    hold_messages(&mut client.inner, false);
    awaited.map(|()| client.inner.machine.answer())
}

/// Lets a client that resumes a caller begin as a new one if the cluster has forgotten that. Call it before the
/// first poll.
pub fn renew_if_forgotten(client: &mut ClusterClient) {
    if let Some(windowed) = client.machine.delivery_mut().windowed_mut() {
        windowed.allow_renewal();
    }
}

/// Passes the notifications that have arrived to `handler`, and with a window also the outcomes. The first call
/// makes the client keep them.
#[inline]
pub fn take_replies(client: &mut ClusterClient, handler: impl FnMut(Reply<'_>)) {
    client.machine.replies().drain(handler);
}

/// Like [`take_replies`].
#[inline]
pub fn take_notifications(client: &mut BlockingClient, handler: impl FnMut(Reply<'_>)) {
    take_replies(&mut client.inner, handler);
}

/// Returns the number of a window's requests that all services have passed, so that no outcome of one is to come.
pub fn passed(client: &ClusterClient) -> u64 {
    let windowed = client.machine.delivery().windowed();
    windowed
        .and_then(|it| it.received())
        .map_or(0, i64::cast_unsigned)
}

/// Returns the client of a consumer, and the id of the service that it reads.
pub const fn client_of_consumer(consumer: &mut Consumer) -> (&mut ClusterClient, i32) {
    (&mut consumer.client, consumer.service_id)
}
