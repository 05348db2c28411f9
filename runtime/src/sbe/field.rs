//! The types that can be fixed-length fields in the block of an SBE message.

use super::{Malformed, Reader, TooSmall, Writer};

/// The type of a fixed-length field: an integer, `bool`, an enum declared with
/// [`enums!`](super::enums), or an `Option` of one of these.
///
/// An integer decodes every value as it is, including the SBE null value. The schema gives null a
/// meaning with `since … or …` or `Option`. A `bool` or enum outside an `Option` rejects null.
#[doc(hidden)]
pub trait Field: Copy {
    /// Length in bytes.
    const LENGTH: usize;

    /// Reads the value; `None` where the bytes hold the SBE null value.
    fn read_nullable(
        block: &mut Reader<'_>,
        field: &'static str,
    ) -> Result<Option<Self>, Malformed>;

    /// Reads the value.
    fn read(block: &mut Reader<'_>, field: &'static str) -> Result<Self, Malformed>;

    /// Writes the value.
    fn write(self, block: &mut Writer<'_>) -> Result<(), TooSmall>;
}

/// A field type that has an SBE null value, so that it may be an `Option`.
#[doc(hidden)]
pub trait Nullable: Field {
    /// Writes the SBE null value.
    fn write_null(block: &mut Writer<'_>) -> Result<(), TooSmall>;
}

impl<T: Nullable> Field for Option<T> {
    const LENGTH: usize = T::LENGTH;

    #[inline]
    fn read_nullable(
        block: &mut Reader<'_>,
        field: &'static str,
    ) -> Result<Option<Self>, Malformed> {
        Self::read(block, field).map(Some)
    }

    #[inline]
    fn read(block: &mut Reader<'_>, field: &'static str) -> Result<Self, Malformed> {
        T::read_nullable(block, field)
    }

    #[inline]
    fn write(self, block: &mut Writer<'_>) -> Result<(), TooSmall> {
        match self {
            Some(value) => value.write(block),
            None => T::write_null(block),
        }
    }
}

macro_rules! integers {
    ($($integer:ident null $null:expr),+ $(,)?) => {$(
        impl Field for $integer {
            const LENGTH: usize = size_of::<$integer>();

            #[inline]
            fn read_nullable(block: &mut Reader<'_>, field: &'static str) -> Result<Option<Self>, Malformed> {
                let value = Self::read(block, field)?;
                Ok(if value == $null { None } else { Some(value) })
            }

            #[inline]
            fn read(block: &mut Reader<'_>, field: &'static str) -> Result<Self, Malformed> {
                Ok(Self::from_le_bytes(block.array(field)?))
            }

            #[inline]
            fn write(self, block: &mut Writer<'_>) -> Result<(), TooSmall> {
                block.put(&self.to_le_bytes())
            }
        }

        impl Nullable for $integer {
            fn write_null(block: &mut Writer<'_>) -> Result<(), TooSmall> {
                $null.write(block)
            }
        }
    )+};
}

integers! {
    i64 null Self::MIN,
    i32 null Self::MIN,
    i8 null Self::MIN,
    u8 null Self::MAX,
    u16 null Self::MAX,
}

/// `BooleanType`: an `i32` of 0 or 1.
impl Field for bool {
    const LENGTH: usize = i32::LENGTH;

    #[inline]
    fn read_nullable(
        block: &mut Reader<'_>,
        field: &'static str,
    ) -> Result<Option<Self>, Malformed> {
        read_enum(block, field, |value| match value {
            0 => Some(false),
            1 => Some(true),
            _ => None,
        })
    }

    #[inline]
    fn read(block: &mut Reader<'_>, field: &'static str) -> Result<Self, Malformed> {
        Self::read_nullable(block, field)?.ok_or(Malformed::Null { field })
    }

    #[inline]
    fn write(self, block: &mut Writer<'_>) -> Result<(), TooSmall> {
        i32::from(self).write(block)
    }
}

impl Nullable for bool {
    fn write_null(block: &mut Writer<'_>) -> Result<(), TooSmall> {
        i32::write_null(block)
    }
}

/// Reads an `i32` and converts it with `named`. Returns `None` for the SBE null value, and an error
/// for a value that `named` does not recognise.
pub fn read_enum<T>(
    block: &mut Reader<'_>,
    field: &'static str,
    named: impl FnOnce(i32) -> Option<T>,
) -> Result<Option<T>, Malformed> {
    let Some(value) = i32::read_nullable(block, field)? else {
        return Ok(None);
    };
    named(value)
        .map(Some)
        .ok_or(Malformed::EnumValue { field, value })
}
