//! A deserializer that leads a type's `Deserialize` to one place in the type.
//!
//! Serde shows a type only by what it asks for, and stops at the first error. Each walk therefore looks at one
//! place. It reaches the field of a struct as the first key of a map, and so needs no value for the fields before
//! it. Only the earlier elements of a tuple need samples.
//!
//! A walk that has reached its place builds nothing more, and no walk builds over [`VALUES_MAX`] values.

use std::{
    any::type_name,
    cell::Cell,
    fmt,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    mem,
};

use serde::de::{
    self, DeserializeSeed, Deserializer, EnumAccess, IntoDeserializer as _, MapAccess, SeqAccess,
    VariantAccess, Visitor,
};

use super::{
    Primitive,
    names::{Name, Names},
    samples::{LENGTHS, NUMBERS, Samples, Slot, TEXTS},
};

/// The most fields and elements that one walk makes up.
pub(super) const VALUES_MAX: usize = 1 << 16;

/// What tells a struct or an enum from others: the names of its visitor and of its type.
pub(super) type Identity = (Name, Name);

/// How a field or a variant is named to its type.
#[derive(Clone, Copy, Debug)]
pub(super) enum Key {
    Index(u32),
    Name(Name),
}

/// One step from a value to a part of it.
#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    /// The value of an option or a newtype, the element of a sequence, or the key of a map.
    Inner,
    MapValue,
    /// The field with this index. Without a key, the walk passes the fields before it.
    Field(usize, Option<Key>),
    Variant(Key),
}

/// What a type has asked for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Request {
    Primitive(Primitive),
    Bytes,
    Unit,
    Option,
    Sequence,
    Map,
    Newtype(Identity),
    Tuple(usize, Option<Identity>),
    Struct(&'static [Name], Option<Identity>),
    Enum(&'static [Name], Identity),
    /// It would take any value, which needs a format that describes itself.
    Any,
    /// It skips a field that it does not know.
    Ignored,
}

/// How a walk ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Goal {
    /// It ends at its place.
    Look,
    /// It completes a value that has the place.
    Build,
    /// Like `Build`, with zeros, `true` and empty texts wherever no type validates them.
    BuildBlank,
}

/// What the deserializers of one walk share.
pub(super) struct Run<'a> {
    pub(super) samples: &'a Samples,
    pub(super) goal: Goal,
    /// The path of the place, for the log.
    pub(super) label: &'a str,
    /// Whether the application's own code may get a sample.
    pub(super) runs_own_code: bool,
    pub(super) found: Found,
}

/// What a walk has found.
#[derive(Default)]
pub(super) struct Found {
    pub(super) request: Cell<Option<(Request, Names)>>,
    /// The field or variant that the last key of the path has selected.
    pub(super) selected: Cell<Option<u64>>,
    /// The number of values that it has made up.
    pub(super) values: Cell<usize>,
}

/// The deserializer of one value.
#[derive(Clone, Copy)]
pub(super) struct Walk<'a> {
    run: &'a Run<'a>,
    /// The rest of the way, or `None` if the value is not on it, and needs a sample.
    path: Option<&'a [Step]>,
    names: Names,
    /// Whether the value is to be blank.
    is_blank: bool,
}

/// The end of a walk that does not produce a value.
#[derive(Debug)]
pub(super) struct Ended;

type Result<T> = std::result::Result<T, Ended>;

impl<'a> Walk<'a> {
    pub(super) fn new(run: &'a Run<'a>, path: &'a [Step]) -> Self {
        Self {
            run,
            path: Some(path),
            names: Names::default(),
            is_blank: run.goal == Goal::BuildBlank,
        }
    }

    fn builds(self) -> bool {
        self.run.goal != Goal::Look
    }

    /// Begins a value whose type has asked for something.
    fn enter<'de, V: Visitor<'de>>(mut self) -> Result<Self> {
        self.names = self.names.visited_by::<V>();
        self.is_blank = self.is_blank && self.names.is_plain();
        if (self.builds() || self.path.is_none())
            && let Some(name) = self.names.own_code()
        {
            if !self.run.runs_own_code {
                return Err(Ended);
            }
            self.run.samples.announce(name, self.run.label);
        }
        Ok(self)
    }

    /// Returns the next step and the walk after it, or `None` if the value is to be a sample. It ends a walk that
    /// has reached its place.
    fn next(self, request: Request) -> Result<Option<(Step, Self)>> {
        match self.path {
            Some([step, rest @ ..]) => Ok(Some((*step, self.along(Some(rest))))),
            Some([]) if !self.builds() => {
                let found = &self.run.found.request;
                found.set(found.get().or(Some((request, self.names))));
                Err(Ended)
            }
            _ => Ok(None),
        }
    }

    const fn along(self, path: Option<&'a [Step]>) -> Self {
        Self { path, ..self }
    }

    fn choose(self, count: usize) -> Result<usize> {
        self.run.samples.choose(count).ok_or(Ended)
    }

    /// Returns the sample for a value that has no parts.
    fn candidate<T: Copy>(self, request: Request, candidates: &[T], blank: T) -> Result<T> {
        let is_guess = matches!(
            request,
            Request::Bytes | Request::Primitive(Primitive::String)
        );
        if self.next(request)?.is_some() || is_guess && !self.run.samples.may_guess() {
            return Err(Ended);
        }
        if self.is_blank {
            return Ok(blank);
        }
        Ok(candidates[self.choose(candidates.len())?])
    }

    /// Returns the way into an option or a collection, or `None` if it is to be empty.
    fn inside(self, request: Request) -> Result<Option<(Step, Self)>> {
        match self.next(request)? {
            None => Ok((self.choose(2)? == 1).then_some((Step::Inner, self.along(None)))),
            step => Ok(step),
        }
    }

    /// Deserializes a field or an element.
    pub(super) fn fill<'de, S: DeserializeSeed<'de>>(
        self,
        seed: S,
        index: usize,
    ) -> Result<S::Value> {
        let names = Names::wanting(type_name::<S::Value>());
        Self { names, ..self }.fill_slot(seed, (type_name::<S>(), index))
    }

    fn fill_slot<'de, S: DeserializeSeed<'de>>(self, seed: S, slot: Slot) -> Result<S::Value> {
        let is_sample = self.path.is_none_or(|it| it.is_empty() && self.builds());
        let (samples, found) = (self.run.samples, &self.run.found);
        found
            .values
            .set(found.values.get() + usize::from(is_sample));
        let may_build = || !samples.is_open(slot) && found.values.get() <= VALUES_MAX;
        // A lenient type may have swallowed the error with which the walk has ended.
        if found.request.get().is_some() || is_sample && !may_build() {
            return Err(Ended);
        }
        // What lies on the way may occur again, because it is no sample.
        let slot = if is_sample { slot } else { ("", slot.1) };
        samples.fill(slot, || seed.deserialize(self))
    }

    /// Gives a type the key of a field or a variant.
    fn select<'de, S: DeserializeSeed<'de>>(self, seed: S, key: Key) -> Result<S::Value> {
        let selected = match key {
            Key::Index(index) => seed.deserialize(index.into_deserializer()),
            Key::Name(name) => seed.deserialize(name.into_deserializer()),
        }?;
        if self.path.is_some_and(<[Step]>::is_empty) {
            // A derived key is a private enum, which shows only whether two keys are the same.
            let mut hasher = DefaultHasher::new();
            mem::discriminant(&selected).hash(&mut hasher);
            self.run.found.selected.set(Some(hasher.finish()));
        }
        Ok(selected)
    }

    fn fields<'de, V: Visitor<'de>>(
        self,
        request: Request,
        count: usize,
        visitor: V,
    ) -> Result<V::Value> {
        let this = self.enter::<V>()?;
        let wanted = match this.next(request)? {
            Some((Step::Field(_, Some(key)), walk)) if !this.builds() => {
                return visitor.visit_map(OneField(Some(key), walk));
            }
            Some((Step::Field(index, _), walk)) => Some((index, walk)),
            Some(_) => return Err(Ended),
            None => None,
        };
        visitor.visit_seq(Elements {
            indices: 0..count,
            wanted,
            others: this.along(None),
        })
    }
}

macro_rules! numbers {
    ($($method:ident $visit:ident $primitive:ident;)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
            let request = Request::Primitive(Primitive::$primitive);
            let number = self.enter::<V>()?.candidate(request, &NUMBERS, 0)?;
            visitor.$visit(number.try_into().map_err(|_| Ended)?)
        }
    )*};
}

macro_rules! aliases {
    ($($method:ident $other:ident;)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
            self.$other(visitor)
        }
    )*};
}

impl<'de> Deserializer<'de> for Walk<'_> {
    type Error = Ended;

    numbers! {
        deserialize_i8 visit_i8 I8; deserialize_i16 visit_i16 I16; deserialize_i32 visit_i32 I32;
        deserialize_i64 visit_i64 I64; deserialize_i128 visit_i128 I128;
        deserialize_u8 visit_u8 U8; deserialize_u16 visit_u16 U16; deserialize_u32 visit_u32 U32;
        deserialize_u64 visit_u64 U64; deserialize_u128 visit_u128 U128;
        deserialize_f32 visit_f32 F32; deserialize_f64 visit_f64 F64;
    }

    aliases! {
        deserialize_string deserialize_str;
        deserialize_byte_buf deserialize_bytes;
        deserialize_identifier deserialize_any;
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let (this, request) = (self.enter::<V>()?, Request::Primitive(Primitive::Bool));
        visitor.visit_bool(this.candidate(request, &[false, true], true)?)
    }

    fn deserialize_char<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let (this, request) = (self.enter::<V>()?, Request::Primitive(Primitive::Char));
        visitor.visit_char(this.candidate(request, &['a', 'A', '1'], '\0')?)
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let (this, request) = (self.enter::<V>()?, Request::Primitive(Primitive::String));
        visitor.visit_borrowed_str(this.candidate(request, &TEXTS, "")?)
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let length = self.enter::<V>()?.candidate(Request::Bytes, &LENGTHS, 0)?;
        visitor.visit_borrowed_bytes(&[0; 64][..length])
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value> {
        self.next(Request::Any).and(Err(Ended))
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value> {
        self.next(Request::Ignored).and(Err(Ended))
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.enter::<V>()?.next(Request::Unit)?;
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: Name, visitor: V) -> Result<V::Value> {
        self.deserialize_unit(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let this = self.enter::<V>()?;
        let Some((_, walk)) = this.inside(Request::Option)? else {
            return visitor.visit_none();
        };
        let (names, slot) = (
            this.names.inside_option(),
            (type_name::<Inner<V, true>>(), 0),
        );
        Self { names, ..walk }.fill_slot(Inner::<V, true>(visitor), slot)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: Name,
        visitor: V,
    ) -> Result<V::Value> {
        let this = self.enter::<V>()?;
        let next = this.next(Request::Newtype((type_name::<V>(), name)))?;
        let walk = next.map_or_else(|| this.along(None), |it| it.1);
        let (names, slot) = (Names::default(), (type_name::<Inner<V, false>>(), 0));
        if this.names.is_derived() {
            return visitor.visit_seq(Wrapped(walk, slot));
        }
        Self { names, ..walk }.fill_slot(Inner::<V, false>(visitor), slot)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let this = self.enter::<V>()?;
        let wanted = this.inside(Request::Sequence)?.map(|(_, walk)| (0, walk));
        visitor.visit_seq(Elements {
            indices: 0..usize::from(wanted.is_some()),
            wanted,
            others: this.along(None),
        })
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let this = self.enter::<V>()?;
        let (inside, sample) = (this.inside(Request::Map)?, this.along(None));
        visitor.visit_map(match inside {
            Some((Step::MapValue, walk)) => OneEntry(Some(sample), walk),
            inside => OneEntry(inside.map(|it| it.1), sample),
        })
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value> {
        self.fields(Request::Tuple(length, None), length, visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        name: Name,
        length: usize,
        visitor: V,
    ) -> Result<V::Value> {
        let request = Request::Tuple(length, Some((type_name::<V>(), name)));
        self.fields(request, length, visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: Name,
        fields: &'static [Name],
        visitor: V,
    ) -> Result<V::Value> {
        let request = Request::Struct(fields, Some((type_name::<V>(), name)));
        self.fields(request, fields.len(), visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: Name,
        variants: &'static [Name],
        visitor: V,
    ) -> Result<V::Value> {
        let this = self.enter::<V>()?;
        visitor.visit_enum(
            match this.next(Request::Enum(variants, (type_name::<V>(), name)))? {
                Some((Step::Variant(key), walk)) => Variant(key, walk),
                Some(_) => return Err(Ended),
                None => Variant(
                    Key::Index(this.choose(variants.len())? as u32),
                    this.along(None),
                ),
            },
        )
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// The visitor of an option or a newtype, as the seed of its value.
struct Inner<V, const IS_OPTION: bool>(V);

impl<'de, V: Visitor<'de>, const IS_OPTION: bool> DeserializeSeed<'de> for Inner<V, IS_OPTION> {
    type Value = V::Value;

    fn deserialize<D: Deserializer<'de>>(self, it: D) -> std::result::Result<V::Value, D::Error> {
        if IS_OPTION {
            return self.0.visit_some(it);
        }
        self.0.visit_newtype_struct(it)
    }
}

/// The value of a derived newtype. Only as an element does it show its type.
struct Wrapped<'a>(Walk<'a>, Slot);

impl<'de> SeqAccess<'de> for Wrapped<'_> {
    type Error = Ended;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        let names = Names::wanting(type_name::<S::Value>());
        Walk { names, ..self.0 }.fill_slot(seed, self.1).map(Some)
    }
}

/// The fields or elements of a value, of which one may be on the way.
struct Elements<'a> {
    indices: std::ops::Range<usize>,
    wanted: Option<(usize, Walk<'a>)>,
    others: Walk<'a>,
}

impl<'de> SeqAccess<'de> for Elements<'_> {
    type Error = Ended;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        let element = self.indices.next().map(|index| {
            let wanted = self.wanted.filter(|it| it.0 == index);
            wanted.map_or(self.others, |it| it.1).fill(seed, index)
        });
        element.transpose()
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.indices.len())
    }
}

/// A struct that has only the field with this key.
struct OneField<'a>(Option<Key>, Walk<'a>);

impl<'de> MapAccess<'de> for OneField<'_> {
    type Error = Ended;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        self.1.select(seed, self.0.take().ok_or(Ended)?).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        self.1.fill(seed, 0)
    }
}

/// A map with at most one entry, as the walks of its key and its value.
struct OneEntry<'a>(Option<Walk<'a>>, Walk<'a>);

impl<'de> MapAccess<'de> for OneEntry<'_> {
    type Error = Ended;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        self.0.take().map(|walk| walk.fill(seed, 0)).transpose()
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        self.1.fill(seed, 1)
    }

    /// A walk that ends in the value needs no key.
    fn next_entry_seed<K: DeserializeSeed<'de>, V: DeserializeSeed<'de>>(
        &mut self,
        key: K,
        value: V,
    ) -> Result<Option<(K::Value, V::Value)>> {
        if self.1.path.is_some() && !self.1.builds() {
            return self.next_value_seed(value).and(Err(Ended));
        }
        let key = self.next_key_seed(key)?;
        key.map(|key| Ok((key, self.next_value_seed(value)?)))
            .transpose()
    }
}

struct Variant<'a>(Key, Walk<'a>);

impl<'de, 'a> EnumAccess<'de> for Variant<'a> {
    type Error = Ended;
    type Variant = Walk<'a>;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Walk<'a>)> {
        Ok((self.1.select(seed, self.0)?, self.1))
    }
}

impl<'de> VariantAccess<'de> for Walk<'_> {
    type Error = Ended;

    fn unit_variant(self) -> Result<()> {
        self.next(Request::Unit).map(drop)
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value> {
        self.fill(seed, 0)
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value> {
        self.deserialize_tuple(length, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [Name],
        visitor: V,
    ) -> Result<V::Value> {
        self.fields(Request::Struct(fields, None), fields.len(), visitor)
    }
}

impl fmt::Display for Ended {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the walk has ended")
    }
}

impl std::error::Error for Ended {}

impl de::Error for Ended {
    fn custom<T: fmt::Display>(_: T) -> Self {
        Self
    }
}
