//! The name resolution settings, which select and configure the resolver and are validated together
//! (spec 03 §8.1, §8.2, §8.4).

use std::net::SocketAddr;

use taranis_runtime::config::{ConfigError, Nanos, Setting, parse_duration};

use super::{conductor::names::table::Row, context::DriverSettings};

/// The maximum number of bootstrap neighbours.
const BOOTSTRAP_MAX: usize = 20;

/// A duration above which a measured time is counted as too long. A bare number means nanoseconds,
/// however small it is, so `1` counts every measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Threshold(pub Nanos);

impl Setting for Threshold {
    fn parse(text: &str) -> Option<Self> {
        let bare = || parse_duration(text.trim()).map(Nanos);
        Nanos::parse(text).or_else(bare).map(Self)
    }

    fn show(&self) -> String {
        self.0.show()
    }

    fn fault(text: &str) -> Option<String> {
        Nanos::fault(text)
    }
}

/// The resolver that maps hostnames to addresses (spec 03 §8.1).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NameResolver {
    /// Uses the resolver of the OS.
    #[default]
    Default,
    /// Uses the names that drivers gossip to each other, and falls back to the OS.
    Driver,
    /// Uses the table in `name_resolver_init_args`.
    CsvTable,
}

impl Setting for NameResolver {
    fn parse(text: &str) -> Option<Self> {
        match text {
            "default" => Some(Self::Default),
            "driver" => Some(Self::Driver),
            "csv_table" => Some(Self::CsvTable),
            _ => None,
        }
    }

    fn show(&self) -> String {
        match self {
            Self::Default => "default",
            Self::Driver => "driver",
            Self::CsvTable => "csv_table",
        }
        .to_owned()
    }
}

/// The settings of name gossip between drivers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct GossipSettings {
    pub(crate) name: String,
    pub(crate) interface: SocketAddr,
    /// The bootstrap neighbours as configured, each a host and a port.
    pub(crate) bootstrap: Vec<String>,
    pub(crate) neighbor_timeout_ns: i64,
    pub(crate) own_interval_ns: i64,
    pub(crate) names_interval_ns: i64,
    pub(crate) bootstrap_interval_ns: i64,
}

impl DriverSettings {
    /// Returns the rows of the name table, if the `csv_table` resolver is selected.
    ///
    /// # Errors
    /// Fails if the table is missing or malformed.
    pub(super) fn name_rows(&self) -> Result<Option<Vec<Row>>, ConfigError> {
        if self.name_resolver_supplier != NameResolver::CsvTable {
            return Ok(None);
        }
        let Some(text) = &self.name_resolver_init_args else {
            let missing = "No CSV configuration, please specify: AERON_NAME_RESOLVER_INIT_ARGS";
            return Err(ConfigError::Contradiction(missing.to_owned()));
        };
        let rows = Row::parse_all(text);
        let refused = |why| ConfigError::Contradiction(format!("name_resolver_init_args: {why}"));
        rows.map(Some).map_err(refused)
    }

    /// Returns the gossip settings, if gossip is enabled.
    ///
    /// # Errors
    /// Fails if a required setting is missing, the interface is not an address, or there are too
    /// many bootstrap neighbours.
    pub(super) fn gossip(&self) -> Result<Option<GossipSettings>, ConfigError> {
        let refuse = |text: String| Err(ConfigError::Contradiction(text));
        let Some(interface) = &self.resolver_interface else {
            return match self.name_resolver_supplier {
                NameResolver::Driver => refuse(
                    "name_resolver_supplier=driver needs resolver_name and resolver_interface"
                        .to_owned(),
                ),
                NameResolver::Default | NameResolver::CsvTable => Ok(None),
            };
        };
        let Some(name) = &self.resolver_name else {
            let text = "`resolverName` is required when `resolverInterface` is set: resolver_name";
            return refuse(text.to_owned());
        };
        let Ok(interface) = interface.parse() else {
            return refuse(format!(
                "resolver_interface: `{interface}` is invalid; expected an address and a port, such as 0.0.0.0:8050"
            ));
        };
        let bootstrap = self.resolver_bootstrap_neighbor.as_deref();
        let bootstrap = bootstrap.unwrap_or_default().split(',').map(str::trim);
        let bootstrap: Vec<_> = bootstrap
            .filter(|one| !one.is_empty())
            .map(str::to_owned)
            .collect();
        if bootstrap.len() > BOOTSTRAP_MAX {
            let count = bootstrap.len();
            return refuse(format!(
                "resolver_bootstrap_neighbor: {count} hosts are too many; the maximum is {BOOTSTRAP_MAX}"
            ));
        }
        Ok(Some(GossipSettings {
            name: name.clone(),
            interface,
            bootstrap,
            neighbor_timeout_ns: self.resolver_neighbor_timeout.0,
            own_interval_ns: self.resolver_self_resolution_interval.0,
            names_interval_ns: self.resolver_neighbor_resolution_interval.0,
            bootstrap_interval_ns: self.resolver_bootstrap_neighbor_resolution_interval.0,
        }))
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::config::Settings as _;

    use super::*;

    /// Aeron's own tests use a threshold of one nanosecond (04 §4.5).
    #[test]
    fn a_threshold_may_be_a_nanosecond() {
        let mut settings = DriverSettings::default();
        for text in ["1", "1ns"] {
            settings.set("name_resolver_threshold", text).unwrap();
            assert_eq!(settings.name_resolver_threshold, Threshold(Nanos(1)));
        }
        settings.set("name_resolver_threshold", "5s").unwrap();
        assert_eq!(settings, DriverSettings::default());
        assert!(settings.set("name_resolver_threshold", "soon").is_err());
    }

    #[test]
    fn missing_or_invalid_name_resolver_arguments_are_reported() {
        let mut settings = DriverSettings::default();
        settings.set("name_resolver_supplier", "csv_table").unwrap();
        for (args, lacks) in [
            ("", "please specify: AERON_NAME_RESOLVER_INIT_ARGS"),
            ("a,b", "name_resolver_init_args: row `a,b` is invalid"),
        ] {
            settings.set("name_resolver_init_args", args).unwrap();
            let errors = settings.contradictions();
            let [error] = &errors[..] else {
                panic!("{errors:?}");
            };
            assert!(error.to_string().contains(lacks), "{error}");
        }
        settings.set("name_resolver_init_args", "a,b,c|").unwrap();
        assert_eq!(settings.contradictions(), []);
    }

    #[test]
    fn missing_or_invalid_gossip_settings_are_reported() {
        let mut settings = DriverSettings::default();
        settings.set("name_resolver_supplier", "driver").unwrap();
        let hosts = "a:1,".repeat(BOOTSTRAP_MAX + 1);
        for (key, value, lacks) in [
            ("resolver_name", "", "needs resolver_name and"),
            (
                "resolver_interface",
                "0.0.0.0",
                "`resolverName` is required",
            ),
            ("resolver_name", "a", "`0.0.0.0` is invalid"),
            (
                "resolver_interface",
                "nowhere:8050",
                "`nowhere:8050` is invalid",
            ),
            ("resolver_interface", "0.0.0.0:8050", ""),
            (
                "resolver_bootstrap_neighbor",
                &hosts,
                "21 hosts are too many",
            ),
            ("resolver_bootstrap_neighbor", "a:8050, b:8050,", ""),
        ] {
            settings.set(key, value).unwrap();
            let errors = settings.contradictions();
            let text: String = errors.iter().map(ToString::to_string).collect();
            assert!(text.contains(lacks), "{key}={value}: {text}");
            assert_eq!(text.is_empty(), lacks.is_empty(), "{key}={value}: {text}");
        }
        let gossip = settings.gossip().unwrap().unwrap();
        assert_eq!(gossip.bootstrap, ["a:8050", "b:8050"]);
    }
}
