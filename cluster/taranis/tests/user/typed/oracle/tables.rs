//! The hash tables with serde's traits. They are written in the order of their bytes, as `Data` writes a message.

use std::{collections, hash::Hash};

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use taranis::typed::{Data, Lookup};

#[derive(Clone, Data)]
#[data(transparent)]
pub struct Table<T>(Lookup<T>);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Table<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        T::deserialize(from).map(|it| Self(it.into()))
    }
}

macro_rules! tables {
    ($($name:ident<$key:ident $(, $value:ident)?> = $table:ty;)*) => {$(
        pub type $name<$key $(, $value)?> = Table<$table>;

        impl<$key: Serialize + Clone + Hash + Ord $(, $value: Serialize + Clone)?> Serialize for Table<$table> {
            fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                let mut entries = Vec::from_iter(self.0.sorted());
                entries.sort_by_cached_key(|it| postcard::to_stdvec(it).unwrap());
                to.collect_seq(entries)
            }
        }
    )*};
}

tables! {
    HashMap<K, V> = collections::HashMap<K, V>;
    HashSet<K> = collections::HashSet<K>;
    BrownMap<K, V> = hashbrown::HashMap<K, V>;
    BrownSet<K> = hashbrown::HashSet<K>;
    PersistentMap<K, V> = imbl::HashMap<K, V>;
    PersistentSet<K> = imbl::HashSet<K>;
}
