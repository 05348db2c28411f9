//! Settings that have two names: a current one, which the documentation uses, and a former one.
//!
//! The keys of a settings struct are its public field names, which cannot change without breaking
//! callers, so the structs keep the former keys. This module adds the current keys and variables
//! where a node reads or prints its settings.

use std::{mem, path::Path, sync::LazyLock};

use taranis_runtime::config::{ConfigError, MatchedKey, Row, Settings};

use super::{cluster_section::ClusterSection, process_section::ProcessSection};

/// The two names of a key or of an environment variable.
#[derive(Clone, Copy)]
struct NamePair {
    former: &'static str,
    current: &'static str,
}

const fn pair(former: &'static str, current: &'static str) -> NamePair {
    NamePair { former, current }
}

/// The renamed keys. None of these names occurs in more than one section.
const KEYS: [NamePair; 5] = [
    pair("chores_core", "helper_core"),
    pair("bells", "wakers"),
    pair("named_bell", "named_waker"),
    pair("ask_first", "poll_readiness"),
    pair("purge_patience", "purge_wait_timeout"),
];

/// The renamed environment variables, which all belong to renamed keys.
const VARIABLES: [NamePair; 4] = [
    pair("TARANIS_BELLS", "TARANIS_WAKERS"),
    pair("TARANIS_NAMED_BELL", "TARANIS_NAMED_WAKER"),
    pair("TARANIS_ASK_FIRST", "TARANIS_POLL_READINESS"),
    pair(
        "TARANIS_CLUSTER_PURGE_PATIENCE",
        "TARANIS_CLUSTER_PURGE_WAIT_TIMEOUT",
    ),
];

fn current_name(pairs: &[NamePair], name: &'static str) -> &'static str {
    let pair = pairs.iter().find(|pair| pair.former == name);
    pair.map_or(name, |pair| pair.current)
}

/// Returns the key that the settings tables use for `key`: the former name if the setting was
/// renamed.
fn table_key(key: &str) -> &str {
    let pair = KEYS.iter().find(|pair| pair.current == key);
    pair.map_or(key, |pair| pair.former)
}

/// Returns a row of a settings table with the key and the variable that the documentation uses.
#[doc(hidden)]
pub fn with_current_names(row: &Row) -> Row {
    Row {
        key: current_name(&KEYS, row.key),
        env: row.env.map(|name| current_name(&VARIABLES, name)),
        ..*row
    }
}

/// Returns the other name of a renamed variable.
pub(super) fn other_variable(name: &str) -> Option<&'static str> {
    VARIABLES.iter().find_map(|pair| {
        let current = (name == pair.former).then_some(pair.current);
        current.or_else(|| (name == pair.current).then_some(pair.former))
    })
}

/// Wraps `lookup` so that a former variable counts as unset while the current one has a value.
pub(super) fn preferring_current_variables(
    lookup: impl Fn(&str) -> Option<String> + Copy,
) -> impl Fn(&str) -> Option<String> + Copy {
    move |name| {
        let pair = VARIABLES.iter().find(|pair| pair.former == name);
        match pair.and_then(|pair| lookup(pair.current)) {
            Some(current) if !current.is_empty() => None,
            _ => lookup(name),
        }
    }
}

/// Returns an error for each setting that a file gives under both of its keys.
pub(super) fn duplicate_keys(path: &Path, taken: &[MatchedKey]) -> Vec<ConfigError> {
    let find = |key| taken.iter().find(|taken| taken.key == key);
    let duplicates = KEYS.iter().filter_map(|pair| {
        let (former, current) = (find(pair.former)?, find(pair.current)?);
        Some(ConfigError::Contradiction(format!(
            "{}:{}: {section}.{} is the former name of {section}.{}, which line {} sets; \
             expected only one of them",
            path.display(),
            former.line,
            former.key,
            current.key,
            current.line,
            section = former.section,
        )))
    });
    duplicates.collect()
}

/// A section that has renamed settings.
pub(crate) trait RenamedSection: Settings + Default {
    /// Returns the section's rows, with one row for each name of a renamed setting.
    fn rows_of_both_names() -> &'static [Row];

    /// Calls `change` with a view of the section that accepts both names.
    fn by_both_names<T>(&mut self, change: impl FnOnce(&mut BothNames<Self>) -> T) -> T {
        let mut both = BothNames(mem::take(self));
        let result = change(&mut both);
        *self = both.0;
        result
    }
}

impl RenamedSection for ProcessSection {
    fn rows_of_both_names() -> &'static [Row] {
        static ROWS: LazyLock<Vec<Row>> = LazyLock::new(|| with_both_names(ProcessSection::rows()));
        &ROWS
    }
}

impl RenamedSection for ClusterSection {
    fn rows_of_both_names() -> &'static [Row] {
        static ROWS: LazyLock<Vec<Row>> = LazyLock::new(|| with_both_names(ClusterSection::rows()));
        &ROWS
    }
}

/// Returns the rows under their current names, followed by rows for the former names. The current
/// names come first, so that they win a tie when a spelling is suggested.
fn with_both_names(rows: &[Row]) -> Vec<Row> {
    let former = rows.iter().filter_map(|row| {
        let current = with_current_names(row);
        // If only the key was renamed, leave the variable out of the former row, so that it is
        // applied only once.
        let env = row.env.filter(|_| current.env != row.env);
        (current.key != row.key).then_some(Row { env, ..*row })
    });
    rows.iter().map(with_current_names).chain(former).collect()
}

/// A section whose renamed settings can be read and written under either name.
#[derive(Default)]
pub(crate) struct BothNames<S>(S);

impl<S: RenamedSection> Settings for BothNames<S> {
    fn rows() -> &'static [Row] {
        S::rows_of_both_names()
    }

    fn set(&mut self, key: &str, text: &str) -> Result<(), &'static str> {
        self.0.set(table_key(key), text)
    }

    fn get(&self, key: &str) -> Option<String> {
        self.0.get(table_key(key))
    }

    fn fault(&self, key: &str, text: &str) -> Option<String> {
        self.0.fault(table_key(key), text)
    }
}
