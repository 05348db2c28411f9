//! Tells collections apart by the names of their types. Serde calls a list and a set both a sequence, and does
//! not say whether a map has the same order in every process.
//!
//! Only the names of the crate and of the type count, and not the modules between them. A type that is not
//! listed here has an unknown order, which is never a cause of a false difference.

/// What the order of a collection's elements means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
    /// It is a part of the value.
    Significant,
    /// It depends on a random seed.
    Random,
    Unknown,
}

/// Returns the order of the collection with this name, which may be behind references and pointers.
#[inline]
pub(super) fn order_of(name: &str) -> Order {
    if name.starts_with("&[") || name.starts_with("&alloc::vec::Vec<") {
        return Order::Significant;
    }
    classify(name)
}

fn classify(name: &str) -> Order {
    let name = name.trim_start_matches('&').trim_start_matches("mut ");
    if name.starts_with('[') {
        return Order::Significant;
    }
    let (path, rest) = name.split_once('<').unwrap_or((name, ""));
    let argument = |index| arguments(rest).nth(index);
    let seeded = |index| match argument(index).map(|it| ends(it.split('<').next().unwrap_or(it)).1)
    {
        // Rust leaves out a parameter that has its default.
        None | Some("RandomState" | "DefaultHashBuilder") => Order::Random,
        Some(_) => Order::Unknown,
    };
    match ends(path) {
        ("alloc" | "core" | "std", "Box" | "Rc" | "Arc" | "Cow" | "RefCell") => {
            argument(0).map_or(Order::Unknown, classify)
        }
        ("alloc", "Vec" | "VecDeque" | "LinkedList")
        | (
            "imbl" | "im" | "im_rc" | "rpds",
            "Vector" | "GenericVector" | "List" | "Queue" | "Stack",
        )
        | ("smallvec" | "arrayvec" | "tinyvec", "SmallVec" | "ArrayVec" | "TinyVec") => {
            Order::Significant
        }
        ("std" | "hashbrown" | "imbl" | "im" | "im_rc", "HashMap" | "GenericHashMap") => seeded(2),
        ("std" | "hashbrown" | "imbl" | "im" | "im_rc", "HashSet" | "GenericHashSet") => seeded(1),
        _ => Order::Unknown,
    }
}

/// Returns whether the type with this name is a string, which may be behind references and pointers. A bare `str`
/// is not: no field has that type, so it is the text of something else.
pub(super) fn is_string(name: &str) -> bool {
    name != "str" && is_or_points_to_string(name)
}

fn is_or_points_to_string(name: &str) -> bool {
    let name = name.trim_start_matches('&').trim_start_matches("mut ");
    let (path, rest) = name.split_once('<').unwrap_or((name, ""));
    match ends(path) {
        ("alloc" | "core" | "std", "Box" | "Rc" | "Arc" | "Cow" | "RefCell") => {
            arguments(rest).next().is_some_and(is_or_points_to_string)
        }
        ends => matches!(ends, ("alloc", "String") | ("str", "str")),
    }
}

/// Returns the first and the last name of a path.
fn ends(path: &str) -> (&str, &str) {
    let first = path.split_once("::").map_or(path, |it| it.0);
    (first, path.rsplit_once("::").map_or(path, |it| it.1))
}

/// Returns the types in a list of generic arguments that ends with its `>`.
fn arguments(list: &str) -> impl Iterator<Item = &str> {
    let mut depth = 0_i32;
    let is_separator = move |it| {
        depth +=
            i32::from(matches!(it, '<' | '(' | '[')) - i32::from(matches!(it, '>' | ')' | ']'));
        it == ',' && depth == 0
    };
    let all = list.strip_suffix('>').unwrap_or(list).split(is_separator);
    all.map(str::trim).filter(|it| !it.starts_with('\''))
}

#[cfg(test)]
#[expect(
    clippy::disallowed_types,
    reason = "users keep their state in hash maps"
)]
mod tests {
    use std::{
        any::type_name,
        borrow::Cow,
        collections::{BTreeSet, BinaryHeap, HashMap, HashSet, LinkedList, VecDeque},
        hash::{BuildHasherDefault, DefaultHasher},
        sync::Arc,
    };

    use super::*;

    type Fixed = BuildHasherDefault<DefaultHasher>;
    type Pointer = imbl::shared_ptr::DefaultSharedPtr;

    #[test]
    fn the_names_that_this_compiler_gives_are_recognised() {
        let significant = [
            type_name::<&Vec<HashSet<u8>>>(),
            type_name::<&[u8]>(),
            type_name::<&VecDeque<u8>>(),
            type_name::<&LinkedList<u8>>(),
            type_name::<imbl::Vector<u8>>(),
            type_name::<&Arc<Box<imbl::Vector<u8>>>>(),
        ];
        let random = [
            type_name::<&HashMap<(u8, u8), Vec<u8>>>(),
            type_name::<&HashSet<[u8; 2]>>(),
            type_name::<imbl::HashMap<u8, HashMap<u8, u8, Fixed>>>(),
            type_name::<Cow<'_, imbl::HashSet<u8>>>(),
        ];
        let unknown = [
            type_name::<&HashMap<u8, HashSet<u8>, Fixed>>(),
            type_name::<&HashSet<u8, Fixed>>(),
            type_name::<imbl::GenericHashMap<u8, u8, Fixed, Pointer>>(),
            type_name::<imbl::OrdMap<u8, HashSet<u8>>>(),
            type_name::<&BTreeSet<u8>>(),
            type_name::<&BinaryHeap<u8>>(),
            "mine::Vector<u8>",
        ];
        for (names, order) in [
            (&significant[..], Order::Significant),
            (&random, Order::Random),
            (&unknown, Order::Unknown),
        ] {
            for name in names {
                assert_eq!(order_of(name), order, "{name}");
            }
        }
    }
}
