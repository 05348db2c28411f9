//! The writer of bytes.

use std::{fmt::Display, hash::BuildHasher, io::Write as _};

use super::{Data, Writer};

/// Which of the encodings of a value is wanted. They differ only in hash tables, NaNs and offsets with seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// For a snapshot. Collections keep their order.
    State,
    /// For a message that members do not compare. Hash tables are sorted.
    Message,
    /// For what members compare. Hash tables are sorted, and all NaNs have the same bits.
    Compared,
    /// The former coding, that of format 7. Only hash tables with a random seed are sorted.
    Former,
}

impl Form {
    /// Returns whether the entries of a table with this hasher are sorted.
    pub(super) fn sorts<S: BuildHasher + Default>(self) -> bool {
        match self {
            Self::State => false,
            Self::Message | Self::Compared => true,
            Self::Former => S::default().hash_one(0) != S::default().hash_one(0),
        }
    }
}

pub(in crate::typed) struct Encoder {
    /// Behind a reference, its length would be stored and loaded again for each byte.
    bytes: Vec<u8>,
    form: Form,
}

impl Encoder {
    /// Replaces the contents of `buffer`, whose capacity is kept.
    #[inline]
    pub(in crate::typed) fn encode<'b>(
        value: &impl Data,
        form: Form,
        buffer: &'b mut Vec<u8>,
    ) -> &'b [u8] {
        let mut bytes = std::mem::take(buffer);
        bytes.clear();
        let mut encoder = Self { bytes, form };
        value.write(&mut encoder);
        *buffer = encoder.bytes;
        buffer
    }
}

impl Writer for Encoder {
    #[inline]
    fn form(&self) -> Form {
        self.form
    }

    #[inline]
    fn byte(&mut self, byte: u8) {
        self.bytes.push(byte);
    }

    #[inline]
    fn number(&mut self, mut number: u64) {
        while number >= 0x80 {
            self.byte(number as u8 | 0x80);
            number >>= 7;
        }
        self.byte(number as u8);
    }

    #[inline]
    fn numbers(&mut self, numbers: impl Iterator<Item = u64> + Clone) {
        if numbers.clone().fold(0, |all, it| all | it) < 0x80 {
            self.bytes.extend(numbers.map(|it| it as u8));
        } else {
            self.each(numbers, Self::number);
        }
    }

    #[inline]
    fn bytes(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    fn text(&mut self, _: [u64; 2], text: impl Display) {
        let at = self.bytes.len();
        write!(self.bytes, "\0{text}").expect("a vector takes any text");
        self.bytes[at] = (self.bytes.len() - at - 1) as u8;
    }

    #[inline]
    fn nested<T>(&mut self, write: impl FnOnce(&mut Self)) {
        write(self);
    }

    #[inline]
    fn each<I: Iterator>(&mut self, items: I, mut write: impl FnMut(&mut Self, I::Item)) {
        items.for_each(|it| write(self, it));
    }

    fn unordered<I: Iterator>(
        &mut self,
        is_sorted: bool,
        items: I,
        mut write: impl FnMut(&mut Self, I::Item),
    ) {
        if !is_sorted {
            return self.each(items, write);
        }
        let first = self.bytes.len();
        let range_of = |item| {
            let start = self.bytes.len() - first;
            write(self, item);
            start..self.bytes.len() - first
        };
        let mut ranges: Vec<_> = items.map(range_of).collect();
        let unsorted = self.bytes.split_off(first);
        ranges.sort_unstable_by_key(|it| &unsorted[it.clone()]);
        self.each(ranges.into_iter(), |to, it| to.bytes(&unsorted[it]));
    }
}
