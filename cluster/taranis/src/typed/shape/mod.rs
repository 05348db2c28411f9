//! The shape of a type, which is all that decides what its bytes mean, and the comparison of two shapes.
//!
//! | File | Contents |
//! |---|---|
//! | `tracer`, `problem` | Finds a type's shape, one place at a time, and what is wrong with it |
//! | `walk` | The deserializer that goes to one place |
//! | `samples` | The values with which a walk gets past the places before it |
//! | `names` | What the names of Rust's types add to serde's view |
//! | `comparison` | Whether two shapes give all bytes the same meaning |
//! | `depth` | Whether a value can be cloned without measuring its depth |
//!
//! The log and the snapshots hold shapes in postcard's format, so their types must never change.

mod comparison;
mod depth;
mod names;
mod problem;
mod samples;
#[cfg(test)]
mod tests;
mod tracer;
mod walk;

use std::fmt;

use serde::{Deserialize, Serialize};

pub(super) use self::{
    comparison::{Comparison, Tolerance},
    problem::Problem,
    tracer::{Role, Traced, Tracer},
};
use super::{decode, encode};

/// The number of a service's types. In the encoded shapes, a zero and the corrections follow their roots.
const ROOTS: usize = 6;

/// The shapes of several types, as a graph. The names of types are no part of it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Shapes {
    nodes: Vec<Node>,
    roots: Vec<usize>,
    /// Release 0.1.5 takes the aliases in an enum with `#[serde(other)]` for variants. Such an enum has a node
    /// that this release expects, and a right one. It is `None` in that release's own shapes.
    #[serde(skip)]
    corrections: Option<Vec<[usize; 2]>>,
}

/// A type. A map is a sequence of pairs, and a string of bytes is a sequence of `u8`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Node {
    /// It could not be traced, and is not checked.
    Unknown,
    Primitive(Primitive),
    Option(usize),
    Sequence(usize),
    /// A struct, a tuple or a unit.
    Fields(Vec<Part>),
    Variants(Vec<Part>),
}

/// A field or a variant, with its name and its aliases.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Part {
    names: Vec<String>,
    node: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Primitive {
    Bool,
    Char,
    String,
    F32,
    F64,
    I8,
    I16,
    I32,
    I64,
    I128,
    U8,
    U16,
    U32,
    U64,
    U128,
}

impl Shapes {
    pub(super) fn to_bytes(&self) -> Vec<u8> {
        let mut roots = self.roots.clone();
        if let Some(corrections) = &self.corrections {
            roots.resize(ROOTS + 1, 0);
            roots.extend(corrections.as_flattened());
        }
        encode(&(&self.nodes, roots)).expect("postcard can write shapes")
    }

    pub(super) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let mut shapes: Self = decode(bytes).ok()?;
        let pairs = shapes.roots.get(ROOTS + 1..);
        shapes.corrections = pairs.map(|it| it.as_chunks().0.to_vec());
        shapes.roots.truncate(ROOTS);
        Some(shapes)
    }

    fn corrected(&self, id: usize) -> usize {
        let mut corrections = self.corrections.iter().flatten();
        corrections.find(|it| it[0] == id).map_or(id, |it| it[1])
    }
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown => f.write_str("unknown"),
            Self::Primitive(Primitive::String) => f.write_str("a string"),
            Self::Primitive(it) => f.write_str(&format!("{it:?}").to_lowercase()),
            Self::Option(_) => f.write_str("an option"),
            Self::Sequence(_) => f.write_str("a collection"),
            Self::Fields(fields) if fields.len() == 1 => f.write_str("a value with 1 field"),
            Self::Fields(fields) => write!(f, "a value with {} fields", fields.len()),
            Self::Variants(_) => f.write_str("an enum"),
        }
    }
}
