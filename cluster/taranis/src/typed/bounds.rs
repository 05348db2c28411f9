//! Bounds the stack, the memory and the steps of decoding. One request could otherwise stop every member, and
//! again in each replay.
//!
//! | A message could | because | The bound |
//! |---|---|---|
//! | overflow the stack | serde decodes a recursive type by recursion | [`DEPTH_MAX`] levels |
//! | exhaust the memory | a collection may reserve room for the length that the message claims | All claims together are believed up to the message's length. |
//! | take for ever | an element such as `()` has no bytes | One element per byte, and [`EMPTY_MAX`] more |

use std::{cell::Cell, fmt};

use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, Error, MapAccess, SeqAccess,
    VariantAccess, Visitor,
};

use super::{stack::StackLimit, zeros};

/// How many options, enums, collections, tuples and structs may contain a value. Members must agree on
/// what they reject, so this must never change.
pub(super) const DEPTH_MAX: u32 = 128;
/// How many more elements than bytes a message may have. This must never change either.
pub(super) const EMPTY_MAX: usize = 1 << 16;

/// What is left for one value.
pub(super) struct Budget {
    levels: u32,
    stack: StackLimit,
    elements: Cell<usize>,
    /// The number of elements for which collections may still reserve room.
    reserved: Cell<usize>,
    is_stack_full: Cell<bool>,
    /// Whether a decimal zero gets its sign back. In a message it must not, because old entries are replayed.
    restores_signs: bool,
}

impl Budget {
    #[inline]
    pub(super) const fn of_message(length: usize) -> Self {
        Self {
            levels: DEPTH_MAX,
            stack: StackLimit::NONE,
            elements: Cell::new(length + EMPTY_MAX + 1),
            reserved: Cell::new(length),
            is_stack_full: Cell::new(false),
            restores_signs: false,
        }
    }

    /// A state is no outside input, and may be as deep as the stack allows.
    pub(super) const fn of_state(length: usize, stack: StackLimit) -> Self {
        Self {
            levels: u32::MAX,
            stack,
            elements: Cell::new(usize::MAX),
            restores_signs: true,
            ..Self::of_message(length)
        }
    }

    /// Returns a value, and the bytes after it.
    #[inline]
    pub(super) fn decode<'b, T: DeserializeOwned>(
        &self,
        bytes: &'b [u8],
    ) -> postcard::Result<(T, &'b [u8])> {
        let mut postcard = postcard::Deserializer::from_bytes(bytes);
        let value = T::deserialize(Within(&mut postcard, Bounds(self, self.levels)))?;
        Ok((value, postcard.finalize()?))
    }

    /// Returns the reason for an error, if it is the end of this budget.
    pub(super) fn excess(&self) -> Option<String> {
        if self.is_stack_full.get() {
            return Some("they are nested too deeply for the stack".to_owned());
        }
        let text = || format!("they hold over {EMPTY_MAX} elements that have no bytes");
        (self.elements.get() == 0).then(text)
    }
}

/// The budget, and the number of levels that may follow.
#[derive(Clone, Copy)]
struct Bounds<'b>(&'b Budget, u32);

/// One of serde's types, within bounds.
struct Within<'b, T>(T, Bounds<'b>);

/// A visitor within bounds. `IS_COLLECTION` tells a length that the message gives from one that the type does.
struct Visiting<'b, V, const IS_COLLECTION: bool>(V, Bounds<'b>);

/// The fields or elements of a value, and how many it may expect.
struct Elements<'b, A, const IS_COLLECTION: bool>(A, Bounds<'b>, Option<usize>);

impl Bounds<'_> {
    #[inline]
    fn below<E: Error>(self) -> Result<Self, E> {
        let Self(budget, levels) = self;
        if budget.stack.is_reached() {
            budget.is_stack_full.set(true);
        } else if let Some(levels) = levels.checked_sub(1) {
            return Ok(Self(budget, levels));
        }
        Err(E::custom("too deep"))
    }

    #[inline]
    fn believe(self, claim: Option<usize>) -> Option<usize> {
        let left = self.0.reserved.get().checked_sub(claim?)?;
        self.0.reserved.set(left);
        claim
    }

    #[inline]
    fn count<T, E: Error>(self, element: Option<T>) -> Result<Option<T>, E> {
        let left = self
            .0
            .elements
            .get()
            .saturating_sub(element.is_some().into());
        self.0.elements.set(left);
        (left > 0)
            .then_some(element)
            .ok_or_else(|| E::custom("too many"))
    }
}

type Name = &'static str;

macro_rules! deserializers {
    ($is_collection:literal: $($method:ident($($name:ident: $type:ty),*))*) => {$(
        #[inline]
        fn $method<V: Visitor<'de>>(self, $($name: $type,)* visitor: V) -> Result<V::Value, D::Error> {
            self.0.$method($($name,)* Visiting::<V, $is_collection>(visitor, self.1))
        }
    )*};
}

impl<'de, D: Deserializer<'de>> Deserializer<'de> for Within<'_, D> {
    type Error = D::Error;

    deserializers! { true: deserialize_seq() deserialize_map() }

    deserializers! {
        false: deserialize_any() deserialize_ignored_any() deserialize_identifier() deserialize_bool()
        deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64() deserialize_i128()
        deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64() deserialize_u128()
        deserialize_f32() deserialize_f64() deserialize_char() deserialize_str() deserialize_string()
        deserialize_bytes() deserialize_byte_buf() deserialize_option() deserialize_unit()
        deserialize_tuple(length: usize)
        deserialize_unit_struct(name: Name) deserialize_newtype_struct(name: Name)
        deserialize_tuple_struct(name: Name, length: usize)
        deserialize_struct(name: Name, fields: &'static [Name])
        deserialize_enum(name: Name, variants: &'static [Name])
    }

    fn is_human_readable(&self) -> bool {
        self.0.is_human_readable()
    }
}

macro_rules! visitors {
    (
        $($method:ident($($type:ty)?))*;
        $($text:ident($str:ty))*;
        $($container:ident($access:ident))*;
        $($collection:ident($elements:ident))*
    ) => {
        $(visitors!(@plain $method $(value: $type)?);)*
        $(
            #[inline]
            fn $text<E: Error>(self, text: $str) -> Result<V::Value, E> {
                let Self(visitor, Bounds(budget, _)) = self;
                if budget.restores_signs && text.starts_with("-0") {
                    return zeros::with_sign(|| visitor.$text(text));
                }
                visitor.$text(text)
            }
        )*
        $(
            #[inline]
            fn $container<A: $access<'de>>(self, inner: A) -> Result<V::Value, A::Error> {
                self.0.$container(Within(inner, self.1.below()?))
            }
        )*
        $(
            #[inline]
            fn $collection<A: $elements<'de>>(self, inner: A) -> Result<V::Value, A::Error> {
                let claim = inner.size_hint();
                let length = if IS_COLLECTION { self.1.believe(claim) } else { claim };
                self.0.$collection(Elements::<A, IS_COLLECTION>(inner, self.1.below()?, length))
            }
        )*
    };
    (@plain $method:ident $($name:ident: $type:ty)?) => {
        #[inline]
        fn $method<E: Error>(self $(, $name: $type)?) -> Result<V::Value, E> {
            self.0.$method($($name)?)
        }
    };
}

impl<'de, V: Visitor<'de>, const IS_COLLECTION: bool> Visitor<'de>
    for Visiting<'_, V, IS_COLLECTION>
{
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.expecting(f)
    }

    visitors! {
        visit_bool(bool) visit_i8(i8) visit_i16(i16) visit_i32(i32) visit_i64(i64) visit_i128(i128)
        visit_u8(u8) visit_u16(u16) visit_u32(u32) visit_u64(u64) visit_u128(u128) visit_f32(f32)
        visit_f64(f64) visit_char(char) visit_bytes(&[u8]) visit_borrowed_bytes(&'de [u8])
        visit_none() visit_unit();
        visit_str(&str) visit_borrowed_str(&'de str);
        visit_some(Deserializer) visit_newtype_struct(Deserializer) visit_enum(EnumAccess);
        visit_seq(SeqAccess) visit_map(MapAccess)
    }
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for Within<'_, S> {
    type Value = S::Value;

    #[inline]
    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<S::Value, D::Error> {
        self.0.deserialize(Within(deserializer, self.1))
    }
}

macro_rules! elements {
    ($method:ident) => {
        #[inline]
        fn $method<S: DeserializeSeed<'de>>(
            &mut self,
            seed: S,
        ) -> Result<Option<S::Value>, A::Error> {
            let element = self.0.$method(Within(seed, self.1));
            if IS_COLLECTION {
                return self.1.count(element?);
            }
            element
        }

        #[inline]
        fn size_hint(&self) -> Option<usize> {
            self.2.and_then(|_| self.0.size_hint())
        }
    };
}

impl<'de, A: SeqAccess<'de>, const IS_COLLECTION: bool> SeqAccess<'de>
    for Elements<'_, A, IS_COLLECTION>
{
    type Error = A::Error;

    elements!(next_element_seed);
}

impl<'de, A: MapAccess<'de>, const IS_COLLECTION: bool> MapAccess<'de>
    for Elements<'_, A, IS_COLLECTION>
{
    type Error = A::Error;

    elements!(next_key_seed);

    #[inline]
    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        self.0.next_value_seed(Within(seed, self.1))
    }
}

impl<'de, 'b, A: EnumAccess<'de>> EnumAccess<'de> for Within<'b, A> {
    type Error = A::Error;
    type Variant = Within<'b, A::Variant>;

    #[inline]
    fn variant_seed<S: DeserializeSeed<'de>>(
        self,
        seed: S,
    ) -> Result<(S::Value, Self::Variant), A::Error> {
        let (index, variant) = self.0.variant_seed(seed)?;
        Ok((index, Within(variant, self.1)))
    }
}

impl<'de, A: VariantAccess<'de>> VariantAccess<'de> for Within<'_, A> {
    type Error = A::Error;

    #[inline]
    fn unit_variant(self) -> Result<(), A::Error> {
        self.0.unit_variant()
    }

    #[inline]
    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, A::Error> {
        self.0.newtype_variant_seed(Within(seed, self.1))
    }

    #[inline]
    fn tuple_variant<V: Visitor<'de>>(
        self,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, A::Error> {
        let visitor = Visiting::<V, false>(visitor, self.1);
        self.0.tuple_variant(length, visitor)
    }

    #[inline]
    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [Name],
        visitor: V,
    ) -> Result<V::Value, A::Error> {
        let visitor = Visiting::<V, false>(visitor, self.1);
        self.0.struct_variant(fields, visitor)
    }
}
