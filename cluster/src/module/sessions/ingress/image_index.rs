//! An index from ingress images to the ids of their sessions or connect requests.

use std::collections::BTreeSet;

/// Pairs of an image's correlation id and a session id.
#[derive(Debug, Default)]
pub(crate) struct ImageIndex {
    sorted: BTreeSet<(i64, i64)>,
    /// The pairs added since the last lookup or removal. A client's message can add a pair, and
    /// must not allocate.
    added: Vec<(i64, i64)>,
}

impl ImageIndex {
    /// Makes room to add `count` pairs, and to look up the present ones, without allocating.
    pub(crate) fn reserve(&mut self, count: usize) {
        self.sorted();
        self.added.reserve(count);
    }

    /// Adds a pair. Does nothing if there is no image.
    pub(crate) fn add(&mut self, image: Option<i64>, id: i64) {
        self.added.extend(image.map(|image| (image, id)));
    }

    /// Removes a pair. Does nothing if there is no image.
    pub(crate) fn remove(&mut self, image: Option<i64>, id: i64) {
        if let Some(image) = image {
            self.sorted().remove(&(image, id));
        }
    }

    pub(crate) fn clear(&mut self) {
        self.sorted.clear();
        self.added.clear();
    }

    pub(crate) fn contains(&self, image: i64, id: i64) -> bool {
        self.sorted.contains(&(image, id)) || self.added.contains(&(image, id))
    }

    /// Returns the ids that belong to an image, in ascending order.
    pub(crate) fn ids(&mut self, image: i64) -> impl Iterator<Item = i64> {
        let pairs = self.sorted().range((image, i64::MIN)..=(image, i64::MAX));
        pairs.map(|&(_, id)| id)
    }

    fn sorted(&mut self) -> &mut BTreeSet<(i64, i64)> {
        self.sorted.extend(self.added.drain(..));
        &mut self.sorted
    }
}
