//! The whole `[cluster]` section: the keys of the public [`ClusterSettings`], which cannot gain a
//! field, and those that were added after its release.

use std::{mem, sync::LazyLock};

use taranis_runtime::config::{Row, Settings};

use super::{
    NodeSettings,
    cluster::ClusterSettings,
    renamed::{BothNames, RenamedSection as _},
};
use crate::consensus::exactly_once::CallerSettings;

/// A view of all `[cluster]` settings, for reading and printing them.
#[derive(Default)]
pub(crate) struct ClusterSection {
    released: ClusterSettings,
    callers: CallerSettings,
}

/// Returns the rows of the `[cluster]` section.
pub fn cluster_section_rows() -> &'static [Row] {
    static ROWS: LazyLock<Vec<Row>> =
        LazyLock::new(|| [ClusterSettings::rows(), CallerSettings::rows()].concat());
    &ROWS
}

impl ClusterSection {
    pub(crate) fn of(settings: &NodeSettings) -> Self {
        Self {
            released: settings.cluster.clone(),
            callers: settings.callers.clone(),
        }
    }

    /// Calls `change` with a view of the section that accepts current and former keys.
    pub(super) fn change<T>(
        settings: &mut NodeSettings,
        change: impl FnOnce(&mut BothNames<Self>) -> T,
    ) -> T {
        let mut section = Self {
            released: mem::take(&mut settings.cluster),
            callers: mem::take(&mut settings.callers),
        };
        let result = section.by_both_names(change);
        (settings.cluster, settings.callers) = (section.released, section.callers);
        result
    }
}

impl Settings for ClusterSection {
    fn rows() -> &'static [Row] {
        cluster_section_rows()
    }

    fn set(&mut self, key: &str, text: &str) -> Result<(), &'static str> {
        if self.callers.get(key).is_some() {
            self.callers.set(key, text)
        } else {
            self.released.set(key, text)
        }
    }

    fn get(&self, key: &str) -> Option<String> {
        self.released.get(key).or_else(|| self.callers.get(key))
    }

    fn fault(&self, key: &str, text: &str) -> Option<String> {
        let of_released = self.released.fault(key, text);
        of_released.or_else(|| self.callers.fault(key, text))
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::{config::Nanos, testing::FreshDir};

    use super::*;
    use crate::node::Flag;

    #[test]
    fn added_keys_come_from_flags_variables_and_files_and_bad_values_are_refused() {
        let lookup = |name: &str| (name == "TARANIS_CLUSTER_MAX_CALLERS").then(|| "7".to_owned());
        let flags = [Flag::parse("cluster.caller_timeout=90s").unwrap()];
        let settings = NodeSettings::load(&[], lookup, &flags).unwrap();
        assert_eq!(settings.callers.max_callers, 7);
        assert_eq!(settings.callers.caller_timeout, Nanos(90_000_000_000));

        let fresh = FreshDir::on_disk("node-added-keys");
        let file = fresh.join("node.toml");
        std::fs::write(&file, settings.to_toml()).unwrap();
        let read = NodeSettings::load(&[file], |_| None, &[]).unwrap();
        assert_eq!(read.callers, settings.callers);

        let flags = [Flag::parse("cluster.max_callers=65537").unwrap()];
        let refused = NodeSettings::load(&[], |_| None, &flags).unwrap_err();
        assert_eq!(
            refused.to_string(),
            "--set cluster.max_callers: `65537` is invalid; expected 0 to 65536"
        );
    }
}
