//! The output format of `--json`. Each row is printed on one line, so that it can be filtered with
//! `grep`.

use std::io;

use crate::admin::output::Table;
use serde_core::Serialize;
use serde_json::{Serializer, ser::Formatter};

/// Formats a table as a JSON array with one object per row.
pub(crate) fn table(table: &Table) -> String {
    let rows: Vec<_> = table
        .objects()
        .map(|row| format!("  {}", text(&row)))
        .collect();
    format!("[\n{}\n]\n", rows.join(",\n"))
}

pub(crate) fn line(value: &impl Serialize) -> String {
    text(value) + "\n"
}

pub(crate) fn text(value: &impl Serialize) -> String {
    let mut bytes = Vec::new();
    // This cannot fail: all keys are strings, and the output is in memory.
    let _ = value.serialize(&mut Serializer::with_formatter(&mut bytes, Spaced));
    String::from_utf8(bytes).unwrap_or_default()
}

/// A JSON formatter that writes a single line, with a space after each comma and colon.
struct Spaced;

impl Formatter for Spaced {
    /// Escapes DEL and the C1 controls too. JSON allows them, but terminals act on them.
    fn write_string_fragment<W: ?Sized + io::Write>(
        &mut self,
        to: &mut W,
        fragment: &str,
    ) -> io::Result<()> {
        fragment.chars().try_for_each(|it| match it.is_control() {
            true => write!(to, "\\u{:04x}", u32::from(it)),
            false => write!(to, "{it}"),
        })
    }

    fn begin_array_value<W: ?Sized + io::Write>(
        &mut self,
        to: &mut W,
        first: bool,
    ) -> io::Result<()> {
        to.write_all(if first { b"" } else { b", " })
    }

    fn begin_object_key<W: ?Sized + io::Write>(
        &mut self,
        to: &mut W,
        first: bool,
    ) -> io::Result<()> {
        self.begin_array_value(to, first)
    }

    fn begin_object_value<W: ?Sized + io::Write>(&mut self, to: &mut W) -> io::Result<()> {
        to.write_all(b": ")
    }
}

#[cfg(test)]
mod tests {
    use crate::admin::output::Cell;

    use super::*;

    #[test]
    fn each_row_is_one_line_without_control_characters() {
        let mut rows = Table::new(&["one", "other"]);
        rows.add(vec![
            Cell::Number(-7),
            Cell::Text("a\"\\/é\u{1}\u{7f}\u{9b}".to_owned()),
        ]);
        let fields = Cell::Fields(vec![("is", Cell::Is(true)), ("none", Cell::Nothing)]);
        rows.add(vec![fields, Cell::Rows(rows.clone())]);
        let first = r#"{"one": -7, "other": "a\"\\/é\u0001\u007f\u009b"}"#;
        let second = format!(r#"{{"one": {{"is": true, "none": null}}, "other": [{first}]}}"#);
        assert_eq!(table(&rows), format!("[\n  {first},\n  {second}\n]\n"));
    }
}
