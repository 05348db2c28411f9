//! Makes random values of any type through its `Deserialize`, and so without the code under test.

use std::any::type_name;

use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, IntoDeserializer as _, MapAccess,
    SeqAccess, VariantAccess, Visitor, value::Error,
};

use super::types::LEAVES;

type Result<T> = std::result::Result<T, Error>;

/// The texts for each type whose name has this word.
const TEXTS: [(&str, &[&str]); 6] = [
    (
        "Decimal",
        &[
            "0",
            "1.50",
            "1.5",
            "-0.001",
            "79228162514264337593543950335",
        ],
    ),
    (
        "NaiveDateTime",
        &["2024-02-29T23:59:60.5", "+12345-01-01T00:00:00"],
    ),
    (
        "DateTime",
        &["1970-01-01T00:00:00Z", "-0001-12-31T01:02:03.000004-05:30"],
    ),
    ("NaiveDate", &["2000-01-01", "-0044-03-15"]),
    ("NaiveTime", &["09:30:00", "23:59:59.000000001"]),
    ("", &["", "a", "größer\0"]),
];

/// A generator whose sequence never changes.
pub struct Random {
    state: u64,
    /// How many more trees may contain others, and whether each must contain exactly one.
    fuel: u64,
    is_chain: bool,
    /// Whether numbers are to be valid as the parts of a date.
    is_modest: bool,
}

impl Random {
    pub const fn new(seed: u64) -> Self {
        Self {
            state: seed,
            fuel: 0,
            is_chain: false,
            is_modest: false,
        }
    }

    pub const fn below(&mut self, limit: u64) -> u64 {
        self.word() % limit
    }

    const fn word(&mut self) -> u64 {
        self.state += 1;
        taranis_cluster::consensus::output::mix(self.state.wrapping_mul(0x9E37_79B9_7F4A_7C15), 1)
    }

    /// Returns a value. One in four is a chain of about the depth that a message may have.
    pub fn value<T: DeserializeOwned>(&mut self) -> T {
        loop {
            self.is_chain = self.below(4) == 0;
            self.fuel = if self.is_chain {
                55 + self.below(20)
            } else {
                6
            };
            if let Ok(value) = T::deserialize(&mut *self) {
                return value;
            }
        }
    }

    /// Returns a number of any length, or its complement.
    fn number(&mut self) -> u128 {
        if self.is_modest {
            return (1 + self.below(23)).into();
        }
        let number = (u128::from(self.word()) << 64 | u128::from(self.word())) >> self.below(128);
        [number, number >> 100, !(number >> 64)][self.below(3) as usize]
    }

    fn parts(&mut self, left: usize) -> Parts<'_> {
        Parts { random: self, left }
    }

    fn elements(&mut self) -> Parts<'_> {
        let length = if self.is_chain { 1 } else { self.below(4) };
        self.parts(length as usize)
    }
}

macro_rules! methods {
    ($($method:ident($($argument:tt: $type:ty),*) |$this:ident, $visitor:ident| $body:expr;)*) => {$(
        fn $method<V: Visitor<'de>>(self, $($argument: $type,)* $visitor: V) -> Result<V::Value> {
            let $this = self;
            $body
        }
    )*};
}

type Name = &'static str;

impl<'de> Deserializer<'de> for &mut Random {
    type Error = Error;

    methods! {
        deserialize_bool() |it, to| to.visit_bool(it.below(2) == 1);
        deserialize_u8() |it, to| to.visit_u8(it.number() as u8);
        deserialize_u16() |it, to| to.visit_u16(it.number() as u16);
        deserialize_u32() |it, to| to.visit_u32(it.number() as u32);
        deserialize_u64() |it, to| to.visit_u64(it.number() as u64);
        deserialize_u128() |it, to| to.visit_u128(it.number());
        deserialize_i8() |it, to| to.visit_i8(it.number() as i8);
        deserialize_i16() |it, to| to.visit_i16(it.number() as i16);
        deserialize_i32() |it, to| to.visit_i32(it.number() as i32);
        deserialize_i64() |it, to| to.visit_i64(it.number() as i64);
        deserialize_i128() |it, to| to.visit_i128(it.number() as i128);
        deserialize_f32() |it, to| to.visit_f32(f32::from_bits(it.number() as u32));
        deserialize_f64() |it, to| to.visit_f64(f64::from_bits(it.number() as u64));
        deserialize_char() |it, to| to.visit_char(['a', 'é', '€', '🦀'][it.below(4) as usize]);
        deserialize_str() |it, to| {
            let (_, texts) = TEXTS.iter().find(|it| type_name::<V::Value>().contains(it.0)).unwrap();
            to.visit_str(texts[it.below(texts.len() as u64) as usize])
        };
        deserialize_string() |it, to| it.deserialize_str(to);
        deserialize_any() |it, to| it.deserialize_str(to);
        deserialize_bytes() |it, to| to.visit_bytes(&it.number().to_le_bytes());
        deserialize_byte_buf() |it, to| to.visit_bytes(&[7, 200, 0][it.below(4) as usize..]);
        deserialize_unit() |_it, to| to.visit_unit();
        deserialize_unit_struct(_: Name) |_it, to| to.visit_unit();
        deserialize_option() |it, to| if it.elements().left > 0 { to.visit_some(it) } else { to.visit_none() };
        deserialize_newtype_struct(_: Name) |it, to| to.visit_newtype_struct(it);
        deserialize_seq() |it, to| to.visit_seq(it.elements());
        deserialize_map() |it, to| to.visit_map(it.elements());
        deserialize_tuple(length: usize) |it, to| {
            it.is_modest = type_name::<V::Value>().starts_with("time::") || it.below(4) == 0;
            let value = to.visit_seq(it.parts(length));
            it.is_modest = false;
            value
        };
        deserialize_tuple_struct(_: Name, length: usize) |it, to| to.visit_seq(it.parts(length));
        deserialize_struct(_: Name, fields: &'static [Name]) |it, to| to.visit_seq(it.parts(fields.len()));
        deserialize_enum(name: Name, variants: &'static [Name]) |it, to| {
            let count = variants.len() as u64;
            let index = match name {
                "Tree" if it.fuel == 0 => it.below(LEAVES),
                "Tree" => {
                    it.fuel -= 1;
                    LEAVES + it.below(count - LEAVES)
                }
                _ => it.below(count),
            };
            to.visit_enum(it.parts(index as usize))
        };
    }

    serde::forward_to_deserialize_any!(identifier ignored_any);

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// The rest of a value's fields or elements, or the index of its variant.
struct Parts<'a> {
    random: &'a mut Random,
    left: usize,
}

impl<'de> SeqAccess<'de> for Parts<'_> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        let Some(left) = self.left.checked_sub(1) else {
            return Ok(None);
        };
        self.left = left;
        seed.deserialize(&mut *self.random).map(Some)
    }
}

impl<'de> MapAccess<'de> for Parts<'_> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        seed.deserialize(&mut *self.random)
    }
}

impl<'de> EnumAccess<'de> for Parts<'_> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self)> {
        Ok((seed.deserialize(self.left.into_deserializer())?, self))
    }
}

impl<'de> VariantAccess<'de> for Parts<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<()> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value> {
        seed.deserialize(self.random)
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, to: V) -> Result<V::Value> {
        to.visit_seq(self.random.parts(length))
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: &'static [Name], to: V) -> Result<V::Value> {
        self.tuple_variant(fields.len(), to)
    }
}
