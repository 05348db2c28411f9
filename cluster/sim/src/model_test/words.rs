//! The parser for the words of one script line.

use std::str::FromStr;

/// The error for a script line that is not a valid command.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {text:?}: {rule}")]
pub struct ScriptError {
    /// The line number, starting at 1.
    pub(crate) line: usize,
    /// The text of the line.
    pub(crate) text: String,
    /// A description of what is wrong or what is allowed.
    pub(crate) rule: &'static str,
}

pub(crate) type Parsed<T> = Result<T, &'static str>;

/// Calls `command` for each line of `script` that has any words, until one fails.
pub(crate) fn for_each_command(
    script: &str,
    mut command: impl FnMut(&mut Words<'_>) -> Parsed<()>,
) -> Result<(), ScriptError> {
    for (index, text) in script.lines().enumerate() {
        let mut words = Words::new(text);
        if !words.is_empty() {
            command(&mut words).map_err(|rule| ScriptError {
                line: index + 1,
                text: text.into(),
                rule,
            })?;
        }
    }
    Ok(())
}

/// The words of a command line that have not been parsed yet.
#[derive(Clone, Debug)]
pub(crate) struct Words<'a> {
    words: Vec<&'a str>,
}

impl<'a> Words<'a> {
    pub(crate) fn new(line: &'a str) -> Self {
        let line = line.split('#').next().unwrap_or_default();
        Self {
            words: line.split_whitespace().collect(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.words.is_empty()
    }

    /// Removes and returns the first word, or an empty string if there is none.
    pub(crate) fn verb(&mut self) -> &'a str {
        if self.words.is_empty() {
            ""
        } else {
            self.words.remove(0)
        }
    }

    /// Removes the word `name`, and returns whether it was present.
    pub(crate) fn flag(&mut self, name: &str) -> bool {
        let found = self.words.iter().position(|word| *word == name);
        found.map(|at| self.words.remove(at)).is_some()
    }

    /// Removes the word `name` and the number after it, and returns the number.
    pub(crate) fn value<T: FromStr>(&mut self, name: &str) -> Parsed<Option<T>> {
        let Some(at) = self.words.iter().position(|word| *word == name) else {
            return Ok(None);
        };
        self.words.remove(at);
        if at >= self.words.len() {
            return Err("a number has to follow the word");
        }
        self.words
            .remove(at)
            .parse()
            .map(Some)
            .map_err(|_| "a number has to follow the word")
    }

    /// Like [`Self::value`], but returns `default` if `name` is absent.
    pub(crate) fn value_or<T: FromStr>(&mut self, name: &str, default: T) -> Parsed<T> {
        Ok(self.value(name)?.unwrap_or(default))
    }

    /// Removes the first word and parses it as a number.
    pub(crate) fn number<T: FromStr>(&mut self) -> Parsed<T> {
        self.verb().parse().map_err(|_| "a number is missing")
    }

    /// Removes and returns all words of the form `TERM@BASE`.
    pub(crate) fn terms(&mut self) -> Vec<(i64, i64)> {
        let parse = |word: &str| {
            let (term, base) = word.split_once('@')?;
            Some((term.parse().ok()?, base.parse().ok()?))
        };
        let terms = self.words.iter().filter_map(|word| parse(word)).collect();
        self.words.retain(|word| parse(word).is_none());
        terms
    }

    /// Fails if any words are left.
    pub(crate) fn end(&self) -> Parsed<()> {
        if self.words.is_empty() {
            Ok(())
        } else {
            Err("the command has too many words")
        }
    }
}
