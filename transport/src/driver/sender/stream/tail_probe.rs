//! Schedules an early heartbeat after the last data of a new stream, like TCP's tail loss probe.
//!
//! A receiver notices a lost datagram only when a later one arrives. After the last datagram of a
//! burst, that is the next heartbeat, 100 ms later. New streams often begin with a handshake of
//! single messages, as in a cluster's failover, where each loss would add that delay. Older streams
//! send no probes, so the steady state costs no additional datagrams or wake-ups.

/// The age up to which a stream sends probes.
const NEW_STREAM_NS: i64 = 1_000_000_000;
/// The silence after which a probe is sent.
const DELAY_NS: i64 = 5_000_000;

#[derive(Debug)]
pub(super) struct TailProbe {
    until_ns: i64,
    due_ns: Option<i64>,
}

impl TailProbe {
    pub(super) const fn new(now_ns: i64) -> Self {
        Self {
            until_ns: now_ns + NEW_STREAM_NS,
            due_ns: None,
        }
    }

    pub(super) fn on_data(&mut self, now_ns: i64) {
        self.due_ns = (now_ns < self.until_ns).then_some(now_ns + DELAY_NS);
    }

    pub(super) const fn on_heartbeat(&mut self) {
        self.due_ns = None;
    }

    pub(super) const fn due_ns(&self) -> Option<i64> {
        self.due_ns
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_probe_follows_the_last_data_of_a_new_stream_and_none_that_of_an_old_one() {
        let mut probe = TailProbe::new(0);
        assert_eq!(probe.due_ns(), None);
        probe.on_data(1);
        probe.on_data(2);
        assert_eq!(probe.due_ns(), Some(2 + DELAY_NS));
        probe.on_heartbeat();
        assert_eq!(probe.due_ns(), None);
        probe.on_data(NEW_STREAM_NS - 1);
        probe.on_data(NEW_STREAM_NS);
        assert_eq!(probe.due_ns(), None);
    }
}
