//! Short names for the hash tables that are `Data`.
#![expect(
    clippy::disallowed_types,
    reason = "users keep their state in hash maps"
)]

use std::{collections, hash::RandomState};

use taranis::typed::Lookup;

pub type HashMap<K, V, S = RandomState> = Lookup<collections::HashMap<K, V, S>>;
pub type HashSet<K, S = RandomState> = Lookup<collections::HashSet<K, S>>;
pub type FxHashMap<K, V> = HashMap<K, V, rustc_hash::FxBuildHasher>;
pub type FxHashSet<K> = HashSet<K, rustc_hash::FxBuildHasher>;
pub type BrownMap<K, V> = Lookup<hashbrown::HashMap<K, V>>;
pub type BrownSet<K> = Lookup<hashbrown::HashSet<K>>;
pub type PersistentMap<K, V> = Lookup<imbl::HashMap<K, V>>;
pub type PersistentSet<K> = Lookup<imbl::HashSet<K>>;
