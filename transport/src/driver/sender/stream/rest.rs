//! Decides when the sender must visit a network publication again, for which peer, and when it
//! has finished during a shutdown.

use std::net::SocketAddr;

use taranis_runtime::io::Full;

use super::{GATHERING_NS, Stream, StreamOutput};
use crate::{
    driver::{
        agenda::{Next, Watches},
        delegates::Role,
        encryption::{Binding, Peer},
        sender::endpoint::{Audience, Endpoint},
    },
    frame::limits::{HEARTBEAT_INTERVAL_NS, SETUP_INTERVAL_NS},
    log::Available,
};

/// The time without data after which a stream counts as idle. The heartbeats until then reveal a
/// loss of its last datagram.
const IDLE_NS: i64 = 10 * HEARTBEAT_INTERVAL_NS;

impl Stream {
    /// Runs the publication's duty cycle, and returns when it needs the next one.
    ///
    /// The sender also wakes a publication for its control frames and completed sends. Timeouts of
    /// receivers have no deadline of their own: they are checked with each heartbeat.
    pub(in crate::driver::sender) fn visit(
        &mut self,
        endpoint: &mut Endpoint,
        out: &mut StreamOutput<'_>,
        watches: &mut Watches,
        now_ns: i64,
        is_brief: bool,
    ) -> Result<Next, Full> {
        let before = self.next;
        watches.notice.get_or_insert_with(|| self.notice.clone());
        out.net.send_only_to(self.receiver());
        self.turn(endpoint, out, now_ns)?;
        if is_brief && !self.retransmits.is_pending() && self.may_send_more() {
            // Without more data, the next visit would only check timeouts and receivers.
            let has_more = self.may_send_soon(watches);
            return Ok(if has_more { Next::Busy } else { Next::Soon });
        }
        let is_busy = self.next != before
            || self.retransmits.is_pending()
            || self.next_due_ns().is_some()
            || self.may_send_soon(watches);
        Ok(if is_busy {
            Next::Busy
        } else {
            Next::RestUntil(self.deadline_ns(now_ns))
        })
    }

    /// Returns whether neither the window nor the sends in flight hold the stream back.
    pub(in crate::driver::sender) fn may_send_more(&self) -> bool {
        self.flights.has_room() && self.limit - self.next >= i64::from(self.mtu)
    }

    /// Makes a SETUP or a heartbeat due, because a link to `address` has come up and the last ones
    /// may have been lost without it. Returns whether the stream is sent to that address.
    pub(in crate::driver::sender) fn on_linked(
        &mut self,
        address: SocketAddr,
        now_ns: i64,
    ) -> bool {
        if ![Audience::All, Audience::Only(address)].contains(&self.audience) {
            return false;
        }
        if self.wants_setup() {
            self.last_setup_ns = now_ns - SETUP_INTERVAL_NS - 1;
        }
        // The receivers of a group can arrive only once their links are up.
        if !self.was_connected && self.gathers_until_ns != i64::MIN {
            self.gathers_until_ns = now_ns + GATHERING_NS;
        }
        self.last_sent_ns = now_ns - self.idle_heartbeat_ns - 1;
        true
    }

    /// Ends a stream that has a spy at what has been published so far (see `hold`).
    pub(in crate::driver::sender) fn hold(&mut self) {
        if self.state.spies().is_some() {
            self.held_at = self.tails.producer_position();
            self.limit_to(self.limit);
        }
    }

    /// Returns whether the stream has nothing left to send during shutdown, or no receiver to send
    /// it to. After signalling the end it waits for the receivers to leave, because they may still
    /// NAK.
    pub(in crate::driver::sender) fn is_over(&self) -> bool {
        let is_drained = if self.settings.signal_eos {
            self.is_eos_sent && self.receivers.is_empty()
        } else {
            self.is_all_sent()
        };
        self.is_removed || !self.was_connected || is_drained
    }

    pub(super) fn is_all_sent(&self) -> bool {
        let is_at_end = self.next >= self.held_at
            || matches!(self.scanner.scan(self.next, self.mtu), Available::Nothing);
        is_at_end && self.position == self.next
    }

    /// Returns the only peer that may receive the stream. A response publication keeps its peer for
    /// good, and a unicast publication until its receiver has left or timed out.
    pub(in crate::driver::sender) fn receiver(&self) -> Binding {
        let holds = self.settings.role == Role::Responses || !self.receivers.is_empty();
        Binding(self.binding.0.filter(|_| holds))
    }

    /// Releases a unicast publication from its peer, because its hostname has another address now.
    pub(in crate::driver::sender) fn on_redirect(&mut self) {
        if self.settings.role != Role::Responses {
            self.binding = Binding::default();
        }
    }

    /// Returns whether the stream takes a control frame that `peer` has sealed at `from`.
    pub(in crate::driver::sender) fn admits(
        &mut self,
        endpoint: &Endpoint,
        from: SocketAddr,
        peer: Peer,
    ) -> bool {
        if self.settings.role != Role::Responses {
            if !endpoint.is_unicast() {
                return true;
            }
            self.binding = self.receiver();
            if self.binding.0.is_none() && !endpoint.is_target(from) {
                return false;
            }
        }
        self.binding.admit(peer)
    }

    /// Returns whether the stream can send a frame now, or as soon as a publisher commits its
    /// claim. Also adds the log's tail counter to `watches`, which the sender polls, so that it
    /// notices the next claim. That is skipped if the window is used up or too many sends are in
    /// flight, because only a status message or a completed send can then let the stream continue.
    fn may_send_soon(&self, watches: &mut Watches) -> bool {
        let window = self.limit - self.next;
        if window <= 0 || self.awaits_window(window) || !self.flights.has_room() {
            return false;
        }
        let claimed = self.tails.watch(|tail| watches.add(tail));
        match self
            .scanner
            .scan(self.next, window.min(self.mtu.into()) as i32)
        {
            Available::Bytes { .. } => true,
            Available::TooLong { .. } => false,
            Available::Nothing => claimed.is_none_or(|position| position > self.next),
        }
    }

    /// Returns the time from the last data or heartbeat to the next regular heartbeat.
    pub(super) fn heartbeat_interval_ns(&self) -> i64 {
        let is_idle = self.last_sent_ns - self.last_data_ns.max(self.begun_ns) >= IDLE_NS;
        if is_idle && !self.state.is_end_of_stream() {
            self.idle_heartbeat_ns
        } else {
            HEARTBEAT_INTERVAL_NS
        }
    }

    /// Returns when the next SETUP, heartbeat or end-of-stream is due.
    fn deadline_ns(&self, now_ns: i64) -> i64 {
        let interval_ns = self.heartbeat_interval_ns();
        let setup_ns = self
            .wants_setup()
            .then(|| self.last_setup_ns + self.setup_pause_ns() + 1);
        let end_ns = (self.state.is_end_of_stream() && !self.is_eos_sent)
            .then(|| self.last_data_ns.saturating_add(self.settings.end_delay_ns));
        // Ignore deadlines that have passed. Such a frame is waiting for another event, such as a
        // completed send, which will wake the stream.
        [setup_ns, end_ns, Some(self.last_sent_ns + interval_ns + 1)]
            .into_iter()
            .flatten()
            .filter(|due_ns| *due_ns > now_ns)
            .fold(now_ns + interval_ns + 1, i64::min)
    }
}
