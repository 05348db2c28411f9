//! Finds the path at which two states differ, without having both in memory.
//!
//! A *place* is a path such as `State.orders[].price`, which stands for that field in all elements. A hash adds
//! each word to the sum of its place. The first place with another sum in the other state is where they differ.
//! What lies beyond [`DEPTH_MAX`] or [`PLACES_MAX`] counts for the last place before it.

use taranis_cluster::__private::mix;

use super::hasher::Stop;

const DEPTH_MAX: u8 = 24;
const PLACES_MAX: usize = 1 << 14;
/// The most fields or variants of one type that have places of their own.
const WIDTH_MAX: u32 = 1 << 10;
/// How many steps are shown of a path that has no end.
const ENDLESS_STEPS: usize = 5;

/// The way from one place to the next. A map is a sequence of pairs.
#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    Field(u32, Option<&'static str>),
    Variant(u32, &'static str),
    Element,
}

/// A place, and the indices in the lists around it, so that their order counts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place {
    node: u32,
    indices: u32,
}

/// The sums of one state.
pub(super) struct Places {
    nodes: Vec<Node>,
    current: Place,
}

#[derive(Default)]
struct Node {
    sum: u64,
    /// The parent, and the way from there.
    origin: Option<(u32, Step)>,
    depth: u8,
    /// The child node for each index of a field or variant. 0 means none, because that node is the root.
    children: Vec<u32>,
}

impl Place {
    pub(super) const ROOT: Self = Self {
        node: 0,
        indices: 0,
    };

    #[inline]
    pub(super) fn at_index(self, index: usize) -> Self {
        let indices = mix(self.indices.into(), index as u64) as u32;
        Self { indices, ..self }
    }
}

impl Default for Places {
    fn default() -> Self {
        Self {
            nodes: vec![Node::default()],
            current: Place::ROOT,
        }
    }
}

impl Places {
    #[inline]
    pub(super) const fn current(&self) -> Place {
        self.current
    }

    #[inline]
    pub(super) const fn go_to(&mut self, place: Place) {
        self.current = place;
    }

    pub(super) fn enter(&mut self, parent: Place, step: Step) {
        let index = match step {
            Step::Field(index, _) | Step::Variant(index, _) => index.min(WIDTH_MAX) as usize,
            Step::Element => 0,
        };
        let count = self.nodes.len();
        let above = &mut self.nodes[parent.node as usize];
        let node = match above.children.get(index) {
            Some(child) if *child != 0 => *child,
            _ if above.depth == DEPTH_MAX || count == PLACES_MAX || index == WIDTH_MAX as usize => {
                parent.node
            }
            _ => {
                above
                    .children
                    .resize(above.children.len().max(index + 1), 0);
                above.children[index] = count as u32;
                let child = Node {
                    origin: Some((parent.node, step)),
                    depth: above.depth + 1,
                    ..Node::default()
                };
                self.nodes.push(child);
                count as u32
            }
        };
        self.current = Place { node, ..parent };
    }

    pub(super) fn add(&mut self, word: u64) {
        let sum = &mut self.nodes[self.current.node as usize].sum;
        *sum = sum.wrapping_add(mix(u64::from(self.current.indices) + 1, word));
    }

    /// Says where and why the hash has stopped.
    pub(super) fn explain(&self, stop: &Stop) -> String {
        let steps = match stop {
            Stop::Unwanted => return stop.to_string(),
            Stop::TooDeep => ENDLESS_STEPS,
            Stop::Other(_) => usize::MAX,
        };
        format!("at `{}`, {stop}", self.path(self.current.node, steps))
    }

    /// Returns the path at which two states with different hashes differ. It is the root if their values have
    /// only changed places within a map or a set.
    pub(super) fn first_difference(&self, other: &Self) -> String {
        let mut pairs = vec![(0, 0)];
        while let Some((one, another)) = pairs.pop() {
            let (node, its) = (&self.nodes[one as usize], &other.nodes[another as usize]);
            if node.sum != its.sum {
                return self.path(one, usize::MAX);
            }
            let children = node.children.iter().zip(&its.children).rev();
            pairs.extend(
                children
                    .map(|(a, b)| (*a, *b))
                    .filter(|(a, b)| *a != 0 && *b != 0),
            );
        }
        self.path(0, 0)
    }

    fn path(&self, mut node: u32, steps_max: usize) -> String {
        let mut steps = Vec::new();
        while let Some((parent, step)) = self.nodes[node as usize].origin {
            node = parent;
            steps.push(match step {
                Step::Field(_, Some(name)) => format!(".{name}"),
                Step::Field(index, None) => format!(".{index}"),
                Step::Variant(_, name) => format!("::{name}"),
                Step::Element => "[]".to_owned(),
            });
        }
        let shown = steps.iter().rev().take(steps_max);
        shown.fold("State".to_owned(), |path, step| path + step)
    }
}

#[cfg(test)]
#[expect(
    clippy::disallowed_types,
    reason = "users keep their state in hash maps"
)]
mod tests {
    use std::collections::HashMap;

    use serde::Serialize;

    use super::*;
    use crate::typed::hasher::{Hash, survey};

    #[derive(Serialize)]
    enum Kind {
        Market,
        Limit { price: u32 },
    }

    #[derive(Serialize)]
    struct Book {
        queue: Vec<(u8, String)>,
        orders: HashMap<u8, Kind>,
        last: Option<f64>,
    }

    fn places(change: fn(&mut Book)) -> Places {
        let order = |id: u8| (id, Kind::Limit { price: id.into() });
        let mut book = Book {
            queue: vec![(1, "a".to_owned()), (2, "a".to_owned())],
            orders: (0..50).map(order).collect(),
            last: Some(0.0),
        };
        change(&mut book);
        let mut places = Places::default();
        survey(
            &book,
            Hash::WholeState,
            usize::MAX,
            &|| true,
            Some(&mut places),
        )
        .unwrap();
        places
    }

    #[test]
    fn each_kind_of_change_is_found_at_its_place() {
        let find = |change| places(|_| {}).first_difference(&places(change));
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
