//! `rust_decimal` writes a negative zero as `-0.00`, and reads that as `0.00`. A member that lost the sign in a load
//! would send other bytes than one that has not restarted.
//!
//! | Where | The sign |
//! |---|---|
//! | A load | Is restored. |
//! | The check of a snapshot | Is compared, so a type whose sign cannot be restored fails its snapshot. |
//! | A message | Is written, and lost in decoding, as in every release. |
//! | A digest | Is ignored, because the load of an earlier release loses it. |
//!
//! The hash numbers 0 and 1 were released with the sign, so a state with a negative zero has no digest under them.

use taranis_runtime::__private::make_zero_negative;

use super::collections::is_string;

/// The most places of a decimal.
const PLACES_MAX: usize = 28;

/// Returns a text of the type `name` without its sign, if it is a negative zero. Serde's attributes `with` and
/// `transparent` hide the type of a decimal, so every type but a string counts as one.
#[inline]
pub(super) fn without_sign<'t>(text: &'t str, name: &str) -> Option<&'t str> {
    let rest = text.strip_prefix('-')?;
    (is_zero(rest.as_bytes()) && !is_string(name)).then_some(rest)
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

/// Returns what `read` makes of a text with a minus sign. If that is a decimal zero, it has this sign.
#[cold]
pub(super) fn with_sign<T, E>(read: impl FnOnce() -> Result<T, E>) -> Result<T, E> {
    let mut value = read()?;
    make_zero_negative(&mut value);
    Ok(value)
}

#[cfg(test)]
mod tests {
    use rust_decimal::Decimal;
    use serde::{Deserialize, Serialize};

    use crate::typed::{
        codec::decode_state,
        decode, encode,
        hasher::{Hash, survey},
        stack::StackLimit,
    };

    #[derive(Serialize, Deserialize)]
    struct Prices {
        #[serde(with = "rust_decimal::serde::str")]
        plain: Decimal,
        #[serde(with = "rust_decimal::serde::str_option")]
        optional: Option<Decimal>,
    }

    fn hash(value: &impl Serialize) -> (u64, usize) {
        let (hashed, zeros) = survey(value, Hash::WholeState, usize::MAX, &|| true, None).unwrap();
        (hashed.value, zeros)
    }

    #[test]
    fn a_negative_zero_of_any_scale_keeps_its_sign_only_in_a_state_and_has_one_hash() {
        for zero in (0..=28).map(|scale| -Decimal::new(0, scale)) {
            assert_eq!(hash(&zero), (hash(&-zero).0, 1));
            for (plain, optional) in [(zero, Some(-zero)), (Decimal::new(-1, 2), Some(zero))] {
                let prices = Prices { plain, optional };
                let bytes = encode(&prices).unwrap();
                let loaded: Prices = decode_state(&bytes, StackLimit::NONE).unwrap();
                assert_eq!(encode(&loaded).unwrap(), bytes);
                let (received, sent): (Prices, _) = (decode(&bytes).unwrap(), hash(&prices));
                assert_eq!((hash(&received), sent.1), ((sent.0, 0), 1));
            }
        }
    }

    #[test]
    fn other_decimals_and_all_strings_keep_their_sign() {
        let cent = Decimal::new(1, 2);
        assert_ne!(hash(&cent).0, hash(&-cent).0);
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
            assert_eq!([negative.1, positive.1], [0; 2]);
        }
    }
}
