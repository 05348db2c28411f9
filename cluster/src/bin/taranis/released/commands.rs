//! Checks a list of released commands, flags and values against a program's command line.
//!
//! The tests of `taranis-bench` include this file too.

use clap::{Arg, Command};

/// Returns the entries of a list, without comments and blank lines.
pub(crate) fn entries(list: &str) -> impl Iterator<Item = &str> {
    let lines = list.lines();
    lines.filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// Returns the entries of the list that the program does not accept. Hidden names and aliases
/// count as accepted.
///
/// An entry is the program's name and its subcommands. It may end with `--flag`, `-f`,
/// `--flag=value`, or `<value>` for the first positional argument.
pub(crate) fn rejected(mut program: Command, list: &str) -> Vec<&str> {
    // This adds the global flags, `--help` and `--version` to the subcommands.
    program.build();
    let is_accepted = |entry: &str| {
        let mut words = entry.split(' ');
        words.next() == Some(program.get_name()) && accepts(&program, &words.collect::<Vec<_>>())
    };
    entries(list).filter(|entry| !is_accepted(entry)).collect()
}

fn accepts(command: &Command, words: &[&str]) -> bool {
    match words {
        [] => true,
        [word] if word.starts_with('-') => match word.split_once('=') {
            Some((name, value)) => flag(command, name).is_some_and(|arg| takes(arg, value)),
            None => flag(command, word).is_some(),
        },
        [word] if word.starts_with('<') => {
            let first = command.get_positionals().next();
            first.is_some_and(|arg| takes(arg, word.trim_matches(['<', '>'])))
        }
        [name, rest @ ..] => {
            let subcommand = command.find_subcommand(name);
            subcommand.is_some_and(|subcommand| accepts(subcommand, rest))
        }
    }
}

fn flag<'a>(command: &'a Command, name: &str) -> Option<&'a Arg> {
    command.get_arguments().find(|arg| {
        let longs = arg.get_all_aliases().into_iter().flatten();
        let shorts = arg.get_all_short_aliases().into_iter().flatten();
        let longs = longs.chain(arg.get_long()).map(|it| format!("--{it}"));
        let shorts = shorts.chain(arg.get_short()).map(|it| format!("-{it}"));
        longs.chain(shorts).any(|spelling| spelling == name)
    })
}

/// Runs the argument's value parser alone, so that other required arguments do not matter.
fn takes(arg: &Arg, value: &str) -> bool {
    let alone = Arg::new("value")
        .value_parser(arg.get_value_parser().clone())
        .ignore_case(arg.is_ignore_case_set());
    let parsed = Command::new("probe")
        .arg(alone)
        .try_get_matches_from(["probe", "--", value]);
    arg.get_action().takes_values() && parsed.is_ok()
}
