//! The sections of the settings that have no public struct. A public settings struct cannot gain a
//! field without breaking programs that construct it, so every new setting belongs here.

use taranis_runtime::config::{ConfigError, Row, Settings, TomlFile, apply_env};

use super::{
    flag::{Flag, take},
    origins::Origins,
    toml_text,
};

/// Declares the sections, each as its name in the TOML file and its `settings!` struct.
macro_rules! added_sections {
    ($($section:ident: $settings:ty,)*) => {
        /// The values of the sections that have no public struct.
        #[derive(Clone, Debug, Default, PartialEq)]
        pub(crate) struct AddedSections {
            $(pub(crate) $section: $settings,)*
        }

        impl AddedSections {
            pub(super) const NAMES: &[&str] = &[$(stringify!($section)),*];

            pub(super) fn write_toml(&self, is_chosen: &dyn Fn(&'static str, &'static str) -> bool, text: &mut String) {
                $(toml_text::section(stringify!($section), &self.$section, is_chosen, text);)*
            }

            pub(super) fn take_toml(&mut self, file: &mut TomlFile<'_>) {
                $(file.take(stringify!($section), &mut self.$section);)*
            }

            pub(super) fn take_env(
                &mut self,
                origins: &mut Origins,
                lookup: impl Fn(&str) -> Option<String> + Copy,
            ) -> Vec<ConfigError> {
                $(origins.take_env::<$settings>(stringify!($section), lookup);)*
                [$(apply_env(&mut self.$section, lookup)),*].concat()
            }

            /// Applies a flag, and returns the section and the key that it has set. Returns `None`
            /// if the flag names none of these sections.
            pub(super) fn take_flag(
                &mut self,
                flag: &Flag,
            ) -> Result<Option<(&'static str, &'static str)>, ConfigError> {
                Ok(match flag.section.as_str() {
                    $(stringify!($section) => {
                        Some((stringify!($section), take(&mut self.$section, flag)?))
                    })*
                    _ => None,
                })
            }
        }

        /// Returns the name and the rows of each section that has no public struct.
        pub fn added_section_rows() -> Vec<(&'static str, &'static [Row])> {
            vec![$((stringify!($section), <$settings>::rows())),*]
        }
    };
}

added_sections! {
    admin: crate::admin::AdminSettings,
    membership: crate::module::membership::settings::MembershipSettings,
    encryption: crate::node::encryption::EncryptionSection,
    integrity: super::integrity::IntegritySettings,
    output: crate::service::OutputSettings,
    tuning: super::tuning::TuningSettings,
}
