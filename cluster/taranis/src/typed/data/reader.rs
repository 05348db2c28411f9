//! Bounds the stack, the memory and the steps of decoding. One request could otherwise stop every member, and
//! again in each replay.
//!
//! | A message could | because | The bound |
//! |---|---|---|
//! | overflow the stack | a recursive type is decoded by recursion | [`DEPTH_MAX`] levels |
//! | exhaust the memory | a collection may reserve room for the length that the message claims | All claims together are believed up to the message's length. |
//! | take for ever | an element such as `()` has no bytes | One element per byte, and [`EMPTY_MAX`] more |
//! | do either in another crate | a parser may recurse for each character | [`TEXT_MAX`] bytes |
//!
//! What depends on the sizes of a service's types is bounded by its [`Budget`](crate::typed::shape::Budget).

use std::fmt;

use postcard_core::de::Flavor;

use super::Data;
use crate::typed::{shape::MEMORY_MAX, stack::StackLimit};

/// How many options, enums, collections, tuples and structs may contain a value. Members must agree on
/// what they reject, so this must never change.
const DEPTH_MAX: u32 = 128;
/// How many more elements than bytes a message may have. This must never change either.
const EMPTY_MAX: usize = 1 << 16;
/// The longest text of a decimal or a timestamp. This must never change either.
const TEXT_MAX: usize = 128;
/// The most bytes that a collection reserves before it has read its elements.
const RESERVED_MAX: usize = 1 << 20;

/// The reason why bytes are no value of a type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Invalid {
    /// They end too early.
    End,
    /// The type has no such value.
    Value,
    /// They have too many levels for a message.
    Levels,
    /// They have too many levels for the stack.
    Stack,
    /// They claim too many elements.
    Elements,
    /// Their value would take too much memory.
    Memory,
    /// They have too long a text for a decimal or a timestamp.
    Text,
}

/// The number of levels that may follow.
#[derive(Clone, Copy, Debug)]
pub struct Depth(u32);

impl Depth {
    /// Returns the depth of the parts of a value.
    #[inline]
    pub fn below(self) -> Result<Self, Invalid> {
        self.0.checked_sub(1).map(Self).ok_or(Invalid::Levels)
    }
}

/// The rest of the bytes of one value, and what they may still cost.
pub struct Reader<'a> {
    rest: &'a [u8],
    depth: Depth,
    elements: usize,
    /// The number of elements for which collections may still reserve room.
    reserved: usize,
    stack: StackLimit,
    /// Whether values are read in the former coding, that of format 7.
    pub(in crate::typed) is_former: bool,
    /// Whether values are read as in format 8, without [`TEXT_MAX`].
    pub(in crate::typed) is_before_mark: bool,
}

impl<'a> Reader<'a> {
    #[inline]
    pub(in crate::typed) const fn of_message(bytes: &'a [u8]) -> Self {
        Self {
            rest: bytes,
            depth: Depth(DEPTH_MAX),
            elements: bytes.len() + EMPTY_MAX,
            reserved: bytes.len(),
            stack: StackLimit::NONE,
            is_former: false,
            is_before_mark: false,
        }
    }

    /// A state is no outside input, and may be as deep as the stack allows.
    pub(in crate::typed) const fn of_state(bytes: &'a [u8], stack: StackLimit) -> Self {
        Self {
            elements: usize::MAX,
            ..Self::of_service(bytes, stack)
        }
    }

    /// A service's own message may be as deep as that too.
    #[inline]
    pub(in crate::typed) const fn of_service(bytes: &'a [u8], stack: StackLimit) -> Self {
        Self {
            depth: Depth(u32::MAX),
            stack,
            ..Self::of_message(bytes)
        }
    }

    /// Reads a value that is no part of another.
    #[inline]
    pub(in crate::typed) fn value<T: Data>(&mut self) -> Result<T, Invalid> {
        T::read(self, self.depth)
    }

    #[inline]
    pub(in crate::typed) const fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// Fails if another level could overflow the stack.
    #[inline]
    pub fn check_stack(&self) -> Result<(), Invalid> {
        (!self.stack.is_reached())
            .then_some(())
            .ok_or(Invalid::Stack)
    }

    /// Reads the next `N` numbers if each has only one byte, as most counts, lengths and indexes have.
    #[inline]
    pub(super) fn short_numbers<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (bytes, rest) = self.rest.split_first_chunk()?;
        (bytes.iter().fold(0, |all, it| all | it) < 0x80).then(|| {
            self.rest = rest;
            *bytes
        })
    }

    /// Reads a number without a loop, if it has at most `length_max` bytes, which is up to 9, and 8 bytes are left.
    #[inline(always)]
    pub(super) fn long_number(&mut self, length_max: usize) -> Option<u64> {
        const CONTINUES: u64 = 0x8080_8080_8080_8080;
        let word = u64::from_le_bytes(*self.rest.first_chunk()?);
        let ends = !word & CONTINUES;
        let length = ends.trailing_zeros() as usize / 8 + 1;
        let (bytes, rest) =
            (self.rest.split_at_checked(length)).filter(|_| length <= length_max)?;
        // Close the gaps within each pair of bytes, then between those, and then between the halves.
        let mut number = word & (ends ^ ends.wrapping_sub(1)) & !CONTINUES;
        number -= (number & 0x7F00_7F00_7F00_7F00) >> 1;
        number -= ((number & 0x3FFF_0000_3FFF_0000) >> 2) * 3;
        number = number & 0x0FFF_FFFF | number >> 32 << 28;
        if let Some(&ninth) = bytes.get(8) {
            number |= (ninth < 0x80).then_some(u64::from(ninth))? << 56;
        }
        self.rest = rest;
        Some(number)
    }

    /// Reads the index of a variant.
    #[inline]
    pub fn variant(&mut self) -> Result<u32, Invalid> {
        self.value()
    }

    /// Reads the length of a collection.
    #[inline]
    pub(in crate::typed) fn length(&mut self) -> Result<usize, Invalid> {
        let length = self.value()?;
        self.elements = self.elements.checked_sub(length).ok_or(Invalid::Elements)?;
        Ok(length)
    }

    /// Returns the number of elements for which a collection of this length may reserve room.
    #[inline]
    pub(super) fn capacity<T>(&mut self, length: usize) -> usize {
        let Some(left) = self.reserved.checked_sub(length) else {
            return 0;
        };
        self.reserved = left;
        length.min(RESERVED_MAX.checked_div(size_of::<T>()).unwrap_or(0))
    }

    /// Reads a length and that many bytes, which count neither as a level nor as elements.
    #[inline(always)]
    pub(in crate::typed) fn slice(&mut self) -> Result<&'a [u8], Invalid> {
        let length = match self.short_numbers() {
            Some([length]) => length.into(),
            None => self.long_length()?,
        };
        self.try_take_n(length)
    }

    #[inline(never)]
    fn long_length(&mut self) -> Result<usize, Invalid> {
        self.value()
    }

    #[inline(always)]
    pub(super) fn text(&mut self) -> Result<&'a str, Invalid> {
        str::from_utf8(self.slice()?).map_err(|_| Invalid::Value)
    }

    /// Returns whether the bytes are no outside input.
    #[cfg(feature = "rust_decimal")]
    pub(super) const fn is_of_service(&self) -> bool {
        self.depth.0 > DEPTH_MAX
    }

    /// Reads a text that another crate is to parse.
    #[cfg(any(feature = "chrono", feature = "rust_decimal"))]
    #[inline(always)]
    pub(super) fn short_slice(&mut self) -> Result<&'a [u8], Invalid> {
        let text = self.slice()?;
        (text.len() <= TEXT_MAX || self.is_before_mark)
            .then_some(text)
            .ok_or(Invalid::Text)
    }

    #[cfg(feature = "chrono")]
    #[inline]
    pub(super) fn short_text(&mut self) -> Result<&'a str, Invalid> {
        str::from_utf8(self.short_slice()?).map_err(|_| Invalid::Value)
    }
}

#[doc(hidden)]
impl<'a> Flavor<'a> for Reader<'a> {
    type Remainder = ();
    type Source = ();
    type PopError = Invalid;
    type FinalizeError = Invalid;

    #[inline]
    fn pop(&mut self) -> Result<u8, Invalid> {
        self.rest.split_off_first().copied().ok_or(Invalid::End)
    }

    #[inline]
    fn try_take_n(&mut self, length: usize) -> Result<&'a [u8], Invalid> {
        self.rest.split_off(..length).ok_or(Invalid::End)
    }

    fn finalize(self) -> Result<(), Invalid> {
        Ok(())
    }
}

impl fmt::Display for Invalid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::End => f.write_str("they end too early"),
            Self::Value => f.write_str("they hold an unknown variant or an invalid value"),
            Self::Levels => write!(f, "they have over {DEPTH_MAX} levels"),
            Self::Stack => f.write_str("they are nested too deeply for the stack"),
            Self::Memory => write!(f, "their value would take over {} MiB", MEMORY_MAX >> 20),
            Self::Text => write!(
                f,
                "they hold a decimal or a timestamp of over {TEXT_MAX} bytes"
            ),
            Self::Elements => write!(
                f,
                "they end too early, or hold over {EMPTY_MAX} elements that have no bytes"
            ),
        }
    }
}
