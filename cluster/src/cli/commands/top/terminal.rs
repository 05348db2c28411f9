//! Terminal control for `taranis top`: reading keys, drawing the screen, and restoring the terminal
//! on exit.

use std::{
    io::{self, Stdout, Write as _},
    sync::mpsc::{self, Receiver, RecvTimeoutError},
    thread,
    time::Duration,
};

use ratatui::{Frame, TerminalOptions, Viewport, backend::TermionBackend, layout::Rect};
use termion::{
    clear,
    event::Key,
    input::TermRead as _,
    raw::{IntoRawMode as _, RawTerminal},
    screen,
};

/// Disables line wrapping, because terminals disagree about the width of some characters.
const WRAP_OFF: &str = "\x1b[?7l";
const WRAP_ON: &str = "\x1b[?7h";

/// The terminal in raw mode. Dropping it restores the terminal, even after an error or a panic.
pub(super) struct Terminal {
    output: ratatui::Terminal<TermionBackend<RawTerminal<Stdout>>>,
    keys: Receiver<Key>,
}

impl Terminal {
    pub(super) fn enter() -> io::Result<Self> {
        let (pressed, keys) = mpsc::channel();
        let backend = TermionBackend::new(io::stdout().into_raw_mode()?);
        // A full-screen viewport would stay empty on a terminal that reports no size.
        let viewport = Viewport::Fixed(window());
        let output = ratatui::Terminal::with_options(backend, TerminalOptions { viewport })?;
        let mut terminal = Self { output, keys };
        let (begin, clear) = (screen::ToAlternateScreen, clear::All);
        write!(terminal.output.backend_mut(), "{begin}{clear}{WRAP_OFF}")?;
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

    /// Adapts to a change of the window's size, and returns whether there was one.
    pub(super) fn follow_resize(&mut self) -> io::Result<bool> {
        let window = window();
        let is_resized = window != self.output.get_frame().area();
        if is_resized {
            self.output.resize(window)?;
        }
        Ok(is_resized)
    }

    /// Returns the next key, or `None` on timeout. The end of input counts as Ctrl-C.
    pub(super) fn key(&self, within: Duration) -> Option<Key> {
        match self.keys.recv_timeout(within) {
            Ok(key) => Some(key),
            Err(RecvTimeoutError::Timeout) => None,
            Err(RecvTimeoutError::Disconnected) => Some(Key::Ctrl('c')),
        }
    }

    /// Draws a frame. Only the cells that have changed are sent to the terminal.
    pub(super) fn draw(&mut self, render: impl FnOnce(&mut Frame<'_>)) -> io::Result<()> {
        self.output.draw(render).map(drop)
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // Ignore errors, because the terminal may have hung up.
        let _ = write!(self.output.backend_mut(), "{WRAP_ON}");
        let _ = self.output.show_cursor();
        let output = self.output.backend_mut();
        let _ = write!(output, "{}", screen::ToMainScreen).and_then(|()| output.flush());
    }
}

/// Returns the window's area. It falls back to 80 by 24, because a serial line or a container's new
/// terminal reports 0.
fn window() -> Rect {
    match termion::terminal_size() {
        Ok((columns @ 1.., lines @ 1..)) => Rect::new(0, 0, columns, lines),
        _ => Rect::new(0, 0, 80, 24),
    }
}
