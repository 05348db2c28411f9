//! Checks that the client's history respects real time.
//!
//! The service gives each bid (client request) the next number, like a fetch-and-increment
//! register. A history of such a register is linearizable if the numbers are 1, 2, 3 and so on, and
//! if every bid has a greater number than all bids that were answered before it was first sent.
//! `demo::verify` checks the first condition at the end of a run, and this module checks the second
//! one at each answer.

/// The invocations and responses of one client.
#[derive(Debug, Default)]
pub(crate) struct RealTimeOrder {
    /// For each bid, the greatest number that had been answered when the bid was first sent.
    lower_bounds: Vec<i64>,
    greatest: i64,
}

impl RealTimeOrder {
    /// Records that a bid was sent. Bids are first sent in the order of their ids, and a resend is
    /// not a new invocation.
    pub(crate) fn on_sent(&mut self, id: usize) {
        if id == self.lower_bounds.len() {
            self.lower_bounds.push(self.greatest);
        }
    }

    /// Returns a description of the violation if the answer is not linearizable.
    pub(crate) fn on_answer(&mut self, id: i64, number: i64) -> Option<String> {
        self.greatest = self.greatest.max(number);
        let bound = usize::try_from(id).ok();
        match bound.and_then(|id| self.lower_bounds.get(id)) {
            None => Some(format!("bid {id} was answered before it was sent")),
            Some(bound) if number <= *bound => Some(format!(
                "the history is not linearizable: bid {id} has number {number}, but it was first \
                 sent after number {bound} had been answered"
            )),
            Some(_) => None,
        }
    }

    /// Returns the greatest number that a bid or a read has returned.
    pub(crate) const fn greatest(&self) -> i64 {
        self.greatest
    }

    /// Records that a read has returned `number`, which later bids and reads must respect.
    ///
    /// # Errors
    /// Describes the violation if fewer bids have been sent.
    pub(crate) fn on_read(&mut self, number: i64) -> Result<(), String> {
        self.greatest = self.greatest.max(number);
        let sent = self.lower_bounds.len() as i64;
        if number > sent {
            return Err(format!(
                "a read returned {number} bids, but {sent} were sent"
            ));
        }
        Ok(())
    }

    /// Forgets the answered numbers above `kept`. A power cut may have lost them, so the cluster
    /// may assign them again.
    pub(crate) fn forget_above(&mut self, kept: i64) {
        for bound in self.lower_bounds.iter_mut().chain([&mut self.greatest]) {
            *bound = kept.min(*bound);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrent_bids_may_be_applied_in_any_order() {
        let mut order = RealTimeOrder::default();
        order.on_sent(0);
        order.on_sent(1);
        assert_eq!(order.on_answer(1, 2), None);
        order.on_sent(0);
        assert_eq!(order.on_answer(0, 1), None);
    }

    #[test]
    fn a_bid_that_overtakes_an_answered_one_is_found_unless_that_one_may_be_lost() {
        let mut order = RealTimeOrder::default();
        order.on_sent(0);
        assert_eq!(order.on_answer(0, 2), None);
        order.on_sent(1);
        let violation = order.on_answer(1, 1).unwrap();
        assert!(violation.contains("not linearizable"), "{violation}");
        order.forget_above(0);
        assert_eq!(order.on_answer(1, 1), None);
        assert!(order.on_answer(2, 3).is_some());
    }
}
