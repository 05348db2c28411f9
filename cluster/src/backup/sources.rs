//! The members that may be asked what there is to copy: one after the other, until one answers (09 §18).

use taranis_runtime::{cycle::Rng, sbe::Message as _};
use taranis_transport::client::{Aeron, ExclusivePublication, Pending, Subscription};

use super::{context::BackupContext, error::BackupError};
use crate::{
    codecs::{
        ConsensusMessage, EgressMessage, EventCode, backup::BackupQuery, egress::SessionEvent,
    },
    module::Told,
};

/// Of clients, which backup nodes say too: 0.3.0.
const PROTOCOL_VERSION: i32 = 3 << 8;
/// Fragments taken in one poll.
const FRAGMENT_LIMIT: usize = 10;

/// Who is asked, and the stream on which they answer.
#[derive(Debug)]
pub(super) struct Sources {
    answers: Subscription,
    /// That stream's, as members reach it.
    response_channel: String,
    endpoints: Vec<String>,
    /// Which is next.
    at: usize,
    question: Option<Question>,
    /// The oldest snapshot is asked for, not the newest: a log that was begun anew from one is nothing without it (09 §19.4 S 5).
    pub(super) seeks_seed: bool,
}

/// A question to one of them.
#[derive(Debug)]
struct Question {
    since_ns: i64,
    link: Link,
    correlation_id: Option<i64>,
}

#[derive(Debug)]
enum Link {
    Adding(Pending<ExclusivePublication>),
    There(Box<ExclusivePublication>),
}

impl Sources {
    /// In an order of its own, so that not all backups copy from the same member.
    pub(super) fn new(
        answers: Subscription,
        response_channel: String,
        mut endpoints: Vec<String>,
        rng: &mut Rng,
    ) -> Self {
        rng.shuffle(&mut endpoints);
        Self {
            answers,
            response_channel,
            endpoints,
            at: 0,
            question: None,
            seeks_seed: false,
        }
    }

    /// Who is asked at present, or will be.
    pub(super) fn endpoint(&self) -> String {
        self.endpoints.get(self.at).cloned().unwrap_or_default()
    }

    /// The next one is to be asked.
    pub(super) fn pass_over(&mut self) {
        self.question = None;
        self.at = (self.at + 1) % self.endpoints.len().max(1);
    }

    /// One step further with the question; the answer, once it is there.
    pub(super) fn ask(
        &mut self,
        aeron: &Aeron,
        context: &BackupContext,
        now_ns: i64,
    ) -> Result<Option<Told>, BackupError> {
        let Some(question) = &mut self.question else {
            let channel = format!("aeron:udp?endpoint={}", self.endpoint());
            let stream_id = self.answers.stream_id();
            let pending = aeron.async_add_exclusive_publication(&channel, stream_id)?;
            self.question = Some(Question {
                since_ns: now_ns,
                link: Link::Adding(pending),
                correlation_id: None,
            });
            return Ok(None);
        };
        if let Link::Adding(pending) = &mut question.link
            && let Some(publication) = pending.poll()?
        {
            question.link = Link::There(Box::new(publication));
        }
        if let Link::There(publication) = &mut question.link
            && question.correlation_id.is_none()
        {
            let correlation_id = aeron.next_correlation_id();
            let query = BackupQuery {
                correlation_id,
                response_stream_id: self.answers.stream_id(),
                version: PROTOCOL_VERSION,
                log_position: Some(if self.seeks_seed { 0 } else { i64::MAX }),
                response_channel: &self.response_channel,
                encoded_credentials: context.credentials.as_bytes(),
            };
            let is_sent = publication.offer(&query.to_vec()).is_ok();
            question.correlation_id = is_sent.then_some(correlation_id);
        }
        let (asked, since_ns) = (question.correlation_id, question.since_ns);
        let told = self.hear(asked)?;
        if told.is_some() {
            self.question = None;
        } else if now_ns > since_ns.saturating_add(context.response_timeout.0) {
            self.pass_over();
        }
        Ok(told)
    }

    /// The answer to that question, if it has come.
    fn hear(&mut self, asked: Option<i64>) -> Result<Option<Told>, BackupError> {
        let (mut told, mut refusal) = (None, None);
        self.answers.poll(FRAGMENT_LIMIT, |message| {
            if let Ok(ConsensusMessage::BackupResponse(response)) =
                ConsensusMessage::decode(message.payload)
            {
                if Some(response.correlation_id) == asked {
                    told = Some(Told::of(&response));
                }
                return;
            }
            match EgressMessage::decode(message.payload) {
                Ok(EgressMessage::SessionEvent(event)) if Some(event.correlation_id) == asked => {
                    refusal = refusal_of(&event);
                }
                Ok(EgressMessage::Challenge(challenge))
                    if Some(challenge.correlation_id) == asked =>
                {
                    refusal = Some("it asks for more than credentials".to_owned());
                }
                // Of questions that were given up, and for others.
                Ok(_) | Err(_) => {}
            }
        });
        match refusal {
            Some(why) => Err(BackupError::Refused {
                endpoint: self.endpoint(),
                why,
            }),
            None => Ok(told),
        }
    }
}

fn refusal_of(event: &SessionEvent<'_>) -> Option<String> {
    match event.code {
        EventCode::Ok => None,
        code => Some(format!("{code:?} {}", event.detail)),
    }
}
