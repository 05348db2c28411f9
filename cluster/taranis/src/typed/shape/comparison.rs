//! Compares two shapes. They are equal if they give all bytes the same meaning, and a part that an earlier
//! release could not trace is not checked.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    fmt,
};

use taranis_cluster::service::typed::Verdict;

use super::{Node, Part, Primitive, Shapes, Style};

/// What may differ beyond names, wrappers, and variants at the end of an enum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::typed) enum Tolerance {
    /// Nothing may.
    Stored,
    /// Integers with the same encoding may have other widths. A value that does not fit is an error.
    Client,
    /// Like `Client`, with the false differences of format 6. Members of all releases must refuse the same
    /// requests after an activation, so this must never change.
    Activation,
}

/// Two shapes, and the names of their owners.
#[derive(Clone, Copy)]
pub(in crate::typed) struct Comparison<'a> {
    pub(in crate::typed) shapes: [&'a Shapes; 2],
    pub(in crate::typed) sides: [&'a str; 2],
    pub(in crate::typed) tolerance: Tolerance,
}

/// The two nodes at one place, and its path.
type Place = ([usize; 2], String);

impl Comparison<'_> {
    /// Compares the types of one root. `label` begins the paths.
    pub(in crate::typed) fn verdict(self, root: usize, label: impl fmt::Display) -> Verdict {
        self.visit(root, label, |_| {})
    }

    /// Returns the second shapes without the variants that they add to the ends of the first one's enums.
    pub(in crate::typed) fn without_added_variants(self) -> Shapes {
        let (mut lengths, mut shapes) = (BTreeMap::new(), self.shapes[1].clone());
        for root in 0..shapes.roots.len() {
            _ = self.visit(root, "", |[first, second]| {
                let length = match &self.shapes[0].nodes[first] {
                    Node::Variants(variants) => variants.len(),
                    Node::Unknown => usize::MAX,
                    _ => return,
                };
                let longest = lengths.entry(second).or_insert(length);
                *longest = length.max(*longest);
            });
        }
        for (id, length) in lengths {
            if let Node::Variants(variants) = &mut shapes.nodes[id] {
                variants.truncate(length);
            }
        }
        shapes
    }

    /// Visits each pair of nodes once, the nearest first, up to the first difference.
    fn visit(
        self,
        root: usize,
        label: impl fmt::Display,
        mut on_pair: impl FnMut([usize; 2]),
    ) -> Verdict {
        let [Some(one), Some(other)] = self.shapes.map(|it| it.roots.get(root)) else {
            return Verdict::not_checked(format_args!("`{label}` has no shape"));
        };
        let mut queue = VecDeque::from([([*one, *other], label.to_string())]);
        let mut seen = BTreeSet::new();
        let next = || {
            let (ids, path) = queue.pop_front()?;
            if !seen.insert(ids) {
                return Some(Verdict::Equal);
            }
            let corrected = match self.tolerance {
                Tolerance::Activation => ids,
                _ => [0, 1].map(|side| self.shapes[side].corrected(ids[side])),
            };
            let [Some(one), Some(other)] = self.nodes(corrected) else {
                return Some(Verdict::not_checked(format_args!("`{path}` has no shape")));
            };
            on_pair(corrected);
            let verdict = (self.misread_variant(root, corrected, &path))
                .unwrap_or_else(|| self.place([one, other], (ids, path.clone()), &mut queue));
            Some(match verdict {
                Verdict::Different { .. } if self.may_be_aliases(ids) => {
                    push_parts([one, other], &path, &mut queue);
                    Verdict::not_checked(format_args!(
                        "the stored format does not tell the aliases of `{path}` from its variants"
                    ))
                }
                verdict => verdict,
            })
        };
        std::iter::from_fn(next).collect()
    }

    fn nodes(&self, ids: [usize; 2]) -> [Option<&Node>; 2] {
        [0, 1].map(|side| self.shapes[side].nodes.get(ids[side]))
    }

    /// Returns whether one side is an enum with `other`, and the other has more variants in format 6.
    fn may_be_aliases(self, ids: [usize; 2]) -> bool {
        let [Some(Node::Variants(a)), Some(Node::Variants(b))] = self.nodes(ids) else {
            return false;
        };
        let (longer, own) = if a.len() > b.len() { (0, 1) } else { (1, 0) };
        a.len() != b.len()
            && self.tolerance != Tolerance::Activation
            && self.shapes[longer].corrections.is_none()
            && self.shapes[own].style(ids[own]) == Some(Style::Open)
    }

    /// Finds a variant with fields that an open enum lacks. Its reader would take those for whatever follows.
    fn misread_variant(self, root: usize, ids: [usize; 2], path: &str) -> Option<Verdict> {
        let [Some(Node::Variants(a)), Some(Node::Variants(b))] = self.nodes(ids) else {
            return None;
        };
        let (open, longer) = if a.len() < b.len() { (0, b) } else { (1, a) };
        let is_reader = match self.tolerance {
            Tolerance::Stored => true,
            // The service is the second side, and reads requests and queries.
            Tolerance::Client => matches!(root, 1 | 3) == (open == 1),
            Tolerance::Activation => false,
        };
        (is_reader && self.shapes[open].style(ids[open]) == Some(Style::Open)).then_some(())?;
        let has_fields = |it: &&Part| {
            self.shapes[1 - open].nodes.get(it.node) != Some(&Node::Fields(Vec::new()))
        };
        let variant = longer[a.len().min(b.len())..].iter().find(has_fields)?;
        let mut kinds = ["a variant with fields"; 2];
        kinds[open] = "read as `other` without them";
        Some(self.different(
            format!("{path}::{}", variant.name(0)),
            kinds.map(str::to_owned),
        ))
    }

    /// Compares two nodes, and queues their parts.
    fn place(self, nodes: [&Node; 2], (ids, path): Place, queue: &mut VecDeque<Place>) -> Verdict {
        let is_wrapper = |side: usize| self.shapes[side].wrapped(nodes[side], nodes[1 - side]);
        let has_same_fields =
            matches!(nodes, [Node::Fields(a), Node::Fields(b)] if a.len() == b.len());
        // A single field has the bytes of its value.
        let unwrapped = match (is_wrapper(0), is_wrapper(1)) {
            _ if has_same_fields => None,
            (Some(inner), _) => Some([inner, ids[1]]),
            (None, inner) => inner.map(|inner| [ids[0], inner]),
        };
        if let [Node::Fields(a), Node::Fields(b)] | [Node::Variants(a), Node::Variants(b)] = nodes
            && (unwrapped.is_none() || self.tolerance == Tolerance::Activation)
            && let Some((name, indices)) = moved(a, b)
        {
            let places = indices.map(|it| format!("at index {it}"));
            return self.different(nodes[0].path_of(&path, name), places);
        }
        match nodes {
            [Node::Unknown, _] | [_, Node::Unknown] => {
                let side = self.sides[usize::from(*nodes[0] != Node::Unknown)];
                let path = path.escape_debug();
                return Verdict::not_checked(format_args!("`{path}` is not traced in {side}"));
            }
            [Node::Primitive(a), Node::Primitive(b)] if a.matches(*b, self.tolerance) => {}
            [Node::Variants(_), Node::Variants(_)] => push_parts(nodes, &path, queue),
            _ if has_same_fields => push_parts(nodes, &path, queue),
            [Node::Option(a), Node::Option(b)] => queue.push_back(([*a, *b], path)),
            [Node::Sequence(a), Node::Sequence(b)] => queue.push_back(([*a, *b], path + "[]")),
            _ => match unwrapped {
                Some(ids) => queue.push_back((ids, path)),
                None => return self.different(path, nodes.map(Node::to_string)),
            },
        }
        Verdict::Equal
    }

    fn different(self, path: String, [one, other]: [String; 2]) -> Verdict {
        let [first, second] = self.sides;
        let detail = format!("is {one} in {first}, and {other} in {second}");
        Verdict::Different { path, detail }
    }
}

fn push_parts(nodes: [&Node; 2], path: &str, queue: &mut VecDeque<Place>) {
    if let [Node::Fields(a), Node::Fields(b)] | [Node::Variants(a), Node::Variants(b)] = nodes {
        for (index, (a, b)) in a.iter().zip(b).enumerate() {
            queue.push_back(([a.node, b.node], nodes[1].path_of(path, &b.name(index))));
        }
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

impl Shapes {
    /// Returns the only field of a node, unless `other` has several fields where that one does not wrap any.
    fn wrapped(&self, node: &Node, other: &Node) -> Option<usize> {
        let Node::Fields(fields) = node else {
            return None;
        };
        let [single] = &fields[..] else {
            return None;
        };
        let inner = self.nodes.get(single.node);
        let has_fields = matches!(inner, Some(Node::Fields(_) | Node::Unknown));
        (has_fields || !matches!(other, Node::Fields(_))).then_some(single.node)
    }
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
        let encoding = |it| match it {
            _ if tolerance == Tolerance::Stored => it,
            Self::I16 | Self::I32 | Self::I64 => Self::I128,
            Self::U16 | Self::U32 | Self::U64 => Self::U128,
            _ => it,
        };
        encoding(self) == encoding(other)
    }
}
