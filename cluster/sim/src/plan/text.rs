//! The text of a plan, which has one setting or one fault on each line.

use std::{fmt, ops::RangeInclusive};

use taranis_archive::context::Context as Storage;
use taranis_cluster::node::simulated::internals::layout_name;
use taranis_runtime::config::{Bytes, ConfigError, Nanos, Setting, nearest};

use super::{Fault, Feature, Kind, Period, Plan, Shape, Target, VOTERS_MAX, draw::MODES};
use taranis_cluster::node::ThreadingMode;

const KEYS: [&str; 14] = [
    "seed",
    "voters",
    "bids",
    "bid-length",
    "threading-mode",
    "sync-level",
    "heartbeat-timeout",
    "term-length",
    "segment-length",
    "link-faults-ppm",
    "features",
    "plant",
    "flip",
    "at",
];
const FAULT: &str = "`at TIME KIND [TARGET] [for TIME] [founding] [until-served] [detail NUMBER]`";
const SECOND_NS: u64 = 1_000_000_000;

/// A word that is not allowed, and what is.
struct BadWord(String, String);

impl Plan {
    /// Reads the text of a plan. `name` stands for it in errors. Every line may be left out, and `#`
    /// begins a comment.
    ///
    /// # Errors
    /// Names the line and what is allowed there, or what the plan contradicts itself in.
    pub fn parse(name: &str, text: &str) -> Result<Self, ConfigError> {
        let mut plan = Self {
            seed: 1,
            shape: Shape {
                voters: 3,
                bids: 100,
                bid_length: 288,
                threading_mode: ThreadingMode::OneCore,
                sync_level: Storage::default().file_sync_level,
                heartbeat_timeout: Nanos(300_000_000),
                term_length: Bytes(64 << 10),
                segment_length: Bytes(64 << 10),
                link_faults_ppm: 0,
            },
            features: Vec::new(),
            bug: None,
            flipped: None,
            faults: Vec::new(),
        };
        for (number, line) in (1..).zip(text.lines()) {
            let line = line.split('#').next().unwrap_or_default();
            let words: Vec<_> = line.split_whitespace().collect();
            let Some((key, values)) = words.split_first() else {
                continue;
            };
            let place = format!("{name}:{number}: {}", key.escape_debug());
            if !KEYS.contains(key) {
                let nearest = nearest(key, KEYS).map(str::to_owned);
                return Err(ConfigError::UnknownKey { place, nearest });
            }
            plan.set(key, values)
                .map_err(|BadWord(word, allowed)| ConfigError::BadValue {
                    place,
                    value: format!("`{}`", word.escape_debug()),
                    allowed,
                })?;
        }
        plan.sort_faults();
        if plan.has(Feature::Production) {
            plan.take_production_shape();
        }
        match plan.contradiction() {
            Some(text) => Err(ConfigError::Contradiction(format!("{name}: {text}"))),
            None => Ok(plan),
        }
    }

    fn set(&mut self, key: &str, values: &[&str]) -> Result<(), BadWord> {
        let (shape, value) = (&mut self.shape, &*values.join(" "));
        match key {
            "seed" => self.seed = number(value, 0..=u64::MAX)?,
            "voters" => shape.voters = number(value, 1..=VOTERS_MAX)?,
            "bids" => shape.bids = number(value, 10..=100_000)?,
            "bid-length" => shape.bid_length = number(value, 32..=8_000)?,
            "threading-mode" => shape.threading_mode = threading_mode(value)?,
            "sync-level" => shape.sync_level = number(value, 0..=2)?,
            "heartbeat-timeout" => {
                let timeout_ns = time(value, SECOND_NS / 10..=3 * SECOND_NS)?;
                shape.heartbeat_timeout = Nanos(timeout_ns.cast_signed());
            }
            "term-length" => shape.term_length = length(value)?,
            "segment-length" => shape.segment_length = length(value)?,
            "link-faults-ppm" => shape.link_faults_ppm = number(value, 0..=100_000)?,
            "features" => self.features.extend(variants(values, Feature::ALL)?),
            "plant" => {
                let allowed = |_| bad(value, "a bug that `--plant` takes");
                self.bug = Some(value.parse().map_err(allowed)?);
            }
            "flip" => self.flipped = Some(number(value, 0..=99_999)?),
            _ => self.faults.push(fault(values)?),
        }
        Ok(())
    }
}

fn bad(word: &str, allowed: impl Into<String>) -> BadWord {
    BadWord(word.to_owned(), allowed.into())
}

fn number<T>(word: &str, allowed: RangeInclusive<T>) -> Result<T, BadWord>
where
    T: std::str::FromStr + PartialOrd + fmt::Display,
{
    let number = word.parse().ok().filter(|it| allowed.contains(it));
    number.ok_or_else(|| bad(word, format!("{} to {}", allowed.start(), allowed.end())))
}

fn time(word: &str, allowed: RangeInclusive<u64>) -> Result<u64, BadWord> {
    let has_unit = word == "0" || word.ends_with(char::is_alphabetic);
    let ns = word
        .parse()
        .ok()
        .and_then(|Nanos(ns)| u64::try_from(ns).ok());
    ns.filter(|it| has_unit && allowed.contains(it))
        .ok_or_else(|| {
            let [least, most] = [allowed.start(), allowed.end()].map(|it| Nanos(it.cast_signed()));
            bad(
                word,
                format!("a time with its unit, from {least} to {most}"),
            )
        })
}

fn length(word: &str) -> Result<Bytes, BadWord> {
    let is_allowed = |it: &Bytes| it.0.is_power_of_two() && (64 << 10..=4 << 20).contains(&it.0);
    let length = word.parse().ok().filter(is_allowed);
    length.ok_or_else(|| bad(word, "a power of two from 64k to 4m"))
}

fn threading_mode(word: &str) -> Result<ThreadingMode, BadWord> {
    let mode = ThreadingMode::parse(word).filter(|it| MODES.contains(it));
    mode.ok_or_else(|| one_of(word, &MODES.map(layout_name)))
}

fn one_of(word: &str, all: &[impl ToString]) -> BadWord {
    let names: Vec<_> = all.iter().map(ToString::to_string).collect();
    bad(word, format!("one of {}", names.join(", ")))
}

fn variant<T: Copy + ToString>(word: &str, all: &[T]) -> Result<T, BadWord> {
    let found = all.iter().find(|it| it.to_string() == word);
    found.copied().ok_or_else(|| one_of(word, all))
}

fn variants<T: Copy + ToString>(words: &[&str], all: &[T]) -> Result<Vec<T>, BadWord> {
    words.iter().map(|word| variant(word, all)).collect()
}

fn fault(words: &[&str]) -> Result<Fault, BadWord> {
    let times = 0..=600 * SECOND_NS;
    let [at, kind, rest @ ..] = words else {
        return Err(bad(&words.join(" "), FAULT));
    };
    let mut fault = Fault {
        at_ns: time(at, times.clone())?,
        period: Period::Serving,
        lasts_ns: 0,
        kind: variant(kind, Kind::ALL)?,
        target: Target::FromLeader(0),
        detail: 0,
        until_served: false,
    };
    let mut rest = rest.iter().copied();
    while let Some(word) = rest.next() {
        match word {
            "for" => fault.lasts_ns = time(rest.next().unwrap_or(""), times.clone())?,
            "detail" => fault.detail = number(rest.next().unwrap_or(""), 0..=u16::MAX)?,
            "founding" => fault.period = Period::Founding,
            "until-served" if fault.kind.may_be_extended() => fault.until_served = true,
            "until-served" => return Err(bad(word, format!("only a time for {kind}"))),
            _ => fault.target = target(word)?,
        }
    }
    Ok(fault)
}

fn target(word: &str) -> Result<Target, BadWord> {
    let after = |prefix| Some(word.strip_prefix(prefix)?.parse::<u8>().ok()?.into());
    let places = (word == "leader").then_some(0).or_else(|| after("leader+"));
    let target = places
        .map(Target::FromLeader)
        .or_else(|| after("node").map(Target::Node));
    target.ok_or_else(|| {
        bad(
            word,
            format!("leader, leader+N or nodeN as the target in {FAULT}"),
        )
    })
}

fn write_list(f: &mut fmt::Formatter<'_>, key: &str, all: &[impl ToString]) -> fmt::Result {
    let names: Vec<_> = all.iter().map(ToString::to_string).collect();
    if names.is_empty() {
        return Ok(());
    }
    writeln!(f, "{key} {}", names.join(" "))
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shape = &self.shape;
        let values: [&dyn fmt::Display; 10] = [
            &self.seed,
            &shape.voters,
            &shape.bids,
            &shape.bid_length,
            &layout_name(shape.threading_mode),
            &shape.sync_level,
            &shape.heartbeat_timeout,
            &shape.term_length,
            &shape.segment_length,
            &shape.link_faults_ppm,
        ];
        for (key, value) in KEYS.iter().zip(values) {
            writeln!(f, "{key} {value}")?;
        }
        write_list(f, "features", &self.features)?;
        write_list(f, "plant", self.bug.as_slice())?;
        write_list(f, "flip", self.flipped.as_slice())?;
        self.faults.iter().try_for_each(|it| writeln!(f, "{it}"))
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "at {} {} ", Nanos(self.at_ns.cast_signed()), self.kind)?;
        match self.target {
            Target::FromLeader(0) => write!(f, "leader"),
            Target::FromLeader(places) => write!(f, "leader+{places}"),
            Target::Node(node) => write!(f, "node{node}"),
        }?;
        if self.lasts_ns > 0 {
            write!(f, " for {}", Nanos(self.lasts_ns.cast_signed()))?;
        }
        if self.period == Period::Founding {
            write!(f, " founding")?;
        }
        if self.until_served {
            write!(f, " until-served")?;
        }
        if self.detail > 0 {
            write!(f, " detail {}", self.detail)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Bug, plan::Constraints};

    #[test]
    fn the_text_of_a_plan_gives_the_same_plan_also_as_windows_saves_it() {
        for seed in 0..200 {
            let constraints = Constraints {
                flipped: (seed % 3 == 0).then_some(7),
                bug: (seed % 4 == 0).then_some(Bug::LeakyCuts),
                ..Constraints::default()
            };
            let plan = Plan::draw(seed, &constraints);
            let saved = format!("\u{feff}{plan}").replace('\n', "\t# a comment\r\n\r\n");
            let saved = taranis_runtime::io::whole_file::decode(saved.as_bytes()).unwrap();
            assert_eq!(Plan::parse("plan", &plan.to_string()), Ok(plan.clone()));
            assert_eq!(Plan::parse("plan", &saved), Ok(plan));
        }
    }

    #[test]
    fn an_error_names_the_line_and_what_is_allowed() {
        for (text, expected) in [
            ("\nvoter 3", "plan:2: voter: there is no such key"),
            ("voters 6", "`6` is invalid; expected 1 to 5"),
            ("voters", "`` is invalid; expected 1 to 5"),
            ("term-length 100k", "a power of two"),
            ("threading-mode auto", "one of one-core, shared"),
            ("features rooster", "one of roster, learner"),
            ("at 5 kill", "a time with its unit"),
            ("at 1s", "expected `at TIME KIND"),
            ("at 1s kill for", "a time with its unit"),
            ("at 1s kill follower", "leader, leader+N or nodeN"),
            ("at 1s \x1b[0m", "`\\u{1b}[0m` is invalid"),
            ("at 1s snapshot until-served", "only a time for snapshot"),
            (
                "at 1s wipe founding",
                "wipe needs a cluster that is founded",
            ),
            ("at 1s kill node3", "the plan has no node3"),
            ("at 1s demote", "demote needs three voters and the feature"),
            ("features learner", "learner needs the feature roster"),
            ("flip 100", "needs more than 100 bids"),
        ] {
            let error = Plan::parse("plan", text).unwrap_err().to_string();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
