//! The outcomes of a window's requests, which every member keeps until the client has received them
//! (09 §19.4 O 11).
//!
//! Beyond a limit, a caller's oldest outcomes shrink to one flag each, which says whether the request was
//! rejected.

use std::{collections::VecDeque, iter, mem, sync::Arc};

use taranis_runtime::sbe::Message as _;

use super::directory::{Directory, Entry};
use crate::consensus::{
    codecs::callers::{AnswerKind, CallerBound, CallerId, OutcomesRecord},
    types::stamp_of,
};

/// A chunk takes no further request once it has this length.
const CHUNK: usize = 8 << 10;
/// The most empty chunks that are kept for reuse.
const SPARES_MAX: usize = 512;
/// The most bytes in a snapshot record, which then fits into one frame.
const PART_MAX: usize = 1_024;
/// The `first` of the snapshot records that hold flags.
const FLAGS: i64 = 0;

/// The first byte of each record in a chunk. The next request begins with `REQUEST`. An i64 follows `TIME`, and a
/// u32 with that many bytes follows `RESPONSE` and `REJECTION`.
const REQUEST: u8 = 0;
const TIME: u8 = 1;
const RESPONSE: u8 = 2;
const REJECTION: u8 = 3;
const TOO_LONG: u8 = 4;

#[derive(Clone, Copy, Debug)]
struct Limits {
    /// The bytes of one caller's chunks. One response may have half of them.
    caller: usize,
    /// The flags of one caller.
    flags: usize,
    /// The bytes of all chunks and flags.
    total: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            caller: 16 << 20,
            flags: 1 << 20,
            total: 128 << 20,
        }
    }
}

/// A part of a request's outcome. Each request has at least one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome<'a> {
    Response {
        timestamp: i64,
        bytes: &'a [u8],
    },
    /// It has no reason, and the timestamp 0, once those are no longer kept.
    Rejection {
        timestamp: i64,
        reason: Option<&'a [u8]>,
    },
    /// A response is not kept, or it is no longer known whether there was one.
    NotKept,
    /// This service has given neither a response nor a rejection during the request.
    Silent,
}

/// The outcomes that one service has given to all callers with a window.
#[derive(Debug, Default)]
pub(crate) struct KeptOutcomes {
    callers: Directory<Kept>,
    limits: Limits,
    /// The sum of the callers' lengths.
    length: usize,
    /// The session and the log position of the latest request of such a caller.
    current: Option<(i64, i64)>,
    /// What the outcomes of that request have as their timestamp.
    timestamp: i64,
    spares: Vec<Vec<u8>>,
}

/// One caller's outcomes, which end with the request whose number is the caller's count.
#[derive(Debug, Default)]
struct Kept {
    /// Whether each of the requests directly before the chunks was rejected.
    flags: VecDeque<bool>,
    chunks: VecDeque<Chunk>,
    /// The bytes of both.
    length: usize,
}

/// The records of consecutive requests.
#[derive(Debug)]
struct Chunk {
    /// The number of the first request.
    first: i64,
    /// The cluster time of the last request.
    time: i64,
    bytes: Vec<u8>,
    /// The bytes, in place of those, once the chunk is full and a snapshot has shared it.
    shared: Option<Arc<Vec<u8>>>,
}

impl Chunk {
    const fn new(first: i64, time: i64, bytes: Vec<u8>) -> Self {
        Self {
            first,
            time,
            bytes,
            shared: None,
        }
    }

    fn records(&self) -> &[u8] {
        self.shared.as_deref().unwrap_or(&self.bytes)
    }

    /// Returns the outcomes with the numbers of their requests.
    fn outcomes(&self) -> impl Iterator<Item = (i64, Outcome<'_>)> {
        let (mut rest, mut number, mut timestamp) = (self.records(), self.first - 1, 0);
        iter::from_fn(move || {
            loop {
                let kind;
                (kind, rest) = rest.split_first()?;
                let outcome = match *kind {
                    REQUEST => {
                        number += 1;
                        if !matches!(rest.first(), None | Some(&(REQUEST | TIME))) {
                            continue;
                        }
                        Outcome::Silent
                    }
                    TIME => {
                        let time;
                        (time, rest) = rest.split_first_chunk()?;
                        timestamp = i64::from_le_bytes(*time);
                        continue;
                    }
                    RESPONSE | REJECTION => {
                        let (length, behind) = rest.split_first_chunk()?;
                        let bytes;
                        (bytes, rest) =
                            behind.split_at_checked(u32::from_le_bytes(*length) as usize)?;
                        match *kind {
                            RESPONSE => Outcome::Response { timestamp, bytes },
                            _ => Outcome::Rejection {
                                timestamp,
                                reason: Some(bytes),
                            },
                        }
                    }
                    _ => Outcome::NotKept,
                };
                return Some((number, outcome));
            }
        })
    }
}

impl Kept {
    /// Returns the number of the first request in the chunks.
    fn first_whole(&self, count: i64) -> i64 {
        self.chunks.front().map_or(count + 1, |chunk| chunk.first)
    }

    fn first(&self, count: i64) -> i64 {
        self.first_whole(count) - self.flags.len() as i64
    }

    fn drop_flags(&mut self, count: usize) {
        self.length -= self.flags.drain(..count.min(self.flags.len())).len();
    }

    fn drop_chunk(&mut self, spares: &mut Vec<Vec<u8>>) {
        let Some(chunk) = self.chunks.pop_front() else {
            return;
        };
        self.length -= chunk.records().len();
        let Some(mut bytes) = chunk.shared.map_or(Some(chunk.bytes), Arc::into_inner) else {
            return;
        };
        if spares.len() < SPARES_MAX && bytes.capacity() <= 2 * CHUNK {
            bytes.clear();
            spares.push(bytes);
        }
    }

    /// Replaces the oldest chunk with flags, or drops half of the flags if there is none.
    fn shrink(&mut self, flags_max: usize, spares: &mut Vec<Vec<u8>>) {
        let Some(chunk) = self.chunks.front() else {
            return self.drop_flags(self.flags.len().div_ceil(2));
        };
        let before = self.flags.len();
        for (number, outcome) in chunk.outcomes() {
            let index = before + (number - chunk.first) as usize;
            self.flags.resize(index + 1, false);
            self.flags[index] |= matches!(outcome, Outcome::Rejection { .. });
        }
        self.length += self.flags.len() - before;
        self.drop_chunk(spares);
        self.drop_flags(self.flags.len().saturating_sub(flags_max));
    }
}

impl KeptOutcomes {
    /// Counts the request of `session` that has this position and cluster time, before the service handles it.
    /// Without a time, its outcomes have a stamp.
    #[inline]
    pub(crate) fn on_message(&mut self, session: i64, position: i64, time: Option<i64>) {
        let Some(Entry { count, data, .. }) = self.callers.of_session_mut(session) else {
            return;
        };
        *count += 1;
        let time = time.unwrap_or_else(|| stamp_of(*count, position));
        (self.current, self.timestamp) = (Some((session, position)), time);
        if data.chunks.back().is_none_or(|it| it.bytes.len() >= CHUNK) {
            let bytes = self
                .spares
                .pop()
                .unwrap_or_else(|| Vec::with_capacity(2 * CHUNK));
            data.chunks.push_back(Chunk::new(*count, time, bytes));
        }
        let Some(chunk) = data.chunks.back_mut() else {
            return;
        };
        let before = chunk.bytes.len();
        if mem::replace(&mut chunk.time, time) != time || before == 0 {
            chunk.bytes.push(TIME);
            chunk.bytes.extend_from_slice(&time.to_le_bytes());
        }
        chunk.bytes.push(REQUEST);
        let added = chunk.bytes.len() - before;
        data.length += added;
        self.length += added;
        if data.length > self.limits.caller || self.length > self.limits.total {
            self.make_room(session);
        }
    }

    /// Keeps what the service offers to `session` at log position `position`, if that is the position of the
    /// session's own request. `kind` is not `End`.
    #[inline]
    pub(crate) fn on_offer(&mut self, session: i64, position: i64, kind: AnswerKind, bytes: &[u8]) {
        if !self.keeps(session, position) {
            return;
        }
        let Some(Entry { data, .. }) = self.callers.of_session_mut(session) else {
            return;
        };
        let is_rejection = kind == AnswerKind::Rejection;
        let Some(chunk) = data.chunks.back_mut() else {
            // The request has only its flag left.
            return (data.flags.back_mut().into_iter()).for_each(|flag| *flag |= is_rejection);
        };
        let before = chunk.bytes.len();
        if bytes.len() <= self.limits.caller / 2 {
            let kind = if is_rejection { REJECTION } else { RESPONSE };
            let [a, b, c, d] = (bytes.len() as u32).to_le_bytes();
            chunk.bytes.extend([kind, a, b, c, d]);
            chunk.bytes.extend_from_slice(bytes);
        } else {
            chunk.bytes.push(TOO_LONG);
        }
        let added = chunk.bytes.len() - before;
        data.length += added;
        self.length += added;
        if data.length > self.limits.caller || self.length > self.limits.total {
            self.make_room(session);
        }
    }

    /// Returns whether what the service offers to `session` at this log position is an outcome.
    #[inline]
    pub(crate) fn keeps(&self, session: i64, position: i64) -> bool {
        self.current == Some((session, position))
    }

    /// Returns the timestamp or the stamp of such an outcome.
    #[inline]
    pub(crate) fn stamp(&self, session: i64, position: i64) -> Option<i64> {
        self.keeps(session, position).then_some(self.timestamp)
    }

    /// Shrinks the outcomes of `session` to its limit, and then those of the largest callers to the common one.
    #[cold]
    fn make_room(&mut self, session: i64) {
        let limits = self.limits;
        self.change(session, |kept, _, spares| {
            while kept.length > limits.caller {
                kept.shrink(limits.flags, spares);
            }
        });
        while self.length > limits.total {
            // Flags are given up last.
            let size = |it: &Kept| (!it.chunks.is_empty(), it.length);
            let largest = self.callers.iter().max_by_key(|(_, it)| size(&it.data));
            let Some((session, _)) = largest else {
                return;
            };
            self.change(session, |kept, _, spares| kept.shrink(limits.flags, spares));
        }
    }

    /// Calls `change` with a caller's outcomes and count, and keeps the total length.
    fn change(&mut self, session: i64, change: impl FnOnce(&mut Kept, i64, &mut Vec<Vec<u8>>)) {
        if let Some(Entry { count, data, .. }) = self.callers.of_session_mut(session) {
            self.length -= data.length;
            change(data, *count, &mut self.spares);
            self.length += data.length;
        }
    }

    /// Forgets outcomes that the client of `session` has received, which are those of the requests up to `last`.
    pub(crate) fn on_received(&mut self, session: i64, last: i64) {
        self.change(session, |kept, count, spares| {
            let received = last.clamp(0, count) + 1 - kept.first(count);
            kept.drop_flags(usize::try_from(received).unwrap_or(0));
            let last_of_oldest = |it: &Kept| it.chunks.get(1).map_or(count, |it| it.first - 1);
            while !kept.chunks.is_empty() && last_of_oldest(kept) <= last {
                kept.drop_chunk(spares);
            }
        });
    }

    /// Moves a caller to its new session. A container that lacked the caller learns it here.
    pub(crate) fn on_bound(&mut self, entry: &CallerBound<'_>) {
        let (session, id, count) = (entry.cluster_session_id, entry.caller, entry.count);
        let known = self.remove(id).filter(|it| it.count == count);
        // The client may have given up the caller that this session had.
        let former = self.callers.of_session(session).map(|it| it.id);
        former.map(|it| self.remove(it));
        if entry.keeps_outcomes() {
            let data = known.map(|it| it.data).unwrap_or_default();
            self.length += data.length;
            self.callers.bind(session, Entry { id, count, data });
            self.on_received(session, entry.wanted - 1);
        }
    }

    pub(crate) fn on_gone(&mut self, caller: CallerId) {
        self.remove(caller);
    }

    fn remove(&mut self, caller: CallerId) -> Option<Entry<Kept>> {
        (self.callers.remove(caller)).inspect(|it| self.length -= it.data.length)
    }

    /// Returns the kept outcomes of the caller of `session` from the number `wanted` on, with their numbers.
    pub(crate) fn since(
        &self,
        session: i64,
        wanted: i64,
    ) -> impl Iterator<Item = (i64, Outcome<'_>)> {
        let caller = self.callers.of_session(session).into_iter();
        let all = caller.flat_map(|Entry { count, data, .. }| {
            let of_flag = |is_rejected: &bool| match is_rejected {
                true => Outcome::Rejection {
                    timestamp: 0,
                    reason: None,
                },
                false => Outcome::NotKept,
            };
            let flags = (data.first(*count)..).zip(data.flags.iter().map(of_flag));
            flags.chain(data.chunks.iter().flat_map(Chunk::outcomes))
        });
        all.skip_while(move |(number, _)| *number < wanted)
    }

    /// Returns the snapshot records of the present outcomes, which are encoded as they are taken. Each caller has at
    /// least one. Only the flags and the last chunk of each caller are copied now.
    pub(crate) fn snapshot(&mut self) -> impl Iterator<Item = Vec<u8>> + Send + use<> {
        let mut runs = Vec::new();
        for session in Vec::from_iter(self.callers.iter().map(|it| it.0)) {
            let Some(Entry { id, count, data }) = self.callers.of_session_mut(session) else {
                continue;
            };
            let record = |first, time| OutcomesRecord {
                cluster_session_id: session,
                caller: *id,
                count: *count,
                first,
                time,
                part: &[],
            };
            let flags = data.flags.iter().map(|it| u8::from(*it));
            runs.push((record(FLAGS, 0), Arc::new(flags.collect())));
            let last = data.chunks.len().saturating_sub(1);
            for (
                at,
                Chunk {
                    first,
                    time,
                    bytes,
                    shared,
                },
            ) in data.chunks.iter_mut().enumerate()
            {
                let bytes = match at == last {
                    true => Arc::new(bytes.clone()),
                    false => Arc::clone(shared.get_or_insert_with(|| Arc::new(mem::take(bytes)))),
                };
                runs.push((record(*first, *time), bytes));
            }
        }
        runs.into_iter().flat_map(|(record, bytes)| {
            (0..bytes.len().max(1)).step_by(PART_MAX).map(move |at| {
                let part = &bytes[at..bytes.len().min(at + PART_MAX)];
                OutcomesRecord { part, ..record }.to_vec()
            })
        })
    }

    pub(crate) fn load(&mut self, record: &OutcomesRecord<'_>) {
        let (session, id, count) = (record.cluster_session_id, record.caller, record.count);
        if self.callers.of_session(session).is_none() {
            let data = Kept::default();
            self.callers.bind(session, Entry { id, count, data });
        }
        let (first, time, part) = (record.first, record.time, record.part);
        self.change(session, |kept, _, _| {
            kept.length += part.len();
            match kept.chunks.back_mut() {
                _ if first == FLAGS => kept.flags.extend(part.iter().map(|it| *it != 0)),
                Some(chunk) if chunk.first == first => chunk.bytes.extend_from_slice(part),
                _ => kept
                    .chunks
                    .push_back(Chunk::new(first, time, part.to_vec())),
            }
        });
    }
}

#[cfg(test)]
mod tests;
