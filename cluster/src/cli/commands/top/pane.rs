//! A table of rows that can be sorted, filtered and rendered as lines of text.

use std::{cmp::Reverse, fmt::Display};

use ratatui::text::Line;
use taranis_transport::tools::stat::grouped;

use crate::cli::commands::stat::has;

/// The maximum width of a text column other than the last, in characters.
const WIDTH_MAX: usize = 40;

/// Returns a line of text. Any client can write labels, so this removes the characters that would
/// control the terminal.
pub(super) fn line(text: &str) -> Line<'static> {
    Line::from(text.trim_end().replace(char::is_control, " "))
}

/// A cell of a row. Numbers sort in descending order, and texts sort alphabetically.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Field {
    number: Reverse<Option<i64>>,
    pub(super) text: String,
}

impl Field {
    pub(super) fn text(text: impl Display) -> Self {
        Self {
            number: Reverse(None),
            text: text.to_string(),
        }
    }

    pub(super) fn number(number: Option<i64>, show: impl Fn(i64) -> String) -> Self {
        Self {
            number: Reverse(Some(number.unwrap_or(i64::MIN))),
            text: number.map_or_else(|| "-".to_owned(), show),
        }
    }

    pub(super) fn count(count: impl Into<Option<i64>>) -> Self {
        Self::number(count.into(), grouped)
    }

    pub(super) fn id(id: impl Into<i64>) -> Self {
        Self::number(Some(id.into()), |id| id.to_string())
    }
}

/// The sort order of a pane's rows.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Order {
    /// The column to sort by, or `None` to keep the original order.
    pub(super) column: Option<usize>,
    pub(super) is_reversed: bool,
}

#[derive(Debug)]
pub(super) struct Pane {
    pub(super) name: &'static str,
    pub(super) heads: &'static [&'static str],
    pub(super) rows: Vec<Vec<Field>>,
}

impl Pane {
    /// Returns the header line, followed by a line for each row that contains `filter`.
    pub(super) fn lines(&self, order: Order, filter: &str) -> Vec<Line<'static>> {
        let is_wanted = |row: &&Vec<Field>| row.iter().any(|it| has(&it.text, Some(filter)));
        let mut rows: Vec<_> = self.rows.iter().filter(is_wanted).collect();
        if let Some(column) = order.column {
            rows.sort_by_key(|row| &row[column]);
        }
        if order.is_reversed {
            rows.reverse();
        }
        let mut lines = vec![String::new(); 1 + rows.len()];
        for (column, head) in self.heads.iter().enumerate() {
            let mark = if order.column == Some(column) {
                "*"
            } else {
                ""
            };
            let head = format!("{mark}{head}");
            let texts = [&head]
                .into_iter()
                .chain(rows.iter().map(|row| &row[column].text));
            let width = texts
                .clone()
                .map(|text| text.chars().count())
                .max()
                .unwrap_or(0)
                .min(WIDTH_MAX);
            let has_numbers = rows.iter().any(|row| row[column].number.0.is_some());
            for (line, text) in lines.iter_mut().zip(texts) {
                line.push_str(&if has_numbers {
                    format!("{text:>width$}  ")
                } else if column + 1 < self.heads.len() {
                    format!("{text:width$.width$}  ")
                } else {
                    text.clone()
                });
            }
        }
        lines.iter().map(|text| line(text)).collect()
    }
}
