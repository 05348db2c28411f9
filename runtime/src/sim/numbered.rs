//! A table for the simulator's threads and sockets, which every round looks up many times.

use std::{marker::PhantomData, ops::Index};

/// A map whose keys count up from 0. A lookup is one index, and iteration is in the order of keys.
pub(super) struct Numbered<K, V> {
    slots: Vec<Option<Box<V>>>,
    key: PhantomData<K>,
}

impl<K: Into<u64>, V> Numbered<K, V> {
    pub(super) const fn new() -> Self {
        Self {
            slots: Vec::new(),
            key: PhantomData,
        }
    }

    pub(super) fn get(&self, key: K) -> Option<&V> {
        self.slots.get(key.into() as usize)?.as_deref()
    }

    pub(super) fn get_mut(&mut self, key: K) -> Option<&mut V> {
        self.slots.get_mut(key.into() as usize)?.as_deref_mut()
    }

    pub(super) fn insert(&mut self, key: K, value: Box<V>) {
        let at = key.into() as usize;
        if self.slots.len() <= at {
            self.slots.resize_with(at + 1, || None);
        }
        self.slots[at] = Some(value);
    }

    pub(super) fn remove(&mut self, key: K) -> Option<Box<V>> {
        self.slots.get_mut(key.into() as usize)?.take()
    }

    /// Removes the values that `is_removed` selects, and returns them with their keys' numbers.
    pub(super) fn remove_if(&mut self, is_removed: impl Fn(&V) -> bool) -> Vec<(u64, Box<V>)> {
        let slots = (0..).zip(&mut self.slots);
        let removed =
            slots.filter_map(|(key, slot)| Some((key, slot.take_if(|it| is_removed(it))?)));
        removed.collect()
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &V> {
        self.slots.iter().filter_map(Option::as_deref)
    }

    pub(super) fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.slots.iter_mut().filter_map(Option::as_deref_mut)
    }
}

impl<K: Into<u64>, V> Index<K> for Numbered<K, V> {
    type Output = V;

    fn index(&self, key: K) -> &V {
        self.get(key).expect("the key is in the table")
    }
}
