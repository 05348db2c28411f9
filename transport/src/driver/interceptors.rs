//! Loss injection. Interceptors drop incoming datagrams deliberately, to test how an application
//! copes with loss (spec 04 §4.5).

use std::str::FromStr;

use taranis_runtime::{config::ConfigError, cycle::Rng, idmap::IdMap};

use super::context::DriverSettings;
use crate::frame::{BaseHeader, DataHeader};

/// The maximum number of streams that lose data at fixed offsets. Stream ids come from the network,
/// so further streams are not tracked and lose nothing.
const STREAMS_MAX: usize = 1_024;

/// A filter that decides which incoming datagrams are dropped.
#[derive(Debug)]
pub(super) enum Interceptor {
    /// Randomly drops frames whose type is in the mask.
    Random { rate: f64, mask: u32, rng: Rng },
    /// Drops the data at given offsets of one term, once.
    Placed {
        term_id: i32,
        places: Places,
        /// For each stream and session, the offset below which nothing is dropped, so that
        /// retransmissions get through.
        passed: IdMap<i64>,
    },
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Places {
    /// Drops all data from the first term offset seen up to `end`.
    Until { end: i64 },
    /// Drops the datagrams that overlap the `length` bytes at each multiple of `radix` except 0.
    Gaps { radix: i64, length: i64, last: i64 },
}

impl Interceptor {
    pub(super) fn drops(&mut self, datagram: &[u8]) -> bool {
        match self {
            Self::Random { rate, mask, rng } => BaseHeader::decode(datagram)
                .is_ok_and(|base| *mask >> base.frame_type as u32 & 1 == 1 && rng.f64() < *rate),
            Self::Placed {
                term_id,
                places,
                passed,
            } => DataHeader::decode(datagram).is_ok_and(|data| {
                !data.is_padding
                    && data.term_id == *term_id
                    && places.drops(passed, &data, datagram.len())
            }),
        }
    }

    fn random(args: &Args<'_>) -> Result<Self, ConfigError> {
        args.only(&["rate", "seed", "recv-msg-mask"])?;
        let rate = |text: &str| text.parse().ok().filter(|rate| (0.0..=1.0).contains(rate));
        let mask = |text: &str| u32::from_str_radix(text.trim_start_matches("0x"), 16).ok();
        Ok(Self::Random {
            rate: args.get("rate", "0 to 1", rate)?,
            mask: args.get("recv-msg-mask", "a hexadecimal number", mask)?,
            rng: Rng::with_seed(args.number::<i64>("seed")?.cast_unsigned()),
        })
    }

    fn fixed(args: &Args<'_>) -> Result<Self, ConfigError> {
        args.only(&["term-id", "term-offset", "length"])?;
        let end = args.length("term-offset")? + args.length("length")?;
        Self::placed(args, Places::Until { end })
    }

    fn gaps(args: &Args<'_>) -> Result<Self, ConfigError> {
        args.only(&["term-id", "gap-radix", "gap-length", "total-gaps"])?;
        let (radix, length) = (args.length("gap-radix")?, args.length("gap-length")?);
        let places = Places::Gaps {
            radix: radix.cast_unsigned().next_power_of_two().cast_signed(),
            length,
            last: args.length("total-gaps")? * radix + length,
        };
        Self::placed(args, places)
    }

    fn placed(args: &Args<'_>, places: Places) -> Result<Self, ConfigError> {
        Ok(Self::Placed {
            term_id: args.number("term-id")?,
            places,
            passed: IdMap::with_capacity(STREAMS_MAX),
        })
    }
}

impl Places {
    fn drops(self, passed: &mut IdMap<i64>, data: &DataHeader, len: usize) -> bool {
        let key = i64::from(data.stream_id) << 32 | i64::from(data.session_id.cast_unsigned());
        if passed.len() == STREAMS_MAX && !passed.contains_key(key) {
            return false;
        }
        let from = i64::from(data.term_offset);
        let to = from + len as i64;
        let passed = passed.get_or_insert_with(key, || from);
        // A heartbeat has the offset of the next data, and must not be dropped in place of that
        // data.
        let is_hit = data.frame_length > 0
            && match self {
                Self::Until { end } => *passed < end && (from..to).contains(passed),
                Self::Gaps {
                    radix,
                    length,
                    last,
                } => {
                    let gap = (to - 1) / radix * radix;
                    (*passed..=last).contains(&from) && length > 0 && gap > 0 && from < gap + length
                }
            };
        if is_hit {
            *passed = to;
        }
        is_hit
    }
}

/// A setting of the form `key=value|key=value`. An omitted key has the value 0.
struct Args<'a> {
    setting: &'static str,
    text: Option<&'a str>,
}

impl Args<'_> {
    fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        let pairs = self.text.unwrap_or_default().split_terminator('|');
        pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")))
    }

    fn only(&self, keys: &[&str]) -> Result<(), ConfigError> {
        match self.pairs().find(|(key, _)| !keys.contains(key)) {
            Some((key, _)) => Err(refused(self.setting, key, &keys.join(" or "))),
            None => Ok(()),
        }
    }

    fn get<T>(
        &self,
        key: &str,
        allowed: &str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Result<T, ConfigError> {
        let (_, value) = self
            .pairs()
            .find(|pair| pair.0 == key)
            .unwrap_or((key, "0"));
        parse(value).ok_or_else(|| refused(self.setting, &format!("{key}={value}"), allowed))
    }

    fn number<T: FromStr>(&self, key: &str) -> Result<T, ConfigError> {
        self.get(key, "a whole number", |text| text.parse().ok())
    }

    fn length(&self, key: &str) -> Result<i64, ConfigError> {
        let parse = |text: &str| text.parse::<i32>().ok().filter(|length| *length >= 0);
        self.get(key, "0 to 2147483647", parse).map(i64::from)
    }
}

fn refused(setting: &str, value: &str, allowed: &str) -> ConfigError {
    ConfigError::Contradiction(format!(
        "{setting}: `{value}` is invalid; expected {allowed}"
    ))
}

impl DriverSettings {
    /// Creates the interceptors for one agent, in the order in which they are applied.
    pub(super) fn interceptors(&self) -> Result<Vec<Interceptor>, ConfigError> {
        let args = |setting, text| Args { setting, text };
        let names = self.incoming_interceptors.as_deref().unwrap_or_default();
        let make = |name: &str| match name.trim() {
            "loss" => Interceptor::random(&args("loss_args", self.loss_args.as_deref())),
            "fixed-loss" => {
                Interceptor::fixed(&args("fixed_loss_args", self.fixed_loss_args.as_deref()))
            }
            "multi-gap-loss" => Interceptor::gaps(&args(
                "multi_gap_loss_args",
                self.multi_gap_loss_args.as_deref(),
            )),
            other => Err(refused(
                "incoming_interceptors",
                other,
                "loss, fixed-loss or multi-gap-loss",
            )),
        };
        names.split_terminator(',').map(make).collect()
    }
}
