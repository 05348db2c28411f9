//! Calls the service for the queries of one batch, and sends the answers.

use taranis_transport::client::{Aeron, ExclusivePublication, Publication, Refused};

use super::{Batch, KeptAnswer};
use crate::{
    consensus::codecs::{
        SessionMessageHeader,
        query::{ANSWER_OVERHEAD, Answer, AnswerCode, Entries, push_answer},
    },
    service::{
        ClusteredService, ContainerError, Query, QueryError,
        panics::read_only,
        safeguards::Safeguards,
        session::{Session, error_event},
        state::{QueryingSession, ServiceState, Standing},
        typed::{self, EVENT_TYPES_QUERY, TYPES_QUERY, types_of},
    },
};

/// The longest reason for a failure that is sent to a client, in bytes.
const REASON_MAX: usize = 1_000;
/// More than the headers and the alignment of a frame with answers.
const FRAME_OVERHEAD: usize = 128;

/// What the batches of one duty cycle share.
pub(in crate::service) struct Turn<'a> {
    pub(super) state: &'a mut ServiceState,
    pub(super) safeguards: &'a Safeguards,
    pub(super) service: &'a dyn ClusteredService,
    pub(super) log_position: i64,
    pub(super) now_ns: i64,
    pub(super) pass: u64,
    /// The number of queries that may still be answered.
    pub(super) budget: usize,
}

impl<'a> Turn<'a> {
    /// Creates a turn that has no number and no budget yet.
    pub(in crate::service) const fn new(
        state: &'a mut ServiceState,
        safeguards: &'a Safeguards,
        service: &'a dyn ClusteredService,
        log_position: i64,
        now_ns: i64,
    ) -> Self {
        Self {
            state,
            safeguards,
            service,
            log_position,
            now_ns,
            pass: 0,
            budget: 0,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// All queries are answered, or their session is closed.
    Done,
    Waiting,
}

/// The reusable buffers for answers.
#[derive(Debug, Default)]
pub(super) struct Responder {
    principal: Vec<u8>,
    answer: Vec<u8>,
    /// The entries of the next message.
    entries: Vec<u8>,
}

/// A publication to a client.
pub(in crate::service) enum Sink<'a> {
    Egress(&'a Publication),
    Outlet(&'a mut ExclusivePublication),
}

/// One batch's way to its client.
struct Exchange<'a> {
    sink: Sink<'a>,
    service: &'a dyn ClusteredService,
    query: Query<'a>,
    /// The version of a typed client.
    declared: Option<u16>,
    standing: Standing,
    budget: &'a mut usize,
    faults: &'a mut Vec<ContainerError>,
    kept: &'a mut KeptAnswer,
    /// Why the client no longer matches the service's types, if it does not.
    mismatch: Option<String>,
    /// The client's version and the shapes of its events, if an activation has changed those.
    earlier_events: Option<(u16, &'a [u8])>,
}

impl Responder {
    /// Answers as many of the batch's queries as the budget and the client allow.
    pub(super) fn answer(&mut self, batch: &mut Batch, turn: &mut Turn<'_>) -> Progress {
        let (id, standing) = (batch.head.cluster_session_id, *turn.state.standing());
        let output_cursor = turn.state.output_cursor();
        let mismatch = turn
            .safeguards
            .mismatch(turn.state, id, typed::Exchange::Queries);
        let Some(QueryingSession {
            session,
            aeron,
            faults,
        }) = turn.state.querying_session(id)
        else {
            return Progress::Done;
        };
        // Keep a session's answers in order if its window opens in the middle of a pass.
        if session.outlet.blocked_in_pass == turn.pass {
            return Progress::Waiting;
        }
        self.principal.clear();
        self.principal.extend_from_slice(&session.encoded_principal);
        let records = turn.safeguards.records();
        let declared = session.types_version;
        let earlier_events = declared.and_then(|it| Some((it, records.earlier_events(it)?)));
        let mut kept = std::mem::take(&mut session.kept_answer);
        let sink = Sink::of(id, session, aeron, turn.now_ns, faults);
        let progress = sink.map_or(Progress::Waiting, |sink| {
            let mut exchange = Exchange {
                sink,
                service: turn.service,
                query: Query {
                    bytes: &[],
                    session_id: id,
                    encoded_principal: &self.principal,
                    log_position: turn.log_position,
                    time: standing.time,
                    output_cursor,
                    converted_version: standing.conversions.of(declared, typed::Exchange::Queries),
                },
                declared,
                standing,
                budget: &mut turn.budget,
                faults,
                kept: &mut kept,
                mismatch,
                earlier_events,
            };
            if batch.head.is_plain {
                exchange.answer_plain(batch, &mut self.answer)
            } else if batch.may_be_repeated {
                exchange.answer_once(batch, &mut self.answer)
            } else {
                exchange.answer_all(batch, &mut self.answer, &mut self.entries)
            }
        });
        session.kept_answer = kept;
        if progress == Progress::Waiting {
            session.outlet.blocked_in_pass = turn.pass;
        }
        progress
    }
}

impl Exchange<'_> {
    /// Answers a single query, and runs it only if its answer is not kept.
    fn answer_once(&mut self, batch: &Batch, answer: &mut Vec<u8>) -> Progress {
        let (cluster_session_id, first_id) = (self.query.session_id, batch.head.first_id);
        if self.kept.to(cluster_session_id, first_id).is_none()
            && let Some(query) = Entries(&batch.entries).next()
        {
            let (_, message_max) = self.sink.limits();
            let code = self.call(query, answer, message_max.saturating_sub(ANSWER_OVERHEAD));
            let kept = self.kept.replace(first_id, self.query.log_position);
            push_answer(kept, code, answer);
        }
        match self.kept.to(cluster_session_id, first_id) {
            Some(it) if !self.sink.offer(&[&it.head(), it.entries]) => Progress::Waiting,
            Some(_) | None => Progress::Done,
        }
    }

    /// Answers a batch in as few frames as possible. A query runs only while the publication has room
    /// for its answer, so it runs again only if the client's connection is lost.
    fn answer_all(
        &mut self,
        batch: &mut Batch,
        answer: &mut Vec<u8>,
        entries: &mut Vec<u8>,
    ) -> Progress {
        let (frame_max, message_max) = self.sink.limits();
        let answer_max = message_max.saturating_sub(ANSWER_OVERHEAD);
        let mut queries = Entries(batch.entries.get(batch.answered..).unwrap_or_default());
        let (mut count, mut window) = (0, self.sink.window());
        entries.clear();
        loop {
            // The answers so far may be sent first, in fragments and after padding of their length.
            let has_room = count == 0 || window > 3 * (entries.len() + FRAME_OVERHEAD);
            let (unanswered, may_run) = (queries.0.len(), has_room && *self.budget > 0);
            let query = may_run.then(|| queries.next()).flatten();
            let code = query.map(|query| self.call(query, answer, answer_max));
            let fits = entries.len() + ANSWER_OVERHEAD + answer.len() <= frame_max;
            if count > 0 && (code.is_none() || !fits) {
                let message = Answer {
                    cluster_session_id: self.query.session_id,
                    first_id: batch.head.first_id,
                    log_position: self.query.log_position,
                    entries,
                };
                if !self.sink.offer(&[&message.head(), entries]) {
                    return Progress::Waiting;
                }
                batch.head.first_id = batch.head.first_id.wrapping_add(count);
                batch.answered = batch.entries.len() - unanswered;
                entries.clear();
                (count, window) = (0, self.sink.window());
            }
            match code {
                Some(code) => push_answer(entries, code, answer),
                None if queries.next().is_some() => return Progress::Waiting,
                None => return Progress::Done,
            }
            count += 1;
        }
    }

    /// Answers the single query of a client that knows only session messages and events (Q 5).
    fn answer_plain(&mut self, batch: &Batch, answer: &mut Vec<u8>) -> Progress {
        let query = Entries(&batch.entries).next().unwrap_or_default();
        let (_, message_max) = self.sink.limits();
        let answer_max = message_max.saturating_sub(SessionMessageHeader::LENGTH);
        let is_sent = if self.call(query, answer, answer_max) == AnswerCode::Answered {
            let header = SessionMessageHeader {
                leadership_term_id: self.standing.leadership_term_id,
                cluster_session_id: self.query.session_id,
                timestamp: self.query.time,
            };
            self.sink.offer(&[&header.encoded(), answer])
        } else {
            // The text of a session event must be ASCII.
            let printable = |byte: &u8| if byte.is_ascii() { *byte } else { b'?' };
            let detail: String = answer.iter().map(printable).map(char::from).collect();
            let event = error_event(self.query.session_id, &self.standing, &detail);
            self.sink.offer(&[&event])
        };
        if is_sent {
            Progress::Done
        } else {
            Progress::Waiting
        }
    }

    /// Calls the service, and leaves its answer or the reason for the failure in `answer`.
    #[inline]
    fn call(&mut self, bytes: &[u8], answer: &mut Vec<u8>, answer_max: usize) -> AnswerCode {
        *self.budget -= 1;
        answer.clear();
        let query = Query {
            bytes,
            ..self.query
        };
        if bytes == TYPES_QUERY || bytes == EVENT_TYPES_QUERY {
            return self.name_types(bytes, answer, answer_max);
        } else if let Some(reason) = &self.mismatch {
            return explain(Err(QueryError::rejected(reason)), answer, answer_max);
        }
        match read_only(|| self.service.on_query(&query, answer)) {
            Some(Ok(())) if answer.len() <= answer_max => AnswerCode::Answered,
            Some(result) => explain(result, answer, answer_max),
            None => self.on_panic(answer),
        }
    }

    /// Answers a client's question about the service's types.
    #[cold]
    fn name_types(&self, query: &[u8], answer: &mut Vec<u8>, answer_max: usize) -> AnswerCode {
        let Some(typed) = types_of(self.service, self.standing.version) else {
            answer.extend_from_slice(b"the service takes bytes, and has no record of types");
            return AnswerCode::Unsupported;
        };
        let earlier = self.earlier_events.filter(|_| query == EVENT_TYPES_QUERY);
        let (version, shapes) = earlier.unwrap_or_else(|| (typed.types_version(), typed.shapes()));
        answer.extend(version.to_le_bytes());
        let converted = [typed::Exchange::Requests, typed::Exchange::Queries]
            .map(|it| self.standing.conversions.of(self.declared, it).is_some());
        match self
            .declared
            .filter(|_| earlier.is_none() && converted.contains(&true))
        {
            Some(declared) => answer.extend(typed.shapes_for(declared, converted)),
            None => answer.extend(shapes),
        }
        match answer.len() <= answer_max {
            true => AnswerCode::Answered,
            false => explain(Ok(()), answer, answer_max),
        }
    }

    /// A panic is slow, and the container records one error per duty cycle. So it ends this cycle's
    /// queries.
    #[cold]
    fn on_panic(&mut self, answer: &mut Vec<u8>) -> AnswerCode {
        let callback = "on_query";
        self.faults.push(ContainerError::ReadPanicked { callback });
        *self.budget = 0;
        answer.clear();
        answer.extend_from_slice(b"the service panicked in on_query");
        AnswerCode::Undeliverable
    }
}

/// Replaces `answer` with the reason why it is not sent.
#[cold]
fn explain(result: Result<(), QueryError>, answer: &mut Vec<u8>, answer_max: usize) -> AnswerCode {
    let (code, reason) = match result {
        Err(QueryError::Rejected(reason)) => (AnswerCode::Rejected, reason),
        Err(error @ QueryError::Unsupported) => (AnswerCode::Unsupported, error.to_string()),
        Ok(()) => (
            AnswerCode::Undeliverable,
            format!(
                "the answer has {} bytes; the client's egress takes at most {answer_max}, which \
                 depends on the term length of its egress_channel",
                answer.len()
            ),
        ),
    };
    answer.clear();
    answer.extend(reason.bytes().take(REASON_MAX));
    code
}

impl<'a> Sink<'a> {
    /// Returns the publication to a session's client, if it has room for a message.
    pub(in crate::service) fn of(
        id: i64,
        session: &'a mut Session,
        aeron: &Aeron,
        now_ns: i64,
        faults: &mut Vec<ContainerError>,
    ) -> Option<Self> {
        if session.has_queue() {
            return None;
        }
        if session.has_egress() {
            session.outlet.close();
            let egress = session.egress(id, aeron, |error| faults.push(error)).ok()?;
            let has_room = egress.available_window().is_some_and(|bytes| bytes > 0);
            return has_room.then_some(Self::Egress(egress));
        }
        let channel = (session.ipc_channel.as_deref()).unwrap_or(&session.response_channel);
        let polled = session
            .outlet
            .poll(aeron, channel, session.response_stream_id, now_ns);
        let outlet = polled.unwrap_or_else(|source| {
            faults.push(ContainerError::Response { id, source });
            None
        })?;
        let has_room = outlet.available_window().is_some_and(|bytes| bytes > 0);
        has_room.then_some(Self::Outlet(outlet))
    }

    /// Returns the longest message that fits into one frame, and the longest of all.
    pub(in crate::service) fn limits(&self) -> (usize, usize) {
        match self {
            Self::Egress(it) => (it.max_payload_length(), it.max_message_length()),
            Self::Outlet(it) => (it.max_payload_length(), it.max_message_length()),
        }
    }

    /// Returns the number of bytes before the position limit. A message that begins there is accepted.
    fn window(&self) -> usize {
        let window = match self {
            Self::Egress(it) => it.available_window(),
            Self::Outlet(it) => it.available_window(),
        };
        usize::try_from(window.unwrap_or(0)).unwrap_or(0)
    }

    pub(in crate::service) fn offer(&mut self, parts: &[&[u8]]) -> bool {
        let mut offer = || match self {
            Self::Egress(it) => it.offer_parts(parts),
            Self::Outlet(it) => it.offer_parts(parts),
        };
        match offer() {
            // The publication has rotated to its next term buffer, so retry at once.
            Err(Refused::AdminAction) => offer().is_ok(),
            offered => offered.is_ok(),
        }
    }
}
