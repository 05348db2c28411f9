//! Hashes of any serializable value, in which the order of maps and sets does not count.
//!
//! Members keep digests, and compare later replays with them. What a [`Hash`] gives for a value must therefore
//! never change. The value of a state with a negative zero is the one exception, and `zeros` keeps that from being
//! compared under a released hash number.

use std::{
    any::type_name,
    collections::{LinkedList, VecDeque},
    error::Error,
    fmt, mem,
};

use serde::{Serialize, Serializer, ser};
use taranis_cluster::__private::{self as cluster, mix};

use super::{
    codec::UNSUPPORTED,
    collections::{Order, order_of},
    encoder::zigzag,
    places::{Place, Places, Step},
    stack::{FOR_HASH, StackLimit},
    zeros,
};

/// Long texts are hashed in parts of this length.
const PART_LENGTH: usize = 4 << 10;
/// The length after which a hash checks that it is still wanted.
const STEP_LENGTH: usize = 1 << 20;

/// Which lists have an order that counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hash {
    /// Only those of the standard library do. It has the number 0.
    First,
    /// All that are known to be lists do. It has the number 2, and 1 for most states.
    WholeState,
    /// The value means nothing. The walk only shows that the depth fits the stack, and skips all texts.
    Depth,
}

/// The reason why a value has no hash.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Stop {
    /// The value is too long, or the caller has cancelled the hash.
    Unwanted,
    TooDeep,
    Other(Box<str>),
}

type Result<T> = std::result::Result<T, Stop>;

/// The hash of a value, and its length in about the bytes of its encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Hashed {
    pub(super) value: u64,
    pub(super) length: usize,
    /// The number of fields in its tuple structs and variants, which alone shows that one of them is skipped.
    unnamed_fields: usize,
}

/// Returns the hash of a value of up to about `length_max` bytes. A value that may be deep needs the large stack.
pub(super) fn hash(
    value: &impl Serialize,
    hash: Hash,
    length_max: usize,
    is_wanted: &dyn Fn() -> bool,
) -> Result<Hashed> {
    survey(value, hash, length_max, is_wanted, None).map(|(hashed, _)| hashed)
}

/// Like [`hash`], but also returns the number of negative zeros, whose signs the hash leaves out, and fills `places`.
pub(super) fn survey<'p>(
    value: &impl Serialize,
    hash: Hash,
    length_max: usize,
    is_wanted: &'p dyn Fn() -> bool,
    places: Option<&'p mut Places>,
) -> Result<(Hashed, usize)> {
    let mut hasher = Hasher {
        hash,
        digest: 0,
        name: "",
        length: 0,
        unnamed_fields: 0,
        length_max,
        check_at: length_max.min(STEP_LENGTH),
        stack: StackLimit::after(FOR_HASH),
        is_wanted,
        negative_zeros: 0,
        places,
    };
    hasher.value(value)?;
    let (value, length) = (hasher.digest, hasher.length);
    let hashed = Hashed {
        value,
        length,
        unnamed_fields: hasher.unnamed_fields,
    };
    Ok((hashed, hasher.negative_zeros))
}

struct Hasher<'p> {
    hash: Hash,
    digest: u64,
    /// The name of the type of the value that has just begun.
    name: &'static str,
    length: usize,
    unnamed_fields: usize,
    /// A longer collection or text ends the work at once.
    length_max: usize,
    check_at: usize,
    stack: StackLimit,
    is_wanted: &'p dyn Fn() -> bool,
    negative_zeros: usize,
    places: Option<&'p mut Places>,
}

/// The fields of a value, whose order is fixed.
struct Fields<'h, 'p> {
    hasher: &'h mut Hasher<'p>,
    place: Place,
    index: u32,
}

/// The elements of a collection.
struct Elements<'h, 'p> {
    hasher: &'h mut Hasher<'p>,
    unordered: Option<Unordered>,
    /// The place of the elements, and how many there have been.
    place: Place,
    index: usize,
}

/// Each element of a map or a set is hashed alone, and the sum counts.
struct Unordered {
    /// The place of the collection.
    place: Place,
    before: u64,
    sum: u64,
    count: u64,
}

impl<'p> Hasher<'p> {
    #[inline]
    fn value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        if self.stack.is_reached() {
            return Err(Stop::TooDeep);
        }
        self.name = type_name::<T>();
        value.serialize(self)
    }

    /// Returns the place that is being hashed, if the places are wanted.
    #[inline]
    fn place(&self) -> Place {
        self.places.as_ref().map_or(Place::ROOT, |it| it.current())
    }

    /// Goes to a place below another. Nothing goes back up, so after an error this is where it has happened.
    #[inline]
    fn enter(&mut self, parent: Place, step: Step) {
        if let Some(places) = &mut self.places {
            places.enter(parent, step);
        }
    }

    #[inline]
    fn count(&mut self, word: u64) {
        if let Some(places) = &mut self.places {
            places.add(word);
        }
    }

    #[inline]
    fn variant(&mut self, index: u32, name: Name) -> Result<()> {
        self.word(index.into())?;
        self.enter(self.place(), Step::Variant(index, name));
        Ok(())
    }

    #[inline]
    fn fields(&mut self) -> Fields<'_, 'p> {
        Fields {
            place: self.place(),
            hasher: self,
            index: 0,
        }
    }

    #[inline]
    fn elements(&mut self, unordered: Option<Unordered>) -> Elements<'_, 'p> {
        self.enter(self.place(), Step::Element);
        Elements {
            place: self.place(),
            hasher: self,
            unordered,
            index: 0,
        }
    }

    #[inline]
    fn spend(&mut self, bytes: usize) -> Result<()> {
        self.length += bytes;
        if self.length > self.check_at {
            self.ensure_short(self.length)?;
            self.check_at = self.length_max.min(self.length + STEP_LENGTH);
            return (self.is_wanted)().then_some(()).ok_or(Stop::Unwanted);
        }
        Ok(())
    }

    #[inline]
    fn word(&mut self, word: u64) -> Result<()> {
        self.digest = mix(self.digest.wrapping_add(1), word);
        self.count(word);
        self.spend(1 + (word | 1).ilog2() as usize / 7)
    }

    fn ensure_short(&self, length: usize) -> Result<()> {
        (length <= self.length_max)
            .then_some(())
            .ok_or(Stop::Unwanted)
    }

    fn list(&mut self, length: usize) -> Result<Elements<'_, 'p>> {
        self.ensure_short(length)?;
        self.word(length as u64)?;
        Ok(self.elements(None))
    }

    fn unordered(&mut self, length: Option<usize>) -> Result<Elements<'_, 'p>> {
        self.ensure_short(length.unwrap_or(0))?;
        let unordered = Some(Unordered {
            place: self.place(),
            before: mem::take(&mut self.digest),
            sum: 0,
            count: 0,
        });
        Ok(self.elements(unordered))
    }
}

impl Elements<'_, '_> {
    #[inline]
    fn element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        if let Some(places) = &mut self.hasher.places {
            places.go_to(self.place.at_index(self.index));
            self.index += usize::from(self.unordered.is_none());
        }
        self.last_of_element(value)
    }

    #[inline]
    fn last_of_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        self.hasher.value(value)?;
        if let Some(Unordered { sum, count, .. }) = &mut self.unordered {
            *sum = sum.wrapping_add(mix(mem::take(&mut self.hasher.digest), 1));
            *count += 1;
        }
        Ok(())
    }

    fn finish(self) -> Result<()> {
        let Some(Unordered {
            place,
            before,
            sum,
            count,
        }) = self.unordered
        else {
            return Ok(());
        };
        self.hasher.digest = mix(before, sum);
        if let Some(places) = &mut self.hasher.places {
            places.go_to(place);
        }
        self.hasher.word(count)
    }
}

impl fmt::Display for Stop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unwanted => "it is no longer wanted",
            Self::TooDeep => {
                "it is nested too deeply for the stack; keep a long chain in a collection"
            }
            Self::Other(text) => text,
        })
    }
}

impl Error for Stop {}

impl ser::Error for Stop {
    fn custom<T: fmt::Display>(text: T) -> Self {
        Self::Other(text.to_string().into())
    }
}

/// Returns whether `I` is one of the standard library's lists, as the first hash decides that.
#[inline]
fn is_list<I>() -> bool {
    let lists = [
        type_name::<&Vec<()>>(),
        type_name::<&VecDeque<()>>(),
        type_name::<&LinkedList<()>>(),
    ];
    let name = type_name::<I>();
    name.starts_with("&[")
        || lists.iter().any(|list| {
            list.strip_suffix("()>")
                .is_some_and(|it| name.starts_with(it))
        })
}

/// Implements the methods for values that make one word.
macro_rules! words {
    ($($method:ident($($name:tt: $type:ty),*) => $word:expr;)*) => {$(
        #[inline]
        fn $method(self, $($name: $type),*) -> Result<()> {
            self.word($word)
        }
    )*};
}

type Name = &'static str;

impl<'h, 'p> Serializer for &'h mut Hasher<'p> {
    type Ok = ();
    type Error = Stop;
    type SerializeSeq = Elements<'h, 'p>;
    type SerializeMap = Elements<'h, 'p>;
    type SerializeTuple = Fields<'h, 'p>;
    type SerializeTupleStruct = Fields<'h, 'p>;
    type SerializeTupleVariant = Fields<'h, 'p>;
    type SerializeStruct = Fields<'h, 'p>;
    type SerializeStructVariant = Fields<'h, 'p>;

    words! {
        serialize_bool(value: bool) => value.into();
        serialize_u8(value: u8) => value.into();
        serialize_u16(value: u16) => value.into();
        serialize_u32(value: u32) => value.into();
        serialize_u64(value: u64) => value;
        serialize_i8(value: i8) => zigzag(value.into());
        serialize_i16(value: i16) => zigzag(value.into());
        serialize_i32(value: i32) => zigzag(value.into());
        serialize_i64(value: i64) => zigzag(value);
        serialize_f32(value: f32) => value.to_bits().into();
        serialize_f64(value: f64) => value.to_bits();
        serialize_char(value: char) => value.into();
        serialize_none() => 0;
        serialize_unit_variant(_: Name, index: u32, _: Name) => index.into();
    }

    fn serialize_u128(self, value: u128) -> Result<()> {
        self.word(value as u64)?;
        self.word((value >> 64) as u64)
    }

    fn serialize_i128(self, value: i128) -> Result<()> {
        self.serialize_u128(((value << 1) ^ (value >> 127)).cast_unsigned())
    }

    fn serialize_str(self, value: &str) -> Result<()> {
        let Some(zero) = zeros::without_sign(value, self.name) else {
            return self.serialize_bytes(value.as_bytes());
        };
        self.negative_zeros += 1;
        // Only the place's sum has the sign, so that a lost one has a path.
        self.count(u64::MAX);
        self.serialize_bytes(zero.as_bytes())
    }

    fn collect_str<T: fmt::Display + ?Sized>(self, value: &T) -> Result<()> {
        match self.hash {
            Hash::Depth => Ok(()),
            Hash::First | Hash::WholeState => self.serialize_str(&value.to_string()),
        }
    }

    fn serialize_bytes(self, value: &[u8]) -> Result<()> {
        if self.hash == Hash::Depth {
            return Ok(());
        }
        self.ensure_short(value.len())?;
        self.word(value.len() as u64)?;
        value.chunks(PART_LENGTH).try_for_each(|part| {
            self.digest = cluster::hash(self.digest, part);
            if let Some(places) = &mut self.places {
                places.add(cluster::hash(0, part));
            }
            self.spend(part.len())
        })
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<()> {
        self.word(1)?;
        self.value(value)
    }

    fn serialize_unit(self) -> Result<()> {
        Ok(())
    }

    fn serialize_unit_struct(self, _: Name) -> Result<()> {
        Ok(())
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: Name, value: &T) -> Result<()> {
        self.value(value)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: Name,
        index: u32,
        name: Name,
        value: &T,
    ) -> Result<()> {
        self.variant(index, name)?;
        self.value(value)
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Result<()> {
        let mut items = items.into_iter();
        let length = items.size_hint().0;
        let is_ordered = match self.hash {
            Hash::First => is_list::<I>(),
            Hash::WholeState => order_of(type_name::<I>()) == Order::Significant,
            Hash::Depth => true,
        };
        let mut elements = match is_ordered {
            true => self.list(length)?,
            false => self.unordered(Some(length))?,
        };
        items.try_for_each(|item| elements.element(&item))?;
        elements.finish()
    }

    fn serialize_seq(self, length: Option<usize>) -> Result<Elements<'h, 'p>> {
        match length {
            Some(length)
                if self.hash == Hash::WholeState && order_of(self.name) == Order::Significant =>
            {
                self.list(length)
            }
            _ => self.unordered(length),
        }
    }

    fn serialize_map(self, length: Option<usize>) -> Result<Elements<'h, 'p>> {
        self.unordered(length)
    }

    fn serialize_tuple(self, _: usize) -> Result<Fields<'h, 'p>> {
        Ok(self.fields())
    }

    fn serialize_tuple_struct(self, _: Name, length: usize) -> Result<Fields<'h, 'p>> {
        self.unnamed_fields += length;
        Ok(self.fields())
    }

    fn serialize_tuple_variant(
        self,
        _: Name,
        index: u32,
        name: Name,
        length: usize,
    ) -> Result<Fields<'h, 'p>> {
        self.unnamed_fields += length;
        self.variant(index, name).map(|()| self.fields())
    }

    fn serialize_struct(self, _: Name, _: usize) -> Result<Fields<'h, 'p>> {
        Ok(self.fields())
    }

    fn serialize_struct_variant(
        self,
        _: Name,
        index: u32,
        name: Name,
        _: usize,
    ) -> Result<Fields<'h, 'p>> {
        self.variant(index, name).map(|()| self.fields())
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// Implements the traits for values whose fields have a fixed order.
macro_rules! fields {
    ($($name:ident::$method:ident($($key:ident)?);)*) => {$(
        impl ser::$name for Fields<'_, '_> {
            type Ok = ();
            type Error = Stop;

            #[inline]
            fn $method<T: Serialize + ?Sized>(&mut self, $($key: Name,)? value: &T) -> Result<()> {
                self.hasher.enter(self.place, Step::Field(self.index, None$(.or(Some($key)))?));
                self.index += 1;
                self.hasher.value(value)
            }

            $(
                /// Postcard would write a value that it cannot read.
                fn skip_field(&mut self, $key: Name) -> Result<()> {
                    self.hasher.enter(self.place, Step::Field(self.index, Some($key)));
                    Err(Stop::Other(format!("the field `{}` is left out, and {UNSUPPORTED}", $key).into()))
                }
            )?

            fn end(self) -> Result<()> {
                Ok(())
            }
        }
    )*};
}

fields! {
    SerializeTuple::serialize_element();
    SerializeTupleStruct::serialize_field();
    SerializeTupleVariant::serialize_field();
    SerializeStruct::serialize_field(name);
    SerializeStructVariant::serialize_field(name);
}

impl ser::SerializeSeq for Elements<'_, '_> {
    type Ok = ();
    type Error = Stop;

    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        self.element(value)
    }

    fn end(self) -> Result<()> {
        self.finish()
    }
}

impl ser::SerializeMap for Elements<'_, '_> {
    type Ok = ();
    type Error = Stop;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<()> {
        self.hasher.enter(self.place, Step::Field(0, None));
        self.hasher.value(key)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        self.hasher.enter(self.place, Step::Field(1, None));
        self.last_of_element(value)
    }

    fn end(self) -> Result<()> {
        self.finish()
    }
}

#[cfg(test)]
mod tests;
