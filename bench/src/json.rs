//! Builds JSON with `serde_json`, in the form that scripts know: keys stay in the given order, and
//! numbers have a fixed count of decimals.

use serde::{Serialize, Serializer};
use serde_json::value::{RawValue, to_raw_value};

/// An encoded JSON value.
pub(crate) type Json = Box<RawValue>;

pub(crate) fn value(value: impl Serialize) -> Json {
    to_raw_value(&value).expect("numbers, text and lists of them can be encoded")
}

/// Encodes a number with `decimals` decimals. One that is missing or not finite becomes `null`.
pub(crate) fn fixed(number: impl Into<Option<f64>>, decimals: usize) -> Json {
    let text = number.into().map(|number| format!("{number:.decimals$}"));
    let json = text.and_then(|text| RawValue::from_string(text).ok());
    json.unwrap_or_else(|| value(()))
}

pub(crate) fn object<K: Serialize>(members: impl IntoIterator<Item = (K, Json)>) -> Json {
    value(Object(members.into_iter().collect()))
}

struct Object<K>(Vec<(K, Json)>);

impl<K: Serialize> Serialize for Object<K> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(key, value)| (key, value)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_keep_their_order_and_any_text_or_number_is_valid() {
        let members = [
            ("z", fixed(2.0, 3)),
            ("a\"", value("x\n")),
            ("m", fixed(f64::NAN, 1)),
        ];
        assert_eq!(object(members).get(), r#"{"z":2.000,"a\"":"x\n","m":null}"#);
    }
}
