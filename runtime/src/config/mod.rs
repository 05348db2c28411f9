//! Table-driven settings. Each row defines a setting's field, default, `AERON_*` variable, TOML key
//! and description.
//!
//! The [`settings!`](crate::settings) macro generates a struct with public fields from such a
//! table. A node applies the defaults, then a TOML file ([`TomlFile`]), then the environment
//! ([`apply_env`]), and later sources override earlier ones. Invalid settings are reported
//! together, each with the name as the user spelled it, the given value and the allowed values.

mod env;
mod nearest;
mod quantity;
mod table;
mod toml_file;

pub use env::{apply_env, system_environment, system_variables};
pub use nearest::nearest;
pub use quantity::{BadQuantity, Bytes, Nanos, parse_bytes, parse_duration};
pub use table::{Row, Setting, Settings};
pub use toml_file::{MatchedKey, TomlFile};

/// An error in the configuration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// A setting has an invalid value.
    #[error("{place}: {value} is invalid; expected {allowed}")]
    BadValue {
        /// The file, line and key, or the name of the environment variable.
        place: String,
        /// The invalid value.
        value: String,
        /// A description of the allowed values.
        allowed: String,
    },
    /// A key is unknown.
    #[error("{place}: there is no such key{}", did_you_mean(nearest.as_deref()))]
    UnknownKey {
        /// The file, line and key.
        place: String,
        /// The known key that may have been meant.
        nearest: Option<String>,
    },
    /// The file cannot be read or is not valid TOML.
    #[error("{file}: {problem}")]
    Syntax {
        /// The file, and the line if it is known.
        file: String,
        /// The error message of the read or the parser.
        problem: String,
    },
    /// Settings that contradict each other. The text names them by their keys.
    #[error("{0}")]
    Contradiction(String),
}

fn did_you_mean(nearest: Option<&str>) -> String {
    nearest.map_or_else(String::new, |key| format!("; did you mean `{key}`?"))
}

/// Creates the error for a value that [`Settings::set`] rejected. `allowed` is the description
/// that `set` returned.
pub fn refused_value(
    settings: &impl Settings,
    key: &str,
    text: &str,
    place: String,
    allowed: &str,
) -> ConfigError {
    let fault = settings.fault(key, text);
    ConfigError::BadValue {
        place,
        value: format!("`{text}`"),
        allowed: fault.map_or_else(|| allowed.to_owned(), |fault| format!("{allowed}; {fault}")),
    }
}
