//! The events of a recorded log, as tools and offline replays show them.

use std::fmt;

use taranis_runtime::sbe::Malformed;

use crate::consensus::{
    codecs::{CloseReason, ClusterAction, LogEvent},
    versions::{LogFormat, is_activation, is_mark, service_version},
};

/// An event of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Event {
    /// The log position after the event, which is what `Cluster::log_position` returns for it.
    pub position: i64,
    /// The cluster time. An entry without a time has that of the event before it.
    pub time: i64,
    /// What has happened.
    pub kind: EventKind,
    /// The client's session, if the event concerns one.
    pub session_id: Option<i64>,
    /// The bytes of a message, or the principal of a session that opens. It is empty otherwise.
    pub payload: Vec<u8>,
    /// The position after the log entry. Only the last request of a pack has it as its own.
    pub(crate) entry_end: i64,
}

/// The kind of an [`Event`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum EventKind {
    /// A client's session has opened.
    Open,
    /// A client's session has closed, for this reason.
    Close(CloseReason),
    /// A client has sent a message, or a service has if there is no session.
    Message,
    /// The timer with this correlation id has expired.
    Timer(i64),
    /// A leadership term has begun.
    #[non_exhaustive]
    Term {
        /// The leadership term id.
        id: i64,
        /// The id of the leader.
        leader: i32,
        /// The service version with which a new log begins, unless that is 1.
        version: Option<u16>,
    },
    /// This service version has been activated.
    Version(u16),
    /// From here on, one entry may hold several requests. Aeron and releases before 0.2.0 cannot read on.
    Packing,
    /// From here on, the decoding of a typed request has budgets. Aeron and releases before 0.3.0 cannot read on.
    Budgets,
    /// The members were to take a snapshot.
    Snapshot,
    /// The cluster was suspended.
    Suspend,
    /// The cluster was resumed.
    Resume,
    /// The entry is for the container, as those of exactly-once clients are.
    Other,
}

impl Event {
    /// Returns an event without content.
    pub(crate) const fn at(position: i64, time: i64, kind: EventKind) -> Self {
        Self {
            position,
            time,
            kind,
            session_id: None,
            payload: Vec::new(),
            entry_end: position,
        }
    }

    /// Replaces this event with the next one.
    #[inline]
    pub(super) fn decode(
        &mut self,
        entry: &[u8],
        position: i64,
        entry_end: i64,
    ) -> Result<(), Malformed> {
        use {EventKind as K, LogEvent as E};
        let mut payload: &[u8] = &[];
        (self.kind, self.time, self.session_id) = match LogEvent::decode_fast(entry)? {
            E::SessionMessage(message) => {
                payload = message.payload;
                let session_id = Some(message.header.cluster_session_id).filter(|id| *id >= 0);
                (K::Message, message.header.timestamp, session_id)
            }
            E::SessionOpenEvent(open) => {
                payload = open.encoded_principal;
                (K::Open, open.timestamp, Some(open.cluster_session_id))
            }
            E::SessionCloseEvent(close) => {
                let kind = K::Close(close.close_reason);
                (kind, close.timestamp, Some(close.cluster_session_id))
            }
            E::TimerEvent(timer) => (K::Timer(timer.correlation_id), timer.timestamp, None),
            E::NewLeadershipTermEvent(term) => {
                let kind = match service_version(term.app_version) {
                    _ if LogFormat::FIRST.after(term.app_version).has_packs => K::Packing,
                    _ if is_mark(&term) => K::Budgets,
                    Some(version) if is_activation(&term) => K::Version(version),
                    version => K::Term {
                        id: term.leadership_term_id,
                        leader: term.leader_member_id,
                        version,
                    },
                };
                (kind, term.timestamp, None)
            }
            E::ClusterActionRequest(request) => {
                let kind = match request.action {
                    ClusterAction::Snapshot => K::Snapshot,
                    ClusterAction::Suspend => K::Suspend,
                    // A leader puts this action, which then changes nothing, after its own entries.
                    ClusterAction::Resume if self.kind == K::Other => K::Other,
                    ClusterAction::Resume => K::Resume,
                };
                (kind, request.timestamp, None)
            }
            E::MembershipChangeEvent(_) | E::Unknown(_) => (K::Other, self.time, None),
        };
        (self.position, self.entry_end) = (position, entry_end);
        self.payload.clear();
        self.payload.extend_from_slice(payload);
        Ok(())
    }
}

impl EventKind {
    /// Returns one word for this kind, which scripts may rely on.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Close(_) => "close",
            Self::Message => "message",
            Self::Timer(_) => "timer",
            Self::Term { .. } => "term",
            Self::Version(_) => "version",
            Self::Packing => "packing",
            Self::Budgets => "budgets",
            Self::Snapshot => "snapshot",
            Self::Suspend => "suspend",
            Self::Resume => "resume",
            Self::Other => "other",
        }
    }
}

/// Shows the event on one line, without its position and time. The payload is escaped.
impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.kind.name())?;
        self.session_id
            .map_or(Ok(()), |id| write!(f, " session={id}"))?;
        let payload = self.payload.escape_ascii();
        match self.kind {
            EventKind::Message => write!(f, " \"{payload}\""),
            EventKind::Open if !self.payload.is_empty() => write!(f, " principal=\"{payload}\""),
            EventKind::Close(reason) => write!(f, " reason={reason:?}"),
            EventKind::Timer(id) => write!(f, " id={id}"),
            EventKind::Version(version) => write!(f, " {version}"),
            EventKind::Term {
                id,
                leader,
                version,
            } => {
                write!(f, " id={id} leader={leader}")?;
                version.map_or(Ok(()), |version| write!(f, " version={version}"))
            }
            _ => Ok(()),
        }
    }
}
