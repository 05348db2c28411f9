//! Builds the requests that make the local archive replicate a recording from the archive of
//! another member or a standby node.

use std::collections::BTreeMap;

use taranis_archive::{
    client::{Replication, ReplicationOptions, Signal},
    codecs::RecordingSignal,
};
use taranis_transport::uri::{ChannelUri, UriError, keys};

use super::{error::ArchiveOpError, link::ArchiveLink, login::ArchiveLogin, orders::Order};
use crate::consensus::{identity::Identity, members::Member};

/// A source archive, and how the local archive connects to it.
#[derive(Clone, Debug)]
pub(crate) struct Origin {
    pub(crate) member_id: i32,
    pub(crate) control_channel: String,
    /// The channel on which the source sends the recording.
    pub(crate) replication_channel: String,
    /// The response channel, if the source is to respond and send over the path that the requests
    /// took.
    pub(crate) response_channel: Option<String>,
    /// The credentials and control stream id that the local archive uses at the source.
    pub(crate) login: ArchiveLogin,
}

/// Chooses how to reach the archives of members that have a response endpoint: through that
/// endpoint, or without it. Nothing else needs that endpoint, so it may be unreachable.
/// After an unanswered attempt, the next one takes the other route.
#[derive(Debug, Default)]
pub(crate) struct ArchiveRoutes {
    by_member: BTreeMap<i32, Route>,
    /// The cluster that those archives must belong to.
    pub(crate) identity: Option<Identity>,
}

#[derive(Debug, Default)]
struct Route {
    is_plain: bool,
    /// Whether the last attempt is still unanswered.
    is_in_doubt: bool,
}

impl ArchiveRoutes {
    /// Chooses the route for a new attempt. Returns the response channel to use instead of
    /// `channel`, or `None` to use `channel` itself (09 §13.5).
    pub(crate) fn choose(
        &mut self,
        member: &Member,
        channel: &str,
    ) -> Result<Option<String>, UriError> {
        let Some(endpoint) = &member.archive_response else {
            return Ok(None);
        };
        let route = self.by_member.entry(member.id).or_default();
        let was_in_vain = std::mem::replace(&mut route.is_in_doubt, true);
        route.is_plain ^= was_in_vain;
        if route.is_plain {
            if was_in_vain {
                tracing::warn!(
                    member = member.id,
                    endpoint,
                    "this member's archive did not respond through its response endpoint; retrying without it"
                );
            }
            return Ok(None);
        }
        let mut channel = ChannelUri::parse(channel)?;
        channel.remove(keys::ENDPOINT);
        channel.put(keys::CONTROL, endpoint)?;
        channel.put(keys::CONTROL_MODE, "response")?;
        Ok(Some(channel.to_string()))
    }

    /// Records that a member's archive has responded.
    pub(crate) fn confirm(&mut self, member_id: i32) {
        if let Some(route) = self.by_member.get_mut(&member_id) {
            route.is_in_doubt = false;
        }
    }

    /// Handles a signal of a replication from a member's archive, which may confirm the route.
    pub(super) fn on_signal(&mut self, member_id: i32, signal: &Signal) {
        if matches!(
            signal.signal,
            RecordingSignal::Extend | RecordingSignal::Sync
        ) {
            self.confirm(member_id);
        }
    }
}

impl Origin {
    /// Requests the replication of a recording up to position `to`, or to its end if that is -1. It
    /// extends the local recording `own`, or creates a new one. Returns the replication id once the
    /// archive has accepted the request.
    pub(crate) fn ask(
        &self,
        order: &mut Order,
        recording_id: i64,
        to: i64,
        own: Option<i64>,
        archive: &mut ArchiveLink,
    ) -> Result<Option<i64>, ArchiveOpError> {
        let response_channel = self.response_channel.as_deref();
        let replication = Replication {
            src_recording_id: recording_id,
            dst_recording_id: own.unwrap_or(-1),
            stop_position: to,
            src_control_channel: &self.control_channel,
            src_control_stream_id: self.login.context().control_stream_id,
            live_destination: "",
            replication_channel: response_channel.unwrap_or(&self.replication_channel),
        };
        order.creates = own.is_none();
        archive.start(order, |session| {
            let options = ReplicationOptions {
                encoded_credentials: &self.login.encoded_credentials(),
                src_response_channel: response_channel.unwrap_or_default(),
                // Use a new session id: the stream of an interrupted attempt may still exist.
                replication_session_id: own.map(|_| session.next_correlation_id() as i32),
                ..ReplicationOptions::default()
            };
            session.replicate_with(&replication, &options)
        })
    }
}
