//! Detection of environment variables that look like Aeron or Taranis settings but match no
//! setting, and lookup of variables that have two names.

mod unsupported;

use std::fmt;

use taranis_runtime::config::{ConfigError, Row, nearest};

use super::sections::section_rows;
use crate::node::error::NodeError;

/// The suffixes of variables that configure Java authentication or authorisation classes. They are
/// errors, so that no operator relies on a protection that is not in effect.
const PROTECTION: [&str; 2] = ["_AUTHENTICATOR_SUPPLIER", "_AUTHORISATION_SERVICE_SUPPLIER"];

/// The two names of the session limit: Aeron's, and the one that Taranis has always used.
const MAX_SESSIONS: (&str, &str) = (
    "AERON_CLUSTER_MAX_SESSIONS",
    "AERON_CLUSTER_MAX_CONCURRENT_SESSIONS",
);
/// The two names of `process.cpuset_offsets`: Aeron's before 1.54, and Aeron's since then.
const CPUSET_OFFSETS: (&str, &str) = (
    "AERON_DRIVER_CPUSET_AFFINITY",
    "AERON_THREAD_AFFINITY_USE_CPUSET_OFFSETS",
);
/// The variables with two names. The second name is the one in the table of settings.
const TWO_NAMES: [(&str, &str); 2] = [MAX_SESSIONS, CPUSET_OFFSETS];

/// Wraps `lookup` so that a variable with two names is found under either.
pub(super) fn by_any_name(
    lookup: impl Fn(&str) -> Option<String> + Copy,
) -> impl Fn(&str) -> Option<String> + Copy {
    move |name| {
        let by_other = || lookup(TWO_NAMES.iter().find(|names| names.1 == name)?.0);
        lookup(name).or_else(by_other)
    }
}

/// An environment variable that has an Aeron or Taranis prefix but matches no setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnusedVariable {
    /// The variable's name.
    pub(crate) name: String,
    /// Whether it is a known Aeron variable that can be ignored safely.
    pub(crate) is_needless: bool,
    /// The most similar known variable, in case the name is misspelled.
    pub(crate) nearest: Option<&'static str>,
}

impl fmt::Display for UnusedVariable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is set but has no effect: ", self.name)?;
        if let Some(reason) = unsupported::reason(&self.name) {
            return f.write_str(reason);
        }
        f.write_str("there is no such setting")?;
        match self.nearest {
            Some(nearest) => write!(f, "; did you mean {nearest}?"),
            None => Ok(()),
        }
    }
}

/// Returns the variables in `names` that begin with `AERON_` or `TARANIS_` but match no setting.
///
/// # Errors
/// [`NodeError::Settings`] if a variable configures a Java authenticator or authorisation service.
pub fn unused_variables(names: Vec<String>) -> Result<Vec<UnusedVariable>, NodeError> {
    let known: Vec<_> = rows()
        .filter_map(|row| row.env)
        .chain(TWO_NAMES.map(|names| names.0))
        .chain([
            crate::admin::CREDENTIALS_VARIABLE,
            crate::admin::DEPLOYMENT_VARIABLE,
            crate::client::ENDPOINTS_VARIABLE,
        ])
        .collect();
    let is_ours = |name: &String| name.starts_with("AERON_") || name.starts_with("TARANIS_");
    let unused = names
        .into_iter()
        .filter(|name| is_ours(name) && !known.contains(&name.as_str()));
    let unused: Vec<_> = unused.collect();
    let asks = |name: &&String| PROTECTION.iter().any(|end| name.ends_with(end));
    let refused = unused.iter().filter(asks).map(|name| {
        ConfigError::Contradiction(format!(
            "{name}: there is no support for Java classes, so access would not be restricted; unset this variable, and set cluster.users and archive.users to a users file"
        ))
    });
    NodeError::refuse_any(refused.collect())?;
    let judged = unused.into_iter().map(|name| UnusedVariable {
        is_needless: unsupported::is_needless(&name),
        nearest: (unsupported::reason(&name).is_none())
            .then(|| suggestion(&name, &known))
            .flatten(),
        name,
    });
    Ok(judged.collect())
}

fn rows() -> impl Iterator<Item = &'static Row> {
    section_rows().into_iter().flat_map(|(_, rows)| rows)
}

/// Suggests a known variable: one that differs only in its prefix, or else the most similar one.
fn suggestion(name: &str, known: &[&'static str]) -> Option<&'static str> {
    let rest = |name: &str| name.split_once('_').map(|(_, rest)| rest.to_owned());
    let same = known.iter().find(|other| rest(other) == rest(name));
    same.copied()
        .or_else(|| nearest(name, known.iter().copied()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unused(names: &[&str]) -> Result<Vec<UnusedVariable>, NodeError> {
        unused_variables(names.iter().map(|name| (*name).to_owned()).collect())
    }

    /// Each Aeron Cluster property that spec 08 §8 lists must be supported, be safe to ignore, or
    /// be documented as missing in `docs/deviations.md`.
    #[test]
    fn every_aeron_cluster_property_is_supported_ignorable_or_documented_as_missing() {
        let spec = include_str!("../../../../../docs/spec/08-cluster-protocol.md");
        let deviations = include_str!("../../../../../docs/deviations.md");
        let (_, tables) = spec.split_once("## 8.1 ").unwrap();
        let rows = tables.lines().filter(|line| line.starts_with("| ~"));
        let keys = rows.flat_map(|row| row.split('|').nth(1).unwrap().split('~').skip(1));
        let names = keys.map(|key| {
            let key = key.split([' ', ',', '/']).next().unwrap();
            format!("AERON_CLUSTER_{}", key.replace('.', "_").to_uppercase())
        });
        let names: Vec<_> = names
            .filter(|name| !PROTECTION.iter().any(|end| name.ends_with(end)))
            .collect();
        assert!(names.len() > 70, "{names:?}");
        let mut missed = unused_variables(names).unwrap();
        missed.retain(|it| !it.is_needless && !deviations.contains(&format!("`{}`", it.name)));
        assert_eq!(missed, []);
    }

    #[test]
    fn max_sessions_is_accepted_under_either_name() {
        for name in <[&str; 2]>::from(MAX_SESSIONS) {
            let lookup = |variable: &str| (variable == name).then(|| "77".to_owned());
            let settings = crate::node::NodeSettings::read(&[], lookup, &[]).unwrap();
            assert_eq!(settings.cluster.context.max_sessions, 77);
            // `from_env` and `with_env` call this with the process's variables.
            let mut settings = crate::node::NodeSettings::default();
            assert!(settings.take_env(lookup).is_empty());
            assert_eq!(settings.cluster.context.max_sessions, 77);
        }
    }

    #[test]
    fn an_unused_variable_is_reported_with_the_nearest_known_name() {
        let found = unused(&[
            "HOME",
            "AERON_DIR",
            "AERON_DRIVER_DYNAMIC_LIBRARIES",
            "AERON_MTU_LENGHT",
            "AERON_DRIVER_CONNECT",
            "TARANIS_THREADING_MODE",
        ]);
        let found = found.unwrap();
        let missed = found.iter().filter(|variable| !variable.is_needless);
        let missed: Vec<_> = missed.map(|it| (it.name.as_str(), it.nearest)).collect();
        assert_eq!(missed[0].0, "AERON_DRIVER_DYNAMIC_LIBRARIES");
        assert_eq!(
            missed[1..],
            [
                ("AERON_MTU_LENGHT", Some("AERON_MTU_LENGTH")),
                ("TARANIS_THREADING_MODE", Some("AERON_THREADING_MODE")),
            ]
        );
        assert_eq!(found.len(), 4, "{found:?}");
    }

    #[test]
    fn timer_service_variables_are_safe_to_ignore() {
        for name in [
            "TIMER_SERVICE_SUPPLIER",
            "WHEEL_TICK_RESOLUTION",
            "TICKS_PER_WHEEL",
        ] {
            let found = unused(&[&format!("AERON_CLUSTER_{name}")]).unwrap();
            assert!(found[0].is_needless, "{name}");
        }
    }

    #[test]
    fn an_authenticator_variable_is_refused_and_no_ignorable_variable_is_a_setting() {
        let refused = unused(&["AERON_CLUSTER_AUTHENTICATOR_SUPPLIER"]);
        let refused = refused.unwrap_err().to_string();
        assert!(
            refused.starts_with("AERON_CLUSTER_AUTHENTICATOR_SUPPLIER: there is no"),
            "{refused}"
        );
        let taken = rows().filter_map(|row| row.env);
        let both: Vec<_> = taken.filter(|name| unsupported::is_listed(name)).collect();
        assert!(both.is_empty(), "{both:?} are settings, and needed");
    }

    #[test]
    fn the_variables_of_the_generated_scripts_cause_no_warning() {
        let names = ["AERON_CLUSTER_INGRESS_ENDPOINTS", "TARANIS_DEPLOYMENT"];
        assert!(unused(&names).unwrap().is_empty());
    }

    #[test]
    fn a_real_property_of_aeron_gets_a_reason_and_no_other_name() {
        for (name, reason) in [
            ("AERON_ARCHIVE_DIR_DELETE_ON_START", "remove the directory"),
            ("AERON_CLUSTER_MESSAGE_TIMEOUT", "clients"),
            ("AERON_CLUSTER_CPU_AFFINITY", "process.consensus_core"),
            ("AERON_DEBUG_SEND_DATA_LOSS_RATE", "netem"),
            ("AERON_CLUSTER_TICKS_PER_WHEEL", "heap"),
        ] {
            let found = &unused(&[name]).unwrap()[0];
            assert_eq!(found.nearest, None);
            assert!(found.to_string().contains(reason), "{found}");
        }
    }
}
