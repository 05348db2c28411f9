//! Sends the output stream to consumers. Each has a *feed*, which its queries start and renew.
//!
//! A feed only holds a place in the stream. It reads the tail if it can, and else a replay. A consumer
//! that stops reading therefore costs no more than its publication, and nothing waits for it.

use std::{mem, ops::Range};

use taranis_runtime::sbe::{Decode as _, Message as _};

use super::{recorder::Recordings, tail::Tail};
use crate::{
    archive_ops::output::{Failure, Reader, Recording},
    consensus::{
        codecs::query::{ANSWER_OVERHEAD, Answer, AnswerCode, Query},
        output::{
            CHUNK_HEAD, ChunkCode, Cursor, OutputChunk, OutputRequest, Record, follows,
            position_after,
        },
    },
    service::{
        Role,
        queries::Sink,
        state::{Publishing, ServiceState},
        typed::TypeRecords,
    },
};

/// How long a feed lasts without a query.
const LEASE_NS: i64 = 3_000_000_000;
/// The most bytes of records that a feed sends in one duty cycle, and reads from a replay at once.
const CHUNK_MAX: usize = 32 << 10;
/// The most replays at a time. The archive also needs some for the members.
const READERS_MAX: usize = 4;
/// How long a feed keeps its replay while others wait for one, or while its consumer accepts nothing.
const READER_TURN_NS: i64 = 1_000_000_000;
/// A consumer that has accepted nothing for this long is tried only once in that time.
const BLOCKED_NS: i64 = 2_000_000;
/// Each chunk costs a datagram, which delays the leader's responses. A leader with more feeds than this
/// therefore sends only this many short chunks in each round, and the feeds take turns.
const ROUND_FEEDS: usize = 4;
const ROUND_NS: i64 = 1_000_000;
/// A feed that is this many bytes behind does not wait for its turn, so rounds limit no throughput.
const BATCH_LENGTH: u64 = 4 << 10;

#[derive(Debug, Default)]
pub(super) struct Feeds {
    feeds: Vec<Feed>,
    /// The time before which no short chunk is sent.
    next_round_ns: i64,
}

#[derive(Debug)]
struct Feed {
    session_id: i64,
    /// The id of the latest query, which all answers carry.
    query_id: i64,
    expires_ns: i64,
    /// Whether that query has no answer yet.
    owes_answer: bool,
    /// The position before the next record, and how many of its bytes have been sent.
    position: i64,
    offset: usize,
    source: Source,
    /// Since when the consumer has accepted nothing, and when it is tried again.
    blocked: Option<(i64, i64)>,
}

#[derive(Debug)]
enum Source {
    /// The place of the position has yet to be found. The hash is the consumer's, if it is known.
    Unknown(Option<i64>),
    /// The tail's index of the next record.
    Tail(u64),
    Archive(Box<Replayed>),
    /// The feed ends with this answer.
    Refusal(ChunkCode, Cursor),
    Failure(AnswerCode, String),
}

#[derive(Debug, Default)]
struct Replayed {
    /// The replay, and when it began.
    reader: Option<(Reader, i64)>,
    /// The id of its recording.
    recording_id: i64,
    /// The end of the last recording that was read to its end.
    passed: i64,
    /// Records that were read, of which the first `sent` bytes have been sent.
    records: Vec<u8>,
    sent: usize,
}

/// What the feeds of one duty cycle share.
struct Turn<'a, 'b> {
    parts: Publishing<'a>,
    types: &'a TypeRecords,
    recordings: Option<Recordings<'b>>,
    now_ns: i64,
    /// The number of replays that may still begin, and whether any feed waits for one.
    free_readers: usize,
    is_contended: bool,
}

/// Counts the short chunks of one duty cycle.
#[derive(Default)]
struct Round {
    has_begun: bool,
    short_chunks: usize,
    /// The index of the feed after the last one that sent a short chunk.
    next_first: usize,
}

impl Round {
    const fn allows_short(&self) -> bool {
        self.has_begun && self.short_chunks < ROUND_FEEDS
    }

    const fn on_short_chunk(&mut self, next_index: usize) {
        (self.short_chunks, self.next_first) = (self.short_chunks + 1, next_index);
    }
}

impl Feeds {
    #[inline]
    pub(super) const fn is_empty(&self) -> bool {
        self.feeds.is_empty()
    }

    #[inline]
    pub(super) fn are_behind(&self, tail: &Tail) -> bool {
        self.feeds.iter().any(|feed| feed.is_behind(tail))
    }

    #[inline]
    pub(super) fn have_work(&self, tail: &Tail, now_ns: i64) -> bool {
        let is_round = now_ns >= self.next_round_ns;
        self.feeds
            .iter()
            .any(|feed| feed.is_due(tail, now_ns, is_round))
    }

    pub(super) fn drop_readers(&mut self) {
        for feed in &mut self.feeds {
            if let Source::Archive(_) = feed.source {
                feed.source = Source::Unknown(None);
            }
        }
    }

    pub(super) fn on_query(&mut self, head: &Query<'_>, entry: Option<&[u8]>, now_ns: i64) {
        let request = entry.map(OutputRequest::decode);
        let is_its = |feed: &Feed| feed.session_id == head.cluster_session_id;
        if let Some(Ok(OutputRequest {
            restarts: false, ..
        })) = request
            && let Some(feed) = self.feeds.iter_mut().find(|feed| is_its(feed))
        {
            (feed.query_id, feed.expires_ns) = (head.first_id, now_ns + LEASE_NS);
            feed.owes_answer = true;
            return;
        }
        let rejected = |why: String| (0, Source::Failure(AnswerCode::Rejected, why));
        let (position, source) = match request {
            Some(Ok(request)) => (request.position, Source::Unknown(Some(request.hash))),
            Some(Err(malformed)) => rejected(malformed.to_string()),
            None => rejected(crate::client::typed::reasons::MAY_NOT_CONSUME.to_owned()),
        };
        self.feeds.retain(|feed| !is_its(feed));
        self.feeds.push(Feed {
            session_id: head.cluster_session_id,
            query_id: head.first_id,
            expires_ns: now_ns + LEASE_NS,
            owes_answer: true,
            position,
            offset: 0,
            source,
            blocked: None,
        });
    }

    /// Sends each consumer its next chunk, and returns the work count.
    pub(super) fn work(
        &mut self,
        state: &mut ServiceState,
        types: &TypeRecords,
        recordings: Option<Recordings<'_>>,
        now_ns: i64,
    ) -> usize {
        let (mut readers, mut waiting) = (0, 0);
        for feed in &self.feeds {
            if let Source::Archive(replayed) = &feed.source {
                readers += usize::from(replayed.reader.is_some());
                waiting += usize::from(replayed.reader.is_none() && feed.blocked.is_none());
            }
        }
        let mut turn = Turn {
            parts: state.publishing(),
            types,
            recordings,
            now_ns,
            free_readers: READERS_MAX.saturating_sub(readers),
            is_contended: readers + waiting > READERS_MAX,
        };
        let has_rounds = turn.parts.standing.role == Role::Leader && self.feeds.len() > ROUND_FEEDS;
        let mut round = Round {
            has_begun: now_ns >= self.next_round_ns,
            ..Round::default()
        };
        let (mut work, mut kept) = (0, 0);
        self.feeds.retain_mut(|feed| {
            let tail = &turn.parts.stream.tail;
            let is_short = has_rounds && feed.is_short(tail);
            let worked = match feed.is_due(tail, now_ns, round.allows_short()) {
                true => feed.work(&mut turn),
                false => Some(0),
            };
            kept += usize::from(worked.is_some());
            if is_short && worked.is_some_and(|it| it > 0) {
                round.on_short_chunk(kept);
            }
            work += worked.unwrap_or(1);
            worked.is_some()
        });
        if round.short_chunks > 0 {
            self.next_round_ns = now_ns + ROUND_NS;
        }
        // The next round begins after this one, and the next free replay goes to another feed.
        let next_first = round.next_first.max(usize::from(turn.is_contended));
        self.feeds.rotate_left(next_first.min(kept));
        work
    }
}

impl Feed {
    #[inline]
    const fn is_behind(&self, tail: &Tail) -> bool {
        self.owes_answer || !matches!(self.source, Source::Tail(index) if index == tail.end_index())
    }

    /// Returns whether the feed has no more to send than a few live messages.
    #[inline]
    const fn is_short(&self, tail: &Tail) -> bool {
        !self.owes_answer
            && matches!(self.source, Source::Tail(index) if tail.end_index() < index + BATCH_LENGTH)
    }

    #[inline]
    fn is_due(&self, tail: &Tail, now_ns: i64, allows_short: bool) -> bool {
        let is_paused = self.blocked.is_some_and(|(_, retry_ns)| now_ns < retry_ns)
            || !allows_short && self.is_short(tail);
        self.is_behind(tail) && !is_paused || now_ns >= self.expires_ns
    }

    /// Sends the next chunk. Returns the work count, or `None` if the feed has ended.
    fn work(&mut self, turn: &mut Turn<'_, '_>) -> Option<usize> {
        let (sessions, now_ns) = (&mut *turn.parts.sessions, turn.now_ns);
        let session = sessions
            .get_mut(self.session_id)
            .filter(|_| now_ns < self.expires_ns)?;
        let (aeron, tail) = (turn.parts.aeron, &turn.parts.stream.tail);
        let readable = turn
            .types
            .readable_events(session.types_version, self.position);
        let end = readable.unwrap_or_else(|why| {
            if !matches!(self.source, Source::Failure(..)) {
                self.source = Source::Failure(AnswerCode::Rejected, why);
            }
            i64::MAX
        });
        let Some(mut sink) = Sink::of(self.session_id, session, aeron, now_ns, turn.parts.faults)
        else {
            self.on_blocked(now_ns);
            return Some(0);
        };
        self.locate(tail);
        let mut work = 0;
        if let Source::Archive(replayed) = &mut self.source
            && replayed.sent == replayed.records.len()
            && let Some(recordings) = &mut turn.recordings
        {
            let (extent, limit) = recordings.at(self.position.max(replayed.passed));
            if mem::replace(&mut replayed.recording_id, extent.id) != extent.id {
                replayed.reader = None;
            }
            let turn_is_over = |it: &mut (_, i64)| now_ns - it.1 > READER_TURN_NS;
            if turn.is_contended && replayed.reader.take_if(turn_is_over).is_some() {
                return Some(1);
            }
            if replayed.reader.is_none() && turn.free_readers > 0 {
                turn.free_readers -= 1;
                replayed.reader =
                    Some((Reader::around(self.position, extent.start, now_ns), now_ns));
            }
            let (oldest, position) = (tail.start().0, self.position);
            if position < extent.start && oldest.position <= extent.start {
                self.source = Source::Refusal(ChunkCode::Purged, oldest);
            } else {
                let mut recording = Recording::own(recordings.link, aeron, extent.id);
                match replayed.read(position..limit, &mut recording, now_ns) {
                    Ok((read, None)) => work = read,
                    Ok((_, Some(refusal))) => self.source = refusal,
                    Err(why) => {
                        let why = format!("the member cannot replay its output stream: {why}");
                        self.source = Source::Failure(AnswerCode::Undeliverable, why);
                    }
                }
            }
        }
        self.send(&mut sink, tail, end, now_ns)
            .map(|sent| work + sent)
    }

    fn on_blocked(&mut self, now_ns: i64) {
        let since_ns = self.blocked.map_or(now_ns, |(since_ns, _)| since_ns);
        let pause_ns = if now_ns - since_ns < BLOCKED_NS {
            0
        } else {
            BLOCKED_NS
        };
        self.blocked = Some((since_ns, now_ns + pause_ns));
        if matches!(self.source, Source::Archive(_)) && now_ns - since_ns > READER_TURN_NS {
            self.source = Source::Unknown(None);
        }
    }

    /// Changes between the tail and the archive if the feed's position requires it.
    #[inline]
    fn locate(&mut self, tail: &Tail) {
        let (start, start_index) = tail.start();
        let hash = match &self.source {
            Source::Unknown(hash) => *hash,
            Source::Tail(index) if *index < start_index => None,
            Source::Archive(_) if self.position >= start.position => None,
            _ => return,
        };
        let (position, end) = (self.position, tail.end());
        // Before the end, the consumer itself compares its hash with that of the next record.
        let is_foreign = position == end.position && hash.is_some_and(|hash| hash != end.hash);
        self.source = match tail.find(position) {
            _ if (0..start.position).contains(&position) => Source::Archive(Box::default()),
            Some(index) if !is_foreign => Source::Tail(index),
            _ => Source::Refusal(ChunkCode::UnknownCursor, end),
        };
    }

    /// Sends what the source has before the position `limit`, and returns like [`Self::work`].
    fn send(&mut self, sink: &mut Sink<'_>, tail: &Tail, limit: i64, now_ns: i64) -> Option<usize> {
        let mut chunk = OutputChunk {
            position: self.position,
            hash: 0,
            offset: self.offset as i32,
            code: ChunkCode::Records,
        };
        let records = match &self.source {
            Source::Tail(index) if *index == tail.end_index() => {
                chunk.code = ChunkCode::AtEnd;
                &[]
            }
            Source::Tail(index) => tail.records(*index),
            Source::Archive(replayed) => replayed.records.split_at(replayed.sent).1,
            Source::Unknown(_) => &[],
            &Source::Refusal(code, Cursor { position, hash }) => {
                (chunk.code, chunk.position, chunk.hash) = (code, position, hash);
                return (!self.offer_chunk(sink, &chunk, &[])).then_some(0);
            }
            Source::Failure(code, why) => {
                return (!self.offer(sink, *code, &[], why.as_bytes())).then_some(0);
            }
        };
        if records.is_empty() && !self.owes_answer {
            self.blocked = None;
            return Some(0);
        }
        let room = CHUNK_MAX.min(sink.limits().1.saturating_sub(ANSWER_OVERHEAD + CHUNK_HEAD));
        let mut end = records.len().min(self.offset + room);
        if limit < i64::MAX {
            let (mut position, mut length) = (self.position, 0);
            while position < limit
                && length < end
                && let Some(record) = Record::first_of(records.split_at(length).1)
            {
                position = position_after(position, record.message.len());
                length += record.encoded_len();
            }
            end = end.min(length);
        }
        let (sent, _) = records.split_at(end);
        if !self.offer_chunk(sink, &chunk, sent.get(self.offset..).unwrap_or_default()) {
            self.on_blocked(now_ns);
            return Some(0);
        }
        let mut whole = 0;
        while let Some(record) = Record::first_of(sent.split_at(whole).1) {
            self.position = position_after(self.position, record.message.len());
            whole += record.encoded_len();
        }
        if !records.is_empty() {
            self.offset = end - whole;
        }
        match &mut self.source {
            Source::Tail(index) => *index += whole as u64,
            Source::Archive(replayed) => replayed.sent += whole,
            _ => {}
        }
        (self.owes_answer, self.blocked) = (false, None);
        Some(1)
    }

    fn offer_chunk(&self, sink: &mut Sink<'_>, chunk: &OutputChunk, records: &[u8]) -> bool {
        let mut head = [0; CHUNK_HEAD];
        chunk
            .encode(&mut head)
            .expect("a chunk's head has 32 bytes");
        self.offer(sink, AnswerCode::Answered, &head, records)
    }

    fn offer(&self, sink: &mut Sink<'_>, code: AnswerCode, head: &[u8], rest: &[u8]) -> bool {
        let answer = Answer {
            cluster_session_id: self.session_id,
            first_id: self.query_id,
            log_position: 0,
            entries: &[],
        };
        sink.offer(&[
            &answer.head_of_one(code, head.len() + rest.len()),
            head,
            rest,
        ])
    }
}

impl Replayed {
    /// Reads the next records of a range. Returns the work count, and the refusal if the recording
    /// has no message there.
    fn read(
        &mut self,
        range: Range<i64>,
        recording: &mut Recording<'_>,
        now_ns: i64,
    ) -> Result<(usize, Option<Source>), Failure> {
        let Some((reader, _)) = &mut self.reader else {
            return Ok((0, None));
        };
        let (mut records, mut refusal) = (mem::take(&mut self.records), None);
        records.clear();
        let position = range.start;
        let read = reader.poll(recording, range.end, now_ns, |record, [previous, end]| {
            if end <= position {
                return true;
            }
            if records.is_empty() && !follows(position, previous, end) {
                let code = match position < previous {
                    true => ChunkCode::Purged,
                    false => ChunkCode::UnknownCursor,
                };
                let (position, hash) = (previous, record.hash);
                refusal = Some(Source::Refusal(code, Cursor { position, hash }));
                return false;
            }
            record.append_to(&mut records);
            records.len() < CHUNK_MAX
        });
        if reader.has_reached(range.end) {
            self.passed = range.end;
        }
        (self.records, self.sent) = (records, 0);
        Ok((read?, refusal))
    }
}
