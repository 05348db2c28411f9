//! A running digest of a service's output, which members compare to detect divergence.
//!
//! The digest covers messages to clients, messages to the cluster, the output stream, timer requests
//! and rejected events. There is one digest per second of cluster time. A deterministic service produces the
//! same digest on every member, including followers, whose messages to clients are not actually
//! sent.

use super::capture::Output;
use crate::consensus::{
    codecs::ClusterTimeUnit,
    output::{hash, mix},
};

/// The length of a digest interval. Members compare only intervals with the same start and end
/// positions, so they need not agree on this value.
const INTERVAL_NS: i64 = 1_000_000_000;

/// A running digest of the service's output.
#[derive(Debug, Default)]
pub(crate) struct OutputDigest {
    /// Whether the consensus module compares digests. If not, none are computed.
    pub(super) is_enabled: bool,
    stretch: DigestInterval,
    /// The cluster time at which the next interval begins.
    next: i64,
    /// The hashes of the offers that were refused at log position `refused_at`. Only this member's
    /// service retries them, so a retry must not be counted again.
    refused: Vec<u64>,
    refused_at: i64,
    /// The output itself, while it is captured.
    pub(super) captured: Option<Vec<Output>>,
    /// The buffers of captured messages that are no longer needed.
    pub(super) spare: Vec<Vec<u8>>,
}

/// The digest of the output during one interval of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DigestInterval {
    /// The log position after the interval's first event, or `None` if the service did not see the
    /// whole interval.
    pub(super) from: Option<i64>,
    pub(super) sent: i64,
    pub(super) digest: u64,
    pub(super) has_responses: bool,
    pub(super) has_role_changed: bool,
}

/// The destination of a service's output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Destination {
    Session(i64),
    /// A session, which gets no response but a notification.
    Notified(i64),
    Cluster,
    Timers,
    /// The output stream.
    Stream,
    /// There is no destination, because the output is the service's rejection of an event.
    Nobody,
}

impl OutputDigest {
    /// Returns whether an event at cluster time `time` belongs to the next interval.
    #[inline]
    pub(super) const fn is_interval_over(&self, time: i64) -> bool {
        self.is_enabled && time >= self.next
    }

    /// Returns the interval so far.
    pub(super) const fn interval(&self) -> DigestInterval {
        self.stretch
    }

    pub(super) const fn on_role_change(&mut self) {
        self.stretch.has_role_changed = true;
    }

    /// Makes the next event begin an interval. After a snapshot, that gives the same intervals to a
    /// service that starts from it.
    pub(super) const fn end_interval(&mut self) {
        self.next = i64::MIN;
    }

    /// Starts a new interval at a log event, and returns the previous interval.
    pub(super) fn next(
        &mut self,
        position: i64,
        time: i64,
        unit: ClusterTimeUnit,
    ) -> DigestInterval {
        let length = unit.of_nanos(INTERVAL_NS);
        self.next = time
            .saturating_sub(time.rem_euclid(length))
            .saturating_add(length);
        let begun = DigestInterval {
            from: Some(position),
            ..DigestInterval::default()
        };
        std::mem::replace(&mut self.stretch, begun)
    }

    /// Adds a message that the service offers at `log_position` to the digest. Returns the
    /// message's hash, for [`Self::on_refused`].
    #[inline]
    pub(super) fn on_offer(&mut self, log_position: i64, to: Destination, message: &[u8]) -> u64 {
        if !self.is_enabled {
            self.capture(to, message);
            return 0;
        }
        let (kind, id) = match to {
            Destination::Session(id) => (1, id),
            Destination::Cluster => (2, 0),
            Destination::Timers => (3, 0),
            Destination::Nobody => (4, 0),
            Destination::Stream => (5, 0),
            Destination::Notified(id) => (6, id),
        };
        let begun = mix(mix(kind, id.cast_unsigned()), log_position.cast_unsigned());
        let name = hash(begun, message);
        if self.is_retry(log_position, name) {
            return name;
        }
        self.capture(to, message);
        self.stretch.has_responses |= matches!(to, Destination::Session(_));
        self.stretch.sent = self.stretch.sent.wrapping_add(1);
        self.stretch.digest = mix(self.stretch.digest, name);
        name
    }

    #[inline]
    fn capture(&mut self, to: Destination, message: &[u8]) {
        if let Some(captured) = &mut self.captured {
            Output::add(captured, to, message, &mut self.spare);
        }
    }

    fn is_retry(&mut self, log_position: i64, name: u64) -> bool {
        if self.refused_at != log_position {
            self.refused.clear();
        }
        let at = self.refused.iter().position(|refused| *refused == name);
        at.map(|at| self.refused.swap_remove(at)).is_some()
    }

    /// Records that the offer with this hash was refused and may be retried.
    #[cold]
    pub(super) fn on_refused(&mut self, log_position: i64, name: u64) {
        if self.is_enabled {
            self.refused_at = log_position;
            self.refused.push(name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{ClusterTimeUnit::*, *};

    fn wanted() -> OutputDigest {
        let mut answers = OutputDigest {
            is_enabled: true,
            ..OutputDigest::default()
        };
        answers.next(96, 10_000, Millis);
        answers
    }

    fn sent(offers: &[(i64, Destination, &[u8])]) -> DigestInterval {
        let mut answers = wanted();
        for (at, to, message) in offers {
            answers.on_offer(*at, *to, message);
        }
        answers.next(960, 11_000, Millis)
    }

    #[test]
    fn any_difference_in_position_destination_or_content_changes_the_digest() {
        let all: [&[(i64, Destination, &[u8])]; 9] = [
            &[],
            &[(128, Destination::Session(1), b"bid")],
            &[(160, Destination::Session(1), b"bid")],
            &[(128, Destination::Session(2), b"bid")],
            &[(128, Destination::Cluster, b"bid")],
            &[(128, Destination::Session(1), b"bie")],
            &[(128, Destination::Session(1), b"bid\0")],
            &[
                (128, Destination::Session(1), b"bid"),
                (128, Destination::Session(1), b""),
            ],
            &[
                (128, Destination::Session(1), b""),
                (128, Destination::Session(1), b"bid"),
            ],
        ];
        for (at, one) in all.iter().enumerate() {
            assert_eq!(sent(one), sent(one));
            for other in all.iter().skip(at.wrapping_add(1)) {
                assert_ne!(sent(one), sent(other), "{one:?} {other:?}");
            }
        }
    }

    /// Only the leader sends, so only its offers can be refused. Its service retries them, to one
    /// client or to several in turn, and must still get the same digest as a follower.
    #[test]
    fn a_retried_offer_counts_once() {
        let (first, second) = (
            (128, Destination::Session(1), b"a"),
            (128, Destination::Session(2), b"b"),
        );
        let mut leader = wanted();
        for (at, to, message) in [first, second] {
            let name = leader.on_offer(at, to, message);
            leader.on_refused(at, name);
        }
        for (at, to, message) in [second, first, first] {
            leader.on_offer(at, to, message);
        }
        let mut follower = wanted();
        for (at, to, message) in [first, second, first] {
            follower.on_offer(at, to, message);
        }
        assert_eq!(
            leader.next(960, 11_000, Millis),
            follower.next(960, 11_000, Millis)
        );
    }

    #[test]
    fn digest_intervals_begin_at_the_same_events_whenever_a_service_has_joined() {
        let mut early = wanted();
        let mut late = OutputDigest {
            is_enabled: true,
            ..OutputDigest::default()
        };
        assert!(!early.is_interval_over(10_999) && late.is_interval_over(10_400));
        assert_eq!(
            late.next(480, 10_400, Millis).from,
            None,
            "it has not seen all"
        );
        assert!(early.is_interval_over(11_005) && late.is_interval_over(11_005));
        assert_eq!(early.next(512, 11_005, Millis).from, Some(96));
        assert_eq!(
            late.next(512, 11_005, Millis).from,
            Some(480),
            "not comparable"
        );
        assert_eq!(
            early.next(640, 12_500, Millis),
            late.next(640, 12_500, Millis)
        );
    }

    #[test]
    fn a_digest_interval_lasts_a_second_in_every_time_unit() {
        for (unit, second) in [
            (Millis, 1_000),
            (Micros, 1_000_000),
            (Nanos, 1_000_000_000_i64),
        ] {
            let mut answers = wanted();
            answers.next(96, 0, unit);
            assert!(
                !answers.is_interval_over(second.saturating_sub(1)),
                "{unit:?}"
            );
            assert!(answers.is_interval_over(second), "{unit:?}");
        }
    }
}
