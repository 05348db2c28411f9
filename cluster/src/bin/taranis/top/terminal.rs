//! Terminal control for `taranis top`: reading keys, drawing the screen, and restoring the terminal
//! on exit.

use std::{
    io::{self, Stdout, Write as _},
    sync::mpsc::{self, Receiver, RecvTimeoutError},
    thread,
    time::Duration,
};

use termion::{
    clear, cursor,
    event::Key,
    input::TermRead as _,
    raw::{IntoRawMode as _, RawTerminal},
    screen, style,
};

use super::pane::{Line, Style};

/// Disables line wrapping, so that double-width characters cannot push text onto the next line.
const WRAP_OFF: &str = "\x1b[?7l";
const WRAP_ON: &str = "\x1b[?7h";

/// The terminal in raw mode. Dropping it restores the terminal, even after an error or a panic.
pub(super) struct Terminal {
    output: RawTerminal<Stdout>,
    keys: Receiver<Key>,
}

impl Terminal {
    pub(super) fn enter() -> io::Result<Self> {
        let (pressed, keys) = mpsc::channel();
        let output = io::stdout().into_raw_mode()?;
        let mut terminal = Self { output, keys };
        write!(
            terminal.output,
            "{}{}{WRAP_OFF}",
            screen::ToAlternateScreen,
            cursor::Hide
        )?;
        let read = move || {
            // Skip bytes that do not decode as a key. Only an OS error ends the input.
            let is_open = |key: &io::Result<Key>| {
                key.as_ref()
                    .err()
                    .and_then(io::Error::raw_os_error)
                    .is_none()
            };
            let mut keys = io::stdin().keys().take_while(is_open).flatten();
            keys.try_for_each(|key| pressed.send(key))
        };
        thread::Builder::new().name("keys".to_owned()).spawn(read)?;
        Ok(terminal)
    }

    /// Returns the number of columns and lines. It falls back to 80 by 24, because a serial line or
    /// a container's new terminal reports 0.
    pub(super) fn size() -> (usize, usize) {
        match termion::terminal_size() {
            Ok((columns @ 1.., lines @ 1..)) => (columns.into(), lines.into()),
            _ => (80, 24),
        }
    }

    /// Returns the next key, or `None` on timeout. The end of input counts as Ctrl-C.
    pub(super) fn key(&self, within: Duration) -> Option<Key> {
        match self.keys.recv_timeout(within) {
            Ok(key) => Some(key),
            Err(RecvTimeoutError::Timeout) => None,
            Err(RecvTimeoutError::Disconnected) => Some(Key::Ctrl('c')),
        }
    }

    /// Draws the screen with a single write, to avoid flicker.
    pub(super) fn draw(&mut self, lines: &[Line], width: usize) -> io::Result<()> {
        let mut frame = Vec::new();
        for (Line { text, style }, row) in lines.iter().zip(1..=u16::MAX) {
            let begin: &str = match style {
                Style::Plain => "",
                Style::Alarm => style::Bold.as_ref(),
                Style::Bar => style::Invert.as_ref(),
            };
            let (place, end) = (cursor::Goto(1, row), style::Reset);
            write!(
                frame,
                "{place}{}{begin}{text:width$.width$}{end}",
                clear::CurrentLine
            )?;
        }
        self.output.write_all(&frame)?;
        self.output.flush()
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // Ignore errors, because the terminal may have hung up.
        let _ = write!(
            self.output,
            "{WRAP_ON}{}{}",
            cursor::Show,
            screen::ToMainScreen
        );
        let _ = self.output.flush();
    }
}
