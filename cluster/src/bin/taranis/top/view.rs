//! The view state, which selects the part of a `Picture` that is displayed, and the key bindings
//! that change it.

use std::ops::ControlFlow;

use termion::event::Key;

use super::{
    pane::{Line, Order, Style},
    picture::{PANES, Picture},
};

/// The number of characters by which an arrow key scrolls horizontally.
const STEP: usize = 16;
/// The lines reserved for the tabs, the column headers, two rows and the key help. In a short
/// window the heading is cut to make room, down to its first line.
const RESERVED_LINES: usize = 5;

#[derive(Debug, Default)]
pub(super) struct View {
    pane: usize,
    orders: [Order; PANES],
    filter: String,
    is_typing: bool,
    /// The scroll offsets: the rows hidden above the window, and the characters hidden to its left.
    top: usize,
    left: usize,
    /// The number of rows that fitted on the last screen.
    room: usize,
}

impl View {
    pub(super) fn new(filter: String) -> Self {
        Self {
            filter,
            ..Self::default()
        }
    }

    /// Handles a key press. Returns `Break` if the key quits the program.
    pub(super) fn press(&mut self, key: Key, picture: &Picture) -> ControlFlow<()> {
        let order = &mut self.orders[self.pane];
        match key {
            Key::Esc => (self.filter, self.is_typing) = (String::new(), false),
            Key::Char('\n') => self.is_typing = false,
            Key::Char('\t') => self.choose(self.pane + 1),
            Key::BackTab => self.choose(self.pane + PANES - 1),
            Key::Char(typed) if self.is_typing => self.filter.push(typed),
            Key::Backspace | Key::Ctrl('h') if self.is_typing => _ = self.filter.pop(),
            Key::Char('q') | Key::Ctrl('c' | 'd') => return ControlFlow::Break(()),
            Key::Char('/') => (self.filter, self.is_typing) = (String::new(), true),
            Key::Char(digit @ '1'..='5') => self.choose(digit as usize - '1' as usize),
            Key::Char('s') => {
                let next = order.column.map_or(0, |column| column + 1);
                order.column = (next < picture.panes[self.pane].heads.len()).then_some(next);
            }
            Key::Char('r') => order.is_reversed ^= true,
            Key::Up => self.top = self.top.saturating_sub(1),
            Key::Down => self.top += 1,
            Key::PageUp => self.top = self.top.saturating_sub(self.room),
            Key::PageDown => self.top += self.room,
            Key::Left => self.left = self.left.saturating_sub(STEP),
            Key::Right => self.left += STEP,
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn choose(&mut self, pane: usize) {
        (self.pane, self.top, self.left) = (pane % PANES, 0, 0);
    }

    /// Renders one line for each line of the window, and clamps the scroll offsets to the content.
    pub(super) fn screen(
        &mut self,
        picture: &Picture,
        (width, height): (usize, usize),
    ) -> Vec<Line> {
        let mut lines = picture.heading.clone();
        lines.push(Line::new(Style::Plain, ""));
        lines.truncate(height.saturating_sub(RESERVED_LINES).max(1));
        lines.push(self.tabs(picture, width));
        let table = picture.panes[self.pane].lines(self.orders[self.pane], &self.filter);
        let (heads, rows) = table.split_at(1);
        let widest = table.iter().map(|line| line.text.chars().count()).max();
        self.room = height.saturating_sub(lines.len() + 2);
        self.top = self.top.min(rows.len().saturating_sub(self.room));
        self.left = self.left.min(widest.unwrap_or(0).saturating_sub(width));
        lines.extend(
            heads
                .iter()
                .chain(rows.iter().skip(self.top).take(self.room))
                .map(|line| Line {
                    text: line.text.chars().skip(self.left).collect(),
                    style: line.style,
                }),
        );
        lines.resize(height.saturating_sub(1), Line::new(Style::Plain, ""));
        lines.push(self.keys(rows.len()));
        lines
    }

    /// Renders the tabs of all panes, or only the selected tab if they do not fit.
    fn tabs(&self, picture: &Picture, width: usize) -> Line {
        let tab = |at: usize| {
            let (open, close) = if at == self.pane {
                ('[', ']')
            } else {
                (' ', ' ')
            };
            let pane = &picture.panes[at];
            format!("{open}{} {}({}){close}", at + 1, pane.name, pane.rows.len())
        };
        let all: String = (0..PANES).map(tab).collect();
        Line::new(
            Style::Plain,
            &if all.len() <= width {
                all
            } else {
                tab(self.pane)
            },
        )
    }

    fn keys(&self, rows: usize) -> Line {
        let Self {
            filter, top, room, ..
        } = self;
        let (first, last) = (rows.min(top + 1), rows.min(top + room));
        let text = if self.is_typing {
            format!("/{filter}_  Enter applies, Esc clears")
        } else {
            let filter = if filter.is_empty() { " filter" } else { filter };
            format!(
                "q quit  /{filter}  s sort  r reverse  Tab next  arrows scroll  {first}-{last} of {rows}"
            )
        };
        Line::new(Style::Bar, &text)
    }

    /// Renders all panes as plain text, except the counters, which `taranis stat` prints.
    pub(super) fn page(&self, picture: &Picture) -> String {
        let text = |lines: &[Line]| {
            lines
                .iter()
                .flat_map(|line| [&line.text, "\n"])
                .collect::<String>()
        };
        let [panes @ .., _counters] = &picture.panes;
        let tables = panes
            .iter()
            .map(|pane| pane.lines(Order::default(), &self.filter));
        let mut parts = vec![text(&picture.heading)];
        parts.extend(
            tables
                .filter(|lines| lines.len() > 1)
                .map(|lines| text(&lines)),
        );
        parts.join("\n")
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::pane::{Field, Pane},
        *,
    };

    fn picture() -> Picture {
        let rows = [(9, "quick"), (1_000, "é\x1b[2J"), (20, "Quiet")];
        let pane = |name| Pane {
            name,
            heads: &["N", "NAME"],
            rows: rows
                .map(|(count, text)| vec![Field::count(count), Field::text(text)])
                .into(),
        };
        Picture {
            heading: vec![Line::new(Style::Plain, "driver"); 3],
            panes: ["a", "b", "c", "d", "e"].map(pane),
        }
    }

    #[test]
    fn keys_sort_by_value_and_filter() {
        let (picture, mut view) = (picture(), View::default());
        for (keys, expected) in [
            ("", ["    9  quick", "1,000  é [2J", "   20  Quiet"]),
            ("s", ["1,000  é [2J", "   20  Quiet", "    9  quick"]),
            ("r", ["    9  quick", "   20  Quiet", "1,000  é [2J"]),
            ("/qui\nr", ["20  Quiet", " 9  quick", ""]),
            ("2", [" 9  quick", "20  Quiet", ""]),
        ] {
            for key in keys.chars() {
                assert!(view.press(Key::Char(key), &picture).is_continue());
            }
            let screen = view.screen(&picture, (80, 24));
            assert_eq!([6, 7, 8].map(|at| &screen[at].text), expected, "{keys}");
        }
        assert!(view.press(Key::Char('q'), &picture).is_break());
    }

    #[test]
    fn any_window_is_filled_and_the_last_row_is_scrolled_to() {
        let (picture, mut view) = (picture(), View::default());
        for height in 1..12 {
            for key in [Key::Down, Key::Down, Key::PageDown, Key::Right] {
                assert!(view.press(key, &picture).is_continue());
            }
            let screen = view.screen(&picture, (height, height));
            assert_eq!(screen.len(), height);
            assert_eq!(
                screen.iter().any(|line| line.text.ends_with("Quiet")),
                height >= 5
            );
        }
    }
}
