//! The shape of a type, which is all that decides what its bytes mean, and the comparison of two shapes.
//!
//! | File | Contents |
//! |---|---|
//! | `builder` | Collects the shapes that the types declare |
//! | `comparison` | Whether two shapes give all bytes the same meaning |
//! | `budget` | What a message may cost |
//! | `depth` | Whether a value can be cloned without measuring its depth |
//! | `text`, `difference` | What an encoded value holds, and where two differ |
//!
//! The log and the snapshots hold shapes in postcard's format, so their types must never change.

mod budget;
mod builder;
mod comparison;
mod depth;
mod difference;
mod text;

use std::{collections::BTreeMap, fmt};

pub use self::builder::ShapeBuilder;
pub(super) use self::{
    budget::{Budget, MEMORY_MAX},
    builder::Shape,
    comparison::{Comparison, Tolerance},
};
use super::{Data, codec::encode_into, data::Invalid, decode};

/// The number of a service's types. In the encoded shapes, a zero and the corrections follow their roots.
/// An open enum is corrected to itself there, which changes nothing for earlier releases.
const ROOTS: usize = 6;

/// The shapes of several types, as a graph. The names of types are no part of it.
#[derive(Clone, Debug, Default, Data)]
pub(super) struct Shapes {
    nodes: Vec<Node>,
    roots: Vec<usize>,
    /// Format 6 takes the aliases in an enum with `#[serde(other)]` for variants. In the shapes of format 7,
    /// such an enum has the node of format 6, and a right one. It is `None` in the shapes of format 6.
    #[data(skip)]
    corrections: Option<Vec<[usize; 2]>>,
    #[data(skip)]
    styles: BTreeMap<usize, Style>,
}

/// What this build knows about one of its own nodes, beyond the meaning of the bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Style {
    Collection {
        is_map: bool,
        is_ordered: bool,
    },
    /// An enum whose last variant stands for all further ones.
    Open,
    #[cfg(feature = "uuid")]
    Uuid,
}

/// A type. A map is a sequence of pairs, and a string of bytes is a sequence of `u8`.
#[derive(Clone, Debug, PartialEq, Eq, Data)]
enum Node {
    /// An earlier release could not trace it, so it is not checked.
    Unknown,
    Primitive(Primitive),
    Option(usize),
    Sequence(usize),
    /// A struct, a tuple or a unit.
    Fields(Vec<Part>),
    Variants(Vec<Part>),
}

/// A field or a variant, with its name if it has one. Earlier releases add its aliases.
#[derive(Clone, Debug, PartialEq, Eq, Data)]
struct Part {
    names: Vec<String>,
    node: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Data)]
pub(super) enum Primitive {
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
            let open = self.styles.iter().filter(|it| *it.1 == Style::Open);
            roots.extend(open.flat_map(|it| [it.0; 2]));
        }
        encode_into(&(self.nodes.clone(), roots), &mut Vec::new()).to_vec()
    }

    pub(super) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let mut shapes: Self = decode(bytes).ok()?;
        let pairs = shapes.roots.get(ROOTS + 1..);
        shapes.corrections = pairs.map(|it| it.as_chunks().0.to_vec());
        let open = shapes
            .corrections
            .iter()
            .flatten()
            .filter(|it| it[0] == it[1]);
        shapes.styles = open.map(|it| (it[0], Style::Open)).collect();
        shapes.roots.truncate(ROOTS);
        Some(shapes)
    }

    fn style(&self, id: usize) -> Option<Style> {
        self.styles.get(&id).copied()
    }

    fn corrected(&self, id: usize) -> usize {
        let mut corrections = self.corrections.iter().flatten();
        corrections.find(|it| it[0] == id).map_or(id, |it| it[1])
    }
}

impl Part {
    /// Returns the name of the field with this index.
    fn name(&self, index: usize) -> String {
        self.names
            .first()
            .cloned()
            .unwrap_or_else(|| index.to_string())
    }

    /// Returns the variant that an index in a valid value selects.
    fn at(variants: &[Self], index: u32) -> Result<&Self, Invalid> {
        (variants.get(index as usize).or(variants.last())).ok_or(Invalid::Value)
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
