//! Asks the local consensus module what it knows about the other members, without blocking. It uses
//! the membership query of Aeron's tools (08 §7.3). Requests to change the members take the same
//! streams.

use std::collections::VecDeque;

use taranis_runtime::sbe::{Decode as _, Message as _};
use taranis_transport::{
    client::{Adding, Aeron, ClientError, ImageHandlers, Publication, Subscription},
    counters::{StreamKey, type_id},
};

use crate::{
    admin::{MS, local::Control},
    consensus::codecs::{
        roster::{ChangeAnswer, ChangeRequest, ChangeVerdict},
        service::{ClusterMembersExtendedResponse, ClusterMembersQuery},
    },
};

/// The minimum interval between queries.
pub(super) const INTERVAL_NS: i64 = 50 * MS;
/// How long an unanswered query is awaited before another is sent.
const RESEND_NS: i64 = 200 * MS;
/// The answers share a stream with the module's messages to its services. No status query is sent
/// while a service has this many bytes left to read, so that a stalled service's window stays open.
const UNREAD_MAX: i64 = 4_096;
/// The number of answers to changes that are kept. Some are meant for tools on this machine.
const CHANGE_ANSWERS_MAX: usize = 32;

/// A need for an answer to a query that was sent at or after a given time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Demand {
    pub(super) since_ns: i64,
    /// Whether an authorised command needs the answer.
    pub(super) is_for_command: bool,
}

pub(super) struct Membership {
    control: Control,
    /// The streams, which are open only while the agent has sessions.
    streams: Option<(Adding<Publication>, Adding<Subscription>)>,
    /// The correlation id and the time of the unanswered query.
    pending_query: Option<(i64, i64)>,
    next_query_ns: i64,
    /// The last answer, and the time of its query.
    answer: Option<(Vec<u8>, i64)>,
    /// The answers to changes that no session has taken, with their correlation ids.
    change_answers: VecDeque<(i64, ChangeVerdict, Vec<u8>)>,
}

impl Membership {
    pub(super) const fn new(control: Control) -> Self {
        Self {
            control,
            streams: None,
            pending_query: None,
            next_query_ns: i64::MIN,
            answer: None,
            change_answers: VecDeque::new(),
        }
    }

    #[inline]
    pub(super) fn has_work(&mut self) -> bool {
        match &mut self.streams {
            Some((_, Adding::Added(answers))) => answers.has_work(),
            _ => false,
        }
    }

    /// Returns the last answer, if its query was sent at or after `since_ns`.
    pub(super) fn answer_since(&self, since_ns: i64) -> Option<ClusterMembersExtendedResponse<'_>> {
        let (answer, _) = self.answer.as_ref().filter(|(_, at)| *at >= since_ns)?;
        ClusterMembersExtendedResponse::decode(answer).ok()
    }

    /// Returns what follows that answer, which is an encoded `KnownNodes`.
    pub(super) fn trailer_since(&self, since_ns: i64) -> Option<&[u8]> {
        let (bytes, _) = self.answer.as_ref()?;
        bytes.get(self.answer_since(since_ns)?.encoded_len()..)
    }

    /// Offers a request once, if its answer can be received.
    pub(super) fn offer_change(&mut self, request: &ChangeRequest<'_>) {
        if let Some((Adding::Added(requests), Adding::Added(answers))) = &mut self.streams
            && answers.is_connected()
        {
            // The tool repeats a request that gets no answer.
            let _ = requests.offer(&request.to_vec());
        }
    }

    pub(super) fn take_change_answer(&mut self, id: i64) -> Option<(ChangeVerdict, Vec<u8>)> {
        let at = self.change_answers.iter().position(|(of, ..)| *of == id)?;
        let (_, verdict, text) = self.change_answers.remove(at)?;
        Some((verdict, text))
    }

    /// Closes the streams to the consensus module.
    pub(super) fn release(&mut self) {
        self.change_answers.clear();
        (self.streams, self.pending_query, self.answer) = (None, None, None);
    }

    pub(super) fn poll(&mut self, aeron: &Aeron, demand: Option<Demand>, now_ns: i64) {
        if let Err(error) = self.try_poll(aeron, demand, now_ns) {
            tracing::debug!("remote administration cannot query the consensus module: {error}");
            self.release();
            self.next_query_ns = now_ns + RESEND_NS;
        }
    }

    fn try_poll(
        &mut self,
        aeron: &Aeron,
        demand: Option<Demand>,
        now_ns: i64,
    ) -> Result<(), ClientError> {
        if self.streams.is_none() && demand.is_some() && now_ns >= self.next_query_ns {
            let (control, handlers) = (&self.control, ImageHandlers::default());
            let channel = &control.channel;
            let queries = aeron.async_add_publication(channel, control.module_stream_id)?;
            let answers =
                aeron.async_add_subscription(channel, control.service_stream_id, handlers)?;
            self.streams = Some((Adding::Pending(queries), Adding::Pending(answers)));
        }
        let Some((queries, answers)) = &mut self.streams else {
            return Ok(());
        };
        let Some(answers) = answers.poll_mut()? else {
            return Ok(());
        };
        answers.poll(16, |message| {
            if let Some((correlation_id, requested_ns)) = self.pending_query
                && ClusterMembersExtendedResponse::decode(message.payload)
                    .is_ok_and(|answer| answer.correlation_id == correlation_id)
            {
                self.answer = Some((message.payload.to_vec(), requested_ns));
                (self.pending_query, self.next_query_ns) = (None, requested_ns + INTERVAL_NS);
            } else if let Ok(answer) = ChangeAnswer::decode(message.payload) {
                if self.change_answers.len() == CHANGE_ANSWERS_MAX {
                    self.change_answers.pop_front();
                }
                let text = answer.text.to_vec();
                self.change_answers
                    .push_back((answer.correlation_id, answer.verdict, text));
            }
        });
        let answered_ns = self.answer.as_ref().map(|(_, at_ns)| *at_ns);
        if let (Some(queries), Some(demand)) = (queries.poll_mut()?, demand)
            && answered_ns < Some(demand.since_ns)
            && now_ns >= self.next_query_ns
            && answers.is_connected()
        {
            self.next_query_ns = now_ns + RESEND_NS;
            let query = ClusterMembersQuery {
                correlation_id: aeron.next_correlation_id(),
                extended: true,
            };
            if (demand.is_for_command || !has_slow_reader(aeron, answers))
                && queries.offer(&query.to_vec()).is_ok()
            {
                self.pending_query = Some((query.correlation_id, now_ns));
            }
        }
        Ok(())
    }
}

/// Returns whether another subscriber of the stream is far behind this one.
fn has_slow_reader(aeron: &Aeron, answers: &mut Subscription) -> bool {
    answers.images().iter().any(|image| {
        let stream = (image.info().session_id(), image.info().stream_id());
        aeron.counters().iter().any(|counter| {
            counter.type_id() == type_id::SUBSCRIBER_POSITION
                && StreamKey::decode(&counter.key())
                    .is_some_and(|key| (key.session_id, key.stream_id) == stream)
                && image.position().saturating_sub(counter.value()) > UNREAD_MAX
        })
    })
}
