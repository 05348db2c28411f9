//! What the tracer finds wrong with a type, and the remedies.

use std::fmt;

use crate::typed::{CodecError, codec::UNSUPPORTED};

/// Something that is wrong with a type, at one place.
#[derive(Debug)]
pub(in crate::typed) struct Problem {
    pub(super) path: String,
    pub(super) kind: ProblemKind,
}

#[derive(Debug)]
pub(super) enum ProblemKind {
    Unreadable,
    Untraced,
    /// The tracer's budget has ended here.
    TooLarge,
    Misread(CodecError),
    FixedHasher,
    HiddenOrder,
    Slab,
}

impl Problem {
    /// Returns whether a value may be unreadable, or be read as another.
    pub(in crate::typed) const fn is_about_encoding(&self) -> bool {
        matches!(self.kind, ProblemKind::Unreadable | ProblemKind::Misread(_))
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}` ", self.path)?;
        match &self.kind {
            ProblemKind::Unreadable => write!(
                f,
                "cannot be read, because its type needs a format that describes itself. A message with such \
                 a value is rejected, and a snapshot with one fails. Turn on the feature `serde-str` of \
                 rust_decimal, keep JSON as a String, or use a plain struct or enum: {UNSUPPORTED}"
            ),
            ProblemKind::Untraced => f.write_str(
                "and the fields after it cannot be traced, so a change of their types is not detected. Use a \
                 struct with named fields, or put a type that validates its input last",
            ),
            ProblemKind::TooLarge => f.write_str(
                "and the places after it are not traced, because the type has too many. A change of their types \
                 is not detected",
            ),
            ProblemKind::Misread(error) => write!(
                f,
                "does not decode to what was encoded: {error}. Move a variant with #[serde(skip)] to the end \
                 of its enum, and skip a field either in both directions or in none"
            ),
            ProblemKind::FixedHasher => f.write_str(
                "has a hasher without a random seed, so it is sent in its own order. That depends on its \
                 capacity, which a snapshot does not keep, and a member that restarts can diverge if the \
                 service sends it. Use a BTreeMap, a BTreeSet or the standard hasher",
            ),
            ProblemKind::HiddenOrder => f.write_str(
                "is a randomly ordered collection inside a wrapper that hides its type, so it is not sorted, and \
                 members diverge if the service sends it. Remove #[serde(transparent)], which changes no byte",
            ),
            ProblemKind::Slab => f.write_str(
                "is a Slab, and a snapshot does not keep the order of its free keys. A member that restarts can \
                 diverge after a removal. Use a map, and a counter for its keys",
            ),
        }
    }
}
