//! The help of `taranis cluster`, which lists its subcommands in groups.

use clap::{Command, Subcommand as _};

use super::Sub;

/// The first subcommand of each group, and the group's heading.
const GROUPS: [(&str, &str); 7] = [
    ("init-config", "Set up a new cluster"),
    ("status", "Inspect a running cluster"),
    ("snapshot", "Control a running cluster"),
    ("add", "Change the members"),
    ("log", "Inspect a node's files"),
    ("restore", "Repair a stopped node"),
    ("describe", "As in Aeron's ClusterTool"),
];

/// Returns a help template for `clap`, which has no headings for subcommands.
pub(super) fn template() -> String {
    let all = Sub::augment_subcommands(Command::new("cluster"));
    let mut text = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for subcommand in all.get_subcommands() {
        let name = subcommand.get_name();
        if let Some((_, heading)) = GROUPS.iter().find(|(first, _)| *first == name) {
            text += &format!("\n{heading}:\n");
        }
        let about = subcommand
            .get_about()
            .map(ToString::to_string)
            .unwrap_or_default();
        text += &format!("  {name:<26}  {about}\n");
    }
    text + "\nOptions:\n{options}{after-help}"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_group_begins_with_its_subcommand_and_none_comes_before_the_first() {
        let text = template();
        for (first, heading) in GROUPS {
            assert!(
                text.contains(&format!("\n{heading}:\n  {first} ")),
                "{text}"
            );
        }
        assert!(
            text.contains(&format!("{{usage}}\n\n{}", GROUPS[0].1)),
            "{text}"
        );
    }
}
