//! Settings as tables: one row per setting gives the field, its default, its `AERON_*` name, its TOML key and its sentence.
//!
//! [`settings!`](crate::settings) makes a struct with public fields from such a table. Values come from the table's
//! default, a TOML file ([`TomlFile`]) and the environment ([`apply_env`]); what is applied later wins, and a node applies them in
//! this order. Whatever is wrong is reported in one go, by the spelling the user used, with the value and what is allowed.

mod env;
mod nearest;
mod quantity;
mod table;
mod toml_file;

pub use env::{apply_env, system_environment, system_variables};
pub use nearest::nearest;
pub use quantity::{BadQuantity, Bytes, Nanos, parse_bytes, parse_duration};
pub use table::{Row, Setting, Settings};
pub use toml_file::{Taken, TomlFile};

/// A setting that can't be taken.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// The text is no value of the setting.
    #[error("{place}: {value} is refused; allowed is {allowed}")]
    BadValue {
        /// File, line and key, or the environment variable.
        place: String,
        /// What stood there.
        value: String,
        /// In words.
        allowed: String,
    },
    /// A key that nobody knows.
    #[error("{place}: there is no such key{}", did_you_mean(nearest.as_deref()))]
    UnknownKey {
        /// File, line and key.
        place: String,
        /// The known key that may have been meant.
        nearest: Option<String>,
    },
    /// The file can't be read, or is no TOML.
    #[error("{file}: {problem}")]
    Syntax {
        /// The file, and the line if it is known.
        file: String,
        /// What the parser says.
        problem: String,
    },
    /// Settings that contradict each other. The text names them by their keys.
    #[error("{0}")]
    Contradiction(String),
}

impl ConfigError {
    /// A text that a setting refused, as [`Settings::set`] did, with what it said is allowed.
    pub fn refused(
        settings: &impl Settings,
        (key, text): (&str, &str),
        place: String,
        allowed: &str,
    ) -> Self {
        let fault = settings.fault(key, text);
        Self::BadValue {
            place,
            value: format!("`{text}`"),
            allowed: fault
                .map_or_else(|| allowed.to_owned(), |fault| format!("{allowed}; {fault}")),
        }
    }
}

fn did_you_mean(nearest: Option<&str>) -> String {
    nearest.map_or_else(String::new, |key| format!("; did you mean `{key}`?"))
}
