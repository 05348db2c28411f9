//! The shape of a type, which is all that decides what its bytes mean, and the comparison of two shapes.
//!
//! | File | Contents |
//! |---|---|
//! | `tracer` | Finds a type's shape, one place at a time, and what is wrong with it |
//! | `walk` | The deserializer that goes to one place |
//! | `samples` | The values with which a walk gets past the places before it |
//!
//! The log and the snapshots hold shapes in postcard's format, so their types must never change.

mod samples;
#[cfg(test)]
mod tests;
mod tracer;
mod walk;

use std::{
    collections::{BTreeSet, VecDeque},
    fmt,
};

use serde::{Deserialize, Serialize};

pub(super) use self::tracer::{Problem, Tracer};

/// The shapes of several types, as a graph. The names of types are no part of it.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Shapes {
    nodes: Vec<Node>,
    roots: Vec<usize>,
}

/// A type. A map is a sequence of pairs, and a string of bytes is a sequence of `u8`.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Node {
    /// It could not be traced, and matches anything.
    Unknown,
    Primitive(Primitive),
    Option(usize),
    Sequence(usize),
    /// A struct, a tuple or a unit.
    Fields(Vec<Part>),
    Variants(Vec<Part>),
}

/// A field or a variant, with its name and its aliases.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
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

/// What may differ beyond names, wrappers, and variants at the end of an enum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tolerance {
    None,
    /// Integers with the same encoding may have other widths. A value that does not fit is an error.
    Widths,
}

impl Shapes {
    /// Returns the first place at which the types of one root give the same bytes another meaning. `sides` say
    /// whose the shapes are.
    pub(super) fn conflict(
        shapes: [&Self; 2],
        (root, label): (usize, impl fmt::Display),
        sides: [&str; 2],
        tolerance: Tolerance,
    ) -> Option<String> {
        let roots = [*shapes[0].roots.get(root)?, *shapes[1].roots.get(root)?];
        let (mut queue, mut seen) = (
            VecDeque::from([(roots, label.to_string())]),
            BTreeSet::new(),
        );
        let differs = |path: &str, [one, other]: [String; 2]| {
            let (path, [first, second]) = (path.escape_debug(), sides);
            Some(format!(
                "`{path}` is {one} in {first}, and {other} in {second}"
            ))
        };
        while let Some((ids @ [one, other], path)) = queue.pop_front() {
            if !seen.insert(ids) {
                continue;
            }
            let nodes = (shapes[0].nodes.get(one)?, shapes[1].nodes.get(other)?);
            if let (Node::Fields(a), Node::Fields(b)) | (Node::Variants(a), Node::Variants(b)) =
                nodes
                && let Some((name, indices)) = moved(a, b)
            {
                let path = nodes.0.path_of(&path, name);
                return differs(&path, indices.map(|it| format!("at index {it}")));
            }
            let mut compare_all = |a: &[Part], b: &[Part]| {
                for (index, (a, b)) in a.iter().zip(b).enumerate() {
                    let name = b
                        .names
                        .first()
                        .cloned()
                        .unwrap_or_else(|| index.to_string());
                    queue.push_back(([a.node, b.node], nodes.1.path_of(&path, &name)));
                }
            };
            match nodes {
                (Node::Unknown, _) | (_, Node::Unknown) => {}
                (Node::Primitive(a), Node::Primitive(b)) if a.matches(*b, tolerance) => {}
                (Node::Variants(a), Node::Variants(b)) => compare_all(a, b),
                (Node::Fields(a), Node::Fields(b)) if a.len() == b.len() => compare_all(a, b),
                (Node::Option(a), Node::Option(b)) => queue.push_back(([*a, *b], path)),
                (Node::Sequence(a), Node::Sequence(b)) => queue.push_back(([*a, *b], path + "[]")),
                // A single field has the bytes of its value.
                (Node::Fields(a), _) if a.len() == 1 && !shapes[0].adds_fields(a, nodes.1) => {
                    queue.push_back(([a[0].node, other], path));
                }
                (_, Node::Fields(b)) if b.len() == 1 && !shapes[1].adds_fields(b, nodes.0) => {
                    queue.push_back(([one, b[0].node], path));
                }
                (a, b) => return differs(&path, [a, b].map(Node::to_string)),
            }
        }
        None
    }

    /// Returns whether `other` has several fields where a single one does not wrap any.
    fn adds_fields(&self, single: &[Part], other: &Node) -> bool {
        let inner = self.nodes.get(single[0].node);
        matches!(other, Node::Fields(_)) && !matches!(inner, Some(Node::Fields(_) | Node::Unknown))
    }
}

/// Returns a name that both lists have, but not at the same index, and its indices.
fn moved<'a>(one: &'a [Part], other: &[Part]) -> Option<(&'a str, [usize; 2])> {
    let names = one.iter().enumerate();
    let mut names = names.flat_map(|(index, part)| part.names.iter().map(move |it| (index, it)));
    names.find_map(|(index, name)| {
        let found = other.iter().position(|it| it.names.contains(name))?;
        (found != index).then_some((&**name, [index, found]))
    })
}

impl Node {
    fn path_of(&self, path: &str, name: &str) -> String {
        match self {
            Self::Variants(_) => format!("{path}::{name}"),
            _ => format!("{path}.{name}"),
        }
    }
}

impl Primitive {
    fn matches(self, other: Self, tolerance: Tolerance) -> bool {
        let encoding = |it| match (tolerance, it) {
            (Tolerance::Widths, Self::I16 | Self::I32 | Self::I64) => Self::I128,
            (Tolerance::Widths, Self::U16 | Self::U32 | Self::U64) => Self::U128,
            _ => it,
        };
        encoding(self) == encoding(other)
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
