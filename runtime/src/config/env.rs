//! Reads settings from environment variables.

use super::{ConfigError, Settings, refused_value};

/// Applies each setting's environment variable if `lookup` returns a non-empty value for it.
/// Returns an error for each invalid value.
pub fn apply_env<S: Settings>(
    settings: &mut S,
    lookup: impl Fn(&str) -> Option<String>,
) -> Vec<ConfigError> {
    let mut errors = Vec::new();
    for row in S::rows() {
        let Some(name) = row.env else { continue };
        let Some(value) = lookup(name).filter(|value| !value.is_empty()) else {
            continue;
        };
        if let Err(allowed) = settings.set(row.key, &value) {
            errors.push(refused_value(
                settings,
                row.key,
                &value,
                name.to_owned(),
                allowed,
            ));
        }
    }
    errors
}

/// Reads a variable of the process's environment, for [`apply_env`]. A value that is not UTF-8
/// counts as unset.
#[expect(
    clippy::disallowed_methods,
    reason = "the one place where the environment is read"
)]
pub fn system_environment(name: &str) -> Option<String> {
    std::env::var(name).ok()
}

/// Returns the sorted names of the process's non-empty environment variables.
pub fn system_variables() -> Vec<String> {
    let set = std::env::vars_os().filter(|(_, value)| !value.is_empty());
    let mut names: Vec<_> = set
        .filter_map(|(name, _)| name.into_string().ok())
        .collect();
    names.sort_unstable();
    names
}

#[cfg(test)]
mod tests {
    #![expect(unreachable_pub, reason = "the macro makes public structs")]

    use super::*;
    use crate::{config::Nanos, settings};

    settings! {
        /// Settings for the tests.
        pub struct Sample {
            /// A duration.
            pub timeout_ns: Nanos = "10s", env "AERON_TIMEOUT", allowed "a duration";
        }
    }

    #[test]
    fn names_the_variable_and_what_is_allowed() {
        let mut sample = Sample::default();
        assert_eq!(apply_env(&mut sample, |_| Some("250ms".to_owned())), []);
        assert_eq!(sample.timeout_ns, Nanos(250_000_000));
        let errors = apply_env(&mut sample, |_| Some("soon".to_owned()));
        let text = "AERON_TIMEOUT: `soon` is invalid; expected a duration; durations are written as 100us, 500ms, 10s, 2min or 1h";
        assert_eq!(errors[0].to_string(), text);
        assert_eq!(apply_env(&mut sample, |_| None), []);
    }
}
