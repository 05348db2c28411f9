//! Settings that are given on the command line.

use std::str::FromStr;

use taranis_runtime::config::{ConfigError, Settings, nearest, refused_value};

use super::sections;

/// A setting given on the command line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Flag {
    pub(super) spelling: String,
    pub(crate) section: String,
    pub(crate) key: String,
    pub(crate) value: String,
}

impl Flag {
    /// Creates a setting from a dedicated flag such as `--dir`. Error messages use `spelling`.
    pub fn named(spelling: &str, section: &str, key: &str, value: &str) -> Self {
        Self {
            spelling: spelling.to_owned(),
            section: section.to_owned(),
            key: key.to_owned(),
            value: value.to_owned(),
        }
    }

    /// Parses the argument of `--set`, which has the form `section.key=value`.
    ///
    /// # Errors
    /// [`ConfigError::BadValue`] if the text does not have this form.
    pub fn parse(text: &str) -> Result<Self, ConfigError> {
        let parts = text.split_once('=').and_then(|(place, value)| {
            let (section, key) = place.split_once('.')?;
            Some((section, key, value))
        });
        let Some((section, key, value)) = parts else {
            return Err(ConfigError::BadValue {
                place: "--set".to_owned(),
                value: format!("`{text}`"),
                allowed: format!(
                    "section.key=value, with section {}",
                    sections::NAMES.join(" or ")
                ),
            });
        };
        let spelling = format!("--set {section}.{key}");
        Ok(Self::named(&spelling, section, key, value))
    }

    /// Returns the flag as the user wrote it, without its value.
    pub fn spelling(&self) -> &str {
        &self.spelling
    }
}

impl FromStr for Flag {
    type Err = ConfigError;

    fn from_str(text: &str) -> Result<Self, ConfigError> {
        Self::parse(text)
    }
}

/// Applies a flag's value to its setting, and returns the setting's key.
pub(crate) fn take<S: Settings>(
    settings: &mut S,
    flag: &Flag,
) -> Result<&'static str, ConfigError> {
    let keys = S::rows().iter().map(|row| row.key);
    let Some(key) = keys.clone().find(|key| *key == flag.key) else {
        return Err(ConfigError::UnknownKey {
            place: flag.spelling.clone(),
            nearest: nearest(&flag.key, keys).map(str::to_owned),
        });
    };
    match settings.set(key, &flag.value) {
        Ok(()) => Ok(key),
        Err(allowed) => {
            let place = flag.spelling.clone();
            Err(refused_value(settings, key, &flag.value, place, allowed))
        }
    }
}
