//! Checkpoints, which record what a service has made of the log (09 §19.4 Y). A member compares a
//! replay with them. Aeron's members and services ignore these messages (08 §1.1).

use taranis_runtime::sbe;

use super::codecs::CLUSTER;

/// The `from_position` of the checkpoint that follows the loading of a snapshot, and has no output.
pub(crate) const NO_RANGE: i64 = -1;

/// Each hash has a number, and its digests form a series of their own. Their `service_id` is the service's plus
/// this many times that number. The number of a service's own `digest` is 0.
pub(crate) const HASH_FACTOR: i32 = 16;
/// What the hash of a typed service's whole state adds to the `service_id`. The hashes 1 and 2 occur only in
/// checkpoints that were stored in format 7 or before.
pub(crate) const WHOLE_STATE: i32 = 3 * HASH_FACTOR;

/// Returns the series of a service, its own `digest` first.
pub(crate) fn series_of(service_id: i32) -> impl Iterator<Item = i32> {
    (0..=WHOLE_STATE / HASH_FACTOR).map(move |hash| service_id + hash * HASH_FACTOR)
}

/// The version of a state digest that covers only the output stream. A later build can therefore add
/// a `digest` function without a difference.
pub(crate) const STREAM_ONLY: u16 = u16::MAX;

sbe::messages! {
    schema CLUSTER;

    /// The digests of a service after the event that ends at `position`.
    Checkpoint = 1060, block 47 {
        /// The position after the first event of the digest interval, or [`NO_RANGE`].
        from_position: i64,
        position: i64,
        /// The cluster time of the event. It tells apart two logs that use the same positions.
        timestamp: i64,
        /// A digest of the output in the interval so far.
        output: i64,
        state: Option<i64>,
        service_id: i32,
        digest_version: u16,
        /// 1 if the output includes a response to a client.
        has_responses: u8,
    }

    /// A request for a checkpoint at a position: to a leader for its stored one, or to a service
    /// that is about to replay the log.
    CheckpointQuery = 1061, block 24 {
        timestamp: i64,
        position: i64,
        service_id: i32,
        member_id: i32,
    }

    /// A leader's answer to a [`CheckpointQuery`].
    CheckpointAnswer<'a> = 1062, block 12 {
        position: i64,
        service_id: i32,
        ;
        /// The first [`Checkpoint`] at or after the event of the query, or nothing.
        checkpoint: &'a [u8],
    }
}

/// Whether two checkpoints agree. A field is `None` if they cannot be compared in that respect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Agreement {
    pub(crate) state: Option<bool>,
    pub(crate) output: Option<bool>,
}

impl Checkpoint {
    /// Returns the place of this checkpoint in the order of one service's checkpoints.
    pub(crate) const fn place(&self) -> (i64, i64) {
        (self.timestamp, self.position)
    }

    /// Returns whether this is the digest of a typed service's whole state, which has no output.
    pub(crate) const fn is_of_whole_state(&self) -> bool {
        self.service_id >= HASH_FACTOR
    }

    /// Returns whether this has a digest of the service's own state.
    pub(crate) const fn covers_state(&self) -> bool {
        self.state.is_some() && self.digest_version != STREAM_ONLY
    }

    /// Returns whether this checkpoint covers the same interval as `earlier`, and more of it.
    pub(crate) fn extends(&self, earlier: &Self) -> bool {
        self.from_position == earlier.from_position
            && self.from_position != NO_RANGE
            && self.place() > earlier.place()
    }

    /// Compares two checkpoints, if they follow the same event.
    pub(crate) fn compare(&self, other: &Self) -> Option<Agreement> {
        let states = self.state.zip(other.state);
        let states = states.filter(|_| self.digest_version == other.digest_version);
        // A service may respond only while it leads, and a replay is never a leader's.
        let has_same_range = self.from_position == other.from_position
            && self.from_position != NO_RANGE
            && self.has_responses == other.has_responses;
        (self.place() == other.place()).then(|| Agreement {
            state: states.map(|(one, other)| one == other),
            output: has_same_range.then_some(self.output == other.output),
        })
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) const SAMPLE: Checkpoint = Checkpoint {
        from_position: 96,
        position: 960,
        timestamp: 7,
        output: 1,
        state: Some(2),
        service_id: 0,
        digest_version: 0,
        has_responses: 1,
    };

    #[test]
    fn only_what_covers_the_same_events_in_the_same_way_is_compared() {
        let after = |change: fn(&mut Checkpoint)| {
            let mut other = SAMPLE;
            (other.output, other.state) = (3, Some(4));
            change(&mut other);
            SAMPLE.compare(&other).map(|it| (it.state, it.output))
        };
        let differs = Some(false);
        assert_eq!(after(|it| *it = SAMPLE), Some((Some(true), Some(true))));
        assert_eq!(after(|_| {}), Some((differs, differs)));
        assert_eq!(after(|it| it.position += 32), None);
        assert_eq!(after(|it| it.timestamp += 1), None);
        assert_eq!(after(|it| it.from_position = 192), Some((differs, None)));
        assert_eq!(after(|it| it.has_responses = 0), Some((differs, None)));
        assert_eq!(after(|it| it.digest_version = 1), Some((None, differs)));
        assert_eq!(after(|it| it.state = None), Some((None, differs)));
    }
}
