//! Codecs for the events in the replicated log (08 §1.4).

use taranis_runtime::sbe::{self, Malformed};

use super::{CLUSTER, ChangeType, CloseReason, ClusterAction, ClusterTimeUnit};
use super::{pack::Pack, session::SessionMessage};

sbe::messages! {
    schema CLUSTER;

    /// A timer that a service scheduled has fired.
    TimerEvent = 20, block 24 {
        leadership_term_id: i64,
        correlation_id: i64,
        timestamp: i64,
    }

    /// A session was opened.
    SessionOpenEvent<'a> = 21, block 36 {
        leadership_term_id: i64,
        correlation_id: i64,
        cluster_session_id: i64,
        timestamp: i64,
        response_stream_id: i32,
        ;
        response_channel: &'a str,
        encoded_principal: &'a [u8],
    }

    /// A session was closed.
    SessionCloseEvent = 22, block 28 {
        leadership_term_id: i64,
        cluster_session_id: i64,
        timestamp: i64,
        close_reason: CloseReason,
    }

    /// An action that nodes perform at this point in the log. `log_position` is the position after
    /// this message. `flags` is 0 if all nodes act, and 1 if only standby nodes do.
    ClusterActionRequest = 23, block 32 {
        leadership_term_id: i64,
        log_position: i64,
        timestamp: i64,
        action: ClusterAction,
        flags: i32 = since 11 or 0,
    }

    /// The first message of every leadership term. `log_position` is the position after this
    /// message.
    NewLeadershipTermEvent = 24, block 48 {
        leadership_term_id: i64,
        log_position: i64,
        timestamp: i64,
        term_base_log_position: i64,
        leader_member_id: i32,
        log_session_id: i32,
        time_unit: ClusterTimeUnit = since 4 or ClusterTimeUnit::Millis,
        app_version: i32 = since 4 or 0,
    }

    /// An obsolete dynamic membership event. It is never written, and is ignored when read.
    MembershipChangeEvent<'a> = 25, block 40 {
        leadership_term_id: i64,
        log_position: i64,
        timestamp: i64,
        leader_member_id: i32,
        cluster_size: i32,
        change_type: ChangeType,
        member_id: i32,
        ;
        cluster_members: &'a str,
    }
}

sbe::dispatch! {
    schema CLUSTER;
    /// An event in the log, which the leader appends and every member applies (08 §1.4).
    pub enum LogEvent<'a> {
        SessionMessage<'a>,
        TimerEvent,
        SessionOpenEvent<'a>,
        SessionCloseEvent,
        ClusterActionRequest,
        NewLeadershipTermEvent,
        MembershipChangeEvent<'a>,
    }
}

impl<'a> LogEvent<'a> {
    /// Like `decode`, but with a shorter path for the usual session message.
    #[inline(always)]
    pub(crate) fn decode_fast(event: &'a [u8]) -> Result<Self, Malformed> {
        match SessionMessage::decode_usual(event) {
            Some(message) => Ok(Self::SessionMessage(message)),
            None => Self::decode(event),
        }
    }

    /// Returns the leadership term in which an encoded event was appended, if it is a pack or one of Aeron's.
    pub(crate) fn term_of(event: &'a [u8]) -> Option<i64> {
        if Pack::is_pack(event) {
            return Some(Pack::decode(event).ok()?.header.leadership_term_id);
        }
        Some(match Self::decode_fast(event).ok()? {
            Self::SessionMessage(it) => it.header.leadership_term_id,
            Self::TimerEvent(it) => it.leadership_term_id,
            Self::SessionOpenEvent(it) => it.leadership_term_id,
            Self::SessionCloseEvent(it) => it.leadership_term_id,
            Self::ClusterActionRequest(it) => it.leadership_term_id,
            Self::NewLeadershipTermEvent(it) => it.leadership_term_id,
            Self::MembershipChangeEvent(it) => it.leadership_term_id,
            Self::Unknown(_) => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::sbe::Message as _;

    use super::{super::session::SessionMessageHeader, *};

    #[test]
    fn the_fast_decoder_agrees_with_the_general_one_after_any_change_of_a_byte_or_the_length() {
        let header = SessionMessageHeader {
            leadership_term_id: 3,
            cluster_session_id: -5,
            timestamp: 1 << 40,
        };
        let mut whole = [0; 36];
        SessionMessage {
            header,
            payload: b"abcd",
        }
        .encode(&mut whole)
        .unwrap();
        assert!(SessionMessage::decode_usual(&whole).is_some());
        for (at, value) in (0..whole.len()).flat_map(|at| (0..=255).map(move |it| (at, it))) {
            let mut bytes = whole;
            *bytes.get_mut(at).unwrap() = value;
            for event in [bytes.as_slice(), bytes.split_at(at).0] {
                assert_eq!(LogEvent::decode_fast(event), LogEvent::decode(event));
            }
        }
    }
}
