//! The texts of the values that an application stores in order to resume.

use std::{fmt, str::FromStr};

use super::{CallerId, ClusterError, Cursor};

fn hexadecimal(digits: &str) -> Option<i64> {
    let is_valid = digits.len() == 16 && digits.bytes().all(|it| it.is_ascii_hexdigit());
    let value = u64::from_str_radix(digits, 16).ok().filter(|_| is_valid);
    value.map(u64::cast_signed)
}

fn invalid(text: &str, expected: &'static str) -> ClusterError {
    let text = text.to_owned();
    ClusterError::Invalid { text, expected }
}

/// Removes what an editor adds to a file that holds one value.
pub(super) fn trimmed(text: &str) -> &str {
    text.trim_start_matches('\u{feff}').trim()
}

impl fmt::Display for CallerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}{:016x}", self.0, self.1)
    }
}

impl FromStr for CallerId {
    type Err = ClusterError;

    fn from_str(text: &str) -> Result<Self, ClusterError> {
        // A half that is SBE's null value would ask for a new caller.
        let half = |digits| hexadecimal(digits).filter(|half| *half != i64::MIN);
        let halves = trimmed(text).split_at_checked(16);
        let id = halves.and_then(|(high, low)| Some(Self(half(high)?, half(low)?)));
        id.ok_or_else(|| invalid(text, "a caller id of 32 hexadecimal digits"))
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:016x}", self.position, self.hash)
    }
}

impl FromStr for Cursor {
    type Err = ClusterError;

    fn from_str(text: &str) -> Result<Self, ClusterError> {
        let cursor = trimmed(text).split_once('-').and_then(|(position, hash)| {
            let (position, hash) = (position.parse().ok()?, hexadecimal(hash)?);
            Some(Self { position, hash })
        });
        let expected = "a cursor, which is a position, a dash and 16 hexadecimal digits";
        cursor.ok_or_else(|| invalid(text, expected))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_text_is_read_back_and_a_damaged_one_is_refused() {
        let (id, cursor) = (CallerId(-2, 3), Cursor::START.after(b"fill"));
        assert_eq!(format!("{id}\r\n").parse::<CallerId>().unwrap(), id);
        assert_eq!(
            format!("\u{feff}{cursor}\n").parse::<Cursor>().unwrap(),
            cursor
        );
        let (id, cursor) = (id.to_string(), cursor.to_string());
        for cut in 0..id.len() {
            assert!(id[..cut].parse::<CallerId>().is_err(), "{cut}");
        }
        for cut in 0..cursor.len() {
            assert!(cursor[..cut].parse::<Cursor>().is_err(), "{cut}");
        }
        assert!(format!("8{:031}", 0).parse::<CallerId>().is_err());
        let refused = "\u{1b}".parse::<Cursor>().unwrap_err().to_string();
        assert!(refused.starts_with("`\\u{1b}` is invalid"), "{refused}");
        for empty in ["", "\u{feff}\r\n"] {
            let refused = empty.parse::<CallerId>().unwrap_err().to_string();
            assert!(refused.starts_with("the text is empty; "), "{refused}");
        }
    }
}
