//! The table in which a component keeps its publications or images.

use std::collections::BTreeSet;

use taranis_runtime::idmap::IdMap;

use super::links::{Place, Source};
use crate::driver::conductor::{
    context::Context,
    rounds::{Rounds, Slice},
};

/// Streams by id, with an index by stream id and session id, and the schedule of their periodic
/// checks. A stream is on the conductor's agenda of visits, and its log buffer is pre-faulted, as
/// long as it is in a table.
#[derive(Debug)]
pub(crate) struct StreamTable<T> {
    streams: IdMap<T>,
    /// The place, stream id, session id and id of each stream.
    index: BTreeSet<(Place, i32, i32, i64)>,
    rounds: Rounds,
}

impl<T> Default for StreamTable<T> {
    fn default() -> Self {
        Self {
            streams: IdMap::new(),
            index: BTreeSet::new(),
            rounds: Rounds::default(),
        }
    }
}

impl<T: Source> StreamTable<T> {
    pub(crate) fn insert(&mut self, context: &mut Context, stream: T) {
        let (log, position) = stream.log();
        let key @ (.., id) = key_of(&stream);
        context.prefaults.add(id, log, position);
        self.streams.insert(id, stream);
        self.index.insert(key);
        self.rounds.insert(id);
        context.visits.add(id);
    }

    pub(crate) fn remove(&mut self, context: &mut Context, id: i64) -> Option<T> {
        let stream = self.streams.remove(id)?;
        self.index.remove(&key_of(&stream));
        self.rounds.remove(id);
        context.visits.remove(id);
        context.prefaults.remove(id);
        Some(stream)
    }

    pub(crate) fn get(&self, id: i64) -> Option<&T> {
        self.streams.get(id)
    }

    pub(crate) fn get_mut(&mut self, id: i64) -> Option<&mut T> {
        self.streams.get_mut(id)
    }

    /// Returns the streams with this stream id, of one session or of all.
    pub(crate) fn find(
        &self,
        place: Place,
        stream_id: i32,
        session_id: Option<i32>,
    ) -> impl Iterator<Item = &T> {
        let (first, last) = session_id.map_or((i32::MIN, i32::MAX), |id| (id, id));
        let keys = (place, stream_id, first, i64::MIN)..=(place, stream_id, last, i64::MAX);
        self.index
            .range(keys)
            .filter_map(|key| self.streams.get(key.3))
    }

    /// Like [`Self::find`], but returns the ids, in ascending order.
    pub(crate) fn ids(&self, place: Place, stream_id: i32, session_id: Option<i32>) -> Vec<i64> {
        let found = self.find(place, stream_id, session_id);
        let mut ids: Vec<i64> = found.map(|one| one.stream().id).collect();
        ids.sort_unstable();
        ids
    }

    pub(crate) fn deadline_ns(&self) -> i64 {
        self.rounds.deadline_ns()
    }

    /// Returns the streams whose periodic check is due in this duty cycle.
    pub(crate) fn due(&mut self, context: &Context) -> Slice {
        self.rounds
            .slice(context.now_ns(), context.settings.timer_interval.0)
    }
}

fn key_of(source: &impl Source) -> (Place, i32, i32, i64) {
    let stream = source.stream();
    (stream.place, stream.stream_id, stream.session_id, stream.id)
}
