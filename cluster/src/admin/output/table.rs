//! The tables in which tools report on a cluster, which can be formatted as text or serialized.

use serde_core::{Serialize, Serializer};

use crate::admin::output::columns;

/// A table with named columns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Table {
    heads: Vec<&'static str>,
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
    pub(crate) fn new(heads: &[&'static str]) -> Self {
        let (heads, rows) = (heads.to_vec(), Vec::new());
        Self { heads, rows }
    }

    /// Begins a table with a row for each item.
    pub(crate) fn of<T>(items: &[T]) -> TableBuilder<'_, T> {
        let (heads, rows) = (Vec::new(), vec![Vec::new(); items.len()]);
        let table = Self { heads, rows };
        TableBuilder { items, table }
    }

    /// Creates a table with one row, from the name and the value of each column.
    pub(crate) fn of_row<const N: usize>(cells: [(&'static str, Cell); N]) -> Self {
        let (heads, row) = cells.into_iter().unzip();
        let rows = vec![row];
        Self { heads, rows }
    }

    /// Adds a row, which must have a value for each column.
    pub(crate) fn add(&mut self, row: Vec<Cell>) {
        self.rows.push(row);
    }

    /// Removes a column, if the table has it.
    pub(crate) fn remove(&mut self, head: &str) {
        if let Some(at) = self.heads.iter().position(|it| *it == head) {
            self.heads.remove(at);
            self.rows.iter_mut().for_each(|row| drop(row.remove(at)));
        }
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
        self.rows.iter().map(|row| Object(&self.heads, row))
    }
}

/// A table whose columns are being added.
pub(crate) struct TableBuilder<'a, T> {
    items: &'a [T],
    table: Table,
}

impl<'a, T> TableBuilder<'a, T> {
    /// Adds a column with the `value` of each item.
    pub(crate) fn column<V: Into<Cell>>(
        mut self,
        head: &'static str,
        value: impl Fn(&'a T) -> V,
    ) -> Self {
        self.table.heads.push(head);
        for (row, item) in self.table.rows.iter_mut().zip(self.items) {
            row.push(value(item).into());
        }
        self
    }

    pub(crate) fn build(self) -> Table {
        self.table
    }
}

impl From<i64> for Cell {
    fn from(value: i64) -> Self {
        Self::Number(value)
    }
}

impl From<i32> for Cell {
    fn from(value: i32) -> Self {
        Self::Number(value.into())
    }
}

impl From<bool> for Cell {
    fn from(value: bool) -> Self {
        Self::Is(value)
    }
}

impl From<String> for Cell {
    fn from(value: String) -> Self {
        Self::Text(value)
    }
}

impl From<&str> for Cell {
    fn from(value: &str) -> Self {
        Self::Text(value.to_owned())
    }
}

impl<T: Into<Self>> From<Option<T>> for Cell {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Nothing, Into::into)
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
