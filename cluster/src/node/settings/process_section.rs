//! The whole `[process]` section: the keys of the public [`Process`], which cannot gain a field, and
//! those that were added after its release.

use std::{mem, sync::LazyLock};

use taranis_runtime::config::{Row, Settings};

use super::{
    NodeSettings,
    cores::CoreSettings,
    process::Process,
    renamed::{BothNames, RenamedSection as _},
};

/// A view of all `[process]` settings, for reading and printing them.
#[derive(Default)]
pub(crate) struct ProcessSection {
    released: Process,
    cores: CoreSettings,
}

/// Returns the rows of the `[process]` section.
pub fn process_section_rows() -> &'static [Row] {
    static ROWS: LazyLock<Vec<Row>> =
        LazyLock::new(|| [Process::rows(), CoreSettings::rows()].concat());
    &ROWS
}

impl ProcessSection {
    pub(crate) fn of(settings: &NodeSettings) -> Self {
        Self {
            released: settings.process.clone(),
            cores: settings.cores.clone(),
        }
    }

    /// Calls `change` with a view of the section that accepts current and former keys.
    pub(super) fn change<T>(
        settings: &mut NodeSettings,
        change: impl FnOnce(&mut BothNames<Self>) -> T,
    ) -> T {
        let mut section = Self {
            released: mem::take(&mut settings.process),
            cores: mem::take(&mut settings.cores),
        };
        let result = section.by_both_names(change);
        (settings.process, settings.cores) = (section.released, section.cores);
        result
    }
}

impl Settings for ProcessSection {
    fn rows() -> &'static [Row] {
        process_section_rows()
    }

    fn set(&mut self, key: &str, text: &str) -> Result<(), &'static str> {
        if self.cores.get(key).is_some() {
            self.cores.set(key, text)
        } else {
            self.released.set(key, text)
        }
    }

    fn get(&self, key: &str) -> Option<String> {
        self.released.get(key).or_else(|| self.cores.get(key))
    }

    fn fault(&self, key: &str, text: &str) -> Option<String> {
        let of_released = self.released.fault(key, text);
        of_released.or_else(|| self.cores.fault(key, text))
    }
}
