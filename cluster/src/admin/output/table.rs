//! The tables in which tools report on a cluster, which can be formatted as text or serialized.

use serde_core::{Serialize, Serializer};

use crate::admin::output::columns;

/// A table with named columns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Table {
    heads: &'static [&'static str],
    rows: Vec<Vec<Cell>>,
}

/// A value in a table.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cell {
    /// An integer.
    Number(i64),
    /// A string. The text format shows it on one line.
    Text(String),
    /// A boolean. The text format shows `yes` or `no`.
    Is(bool),
    /// A nested table. The text format shows its row count, and prints it below the outer table.
    Rows(Table),
    /// An ordered list of named values.
    Fields(Vec<(&'static str, Self)>),
    /// An absent value.
    Nothing,
}

impl Table {
    /// Creates an empty table with the given column names.
    pub(crate) fn new(heads: &'static [&'static str]) -> Self {
        Self {
            heads,
            rows: Vec::new(),
        }
    }

    /// Adds a row, which must have a value for each column.
    pub(crate) fn add(&mut self, row: Vec<Cell>) {
        self.rows.push(row);
    }

    /// Returns the numbers in a column, skipping cells of other kinds.
    pub(in crate::admin) fn numbers(&self, column: usize) -> impl Iterator<Item = i64> {
        self.rows
            .iter()
            .filter_map(move |row| match row.get(column) {
                Some(Cell::Number(number)) => Some(*number),
                _ => None,
            })
    }

    /// Returns whether each cell of a column is true.
    pub(in crate::admin) fn flags(&self, column: usize) -> impl Iterator<Item = bool> {
        self.rows
            .iter()
            .map(move |row| row.get(column) == Some(&Cell::Is(true)))
    }

    /// Formats the table as aligned columns under a header line. Nested tables follow the last row.
    pub fn to_text(&self) -> String {
        let heads = self.heads.iter().map(|head| (*head).to_owned()).collect();
        let cells = |row: &Vec<Cell>| row.iter().map(Cell::to_text).collect();
        let mut text = columns(std::iter::once(heads).chain(self.rows.iter().map(cells)));
        for cell in self.rows.iter().flatten() {
            if let Cell::Rows(table) = cell
                && !table.rows.is_empty()
            {
                text.push('\n');
                text.push_str(&table.to_text());
            }
        }
        text
    }

    /// Returns each row as a serializable map from column names to values.
    pub(crate) fn objects(&self) -> impl Iterator<Item = impl Serialize> {
        self.rows.iter().map(|row| Object(self.heads, row))
    }
}

impl Cell {
    /// Formats the value for display. Control characters become spaces, because any client can put
    /// text into labels and errors, and must not be able to control the terminal.
    pub(crate) fn to_text(&self) -> String {
        match self {
            Self::Number(number) => number.to_string(),
            Self::Text(text) => text.replace(char::is_control, " "),
            Self::Is(is) => if *is { "yes" } else { "no" }.to_owned(),
            Self::Rows(table) => table.rows.len().to_string(),
            Self::Fields(fields) => {
                let field = |(name, cell): &(_, Self)| format!("{name}={}", cell.to_text());
                fields.iter().map(field).collect::<Vec<_>>().join(" ")
            }
            Self::Nothing => "-".to_owned(),
        }
    }
}

impl Serialize for Cell {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Number(number) => to.serialize_i64(*number),
            Self::Text(text) => to.serialize_str(text),
            Self::Is(is) => to.serialize_bool(*is),
            Self::Rows(table) => to.collect_seq(table.objects()),
            Self::Fields(fields) => to.collect_map(fields.iter().map(|(name, cell)| (name, cell))),
            Self::Nothing => to.serialize_none(),
        }
    }
}

/// A row with the names of its columns.
struct Object<'a>(&'a [&'a str], &'a [Cell]);

impl Serialize for Object<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_map(self.0.iter().zip(self.1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_may_contain_a_nested_table() {
        let mut services = Table::new(&["service_id"]);
        for id in [0, 1] {
            services.add(vec![Cell::Number(id)]);
        }
        let mut table = Table::new(&["role", "services"]);
        table.add(vec![Cell::Text("LEADER".into()), Cell::Rows(services)]);
        assert_eq!(
            table.to_text(),
            "role    services\nLEADER  2\n\nservice_id\n0\n1\n"
        );
    }

    #[test]
    fn a_table_is_rendered_as_text() {
        let mut table = Table::new(&["id", "endpoint", "leads"]);
        let row = |id, endpoint: &str, leads| {
            vec![
                Cell::Number(id),
                Cell::Text(endpoint.into()),
                Cell::Is(leads),
            ]
        };
        table.add(row(0, "a:1", true));
        table.add(row(10, "\"b\\:22", false));
        assert_eq!(
            table.to_text(),
            "id  endpoint  leads\n0   a:1       yes\n10  \"b\\:22    no\n"
        );
    }
}
