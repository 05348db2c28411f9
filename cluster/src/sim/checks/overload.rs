//! The invariant that a client's flood keeps no other client waiting for long.

/// The longest wait for an answer while an overload is the only fault.
pub(crate) const OVERLOAD_WAIT_NS: u64 = 1_000_000_000;

/// What disturbs the cluster at one moment.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trouble {
    None,
    OnlyOverload,
    /// Another fault is in effect, or a voter has not recovered from one.
    Other,
}

#[derive(Default)]
pub(crate) struct OverloadCheck {
    /// The number of answered bids at the last check.
    answered: usize,
    /// Whether the client has been answered since the last other trouble. Otherwise it may still be
    /// reconnecting.
    is_served: bool,
    /// Since when the client has waited for its next answer during an overload.
    waits_since_ns: Option<u64>,
}

impl OverloadCheck {
    /// Returns for how long an overload alone has kept the client without an answer.
    pub(crate) fn waited_ns(
        &mut self,
        now_ns: u64,
        trouble: Trouble,
        answered: usize,
        is_waiting: bool,
    ) -> u64 {
        let has_answer = answered > std::mem::replace(&mut self.answered, answered);
        self.is_served = trouble != Trouble::Other && (self.is_served || has_answer);
        let counts = trouble == Trouble::OnlyOverload && self.is_served && is_waiting;
        let before = self.waits_since_ns.filter(|_| !has_answer);
        self.waits_since_ns = counts.then(|| before.unwrap_or(now_ns));
        self.waits_since_ns.map_or(0, |since_ns| now_ns - since_ns)
    }
}

#[cfg(test)]
mod tests {
    use super::{Trouble::*, *};

    #[test]
    fn a_wait_counts_in_an_overload_once_the_client_has_been_answered_after_other_trouble() {
        let mut check = OverloadCheck::default();
        let steps = [
            (None, 0, 0),
            (OnlyOverload, 0, 0),
            (OnlyOverload, 0, 0),
            (OnlyOverload, 1, 0),
            (OnlyOverload, 1, 1),
            (OnlyOverload, 1, 2),
            (OnlyOverload, 2, 0),
            (Other, 2, 0),
            (OnlyOverload, 2, 0),
            (OnlyOverload, 2, 0),
            (OnlyOverload, 3, 0),
            (OnlyOverload, 3, 1),
            (None, 3, 0),
            (OnlyOverload, 3, 0),
            (OnlyOverload, 3, 1),
        ];
        for (now_ns, (trouble, answered, waited_ns)) in (0..).zip(steps) {
            assert_eq!(check.waited_ns(now_ns, trouble, answered, true), waited_ns);
        }
    }
}
