//! The messages that a leader holds for clients which cannot accept them yet (`docs/deviations.md`, D-237).

use std::mem;

use taranis_transport::client::{
    Aeron, Publication, Refused, publication::offer_with_reserved_value,
};

use super::{
    error_event,
    progress::Progress,
    table::{Session, Sessions},
};
use crate::{
    consensus::{
        codecs::{SessionMessageHeader, callers::ResponseTag},
        exactly_once::KeptOutcomes,
        message_queue::MessageQueue,
        types::Notification,
    },
    service::{
        error::ContainerError, module::ModuleProxy, output::OutputSettings, state::Standing,
    },
};

/// The most queued messages that one session sends at a time.
const BURST_MAX: usize = 512;
/// How long a session that its service closes may take to accept its queued messages.
const CLOSE_TIMEOUT_NS: i64 = 5_000_000_000;
/// How long the close of a session waits for room on its egress. A client that misses the event takes
/// the close for the loss of the leader, and waits for a new one.
const ROOM_TIMEOUT_NS: i64 = 1_000_000_000;
/// A queue that has held more than this gives its memory back when it is empty.
const KEPT_LENGTH: usize = 256 << 10;
/// The longest message of any publication.
const MESSAGE_MAX: usize = 16 << 20;
/// What a queued message costs beyond its bytes.
const OVERHEAD: usize = 16;

/// What sending to a client needs.
pub(in crate::service) struct Sending<'a> {
    pub(in crate::service) aeron: &'a Aeron,
    pub(in crate::service) faults: &'a mut Vec<ContainerError>,
    pub(in crate::service) standing: &'a Standing,
    pub(in crate::service) settings: &'a OutputSettings,
    pub(in crate::service) outcomes: &'a KeptOutcomes,
    pub(in crate::service) service_id: i32,
}

/// One session's queue.
#[derive(Debug, Default)]
pub(super) struct Queue {
    messages: MessageQueue,
    longest: usize,
    /// The length of repeated outcomes, which the limits leave out because the kept ones have their own.
    pub(super) repeated: usize,
    /// Whether outcomes are being repeated.
    pub(super) is_repeating: bool,
    ending: Option<Ending>,
    /// Whether the session is in [`Backlog::sessions`].
    is_listed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ending {
    /// The session is closed once its queue is empty, or else at this time.
    AfterQueue(Option<i64>),
    /// Messages were dropped, so no later one may be sent. The session is closed once the client has
    /// room for the event that says so, or else at this time.
    Overflowed(Option<i64>),
    /// Like `Overflowed`, but the consensus module has been asked.
    Closing,
}

/// The sessions that have something to send.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    sessions: Vec<i64>,
    /// At least the length of all queues.
    length: usize,
    /// The sessions whose progress is to be reported.
    pub(super) unreported: Vec<i64>,
}

impl Queue {
    fn length(&self) -> usize {
        self.whole_length().saturating_sub(self.repeated)
    }

    fn whole_length(&self) -> usize {
        let overhead = self.messages.len().saturating_mul(OVERHEAD);
        self.messages.byte_len().saturating_add(overhead)
    }

    /// Returns whether a message that is sent now would overtake a queued one, or follow a gap.
    #[inline]
    pub(super) fn is_blocking(&self) -> bool {
        !self.messages.is_empty() || self.is_cut_off()
    }

    #[inline]
    const fn is_cut_off(&self) -> bool {
        matches!(self.ending, Some(Ending::Overflowed(_) | Ending::Closing))
    }

    fn cut_off(&mut self) {
        (self.messages, self.ending) = (MessageQueue::default(), Some(Ending::Overflowed(None)));
    }
}

impl Session {
    /// Sends `parts` as one message, after all that is queued.
    #[inline]
    pub(in crate::service) fn send(
        &mut self,
        id: i64,
        parts: &[&[u8]],
        sending: &mut Sending<'_>,
    ) -> Result<i64, Refused> {
        if self.queue.is_blocking() {
            self.drain(id, sending)?;
        }
        let stamp = self.stamp(sending.service_id);
        let report = |error| sending.faults.push(error);
        offer(self.egress(id, sending.aeron, report)?, parts, stamp)
    }

    #[inline]
    fn stamp(&self, service_id: i32) -> i64 {
        let stamp = |Progress { count, .. }| ResponseTag { service_id, count }.encode();
        self.progress.map_or(0, stamp)
    }

    /// Sends queued messages, and fails if any are left.
    #[cold]
    fn drain(&mut self, id: i64, sending: &mut Sending<'_>) -> Result<(), Refused> {
        if self.queue.is_cut_off() {
            return Err(Refused::NotConnected);
        }
        let mut messages = mem::take(&mut self.queue.messages);
        let mut was_reported = self.was_reported;
        let egress = self.egress(id, sending.aeron, |error| sending.faults.push(error));
        let drained = egress.and_then(|publication| {
            for _ in 0..BURST_MAX {
                let Some((stamp, parts)) = messages.front() else {
                    return Ok(());
                };
                if !publication.is_connected() {
                    return Err(Refused::NotConnected);
                } else if publication
                    .available_window()
                    .is_none_or(|bytes| bytes <= 0)
                {
                    break;
                }
                let offered = offer(publication, &parts, stamp);
                if let Err(Refused::MessageTooLong { length, max }) = offered {
                    let event = too_long(id, [length, max], &mut was_reported, sending);
                    offer(publication, &[&event], stamp)?;
                } else {
                    offered?;
                }
                messages.remove(1);
            }
            messages
                .is_empty()
                .then_some(())
                .ok_or(Refused::BackPressured)
        });
        self.was_reported = was_reported;
        if messages.is_empty() {
            self.queue.repeated = 0;
        }
        if !messages.is_empty() || self.queue.longest <= KEPT_LENGTH {
            self.queue.messages = messages;
        } else {
            self.queue.longest = 0;
        }
        drained
    }

    /// Returns the error event that replaces a message which is too long for the egress, or for any that it may get.
    fn event_if_too_long(
        &mut self,
        id: i64,
        parts: &[&[u8]],
        sending: &mut Sending<'_>,
    ) -> Option<Vec<u8>> {
        let egress = self.egress(id, sending.aeron, |error| sending.faults.push(error));
        let max = egress.map_or(MESSAGE_MAX, Publication::max_message_length);
        let length = parts.iter().map(|it| it.len()).sum();
        (length > max).then(|| too_long(id, [length, max], &mut self.was_reported, sending))
    }

    /// Sends what is queued, and asks for the close if that is due. Returns whether anything is left.
    fn flush(
        &mut self,
        id: i64,
        sending: &mut Sending<'_>,
        module: &ModuleProxy,
        now_ns: i64,
    ) -> bool {
        let drained = self.drain(id, sending);
        if !self.queue.is_cut_off()
            && drained.is_err_and(|it| !it.is_temporary() || !self.has_egress())
        {
            self.queue.cut_off();
        }
        let (has_room, queue) = (!self.is_back_pressured(), &mut self.queue);
        if let Some(Ending::AfterQueue(deadline_ns)) = &mut queue.ending {
            let deadline_ns = *deadline_ns.get_or_insert(now_ns.saturating_add(CLOSE_TIMEOUT_NS));
            if drained.is_ok() || now_ns >= deadline_ns {
                queue.cut_off();
            }
        }
        if let Some(Ending::Overflowed(deadline_ns)) = &mut queue.ending
            && (has_room
                || now_ns >= *deadline_ns.get_or_insert(now_ns.saturating_add(ROOM_TIMEOUT_NS)))
            && module.close_session(id).is_ok()
        {
            queue.ending = Some(Ending::Closing);
        }
        queue.is_listed =
            !queue.messages.is_empty() || matches!(queue.ending, Some(Ending::Overflowed(_)));
        queue.is_listed
    }
}

/// Returns the error event for a message's length and its limit, and reports the first such error of a session.
#[cold]
fn too_long(
    id: i64,
    lengths: [usize; 2],
    was_reported: &mut bool,
    sending: &mut Sending<'_>,
) -> Vec<u8> {
    let [length, max] = lengths.map(|it| it.saturating_sub(SessionMessageHeader::LENGTH));
    let error = ContainerError::AnswerTooLong { id, length, max };
    let event = error_event(id, sending.standing, &error.to_string());
    (sending.faults).extend((!mem::replace(was_reported, true)).then_some(error));
    event
}

#[inline]
fn offer(publication: &Publication, parts: &[&[u8]], stamp: i64) -> Result<i64, Refused> {
    let offer = || match stamp {
        0 => publication.offer_parts(parts),
        _ => offer_with_reserved_value(publication, parts, stamp),
    };
    match offer() {
        // The publication has rotated to its next term buffer, so retry at once.
        Err(Refused::AdminAction) => offer(),
        offered => offered,
    }
}

impl Sessions {
    /// Sends or queues a message, if this member has an egress to the session.
    #[inline]
    pub(in crate::service) fn enqueue(
        &mut self,
        id: i64,
        parts: &[&[u8]],
        sending: &mut Sending<'_>,
    ) {
        self.send_pack(id, sending);
        self.send_or_keep(id, parts, sending);
    }

    /// Like [`Self::enqueue`], if no packed responses wait.
    #[inline]
    pub(super) fn send_or_keep(&mut self, id: i64, parts: &[&[u8]], sending: &mut Sending<'_>) {
        if let Some(session) = self.by_id.get_mut(&id)
            && session.send(id, parts, sending).is_err()
        {
            self.keep(id, parts, sending);
        }
    }

    #[cold]
    fn keep(&mut self, id: i64, parts: &[&[u8]], sending: &mut Sending<'_>) {
        let can_queue = |it: &&mut Session| it.has_egress() && !it.queue.is_cut_off();
        let Some(session) = self.by_id.get_mut(&id).filter(can_queue) else {
            return;
        };
        // A message that can never be sent must not overflow the queue, which would close the session.
        if let Some(event) = session.event_if_too_long(id, parts, sending) {
            return self.keep(id, &[&event], sending);
        }
        let (stamp, queue) = (session.stamp(sending.service_id), &mut session.queue);
        if !mem::replace(&mut queue.is_listed, true) {
            self.backlog.sessions.push(id);
        }
        let before = queue.whole_length();
        queue.messages.push(stamp, parts);
        queue.longest = queue.longest.max(queue.whole_length());
        let added = queue.whole_length().saturating_sub(before);
        if queue.is_repeating {
            queue.repeated = queue.repeated.saturating_add(added);
            return;
        }
        self.backlog.length = self.backlog.length.saturating_add(added);
        let (own_max, total_max) = (
            sending.settings.session_queue_length,
            sending.settings.total_queue_length,
        );
        if queue.length() as u64 > own_max.0 {
            self.overflow(id, "session_queue_length", sending);
        }
        while self.backlog.length as u64 > total_max.0 {
            self.backlog.length = self.lengths().map(|(length, _)| length).sum();
            if let Some((_, longest)) = self.lengths().max()
                && self.backlog.length as u64 > total_max.0
            {
                self.overflow(longest, "total_queue_length", sending);
            }
        }
    }

    /// Returns the length of each queue in use, with its session's id.
    fn lengths(&self) -> impl Iterator<Item = (usize, i64)> {
        let ids = self.backlog.sessions.iter();
        ids.filter_map(|id| Some((self.by_id.get(id)?.queue.length(), *id)))
    }

    fn overflow(&mut self, id: i64, setting: &'static str, sending: &mut Sending<'_>) {
        if let Some(session) = self.by_id.get_mut(&id) {
            session.queue.cut_off();
            sending
                .faults
                .push(ContainerError::QueueOverflow { id, setting });
        }
    }

    /// Delays the close of a session until its queue is empty, and returns whether it has a queue.
    pub(in crate::service) fn close_after_queue(&mut self, id: i64) -> bool {
        let queue = self.by_id.get_mut(&id).map(|session| &mut session.queue);
        let queue = queue.filter(|queue| queue.is_blocking());
        queue
            .map(|it| it.ending.get_or_insert(Ending::AfterQueue(None)))
            .is_some()
    }

    #[inline]
    pub(in crate::service) const fn has_backlog(&self) -> bool {
        !self.backlog.sessions.is_empty() || !self.backlog.unreported.is_empty()
    }

    /// Returns whether [`Self::flush`] may have work.
    #[inline]
    pub(in crate::service) fn can_flush(&self) -> bool {
        let is_stuck = |it: &Session| it.queue.ending.is_none() && it.is_back_pressured();
        let mut backlogged = self.backlog.sessions.iter();
        !self.backlog.unreported.is_empty()
            || !backlogged.all(|id| self.get(*id).is_some_and(is_stuck))
    }

    /// Reports progress, sends queued messages and closes sessions. Returns the work count.
    pub(in crate::service) fn flush(
        &mut self,
        sending: &mut Sending<'_>,
        module: &ModuleProxy,
        now_ns: i64,
    ) -> usize {
        let mut work = self.backlog.unreported.len();
        while let Some(id) = self.backlog.unreported.pop() {
            self.report(id, sending);
        }
        self.backlog.sessions.retain(|id| {
            self.by_id.get_mut(id).is_some_and(|session| {
                let before = session.queue.messages.len();
                let is_left = session.flush(*id, sending, module, now_ns);
                let sent = before.saturating_sub(session.queue.messages.len());
                work = work.saturating_add(sent);
                is_left
            })
        });
        work
    }

    /// Packs the responses to a session from now on, if its client reads packs.
    pub(in crate::service) fn begin_pack(&mut self, id: i64, sending: &mut Sending<'_>) {
        if self.responses.session_id() == Some(id) {
            return;
        }
        self.end_pack(sending);
        let reads_packs = |it: &&Session| it.progress.is_some_and(|it| it.reads_packs);
        if let Some(session) = self.get(id).filter(reads_packs) {
            self.responses.begin(id, session.max_payload_length());
        }
    }

    #[inline]
    pub(in crate::service) const fn is_packing(&self) -> bool {
        self.responses.session_id().is_some()
    }

    pub(in crate::service) fn end_pack(&mut self, sending: &mut Sending<'_>) {
        if let Some(id) = self.responses.session_id() {
            self.send_pack(id, sending);
            self.responses.end();
        }
    }

    /// Sends or queues the responses that wait for a session. Any other message to it must follow them.
    #[inline]
    pub(in crate::service) fn send_pack(&mut self, id: i64, sending: &mut Sending<'_>) {
        if let Some((header, items)) = self.responses.take(id) {
            self.send_or_keep(id, &[&header.encoded(), items.bytes()], sending);
            self.responses.reuse(items);
        }
    }

    /// Sends, queues or packs a response.
    #[inline]
    pub(in crate::service) fn respond(
        &mut self,
        header: &SessionMessageHeader,
        response: &[u8],
        sending: &mut Sending<'_>,
    ) {
        let id = header.cluster_session_id;
        if self.responses.session_id() == Some(id) {
            if self.responses.push(header, response) {
                return;
            }
            self.send_pack(id, sending);
            if self.responses.push(header, response) {
                return;
            }
        }
        self.send_or_keep(id, &[&header.encoded(), response], sending);
    }

    /// Sends, queues or packs a notification, if the session has declared a version (09 §19.4 Y 17).
    #[inline]
    pub(in crate::service) fn notify(
        &mut self,
        id: i64,
        types_version: u16,
        bytes: &[u8],
        sending: &mut Sending<'_>,
    ) {
        let Some((session, declared)) = self.get(id).and_then(|it| Some((it, it.types_version?)))
        else {
            return;
        };
        let standing = sending.standing;
        let is_readable = declared >= standing.events_version || types_version <= declared;
        let notification = Notification {
            leadership_term_id: standing.leadership_term_id,
            cluster_session_id: id,
            log_position: standing.log_position,
            service_id: sending.service_id as u16,
            types_version: if is_readable { types_version } else { 0 },
            bytes: if is_readable { bytes } else { &[] },
        };
        let is_packed = session.wants_stamps && self.responses.session_id() == Some(id);
        if is_packed && self.responses.push_notification(&notification) {
            return;
        }
        self.send_pack(id, sending);
        if !is_packed || !self.responses.push_notification(&notification) {
            self.send_or_keep(id, &[&notification.head(), notification.bytes], sending);
        }
    }

    /// Sends a response, or packs it while the egress has room. Returns `None` if the session is closed.
    #[inline]
    pub(in crate::service) fn offer(
        &mut self,
        header: &SessionMessageHeader,
        response: &[u8],
        sending: &mut Sending<'_>,
    ) -> Option<Result<i64, Refused>> {
        let id = header.cluster_session_id;
        if self.responses.session_id() == Some(id) {
            for _ in 0..2 {
                if let Some(position) = self.get(id).and_then(Session::position_with_room)
                    && self.responses.push(header, response)
                {
                    let waiting = self.responses.waiting_bytes() as i64;
                    return Some(Ok(position.saturating_add(waiting)));
                }
                self.send_pack(id, sending);
            }
        }
        Some((self.get_mut(id)?).send(id, &[&header.encoded(), response], sending))
    }
}
