//! Collects the shapes of types. It numbers their nodes as format 7 does, so the same types record the same bytes.

use std::{any::TypeId, collections::BTreeMap};

use super::{Node, Part, Primitive, Shapes, Style};

/// A type's `Data::shape`.
pub(in crate::typed) type Shape = fn(&mut ShapeBuilder) -> usize;

/// The shapes so far.
#[derive(Default)]
pub struct ShapeBuilder {
    shapes: Shapes,
    /// The nodes of the structs and enums that the current root has reached.
    known: BTreeMap<TypeId, usize>,
    /// The options and collections around the current place, with the node that stands for each once it has
    /// recurred.
    enclosing: Vec<(TypeId, Option<usize>)>,
}

impl ShapeBuilder {
    pub(in crate::typed) fn build(roots: &[Shape]) -> Shapes {
        let mut builder = Self::default();
        for root in roots {
            builder.known.clear();
            let id = root(&mut builder);
            builder.shapes.roots.push(id);
        }
        builder.shapes.corrections = Some(Vec::new());
        builder.shapes
    }

    /// Adds a tuple, a unit, or the fields of a variant. A field without a name has an empty one.
    pub fn fields(&mut self, fields: &[(&str, Shape)]) -> usize {
        let parts = self.parts(fields);
        self.add(Node::Fields(parts))
    }

    /// Adds the struct `T`.
    pub fn structure<T: 'static>(&mut self, fields: &[(&str, Shape)]) -> usize {
        self.named(TypeId::of::<T>(), Node::Fields, fields)
    }

    /// Adds the enum `T`. `has_other` is whether its last variant stands for all further ones.
    pub fn enumeration<T: 'static>(
        &mut self,
        variants: &[(&str, Shape)],
        has_other: bool,
    ) -> usize {
        let id = self.named(TypeId::of::<T>(), Node::Variants, variants);
        self.styled(id, has_other.then_some(Style::Open))
    }

    pub(in crate::typed) fn primitive(&mut self, primitive: Primitive) -> usize {
        self.add(Node::Primitive(primitive))
    }

    /// Adds the option `T`.
    pub(in crate::typed) fn option<T: 'static>(&mut self, inner: Shape) -> usize {
        self.container(TypeId::of::<T>(), |it| Node::Option(inner(it)))
    }

    pub(in crate::typed) fn array(&mut self, item: Shape, length: usize) -> usize {
        let first = self.parts(&[("", item)][..length.min(1)]);
        let all = first.into_iter().cycle().take(length);
        self.add(Node::Fields(all.collect()))
    }

    /// Adds `T`, which is a collection of one type, or a map from a first type to a second.
    pub(in crate::typed) fn collection<T: 'static>(
        &mut self,
        parts: &[Shape],
        is_ordered: bool,
    ) -> usize {
        let is_map = parts.len() > 1;
        let id = self.container(TypeId::of::<T>(), |it| match is_map {
            true => Node::Sequence(it.fields(&[("", parts[0]), ("", parts[1])])),
            false => Node::Sequence(parts[0](it)),
        });
        self.styled(id, Some(Style::Collection { is_map, is_ordered }))
    }

    #[cfg(feature = "uuid")]
    pub(in crate::typed) fn uuid(&mut self) -> usize {
        let id = <Vec<u8> as crate::typed::Data>::shape(self);
        self.styled(id, Some(Style::Uuid))
    }

    fn named(
        &mut self,
        own: TypeId,
        node: fn(Vec<Part>) -> Node,
        parts: &[(&str, Shape)],
    ) -> usize {
        if let Some(known) = self.known.get(&own) {
            return *known;
        }
        let id = self.reserve();
        self.known.insert(own, id);
        self.shapes.nodes[id] = node(self.parts(parts));
        id
    }

    /// A transparent or converted type has no node of its own, and can recur only through one of these.
    fn container(&mut self, own: TypeId, node: impl FnOnce(&mut Self) -> Node) -> usize {
        if let Some(at) = self.enclosing.iter().position(|it| it.0 == own) {
            let id = self.enclosing[at].1.unwrap_or_else(|| self.reserve());
            return *self.enclosing[at].1.insert(id);
        }
        self.enclosing.push((own, None));
        let node = node(self);
        let Some((_, Some(id))) = self.enclosing.pop() else {
            return self.add(node);
        };
        self.shapes.nodes[id] = node;
        id
    }

    fn parts(&mut self, parts: &[(&str, Shape)]) -> Vec<Part> {
        let part = |(name, shape): &(&str, Shape)| Part {
            names: Vec::from_iter((!name.is_empty()).then(|| (*name).to_owned())),
            node: shape(self),
        };
        parts.iter().map(part).collect()
    }

    fn styled(&mut self, id: usize, style: Option<Style>) -> usize {
        self.shapes.styles.extend(style.map(|it| (id, it)));
        id
    }

    /// Returns a node to which a recursive type can refer before it is complete.
    fn reserve(&mut self) -> usize {
        self.add(Node::Option(self.shapes.nodes.len()))
    }

    /// Adds a node, or returns an equal one that has no parts.
    fn add(&mut self, node: Node) -> usize {
        let nodes = &mut self.shapes.nodes;
        let is_leaf = matches!(node, Node::Primitive(_)) || node == Node::Fields(Vec::new());
        let known = is_leaf.then(|| nodes.iter().position(|it| *it == node));
        known.flatten().unwrap_or_else(|| {
            nodes.push(node);
            nodes.len() - 1
        })
    }
}
