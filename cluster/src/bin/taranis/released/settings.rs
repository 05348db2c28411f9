//! Checks a list of released setting keys, variables and properties against the settings.

use std::{fs, path::Path};

use taranis_archive::client::ArchiveContext;
use taranis_cluster::{
    client::ClusterContext,
    node::{Flag, NodeError, NodeSettings, Properties, unused_variables},
    service::ServiceContext,
};
use taranis_runtime::{
    config::{ConfigError, Settings, apply_env},
    testing::FreshDir,
};
use taranis_transport::client::Context;

use super::commands::entries;

/// Sample values for comparing two setting names. The names belong to the same setting if each
/// value has the same effect through both.
const PROBES: [&str; 6] = ["?", "true", "false", "7", "128k", "3s"];

/// Returns the names in the list that are not accepted, or that reach a different setting.
///
/// An entry is `section.key` followed by its variables and properties, or `section.key=value`.
/// For the contexts of the libraries, the name of the type replaces the section.
pub(super) fn rejected(list: &str) -> Vec<&str> {
    let dir = FreshDir::in_shm("released-settings");
    let file = dir.join("node.toml");
    let mut rejected = Vec::new();
    for entry in entries(list) {
        let names: Vec<&str> = entry.split(' ').collect();
        let (section, key) = names[0].split_once('.').unwrap();
        let is_accepted = |name: &str| match section {
            "Context" => context_accepts::<Context>(key, name),
            "ArchiveContext" => context_accepts::<ArchiveContext>(key, name),
            "ClusterContext" => context_accepts::<ClusterContext>(key, name),
            "ServiceContext" => context_accepts::<ServiceContext>(key, name),
            _ if name.contains('=') => read_flag(name).is_ok(),
            _ if name == names[0] => node_accepts_key(section, key, &file),
            _ => node_accepts_variable_or_property(names[0], name),
        };
        rejected.extend(names.iter().filter(|name| !is_accepted(name)));
    }
    rejected
}

fn read_flag(text: &str) -> Result<NodeSettings, NodeError> {
    NodeSettings::read(&[], |_| None, &[Flag::parse(text).unwrap()])
}

/// Returns the settings, or the description of the allowed values if the value was refused.
/// Returns `None` for any other error, such as an unknown key.
fn effect(read: Result<NodeSettings, NodeError>) -> Option<Result<NodeSettings, String>> {
    match read {
        Ok(settings) => Some(Ok(settings)),
        Err(NodeError::Settings(errors)) => match errors.first() {
            Some(ConfigError::BadValue { allowed, .. }) => Some(Err(allowed.clone())),
            _ => None,
        },
        Err(_) => None,
    }
}

/// Returns whether both `--set` and a TOML file know the key, even if they refuse the test value.
fn node_accepts_key(section: &str, key: &str, file: &Path) -> bool {
    fs::write(file, format!("[{section}]\n{key} = \"?\"\n")).unwrap();
    let from_file = NodeSettings::read(&[file.to_owned()], |_| None, &[]);
    effect(from_file).is_some() && effect(read_flag(&format!("{section}.{key}=?"))).is_some()
}

/// Returns whether the environment variable or property `name` has the same effect as the setting
/// `key`, and is not reported as unused.
fn node_accepts_variable_or_property(key: &str, name: &str) -> bool {
    PROBES.iter().all(|value| {
        let (read, variables) = if name.contains('.') {
            let properties = Properties::load(&[format!("{name}={value}")], &[]).unwrap();
            let read = NodeSettings::read(&[], |variable| properties.get(variable), &[]);
            (read, properties.variables().collect())
        } else {
            let lookup = |variable: &str| (variable == name).then(|| (*value).to_owned());
            (NodeSettings::read(&[], lookup, &[]), vec![name.to_owned()])
        };
        unused_variables(variables).is_ok_and(|unused| unused.is_empty())
            && effect(read) == effect(read_flag(&format!("{key}={value}")))
    })
}

/// Returns whether the settings type `S` accepts `name` for its setting `key`. `name` is either
/// `Type.key` or one of the setting's environment variables.
fn context_accepts<S: Settings + Default + PartialEq>(key: &str, name: &str) -> bool {
    if name.contains('.') {
        return S::default().get(key).is_some();
    }
    PROBES.iter().all(|value| {
        let (mut by_key, mut by_variable) = (S::default(), S::default());
        let lookup = |variable: &str| (variable == name).then(|| (*value).to_owned());
        let errors = apply_env(&mut by_variable, lookup);
        by_key.set(key, value).is_ok() == errors.is_empty() && by_key == by_variable
    })
}
