//! The state of one client session.

use taranis_transport::{client::Aeron, log::Header};

use super::egress::{Egress, Response};
use crate::codecs::{CloseReason, log::SessionOpenEvent};

/// A session that the log has opened, or that this leader has appended to be.
#[derive(Debug)]
pub struct ClusterSession {
    pub(super) id: i64,
    pub(super) correlation_id: i64,
    pub(super) response: Response,
    /// As whom its client was authenticated; empty where that was in a snapshot, which has no word of it.
    pub(super) encoded_principal: Box<[u8]>,
    pub(super) opened_log_position: i64,
    /// Cluster time of the last event of it in the log.
    pub(super) time_of_last_activity: i64,
    /// Monotonic time at which its client was last heard.
    pub(super) heard_ns: i64,
    pub(super) state: SessionState,
    pub(super) untold: Untold,
    pub(super) egress: Egress,
    /// Correlation id of the ingress image its client speaks through.
    pub(super) ingress_image: Option<i64>,
    /// The secret that its client has to return to this leader.
    pub(super) resume_token: Option<i64>,
    /// Another image has named this session, and that has been reported.
    pub(super) has_foreign_sender: bool,
    pub(super) taken: Taken,
}

/// The place in a client's ingress stream behind the last that this leader has taken of it; position 0 while that is nothing.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Taken {
    pub(super) session_id: i32,
    pub(super) position: i64,
}

impl From<&Header> for Taken {
    #[inline]
    fn from(header: &Header) -> Self {
        Self {
            session_id: header.session_id,
            position: header.position,
        }
    }
}

/// Where a session stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionState {
    /// Its client may send.
    Open,
    /// Its end is decided, and is to be appended to the log by whoever leads.
    Closing(CloseReason),
}

/// What the client of an open session has not been told yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Untold {
    /// That it is open.
    pub(super) open: bool,
    /// That there is a new leader; told after the other.
    pub(super) new_leader: bool,
}

impl ClusterSession {
    /// The session of an open event that ends at `position`.
    pub(super) fn opened(event: &SessionOpenEvent<'_>, position: i64) -> Self {
        Self {
            id: event.cluster_session_id,
            correlation_id: event.correlation_id,
            response: Response {
                channel: event.response_channel.into(),
                stream_id: event.response_stream_id,
            },
            encoded_principal: event.encoded_principal.into(),
            opened_log_position: position,
            time_of_last_activity: event.timestamp,
            heard_ns: 0,
            state: SessionState::Open,
            untold: Untold {
                open: true,
                new_leader: false,
            },
            egress: Egress::default(),
            ingress_image: None,
            resume_token: None,
            has_foreign_sender: false,
            taken: Taken::default(),
        }
    }

    /// Its id in the cluster.
    pub fn id(&self) -> i64 {
        self.id
    }

    /// Id of the request that it answers.
    pub fn correlation_id(&self) -> i64 {
        self.correlation_id
    }

    /// Channel of its answers.
    pub fn response_channel(&self) -> &str {
        &self.response.channel
    }

    /// Stream of its answers.
    pub fn response_stream_id(&self) -> i32 {
        self.response.stream_id
    }

    /// Whom its client was authenticated as; empty without authentication, and after a start from a snapshot.
    pub fn encoded_principal(&self) -> &[u8] {
        &self.encoded_principal
    }

    /// Position behind its open event.
    pub fn opened_log_position(&self) -> i64 {
        self.opened_log_position
    }

    /// Cluster time of its last event in the log.
    pub fn time_of_last_activity(&self) -> i64 {
        self.time_of_last_activity
    }

    /// Where it stands.
    pub fn state(&self) -> SessionState {
        self.state
    }

    /// Whether its client may send.
    pub fn is_open(&self) -> bool {
        self.state == SessionState::Open
    }

    /// Begins to make the way to its client, unless there is one.
    pub(super) fn connect(&mut self, aeron: &Aeron, cluster_id: i32) {
        if self.egress.is_absent() {
            self.egress = Egress::connect(aeron, cluster_id, (self.id, &self.response.channel));
        }
    }

    /// Decides its end. What its client was still to be told of its life is not told any more.
    pub(super) fn close(&mut self, reason: CloseReason) {
        self.state = SessionState::Closing(reason);
        self.untold = Untold::default();
    }

    /// That its client is silent was this member's finding alone, perhaps because nobody reached it. The next leader finds out for itself.
    pub(super) fn take_back_timeout(&mut self) {
        if self.state == SessionState::Closing(CloseReason::Timeout) {
            self.state = SessionState::Open;
        }
    }
}
