//! Decides when a padding frame follows the last message to another member during an election.
//!
//! A receiver notices a lost datagram only when a later one arrives. Each message of an election
//! waits for the answer to the previous one, so a loss would halt the election until the driver's
//! next heartbeat, 100 ms later. The padding reveals the gap, and no subscriber sees it.

/// How long after the last message the padding frame (the probe) is sent.
const DELAY_NS: i64 = 2_000_000;

/// The probe state of one consensus publication.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum TailProbe {
    #[default]
    Idle,
    /// A message was sent since the last poll.
    Sent,
    Waiting {
        until_ns: i64,
    },
}

impl TailProbe {
    pub(crate) const fn on_message(&mut self) {
        *self = Self::Sent;
    }

    /// Returns whether a probe is due. It is due once after each burst of messages.
    pub(crate) const fn poll(&mut self, now_ns: i64) -> bool {
        match *self {
            Self::Sent => {
                let until_ns = now_ns.saturating_add(DELAY_NS);
                *self = Self::Waiting { until_ns };
                false
            }
            Self::Waiting { until_ns } if now_ns >= until_ns => {
                *self = Self::Idle;
                true
            }
            Self::Idle | Self::Waiting { .. } => false,
        }
    }
}
