//! Tells callers how far the service has come with their messages, and repeats the outcomes that one with a
//! window has missed (09 §19.4 O 8, O 11).

use std::mem;

use taranis_runtime::sbe::Message as _;

use super::{queue::Sending, rejection_event, table::Sessions};
use crate::{
    client::typed::reasons::REJECTED,
    consensus::{
        codecs::{
            SessionMessageHeader,
            callers::{Applied, CallerBound, NotKept, Repeating},
        },
        exactly_once::Outcome,
    },
};

/// How far a service has got with the messages of a caller.
#[derive(Clone, Copy, Debug)]
pub(super) struct Progress {
    attempt: i64,
    pub(super) count: i64,
    is_reported: bool,
    pub(super) reads_packs: bool,
}

impl Sessions {
    /// Counts a message of a session, and returns whether that session wants stamps, if it is open.
    #[inline]
    pub(in crate::service) fn on_message(&mut self, id: i64, responds: bool) -> Option<bool> {
        let session = self.by_id.get_mut(&id)?;
        if let Some(progress) = &mut session.progress {
            progress.count = progress.count.wrapping_add(1);
            self.responses.number = progress.count;
            if responds && mem::take(&mut progress.is_reported) {
                self.backlog.unreported.push(id);
            }
        }
        Some(session.wants_stamps)
    }

    /// Begins to tag the responses to a session whose caller has no window, and so gets no reports.
    pub(in crate::service) fn tag_from(&mut self, id: i64, attempt: i64, count: i64) {
        if let Some(session) = self.by_id.get_mut(&id) {
            session.progress = Some(Progress {
                attempt,
                count,
                is_reported: false,
                reads_packs: false,
            });
        }
    }

    /// Begins to report to a session whose caller has a window. The outcomes that it lacks precede the first report.
    pub(in crate::service) fn report_from(
        &mut self,
        entry: &CallerBound<'_>,
        responds: bool,
        sending: &mut Sending<'_>,
    ) {
        let id = entry.cluster_session_id;
        let Some(session) = self.by_id.get_mut(&id) else {
            return;
        };
        let former = session.progress.replace(Progress {
            attempt: entry.attempt,
            count: entry.count,
            is_reported: true,
            reads_packs: responds && entry.keeps_outcomes(),
        });
        if !responds {
            return;
        }
        // A client repeats a `Bind` whose response is late.
        if entry.keeps_outcomes() && former.is_none_or(|it| it.attempt != entry.attempt) {
            (session.queue.repeated, session.queue.is_repeating) = (0, true);
            self.repeat(entry, sending);
        }
        self.report(id, sending);
        self.by_id
            .entry(id)
            .and_modify(|it| it.queue.is_repeating = false);
    }

    pub(super) fn report(&mut self, id: i64, sending: &mut Sending<'_>) {
        let Some(progress) = self.get_mut(id).and_then(|it| it.progress.as_mut()) else {
            return;
        };
        progress.is_reported = true;
        let report = Applied {
            cluster_session_id: id,
            attempt: progress.attempt,
            count: progress.count,
            service_id: sending.service_id,
        };
        let mut bytes = [0; 36];
        report.encode(&mut bytes).expect("a report has 36 bytes");
        self.enqueue(id, &[&bytes], sending);
    }

    fn repeat(&mut self, entry: &CallerBound<'_>, sending: &mut Sending<'_>) {
        let (id, standing) = (entry.cluster_session_id, sending.standing);
        let mut outcomes = sending.outcomes.since(id, entry.wanted).peekable();
        let notice = Repeating {
            leadership_term_id: standing.leadership_term_id,
            cluster_session_id: id,
            attempt: entry.attempt,
            first: (outcomes.peek()).map_or_else(|| entry.count.wrapping_add(1), |it| it.0),
            service_id: sending.service_id,
        };
        self.enqueue(id, &[&notice.to_vec()], sending);
        self.begin_pack(id, sending);
        // A client takes a request for complete once it hears of this, so it follows the request's other outcomes.
        let mut not_kept: Option<NotKept> = None;
        for (number, outcome) in outcomes {
            let is_silent = outcome == Outcome::Silent;
            let is_missing = is_silent || outcome == Outcome::NotKept;
            if let Some(mut run) = not_kept
                .take_if(|it| it.first < number && !(is_missing && it.is_silent == is_silent))
            {
                not_kept = (run.last == number).then_some(NotKept {
                    first: number,
                    ..run
                });
                run.last = run.last.min(number.wrapping_sub(1));
                self.enqueue(id, &[&run.to_vec()], sending);
            }
            self.set_count(id, number);
            match outcome {
                Outcome::Response { timestamp, bytes } => {
                    let header = SessionMessageHeader {
                        leadership_term_id: standing.leadership_term_id,
                        cluster_session_id: id,
                        timestamp,
                    };
                    self.respond(&header, bytes, sending);
                }
                Outcome::Rejection { timestamp, reason } => {
                    let unknown = || format!("{REJECTED}the reason is no longer kept").into();
                    let reason = reason.map_or_else(unknown, String::from_utf8_lossy);
                    let event = rejection_event(id, standing, &reason, timestamp);
                    self.enqueue(id, &[&event], sending);
                }
                Outcome::NotKept | Outcome::Silent => {
                    let run = NotKept {
                        cluster_session_id: id,
                        attempt: entry.attempt,
                        first: number,
                        last: number,
                        service_id: sending.service_id,
                        is_silent,
                    };
                    not_kept.get_or_insert(run).last = number;
                }
            }
        }
        if let Some(run) = not_kept {
            self.enqueue(id, &[&run.to_vec()], sending);
        }
        self.end_pack(sending);
        self.set_count(id, entry.count);
    }

    /// Sets the number with which a session's messages are tagged.
    fn set_count(&mut self, id: i64, count: i64) {
        self.responses.number = count;
        if let Some(progress) = self.get_mut(id).and_then(|it| it.progress.as_mut()) {
            progress.count = count;
        }
    }
}
