//! The collections of `std` and of other crates, except for hash tables. A map has the bytes and the shape of a list of pairs.

use std::{
    collections::{BTreeMap, BTreeSet, BinaryHeap, LinkedList, VecDeque},
    rc::Rc,
    sync::Arc,
};

use taranis_runtime::idmap::IdMap;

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
/// The order is `ordered` if it is a part of the value, `hashed` for a `Lookup` with the hasher `S`, and `heap` if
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
                collection!(@write $order, to, it, write);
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
    (@write ordered, $to:ident, $it:ident, $write:ident) => { $to.each($it.iter(), $write) };
    (@write heap, $to:ident, $it:ident, $write:ident) => { $to.unordered(false, $it.iter(), $write) };
    (@write hashed, $to:ident, $it:ident, $write:ident) => {
        $to.unordered($to.form().sorts::<S>(), $it.0.iter(), $write)
    };
}

pub(super) use collection;

collection!(impl[T: Data] VecDeque<T>, ordered (item: T), |capacity| Self::with_capacity(capacity), |it| it.push_back(item));
collection!(impl[T: Data] LinkedList<T>, ordered (item: T), |_| Self::new(), |it| it.push_back(item));
collection!(impl[T: Data + Ord] BinaryHeap<T>, heap (item: T), |capacity| Self::with_capacity(capacity), |it| it.push(item));
collection!(impl[T: Data + Ord] BTreeSet<T>, ordered (item: T), |_| Self::new(), |it| it.insert(item));
collection! {
    impl[K: Data + Ord, V: Data] BTreeMap<K, V>, ordered (key: K, value: V),
    |_| Self::new(), |it| it.insert(key, value)
}

data! {
    impl[V: Data] IdMap<V>,
    |it, to| {
        to.number(it.len() as u64);
        to.each(it.iter(), |to, (key, value)| {
            key.write(to);
            value.write(to);
        });
    },
    |from, depth| {
        let (length, depth, mut map) = (from.length()?, depth.below()?, Self::new());
        for _ in 0..length {
            map.insert(i64::read(from, depth)?, V::read(from, depth)?);
        }
        Ok(map)
    },
    |shapes| shapes.collection::<Self>(&[i64::shape, V::shape], true)
}

#[cfg(feature = "indexmap")]
mod indexed {
    use std::hash::{BuildHasher, Hash};

    use super::data;

    collection! {
        impl[K: Data + Hash + Eq, V: Data, S: BuildHasher + Default + 'static] indexmap::IndexMap<K, V, S>,
        ordered (key: K, value: V),
        |capacity| Self::with_capacity_and_hasher(capacity, S::default()), |it| it.insert(key, value)
    }
    collection! {
        impl[T: Data + Hash + Eq, S: BuildHasher + Default + 'static] indexmap::IndexSet<T, S>, ordered (item: T),
        |capacity| Self::with_capacity_and_hasher(capacity, S::default()), |it| it.insert(item)
    }
}

#[cfg(feature = "imbl")]
mod persistent {
    use imbl::{GenericOrdMap, GenericOrdSet, GenericVector, shared_ptr::SharedPointerKind};

    use super::data;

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
}
