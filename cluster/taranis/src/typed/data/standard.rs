//! The types of `std` other than its collections, and a client's session.

use std::{
    cmp::Reverse, convert::identity, marker::PhantomData, num::NonZero, ops::Range, rc::Rc,
    sync::Arc, time::Duration,
};

use postcard_core::{
    de::{self, Flavor as _},
    varint::{de_zig_zag_i64, varint_u128, zig_zag_i64, zig_zag_i128},
};

use taranis_cluster::service::typed::session_of;

use super::{Form, Invalid, Reader, Writer};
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

/// `$number` is the unsigned number that is written, and `$value` its inverse.
macro_rules! integers {
    ($($type:ty, $primitive:ident, $take:ident, $number:expr, $value:expr;)*) => {$(
        data! {
            impl[] $type,
            |it, to| to.number($number(*it as _)),
            |from, _| match from.short_numbers() {
                Some([byte]) => Ok($value(byte.into()) as Self),
                // The type has every number of that many bytes.
                None => match from.long_number(Self::BITS as usize / 7) {
                    Some(number) => Ok($value(number) as Self),
                    None => byte_by_byte(from, de::$take),
                },
            },
            |shapes| shapes.primitive(Primitive::$primitive),
            #[inline]
            fn write_slice<W: Writer>(items: &[Self], to: &mut W) {
                to.numbers(items.iter().map(|it| $number(*it as _)));
            },
            #[inline]
            fn read_array<const N: usize>(from: &mut Reader<'_>, depth: Depth) -> Result<[Self; N], Invalid> {
                if let Some(bytes) = from.short_numbers() {
                    return Ok(bytes.map(|it| $value(it.into()) as Self));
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

/// Reads a number that is near the end of the bytes, or has the greatest length of its type.
#[inline(never)]
fn byte_by_byte<'a, T>(
    from: &mut Reader<'a>,
    take: impl FnOnce(&mut Reader<'a>) -> Result<Option<T>, Invalid>,
) -> Result<T, Invalid> {
    take(from)?.ok_or(Invalid::Value)
}

integers! {
    u16, U16, try_take_u16, identity::<u64>, identity::<u64>;
    u32, U32, try_take_u32, identity::<u64>, identity::<u64>;
    u64, U64, try_take_u64, identity::<u64>, identity::<u64>;
    usize, U64, try_take_usize, identity::<u64>, identity::<u64>;
    i16, I16, try_take_i16, zig_zag_i64, de_zig_zag_i64;
    i32, I32, try_take_i32, zig_zag_i64, de_zig_zag_i64;
    i64, I64, try_take_i64, zig_zag_i64, de_zig_zag_i64;
    isize, I64, try_take_isize, zig_zag_i64, de_zig_zag_i64;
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
#[cfg(feature = "compact_str")]
strings!(compact_str::CompactString);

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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::typed::Data;

    fn compare<T: Data + PartialEq + std::fmt::Debug>(
        bytes: &[u8],
        take: impl for<'a> FnOnce(&mut Reader<'a>) -> Result<Option<T>, Invalid>,
    ) {
        let [mut own, mut theirs] = [bytes; 2].map(Reader::of_message);
        assert_eq!(own.value(), byte_by_byte(&mut theirs, take), "{bytes:?}");
        assert_eq!(own.rest(), theirs.rest(), "{bytes:?}");
    }

    #[test]
    fn any_bytes_are_the_number_or_the_error_that_the_library_reads() {
        let mut rng = fastrand::Rng::with_seed(1);
        for _ in 0..100_000 {
            let (continued, length) = (rng.usize(..12), rng.usize(..14));
            let byte = |at| rng.u8(..) >> rng.u8(..8) | u8::from(at < continued) << 7;
            let bytes = Vec::from_iter((0..length).map(byte));
            compare(&bytes, |it| de::try_take_u16(it));
            compare(&bytes, |it| de::try_take_i16(it));
            compare(&bytes, |it| de::try_take_u32(it));
            compare(&bytes, |it| de::try_take_i32(it));
            compare(&bytes, |it| de::try_take_u64(it));
            compare(&bytes, |it| de::try_take_i64(it));
        }
    }
}
