//! A position type which proves that the local archive has recorded a stream up to that position.

/// A position, in bytes, up to which the local archive has recorded a stream.
///
/// An `AppendPosition` can only be built from this type (spec 09 §19.1.4), so a follower cannot
/// acknowledge data that it has merely received. Values come only from the recorder, when a write
/// has completed, and from the reader of its `rec-pos` counter ([`RecPos`](super::RecPos)).
///
/// ```compile_fail,E0423
/// let forged = taranis_archive::recorder::Recorded(4096);
/// ```
/// ```compile_fail,E0624
/// let forged = taranis_archive::recorder::Recorded::completed(4096);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Recorded(i64);

impl Recorded {
    /// Creates a value. Only the recorder's writer and the reader of the `rec-pos` counter may call
    /// this.
    pub(super) const fn completed(position: i64) -> Self {
        Self(position)
    }

    /// Returns the position in bytes.
    #[must_use]
    pub const fn position(self) -> i64 {
        self.0
    }
}
