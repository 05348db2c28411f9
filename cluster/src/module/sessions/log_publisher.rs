//! Appends the leader's events and its clients' messages to the log publication (08 §1.4,
//! 09 §13.7).

use taranis_runtime::sbe::Message;
use taranis_transport::client::{ExclusivePublication, Refused};

use super::ingress::throttle::Allowance;
use crate::consensus::codecs::{
    CloseReason, ClusterAction, ClusterTimeUnit, SessionMessageHeader,
    log::{ClusterActionRequest, NewLeadershipTermEvent, SessionCloseEvent, TimerEvent},
};

/// The maximum number of attempts per append. The first may only rotate the term buffer.
const ATTEMPTS: usize = 3;

/// The leader's writer of the log for one leadership term.
///
/// The first event is the term's [`NewLeadershipTermEvent`], which the election appends once the
/// leader is allowed to write. Every other append is refused until then, so that nothing precedes
/// it in the term (09 §19.4 G).
///
/// An append writes a whole event or nothing, and returns the log position after the event. None allocates.
#[derive(Debug)]
pub(crate) struct LogPublisher {
    publication: ExclusivePublication,
    leadership_term_id: i64,
    has_begun: bool,
    /// Which of the clients' messages must wait, because the services are too far behind.
    pub(super) allowance: Allowance,
    /// Whether requests may be packed.
    pub(super) may_pack: bool,
    /// The number of clients' messages in this term.
    pub(super) messages: i64,
    last: LastMessage,
}

/// The last message of a client, for the samples of a commit's stages.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LastMessage {
    pub(crate) session_id: i64,
    /// Its reserved value, in which a driver can note its arrival.
    pub(crate) arrived_ns: i64,
}

/// The reason why an event was not appended to the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum NotAppended {
    /// The log publication refused the event.
    #[error("log publication: {0}")]
    Refused(#[from] Refused),
    /// The term's first event is not in the log yet.
    #[error(
        "leadershipTermId={leadership_term_id} has not begun: nothing is appended before its NewLeadershipTermEvent"
    )]
    NotBegun {
        /// The leadership term id.
        leadership_term_id: i64,
    },
    /// The term's first event is in the log already.
    #[error("leadershipTermId={leadership_term_id} has begun: it has one NewLeadershipTermEvent")]
    HasBegun {
        /// The leadership term id.
        leadership_term_id: i64,
    },
}

impl NotAppended {
    /// Returns whether the same append may succeed later. A publication that is closed or has
    /// reached its maximum position ends the leadership.
    pub(crate) fn is_temporary(self) -> bool {
        match self {
            Self::Refused(refused) => refused.is_temporary(),
            Self::NotBegun { .. } => true,
            Self::HasBegun { .. } => false,
        }
    }
}

/// The fields of a [`NewLeadershipTermEvent`] that the publisher cannot supply itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TermBeginning {
    /// The cluster time at which the term begins.
    pub(crate) timestamp: i64,
    /// The log position at which the term begins, as decided by the election.
    pub(crate) term_base_log_position: i64,
    /// The id of this member, the leader.
    pub(crate) leader_member_id: i32,
    /// The unit of cluster time.
    pub(crate) time_unit: ClusterTimeUnit,
    /// The application's semantic version, packed into an integer.
    pub(crate) app_version: i32,
}

impl LogPublisher {
    /// Creates the publisher for a term. `publication` must start at the term's base position
    /// (09 §13.1).
    pub(crate) fn new(publication: ExclusivePublication, leadership_term_id: i64) -> Self {
        Self {
            publication,
            leadership_term_id,
            has_begun: false,
            allowance: Allowance::UNLIMITED,
            may_pack: false,
            messages: 0,
            last: LastMessage::default(),
        }
    }

    /// Returns the number of clients' messages in this term.
    #[inline]
    pub(crate) const fn messages(&self) -> i64 {
        self.messages
    }

    /// Sets which of the clients' messages are taken from now on, and whether they may be packed.
    #[inline]
    pub(crate) const fn admit(&mut self, allowance: Allowance, may_pack: bool) {
        (self.allowance, self.may_pack) = (allowance, may_pack);
    }

    #[inline]
    pub(super) const fn set_last(&mut self, session_id: i64, arrived_ns: i64) {
        self.last = LastMessage {
            session_id,
            arrived_ns,
        };
    }

    /// Returns the last message, or zeros if it has been taken before.
    #[inline]
    pub(crate) fn take_last(&mut self) -> LastMessage {
        std::mem::take(&mut self.last)
    }

    /// Returns the leadership term id.
    pub(crate) fn leadership_term_id(&self) -> i64 {
        self.leadership_term_id
    }

    /// Returns whether the term's first event has been appended.
    pub(crate) fn has_begun(&self) -> bool {
        self.has_begun
    }

    /// Returns the log position after the last appended event.
    pub(crate) fn position(&self) -> i64 {
        self.publication.position()
    }

    pub(crate) const fn publication(&self) -> &ExclusivePublication {
        &self.publication
    }

    /// Ends the log stream.
    pub(crate) fn close(mut self) {
        self.publication.close();
    }

    /// Appends the term's first event.
    ///
    /// # Errors
    /// Returns [`NotAppended`]. Use [`NotAppended::is_temporary`] to decide whether to retry.
    pub(crate) fn begin_term(&mut self, beginning: &TermBeginning) -> Result<i64, NotAppended> {
        let leadership_term_id = self.leadership_term_id;
        if self.has_begun {
            return Err(NotAppended::HasBegun { leadership_term_id });
        }
        let position = self.append_term_event(beginning)?;
        self.has_begun = true;
        Ok(position)
    }

    /// Repeats the term's first event, with an `app_version` that activates a service version.
    pub(crate) fn append_activation(&mut self, term: &TermBeginning) -> Result<i64, NotAppended> {
        self.ensure_begun()?;
        self.append_term_event(term)
    }

    fn append_term_event(&mut self, beginning: &TermBeginning) -> Result<i64, NotAppended> {
        let leadership_term_id = self.leadership_term_id;
        let log_session_id = self.publication.session_id();
        self.claim(|log_position| NewLeadershipTermEvent {
            leadership_term_id,
            log_position,
            timestamp: beginning.timestamp,
            term_base_log_position: beginning.term_base_log_position,
            leader_member_id: beginning.leader_member_id,
            log_session_id,
            time_unit: beginning.time_unit,
            app_version: beginning.app_version,
        })
    }

    /// Appends a client message, or a service message under its negative id (09 §9.1). The payload
    /// is copied once, directly into the log buffer.
    ///
    /// # Errors
    /// As for [`Self::begin_term`]. [`Refused::MessageTooLong`] means that the message exceeds the
    /// log's maximum message length.
    #[inline]
    pub(crate) fn append_message(
        &mut self,
        cluster_session_id: i64,
        timestamp: i64,
        payload: &[u8],
    ) -> Result<i64, NotAppended> {
        let header = SessionMessageHeader {
            leadership_term_id: self.leadership_term_id,
            cluster_session_id,
            timestamp,
        };
        self.offer(&[&header.encoded(), payload])
    }

    /// Appends a session close event.
    ///
    /// # Errors
    /// As for [`Self::begin_term`].
    pub(crate) fn append_session_close(
        &mut self,
        cluster_session_id: i64,
        timestamp: i64,
        close_reason: CloseReason,
    ) -> Result<i64, NotAppended> {
        self.ensure_begun()?;
        let leadership_term_id = self.leadership_term_id;
        self.claim(|_| SessionCloseEvent {
            leadership_term_id,
            cluster_session_id,
            timestamp,
            close_reason,
        })
    }

    /// Appends the event for an expired timer.
    ///
    /// # Errors
    /// As for [`Self::begin_term`].
    pub(crate) fn append_timer(
        &mut self,
        correlation_id: i64,
        timestamp: i64,
    ) -> Result<i64, NotAppended> {
        self.ensure_begun()?;
        let leadership_term_id = self.leadership_term_id;
        self.claim(|_| TimerEvent {
            leadership_term_id,
            correlation_id,
            timestamp,
        })
    }

    /// Appends a cluster action, such as a snapshot. Nodes perform it at the returned position,
    /// which the event also contains. A `flags` value of 0 addresses all nodes.
    ///
    /// # Errors
    /// As for [`Self::begin_term`].
    pub(crate) fn append_cluster_action(
        &mut self,
        timestamp: i64,
        action: ClusterAction,
        flags: i32,
    ) -> Result<i64, NotAppended> {
        self.ensure_begun()?;
        let leadership_term_id = self.leadership_term_id;
        self.claim(|log_position| ClusterActionRequest {
            leadership_term_id,
            log_position,
            timestamp,
            action,
            flags,
        })
    }

    fn ensure_begun(&self) -> Result<(), NotAppended> {
        if self.has_begun {
            return Ok(());
        }
        let leadership_term_id = self.leadership_term_id;
        Err(NotAppended::NotBegun { leadership_term_id })
    }

    /// Appends an encoded entry.
    #[inline]
    pub(crate) fn offer(&mut self, parts: &[&[u8]]) -> Result<i64, NotAppended> {
        self.ensure_begun()?;
        let mut last = Refused::BackPressured;
        for _ in 0..ATTEMPTS {
            match self.publication.offer_parts(parts) {
                Ok(position) => return Ok(position),
                Err(refused) if refused.is_temporary() => last = refused,
                Err(refused) => return Err(refused.into()),
            }
        }
        Err(last.into())
    }

    /// Appends a single-frame event, which `event` builds from the log position after it. That
    /// position is known only after the claim succeeds, because a failed claim may rotate the term
    /// buffer.
    fn claim<M: Message>(&mut self, event: impl Fn(i64) -> M) -> Result<i64, NotAppended> {
        let length = event(0).encoded_len();
        let mut last = Refused::BackPressured;
        for _ in 0..ATTEMPTS {
            match self.publication.try_claim(length) {
                Ok(mut claim) => {
                    let position = claim.position();
                    event(position)
                        .encode(claim.payload())
                        .expect("the claim has the event's length");
                    return Ok(claim.commit());
                }
                Err(refused) if refused.is_temporary() => last = refused,
                Err(refused) => return Err(refused.into()),
            }
        }
        Err(last.into())
    }
}
