//! The redirects and rejections that wait for their response publications to connect (09 §6.3).

use super::{
    egress::{Egress, Progress, Response},
    fault::SessionFault,
    messenger::Messenger,
    pending::is_over,
};
use crate::consensus::codecs::EventCode;

/// The maximum number of pending redirects and rejections per ingress image.
const ANSWERS_OF_CLIENT: usize = 16;
/// The maximum number of pending redirects and rejections in total.
const ANSWERS_MAX: usize = 256;

/// A redirect or rejection that is waiting for its response publication to connect.
#[derive(Debug)]
pub(crate) struct Answer {
    /// The id that the session would have had, or -1 on a follower.
    pub(super) id: i64,
    pub(super) correlation_id: i64,
    pub(super) response: Response,
    pub(super) egress: Egress,
    /// The correlation id of the ingress image on which the request arrived.
    pub(super) ingress_image: i64,
    pub(super) code: EventCode,
    pub(super) detail: String,
    pub(super) since_ns: Option<i64>,
}

/// The pending redirects and rejections.
#[derive(Debug, Default)]
pub(crate) struct Answers {
    pending: Vec<Answer>,
    /// Whether the last request was dropped because too many responses were pending.
    is_flooded: bool,
}

impl Answers {
    pub(super) const fn len(&self) -> usize {
        self.pending.len()
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns whether another redirect or rejection may be queued for this image.
    ///
    /// Each one holds a publication until the client connects or the session timeout expires. The
    /// limit per image stops one client from starving others. A client that gets no response
    /// retries.
    pub(super) fn has_room(&mut self, ingress_image: i64, messenger: &mut Messenger) -> bool {
        let answers = self.pending.iter();
        let of_client = answers.filter(|answer| answer.ingress_image == ingress_image);
        let has_room = of_client.count() < ANSWERS_OF_CLIENT && self.len() < ANSWERS_MAX;
        if !has_room && !self.is_flooded {
            messenger.report(SessionFault::Flood);
        }
        self.is_flooded = !has_room;
        has_room
    }

    pub(super) fn push(&mut self, answer: Answer) {
        self.pending.push(answer);
    }

    /// Drops the answers to a client that has closed its ingress publication.
    pub(super) fn forget_image(&mut self, image: i64) {
        self.pending.retain(|answer| answer.ingress_image != image);
    }

    /// Sends the answers to clients that have connected, and drops those that have timed out.
    /// Returns how many are no longer pending.
    pub(super) fn send(&mut self, messenger: &mut Messenger, now_ns: i64) -> usize {
        let before = self.len();
        self.pending.retain_mut(|answer| {
            match messenger.poll(&mut answer.egress, &answer.response, answer.id) {
                Progress::Connected => {
                    if messenger.send_event(
                        &answer.egress,
                        answer.id,
                        answer.correlation_id,
                        answer.code,
                        &answer.detail,
                    ) {
                        return false;
                    }
                }
                Progress::Added => answer.since_ns = Some(now_ns),
                Progress::Awaited | Progress::NotConnected => {}
                Progress::Absent => return false,
            }
            let timeout_ns = messenger.settings().session_timeout.0;
            !is_over(answer.since_ns, now_ns, timeout_ns)
        });
        before - self.len()
    }
}
