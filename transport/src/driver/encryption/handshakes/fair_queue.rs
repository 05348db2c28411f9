//! The order in which the worker takes its tasks (spec 03 §11.6).

use std::collections::{BTreeMap, VecDeque};

/// While preferred items wait, the others get one turn in this many.
const TURNS: u32 = 8;

/// A queue of items in lanes, which take turns. Preferred lanes come first, but starve no other.
pub(crate) struct FairQueue<L, T> {
    preferred: RoundRobin<L, T>,
    others: RoundRobin<L, T>,
    turn: u32,
}

struct RoundRobin<L, T> {
    /// The lanes that have items.
    lanes: BTreeMap<L, VecDeque<T>>,
    order: VecDeque<L>,
}

impl<L: Copy + Ord, T> FairQueue<L, T> {
    pub(crate) fn new() -> Self {
        let empty = || RoundRobin {
            lanes: BTreeMap::new(),
            order: VecDeque::new(),
        };
        Self {
            preferred: empty(),
            others: empty(),
            turn: 0,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.preferred.order.is_empty() && self.others.order.is_empty()
    }

    pub(crate) fn push(&mut self, lane: L, is_preferred: bool, item: T) {
        let RoundRobin { lanes, order } = match is_preferred {
            true => &mut self.preferred,
            false => &mut self.others,
        };
        let items = lanes.entry(lane).or_default();
        if items.is_empty() {
            order.push_back(lane);
        }
        items.push_back(item);
    }

    pub(crate) fn pop(&mut self) -> Option<T> {
        let (first, second) = match self.turn + 1 {
            TURNS => (&mut self.others, &mut self.preferred),
            _ => (&mut self.preferred, &mut self.others),
        };
        let item = first.pop().or_else(|| second.pop())?;
        self.turn = (self.turn + 1) % TURNS;
        Some(item)
    }
}

impl<L: Copy + Ord, T> RoundRobin<L, T> {
    fn pop(&mut self) -> Option<T> {
        let lane = self.order.pop_front()?;
        let items = self.lanes.get_mut(&lane)?;
        let item = items.pop_front();
        if items.is_empty() {
            self.lanes.remove(&lane);
        } else {
            self.order.push_back(lane);
        }
        item
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lanes_take_turns_and_preferred_ones_come_first_without_starving_the_others() {
        let mut queue = FairQueue::new();
        for lane in "aaabMMMMMMMMN".chars() {
            queue.push(lane, lane.is_uppercase(), lane);
        }
        let order: String = std::iter::from_fn(|| queue.pop()).collect();
        assert_eq!(order, "MNMMMMMaMMbaa");
        assert!(queue.is_empty());
    }
}
