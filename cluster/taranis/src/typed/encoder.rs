//! Writes messages in postcard's format. The entries of a randomly seeded hash map or set are sorted by their
//! bytes, because members compare what they send. All other bytes are those of postcard itself.
//!
//! Postcard would leave out a field that `skip_serializing_if` skips, and then read the next one in its place. That
//! is an error here.

use std::{any::type_name, cell::Cell, fmt::Display};

use postcard::{Result, ser_flavors::Flavor};
use serde::{Serialize, Serializer, ser};

use super::collections::{Order, order_of};

/// The error for a skipped field. Postcard's errors hold no text, so [`skipped_field`] has its name.
pub(super) const SKIPPED: postcard::Error = postcard::Error::NotYetImplemented;

thread_local! {
    static SKIPPED_FIELD: Cell<Name> = const { Cell::new("") };
    static MAY_SKIP: Cell<bool> = const { Cell::new(false) };
}

/// Returns the name of the last field that was skipped on this thread.
pub(super) fn skipped_field() -> Name {
    SKIPPED_FIELD.get()
}

/// Like [`append`], but leaves skipped fields out, as release 0.1.5 does.
#[cold]
pub(super) fn append_skipping<T: Serialize>(value: &T, bytes: &mut Vec<u8>) -> Result<()> {
    MAY_SKIP.set(true);
    let appended = append(value, bytes);
    MAY_SKIP.set(false);
    appended
}

/// Appends a value to `bytes`.
#[inline]
pub(super) fn append<T: Serialize + ?Sized>(value: &T, bytes: &mut Vec<u8>) -> Result<()> {
    let name = type_name::<T>();
    value.serialize(Encoder { bytes, name })
}

/// The serializer of one value.
struct Encoder<'a> {
    bytes: &'a mut Vec<u8>,
    /// The name of the value's type.
    name: &'static str,
}

/// The serializer of the fields of a tuple, a struct or a variant.
struct Fields<'a>(&'a mut Vec<u8>);

/// The serializer of a collection's elements.
struct Parts<'a> {
    bytes: &'a mut Vec<u8>,
    /// Where each element begins, if they are to be sorted.
    starts: Option<Vec<usize>>,
}

struct Appender<'a>(&'a mut Vec<u8>);

impl Flavor for Appender<'_> {
    type Output = ();

    #[inline]
    fn try_push(&mut self, byte: u8) -> Result<()> {
        self.0.push(byte);
        Ok(())
    }

    #[inline]
    fn try_extend(&mut self, bytes: &[u8]) -> Result<()> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }

    fn finalize(self) -> Result<()> {
        Ok(())
    }
}

impl<'a> Encoder<'a> {
    #[inline]
    fn postcard(&mut self) -> postcard::Serializer<Appender<'_>> {
        let output = Appender(self.bytes);
        postcard::Serializer { output }
    }

    #[inline]
    fn variant(self, index: u32) -> Result<Fields<'a>> {
        varint(self.bytes, index.into());
        Ok(Fields(self.bytes))
    }

    #[inline]
    fn collection(mut self, name: &str, length: Option<usize>) -> Result<Parts<'a>> {
        self.postcard().serialize_seq(length)?;
        let is_sorted = length > Some(1) && order_of(name) == Order::Random;
        Ok(Parts {
            bytes: self.bytes,
            starts: is_sorted.then(Vec::new),
        })
    }
}

/// Appends a number as postcard does, which itself would call `memcpy` for each.
#[inline]
fn varint(bytes: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        bytes.push(value as u8 | 0x80);
        value >>= 7;
    }
    bytes.push(value as u8);
}

/// Moves the sign into the lowest bit, as postcard does. Digests depend on this too.
#[inline]
pub(super) const fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)).cast_unsigned()
}

impl Fields<'_> {
    #[inline]
    fn element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        append(value, self.0)
    }

    #[inline]
    fn finish(self) -> Result<()> {
        Ok(())
    }
}

impl Parts<'_> {
    #[inline]
    fn element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        if let Some(starts) = &mut self.starts {
            starts.push(self.bytes.len());
        }
        append(value, self.bytes)
    }

    #[inline]
    fn finish(self) -> Result<()> {
        if let Some(starts) = self.starts {
            sort(self.bytes, &starts);
        }
        Ok(())
    }
}

fn sort(bytes: &mut Vec<u8>, starts: &[usize]) {
    let first = starts.first().map_or(bytes.len(), |it| *it);
    let ends = starts.iter().skip(1).copied().chain([bytes.len()]);
    let unsorted = bytes[first..].to_vec();
    let element = |(start, end): (&usize, usize)| &unsorted[start - first..end - first];
    let mut elements: Vec<_> = starts.iter().zip(ends).map(element).collect();
    elements.sort_unstable();
    bytes.truncate(first);
    elements.iter().for_each(|it| bytes.extend_from_slice(it));
}

/// Returns the length that serde's own `collect_seq` would pass on.
fn exact_length(items: &impl Iterator) -> Option<usize> {
    let (least, most) = items.size_hint();
    most.filter(|most| *most == least)
}

type Name = &'static str;

macro_rules! as_postcard {
    ($($method:ident($($name:ident: $type:ty),*))*) => {$(
        #[inline]
        fn $method(mut self, $($name: $type),*) -> Result<()> {
            self.postcard().$method($($name),*)
        }
    )*};
}

macro_rules! as_varint {
    ($($unsigned:ident($from:ty))*; $($signed:ident($type:ty))*) => {
        $(
            #[inline]
            fn $unsigned(self, value: $from) -> Result<()> {
                varint(self.bytes, value.into());
                Ok(())
            }
        )*
        $(
            #[inline]
            fn $signed(self, value: $type) -> Result<()> {
                self.serialize_u64(zigzag(value.into()))
            }
        )*
    };
}

impl<'a> Serializer for Encoder<'a> {
    type Ok = ();
    type Error = postcard::Error;
    type SerializeSeq = Parts<'a>;
    type SerializeMap = Parts<'a>;
    type SerializeTuple = Fields<'a>;
    type SerializeTupleStruct = Fields<'a>;
    type SerializeTupleVariant = Fields<'a>;
    type SerializeStruct = Fields<'a>;
    type SerializeStructVariant = Fields<'a>;

    as_postcard! {
        serialize_bool(value: bool) serialize_char(value: char)
        serialize_i8(value: i8) serialize_i128(value: i128)
        serialize_u8(value: u8) serialize_u128(value: u128)
        serialize_f32(value: f32) serialize_f64(value: f64)
        serialize_str(value: &str) serialize_bytes(value: &[u8])
        serialize_none() serialize_unit() serialize_unit_struct(name: Name)
        serialize_unit_variant(name: Name, index: u32, variant: Name)
    }

    as_varint! {
        serialize_u16(u16) serialize_u32(u32) serialize_u64(u64);
        serialize_i16(i16) serialize_i32(i32) serialize_i64(i64)
    }

    fn collect_str<T: Display + ?Sized>(mut self, value: &T) -> Result<()> {
        self.postcard().collect_str(value)
    }

    #[inline]
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<()> {
        self.variant(1)?.element(value)
    }

    #[inline]
    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: Name, value: &T) -> Result<()> {
        append(value, self.bytes)
    }

    #[inline]
    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: Name,
        index: u32,
        _: Name,
        value: &T,
    ) -> Result<()> {
        self.variant(index)?.element(value)
    }

    #[inline]
    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Result<()> {
        let mut items = items.into_iter();
        let mut parts = self.collection(type_name::<I>(), exact_length(&items))?;
        items.try_for_each(|item| parts.element(&item))?;
        parts.finish()
    }

    fn collect_map<K: Serialize, V: Serialize, I: IntoIterator<Item = (K, V)>>(
        self,
        entries: I,
    ) -> Result<()> {
        self.collect_seq(entries)
    }

    #[inline]
    fn serialize_seq(self, length: Option<usize>) -> Result<Parts<'a>> {
        let name = self.name;
        self.collection(name, length)
    }

    #[inline]
    fn serialize_map(self, length: Option<usize>) -> Result<Parts<'a>> {
        self.serialize_seq(length)
    }

    #[inline]
    fn serialize_tuple(self, _: usize) -> Result<Fields<'a>> {
        Ok(Fields(self.bytes))
    }

    #[inline]
    fn serialize_tuple_struct(self, _: Name, _: usize) -> Result<Fields<'a>> {
        Ok(Fields(self.bytes))
    }

    #[inline]
    fn serialize_tuple_variant(self, _: Name, index: u32, _: Name, _: usize) -> Result<Fields<'a>> {
        self.variant(index)
    }

    #[inline]
    fn serialize_struct(self, _: Name, _: usize) -> Result<Fields<'a>> {
        Ok(Fields(self.bytes))
    }

    #[inline]
    fn serialize_struct_variant(
        self,
        _: Name,
        index: u32,
        _: Name,
        _: usize,
    ) -> Result<Fields<'a>> {
        self.variant(index)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

macro_rules! parts {
    ($($parts:ident: $name:ident::$method:ident($($key:ty)?);)*) => {$(
        impl ser::$name for $parts<'_> {
            type Ok = ();
            type Error = postcard::Error;

            #[inline]
            fn $method<T: Serialize + ?Sized>(&mut self, $(_: $key,)? value: &T) -> Result<()> {
                self.element(value)
            }

            $(
                #[cold]
                fn skip_field(&mut self, name: $key) -> Result<()> {
                    SKIPPED_FIELD.set(name);
                    MAY_SKIP.get().then_some(()).ok_or(SKIPPED)
                }
            )?

            #[inline]
            fn end(self) -> Result<()> {
                self.finish()
            }
        }
    )*};
}

parts! {
    Parts: SerializeSeq::serialize_element();
    Fields: SerializeTuple::serialize_element();
    Fields: SerializeTupleStruct::serialize_field();
    Fields: SerializeTupleVariant::serialize_field();
    Fields: SerializeStruct::serialize_field(Name);
    Fields: SerializeStructVariant::serialize_field(Name);
}

impl ser::SerializeMap for Parts<'_> {
    type Ok = ();
    type Error = postcard::Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<()> {
        self.element(key)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        append(value, self.bytes)
    }

    fn end(self) -> Result<()> {
        self.finish()
    }
}

#[cfg(test)]
#[expect(clippy::disallowed_types, reason = "users send hash maps")]
mod tests {
    use std::{
        collections::{BTreeMap, HashMap, HashSet},
        hash::{BuildHasherDefault, DefaultHasher},
        net::IpAddr,
        sync::Arc,
        time::Duration,
    };

    use super::*;
    use crate::typed::encode;

    #[derive(Serialize)]
    enum Every {
        Unit,
        Newtype(Option<i128>),
        Tuple(char, f32, f64, bool),
        Struct { bytes: serde_bytes::ByteBuf },
    }

    #[test]
    fn whatever_has_a_fixed_order_has_the_bytes_of_postcard() {
        type Fixed = BuildHasherDefault<DefaultHasher>;
        let bytes = serde_bytes::ByteBuf::from([200, 1]);
        let value = (
            [
                Every::Unit,
                Every::Newtype(Some(i128::MIN)),
                Every::Newtype(None),
                Every::Tuple('é', 1.5, -2.5, true),
                Every::Struct { bytes },
            ],
            (-1_i8, 200_u8, -300_i16, u16::MAX, i32::MIN, u64::MAX, ()),
            (Duration::MAX, IpAddr::from([1, 2, 3, 4]), "text"),
            chrono::DateTime::UNIX_EPOCH,
            (0..300).rev().zip(0..).collect::<BTreeMap<u32, u32>>(),
            (0..300).zip(0..).collect::<HashMap<u32, u32, Fixed>>(),
            (0..300).collect::<HashSet<u32, Fixed>>(),
            (0..300_u32).rev().collect::<imbl::Vector<u32>>(),
            (0..300_u32).collect::<imbl::OrdSet<u32>>(),
        );
        assert_eq!(
            encode(&value).unwrap(),
            postcard::to_stdvec(&value).unwrap()
        );
    }

    #[test]
    fn numbers_have_the_bytes_of_postcard_at_every_length() {
        let edges = (0..64).flat_map(|bits| [-1, 0, 1].map(|it| (1_i64 << bits).wrapping_add(it)));
        for it in edges.flat_map(|it| [it, !it]) {
            let value = (it, it as u64, it as i32, it as u32, it as i16, it as u16);
            assert_eq!(
                encode(&value).unwrap(),
                postcard::to_stdvec(&value).unwrap()
            );
        }
    }

    #[test]
    fn randomly_seeded_collections_have_the_same_bytes_wherever_they_are_nested() {
        type Nested = (
            HashMap<u32, HashSet<u32>>,
            Option<imbl::HashMap<String, imbl::HashSet<u32>>>,
            Vec<Arc<imbl::HashSet<u32>>>,
            std::result::Result<Box<imbl::HashMap<u32, ()>>, ()>,
        );
        let make = || -> Nested {
            (
                (0..20).map(|it| (it, (0..it).collect())).collect(),
                Some(
                    (0..20_u32)
                        .map(|it| (it.to_string(), (0..it).collect::<imbl::HashSet<u32>>()))
                        .collect(),
                ),
                vec![Arc::new((100..200_u32).collect())],
                Ok(Box::new((0..20_u32).map(|it| (it, ())).collect())),
            )
        };
        let bytes = encode(&make()).unwrap();
        assert_eq!(bytes, encode(&make()).unwrap());
        assert_eq!(crate::typed::decode::<Nested>(&bytes).unwrap(), make());
    }
}
