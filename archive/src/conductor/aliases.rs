//! Finds the channels that contain `alias=NAME`, without a walk over all of them. A feed may have a named recording for
//! each of its instruments, and its clients search for each name.

use std::collections::BTreeSet;

const PREFIX: &str = "alias=";
/// The most channels that a search returns. A walk suits a part that more of them contain.
const FOUND_MAX: usize = 256;

/// The ids of channels, by all that follows each `alias=` in them.
#[derive(Debug, Default)]
pub(super) struct AliasIndex(BTreeSet<(Box<str>, i64)>);

impl AliasIndex {
    pub(super) fn insert(&mut self, id: i64, channel: &str) {
        self.0.extend(keys(id, channel));
    }

    pub(super) fn remove(&mut self, id: i64, channel: &str) {
        keys(id, channel).for_each(|key| _ = self.0.remove(&key));
    }

    /// Returns the ids of the channels that contain `part` in ascending order, or `None` if that takes a walk.
    pub(super) fn find(&self, part: &str) -> Option<Vec<i64>> {
        let name = part.strip_prefix(PREFIX)?;
        let later = self.0.range((name.into(), i64::MIN)..);
        let found = later.take_while(|it| it.0.starts_with(name));
        let mut ids = Vec::from_iter(found.map(|it| it.1).take(FOUND_MAX + 1));
        (ids.len() <= FOUND_MAX).then(|| {
            ids.sort_unstable();
            ids.dedup();
            ids
        })
    }
}

fn keys(id: i64, channel: &str) -> impl Iterator<Item = (Box<str>, i64)> {
    let places = channel.match_indices(PREFIX);
    places.map(move |(at, _)| (channel[at + PREFIX.len()..].into(), id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_search_finds_what_a_walk_would_or_asks_for_one() {
        const WORDS: [&str; 6] = [PREFIX, "a", "b", "é", "|", "="];
        let mut rng = fastrand::Rng::with_seed(1);
        let mut text = |words| String::from_iter((0..words).map(|_| WORDS[rng.usize(..6)]));
        let mut channels = Vec::from_iter((0..600).map(|id| (id, text(9))));
        let mut index = AliasIndex::default();
        channels.iter().for_each(|(id, it)| index.insert(*id, it));
        for (id, channel) in channels.extract_if(.., |it| it.0 % 3 == 0) {
            index.remove(id, &channel);
        }
        for round in 0..900 {
            let part = PREFIX.to_owned() + &text(1 + round % 3);
            let walked = channels.iter().filter(|it| it.1.contains(&part));
            assert_eq!(index.find(&part), Some(walked.map(|it| it.0).collect()));
        }
        assert_eq!([PREFIX, "a"].map(|it| index.find(it)), [None, None]);
    }
}
