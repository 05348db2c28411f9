//! A record of the file, variable or flag that supplied each setting, so that an error message can
//! name the setting as the user wrote it.

use std::{collections::BTreeMap, path::Path};

use taranis_runtime::config::{ConfigError, Settings, TomlFile};

use super::flag::Flag;

/// The place of each setting that was given: a file's line, a variable or a flag. Of several the last, whose value holds.
#[derive(Clone, Debug, Default)]
pub(super) struct Origins {
    files: Vec<String>,
    /// By section and key.
    places: BTreeMap<(&'static str, &'static str), String>,
}

impl Origins {
    /// All that was taken from a file.
    pub(super) fn take_file(&mut self, path: &Path, file: &TomlFile<'_>) {
        let name = path.display().to_string();
        for taken in file.taken() {
            let place = format!("{name}:{}", taken.line);
            self.places.insert((taken.section, taken.key), place);
        }
        self.files.push(name);
    }

    /// All of a section that has a variable.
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

    /// A flag for a key of that section.
    pub(super) fn take_flag(&mut self, section: &'static str, key: &'static str, flag: &Flag) {
        self.places
            .insert((section, key), flag.spelling().to_owned());
    }

    /// Puts the places of the settings that a contradiction names before it. Where none of them was given, one is missing, and
    /// the files are where it could stand.
    pub(super) fn place(&self, contradiction: &ConfigError) -> ConfigError {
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

/// The different words of a text that may be keys, in its order: not those of values, which stand in backticks.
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
