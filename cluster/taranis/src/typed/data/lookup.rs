//! Hash tables without their order, which differs between members.
#![expect(
    clippy::disallowed_types,
    reason = "users keep their state in hash maps"
)]

use std::{
    borrow::Borrow,
    fmt,
    hash::{BuildHasher, Hash},
    marker::PhantomData,
    ops::Index,
};

use super::{collections::collection, standard::data};

/// A hash map or a hash set of `std`, `imbl` or `hashbrown`, as [`Data`](super::Data). It has lookups and changes, and
/// iterates only in the order of its keys.
///
/// It has the bytes, the digest and the recorded type that its table had in 0.2.0, and clones as fast.
///
/// ```
/// # use taranis::typed::Lookup;
/// let mut bids = Lookup::<std::collections::HashMap<&str, u32>>::default();
/// bids.insert("bob", 100);
/// *bids.entry("ann").or_default() += 100;
/// assert_eq!(bids.sorted().max_by_key(|bid| bid.1), Some((&"bob", &100)));
/// ```
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Lookup<T>(T);

impl<T> From<T> for Lookup<T> {
    fn from(table: T) -> Self {
        Self(table)
    }
}

impl<T: FromIterator<I>, I> FromIterator<I> for Lookup<T> {
    fn from_iter<A: IntoIterator<Item = I>>(items: A) -> Self {
        Self(T::from_iter(items))
    }
}

impl<T: Extend<I>, I> Extend<I> for Lookup<T> {
    fn extend<A: IntoIterator<Item = I>>(&mut self, items: A) {
        self.0.extend(items);
    }
}

/// Its `check` compiles unless `T` is a hash table. Derived code calls that for the fields that it does not store itself.
pub struct Order<T: ?Sized>(PhantomData<T>);

/// The `check` of every type that has none of its own.
pub trait AnyOrder {
    /// Does nothing.
    fn check() {}
}

impl<T: ?Sized> AnyOrder for Order<T> {}

/// No type implements this.
#[diagnostic::on_unimplemented(
    message = "a hash table cannot be replicated, because its order of iteration differs between members",
    label = "this has a hash table",
    note = "wrap it in `taranis::typed::Lookup`, or use an ordered map such as `BTreeMap` or `imbl::OrdMap`"
)]
pub trait FixedOrder {}

/// Implements what maps and sets share.
macro_rules! table {
    ([$($generics:tt)*] $type:ty) => {
        impl<$($generics)*> Lookup<$type> {
            /// Returns the number of keys.
            #[inline]
            pub fn len(&self) -> usize {
                self.0.len()
            }

            /// Returns whether there are no keys.
            #[inline]
            pub fn is_empty(&self) -> bool {
                self.0.is_empty()
            }

            /// Removes all keys.
            pub fn clear(&mut self) {
                self.0.clear();
            }
        }

        impl<$($generics)*> Order<$type> {
            /// Does not compile.
            pub const fn check() where $type: FixedOrder {}
        }
    };
}

/// Implements `Lookup` for a crate's map and set. `$more` are further parameters, and `$clone` is what they need of keys and values.
macro_rules! tables {
    (
        $map:ty, $set:ty, $entry:ty, [$($more:tt)*], [$($clone:tt)*]
    ) => {
        table!([K: Hash + Eq $($clone)*, V: Sized $($clone)*, S: BuildHasher $($clone)* $($more)*] $map);
        table!([K: Hash + Eq $($clone)*, S: BuildHasher $($clone)* $($more)*] $set);

        impl<K: Hash + Eq $($clone)*, V: Sized $($clone)*, S: BuildHasher $($clone)* $($more)*> Lookup<$map> {
            /// Returns a key's value.
            #[inline]
            pub fn get<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> Option<&V> where K: Borrow<Q> {
                self.0.get(key)
            }

            /// Returns a key's value, to change it.
            #[inline]
            pub fn get_mut<Q: Hash + Eq + ?Sized>(&mut self, key: &Q) -> Option<&mut V> where K: Borrow<Q> {
                self.0.get_mut(key)
            }

            /// Returns whether a key has a value.
            #[inline]
            pub fn contains_key<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> bool where K: Borrow<Q> {
                self.0.contains_key(key)
            }

            /// Sets a key's value, and returns its previous one.
            #[inline]
            pub fn insert(&mut self, key: K, value: V) -> Option<V> {
                self.0.insert(key, value)
            }

            /// Removes a key, and returns its value.
            #[inline]
            pub fn remove<Q: Hash + Eq + ?Sized>(&mut self, key: &Q) -> Option<V> where K: Borrow<Q> {
                self.0.remove(key)
            }

            /// Returns the table's own entry for a key.
            #[inline]
            pub fn entry(&mut self, key: K) -> $entry {
                self.0.entry(key)
            }

            /// Removes the entries for which `keep` returns `false`.
            pub fn retain(&mut self, keep: impl Fn(&K, &V) -> bool) {
                self.0.retain(|key, value| keep(key, value));
            }

            /// Returns the entries in the order of their keys. Each call sorts them.
            pub fn sorted(&self) -> std::vec::IntoIter<(&K, &V)> where K: Ord {
                let mut entries = Vec::from_iter(&self.0);
                entries.sort_unstable_by_key(|it| it.0);
                entries.into_iter()
            }
        }

        impl<K: Hash + Eq $($clone)*, S: BuildHasher $($clone)* $($more)*> Lookup<$set> {
            /// Returns whether the set has a key.
            #[inline]
            pub fn contains<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> bool where K: Borrow<Q> {
                self.0.contains(key)
            }

            /// Adds a key, and returns whether it is new.
            #[inline]
            pub fn insert(&mut self, key: K) -> bool {
                let length = self.len();
                self.0.insert(key);
                self.len() > length
            }

            /// Removes a key, and returns whether the set had it.
            #[inline]
            pub fn remove<Q: Hash + Eq + ?Sized>(&mut self, key: &Q) -> bool where K: Borrow<Q> {
                let length = self.len();
                self.0.remove(key);
                self.len() < length
            }

            /// Removes the keys for which `keep` returns `false`.
            pub fn retain(&mut self, keep: impl Fn(&K) -> bool) {
                self.0.retain(keep);
            }

            /// Returns the keys in their order. Each call sorts them.
            pub fn sorted(&self) -> std::vec::IntoIter<&K> where K: Ord {
                let mut keys = Vec::from_iter(&self.0);
                keys.sort_unstable();
                keys.into_iter()
            }
        }

        impl<K: Hash + Eq + Borrow<Q> $($clone)*, V: Sized $($clone)*, S: BuildHasher $($clone)*, Q: Hash + Eq + ?Sized $($more)*>
            Index<&Q> for Lookup<$map>
        {
            type Output = V;

            #[inline]
            fn index(&self, key: &Q) -> &V {
                &self.0[key]
            }
        }

        impl<K: Hash + Ord + fmt::Debug $($clone)*, V: fmt::Debug $($clone)*, S: BuildHasher $($clone)* $($more)*>
            fmt::Debug for Lookup<$map>
        {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.debug_map().entries(self.sorted()).finish()
            }
        }

        impl<K: Hash + Ord + fmt::Debug $($clone)*, S: BuildHasher $($clone)* $($more)*> fmt::Debug for Lookup<$set> {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.debug_set().entries(self.sorted()).finish()
            }
        }
    };
}

/// Implements `Data` for a crate's map and set that are filled in place.
macro_rules! filled {
    ($map:ty, $set:ty) => {
        collection! {
            impl[K: Data + Hash + Eq, V: Data, S: BuildHasher + Default + 'static] Lookup<$map>, hashed (key: K, value: V),
            |capacity| <$map>::with_capacity_and_hasher(capacity, S::default()), |it| it.insert(key, value)
        }
        collection! {
            impl[K: Data + Hash + Eq, S: BuildHasher + Default + 'static] Lookup<$set>, hashed (item: K),
            |capacity| <$set>::with_capacity_and_hasher(capacity, S::default()), |it| it.insert(item)
        }
    };
}

mod of_std {
    use std::collections::{HashMap, HashSet, hash_map::Entry};

    use super::*;

    tables!(HashMap<K, V, S>, HashSet<K, S>, Entry<'_, K, V>, [], []);
    filled!(HashMap<K, V, S>, HashSet<K, S>);
}

#[cfg(feature = "hashbrown")]
mod of_hashbrown {
    use hashbrown::{HashMap, HashSet, hash_map::Entry};

    use super::*;

    tables!(HashMap<K, V, S>, HashSet<K, S>, Entry<'_, K, V, S>, [], []);
    filled!(HashMap<K, V, S>, HashSet<K, S>);
}

#[cfg(feature = "imbl")]
mod of_imbl {
    use imbl::{GenericHashMap, GenericHashSet, hashmap::Entry, shared_ptr::SharedPointerKind};

    use super::*;

    tables!(GenericHashMap<K, V, S, P>, GenericHashSet<K, S, P>, Entry<'_, K, V, S, P>, [, P: SharedPointerKind], [+ Clone]);

    collection! {
        impl[K: Data + Clone + Hash + Eq, V: Data + Clone, S: BuildHasher + Clone + Default + 'static, P: SharedPointerKind + 'static]
        Lookup<GenericHashMap<K, V, S, P>>, hashed (key: K, value: V),
        |_| GenericHashMap::default(), |it| it.insert(key, value)
    }
    collection! {
        impl[K: Data + Clone + Hash + Eq, S: BuildHasher + Clone + Default + 'static, P: SharedPointerKind + 'static]
        Lookup<GenericHashSet<K, S, P>>, hashed (item: K),
        |_| GenericHashSet::default(), |it| it.insert(item)
    }
}
