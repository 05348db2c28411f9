//! Formatting of settings as a TOML file that parses back to the same settings.

use std::fmt::Write as _;

use taranis_runtime::config::{Row, Settings};

/// The width at which comments are wrapped.
const WIDTH: usize = 110;

/// Appends a section to `text`. Each setting is preceded by a comment with its description, its
/// allowed values and its environment variable. It is commented out unless `is_chosen` returns true
/// for its section and its key.
pub(super) fn section<S: Settings>(
    name: &'static str,
    settings: &S,
    is_chosen: &dyn Fn(&'static str, &'static str) -> bool,
    text: &mut String,
) {
    // Writing into a string can't fail.
    let _ = writeln!(text, "[{name}]");
    for row in S::rows() {
        comment(row, text);
        let mark = if is_chosen(name, row.key) { "" } else { "# " };
        let value = settings.get(row.key).unwrap_or_default();
        let _ = writeln!(text, "{mark}{} = {}\n", row.key, value_of(&value));
    }
}

fn comment(row: &Row, text: &mut String) {
    let mut words = row.sentence.trim().to_owned();
    let _ = write!(words, " Allowed: {}.", row.allowed);
    if let Some(env) = row.env {
        let _ = write!(words, " Environment: {env}.");
    }
    let mut line = String::from("#");
    for word in words.split_whitespace() {
        if line.len() + 1 + word.len() > WIDTH {
            let _ = writeln!(text, "{line}");
            line = String::from("#");
        }
        line.push(' ');
        line.push_str(word);
    }
    let _ = writeln!(text, "{line}");
}

/// Formats a TOML value. Integers and booleans are bare, and everything else is quoted.
fn value_of(value: &str) -> String {
    let is_plain = value == "true"
        || value == "false"
        || value
            .parse::<i64>()
            .is_ok_and(|number| number.to_string() == value);
    if is_plain {
        return value.to_owned();
    }
    let mut quoted = String::from("\"");
    for c in value.chars() {
        match c {
            '"' | '\\' => quoted.extend(['\\', c]),
            c if c.is_control() => {
                let _ = write!(quoted, "\\u{:04X}", u32::from(c));
            }
            c => quoted.push(c),
        }
    }
    quoted.push('"');
    quoted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_toml() {
        for (value, text) in [
            ("64k", "\"64k\""),
            ("-1", "-1"),
            ("true", "true"),
            ("", "\"\""),
            ("007", "\"007\""),
            ("a\"b\\c\n", "\"a\\\"b\\\\c\\u000A\""),
        ] {
            assert_eq!(value_of(value), text);
        }
    }
}
