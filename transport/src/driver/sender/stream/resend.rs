//! The retransmission of a publication's data in response to NAKs (spec 03 §2.8).

use taranis_runtime::io::Full;

use super::{PlannedSend, Stream, StreamOutput};
use crate::{
    driver::{
        event_log::{Code, StreamEvent},
        network_counters::SenderSystem,
        sender::{
            endpoint::Endpoint,
            flights::SendKind,
            retransmit::{DueRetransmit, OnNak},
            run::{self, RunScan},
        },
    },
    frame::{Nak, limits::max_message_length},
    log::Place,
};

/// The maximum number of datagrams retransmitted per publication and duty cycle.
const RETRANSMITS_PER_CYCLE: i32 = 32;

impl Stream {
    /// Schedules the retransmission for a valid NAK. Only data that has been sent and is still in
    /// the log is retransmitted.
    pub(in crate::driver::sender) fn on_nak(
        &mut self,
        nak: &Nak,
        system: &SenderSystem,
        now_ns: i64,
    ) {
        self.counters.naks_received.add_release(1);
        let shape = self.shape();
        let Some(position) = shape.checked_position(nak.term_id, nak.term_offset) else {
            return;
        };
        if !(self.oldest()..self.position).contains(&position) {
            return;
        }
        let windows = i64::from(self.settings.retransmit_windows);
        let window = self.settings.initial_window.min(shape.term_length() / 2);
        let longest = (i64::from(window) * windows)
            .min(shape.left_in_term(position).into())
            .min(self.position - position);
        let end = position + i64::from(nak.length).min(longest);
        if self.retransmits.on_nak(position..end, now_ns) == OnNak::Overflow {
            system.retransmit_overflow.increment();
        }
    }

    /// Returns the oldest position that may be retransmitted. Earlier data can be cleaned at any
    /// moment.
    fn oldest(&self) -> i64 {
        let term_length = self.shape().term_length();
        self.position - i64::from(term_length / 2) - i64::from(max_message_length(term_length))
    }

    pub(super) fn retransmit(
        &mut self,
        endpoint: &mut Endpoint,
        out: &mut StreamOutput<'_>,
        now_ns: i64,
    ) -> Result<(), Full> {
        let mut left = RETRANSMITS_PER_CYCLE;
        while left > 0 {
            let Some(due) = self.retransmits.due(now_ns) else {
                break;
            };
            left -= self.send_again(&due, left, endpoint, out, now_ns)?;
        }
        Ok(())
    }

    /// Retransmits up to `left` datagrams directly from the term buffer, and returns how many it
    /// sent. A range is dropped if it does not begin with a complete frame or has become too old
    /// while it waited. A dropped range counts as one datagram.
    fn send_again(
        &mut self,
        due: &DueRetransmit,
        left: i32,
        endpoint: &mut Endpoint,
        out: &mut StreamOutput<'_>,
        now_ns: i64,
    ) -> Result<i32, Full> {
        let position = due.range.start;
        let cut = if position < self.oldest() {
            RunScan::Nothing
        } else {
            let window = endpoint.run_window(due.range.end - position, self.mtu);
            run::cut(&self.scanner, position, window, self.mtu, left)
        };
        let RunScan::Run(run) = cut else {
            self.retransmits.sent(due.range.end, now_ns);
            return Ok(1);
        };
        let kind = SendKind::Other;
        self.send_run(
            PlannedSend {
                run,
                position,
                kind,
            },
            endpoint,
            out,
            now_ns,
        )?;
        self.retransmits.sent(position + run.room(), now_ns);
        if due.is_begin {
            out.system.retransmits_sent.increment();
            self.events.note(Code::Resend, now_ns, || {
                let place = Place::of(&self.shape(), position);
                StreamEvent::Resend {
                    term_id: place.term_id,
                    term_offset: place.offset,
                    length: due.range.end - position,
                }
            });
        }
        out.system.retransmitted_bytes.add(run.room());
        Ok(run.datagrams())
    }
}
