//! The settings of a client (spec 05 §1.1, §1.2).

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use taranis_runtime::{
    config::{self, Nanos, Setting, Settings as _},
    settings,
    user::default_aeron_dir,
};

use super::error::ConfigError;

/// The maximum length of a client's name, in bytes.
pub(crate) const CLIENT_NAME_MAX: usize = 100;

const NS_PER_MS: i64 = 1_000_000;
const NS_PER_S: i64 = 1_000_000_000;

/// A duration in milliseconds, for settings that Aeron expresses as a plain number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Millis(pub i64);

impl Millis {
    /// Returns the duration in nanoseconds, saturating on overflow.
    pub const fn as_ns(self) -> i64 {
        self.0.saturating_mul(NS_PER_MS)
    }
}

/// Rounds up, so that a short timeout does not become zero.
impl From<Duration> for Millis {
    fn from(duration: Duration) -> Self {
        let ms = duration.as_nanos().div_ceil(NS_PER_MS as u128);
        Self(ms.try_into().unwrap_or(i64::MAX))
    }
}

/// Parses a plain number of milliseconds, or a duration with a unit such as `10s`.
impl Setting for Millis {
    fn parse(text: &str) -> Option<Self> {
        if let Ok(bare) = text.trim().parse() {
            return Some(Self(bare));
        }
        let Nanos(ns) = text.parse().ok()?;
        (ns % NS_PER_MS == 0).then_some(Self(ns / NS_PER_MS))
    }

    fn show(&self) -> String {
        self.0.to_string()
    }
}

settings! {
    /// The settings of a client. Callbacks are configured separately, in
    /// [`Handlers`](super::Handlers).
    ///
    /// ```
    /// # use taranis_transport::client::Context;
    /// let context = Context {
    ///     client_name: "prices".into(),
    ///     ..Context::new("/dev/shm/aeron-trading")
    /// };
    /// assert!(context.check().is_ok());
    /// ```
    pub struct Context {
        /// The media driver's directory. [`Context::from_env`] replaces `default` with the user's
        /// name.
        pub aeron_dir: PathBuf = "/dev/shm/aeron-default", env "AERON_DIR", allowed "a path";
        /// How long to wait for a driver to start, to respond or to update its heartbeat, in
        /// milliseconds.
        pub driver_timeout: Millis = "10000", env "AERON_DRIVER_TIMEOUT",
            allowed "a whole number of milliseconds, at least 1" if |timeout: &Millis| timeout.0 >= 1;
        /// The client's name, shown in the label of its heartbeat counter.
        pub client_name: String = "", env "AERON_CLIENT_NAME",
            allowed "at most 100 bytes" if |name: &String| name.len() <= CLIENT_NAME_MAX;
        /// The interval between timeout checks. Must be less than the driver's client liveness
        /// timeout.
        pub idle_sleep: Nanos = "16ms", env "AERON_CLIENT_IDLE_SLEEP_DURATION",
            allowed "0 to 1s" if |sleep: &Nanos| (0..=NS_PER_S).contains(&sleep.0);
        /// The interval between the client's heartbeats. Must be less than the driver's client
        /// liveness timeout.
        pub keep_alive_interval: Nanos = "500ms", env none,
            allowed "at least 1ns" if |interval: &Nanos| interval.0 >= 1;
        /// How long a log buffer stays mapped after its last use. Memory in use is never unmapped;
        /// the delay only keeps unmapping off the polling threads.
        pub resource_linger: Nanos = "3s", env "AERON_CLIENT_RESOURCE_LINGER_DURATION",
            allowed "a duration" if |linger: &Nanos| linger.0 >= 0;
        /// Whether to touch every page of a log buffer when it is mapped, to avoid page faults on
        /// the data path.
        pub pre_touch_mapped_memory: bool = "false", env "AERON_CLIENT_PRE_TOUCH_MAPPED_MEMORY", allowed "true or false";
        /// Whether credentials may go to other machines through a driver without encryption, such as
        /// Aeron's. `TARANIS_ENCRYPTION=off` allows that too.
        pub plain_credentials: bool = "false", env none, allowed "true or false";
    }
}

impl Context {
    /// Returns the default settings for the driver in `aeron_dir`.
    pub fn new(aeron_dir: impl AsRef<Path>) -> Self {
        Self {
            aeron_dir: aeron_dir.as_ref().to_owned(),
            ..Self::default()
        }
    }

    /// Returns the default settings, overridden by environment variables. Outside tests, pass
    /// [`system_environment`](taranis_runtime::config::system_environment) as `lookup`.
    ///
    /// # Errors
    /// [`ConfigError`], which lists every invalid variable.
    pub fn from_env(lookup: impl Fn(&str) -> Option<String>) -> Result<Self, ConfigError> {
        let mut context = Self::new(default_aeron_dir(&lookup));
        let faults = config::apply_env(&mut context, lookup);
        ConfigError::unless_empty(faults.iter().map(ToString::to_string).collect())?;
        Ok(context)
    }

    /// Checks that every setting has an allowed value.
    ///
    /// # Errors
    /// [`ConfigError`], which lists every invalid setting.
    pub fn check(&self) -> Result<(), ConfigError> {
        let mut taken = self.clone();
        let faults = Self::rows().iter().filter_map(|row| {
            let value = self.get(row.key)?;
            let allowed = taken.set(row.key, &value).err()?;
            Some(format!("{}={value}: expected {allowed}", row.key))
        });
        ConfigError::unless_empty(faults.collect())
    }

    /// Checks the intervals against the client liveness timeout in the driver's CnC file. With too
    /// long a keep-alive interval the driver would time out a healthy client, and with too long an
    /// idle sleep the client would time itself out.
    pub(super) fn check_against(&self, client_liveness_timeout_ns: i64) -> Result<(), ConfigError> {
        let timeout = Nanos(client_liveness_timeout_ns);
        let durations = [
            ("keep_alive_interval", self.keep_alive_interval),
            ("idle_sleep", self.idle_sleep),
        ];
        let too_long = durations
            .into_iter()
            .filter(|(_, duration)| *duration >= timeout);
        let faults = too_long.map(|(name, duration)| {
            format!(
                "{name}={}: must be less than the driver's client liveness timeout of {}",
                duration.show(),
                timeout.show(),
            )
        });
        ConfigError::unless_empty(faults.collect())
    }

    /// Returns the path of the driver's CnC file.
    pub fn cnc_path(&self) -> PathBuf {
        self.aeron_dir.join(crate::cnc::CNC_FILE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_environment_overrides_the_defaults() {
        let context = Context::from_env(|name| match name {
            "AERON_DIR" => Some("/tmp/a".into()),
            "AERON_DRIVER_TIMEOUT" => Some("250".into()),
            "AERON_CLIENT_IDLE_SLEEP_DURATION" => Some("3MS".into()),
            "AERON_CLIENT_PRE_TOUCH_MAPPED_MEMORY" => Some("true".into()),
            _ => None,
        })
        .unwrap();
        assert_eq!(context.aeron_dir, PathBuf::from("/tmp/a"));
        assert_eq!(context.driver_timeout.as_ns(), 250 * NS_PER_MS);
        assert_eq!(context.idle_sleep, Nanos(3 * NS_PER_MS));
        assert!(context.pre_touch_mapped_memory);
        let me = Context::from_env(|name| (name == "USER").then(|| "me".into())).unwrap();
        assert_eq!(me, Context::new("/dev/shm/aeron-me"));
    }

    #[test]
    fn all_invalid_settings_are_reported_together() {
        let error = Context::from_env(|name| match name {
            "AERON_DRIVER_TIMEOUT" => Some("soon".into()),
            "AERON_CLIENT_IDLE_SLEEP_DURATION" => Some("-1".into()),
            _ => None,
        })
        .unwrap_err();
        assert_eq!(error.faults.len(), 2);
        assert!(
            error
                .to_string()
                .starts_with("AERON_DRIVER_TIMEOUT: `soon` is invalid"),
            "{error}"
        );

        let bad = Context {
            driver_timeout: Millis(0),
            client_name: "x".repeat(101),
            idle_sleep: Nanos(NS_PER_S + 1),
            keep_alive_interval: Nanos(0),
            ..Context::new("/tmp")
        };
        assert_eq!(bad.check().unwrap_err().faults.len(), 4);
        let full = Context {
            client_name: "x".repeat(100),
            ..Context::new("/tmp")
        };
        assert!(full.check().is_ok());
    }

    #[test]
    fn a_keep_alive_interval_as_long_as_the_liveness_timeout_is_refused() {
        let context = Context::new("/tmp");
        assert!(context.check_against(500 * NS_PER_MS + 1).is_ok());
        assert!(context.check_against(500 * NS_PER_MS).is_err());
    }

    /// A client whose idle sleep is as long as the driver's client liveness timeout would time
    /// itself out at its first liveness check.
    #[test]
    fn an_idle_sleep_as_long_as_the_liveness_timeout_is_refused() {
        let context = Context {
            idle_sleep: Nanos(NS_PER_S),
            ..Context::new("/tmp")
        };
        assert!(context.check_against(NS_PER_S + 1).is_ok());
        assert!(context.check_against(NS_PER_S).is_err());
        let both = context.check_against(500 * NS_PER_MS).unwrap_err();
        assert_eq!(both.faults.len(), 2);
    }

    #[test]
    fn milliseconds_are_parsed_with_a_unit_or_converted_from_a_duration() {
        assert_eq!(Millis::parse("10 s"), Some(Millis(10_000)));
        assert_eq!(Millis::parse("10us"), None);
        assert_eq!(Millis::from(Duration::from_micros(10)), Millis(1));
    }
}
