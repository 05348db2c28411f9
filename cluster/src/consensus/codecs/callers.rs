//! The messages, log entries and snapshot records of exactly-once requests (09 §19.4 O). Aeron
//! ignores them (08 §1.1).

use taranis_runtime::sbe::{self, Field, Malformed, Nullable, Reader, TooSmall, Writer};

use super::CLUSTER;

/// The id of an exactly-once client, with which another process can
/// [resume](crate::client::ClusterClient::resume) it. Its text has 32 hexadecimal digits.
///
/// A leader draws it at random. Keep it as secret as the client's credentials.
// Neither half is SBE's null value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CallerId(pub(crate) i64, pub(crate) i64);

/// What the reserved value in the frames of a response tells a caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ResponseTag {
    pub(crate) service_id: i32,
    /// The number of the caller's messages that the service has begun to apply.
    pub(crate) count: i64,
}

impl ResponseTag {
    const SERVICE_BITS: u32 = 4;
    pub(crate) const SERVICES: usize = 1 << Self::SERVICE_BITS;

    #[inline]
    pub(crate) const fn encode(self) -> i64 {
        self.count << Self::SERVICE_BITS | self.service_id as i64
    }

    #[inline]
    pub(crate) const fn decode(reserved_value: i64) -> Self {
        Self {
            service_id: (reserved_value & !(-1 << Self::SERVICE_BITS)) as i32,
            count: reserved_value >> Self::SERVICE_BITS,
        }
    }
}

impl Field for CallerId {
    const LENGTH: usize = 16;

    fn read_nullable(
        block: &mut Reader<'_>,
        field: &'static str,
    ) -> Result<Option<Self>, Malformed> {
        let high = i64::read_nullable(block, field)?;
        let low = i64::read_nullable(block, field)?;
        Ok(high.zip(low).map(|(high, low)| Self(high, low)))
    }

    fn read(block: &mut Reader<'_>, field: &'static str) -> Result<Self, Malformed> {
        Self::read_nullable(block, field)?.ok_or(Malformed::Null { field })
    }

    fn write(self, block: &mut Writer<'_>) -> Result<(), TooSmall> {
        self.0.write(block)?;
        self.1.write(block)
    }
}

impl Nullable for CallerId {
    fn write_null(block: &mut Writer<'_>) -> Result<(), TooSmall> {
        i64::write_null(block)?;
        i64::write_null(block)
    }
}

sbe::enums! {
    /// The outcome of a `Bind`.
    pub enum BindCode {
        /// The session is bound.
        Ok = 0,
        /// The leader does not know the caller, or that this owner has resumed it.
        Expired = 1,
        /// The caller belongs to another principal.
        OtherPrincipal = 2,
        /// The leader has `cluster.max_callers` callers.
        TooManyCallers = 3,
        /// The leader's `cluster.rules` is not `strict`.
        NotStrict = 4,
        /// Another process has resumed the caller.
        Superseded = 5,
    }

    /// What a `Repeated` message holds.
    pub enum AnswerKind {
        /// A message from a service.
        Message = 0,
        /// The reason for which a service rejected the request.
        Rejection = 1,
        /// Nothing. All services have had their turn to repeat their answers.
        End = 2,
    }
}

sbe::messages! {
    schema CLUSTER;

    /// A client's request to bind its session to a caller, on the ingress.
    Bind = 1020 version 17, block 60 {
        leadership_term_id: i64,
        cluster_session_id: i64,
        /// The client's number for this request, which the responses repeat.
        attempt: i64,
        /// The caller, or `None` to ask for a new one.
        caller: Option<CallerId>,
        /// The number of the message whose answer the client lacks, or 0. With a window, it is the first whose
        /// outcome the client lacks, or `i64::MAX` before the first binding. A client that asks for no
        /// kept outcomes sends 0 then.
        wanted: i64,
        /// Set if the client has a window. It is the id of the first session of the client's process.
        owner: Option<i64> = since 17 or None,
        /// Whether the client takes the caller over from another owner.
        resumes: bool = since 17 or false,
    }

    /// A container's report to a caller that has a window, on the egress. It follows the service's
    /// responses to the counted messages.
    Applied = 1029, block 28 {
        cluster_session_id: i64,
        /// The attempt of the latest `CallerBound` entry.
        attempt: i64,
        count: i64,
        service_id: i32,
    }

    /// An answer that a service gave earlier to the `wanted` message of a `Bind`, on the egress.
    /// It is no longer than the session message that it repeats.
    Repeated<'a> = 1023, block 20 {
        cluster_session_id: i64,
        attempt: i64,
        kind: AnswerKind,
        ;
        answer: &'a [u8],
    }

    /// A container's notice to a caller with a window that it repeats its outcomes from the number `first` on,
    /// on the egress. They are sent like new ones, and end with an [`Applied`].
    Repeating = 1090, block 36 {
        leadership_term_id: i64,
        cluster_session_id: i64,
        attempt: i64,
        first: i64,
        service_id: i32,
    }

    /// Stands among repeated outcomes for requests that were applied, but whose responses are not kept.
    NotKept = 1091 version 17, block 40 {
        cluster_session_id: i64,
        attempt: i64,
        first: i64,
        last: i64,
        service_id: i32,
        /// Whether the service has given none during these requests. Another service may have.
        is_silent: bool = since 17 or false,
    }

    /// A caller's notice that no process will resume it, on the ingress. The close of its session follows.
    Release = 1095, block 8 {
        cluster_session_id: i64,
    }

    /// A caller's notice that it has the outcomes of `count` requests, on the ingress and then in the log.
    Receipt = 1092, block 16 {
        cluster_session_id: i64,
        count: i64,
    }

    /// A part of the outcomes that are kept for a caller with a window, in the container's snapshot.
    OutcomesRecord<'a> = 1093, block 48 {
        cluster_session_id: i64,
        caller: CallerId,
        count: i64,
        /// The first request of the chunk that this is a part of, or 0 for the flags that precede the chunks.
        first: i64,
        /// The cluster time of the chunk's last request.
        time: i64,
        ;
        part: &'a [u8],
    }

    /// The log entry by which all members forget a caller.
    CallerGone = 1024, block 16 {
        caller: CallerId,
    }

    /// A caller in the consensus module's snapshot.
    CallerRecord<'a> = 1025 version 17, block 40 {
        /// The caller's latest session, which may be closed.
        cluster_session_id: i64,
        caller: CallerId,
        count: i64,
        owner: Option<i64> = since 17 or None,
        ;
        encoded_principal: &'a [u8],
    }

    /// A part of the answers to one of a caller's messages, in the container's snapshot. A
    /// caller's records are in ascending order, and the last one has its count as `number`.
    AnswersRecord<'a> = 1026, block 32 {
        cluster_session_id: i64,
        caller: CallerId,
        number: i64,
        ;
        part: &'a [u8],
    }

    /// The log entry from which the messages of a session count for a caller.
    CallerBound<'a> = 1027 version 17, block 56 {
        cluster_session_id: i64,
        caller: CallerId,
        /// The number of the caller's messages in the log before this entry.
        count: i64,
        attempt: i64,
        wanted: i64,
        owner: Option<i64> = since 17 or None,
        ;
        encoded_principal: &'a [u8],
    }

    /// The response to a `Bind`, on the egress. The fields after `code` are set only with `Ok`.
    Bound = 1028 version 17, block 52 {
        cluster_session_id: i64,
        attempt: i64,
        code: BindCode,
        /// The length of the longest message that the log accepts, without the session header.
        max_message_length: i32,
        caller: Option<CallerId>,
        count: i64,
        /// Whether the leader takes packs, and all its services repeat a window's outcomes.
        supports_packs: bool = since 17 or false,
    }
}

sbe::dispatch! {
    schema CLUSTER;
    /// An entry of the log that concerns callers.
    pub enum CallerEntry<'a> {
        CallerBound<'a>,
        CallerGone,
        Receipt,
    }
}

sbe::dispatch! {
    schema CLUSTER;
    /// A record of a snapshot that concerns callers.
    pub enum CallerSnapshot<'a> {
        CallerRecord<'a>,
        AnswersRecord<'a>,
        OutcomesRecord<'a>,
    }
}

sbe::dispatch! {
    schema CLUSTER;
    /// A message to a caller on the egress.
    pub enum ToCaller<'a> {
        Bound,
        Repeated<'a>,
        Applied,
        Repeating,
        NotKept,
    }
}

impl CallerBound<'_> {
    /// Returns whether the client has no window, and the message whose answer it lacks has been applied.
    pub const fn has_wanted(&self) -> bool {
        self.owner.is_none() && 0 < self.wanted && self.wanted <= self.count
    }

    /// Returns whether the client has a window, asks for its outcomes again, and reads packs.
    pub(crate) const fn keeps_outcomes(&self) -> bool {
        self.owner.is_some() && self.wanted > 0
    }
}

impl Bound {
    /// Returns the response that refuses `bind`.
    pub const fn refusing(bind: &Bind, code: BindCode) -> Self {
        Self {
            cluster_session_id: bind.cluster_session_id,
            attempt: bind.attempt,
            code,
            max_message_length: 0,
            caller: None,
            count: 0,
            supports_packs: false,
        }
    }

    /// Returns the response that is due once `entry` is committed.
    pub fn confirming(
        entry: &CallerBound<'_>,
        max_message_length: usize,
        supports_packs: bool,
    ) -> Self {
        Self {
            cluster_session_id: entry.cluster_session_id,
            attempt: entry.attempt,
            code: BindCode::Ok,
            max_message_length: i32::try_from(max_message_length).unwrap_or(i32::MAX),
            caller: Some(entry.caller),
            count: entry.count,
            supports_packs,
        }
    }
}
