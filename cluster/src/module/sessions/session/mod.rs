//! The state of one client session.

mod owner;

use taranis_transport::{
    client::{Aeron, ClientError, ImageInfo, origin_of},
    log::Header,
};

use self::owner::Owner;
use super::{
    egress::{Egress, Progress, Response},
    messenger::Messenger,
    table::Time,
};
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
    id: i64,
    correlation_id: i64,
    response: Response,
    /// Whether each message of this session is a query (09 §19.4 Q 5).
    is_for_queries: bool,
    /// The principal from the authenticator, and never that of a key. Empty if the session was loaded from a snapshot, which
    /// does not store it.
    encoded_principal: Box<[u8]>,
    opened_log_position: i64,
    /// The cluster time of the session's last event in the log.
    time_of_last_activity: i64,
    /// The monotonic time at which a message was last received from the client.
    heard_ns: i64,
    /// When `heard_ns` was last advanced because the leader held the session's image back.
    held_ns: i64,
    state: SessionState,
    unsent: UnsentEvents,
    egress: Egress,
    owner: Owner,
    /// On a follower, the correlation id of the last image that was allowed to send queries.
    query_image: Option<i64>,

    /// Whether use of this session's id by another image has been reported.
    has_foreign_sender: bool,
    taken: IngressPosition,
    /// The log position after the last of its messages that this member has appended.
    last_message_end: i64,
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
            return self.ingress_image() == sender;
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
            owner: Owner::Unknown,
            query_image: None,

            has_foreign_sender: false,
            taken: IngressPosition::default(),
            last_message_end: 0,
        }
    }

    /// Takes over the egress and the ingress image of the connect request that this leader has accepted.
    pub(super) fn accepted(self, egress: Egress, ingress_image: Option<i64>, now_ns: i64) -> Self {
        Self {
            egress,
            heard_ns: now_ns,
            owner: ingress_image.map_or(Owner::Unknown, Owner::Image),
            ..self
        }
    }

    #[inline]
    pub(super) const fn id(&self) -> i64 {
        self.id
    }

    #[inline]
    pub(super) const fn correlation_id(&self) -> i64 {
        self.correlation_id
    }

    #[inline]
    pub(super) const fn response(&self) -> &Response {
        &self.response
    }

    #[inline]
    pub(super) const fn is_for_queries(&self) -> bool {
        self.is_for_queries
    }

    #[inline]
    pub(super) const fn encoded_principal(&self) -> &[u8] {
        &self.encoded_principal
    }

    #[inline]
    pub(super) const fn opened_log_position(&self) -> i64 {
        self.opened_log_position
    }

    #[inline]
    pub(super) const fn heard_ns(&self) -> i64 {
        self.heard_ns
    }

    #[inline]
    pub(super) const fn state(&self) -> SessionState {
        self.state
    }

    #[inline]
    pub(super) const fn unsent(&self) -> UnsentEvents {
        self.unsent
    }

    #[inline]
    pub(super) const fn egress(&self) -> &Egress {
        &self.egress
    }

    #[inline]
    pub(super) const fn taken(&self) -> IngressPosition {
        self.taken
    }

    #[inline]
    pub(super) const fn last_message_end(&self) -> i64 {
        self.last_message_end
    }

    #[cfg(test)]
    pub(super) const fn time_of_last_activity(&self) -> i64 {
        self.time_of_last_activity
    }

    /// Notes that the log has messages of this session with this timestamp.
    #[inline]
    pub(super) const fn on_logged(&mut self, timestamp: i64) {
        self.time_of_last_activity = timestamp;
    }

    /// Notes that this leader has appended messages of this session, up to the log position `end`.
    #[inline]
    pub(super) const fn on_appended(&mut self, timestamp: i64, end: i64) {
        self.on_logged(timestamp);
        self.last_message_end = end;
    }

    /// Restarts the session's timeout.
    #[inline]
    pub(super) const fn on_heard(&mut self, now_ns: i64) {
        self.heard_ns = now_ns;
    }

    /// Notes that the client's messages up to this position need not be read again.
    #[inline]
    pub(super) const fn on_taken(&mut self, taken: IngressPosition) {
        self.taken = taken;
    }

    /// Extends the session's timeout by a time in which its messages were not read.
    pub(super) fn extend_timeout(&mut self, by_ns: i64, now_ns: i64) {
        self.heard_ns = now_ns.min(self.heard_ns + by_ns);
    }

    /// Returns the time since [`Self::on_held`] was last called.
    pub(super) const fn since_held_ns(&self, now_ns: i64) -> i64 {
        now_ns.saturating_sub(self.held_ns)
    }

    /// Notes that the timeout accounts for the holds of the session's image so far.
    pub(super) const fn on_held(&mut self, now_ns: i64) {
        self.held_ns = now_ns;
    }

    /// Notes that another image has used this session's id. Returns whether that is new.
    pub(super) const fn on_foreign_sender(&mut self) -> bool {
        !std::mem::replace(&mut self.has_foreign_sender, true)
    }

    /// Prepares an unbound session for a term in which this member leads. The client must return
    /// `resume_token`, if there is one.
    pub(super) fn resume(&mut self, resume_token: Option<i64>, time: Time) {
        self.owner = resume_token.map_or(Owner::Unknown, Owner::AwaitsToken);
        self.taken = IngressPosition::default();
        self.heard_ns = time.mono_ns;
        self.last_message_end = 0;
        // As in Aeron, `OK` is sent first unless this member knows that the client has had it.
        self.unsent.new_leader = true;
    }

    /// Has the `OK` event sent once more.
    pub(super) const fn confirm_again(&mut self) {
        self.unsent.open = true;
    }

    pub(super) const fn on_open_sent(&mut self) {
        self.unsent.open = false;
    }

    pub(super) const fn on_new_leader_sent(&mut self) {
        self.unsent.new_leader = false;
    }

    /// Gives the session an egress for a single answer, unless it has one.
    pub(super) fn connect_for_one_answer(&mut self) {
        if self.egress.is_absent() {
            self.egress = Egress::for_one_answer();
        }
    }

    /// Advances the connection of the egress, and reports an error.
    pub(super) fn poll_egress(&mut self, messenger: &mut Messenger) -> Progress {
        messenger.poll(&mut self.egress, &self.response, self.id)
    }

    /// Advances the connection of the egress, and returns an error.
    pub(super) fn try_poll_egress(
        &mut self,
        messenger: &Messenger,
    ) -> Result<Progress, ClientError> {
        self.egress.poll(messenger, &self.response, self.id)
    }

    pub(super) fn take_egress(&mut self) -> Egress {
        std::mem::take(&mut self.egress)
    }

    pub(super) fn disconnect(&mut self) {
        self.egress.disconnect();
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
