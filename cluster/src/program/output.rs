//! A command's output (`CliOutput`): the format of its messages, the stream that they go to, and
//! the exit status.
//!
//! A message about invalid input names the input and the allowed values, and suggests a correction if
//! one is known.

use std::{
    io::{self, Write},
    process::ExitCode,
};

use clap::error::{ContextKind, Error, ErrorKind};

use crate::admin::output::{OutputError, write_and_flush};

/// The exit status for an invalid flag, file, environment variable or setting.
const REFUSED: u8 = 2;

/// The output of a command. The field is the command's name, which prefixes its error messages.
#[derive(Clone, Copy, Debug)]
pub struct CliOutput(pub &'static str);

impl CliOutput {
    /// Converts a command's result into its exit status, and prints any error to standard error.
    /// The status is 2 if `is_config_error` returns true for the error, and 1 for other errors.
    pub fn report_result<E: ToString>(
        self,
        done: Result<ExitCode, E>,
        is_config_error: impl Fn(&E) -> bool,
    ) -> ExitCode {
        match done {
            Ok(status) => status,
            Err(error) => {
                self.print_error(&error.to_string());
                if is_config_error(&error) {
                    ExitCode::from(REFUSED)
                } else {
                    ExitCode::FAILURE
                }
            }
        }
    }

    /// Reports a `clap` error, and returns the exit status. Help and version texts are printed
    /// unchanged. A usage error takes one line, followed by a suggestion if there is one.
    pub fn report_usage_error(self, error: &Error) -> ExitCode {
        if matches!(
            error.kind(),
            ErrorKind::DisplayHelp | ErrorKind::DisplayVersion
        ) {
            let printed = self.print(&format!("{}\n", error.to_string().trim_end()));
            return self.report_result(printed.map(|()| ExitCode::SUCCESS), |_| false);
        }
        self.print_error(&fault(error));
        if let Some(suggestion) = suggestion(error) {
            self.note(&format!("try: {suggestion}"));
        }
        ExitCode::from(REFUSED)
    }

    /// Prints an error to standard error, with the command's name before each line.
    pub fn print_error(self, text: &str) {
        for line in text.lines() {
            self.note(&format!("{}: {line}", self.0));
        }
    }

    /// Prints a line to standard error, without a prefix. Control characters are escaped, because an
    /// error may quote a service or a peer.
    pub fn note(self, line: &str) {
        // If standard error fails, there is nowhere to report that.
        let _ = writeln!(io::stderr(), "{}", escaped(line));
    }

    /// Prints an informational message to standard output, ignoring write errors.
    pub fn print_info(self, text: &str) {
        let _ = self.print(text);
    }

    /// Prints a result to standard output.
    ///
    /// # Errors
    /// Returns `OutputError` for any I/O error except a broken pipe.
    pub fn print(self, text: &str) -> Result<(), OutputError> {
        write_and_flush(&mut io::stdout().lock(), text)
    }
}

/// Escapes the characters that control a terminal or the text's direction, except line feeds and tabs.
fn escaped(text: &str) -> String {
    let mut safe = String::new();
    for c in text.chars() {
        let is_directional = matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        if is_directional || c.is_control() && !matches!(c, '\n' | '\t') {
            safe.extend(c.escape_default());
        } else {
            safe.push(c);
        }
    }
    safe
}

/// Returns the first paragraph of the parser's error message as a single line.
fn fault(error: &Error) -> String {
    let text = error.to_string();
    let lines: Vec<_> = text
        .lines()
        .map(str::trim)
        .take_while(|line| !line.is_empty())
        .collect();
    lines.join(" ").trim_start_matches("error: ").to_owned()
}

/// Returns a suggestion: the most similar flag, value or subcommand, or else the `--help` command.
/// Returns `None` for errors without a usage text, which list the allowed values themselves.
fn suggestion(error: &Error) -> Option<String> {
    let suggested = [
        ContextKind::SuggestedArg,
        ContextKind::SuggestedSubcommand,
        ContextKind::SuggestedValue,
    ];
    if let Some(nearest) = suggested.iter().find_map(|kind| error.get(*kind)) {
        return Some(nearest.to_string());
    }
    let usage = error.get(ContextKind::Usage)?.to_string();
    let command: Vec<_> = usage
        .trim_start_matches("Usage:")
        .split_whitespace()
        .take_while(|word| !word.starts_with(['-', '[', '<']))
        .collect();
    Some(format!("{} --help", command.join(" ")))
}

#[cfg(test)]
mod tests {
    use clap::{Arg, ArgAction, Command};

    use super::*;

    fn refused(arguments: &[&str]) -> (String, Option<String>) {
        let flag = |name: &'static str| Arg::new(name).long(name);
        let command = Command::new("sing")
            .subcommand_required(true)
            .subcommand(
                Command::new("song")
                    .arg(flag("loud").action(ArgAction::SetTrue))
                    .arg(flag("key").value_parser(["major", "minor"])),
            )
            .subcommand(Command::new("hum"));
        let arguments = ["sing"].iter().chain(arguments);
        let error = command.try_get_matches_from(arguments).unwrap_err();
        (fault(&error), suggestion(&error))
    }

    #[test]
    fn a_wrong_flag_is_reported_with_a_suggestion() {
        for (arguments, fault, suggestion) in [
            (
                &["song", "--lod"][..],
                "unexpected argument '--lod' found",
                Some("--loud"),
            ),
            (
                &["song", "--quiet"],
                "unexpected argument '--quiet' found",
                Some("sing song --help"),
            ),
            (
                &["song", "--key", "flat"],
                "invalid value 'flat' for '--key <key>' [possible values: major, minor]",
                None,
            ),
            (&["sogn"], "unrecognized subcommand 'sogn'", Some("song")),
            (
                &[],
                "'sing' requires a subcommand but one was not provided [subcommands: song, hum, help]",
                Some("sing --help"),
            ),
        ] {
            let found = refused(arguments);
            assert_eq!((found.0.as_str(), found.1.as_deref()), (fault, suggestion));
        }
    }

    #[test]
    fn a_quoted_text_cannot_control_the_terminal() {
        let text = escaped("can't\x1b[2J\r\u{9b}\u{202e}é\n\t");
        assert_eq!(text, "can't\\u{1b}[2J\\r\\u{9b}\\u{202e}é\n\t");
    }

    /// A writer that always fails with the given error, such as a broken pipe or a full disk.
    struct Refusing(io::ErrorKind);

    impl Write for Refusing {
        fn write(&mut self, _bytes: &[u8]) -> io::Result<usize> {
            Err(self.0.into())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_broken_pipe_is_ignored_but_a_full_disk_is_an_error() {
        write_and_flush(&mut Refusing(io::ErrorKind::BrokenPipe), "x").unwrap();
        let full = write_and_flush(&mut Refusing(io::ErrorKind::StorageFull), "x").unwrap_err();
        assert!(full.to_string().starts_with("output: "));
    }
}
