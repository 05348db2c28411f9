//! Tests that every released command, flag and setting name is still accepted.
//!
//! The released names are listed in `commands.txt` and `settings.txt`. New names need no entry
//! until they are released. A renamed item passes if its old name remains as an alias.

mod commands;
mod settings;

use clap::{Arg, CommandFactory as _, builder::PossibleValue};

use crate::Command;

#[test]
fn every_released_command_and_flag_is_accepted() {
    let rejected = commands::rejected(Command::command(), include_str!("commands.txt"));
    assert!(rejected.is_empty(), "no longer accepted: {rejected:#?}");
}

#[test]
fn every_released_setting_name_is_accepted() {
    let rejected = settings::rejected(include_str!("settings.txt"));
    assert!(rejected.is_empty(), "no longer accepted: {rejected:#?}");
}

#[test]
fn unknown_commands_flags_and_values_are_reported() {
    let list = "taranis made-up\n\
                taranis archive made-up\n\
                taranis node --made-up\n\
                taranis node -Z\n\
                taranis node --checksum\n\
                taranis health --expect=made-up\n\
                taranis completions <made-up>";
    let rejected = commands::rejected(Command::command(), list);
    assert_eq!(rejected, list.lines().collect::<Vec<_>>());
}

#[test]
fn old_names_that_remain_as_hidden_aliases_are_accepted() {
    let flag = Arg::new("mode")
        .long("mode")
        .alias("old-mode")
        .short('m')
        .short_alias('o')
        .value_parser([PossibleValue::new("fast").alias("old-fast")]);
    let renamed = clap::Command::new("run").alias("old-run").arg(flag);
    let program = clap::Command::new("tool").subcommand(renamed);
    let list = "tool old-run\ntool old-run -o\ntool old-run --old-mode=old-fast";
    assert_eq!(commands::rejected(program, list), [""; 0]);
}

#[test]
fn unknown_setting_names_and_names_of_other_settings_are_reported() {
    let list = "driver.made_up\n\
                made_up.dir\n\
                process.threading_mode=MADE_UP\n\
                driver.mtu_length AERON_MTU_LENGTH AERON_MADE_UP aeron.made.up AERON_DIR\n\
                Context.made_up\n\
                ClusterContext.ingress_channel AERON_CLUSTER_MADE_UP";
    let expected = [
        "driver.made_up",
        "made_up.dir",
        "process.threading_mode=MADE_UP",
        "AERON_MADE_UP",
        "aeron.made.up",
        "AERON_DIR",
        "Context.made_up",
        "AERON_CLUSTER_MADE_UP",
    ];
    assert_eq!(settings::rejected(list), expected);
}
