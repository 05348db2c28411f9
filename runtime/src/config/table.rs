//! The row type of a settings table, and the macro that generates a settings struct from rows.

use super::{Bytes, Nanos, system_environment};
use crate::idle::IdleStrategy;

/// The description of one setting, for parsers and documentation.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    /// The key in the TOML file.
    pub key: &'static str,
    /// The setting's environment variable, if it has one.
    pub env: Option<&'static str>,
    /// The default value, as a user would write it.
    pub default: &'static str,
    /// A description of the allowed values.
    pub allowed: &'static str,
    /// The setting's documentation, taken from the field's doc comment.
    pub sentence: &'static str,
}

/// A struct of settings that can be read and written by key.
#[doc(hidden)]
pub trait Settings {
    /// Returns the descriptions of all settings, in the order of the reference page.
    fn rows() -> &'static [Row]
    where
        Self: Sized;

    /// Parses `text` and stores it in the setting `key`.
    ///
    /// # Errors
    /// Returns a description of what is allowed if the value is invalid or the key is unknown.
    fn set(&mut self, key: &str, text: &str) -> Result<(), &'static str>;

    /// Returns a setting's current value as text, or `None` if the key is unknown.
    fn get(&self, key: &str) -> Option<String>;

    /// Explains why [`Self::set`] rejected a text, if the setting's type can tell.
    fn fault(&self, _key: &str, _text: &str) -> Option<String> {
        None
    }
}

/// A type that a setting can have.
#[doc(hidden)]
pub trait Setting: Sized {
    /// Parses a value, or returns `None` if the text is invalid.
    fn parse(text: &str) -> Option<Self>;

    /// Formats the value so that [`Self::parse`] can read it.
    fn show(&self) -> String;

    /// Explains why [`Self::parse`] rejects a text, if the type can tell.
    fn fault(_text: &str) -> Option<String> {
        None
    }

    /// Returns whether a text that parses must still be rejected because it has no unit. `env` is
    /// the setting's environment variable.
    fn lacks_unit(_text: &str, _env: Option<&str>) -> bool {
        false
    }
}

macro_rules! setting_by_from_str {
    ($($type:ty),*) => {
        $(impl Setting for $type {
            fn parse(text: &str) -> Option<Self> {
                text.trim().parse().ok()
            }

            fn show(&self) -> String {
                self.to_string()
            }
        })*
    };
}

setting_by_from_str!(i32, i64, u8, u16, u32, u64, usize, String);

/// Accepts Aeron's other spellings too: `on`, `off`, `yes`, `no`, `1` and `0`.
impl Setting for bool {
    fn parse(text: &str) -> Option<Self> {
        match text.trim().to_ascii_lowercase().as_str() {
            "true" | "on" | "1" | "yes" => Some(true),
            "false" | "off" | "0" | "no" => Some(false),
            _ => None,
        }
    }

    fn show(&self) -> String {
        self.to_string()
    }
}

impl Setting for Bytes {
    fn parse(text: &str) -> Option<Self> {
        Self::spelled(text)
    }

    fn show(&self) -> String {
        self.to_string()
    }

    fn fault(text: &str) -> Option<String> {
        Self::spelled(text)
            .is_none()
            .then(|| Self::UNITS.to_owned())
    }
}

impl Setting for Nanos {
    fn parse(text: &str) -> Option<Self> {
        Self::spelled(text)
    }

    fn show(&self) -> String {
        self.to_string()
    }

    fn fault(text: &str) -> Option<String> {
        let is_misspelt = Self::spelled(text).is_none() || Self::lacks_unit(text, None);
        is_misspelt.then(|| Self::UNITS.to_owned())
    }

    /// Aeron's settings accept any bare number as nanoseconds. Settings that only Taranis has
    /// reject a bare number that is small enough to have been meant as seconds or milliseconds.
    fn lacks_unit(text: &str, env: Option<&str>) -> bool {
        let is_aerons = env.is_some_and(|name| name.starts_with("AERON_"));
        !is_aerons && matches!(text.trim().parse(), Ok(1..100_000_000_u32))
    }
}

/// Removes surrounding quotes and expands a leading `~/`, since the value may not have passed
/// through a shell.
impl Setting for std::path::PathBuf {
    fn parse(text: &str) -> Option<Self> {
        let quoted = |quote: char| text.strip_prefix(quote)?.strip_suffix(quote);
        let text = quoted('"').or_else(|| quoted('\'')).unwrap_or(text);
        let at_home = text.strip_prefix("~/").zip(system_environment("HOME"));
        if let Some((path, home)) = at_home {
            return Some(Self::from(home).join(path));
        }
        (!text.is_empty()).then(|| Self::from(text))
    }

    fn show(&self) -> String {
        self.display().to_string()
    }
}

impl Setting for IdleStrategy {
    fn parse(text: &str) -> Option<Self> {
        Self::from_alias(text)
    }

    fn show(&self) -> String {
        match self {
            Self::NoOp => "noop",
            Self::BusySpin => "spin",
            Self::Yielding => "yield",
            Self::Sleeping {
                park_ns: 1_000_000..,
            } => "sleep-ms",
            Self::Sleeping { .. } => "sleep-ns",
            Self::Backoff(_) => "backoff",
        }
        .to_owned()
    }
}

/// An empty text means `None`.
impl<T: Setting> Setting for Option<T> {
    fn parse(text: &str) -> Option<Self> {
        if text.is_empty() {
            Some(None)
        } else {
            T::parse(text).map(Some)
        }
    }

    fn show(&self) -> String {
        self.as_ref().map_or_else(String::new, T::show)
    }

    fn fault(text: &str) -> Option<String> {
        T::fault(text)
    }

    fn lacks_unit(text: &str, env: Option<&str>) -> bool {
        T::lacks_unit(text, env)
    }
}

/// Generates a settings struct from rows of the form `field: type = default, env NAME or none,
/// allowed "words" [if check];`.
///
/// ```
/// use taranis_runtime::{config::{Bytes, Settings}, settings};
///
/// settings! {
///     /// Where and how much.
///     pub struct Example {
///         /// Length of a term buffer.
///         pub term_length: Bytes = "16m", env "AERON_TERM_BUFFER_LENGTH",
///             allowed "a power of two from 64k to 1g" if |v: &Bytes| v.0.is_power_of_two();
///         /// Whether it is on.
///         pub on: bool = "true", env none, allowed "true or false";
///     }
/// }
/// let mut example = Example::default();
/// assert_eq!(example.term_length, Bytes(16 << 20));
/// assert!(example.set("term_length", "65536").is_ok());
/// assert_eq!(example.set("term_length", "3k"), Err("a power of two from 64k to 1g"));
/// ```
#[macro_export]
macro_rules! settings {
    (
        $(#[doc = $about:literal])*
        pub struct $name:ident {
            $(
                $(#[doc = $sentence:literal])+
                pub $field:ident: $type:ty = $default:literal $(via $convert:path)?, env $env:tt, allowed $allowed:literal $(if $check:expr)?;
            )*
        }
    ) => {
        $(#[doc = $about])*
        #[derive(Clone, Debug, PartialEq)]
        pub struct $name {
            $(
                $(#[doc = $sentence])+
                #[doc = concat!("\n\nDefault `", $default, "`; allowed: ", $allowed, ".")]
                pub $field: $type,
            )*
        }

        impl Default for $name {
            fn default() -> Self {
                Self {
                    $($field: <$type as $crate::config::Setting>::parse($default)
                        .expect("a table's default is a value of its setting"),)*
                }
            }
        }

        impl $crate::config::Settings for $name {
            fn rows() -> &'static [$crate::config::Row] {
                &[$($crate::config::Row {
                    key: stringify!($field),
                    env: $crate::settings!(@env $env),
                    default: $default,
                    allowed: $allowed,
                    sentence: concat!($($sentence),+),
                },)*]
            }

            fn set(&mut self, key: &str, text: &str) -> Result<(), &'static str> {
                match key {
                    $(stringify!($field) => {
                        $(let text = &*$convert(text);)?
                        let value = <$type as $crate::config::Setting>::parse(text).ok_or($allowed)?;
                        if <$type as $crate::config::Setting>::lacks_unit(text, $crate::settings!(@env $env)) {
                            return Err($allowed);
                        }
                        $(
                            let check: fn(&$type) -> bool = $check;
                            if !check(&value) {
                                return Err($allowed);
                            }
                        )?
                        self.$field = value;
                        Ok(())
                    })*
                    _ => Err("a key of the table"),
                }
            }

            fn get(&self, key: &str) -> Option<String> {
                match key {
                    $(stringify!($field) => Some($crate::config::Setting::show(&self.$field)),)*
                    _ => None,
                }
            }

            fn fault(&self, key: &str, text: &str) -> Option<String> {
                match key {
                    $(stringify!($field) => <$type as $crate::config::Setting>::fault(text),)*
                    _ => None,
                }
            }
        }
    };
    (@env none) => { None };
    (@env $name:literal) => { Some($name) };
}

#[cfg(test)]
mod tests {
    #![expect(unreachable_pub, reason = "the macro makes public structs")]

    use super::*;

    settings! {
        /// Settings for testing the macro.
        pub struct Sample {
            /// A size.
            pub length: Bytes = "64k", env "AERON_LENGTH", allowed "64k to 1g" if |v: &Bytes| v.0 >= 65_536;
            /// A path or none.
            pub directory: Option<std::path::PathBuf> = "", env none, allowed "a path";
            /// A duration that Aeron also has.
            pub linger: Nanos = "5s", env "AERON_LINGER", allowed "a duration";
            /// A duration that only Taranis has.
            pub interval: Option<Nanos> = "", env "TARANIS_INTERVAL", allowed "a duration";
        }
    }

    #[test]
    fn every_default_can_be_written_and_read_back() {
        let mut sample = Sample::default();
        for row in Sample::rows() {
            assert_eq!(sample.get(row.key).unwrap(), row.default);
            sample.set(row.key, row.default).unwrap();
        }
        assert_eq!(sample, Sample::default());
        for quoted in ["/a b", "\"/a b\"", "'/a b'"] {
            sample.set("directory", quoted).unwrap();
            assert_eq!(sample.get("directory").unwrap(), "/a b");
        }
        sample.set("directory", "~/x").unwrap();
        assert!(!sample.get("directory").unwrap().starts_with('~'));
        assert_eq!(sample.set("length", "1k"), Err("64k to 1g"));
        assert_eq!(sample.set("lengt", "64k"), Err("a key of the table"));
        assert_eq!(Sample::rows()[0].sentence.trim(), "A size.");
    }

    #[test]
    fn a_bare_number_that_may_mean_seconds_is_accepted_only_where_aeron_accepts_it() {
        let mut sample = Sample::default();
        sample.set("linger", "3600").unwrap();
        assert_eq!(sample.linger, Nanos(3_600));
        for (key, bare) in [
            ("linger", "5"),
            ("interval", "3600"),
            ("interval", "86400000"),
        ] {
            assert_eq!(sample.set(key, bare), Err("a duration"));
            assert_eq!(sample.fault(key, bare).unwrap(), Nanos::UNITS);
        }
        for clear in ["0", "3600ns", "1 day", "60000000000"] {
            sample.set("interval", clear).unwrap();
        }
    }
}
