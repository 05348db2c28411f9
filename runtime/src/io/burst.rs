//! Adaptive batch sizing for receives from a socket. A batch starts at one datagram and grows while
//! datagrams keep arriving.

/// The maximum number of receives from one socket per duty cycle.
pub(crate) const RECEIVES_PER_SOCKET: usize = 16;

/// The number of receives to attempt on a socket in one duty cycle. It starts at one, because a
/// receive that finds no datagram has a cost too.
#[derive(Default)]
pub(crate) struct Burst {
    turn: usize,
    requested: usize,
    filled: usize,
}

impl Burst {
    /// Returns the batch size for duty cycle number `turn`. The size doubles, up to
    /// [`RECEIVES_PER_SOCKET`], if every receive of the previous batch returned data. Otherwise it
    /// drops to the number of receives that returned data, or to one if a duty cycle was skipped.
    pub(super) fn next(&mut self, turn: usize) -> usize {
        let next = match self.filled {
            _ if self.turn.wrapping_add(1) != turn => 0,
            filled if filled == self.requested => filled * 2,
            filled => filled,
        };
        self.turn = turn;
        self.filled = 0;
        self.requested = next.clamp(1, RECEIVES_PER_SOCKET);
        self.requested
    }

    /// Returns whether a receive of the last batch found no datagram.
    pub(super) fn has_emptied_socket(&self) -> bool {
        self.filled < self.requested
    }

    /// Forgets the last batch, because the socket is polled from now on.
    pub(super) fn reset(&mut self) {
        *self = Self::default();
    }

    /// Records that a receive returned data.
    pub(super) fn came(&mut self) {
        self.filled += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_grows_while_it_is_filled_and_shrinks_at_once() {
        let (mut burst, mut turn) = (Burst::default(), 0);
        let mut next = |came: usize, turns: usize| {
            (0..came).for_each(|_| burst.came());
            turn += turns;
            burst.next(turn)
        };
        assert_eq!([0, 1, 2, 4, 8].map(|came| next(came, 1)), [1, 2, 4, 8, 16]);
        assert_eq!([16, 5, 0, 0].map(|came| next(came, 1)), [16, 5, 1, 1]);
        assert_eq!([1, 2].map(|came| next(came, 1)), [2, 4]);
        assert_eq!(next(4, 2), 1, "a turn without");
    }
}
