//! Makes text from clients safe to print.
//!
//! Any client chooses its labels and channels, and can cause errors that quote them. Control
//! characters in such text would let it send commands to an operator's terminal.

/// Replaces each control character with a space.
pub(crate) fn line(text: &str) -> String {
    text.replace(char::is_control, " ")
}

/// Replaces each control character with a space, except line feeds and tabs.
pub fn lines(text: &str) -> String {
    text.replace(|it: char| it.is_control() && it != '\n' && it != '\t', " ")
}
