//! The sections of the settings, and what is done with each of them.

use taranis_runtime::config::{ConfigError, Row, Settings, TomlFile, apply_env, nearest};

use super::{
    NodeSettings,
    aeron_forms::with_normalised_values,
    flag::{Flag, take},
    toml_text,
};

/// Each section is a field of [`NodeSettings`] with its name in the TOML file. Aeron's C driver takes further
/// spellings of values, so a section of its variables names the function that translates them.
macro_rules! sections {
    ($($section:ident: $settings:ty $(, with $translated:ident)?;)*) => {
        pub(super) const NAMES: &[&str] = &[$(stringify!($section)),*];

        /// Returns the name and the rows of each section.
        pub fn section_rows() -> Vec<(&'static str, &'static [Row])> {
            vec![$((stringify!($section), <$settings>::rows())),*]
        }

        pub(super) fn are_equal(one: &NodeSettings, other: &NodeSettings) -> bool {
            $(one.$section == other.$section)&&*
        }

        pub(super) fn to_toml(
            settings: &NodeSettings,
            is_chosen: &dyn Fn(&'static str, &'static str) -> bool,
        ) -> String {
            let mut text = String::new();
            $(toml_text::section(stringify!($section), &settings.$section, is_chosen, &mut text);)*
            text
        }

        pub(super) fn take_toml(settings: &mut NodeSettings, file: &mut TomlFile<'_>) {
            $(file.take(stringify!($section), &mut settings.$section);)*
        }

        pub(super) fn take_env(
            settings: &mut NodeSettings,
            lookup: impl Fn(&str) -> Option<String> + Copy,
        ) -> Vec<ConfigError> {
            let mut faults = Vec::new();
            $({
                settings.origins.take_env::<$settings>(stringify!($section), lookup);
                $(let lookup = $translated::<$settings>(lookup);)?
                faults.extend(apply_env(&mut settings.$section, lookup));
            })*
            faults
        }

        pub(super) fn take_flag(settings: &mut NodeSettings, flag: &Flag) -> Result<(), ConfigError> {
            let (section, key) = match flag.section.as_str() {
                $(stringify!($section) => (stringify!($section), take(&mut settings.$section, flag)?),)*
                section => return Err(ConfigError::UnknownKey {
                    place: flag.spelling.clone(),
                    nearest: nearest(section, NAMES.iter().copied()).map(str::to_owned),
                }),
            };
            settings.origins.take_flag(section, key, flag);
            Ok(())
        }
    };
}

sections! {
    process: super::Process, with with_normalised_values;
    driver: super::DriverSettings, with with_normalised_values;
    archive: super::ArchiveSection;
    cluster: super::ClusterSettings;
    backup: super::BackupContext;
    admin: super::AdminSettings;
    membership: super::MembershipSettings;
    encryption: super::EncryptionSection;
    integrity: super::IntegritySettings;
    output: super::OutputSettings;
    tuning: super::TuningSettings;
}
