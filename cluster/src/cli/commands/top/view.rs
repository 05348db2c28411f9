//! The view state, which selects the part of a `Picture` that is displayed, and the key bindings
//! that change it.

use std::ops::ControlFlow;

use ratatui::{
    Frame,
    layout::{Constraint, Layout},
    style::Style,
    text::Line,
    widgets::{Paragraph, Tabs},
};
use termion::event::Key;

use super::{
    pane::{Order, line},
    picture::{PANES, Picture},
};

/// The number of characters by which an arrow key scrolls horizontally.
const STEP: u16 = 16;
/// The lines reserved for the tabs, the column headers, two rows and the key help. In a short
/// window the heading is cut to make room, down to its first line.
const RESERVED_LINES: u16 = 5;
/// The style of the column headers and of the key help.
const BAR: Style = Style::new().reversed();

#[derive(Debug, Default)]
pub(super) struct View {
    pane: usize,
    orders: [Order; PANES],
    filter: String,
    is_typing: bool,
    /// The scroll offsets: the rows hidden above the window, and the characters hidden to its left.
    top: usize,
    left: u16,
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
            Key::Char(digit @ '1'..='7') => self.choose(digit as usize - '1' as usize),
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
            Key::Right => self.left = self.left.saturating_add(STEP),
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn choose(&mut self, pane: usize) {
        (self.pane, self.top, self.left) = (pane % PANES, 0, 0);
    }

    /// Renders the window, and clamps the scroll offsets to the content.
    pub(super) fn render(&mut self, picture: &Picture, frame: &mut Frame<'_>) {
        let window = frame.area();
        // An empty line follows the heading.
        let wanted = u16::try_from(picture.heading.len() + 1).unwrap_or(u16::MAX);
        let [heading, tabs, heads, body, keys] = window.layout(&Layout::vertical([
            Constraint::Length(wanted.min(window.height.saturating_sub(RESERVED_LINES).max(1))),
            Constraint::Length(1),
            Constraint::Length(1),
            Constraint::Fill(1),
            Constraint::Length(1),
        ]));
        let mut rows = picture.panes[self.pane].lines(self.orders[self.pane], &self.filter);
        let widest = rows.iter().map(Line::width).max().unwrap_or(0);
        let hidden = widest.saturating_sub(window.width.into());
        self.left = self.left.min(hidden.try_into().unwrap_or(u16::MAX));
        let head = Paragraph::new(rows.remove(0)).style(BAR);
        self.room = body.height.into();
        self.top = self.top.min(rows.len().saturating_sub(self.room));
        frame.render_widget(Paragraph::new(picture.heading.clone()), heading);
        frame.render_widget(self.tabs(picture, window.width), tabs);
        frame.render_widget(head.scroll((0, self.left)), heads);
        frame.render_widget(self.keys(rows.len()), keys);
        let shown = Paragraph::new(rows.split_off(self.top));
        frame.render_widget(shown.scroll((0, self.left)), body);
    }

    /// Returns the tabs of all panes, or only the selected tab if they do not fit.
    fn tabs(&self, picture: &Picture, width: u16) -> Tabs<'static> {
        let titles: [String; PANES] = std::array::from_fn(|at| {
            let pane = &picture.panes[at];
            format!(" {} {}({}) ", at + 1, pane.name, pane.rows.len())
        });
        let tabs = if titles.concat().len() <= width.into() {
            Tabs::new(titles).select(self.pane)
        } else {
            Tabs::new([titles[self.pane].clone()])
        };
        tabs.padding("", "").divider("").highlight_style(BAR.bold())
    }

    fn keys(&self, rows: usize) -> Line<'static> {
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
        line(&text).style(BAR)
    }

    /// Renders all panes as plain text, except the counters, which `taranis stat` prints.
    pub(super) fn page(&self, picture: &Picture) -> String {
        let text = |lines: &[Line<'_>]| -> String {
            lines.iter().map(|line| format!("{line}\n")).collect()
        };
        let tables = (picture.panes.iter())
            .filter(|pane| pane.name != "counters")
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
    use ratatui::{Terminal, backend::TestBackend, buffer::Cell};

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
            heading: vec![line("driver"); 3],
            panes: ["a", "b", "c", "d", "e", "f", "g"].map(pane),
        }
    }

    fn screen(view: &mut View, picture: &Picture, width: u16, height: u16) -> Vec<String> {
        let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
        let drawn = terminal.draw(|frame| view.render(picture, frame)).unwrap();
        let text = |cells: &[Cell]| cells.iter().map(Cell::symbol).collect::<String>();
        let lines = drawn.buffer.content.chunks(width.into()).map(text);
        lines.map(|line| line.trim_end().to_owned()).collect()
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
            let screen = screen(&mut view, &picture, 80, 24);
            assert_eq!([6, 7, 8].map(|at| &screen[at]), expected, "{keys}");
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
            let screen = screen(&mut view, &picture, height, height);
            assert_eq!(screen.len(), usize::from(height));
            assert_eq!(
                screen.iter().any(|line| line.ends_with("Quiet")),
                height >= 5
            );
        }
    }
}
