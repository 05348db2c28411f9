//! Tests that a renamed setting works under its current and its former name.

use std::fs;

use taranis::{
    Nanos,
    node::{Flag, NodeError, NodeSettings, Properties, unused_variables},
    runtime::testing::FreshDir,
};

/// A renamed setting. Each array has the current name first.
struct Case {
    keys: [&'static str; 2],
    variables: [&'static str; 2],
    value: &'static str,
    effect: fn(&mut NodeSettings),
}

const CASES: [Case; 5] = [
    Case {
        keys: ["process.helper_core", "process.chores_core"],
        variables: ["AERON_DRIVER_NATIVE_RESOURCE_AGENT_CPU_AFFINITY"; 2],
        value: "3",
        effect: |settings| settings.process.chores_core = 3,
    },
    Case {
        keys: ["process.wakers", "process.bells"],
        variables: ["TARANIS_WAKERS", "TARANIS_BELLS"],
        value: "false",
        effect: |settings| settings.process.bells = false,
    },
    Case {
        keys: ["process.named_waker", "process.named_bell"],
        variables: ["TARANIS_NAMED_WAKER", "TARANIS_NAMED_BELL"],
        value: "true",
        effect: |settings| settings.process.named_bell = true,
    },
    Case {
        keys: ["process.poll_readiness", "process.ask_first"],
        variables: ["TARANIS_POLL_READINESS", "TARANIS_ASK_FIRST"],
        value: "false",
        effect: |settings| settings.process.ask_first = false,
    },
    Case {
        keys: ["cluster.purge_wait_timeout", "cluster.purge_patience"],
        variables: [
            "TARANIS_CLUSTER_PURGE_WAIT_TIMEOUT",
            "TARANIS_CLUSTER_PURGE_PATIENCE",
        ],
        value: "7s",
        effect: |settings| settings.cluster.context.purge_patience = Nanos(7_000_000_000),
    },
];

fn from_files(dir: &FreshDir, texts: &[&str]) -> Result<NodeSettings, NodeError> {
    let files = texts.iter().enumerate().map(|(index, text)| {
        let file = dir.join(format!("{index}.toml"));
        fs::write(&file, text).unwrap();
        file
    });
    NodeSettings::read(&files.collect::<Vec<_>>(), |_| None, &[])
}

/// Reads properties and variables with the precedence that the `taranis` command gives them.
fn from_process(
    definitions: &[&str],
    variables: &[(&str, &str)],
) -> Result<NodeSettings, NodeError> {
    let definitions: Vec<_> = definitions.iter().map(ToString::to_string).collect();
    let properties = Properties::load(&definitions, &[]).unwrap();
    let lookup = |name: &str| {
        let variable = variables.iter().find(|(given, _)| *given == name);
        let value = variable.map(|(_, value)| value.to_string());
        properties.get(name).or(value)
    };
    NodeSettings::read(&[], lookup, &[]).map_err(|error| properties.place(error))
}

/// Loads the settings once for each of the four ways to specify a setting. Returns each spelling
/// with its result.
fn in_every_way(
    dir: &FreshDir,
    (key, variable): (&str, &str),
    value: &str,
) -> [(String, Result<NodeSettings, NodeError>); 4] {
    let flag = Flag::parse(&format!("{key}={value}")).unwrap();
    let property = variable.to_lowercase().replace('_', ".");
    let by_property = from_process(&[&format!("{property}={value}")], &[]);
    let by_file = from_files(dir, &[&format!("{key} = \"{value}\"")]);
    [
        (key.to_owned(), by_file),
        (key.to_owned(), NodeSettings::read(&[], |_| None, &[flag])),
        (variable.to_owned(), from_process(&[], &[(variable, value)])),
        (property, by_property),
    ]
}

#[test]
fn both_names_set_the_same_field_and_errors_use_the_given_name() {
    let dir = FreshDir::in_shm("renamed-both");
    for case in CASES {
        let mut expected = NodeSettings::default();
        (case.effect)(&mut expected);
        assert_ne!(expected, NodeSettings::default());
        for names in case.keys.into_iter().zip(case.variables) {
            assert_eq!(unused_variables(vec![names.1.to_owned()]).unwrap(), []);
            for (name, read) in in_every_way(&dir, names, case.value) {
                assert_eq!(read.unwrap(), expected, "{name}");
            }
            for (name, read) in in_every_way(&dir, names, "?") {
                let error = read.unwrap_err().to_string();
                let message = format!("{name}: `?` is invalid");
                assert!(error.contains(&message), "{name}: {error}");
                assert_eq!(error.lines().count(), 1, "{error}");
            }
        }
    }
}

#[test]
fn only_the_current_names_are_printed() {
    let toml = NodeSettings::default().to_toml();
    for case in CASES {
        let line = |key: &str| format!("\n{} = ", key.split_once('.').unwrap().1);
        assert_eq!(
            case.keys.map(|key| toml.contains(&line(key))),
            [true, false]
        );
        let [current, former] = case.variables;
        assert!(toml.contains(current), "{current}");
        assert!(former == current || !toml.contains(former), "{former}");
    }
}

#[test]
fn a_file_must_not_give_both_keys() {
    let dir = FreshDir::in_shm("renamed-twice");
    let error = from_files(&dir, &["[process]\nwakers = true\nbells = false\n"]).unwrap_err();
    let expected = "0.toml:3: process.bells is the former name of process.wakers, \
                    which line 2 sets; expected only one of them";
    assert!(error.to_string().ends_with(expected), "{error}");
}

#[test]
fn a_later_source_wins_under_either_name() {
    let dir = FreshDir::in_shm("renamed-later");
    for (earlier, later) in [("wakers", "bells"), ("bells", "wakers")] {
        let define = |prefix| {
            [
                format!("{prefix}.{earlier}=true"),
                format!("{prefix}.{later}=false"),
            ]
        };
        let (keys, properties) = (define("process"), define("taranis"));
        let variable = format!("TARANIS_{}", earlier.to_uppercase());
        for read in [
            from_files(&dir, &[&keys[0], &keys[1]]),
            from_process(&[&properties[0], &properties[1]], &[]),
            from_process(&[&properties[1]], &[(&variable, "true")]),
        ] {
            assert!(!read.unwrap().process.bells, "{later}");
        }
    }
}

#[test]
fn the_current_variable_wins_unless_it_is_empty() {
    for (current, expected) in [("true", true), ("", false)] {
        let variables = [("TARANIS_WAKERS", current), ("TARANIS_BELLS", "false")];
        let settings = from_process(&[], &variables).unwrap();
        assert_eq!(settings.process.bells, expected);
    }
}
