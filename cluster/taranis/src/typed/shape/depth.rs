//! Whether a shape bounds the depth of its values.

use super::{Node, Shapes};

impl Shapes {
    /// Returns whether no part of a root's type contains itself.
    pub(in crate::typed) fn is_shallow(&self, root: usize) -> bool {
        // A node is shallow once all its parts are, which never holds for one in a cycle.
        let mut shallow = vec![false; self.nodes.len()];
        let mut has_grown = true;
        while std::mem::take(&mut has_grown) {
            for (id, node) in self.nodes.iter().enumerate().rev() {
                let is_shallow = match node {
                    Node::Unknown => false,
                    Node::Primitive(_) => true,
                    Node::Option(inner) | Node::Sequence(inner) => shallow[*inner],
                    Node::Fields(parts) | Node::Variants(parts) => {
                        parts.iter().all(|it| shallow[it.node])
                    }
                };
                has_grown |= is_shallow != std::mem::replace(&mut shallow[id], is_shallow);
            }
        }
        self.roots.get(root).is_some_and(|id| shallow[*id])
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use crate::typed::{Data, shape::ShapeBuilder};

    #[derive(Clone, Data)]
    struct Order {
        id: uuid::Uuid,
        price: rust_decimal::Decimal,
    }

    #[derive(Data)]
    enum Tree {
        Leaf,
        Branch(BTreeMap<u8, (u8, Option<Tree>)>),
    }

    #[derive(Data)]
    #[data(transparent)]
    struct Chain(Option<Box<Self>>);

    fn is_shallow<T: Data>() -> bool {
        ShapeBuilder::build(&[T::shape]).is_shallow(0)
    }

    #[test]
    fn only_a_type_that_does_not_contain_itself_is_shallow() {
        assert!(is_shallow::<(Order, imbl::OrdMap<u8, imbl::Vector<Order>>)>());
        assert!(is_shallow::<Vec<Vec<Option<Vec<Result<u8, ()>>>>>>());
        assert!(!is_shallow::<Tree>());
        assert!(!is_shallow::<(u8, Vec<Tree>)>());
        assert!(!is_shallow::<Chain>());
    }
}
