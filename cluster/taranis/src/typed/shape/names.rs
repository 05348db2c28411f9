//! What the names of Rust's types tell about a place, beyond what serde does.
//!
//! A name that is not recognised costs at most a notice or a sample. It never changes the shape of a message.

use std::any::type_name;

use serde::de::Visitor;

use crate::typed::collections::{Order, order_of};

pub(super) type Name = &'static str;

const STANDARD: [Name; 3] = ["std", "core", "alloc"];
/// The crates whose types are known to return, with a value or an error, for any input.
const LIBRARIES: [Name; 14] = [
    "bytes",
    "chrono",
    "hashbrown",
    "im",
    "im_rc",
    "imbl",
    "indexmap",
    "ordered_float",
    "rust_decimal",
    "serde_bytes",
    "slab",
    "smallvec",
    "time",
    "uuid",
];
const POINTERS: [Name; 7] = ["Box", "Rc", "Arc", "Cell", "RefCell", "Mutex", "RwLock"];

/// The types that meet at one place.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Names {
    /// The type that is wanted. It is empty if serde does not show it.
    wanted: Name,
    visitor: Name,
    /// The type that is read, which differs from the wanted one if that is converted from it.
    read: Name,
}

impl Names {
    pub(super) fn wanting(wanted: Name) -> Self {
        let mut wanted = wanted;
        while let Some((path, rest)) = wanted.split_once('<')
            && STANDARD.contains(&crate_of(path))
            && POINTERS.contains(&last_of(path))
        {
            wanted = rest.strip_suffix('>').unwrap_or(rest);
        }
        Self {
            wanted,
            ..Self::default()
        }
    }

    pub(super) fn visited_by<'de, V: Visitor<'de>>(self) -> Self {
        let read = type_name::<V::Value>();
        Self {
            wanted: Some(self.wanted)
                .filter(|it| !it.is_empty())
                .unwrap_or(read),
            visitor: type_name::<V>(),
            read,
        }
    }

    /// Returns the names of the value in this option.
    pub(super) fn inside_option(self) -> Self {
        let inner = self.read.strip_prefix("core::option::Option<");
        Self::wanting(inner.and_then(|it| it.strip_suffix('>')).unwrap_or(""))
    }

    /// Returns what tells an option or a collection from others, for which serde has no name.
    pub(super) const fn identity(self) -> (Name, Name) {
        (self.visitor, self.read)
    }

    pub(super) fn is_derived(self) -> bool {
        self.visitor.contains("::__Visitor")
    }

    pub(super) fn is_array(self) -> bool {
        self.read.starts_with('[')
    }

    /// Returns the application's type whose own code runs when a value is built here, as with `#[serde(from)]`.
    pub(super) fn own_code(self) -> Option<Name> {
        let is_converted = self.wanted != self.read;
        let name = match () {
            () if is_converted && !is_known(self.wanted) => self.wanted,
            () if !self.is_derived() && !is_known(self.read) => self.read,
            () => return None,
        };
        // A field with `deserialize_with` has a private type inside the `Deserialize` of its owner.
        let owner = name
            .split_once("> for ")
            .or_else(|| name.split_once(" for "));
        let owner = owner.and_then(|it| it.1.split_once(">::deserialize"));
        Some(owner.map_or(name, |it| it.0))
    }

    /// Returns whether the type only holds its parts, and so accepts any value for them.
    pub(super) fn is_plain(self) -> bool {
        let holds = self.is_derived() || is_standard(self.read) || self.read.contains('<');
        self.wanted == self.read
            && holds
            && self.own_code().is_none()
            && !self.read.contains("::NonZero<")
    }

    /// Returns whether this is a hash map or a hash set whose hasher is not known to have a random seed.
    pub(super) fn has_fixed_hasher(self) -> bool {
        let name = last_of(path_of(self.read)).trim_start_matches("Generic");
        matches!(name, "HashMap" | "HashSet")
            && is_known(self.read)
            && order_of(self.read) != Order::Random
    }

    /// Returns whether this is a randomly ordered collection that the encoder knows only by its wrapper's name.
    pub(super) fn hides_random_order(self) -> bool {
        matches!(crate_of(self.read), "imbl" | "im" | "im_rc")
            && order_of(self.read) == Order::Random
            && order_of(self.wanted) != Order::Random
    }

    pub(super) fn is_slab(self) -> bool {
        path_of(self.read) == "slab::Slab"
    }
}

fn path_of(name: Name) -> Name {
    name.split_once('<').map_or(name, |it| it.0)
}

fn crate_of(path: &str) -> &str {
    path.split_once("::").map_or(path, |it| it.0)
}

fn last_of(path: &str) -> &str {
    path.rsplit_once("::").map_or(path, |it| it.1)
}

fn is_standard(name: Name) -> bool {
    name.starts_with(['(', '[']) || !name.contains("::") || STANDARD.contains(&crate_of(name))
}

fn is_known(name: Name) -> bool {
    is_standard(name) || LIBRARIES.contains(&crate_of(name))
}
