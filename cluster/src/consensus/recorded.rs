//! A proof type which shows that the local archive has recorded the log up to a position.

/// Proof that the local archive has recorded the log up to a position.
///
/// An `AppendPosition` message can be built only from this type (spec 09 §19.1.4), so a follower
/// cannot acknowledge data that it has received but not recorded. It is created only by the
/// recorder when a write completes, and by the single reader of the recording's `rec-pos` counter
/// or stop position.
///
/// ```
/// # use taranis_cluster::consensus::recorded::Recorded;
/// # fn acknowledge(proof: Recorded) -> i64 { proof.position() }
/// acknowledge(Recorded::NOTHING);
/// ```
/// The constructors from a plain number are private to this crate:
/// ```compile_fail
/// # use taranis_cluster::consensus::recorded::Recorded;
/// # fn acknowledge(proof: Recorded) -> i64 { proof.position() }
/// acknowledge(Recorded(0));
/// ```
/// ```compile_fail
/// # use taranis_cluster::consensus::recorded::Recorded;
/// # fn acknowledge(proof: Recorded) -> i64 { proof.position() }
/// acknowledge(Recorded::completed(0));
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Recorded(i64);

/// Keeps the `compile_fail` doc test meaningful: if this constructor were renamed, the test would
/// pass for the wrong reason.
const _: fn(i64) -> Recorded = Recorded::completed;

impl Recorded {
    /// The position of an empty log, which needs no proof.
    pub const NOTHING: Self = Self(0);

    /// Creates the proof. Call this only for a completed write or a value of the recording counter.
    pub(crate) const fn completed(position: i64) -> Self {
        Self(position)
    }

    /// Returns the log position in bytes.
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
