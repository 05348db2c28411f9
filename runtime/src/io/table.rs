//! A bounded slot table for an agent's sockets and files. Each slot has a generation, so that stale
//! handles are detected.

use super::ticket::Full;

/// The number of slots that are allocated in advance. A table grows beyond that on demand.
const RESERVED: u16 = 1024;

/// A table of slots with generation numbers, which reveal a handle to a released slot as stale.
#[derive(Debug)]
pub(crate) struct Slots {
    what: &'static str,
    limit: usize,
    generations: Vec<u16>,
    used: Vec<bool>,
}

impl Slots {
    pub(crate) fn new(what: &'static str, limit: u16) -> Self {
        Self {
            what,
            limit: limit.into(),
            generations: Vec::with_capacity(limit.min(RESERVED).into()),
            used: Vec::with_capacity(limit.min(RESERVED).into()),
        }
    }

    /// Allocates the lowest free slot, and returns its index and generation.
    pub(crate) fn take(&mut self) -> Result<(u16, u16), Full> {
        let slot = self.used.iter().take_while(|used| **used).count();
        if slot == self.limit {
            return Err(Full {
                what: self.what,
                limit: self.limit,
            });
        }
        if slot == self.used.len() {
            self.used.push(false);
            self.generations.push(0);
        }
        self.used[slot] = true;
        Ok((slot as u16, self.generations[slot]))
    }

    pub(crate) fn holds(&self, slot: u16, generation: u16) -> bool {
        let at = usize::from(slot);
        self.used.get(at) == Some(&true) && self.generations[at] == generation
    }

    /// Frees a slot; its handles are stale from now on.
    pub(crate) fn give_back(&mut self, slot: u16) {
        let at = usize::from(slot);
        self.used[at] = false;
        self.generations[at] = self.generations[at].wrapping_add(1);
    }
}

/// Stores `value` in a backend's table that is indexed by slot, which grows as needed.
pub(crate) fn put<T>(table: &mut Vec<Option<T>>, slot: u16, value: T) {
    let at = usize::from(slot);
    if table.len() <= at {
        table.resize_with(at + 1, || None);
    }
    table[at] = Some(value);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reused_slot_has_a_new_generation() {
        let mut slots = Slots::new("sockets", 2);
        let first = slots.take().unwrap();
        let second = slots.take().unwrap();
        assert_eq!(
            slots.take().unwrap_err(),
            Full {
                what: "sockets",
                limit: 2
            }
        );
        slots.give_back(first.0);
        assert!(!slots.holds(first.0, first.1));
        assert!(slots.holds(second.0, second.1));
        let again = slots.take().unwrap();
        assert_eq!(again.0, first.0);
        assert_ne!(again.1, first.1);
    }
}
