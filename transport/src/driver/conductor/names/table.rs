//! A name resolver that uses a configured table instead of DNS (spec 03 §8.4).
//!
//! Each name has two hosts and a counter. Writing to the counter makes the name resolve to the
//! first host (0) or the second (1), or fail to resolve (-1).

use taranis_runtime::mem::Word64;

use crate::{
    counters::{ChannelKey, LABEL_MAX, clipped, type_id},
    driver::conductor::{
        commands::reply::Refusal,
        counters::{DriverCounters, Ids},
    },
};

/// The maximum number of rows in a table.
const ROWS_MAX: usize = 1024;

/// A table of names, each of which resolves to one of two hosts, selected by a counter.
#[derive(Debug)]
pub(crate) struct NameTable(Vec<Entry>);

#[derive(Debug)]
struct Entry {
    row: Row,
    /// The counter that selects the host: 0 for the first, 1 for the second, −1 to fail.
    choice: Word64,
}

/// One row of the table, written as `name,host,other host`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Row {
    name: String,
    initial: String,
    again: String,
}

impl Row {
    /// Parses the rows of a table, which are separated by `|`.
    ///
    /// # Errors
    /// Returns a message if a row is malformed or the number of rows is out of range.
    pub(crate) fn parse_all(text: &str) -> Result<Vec<Self>, String> {
        let mut rows = Vec::new();
        for row in text.split('|').filter(|row| !row.is_empty()) {
            let columns: Vec<_> = row.split(',').map(str::to_owned).collect();
            let is_whole = columns.iter().all(|column| !column.is_empty());
            let (true, Ok([name, initial, again])) = (is_whole, <[_; 3]>::try_from(columns)) else {
                return Err(format!(
                    "row `{row}` is invalid; expected `name,host,other host`, with `|` between rows"
                ));
            };
            rows.push(Self {
                name,
                initial,
                again,
            });
        }
        match rows.len() {
            1..=ROWS_MAX => Ok(rows),
            count => Err(format!(
                "the table has {count} rows; expected 1 to {ROWS_MAX}"
            )),
        }
    }

    fn label(&self) -> String {
        let label = format!(
            "NameEntry{{name='{}', initialResolutionHost='{}', reResolutionHost='{}'}}",
            self.name, self.initial, self.again
        );
        clipped(label, LABEL_MAX)
    }
}

impl NameTable {
    /// Creates the table and allocates a counter for each row, which initially selects the first
    /// host.
    pub(crate) fn new(rows: Vec<Row>, counters: &mut DriverCounters) -> Result<Self, Refusal> {
        let entries = rows.into_iter().map(|row| {
            let channel = row.name.as_bytes();
            let key = ChannelKey { channel }.encode();
            let ids = Ids::new(0, 0);
            let counter = counters.allocate(type_id::NAME_ENTRY, &key, &row.label(), ids, 0)?;
            let choice = counter.word;
            Ok(Entry { row, choice })
        });
        entries.collect::<Result<_, _>>().map(Self)
    }

    /// Returns the host to look up for `name`, or the reason why the name must fail to resolve.
    pub(super) fn host_for<'a>(&'a self, name: &'a str) -> Result<&'a str, &'static str> {
        let Some(entry) = self.0.iter().find(|entry| entry.row.name == name) else {
            return Ok(name);
        };
        match entry.choice.load_acquire() {
            -1 => Err("(forced)"),
            0 => Ok(&entry.row.initial),
            1 => Ok(&entry.row.again),
            _ => Ok(name),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_has_three_columns_and_the_last_one_may_end_like_the_others() {
        let rows = Row::parse_all("a,10.0.0.1,10.0.0.2|b,localhost,nowhere|").unwrap();
        let names: Vec<_> = rows.iter().map(|row| &row.name[..]).collect();
        assert_eq!(names, ["a", "b"]);
        let many = "a,b,c|".repeat(ROWS_MAX + 1);
        for (text, expected) in [
            ("a,10.0.0.1", "`a,10.0.0.1`"),
            ("a,b,c|a,b,c,d", "`a,b,c,d`"),
            ("a,,c", "`a,,c`"),
            ("|", "0 rows"),
            (&many, "1025 rows"),
        ] {
            let refused = Row::parse_all(text).unwrap_err();
            assert!(refused.contains(expected), "{refused}");
        }
    }
}
