//! Adds a publication or destination for another member, and tries again with a backoff if the driver
//! rejects it.

use taranis_transport::client::{ClientError, Pending};

/// The minimum time between two attempts.
const LEAST_NS: i64 = 1_000_000_000;
/// For an absent member, the pause is this multiple of the time that the failed attempt took.
const LONG_PAUSE: i64 = 9;

/// A publication or destination for another member.
#[derive(Debug)]
pub(crate) enum Link<T> {
    /// It has yet to be requested from the driver.
    Missing(Retry),
    Adding {
        since_ns: i64,
        pending: Pending<T>,
    },
    Added(T),
}

impl<T> Link<T> {
    pub(crate) const fn new() -> Self {
        Self::Missing(Retry::AT_ONCE)
    }

    #[inline]
    pub(super) const fn get(&self) -> Option<&T> {
        match self {
            Self::Added(added) => Some(added),
            Self::Missing(_) | Self::Adding { .. } => None,
        }
    }

    /// Makes the request with `add` if that is due, which is sooner if it `is_urgent`, or polls for the
    /// driver's response.
    pub(crate) fn poll(
        &mut self,
        now_ns: i64,
        is_urgent: bool,
        add: impl FnOnce() -> Result<Pending<T>, ClientError>,
    ) -> Result<(), ClientError> {
        match self {
            Self::Missing(retry) if retry.is_due(now_ns, is_urgent) => {
                *retry = Retry::after(now_ns, now_ns);
                let (since_ns, pending) = (now_ns, add()?);
                *self = Self::Adding { since_ns, pending };
            }
            Self::Adding { since_ns, pending } => match pending.poll() {
                Ok(Some(added)) => *self = Self::Added(added),
                Ok(None) => {}
                Err(error) => {
                    *self = Self::Missing(Retry::after(*since_ns, now_ns));
                    return Err(error);
                }
            },
            Self::Missing(_) | Self::Added(_) => {}
        }
        Ok(())
    }
}

/// The time of the next attempt.
///
/// A slow name lookup blocks Aeron's drivers, and ours if it runs on a single thread, so it must not
/// run most of the time. If the member is sending messages, its name probably resolves again, so
/// the pause is shorter.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Retry {
    of_absent_ns: i64,
    of_present_ns: i64,
}

impl Retry {
    /// The value before the first attempt, which is due immediately.
    const AT_ONCE: Self = Self {
        of_absent_ns: i64::MIN,
        of_present_ns: i64::MIN,
    };

    /// Schedules the retry of a request that was made at `requested_ns` and rejected at
    /// `refused_ns`.
    fn after(requested_ns: i64, refused_ns: i64) -> Self {
        let took_ns = refused_ns.saturating_sub(requested_ns);
        let at = |pause_ns: i64| refused_ns.saturating_add(pause_ns.max(LEAST_NS));
        Self {
            of_absent_ns: at(took_ns.saturating_mul(LONG_PAUSE)),
            of_present_ns: at(took_ns),
        }
    }

    /// Whether the retry is due. `is_there` says whether the member has recently sent a message.
    fn is_due(self, now_ns: i64, is_there: bool) -> bool {
        now_ns >= self.of_absent_ns || is_there && now_ns >= self.of_present_ns
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: i64 = 1_000_000_000;

    #[test]
    fn a_slow_name_is_resolved_less_often_until_its_member_is_heard_from() {
        assert!(Retry::AT_ONCE.is_due(0, false));
        let quick = Retry::after(0, 1);
        assert!(!quick.is_due(SECOND, true) && quick.is_due(SECOND + 1, false));
        let slow = Retry::after(0, 10 * SECOND);
        assert!(!slow.is_due(99 * SECOND, false) && slow.is_due(100 * SECOND, false));
        assert!(!slow.is_due(19 * SECOND, true) && slow.is_due(20 * SECOND, true));
    }
}
