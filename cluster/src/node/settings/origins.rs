//! A record of the file, variable or flag that supplied each setting, so that an error message can
//! name the setting as the user wrote it.

use std::{collections::BTreeMap, path::Path};

use taranis_runtime::config::{ConfigError, Settings, TomlFile};

use super::flag::Flag;

/// The origin of each setting that was given: a line of a file, a variable or a flag. If a setting
/// was given several times, the last origin is kept, because its value applies.
#[derive(Clone, Debug, Default)]
pub(crate) struct Origins {
    files: Vec<String>,
    /// The origins, by section and key.
    places: BTreeMap<(&'static str, &'static str), String>,
}

impl Origins {
    /// Records the origin of every setting that was read from a file.
    pub(super) fn take_file(&mut self, path: &Path, file: &TomlFile<'_>) {
        let name = path.display().to_string();
        for taken in file.taken() {
            let place = format!("{name}:{}", taken.line);
            self.places.insert((taken.section, taken.key), place);
        }
        self.files.push(name);
    }

    /// Records the origin of every setting in a section whose environment variable is set.
    pub(super) fn take_env<S: Settings>(
        &mut self,
        section: &'static str,
        lookup: impl Fn(&str) -> Option<String>,
    ) {
        for row in S::rows() {
            let is_set = |name: &&str| lookup(name).is_some_and(|value| !value.is_empty());
            if let Some(name) = row.env.filter(is_set) {
                self.places.insert((section, row.key), name.to_owned());
            }
        }
    }

    /// Records a flag as the origin of a setting.
    pub(super) fn take_flag(&mut self, section: &'static str, key: &'static str, flag: &Flag) {
        self.places
            .insert((section, key), flag.spelling().to_owned());
    }

    #[cfg(any(test, feature = "main"))]
    pub(crate) fn has(&self, section: &'static str, key: &'static str) -> bool {
        self.places.contains_key(&(section, key))
    }

    /// Prefixes an error about contradictory settings with the origins of the settings that it
    /// names. If none of them was given, a setting is missing, so the prefix lists the files to
    /// which it could be added.
    pub(crate) fn place(&self, contradiction: &ConfigError) -> ConfigError {
        let text = contradiction.to_string();
        let (section, _) = text.split_once('.').unwrap_or_default();
        let mut places: Vec<&str> = Vec::new();
        for key in words(&text) {
            places.extend(self.places.get(&(section, key)).map(String::as_str));
        }
        if places.is_empty() {
            places.extend(self.files.iter().map(String::as_str));
        }
        let separator = if places.is_empty() { "" } else { ": " };
        let places = places.join(" and ");
        ConfigError::Contradiction(format!("{places}{separator}{text}"))
    }
}

/// Returns the distinct words of a message that could be keys, in order. It skips values, which are
/// in backticks.
fn words(text: &str) -> Vec<&str> {
    let outside = text.split('`').step_by(2);
    let all = outside.flat_map(|part| part.split(|c: char| !c.is_ascii_alphanumeric() && c != '_'));
    let mut words = Vec::new();
    for word in all {
        if !words.contains(&word) {
            words.push(word);
        }
    }
    words
}
