//! Parsing of setting values in the formats that Aeron's C and Java drivers accept (spec 04 §3.1,
//! §4.1).

use taranis_runtime::{
    config::{Nanos, Setting, Settings, parse_duration},
    idle::{Backoff, IdleStrategy},
};

/// Aeron's C function names and Java class names, each with the equivalent setting value here.
const AERON_ALIASES: [(&str, &str); 17] = [
    ("aeron_idle_strategy_sleeping", "sleep-ns"),
    ("aeron_idle_strategy_yielding", "yield"),
    ("aeron_idle_strategy_busy_spinning", "spin"),
    ("aeron_idle_strategy_noop", "noop"),
    ("aeron_idle_strategy_backoff", "backoff"),
    ("SleepingIdleStrategy", "sleep-ns"),
    ("SleepingMillisIdleStrategy", "sleep-ms"),
    ("YieldingIdleStrategy", "yield"),
    ("BusySpinIdleStrategy", "spin"),
    ("NoOpIdleStrategy", "noop"),
    ("BackoffIdleStrategy", "backoff"),
    ("MaxMulticastFlowControlSupplier", "multicast_max"),
    ("MinMulticastFlowControlSupplier", "multicast_min"),
    ("TaggedMulticastFlowControlSupplier", "multicast_tagged"),
    ("ext.CubicCongestionControlSupplier", "cubic"),
    ("DefaultAllowTerminationValidator", "allow"),
    ("DefaultDenyTerminationValidator", "deny"),
];

/// Wraps `lookup` to normalise a value that a setting of `S` would otherwise reject: it trims
/// whitespace, converts hexadecimal to decimal, and translates Aeron's function and class names.
pub(super) fn with_normalised_values<S: Settings + Default>(
    lookup: impl Fn(&str) -> Option<String>,
) -> impl Fn(&str) -> Option<String> {
    move |variable| {
        let given = lookup(variable)?;
        let row = S::rows().iter().find(|row| row.env == Some(variable))?;
        let takes = |text: &str| text.is_empty() || S::default().set(row.key, text).is_ok();
        let ours = normalise(given.trim());
        Some(if !takes(&given) && takes(&ours) {
            ours
        } else {
            given
        })
    }
}

fn normalise(text: &str) -> String {
    if let Some(Ok(number)) = text
        .strip_prefix("0x")
        .map(|digits| u64::from_str_radix(digits, 16))
    {
        return number.to_string();
    }
    let name = text
        .trim_start_matches("org.agrona.concurrent.")
        .trim_start_matches("io.aeron.driver.");
    let word = AERON_ALIASES.iter().find(|(theirs, _)| *theirs == name);
    word.map_or(text, |(_, ours)| ours).to_owned()
}

/// The arguments of an idle strategy: a duration for a sleeping strategy, or
/// `spins-yields-minpark-maxpark` for `backoff`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum IdleArgs {
    /// The sleep duration in nanoseconds.
    Sleep(u64),
    /// All parameters of a backoff strategy.
    Backoff(Backoff),
}

/// Applies `args` to the strategy. Arguments for another kind of strategy are ignored.
pub(super) fn tuned(strategy: IdleStrategy, args: Option<IdleArgs>) -> IdleStrategy {
    match (strategy, args) {
        (IdleStrategy::Sleeping { .. }, Some(IdleArgs::Sleep(park_ns))) => {
            IdleStrategy::Sleeping { park_ns }
        }
        (IdleStrategy::Backoff(_), Some(IdleArgs::Backoff(backoff))) => {
            IdleStrategy::Backoff(backoff)
        }
        _ => strategy,
    }
}

impl Setting for IdleArgs {
    fn parse(text: &str) -> Option<Self> {
        let ns = |text| {
            parse_duration(text)
                .map(i64::cast_unsigned)
                .filter(|ns| *ns <= 1_000_000_000)
        };
        match text.split('-').collect::<Vec<_>>()[..] {
            [park] => ns(park).map(Self::Sleep),
            [spins, yields, min, max] => {
                let backoff = Backoff::new(
                    spins.parse().ok()?,
                    yields.parse().ok()?,
                    ns(min)?,
                    ns(max)?,
                );
                Some(Self::Backoff(backoff))
            }
            _ => None,
        }
    }

    fn show(&self) -> String {
        let time = |ns: u64| Nanos(ns.cast_signed());
        match self {
            Self::Sleep(ns) => time(*ns).to_string(),
            Self::Backoff(it) => {
                let (min, max) = (time(it.min_park_ns), time(it.max_park_ns));
                format!("{}-{}-{min}-{max}", it.max_spins, it.max_yields)
            }
        }
    }
}
