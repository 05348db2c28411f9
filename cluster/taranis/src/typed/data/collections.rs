//! The collections of `std` and of other crates. A map has the bytes and the shape of a list of pairs.
#![expect(
    clippy::disallowed_types,
    reason = "users keep their state in hash maps"
)]

use std::{
    collections::{BTreeMap, BTreeSet, BinaryHeap, HashMap, HashSet, LinkedList, VecDeque},
    hash::{BuildHasher, Hash},
    rc::Rc,
    sync::Arc,
};

use super::standard::data;

/// Implements `Data` for a list whose elements are a slice.
macro_rules! slice {
    (impl[$($generics:tt)*] $type:ty, $item:ty) => {
        data! {
            impl[$($generics)*] $type,
            |it, to| {
                to.number(it.len() as u64);
                <$item>::write_slice(it, to);
            },
            |from, depth| <$item>::read_vec(from, depth).map(Self::from),
            |shapes| shapes.collection::<Self>(&[<$item>::shape], true)
        }
    };
}

slice!(impl[T: Data] Vec<T>, T);
slice!(impl[T: Data] Box<[T]>, T);
slice!(impl[T: Data] Rc<[T]>, T);
slice!(impl[T: Data] Arc<[T]>, T);
#[cfg(feature = "smallvec")]
slice!(impl[A: smallvec::Array<Item: Data> + 'static] smallvec::SmallVec<A>, A::Item);

/// Implements `Data` for any other collection.
///
/// The order is `ordered` if it is a part of the value, `hashed` if it depends on the hasher `S`, and `heap` if
/// equal values may differ in it, but all members have the same. `$new` makes what `$add` fills, which is then
/// converted to the collection. Both decide which of two equal keys is kept, so they must never change.
macro_rules! collection {
    (
        impl[$($generics:tt)*] $type:ty, $order:ident ($($part:ident: $of:ident),+),
        |$capacity:pat_param| $new:expr, |$it:ident| $add:expr
    ) => {
        data! {
            impl[$($generics)*] $type,
            |it, to| {
                to.number(it.len() as u64);
                let write = |to: &mut W, collection!(@entry $($part),+): collection!(@entry $(&$of),+)| {
                    $($part.write(to);)+
                };
                collection!(@write $order, to, it.iter(), write);
            },
            |from, depth| {
                let (length, depth) = (from.length()?, depth.below()?);
                let $capacity = from.capacity::<($($of,)+)>(length);
                let mut $it = $new;
                for _ in 0..length {
                    $(let $part = $of::read(from, depth)?;)+
                    $add;
                }
                Ok(Self::from($it))
            },
            |shapes| shapes.collection::<Self>(&[$($of::shape),+], stringify!($order) == "ordered")
        }
    };
    (@entry &$one:ident) => { &$one };
    (@entry &$key:ident, &$value:ident) => { (&$key, &$value) };
    (@entry $one:ident) => { $one };
    (@entry $key:ident, $value:ident) => { ($key, $value) };
    (@write ordered, $to:ident, $items:expr, $write:ident) => { $to.each($items, $write) };
    (@write heap, $to:ident, $items:expr, $write:ident) => { $to.unordered(false, $items, $write) };
    (@write hashed, $to:ident, $items:expr, $write:ident) => {
        $to.unordered($to.form().sorts::<S>(), $items, $write)
    };
}

/// Implements `Data` for a crate's map and set with a hasher.
macro_rules! tables {
    ($($map:ident)::+, $($set:ident)::+, $order:ident) => {
        collection! {
            impl[K: Data + Hash + Eq, V: Data, S: BuildHasher + Default + 'static] $($map)::+<K, V, S>,
            $order (key: K, value: V),
            |capacity| Self::with_capacity_and_hasher(capacity, S::default()), |it| it.insert(key, value)
        }
        collection! {
            impl[T: Data + Hash + Eq, S: BuildHasher + Default + 'static] $($set)::+<T, S>, $order (item: T),
            |capacity| Self::with_capacity_and_hasher(capacity, S::default()), |it| it.insert(item)
        }
    };
}

collection!(impl[T: Data] VecDeque<T>, ordered (item: T), |capacity| Self::with_capacity(capacity), |it| it.push_back(item));
collection!(impl[T: Data] LinkedList<T>, ordered (item: T), |_| Self::new(), |it| it.push_back(item));
collection!(impl[T: Data + Ord] BinaryHeap<T>, heap (item: T), |capacity| Self::with_capacity(capacity), |it| it.push(item));
collection!(impl[T: Data + Ord] BTreeSet<T>, ordered (item: T), |_| Self::new(), |it| it.insert(item));
collection! {
    impl[K: Data + Ord, V: Data] BTreeMap<K, V>, ordered (key: K, value: V),
    |_| Self::new(), |it| it.insert(key, value)
}
tables!(HashMap, HashSet, hashed);
#[cfg(feature = "hashbrown")]
tables!(hashbrown::HashMap, hashbrown::HashSet, hashed);
#[cfg(feature = "indexmap")]
tables!(indexmap::IndexMap, indexmap::IndexSet, ordered);

#[cfg(feature = "imbl")]
mod persistent {
    use imbl::{
        GenericHashMap, GenericHashSet, GenericOrdMap, GenericOrdSet, GenericVector,
        shared_ptr::SharedPointerKind,
    };

    use super::*;

    /// They are built from a vector, which is fast if that is sorted.
    macro_rules! persistent {
        (impl[$($generics:tt)*] $type:ty, $order:ident ($($part:ident: $of:ident),+)) => {
            collection! {
                impl[$($generics)*, P: SharedPointerKind + 'static] $type, $order ($($part: $of),+),
                |capacity| Vec::with_capacity(capacity), |it| it.push(collection!(@entry $($part),+))
            }
        };
    }

    persistent!(impl[T: Data + Clone] GenericVector<T, P>, ordered (item: T));
    persistent!(impl[T: Data + Clone + Ord] GenericOrdSet<T, P>, ordered (item: T));
    persistent!(impl[K: Data + Clone + Ord, V: Data + Clone] GenericOrdMap<K, V, P>, ordered (key: K, value: V));
    persistent! {
        impl[T: Data + Clone + Hash + Eq, S: BuildHasher + Clone + Default + 'static] GenericHashSet<T, S, P>,
        hashed (item: T)
    }
    persistent! {
        impl[K: Data + Clone + Hash + Eq, V: Data + Clone, S: BuildHasher + Clone + Default + 'static]
        GenericHashMap<K, V, S, P>, hashed (key: K, value: V)
    }
}
