//! A proof type which shows that the local archive has recorded the log up to a position.

/// A position up to which the local archive has recorded the log, in bytes.
///
/// An AppendPosition can be built from nothing else (spec 09 §19.1.4), so a follower can't acknowledge what it only received. Makers: the recorder when a
/// write has completed, and the one reader of its `rec-pos` counter or stop position.
///
/// ```
/// # use taranis_cluster::recorded::Recorded;
/// # fn acknowledge(proof: Recorded) -> i64 { proof.position() }
/// acknowledge(Recorded::NOTHING);
/// ```
/// The same with a number, and by the makers' way, does not compile:
/// ```compile_fail
/// # use taranis_cluster::recorded::Recorded;
/// # fn acknowledge(proof: Recorded) -> i64 { proof.position() }
/// acknowledge(Recorded(0));
/// ```
/// ```compile_fail
/// # use taranis_cluster::recorded::Recorded;
/// # fn acknowledge(proof: Recorded) -> i64 { proof.position() }
/// acknowledge(Recorded::completed(0));
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Recorded(i64);

/// The doc test names it: were it only renamed, the test would still fail to compile.
const _: fn(i64) -> Recorded = Recorded::completed;

impl Recorded {
    /// Of an empty log nothing has to be recorded.
    pub const NOTHING: Self = Self(0);

    /// For the recorder's completion and the reader of the recording counter alone.
    pub(crate) const fn completed(position: i64) -> Self {
        Self(position)
    }

    /// The position in bytes.
    #[must_use]
    pub const fn position(self) -> i64 {
        self.0
    }
}

impl From<taranis_archive::recorder::Recorded> for Recorded {
    fn from(recorded: taranis_archive::recorder::Recorded) -> Self {
        Self(recorded.position())
    }
}
