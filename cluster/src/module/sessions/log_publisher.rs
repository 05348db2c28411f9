//! Appends the leader's events and its clients' messages to the log publication (08 §1.4,
//! 09 §13.7).

use taranis_runtime::sbe::Message;
use taranis_transport::client::{ExclusivePublication, Refused};

use crate::codecs::{
    CloseReason, ClusterAction, ClusterTimeUnit, SessionMessageHeader,
    log::{
        ClusterActionRequest, NewLeadershipTermEvent, SessionCloseEvent, SessionOpenEvent,
        TimerEvent,
    },
};

/// Attempts of one append: the first may only find that the term of the stream has to be rotated.
const ATTEMPTS: usize = 3;

/// Writes the log of one leadership term.
///
/// The first thing in it is its [`NewLeadershipTermEvent`], which the election asks for when the leader's gate is open; until
/// then every other append is refused, so that nothing gets above the floor before (09 §19.4 G).
///
/// Appends take an event whole or not at all and return the position behind it; they allocate nothing, but for
/// [`Self::append_session_open`].
#[derive(Debug)]
pub struct LogPublisher {
    publication: ExclusivePublication,
    leadership_term_id: i64,
    has_begun: bool,
}

/// Why an event is not in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NotAppended {
    /// The stream does not take it.
    #[error("log publication: {0}")]
    Refused(#[from] Refused),
    /// The term's first event is not in the log yet.
    #[error(
        "leadershipTermId={leadership_term_id} has not begun: nothing is appended before its NewLeadershipTermEvent"
    )]
    NotBegun {
        /// The term.
        leadership_term_id: i64,
    },
    /// The term's first event is in the log already.
    #[error("leadershipTermId={leadership_term_id} has begun: it has one NewLeadershipTermEvent")]
    HasBegun {
        /// The term.
        leadership_term_id: i64,
    },
}

impl NotAppended {
    /// Whether the same append may succeed later. A stream that was closed or is used up ends the leadership.
    pub fn is_temporary(self) -> bool {
        match self {
            Self::Refused(refused) => refused.is_temporary(),
            Self::NotBegun { .. } => true,
            Self::HasBegun { .. } => false,
        }
    }
}

/// What a [`NewLeadershipTermEvent`] says, besides what the publication knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TermBeginning {
    /// Cluster time.
    pub timestamp: i64,
    /// Base of the term: the position of the election.
    pub term_base_log_position: i64,
    /// This member.
    pub leader_member_id: i32,
    /// Unit of the cluster's time.
    pub time_unit: ClusterTimeUnit,
    /// The application's version, packed.
    pub app_version: i32,
}

impl LogPublisher {
    /// The log of a term whose publication was made at its base (09 §13.1).
    pub fn new(publication: ExclusivePublication, leadership_term_id: i64) -> Self {
        Self {
            publication,
            leadership_term_id,
            has_begun: false,
        }
    }

    /// The term.
    pub fn leadership_term_id(&self) -> i64 {
        self.leadership_term_id
    }

    /// Whether the term's first event was appended.
    pub fn has_begun(&self) -> bool {
        self.has_begun
    }

    /// Position behind everything appended.
    pub fn position(&self) -> i64 {
        self.publication.position()
    }

    /// Session id of the stream: the `logSessionId` of the term.
    pub fn session_id(&self) -> i32 {
        self.publication.session_id()
    }

    /// The stream, for destinations and its end.
    pub fn publication(&mut self) -> &mut ExclusivePublication {
        &mut self.publication
    }

    /// Appends the term's first event.
    ///
    /// # Errors
    /// [`NotAppended`]; [`NotAppended::is_temporary`] says whether to try again.
    pub fn begin_term(&mut self, beginning: &TermBeginning) -> Result<i64, NotAppended> {
        let leadership_term_id = self.leadership_term_id;
        if self.has_begun {
            return Err(NotAppended::HasBegun { leadership_term_id });
        }
        let log_session_id = self.session_id();
        let position = self.claim(|log_position| NewLeadershipTermEvent {
            leadership_term_id,
            log_position,
            timestamp: beginning.timestamp,
            term_base_log_position: beginning.term_base_log_position,
            leader_member_id: beginning.leader_member_id,
            log_session_id,
            time_unit: beginning.time_unit,
            app_version: beginning.app_version,
        })?;
        self.has_begun = true;
        Ok(position)
    }

    /// Appends a message of a client, or of a service under its negative id (09 §9.1). Its bytes are copied once: into the
    /// log.
    ///
    /// # Errors
    /// As [`Self::begin_term`]; [`Refused::MessageTooLong`] when no log of these terms ever takes it.
    #[inline]
    pub fn append_message(
        &mut self,
        cluster_session_id: i64,
        timestamp: i64,
        payload: &[u8],
    ) -> Result<i64, NotAppended> {
        let mut header = [0; SessionMessageHeader::LENGTH];
        SessionMessageHeader {
            leadership_term_id: self.leadership_term_id,
            cluster_session_id,
            timestamp,
        }
        .encode(&mut header)
        .expect("a session header has 32 bytes");
        self.offer(&[&header, payload])
    }

    /// Appends that a session was opened. The event's term is this log's, whatever it says.
    ///
    /// # Errors
    /// As [`Self::append_message`].
    pub fn append_session_open(
        &mut self,
        event: &SessionOpenEvent<'_>,
    ) -> Result<i64, NotAppended> {
        let event = SessionOpenEvent {
            leadership_term_id: self.leadership_term_id,
            ..*event
        };
        self.offer(&[&event.to_vec()])
    }

    /// Appends that a session was closed.
    ///
    /// # Errors
    /// As [`Self::begin_term`].
    pub fn append_session_close(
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

    /// Appends that a timer has fired.
    ///
    /// # Errors
    /// As [`Self::begin_term`].
    pub fn append_timer(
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

    /// Appends what all nodes do at the position that it returns, which is also in the event. `flags` is 0 for all nodes.
    ///
    /// # Errors
    /// As [`Self::begin_term`].
    pub fn append_cluster_action(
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

    #[inline]
    fn offer(&mut self, parts: &[&[u8]]) -> Result<i64, NotAppended> {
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

    /// Appends an event of one frame, which is told the position behind it: known only once its room is claimed, because a
    /// refused claim may have moved on to the next term of the stream.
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
