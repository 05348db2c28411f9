//! The backoff for retrying a publication or destination for another member after the driver has
//! rejected it.

/// Between two tries at least.
const LEAST_NS: i64 = 1_000_000_000;
/// Times that it took to be refused: the pause for a member that is away.
const LONG_PAUSE: i64 = 9;

/// The next try. A driver does what it is asked one after the other: a name that it looks up for long, and in vain, must not keep all others waiting for most of
/// the time. A member that is heard has its name back, most likely.
#[derive(Clone, Copy, Debug)]
pub(super) struct Retry {
    of_absent_ns: i64,
    of_present_ns: i64,
}

impl Retry {
    /// Of what was never tried.
    pub(super) const AT_ONCE: Self = Self {
        of_absent_ns: i64::MIN,
        of_present_ns: i64::MIN,
    };

    /// Of what was refused.
    pub(super) fn after(asked_ns: i64, refused_ns: i64) -> Self {
        let took_ns = refused_ns.saturating_sub(asked_ns);
        let at = |pause_ns: i64| refused_ns.saturating_add(pause_ns.max(LEAST_NS));
        Self {
            of_absent_ns: at(took_ns.saturating_mul(LONG_PAUSE)),
            of_present_ns: at(took_ns),
        }
    }

    /// Whether it is time; `is_there`: the member was heard lately.
    pub(super) fn is_due(self, now_ns: i64, is_there: bool) -> bool {
        now_ns >= self.of_absent_ns || is_there && now_ns >= self.of_present_ns
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: i64 = 1_000_000_000;

    #[test]
    fn a_name_that_takes_long_is_looked_up_less_often_until_its_member_is_heard() {
        assert!(Retry::AT_ONCE.is_due(0, false));
        let quick = Retry::after(0, 1);
        assert!(!quick.is_due(SECOND, true) && quick.is_due(SECOND + 1, false));
        let slow = Retry::after(0, 10 * SECOND);
        assert!(!slow.is_due(99 * SECOND, false) && slow.is_due(100 * SECOND, false));
        assert!(!slow.is_due(19 * SECOND, true) && slow.is_due(20 * SECOND, true));
    }
}
