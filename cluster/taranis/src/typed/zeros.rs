//! The one common value that changes its form on loading: `rust_decimal` writes a negative zero as `-0.00`, and
//! reads that as `0.00`, which is equal. A hash therefore ignores that sign.
//!
//! Serde's attribute `with` hides the type of a decimal. Every text that reads as a zero counts as one, unless
//! its type is a string.
//!
//! The hash numbers 0 and 1 were released with the sign. A member offers a digest under them only if it knows that
//! it has the same one as a member of those releases: if no zero is negative, and none has been before a load.

use std::cell::Cell;

use super::collections::is_string;

/// The most places of a decimal.
const PLACES_MAX: usize = 28;

/// The warning for a service that sends a negative zero.
pub(super) const SENT: &str = "the service has sent a negative zero. If that value is from its state, a load makes it \
    positive, and a member that restarts then differs from the others and from its own history; make it positive first";

thread_local! {
    /// Whether the encoder has met a negative zero on this thread, since this was last cleared.
    pub(super) static IS_ENCODED: Cell<bool> = const { Cell::new(false) };
}

/// The decimal zeros in a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Zeros {
    None,
    Positive,
    /// At least one is negative.
    Negative,
}

/// Whether the zeros of a state have the signs that they would have without any snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Signs {
    #[default]
    Kept,
    /// The state descends from a snapshot that may have had a negative zero.
    Lost,
}

impl Signs {
    /// Returns whether all members of an earlier release have the same hash of this state.
    pub(super) fn hash_as_released(self, zeros: Zeros) -> bool {
        zeros == Zeros::None || (self, zeros) == (Self::Kept, Zeros::Positive)
    }
}

/// Returns a text of the type `name` as a load would leave it, and whether it is a decimal zero.
#[inline]
pub(super) fn normalise<'t>(text: &'t str, name: &str) -> (&'t str, Zeros) {
    match text.strip_prefix('-') {
        Some(rest) if is_zero(rest.as_bytes()) && !is_string(name) => (rest, Zeros::Negative),
        None if is_zero(text.as_bytes()) && !is_string(name) => (text, Zeros::Positive),
        _ => (text, Zeros::None),
    }
}

#[inline]
fn is_zero(text: &[u8]) -> bool {
    match text {
        [b'0'] => true,
        [b'0', b'.', places @ ..] => {
            places.len() <= PLACES_MAX && places.iter().all(|it| *it == b'0')
        }
        _ => false,
    }
}

/// Sets [`IS_ENCODED`] if a text is a negative zero whose type can be a decimal: itself, the `str` in an option
/// of it, or serde's wrapper for `with`. A type of the user's own may well keep the sign.
#[cold]
pub(super) fn note_encoded(text: &str, name: &str) {
    let may_be_decimal =
        name == "str" || name.ends_with("::Decimal") || name.contains("::__SerializeWith");
    if may_be_decimal && normalise(text, name).1 == Zeros::Negative {
        IS_ENCODED.set(true);
    }
}

/// Returns whether an encoded state has the bytes of a negative zero anywhere.
pub(super) fn may_have_negative(bytes: &[u8]) -> bool {
    let is_negative_zero = |at: usize| {
        let text = bytes.get(at + 1..at + 1 + usize::from(bytes[at]));
        matches!(text, Some([b'-', rest @ ..]) if is_zero(rest))
    };
    let mut triples = bytes.windows(3).enumerate();
    triples.any(|(at, it)| it[1] == b'-' && it[2] == b'0' && is_negative_zero(at))
}

/// Tells the log where a snapshot has a negative zero. A message keeps that sign, because its encoding is released.
pub(super) fn note_negative(path: &str) {
    tracing::info!(
        target: taranis_cluster::NOTICE,
        "`{path}` holds a negative zero, which a load makes positive. The states stay equal. If the service \
         sends that value, members can send different bytes, so make it positive first"
    );
}

#[cfg(test)]
mod tests {
    use rust_decimal::Decimal;
    use serde::{Deserialize, Serialize};

    use super::*;
    use crate::typed::{
        decode, encode,
        hasher::{Hash, survey},
    };

    #[derive(Serialize, Deserialize)]
    struct Prices {
        #[serde(with = "rust_decimal::serde::str")]
        plain: Decimal,
        #[serde(with = "rust_decimal::serde::str_option")]
        optional: Option<Decimal>,
    }

    fn hash(value: &impl Serialize) -> (u64, Zeros) {
        let (hashed, zeros) = survey(value, Hash::WholeState, usize::MAX, &|| true, None).unwrap();
        (hashed.value, zeros)
    }

    #[test]
    fn a_negative_zero_of_any_scale_has_the_hash_of_what_is_loaded_and_is_found_in_the_bytes() {
        for zero in (0..=28).map(|scale| -Decimal::new(0, scale)) {
            assert_eq!(hash(&zero), (hash(&-zero).0, Zeros::Negative));
            for (plain, optional) in [(zero, None), (Decimal::NEGATIVE_ONE, Some(zero))] {
                let prices = Prices { plain, optional };
                let bytes = encode(&prices).unwrap();
                let loaded: Prices = decode(&bytes).unwrap();
                assert_eq!(hash(&prices), (hash(&loaded).0, Zeros::Negative));
                assert_eq!(hash(&loaded).1, Zeros::Positive);
                assert!(may_have_negative(&bytes));
                assert!(!may_have_negative(&encode(&loaded).unwrap()));
            }
        }
    }

    #[test]
    fn other_decimals_and_all_strings_keep_their_sign() {
        let cent = Decimal::new(1, 2);
        assert_ne!(hash(&cent).0, hash(&-cent).0);
        assert!(!may_have_negative(&encode(&-cent).unwrap()));
        let strings = |text: &'static str| {
            [
                hash(&text),
                hash(&Some(text.to_owned())),
                hash(&vec![Box::<str>::from(text)]),
                hash(&std::borrow::Cow::from(text)),
            ]
        };
        for (negative, positive) in strings("-0").into_iter().zip(strings("0")) {
            assert_ne!(negative.0, positive.0);
            assert_eq!([negative.1, positive.1], [Zeros::None; 2]);
        }
    }
}
