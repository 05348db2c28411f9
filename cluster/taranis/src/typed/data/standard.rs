//! The types of `std` other than its collections, and a client's session.

use std::{
    cmp::Reverse, convert::identity, marker::PhantomData, num::NonZero, ops::Range, rc::Rc,
    sync::Arc, time::Duration,
};

use postcard_core::{
    de::{self, Flavor as _},
    varint::{de_zig_zag_i16, varint_u128, zig_zag_i64, zig_zag_i128},
};

use taranis_cluster::service::typed::session_of;

use super::{Form, Writer};
use crate::{cluster::ClientSession, typed::shape::Primitive};

/// Implements `Data` from the bodies of its functions. Further items may follow them. All of them
/// can use the names in the signatures.
macro_rules! data {
    (
        impl[$($generics:tt)*] $type:ty,
        |$this:ident, $to:pat_param| $write:expr,
        |$from:pat_param, $depth:pat_param| $read:expr,
        |$shapes:pat_param| $shape:expr
        $(, $more:item)*
    ) => {
        const _: () = {
            use $crate::typed::{
                data::{Data, Depth, Invalid, Reader, Writer},
                shape::ShapeBuilder,
            };

            impl<$($generics)*> Data for $type {
                #[inline]
                fn write<W: Writer>(&self, $to: &mut W) {
                    let $this = self;
                    $write
                }

                #[inline]
                fn read($from: &mut Reader<'_>, $depth: Depth) -> Result<Self, Invalid> {
                    $read
                }

                fn shape($shapes: &mut ShapeBuilder) -> usize {
                    $shape
                }

                $($more)*
            }
        };
    };
}

/// Implements `Data` for a type that has the bytes and the shape of another, to which it is
/// converted without loss.
macro_rules! stored_as {
    (impl[$($generics:tt)*] $type:ty, $stored:ty, |$this:ident| $into:expr, |$it:pat_param| $from:expr) => {
        data! {
            impl[$($generics)*] $type,
            |$this, to| <$stored>::write(&$into, to),
            |from, depth| {
                let $it = <$stored>::read(from, depth)?;
                $from.ok_or(Invalid::Value)
            },
            |shapes| <$stored>::shape(shapes)
        }
    };
}

pub(super) use data;
#[cfg(any(feature = "chrono", feature = "ordered-float", feature = "time"))]
pub(super) use stored_as;

/// Writes a length and that many bytes.
#[inline]
pub(super) fn write_bytes(bytes: &[u8], to: &mut impl Writer) {
    to.number(bytes.len() as u64);
    to.bytes(bytes);
}

/// `$number` is the unsigned number that is written, and `$short` the value that a single byte stands for.
macro_rules! integers {
    ($($type:ty, $primitive:ident, $take:ident, $number:expr, $short:expr;)*) => {$(
        data! {
            impl[] $type,
            |it, to| to.number($number(*it as _)),
            |from, _| match from.short_numbers() {
                Some([byte]) => Ok($short(byte).into()),
                None => de::$take(from)?.ok_or(Invalid::Value),
            },
            |shapes| shapes.primitive(Primitive::$primitive),
            #[inline]
            fn write_slice<W: Writer>(items: &[Self], to: &mut W) {
                to.numbers(items.iter().map(|it| $number(*it as _)));
            },
            #[inline]
            fn read_array<const N: usize>(from: &mut Reader<'_>, depth: Depth) -> Result<[Self; N], Invalid> {
                if let Some(bytes) = from.short_numbers() {
                    return Ok(bytes.map(|it| $short(it).into()));
                }
                let mut items = [0; N];
                for item in &mut items {
                    *item = Self::read(from, depth)?;
                }
                Ok(items)
            }
        }
    )*};
}

#[inline]
fn short_signed(byte: u8) -> i16 {
    de_zig_zag_i16(byte.into())
}

integers! {
    u16, U16, try_take_u16, identity::<u64>, identity;
    u32, U32, try_take_u32, identity::<u64>, identity;
    u64, U64, try_take_u64, identity::<u64>, identity;
    usize, U64, try_take_usize, identity::<u64>, identity;
    i16, I16, try_take_i16, zig_zag_i64, short_signed;
    i32, I32, try_take_i32, zig_zag_i64, short_signed;
    i64, I64, try_take_i64, zig_zag_i64, short_signed;
    isize, I64, try_take_isize, zig_zag_i64, short_signed;
}

data! {
    impl[] u128,
    |it, to| to.bytes(varint_u128(*it, &mut [0; 19])),
    |from, _| de::try_take_u128(from)?.ok_or(Invalid::Value),
    |shapes| shapes.primitive(Primitive::U128)
}

data! {
    impl[] i128,
    |it, to| zig_zag_i128(*it).write(to),
    |from, _| de::try_take_i128(from)?.ok_or(Invalid::Value),
    |shapes| shapes.primitive(Primitive::I128)
}

data! {
    impl[] u8,
    |it, to| to.byte(*it),
    |from, _| from.pop(),
    |shapes| shapes.primitive(Primitive::U8),
    #[inline]
    fn write_slice<W: Writer>(items: &[Self], to: &mut W) {
        to.bytes(items);
    },
    #[inline]
    fn read_vec(from: &mut Reader<'_>, depth: Depth) -> Result<Vec<Self>, Invalid> {
        let (length, _) = (from.length()?, depth.below()?);
        Ok(from.try_take_n(length)?.to_vec())
    },
    #[inline]
    fn read_array<const N: usize>(from: &mut Reader<'_>, _: Depth) -> Result<[Self; N], Invalid> {
        from.try_take_n(N)?.try_into().map_err(|_| Invalid::End)
    }
}

data! {
    impl[] i8,
    |it, to| to.byte(it.cast_unsigned()),
    |from, _| de::try_take_i8(from),
    |shapes| shapes.primitive(Primitive::I8)
}

data! {
    impl[] bool,
    |it, to| to.byte((*it).into()),
    |from, _| de::try_take_bool(from)?.ok_or(Invalid::Value),
    |shapes| shapes.primitive(Primitive::Bool)
}

/// The sign and the payload of a NaN depend on the processor and on the compiler.
macro_rules! floats {
    ($($type:ty, $primitive:ident, $take:ident, $nan:literal;)*) => {$(
        data! {
            impl[] $type,
            |it, to| {
                let bits = if it.is_nan() && to.form() == Form::Compared { $nan } else { it.to_bits() };
                to.bytes(&bits.to_le_bytes());
            },
            |from, _| de::$take(from),
            |shapes| shapes.primitive(Primitive::$primitive)
        }
    )*};
}

floats! {
    f32, F32, try_take_f32, 0x7FC0_0000;
    f64, F64, try_take_f64, 0x7FF8_0000_0000_0000;
}

data! {
    impl[] char,
    |it, to| write_bytes(it.encode_utf8(&mut [0; 4]).as_bytes(), to),
    |from, _| from.text()?.parse().map_err(|_| Invalid::Value),
    |shapes| shapes.primitive(Primitive::Char)
}

macro_rules! strings {
    ($($type:ty),*) => {$(
        data! {
            impl[] $type,
            |it, to| write_bytes(it.as_bytes(), to),
            |from, _| from.text().map(Self::from),
            |shapes| shapes.primitive(Primitive::String)
        }
    )*};
}

strings!(String, Box<str>, Rc<str>, Arc<str>);

macro_rules! non_zero {
    ($($type:ty),*) => {$(
        stored_as!(impl[] NonZero<$type>, $type, |it| it.get(), |number| Self::new(number));
    )*};
}

non_zero!(
    u8, u16, u32, u64, u128, usize, i8, i16, i32, i64, i128, isize
);

stored_as!(impl[T: Data] Box<T>, T, |it| **it, |value| Some(Self::new(value)));
stored_as!(impl[T: Data] Rc<T>, T, |it| **it, |value| Some(Self::new(value)));
stored_as!(impl[T: Data] Arc<T>, T, |it| **it, |value| Some(Self::new(value)));
stored_as!(impl[T: Data] Reverse<T>, T, |it| it.0, |value| Some(Self(value)));
stored_as!(impl[T: ?Sized + 'static] PhantomData<T>, (), |_it| (), |()| Some(Self));

stored_as!(impl[] ClientSession, i64, |it| it.id(), |id| Some(session_of(id)));

data! {
    impl[] (),
    |_it, _| {},
    |_, _| Ok(()),
    |shapes| shapes.fields(&[])
}

data! {
    impl[T: Data] Option<T>,
    |it, to| {
        to.byte(it.is_some().into());
        if let Some(value) = it {
            value.write(to);
        }
    },
    |from, depth| bool::read(from, depth)?.then(|| T::read(from, depth.below()?)).transpose(),
    |shapes| shapes.option::<Self>(T::shape)
}

data! {
    impl[T: Data, E: Data] Result<T, E>,
    |it, to| {
        to.number(it.is_err().into());
        match it {
            Ok(value) => value.write(to),
            Err(error) => error.write(to),
        }
    },
    |from, depth| match from.variant()? {
        0 => T::read(from, depth.below()?).map(Ok),
        1 => E::read(from, depth.below()?).map(Err),
        _ => Err(Invalid::Value),
    },
    |shapes| shapes.enumeration::<Self>(&[("Ok", T::shape), ("Err", E::shape)], false)
}

data! {
    impl[T: Data] Range<T>,
    |it, to| [&it.start, &it.end].into_iter().for_each(|end| end.write(to)),
    |from, depth| <(T, T)>::read(from, depth).map(|(start, end)| start..end),
    |shapes| shapes.structure::<Self>(&[("start", T::shape), ("end", T::shape)])
}

data! {
    impl[] Duration,
    |it, to| (it.as_secs(), it.subsec_nanos()).write(to),
    |from, depth| {
        let (seconds, nanos) = <(u64, u32)>::read(from, depth)?;
        Self::from_secs(seconds).checked_add(Self::from_nanos(nanos.into())).ok_or(Invalid::Value)
    },
    |shapes| shapes.structure::<Self>(&[("secs", u64::shape), ("nanos", u32::shape)])
}

data! {
    impl[T: Data, const N: usize] [T; N],
    |it, to| T::write_slice(it, to),
    |from, depth| T::read_array(from, depth.below()?),
    |shapes| shapes.array(T::shape, N)
}

/// Implements `Data` for the tuple of these types, and for all shorter ones.
macro_rules! tuples {
    () => {};
    ($first:ident $($rest:ident)*) => {
        tuples!(@one $first $($rest)*);
        tuples!($($rest)*);
    };
    (@one $($name:ident)*) => {
        data! {
            impl[$($name: Data),*] ($($name,)*),
            |it, to| {
                #[expect(non_snake_case, reason = "each value has its type's name")]
                let ($($name,)*) = it;
                $($name.write(to);)*
            },
            |from, depth| {
                let depth = depth.below()?;
                Ok(($($name::read(from, depth)?,)*))
            },
            |shapes| shapes.fields(&[$(("", $name::shape)),*])
        }
    };
}

tuples!(A B C D E F G H I J K L M O P Q);
