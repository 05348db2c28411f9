//! The state of one client session.

use taranis_transport::{
    client::{Aeron, ImageInfo, origin_of},
    log::Header,
};

use super::egress::{Egress, Response};
use crate::consensus::codecs::{CloseReason, log::SessionOpenEvent};

/// What the principal of a key begins with. Only a service sees such a one.
pub(super) const KEY_PREFIX: &[u8] = b"key:";

/// Returns the principal of the key with this name.
pub(super) fn key_principal(name: &str) -> Box<[u8]> {
    [KEY_PREFIX, name.as_bytes()].concat().into()
}

/// A client session whose open event is in the log. On the leader, that event may be uncommitted.
#[derive(Debug)]
pub(crate) struct ClusterSession {
    pub(super) id: i64,
    pub(super) correlation_id: i64,
    pub(super) response: Response,
    /// Whether each message of this session is a query (09 §19.4 Q 5).
    pub(super) is_for_queries: bool,
    /// The principal from the authenticator, and never that of a key. Empty if the session was loaded from a snapshot, which
    /// does not store it.
    pub(super) encoded_principal: Box<[u8]>,
    pub(super) opened_log_position: i64,
    /// The cluster time of the session's last event in the log.
    pub(super) time_of_last_activity: i64,
    /// The monotonic time at which a message was last received from the client.
    pub(super) heard_ns: i64,
    /// When `heard_ns` was last advanced because the leader held the session's image back.
    pub(super) held_ns: i64,
    pub(super) state: SessionState,
    pub(super) unsent: UnsentEvents,
    pub(super) egress: Egress,
    /// The correlation id of the ingress image that the session is bound to.
    pub(super) ingress_image: Option<i64>,
    /// On a follower, the correlation id of the last image that was allowed to send queries.
    pub(super) query_image: Option<i64>,
    /// The secret that the client must return to this leader to resume the session.
    pub(super) resume_token: Option<i64>,
    /// Whether use of this session's id by another image has been reported.
    pub(super) has_foreign_sender: bool,
    pub(super) taken: IngressPosition,
    /// The log position after the last of its messages that this member has appended.
    pub(super) last_message_end: i64,
}

/// The position in a client's ingress stream after the last message that this leader accepted, or 0
/// if it has accepted none.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct IngressPosition {
    pub(super) session_id: i32,
    pub(super) position: i64,
}

impl From<&Header> for IngressPosition {
    #[inline]
    fn from(header: &Header) -> Self {
        Self {
            session_id: header.session_id,
            position: header.position,
        }
    }
}

/// The state of a client session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SessionState {
    /// The client may send messages.
    Open,
    /// The session is closing, and the leader has yet to append its close event.
    Closing(CloseReason),
}

/// The events that have yet to be sent to the client of an open session.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct UnsentEvents {
    /// The `OK` event, which confirms that the session is open.
    pub(super) open: bool,
    /// The `NewLeaderEvent`, which is sent after the `OK` event.
    pub(super) new_leader: bool,
}

impl ClusterSession {
    /// Returns whether `image` may send the session's queries. A leader takes them only from the
    /// session's own ingress publication. A follower cannot know that publication, but with encryption
    /// it knows the session's driver.
    pub(super) fn may_ask(&mut self, image: &ImageInfo, is_leader: bool) -> bool {
        let sender = Some(image.correlation_id());
        if is_leader {
            return self.ingress_image == sender;
        }
        if self.query_image != sender && origin_of(image).may_act_for(&self.response.channel) {
            self.query_image = sender;
        }
        self.query_image == sender
    }

    /// Creates a session from its open event, which ends at log position `position`.
    pub(super) fn opened(event: &SessionOpenEvent<'_>, position: i64) -> Self {
        Self {
            id: event.cluster_session_id,
            correlation_id: event.correlation_id,
            response: Response {
                channel: event.response_channel.into(),
                stream_id: event.response_stream_id,
            },
            is_for_queries: crate::consensus::codecs::query::is_for_queries(event.response_channel),
            encoded_principal: match event.encoded_principal.starts_with(KEY_PREFIX) {
                true => Box::default(),
                false => event.encoded_principal.into(),
            },
            opened_log_position: position,
            time_of_last_activity: event.timestamp,
            heard_ns: 0,
            held_ns: i64::MIN,
            state: SessionState::Open,
            unsent: UnsentEvents {
                open: true,
                new_leader: false,
            },
            egress: Egress::default(),
            ingress_image: None,
            query_image: None,
            resume_token: None,
            has_foreign_sender: false,
            taken: IngressPosition::default(),
            last_message_end: 0,
        }
    }

    /// Returns whether the client may send messages.
    pub(crate) fn is_open(&self) -> bool {
        self.state == SessionState::Open
    }

    /// Starts connecting the egress, unless it already exists.
    pub(super) fn connect(&mut self, aeron: &Aeron, cluster_id: i32) {
        if self.egress.is_absent() {
            self.egress = Egress::connect(aeron, cluster_id, self.id, &self.response.channel);
        }
    }

    /// Marks the session as closing, and discards its unsent events.
    pub(super) fn close(&mut self, reason: CloseReason) {
        self.state = SessionState::Closing(reason);
        self.unsent = UnsentEvents::default();
    }

    /// Reopens a session that is closing because of a timeout. This member may have been the one
    /// cut off, so the next leader decides for itself.
    pub(super) fn take_back_timeout(&mut self) {
        if self.state == SessionState::Closing(CloseReason::Timeout) {
            self.state = SessionState::Open;
        }
    }
}
