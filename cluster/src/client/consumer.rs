//! The client that reads a service's output stream (09 §19.4 Z).

use std::{io, os::fd::BorrowedFd, time::Duration};

use taranis_runtime::{
    clock::Now,
    sbe::{Decode as _, Message as _},
};
use taranis_transport::client::Aeron;

use super::{
    ClusterClient, ClusterError, ClusterSession, QueryOptions, queries::known_members,
    waiting::POLL_INTERVAL,
};
use crate::consensus::output::{
    CHUNK_HEAD, ChunkCode, Cursor, MESSAGE_MAX, OutputChunk, OutputRequest, REQUEST_LENGTH, Record,
    SERVICE_ID_OFFSET,
};

/// The interval between the queries that keep a subscription alive, and show that its member is.
const RENEW_NS: i64 = 200_000_000;
/// The same while messages arrive, which show that too.
const BUSY_RENEW_NS: i64 = 1_000_000_000;
/// How long a member may leave them unanswered before the consumer moves to the next one.
const ANSWER_TIMEOUT_NS: i64 = 1_000_000_000;

/// A non-blocking reader of the messages that a service [publishes](crate::service::Cluster::publish).
///
/// It catches up from its cursor, and continues with the live stream. If its member fails or lacks that
/// part of the stream, it moves to another one. It delivers every message once and in order, and a slow
/// consumer delays nothing else.
///
/// ```no_run
/// # use taranis_cluster::client::{ClusterClient, ClusterContext, ClusterError, Consumer, Cursor};
/// # use taranis_runtime::clock::Now;
/// # fn read(aeron: &taranis_transport::client::Aeron) -> Result<(), ClusterError> {
/// let client = ClusterClient::new(ClusterContext::new("0=localhost:9002"))?;
/// let mut consumer = Consumer::new(client, Cursor::START);
/// loop {
///     consumer.poll(aeron, Now::read(), |message, cursor| {
///         println!("{} bytes; resume from {cursor}", message.len());
///     })?;
/// }
/// # }
/// ```
#[derive(Debug)]
pub struct Consumer {
    pub(super) client: ClusterClient,
    pub(super) service_id: i32,
    subscription: Subscription,
}

/// A consumer's place in the stream, and its state with one member.
#[derive(Debug, Default)]
struct Subscription {
    cursor: Cursor,
    /// The beginning of the record after the cursor.
    partial: Vec<u8>,
    member_id: Option<i32>,
    /// Whether the application has chosen the member, and its id is yet to be found valid.
    is_unchecked: bool,
    session_id: Option<i64>,
    /// The first query since the last restart. Answers to earlier ones are stale.
    first_id: Option<i64>,
    /// Whether the member has answered since then.
    is_answered: bool,
    /// When the latest query was sent, and when the next one is due.
    renewed_ns: i64,
    renew_ns: Option<i64>,
    /// Since when an answer has been awaited.
    waiting_ns: Option<i64>,
    refusals: Option<Refusals>,
}

/// The members that have refused the cursor, and the most useful of their errors.
#[derive(Debug)]
struct Refusals {
    member_ids: Vec<i32>,
    /// The members that have not answered since the first refusal.
    silent_ids: Vec<i32>,
    error: ClusterError,
    since_ns: i64,
}

impl Consumer {
    /// Creates a consumer of the messages after `cursor`. It connects and authenticates as `client` does,
    /// and begins at the leader.
    pub fn new(client: ClusterClient, cursor: Cursor) -> Self {
        let subscription = Subscription {
            cursor,
            ..Subscription::default()
        };
        Self {
            client,
            service_id: 0,
            subscription,
        }
    }

    /// Begins at this member or learner, which must be among the ingress endpoints.
    #[must_use]
    pub const fn with_member(mut self, member_id: i32) -> Self {
        self.subscription.member_id = Some(member_id);
        self.subscription.is_unchecked = true;
        self
    }

    /// Reads the stream of this service of members that have several.
    #[must_use]
    pub const fn with_service(mut self, service_id: i32) -> Self {
        self.service_id = service_id;
        self
    }

    /// Returns the cursor after the last message that was delivered.
    pub const fn cursor(&self) -> Cursor {
        self.subscription.cursor
    }

    /// Returns the id of the member that is answering this consumer, if one is.
    pub fn member_id(&self) -> Option<i32> {
        let subscription = &self.subscription;
        subscription.member_id.filter(|_| subscription.is_answered)
    }

    /// Continues after another cursor.
    pub fn seek(&mut self, cursor: Cursor) {
        let subscription = &mut self.subscription;
        (subscription.cursor, subscription.refusals) = (cursor, None);
        subscription.restart();
    }

    /// Passes each new message to `handler`, with the cursor after it. Returns the work count.
    ///
    /// # Errors
    /// The consumer stays at its cursor, and may be polled again after any error. It waits without one
    /// while no member answers, and logs a warning if it has no session.
    /// - [`ClusterError::UnknownCursor`], once each member has refused the cursor or has not answered.
    /// - [`ClusterError::OutputPurged`], once all members have refused the cursor, or after
    ///   `request_timeout` if some do not answer.
    /// - [`ClusterError::NotPermitted`] if the service refuses this client.
    /// - The errors of [`ClusterClient::poll`] and [`ClusterClient::poll_query`], except for timeouts
    ///   and for members that have been removed or have lost their hostnames.
    pub fn poll(
        &mut self,
        aeron: &Aeron,
        now: Now,
        mut handler: impl FnMut(&[u8], Cursor),
    ) -> Result<usize, ClusterError> {
        let work = self.client.work(aeron, now, &mut None, |_| {})?;
        let (Some(session), subscription) = (self.client.session(), &mut self.subscription) else {
            return Ok(work);
        };
        let session_id = Some(session.cluster_session_id());
        if session_id != std::mem::replace(&mut subscription.session_id, session_id) {
            subscription.restart();
        }
        let member_id = *subscription
            .member_id
            .get_or_insert_with(|| session.leader_member_id());
        let before = subscription.cursor;
        while let Some((id, answer)) = session.queries().take_answer() {
            if subscription.first_id.is_none_or(|first_id| id < first_id) {
                continue;
            }
            match answer.and_then(|it| subscription.on_chunk(it.bytes, member_id, &mut handler)) {
                Ok(()) => {}
                Err(error) if error.refusal().is_some() => {
                    subscription.first_id = None;
                    return Err(error);
                }
                Err(error) => {
                    subscription.on_refusal(member_id, error, now.mono_ns);
                    subscription.move_on(session, member_id, now.mono_ns)?;
                    return Ok(work + 1);
                }
            }
        }
        if subscription.cursor != before
            && let Some(renew_ns) = &mut subscription.renew_ns
        {
            *renew_ns = (now.mono_ns + RENEW_NS).min(subscription.renewed_ns + BUSY_RENEW_NS);
        }
        if subscription
            .waiting_ns
            .is_some_and(|it| now.mono_ns - it >= ANSWER_TIMEOUT_NS)
        {
            subscription.on_silence(member_id);
            subscription.move_on(session, member_id, now.mono_ns)?;
            return Ok(work + 1);
        }
        let options = QueryOptions::default().with_member(member_id);
        let options = options.with_service(self.service_id.saturating_add(SERVICE_ID_OFFSET));
        Ok(work + subscription.renew(session, options, now)?)
    }

    /// See [`ClusterClient::descriptor`].
    ///
    /// # Errors
    /// The first call fails if the process can open no more descriptors.
    pub fn descriptor(&mut self) -> io::Result<BorrowedFd<'_>> {
        self.client.descriptor()
    }

    /// See [`ClusterClient::prepare_to_wait`].
    pub fn prepare_to_wait(&mut self, aeron: &Aeron, now: Now) -> Duration {
        let renew_ns = self.subscription.renew_ns;
        let left_ns = renew_ns.and_then(|it| it.saturating_sub(now.mono_ns).try_into().ok());
        let own = left_ns.map_or(POLL_INTERVAL, Duration::from_nanos);
        self.client.prepare_to_wait(aeron, now).min(own)
    }

    /// Closes the session, if there is one.
    pub fn close(self, now: Now) {
        self.client.close(now);
    }
}

impl Subscription {
    /// Asks the member for the stream from the cursor, whatever it has sent so far.
    fn restart(&mut self) {
        self.partial.clear();
        (self.first_id, self.is_answered) = (None, false);
        (self.renew_ns, self.waiting_ns) = (None, None);
    }

    /// Sends the next query if it is due, and returns the work count. It is linearizable, so a member
    /// that is cut off does not answer it, and one that answers has every cursor that exists.
    fn renew(
        &mut self,
        session: &mut ClusterSession,
        options: QueryOptions,
        now: Now,
    ) -> Result<usize, ClusterError> {
        if self.renew_ns.is_some_and(|at_ns| now.mono_ns < at_ns) {
            return Ok(0);
        }
        self.waiting_ns.get_or_insert(now.mono_ns);
        let request = OutputRequest {
            position: self.cursor.position,
            hash: self.cursor.hash,
            restarts: !self.is_answered,
        };
        let mut bytes = [0; REQUEST_LENGTH];
        request.encode(&mut bytes).expect("a request has 28 bytes");
        let offered = session.queries().offer(options, &bytes, now);
        let is_unknown = matches!(offered, Err(ClusterError::UnknownMember { .. }));
        self.is_unchecked &= is_unknown;
        match offered {
            Ok(Some(id)) => {
                self.first_id.get_or_insert(id);
                (self.renewed_ns, self.renew_ns) = (now.mono_ns, Some(now.mono_ns + RENEW_NS));
                Ok(1)
            }
            // The next poll opens another session, or reports this one as closed.
            Ok(None) | Err(ClusterError::Closed { .. }) => Ok(0),
            // A member that has been removed, or whose name has gone with it, is a silent one.
            Err(error) if error.is_unknown_host() || is_unknown && !self.is_unchecked => {
                tracing::warn!("the consumer cannot reach its member: {error}");
                self.renew_ns = Some(now.mono_ns + ANSWER_TIMEOUT_NS);
                Ok(0)
            }
            Err(error) => Err(error),
        }
    }

    /// Delivers the messages of one answer, and fails if it refuses the cursor.
    fn on_chunk(
        &mut self,
        answer: &[u8],
        member_id: i32,
        handler: &mut impl FnMut(&[u8], Cursor),
    ) -> Result<(), ClusterError> {
        let (chunk, cursor) = (OutputChunk::decode(answer)?, self.cursor);
        let (position, hash) = (chunk.position, chunk.hash);
        match chunk.code {
            ChunkCode::Records | ChunkCode::AtEnd => {}
            ChunkCode::Purged => {
                let oldest = Cursor { position, hash };
                return Err(ClusterError::OutputPurged { cursor, oldest });
            }
            ChunkCode::UnknownCursor => {
                return Err(ClusterError::UnknownCursor { cursor, member_id });
            }
        }
        (self.is_answered, self.waiting_ns) = (true, None);
        let expected = (cursor.position, self.partial.len() as i64);
        let actual = (position, i64::from(chunk.offset));
        // A chunk is early after the member has restarted the feed, and late after a lost publication.
        if actual != expected {
            if actual > expected {
                self.restart();
            }
            return Ok(());
        }
        self.partial
            .extend_from_slice(answer.get(CHUNK_HEAD..).unwrap_or_default());
        let mut rest = &self.partial[..];
        while let Some(record) = Record::first_of(rest) {
            if record.hash != self.cursor.hash {
                let cursor = self.cursor;
                return Err(ClusterError::UnknownCursor { cursor, member_id });
            }
            self.cursor = self.cursor.after(record.message);
            handler(record.message, self.cursor);
            rest = &rest[record.encoded_len()..];
        }
        let delivered = self.partial.len() - rest.len();
        self.partial.drain(..delivered);
        if delivered > 0 || chunk.code == ChunkCode::AtEnd {
            self.refusals = None;
        }
        if self.partial.len() > 2 * MESSAGE_MAX {
            let detail = format!("member {member_id} sends a message of over {MESSAGE_MAX} bytes");
            return Err(ClusterError::Unanswerable { detail });
        }
        Ok(())
    }

    fn on_refusal(&mut self, member_id: i32, error: ClusterError, now_ns: i64) {
        let rank = |error: &ClusterError| match error {
            ClusterError::UnknownCursor { .. } => (2, 0),
            ClusterError::OutputPurged { oldest, .. } => (1, oldest.position.saturating_neg()),
            _ => (0, 0),
        };
        let Some(refusals) = &mut self.refusals else {
            self.refusals = Some(Refusals {
                member_ids: vec![member_id],
                silent_ids: Vec::new(),
                error,
                since_ns: now_ns,
            });
            return;
        };
        if !refusals.member_ids.contains(&member_id) {
            refusals.member_ids.push(member_id);
        }
        if rank(&error) > rank(&refusals.error) {
            refusals.error = error;
        }
    }

    fn on_silence(&mut self, member_id: i32) {
        if let Some(refusals) = &mut self.refusals
            && !refusals.silent_ids.contains(&member_id)
        {
            refusals.silent_ids.push(member_id);
            if let ClusterError::OutputPurged { cursor, .. } = refusals.error {
                tracing::warn!(
                    "waiting for member {member_id}, which may still have the output after cursor {cursor}"
                );
            }
        }
    }

    /// Turns to the member after `member_id`, and fails if none can be expected to have the stream.
    fn move_on(
        &mut self,
        session: &ClusterSession,
        member_id: i32,
        now_ns: i64,
    ) -> Result<(), ClusterError> {
        let members = known_members(session);
        let later = members.ids().filter(|id| *id > member_id).min();
        self.member_id = later.or_else(|| members.ids().min());
        self.restart();
        let timeout_ns = session.context().request_timeout.0;
        let is_final = |it: &mut Refusals| {
            // A member that returns may have older output, but not another history.
            let is_foreign = matches!(it.error, ClusterError::UnknownCursor { .. });
            let has_refused =
                |id| it.member_ids.contains(&id) || is_foreign && it.silent_ids.contains(&id);
            members.ids().all(has_refused) || now_ns - it.since_ns >= timeout_ns
        };
        self.refusals
            .take_if(is_final)
            .map_or(Ok(()), |it| Err(it.error))
    }
}
