//! The trait of the types that can be replicated, and their format, which is that of postcard.
//!
//! | File | Contents |
//! |---|---|
//! | `encoder`, `hasher` | The two writers, of bytes and of a digest |
//! | `reader` | Decoding within bounds |
//! | `lookup` | Hash tables |
//! | `standard`, `collections`, `libraries` | The types of `std` and of other crates |

mod collections;
mod encoder;
mod hasher;
mod libraries;
mod lookup;
mod reader;
mod standard;

use std::fmt::Display;

pub(super) use self::{
    encoder::Encoder,
    hasher::{Stop, hash, hash_checked},
};
pub use self::{
    encoder::Form,
    lookup::{AnyOrder, FixedOrder, Lookup, Order},
    reader::{Depth, Invalid, Reader},
};
use super::shape::ShapeBuilder;

/// A type that can be a state or a message. Taranis knows its encoding, its shape and its digest.
///
/// Derive it for a struct or an enum whose fields have it. It is implemented for the numbers, strings, tuples,
/// arrays, pointers and collections of `std`, and for `Option`, `Result`, `Range`, `Duration` and `Reverse`. The
/// types of `bytes`, `chrono`, `compact_str`, `hashbrown`, `imbl`, `indexmap`, `ordered-float`, `rust_decimal`,
/// `serde_bytes`, `smallvec`, `time` and `uuid` need the feature with their crate's name. A hash table needs a
/// [`Lookup`] around it.
///
/// | `#[data(...)]` | On | Effect |
/// |---|---|---|
/// | `via = Type` | A field or a type | Stores a clone as that type. It needs `PartialEq`, `Into<Type>`, and `From<Type>` or `TryFrom<Type>`. |
/// | `skip`, `skip = function` | A field | Leaves it out. Decoding gives its default, or the function's result. |
/// | `rebuild = function` | A type | Passes `&mut Self` to the function after decoding. If that returns an `Err`, the value is refused. |
/// | `transparent` | A struct with one stored field | Adds no level to its shape. |
/// | `other` | The last variant | Stands for all unknown variants. Those must have no fields. |
/// | `plain` | Anything | Ignores an attribute of serde that would otherwise be an error. |
/// | `bound = "T: Data"` | A type | Replaces the derived bounds, as generic types that contain each other need. |
///
/// ```
/// # use std::collections::BTreeMap;
/// # use taranis::typed::{Data, decode, encode};
/// #[derive(Data)]
/// #[data(rebuild = Self::add_up)]
/// struct Accounts {
///     balances: BTreeMap<String, i64>,
///     #[data(skip)]
///     total: i64,
/// }
///
/// impl Accounts {
///     fn add_up(&mut self) {
///         self.total = self.balances.values().sum();
///     }
/// }
///
/// let bytes = encode(&vec![("ann".to_owned(), 3_i64), ("bob".to_owned(), 4)])?;
/// assert_eq!(decode::<Accounts>(&bytes)?.total, 7);
/// # Ok::<(), taranis::typed::CodecError>(())
/// ```
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be replicated, because it does not implement `Data`",
    label = "this type has no known encoding",
    note = "if it is your own type, add `#[derive(taranis::typed::Data)]`",
    note = "a hash table's order differs between members, so wrap it in `taranis::typed::Lookup`, or use an \
            ordered map such as `BTreeMap` or `imbl::OrdMap`",
    note = "if it is from bytes, chrono, compact_str, hashbrown, imbl, indexmap, ordered-float, rust_decimal, \
            serde_bytes, smallvec, time or uuid, turn on the feature of `taranis` with that name",
    note = "in place of a clock's instant, store `context.time()`; in place of a lock, a cell or a reference, the \
            value itself; in place of a slab or a slot map, use a map and a counter",
    note = "otherwise store the field as another type with `#[data(via = Type)]`, or leave it out with \
            `#[data(skip)]`"
)]
pub trait Data: Sized + 'static {
    /// Writes the value. Like the other methods, it is [for derived code](super::derived).
    fn write<W: Writer>(&self, to: &mut W);

    /// Reads a value that has at most `depth` levels.
    fn read(from: &mut Reader<'_>, depth: Depth) -> Result<Self, Invalid>;

    /// Adds the type's shape, and returns its node.
    fn shape(shapes: &mut ShapeBuilder) -> usize;

    /// Writes values without their count. Bytes override this and the next two, to be copied at once.
    #[inline]
    fn write_slice<W: Writer>(items: &[Self], to: &mut W) {
        to.each(items.iter(), |to, it| it.write(to));
    }

    /// Reads a count, and that many values.
    #[inline]
    fn read_vec(from: &mut Reader<'_>, depth: Depth) -> Result<Vec<Self>, Invalid> {
        let (length, depth) = (from.length()?, depth.below()?);
        let mut items = Vec::with_capacity(from.capacity::<Self>(length));
        for _ in 0..length {
            items.push(Self::read(from, depth)?);
        }
        Ok(items)
    }

    /// Reads `N` values.
    #[inline]
    fn read_array<const N: usize>(
        from: &mut Reader<'_>,
        depth: Depth,
    ) -> Result<[Self; N], Invalid> {
        let mut items = [const { None }; N];
        for item in &mut items {
            *item = Some(Self::read(from, depth)?);
        }
        Ok(items.map(|it| it.expect("each has been read")))
    }
}

/// What a value is written to. Writing cannot fail, but a writer may skip the rest.
pub trait Writer: Sized {
    /// Returns which bytes are wanted.
    fn form(&self) -> Form;

    /// Writes a byte.
    fn byte(&mut self, byte: u8);

    /// Writes a number of variable length.
    fn number(&mut self, number: u64);

    /// Writes numbers of variable length, without their count.
    #[inline]
    fn numbers(&mut self, numbers: impl Iterator<Item = u64> + Clone) {
        self.each(numbers, Self::number);
    }

    /// Writes bytes without their length.
    fn bytes(&mut self, bytes: &[u8]);

    /// Writes a text of under 128 bytes. A digest takes `words` instead, which must tell all values apart.
    fn text(&mut self, words: [u64; 2], text: impl Display);

    /// Writes a value of a type that may contain itself.
    fn nested<T>(&mut self, write: impl FnOnce(&mut Self));

    /// Notes that a `T` is stored as another type. `is_kept` returns whether it survives that.
    #[inline]
    fn converted<T>(&mut self, _is_kept: impl FnOnce() -> bool) {}

    /// Writes elements whose order is a part of the value.
    fn each<I: Iterator>(&mut self, items: I, write: impl FnMut(&mut Self, I::Item));

    /// Writes elements whose order is no part of the value. `is_sorted` is whether their bytes are to be sorted.
    fn unordered<I: Iterator>(
        &mut self,
        is_sorted: bool,
        items: I,
        write: impl FnMut(&mut Self, I::Item),
    );
}

/// Writes a value with `#[data(via = Stored)]`.
#[inline]
pub fn write_stored<T: Clone + PartialEq + Into<Stored>, Stored: Data + TryInto<T>>(
    value: &T,
    to: &mut impl Writer,
) {
    let stored = || value.clone().into();
    // A value that has a NaN equals nothing.
    to.converted::<T>(|| stored().try_into().is_ok_and(|it| it == *value) || value.ne(value));
    stored().write(to);
}

/// Returns the value for one that [`write_stored`] has written.
#[inline]
pub fn from_stored<T, Stored: TryInto<T>>(stored: Stored) -> Result<T, Invalid> {
    stored.try_into().map_err(|_| Invalid::Value)
}

/// The result of the function in `#[data(rebuild = function)]`.
#[diagnostic::on_unimplemented(
    message = "the function of `rebuild` must return `()` or `Result<(), _>`"
)]
pub trait Rebuilt {
    /// Fails if the function has refused the value.
    fn into_result(self) -> Result<(), Invalid>;
}

impl Rebuilt for () {
    fn into_result(self) -> Result<(), Invalid> {
        Ok(())
    }
}

impl<E> Rebuilt for Result<(), E> {
    fn into_result(self) -> Result<(), Invalid> {
        self.map_err(|_| Invalid::Value)
    }
}
