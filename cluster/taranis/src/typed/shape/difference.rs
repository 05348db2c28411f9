//! Finds the path at which two encoded values differ.
//!
//! A *place* is a path such as `State.orders[].price`, which stands for that field in all elements. Each part of a
//! value is added to the sum of its place, so the order of a hash table does not count. The first place with
//! another sum in the other value is where they differ.

use std::{
    collections::BTreeMap,
    fmt::{Display, Write as _},
};

use taranis_cluster::consensus::output::{hash, mix};

use super::{Node, Part, Primitive, Shapes, Style};
use crate::typed::{
    data::{Invalid, Reader},
    stack::{FOR_HASH, StackLimit},
};

/// What lies beyond a path of this length, or beyond this many places, counts for the place before it.
const PATH_MAX: usize = 200;
const PLACES_MAX: usize = 1 << 14;

struct Walk<'a> {
    shapes: &'a Shapes,
    reader: Reader<'a>,
    has_texts: bool,
    /// It is empty if the places are not told apart, which is much faster.
    path: String,
    total: u64,
    /// For each place, how many have come before it, and its sum.
    sums: BTreeMap<String, (usize, u64)>,
}

impl Shapes {
    /// Returns the first place below `label` at which two values of a root differ. It is `label` if none shows.
    pub(in crate::typed) fn first_difference(
        &self,
        root: usize,
        label: &str,
        values: [&[u8]; 2],
    ) -> String {
        let [one, other] = values.map(|bytes| self.walk(root, label, bytes, true).sums);
        let differs =
            |(path, own): &(String, (usize, u64))| other.get(path).is_some_and(|it| it.1 != own.1);
        let first = one.into_iter().filter(differs).min_by_key(|it| it.1.0);
        first.map_or_else(|| label.to_owned(), |it| it.0)
    }

    /// Returns whether two values of a root differ in more than the order of their hash tables. Without `has_texts`,
    /// the contents of strings do not count either.
    pub(in crate::typed) fn differ(
        &self,
        root: usize,
        values: [&[u8]; 2],
        has_texts: bool,
    ) -> bool {
        let total = |bytes| self.walk(root, "", bytes, has_texts).total;
        values[0] != values[1] && total(values[0]) != total(values[1])
    }

    fn walk<'a>(&'a self, root: usize, label: &str, bytes: &'a [u8], has_texts: bool) -> Walk<'a> {
        let mut walk = Walk {
            shapes: self,
            reader: Reader::of_state(bytes, StackLimit::after(FOR_HASH)),
            has_texts,
            path: label.to_owned(),
            total: 0,
            sums: BTreeMap::new(),
        };
        // What precedes an error can still be compared.
        _ = walk.value(self.roots[root], 0);
        walk
    }
}

impl Walk<'_> {
    /// `indices` is a hash of the value's indices in the lists around it.
    fn value(&mut self, id: usize, indices: u64) -> Result<(), Invalid> {
        self.reader.check_stack()?;
        let shapes = self.shapes;
        match &shapes.nodes[id] {
            Node::Unknown => return Err(Invalid::Value),
            Node::Primitive(primitive) => {
                let bytes = primitive.skip(&mut self.reader)?;
                if self.has_texts || *primitive != Primitive::String {
                    self.add(hash(indices, bytes));
                }
            }
            Node::Option(inner) => {
                let is_some: bool = self.reader.value()?;
                self.add(mix(indices, is_some.into()));
                if is_some {
                    self.value(*inner, indices)?;
                }
            }
            Node::Sequence(element) => {
                let length = self.reader.length()? as u64;
                self.add(mix(indices, length));
                let style = shapes.style(id);
                let is_unordered = matches!(
                    style,
                    Some(Style::Collection {
                        is_ordered: false,
                        ..
                    })
                );
                for index in 0..length {
                    let indices = if is_unordered {
                        indices
                    } else {
                        mix(indices, index)
                    };
                    self.below(format_args!("[]"), *element, indices)?;
                }
            }
            Node::Fields(fields) => {
                for (index, field) in fields.iter().enumerate() {
                    let name: &dyn Display = field.names.first().map_or(&index, |it| it);
                    self.below(format_args!(".{name}"), field.node, indices)?;
                }
            }
            Node::Variants(variants) => {
                let index = self.reader.variant()?;
                self.add(mix(indices, index.into()));
                let variant = Part::at(variants, index)?;
                self.below(
                    format_args!("::{}", variant.names[0]),
                    variant.node,
                    indices,
                )?;
            }
        }
        Ok(())
    }

    fn below(
        &mut self,
        step: std::fmt::Arguments<'_>,
        id: usize,
        indices: u64,
    ) -> Result<(), Invalid> {
        let length = self.path.len();
        if (1..PATH_MAX).contains(&length) && self.sums.len() < PLACES_MAX {
            _ = self.path.write_fmt(step);
        }
        self.value(id, indices)?;
        self.path.truncate(length);
        Ok(())
    }

    fn add(&mut self, word: u64) {
        self.total = self.total.wrapping_add(word);
        if self.path.is_empty() {
            return;
        }
        let count = self.sums.len();
        let (_, sum) = self.sums.entry(self.path.clone()).or_insert((count, 0));
        *sum = sum.wrapping_add(word);
    }
}

#[cfg(test)]
#[expect(
    clippy::disallowed_types,
    reason = "users keep their state in hash maps"
)]
mod tests {
    use std::collections::HashMap;

    use crate::typed::{
        Data,
        data::{Encoder, Form},
        shape::ShapeBuilder,
    };

    #[derive(Data)]
    enum Kind {
        Market,
        Limit { price: u32 },
    }

    #[derive(Data)]
    struct Book {
        queue: Vec<(u8, String)>,
        orders: crate::typed::Lookup<HashMap<u8, Kind>>,
        last: Option<f64>,
    }

    fn bytes(change: fn(&mut Book)) -> Vec<u8> {
        let order = |id: u8| (id, Kind::Limit { price: id.into() });
        let mut book = Book {
            queue: vec![(1, "a".to_owned()), (2, "a".to_owned())],
            orders: (0..50).map(order).collect(),
            last: Some(0.0),
        };
        change(&mut book);
        Encoder::encode(&book, Form::State, &mut Vec::new()).to_vec()
    }

    #[test]
    fn each_kind_of_change_is_found_at_its_place() {
        let shapes = ShapeBuilder::build(&[Book::shape]);
        let find = |change| shapes.first_difference(0, "State", [&bytes(|_| {}), &bytes(change)]);
        assert_eq!(find(|_| {}), "State");
        assert_eq!(find(|it| it.queue.reverse()), "State.queue[].0");
        assert_eq!(find(|it| it.queue.clear()), "State.queue");
        assert_eq!(find(|it| it.queue[1].1 = "b".to_owned()), "State.queue[].1");
        assert_eq!(find(|it| _ = it.orders.remove(&7)), "State.orders");
        assert_eq!(
            find(|it| _ = it.orders.insert(7, Kind::Market)),
            "State.orders[].1"
        );
        assert_eq!(
            find(|it| _ = it.orders.insert(7, Kind::Limit { price: 8 })),
            "State.orders[].1::Limit.price"
        );
        assert_eq!(find(|it| it.last = Some(-0.0)), "State.last");
        assert_eq!(find(|it| it.last = None), "State.last");
    }
}
