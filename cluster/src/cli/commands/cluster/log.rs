//! The `taranis cluster` subcommands that decode a node's log and its snapshots.

use std::{
    fs::OpenOptions,
    io::{self, BufWriter, Write},
    path::{Path, PathBuf},
    process::ExitCode,
    thread,
    time::Duration,
};

use clap::{Args, value_parser};
use taranis_runtime::{clock::Now, io::permissions::create_new};
use taranis_transport::tools::date;
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

use super::files::WithArchive;
use crate::{
    admin::{
        local::error::of_file,
        output::{Cell, OutputError},
    },
    cli::{
        client::refused,
        commands::{CLI, json, show},
    },
    consensus::codecs::ClusterTimeUnit,
    node::NodeError,
    replay::{
        Event, EventKind, RecordedLog, ReplayError,
        recorded::snapshot::{describe_snapshot, time_unit_of, visit_service_pieces},
    },
};

const FOLLOW_INTERVAL: Duration = Duration::from_millis(200);

/// The flags of `taranis cluster log`.
#[derive(Debug, Args)]
#[command(
    after_help = "Example: taranis cluster log --config node.toml --session 7 --since '2026-03-01 09:30:00'"
)]
pub(super) struct Log {
    #[command(flatten)]
    node: WithArchive,
    /// Begin with the event at this log position. An event's position is that of its end.
    #[arg(long, value_name = "POSITION", value_parser = position)]
    from: Option<i64>,
    /// End with the event at this log position.
    #[arg(long, value_name = "POSITION", value_parser = position)]
    to: Option<i64>,
    /// Begin at this time: `YYYY-MM-DD[ HH:MM:SS[.mmm]]` in UTC, an age such as `5min`, or a number in the cluster's time unit.
    #[arg(long, value_name = "TIME", value_parser = time)]
    since: Option<Time>,
    /// End at this time.
    #[arg(long, value_name = "TIME", value_parser = time)]
    until: Option<Time>,
    /// Show only the events of this client session.
    #[arg(long, value_name = "ID")]
    session: Option<i64>,
    /// Also show the end of the log that the files do not show to be committed.
    #[arg(long)]
    uncommitted: bool,
    /// Wait for new events, until Ctrl-C.
    #[arg(long)]
    follow: bool,
}

/// The flags of `taranis cluster show-snapshot`.
#[derive(Debug, Args)]
pub(super) struct ShowSnapshot {
    #[command(flatten)]
    node: WithArchive,
    /// The snapshot's log position, as `recording-log` lists it. Default: the newest snapshot.
    #[arg(long, value_name = "POSITION", value_parser = position)]
    position: Option<i64>,
    /// The service whose part is meant.
    #[arg(long, value_name = "ID", default_value_t = 0, value_parser = value_parser!(i32).range(0..=9))]
    service_id: i32,
    /// Write the service's pieces to this new file. Each follows its length, in four little-endian bytes.
    #[arg(long, value_name = "FILE")]
    extract: Option<PathBuf>,
}

/// Parses a position, also with the commas that `status` prints.
pub(super) fn position(text: &str) -> Result<i64, &'static str> {
    let position = text.replace(',', "").parse().ok();
    position
        .filter(|it| *it >= 0)
        .ok_or("expected a log position: a number from 0")
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Time {
    Cluster(i64),
    EpochMs(i64),
}

pub(super) fn time(text: &str) -> Result<Time, &'static str> {
    time_at(text.trim(), Now::read().epoch_ms())
}

/// Parses what `date::text` gives, or an RFC 3339 time in UTC, as epoch milliseconds.
fn parse_date(text: &str) -> Option<i64> {
    let zones = ["Z", "+0000", "+00:00", ""];
    let text = zones.iter().find_map(|zone| text.strip_suffix(zone))?;
    let at = OffsetDateTime::parse(&format!("{text}Z"), &Rfc3339).ok()?;
    let is_in_ms = at.nanosecond().is_multiple_of(1_000_000);
    is_in_ms.then(|| at.unix_timestamp() * 1_000 + i64::from(at.millisecond()))
}

pub(super) fn time_at(text: &str, now_ms: i64) -> Result<Time, &'static str> {
    let is_compact_date = |(year, rest): (&str, &str)| {
        let day = |(month, day)| parse_date(&format!("{year}-{month}-{day} 00:00:00"));
        // Hours, minutes and seconds may follow.
        [4, 8, 10].contains(&rest.len())
            && rest[..4]
                .split_at_checked(2)
                .and_then(day)
                .is_some_and(|ms| ms > 0)
    };
    let is_unix_time = text.len() == 10;
    if text.bytes().all(|it| it.is_ascii_digit())
        && (is_unix_time || text.split_at_checked(4).is_some_and(is_compact_date))
    {
        return Err(
            "this number looks like a date; expected YYYY-MM-DD, or +NUMBER for a cluster time",
        );
    }
    let ago = |(unit, ms): (&str, i64)| {
        let count: u32 = text.strip_suffix(unit)?.trim().parse().ok()?;
        Some(now_ms - i64::from(count) * ms)
    };
    let units = [
        ("s", 1_000),
        ("min", 60_000),
        ("h", 3_600_000),
        ("d", 86_400_000),
    ];
    let epoch_ms = || {
        let mut completed = ["", ":00", " 00:00:00"].iter();
        let at = completed.find_map(|rest| parse_date(&format!("{text}{rest}")));
        at.or_else(|| units.into_iter().find_map(ago))
    };
    let time = text
        .parse()
        .ok()
        .map(Time::Cluster)
        .or_else(|| epoch_ms().map(Time::EpochMs));
    time.ok_or(
        "expected YYYY-MM-DD[ HH:MM[:SS[.mmm]]] in UTC, an age such as 30s, 5min, 2h or 1d, or a \
         number in the cluster's time unit",
    )
}

impl Time {
    /// Returns the first and the last cluster time that this stands for.
    pub(super) const fn range(self, unit: ClusterTimeUnit) -> (i64, i64) {
        let per_ms = unit.of_nanos(1_000_000);
        match self {
            Self::Cluster(time) => (time, time),
            Self::EpochMs(ms) => {
                let first = ms.saturating_mul(per_ms);
                (first, first.saturating_add(per_ms - 1))
            }
        }
    }
}

/// The reason why a command ends early.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Log(#[from] ReplayError),
    #[error(transparent)]
    Output(#[from] io::Error),
}

fn open(node: &WithArchive) -> Result<RecordedLog, NodeError> {
    let settings = node.settings()?;
    let (cluster_dir, archive_dir) = (&settings.cluster.context.dir, &settings.archive.storage.dir);
    Ok(RecordedLog::open(cluster_dir, archive_dir)?)
}

impl Log {
    pub(super) fn run(self) -> Result<ExitCode, NodeError> {
        if let Some((from, to)) = self.from.zip(self.to).filter(|(from, to)| from > to) {
            return Err(refused(format!(
                "--to {to} is invalid; expected at least --from {from}"
            )));
        }
        let mut out = BufWriter::new(io::stdout().lock());
        let printed = self.print(open(&self.node)?, &mut out);
        let flushed = out.flush().map_err(Failure::from);
        match printed.and(flushed) {
            Err(Failure::Log(error)) => Err(error.into()),
            Err(Failure::Output(error)) if error.kind() != io::ErrorKind::BrokenPipe => {
                Err(OutputError::from(error).into())
            }
            _ => Ok(ExitCode::SUCCESS),
        }
    }

    fn print(&self, mut log: RecordedLog, out: &mut impl Write) -> Result<(), Failure> {
        let unit = time_unit_of(&log)?;
        let (from, since) = (
            self.from.unwrap_or(0),
            self.since.map(|it| it.range(unit).0),
        );
        if let Err(purged) = log.ensure_kept(from) {
            let first = log.clone().with_uncommitted().events()?.read()?.cloned();
            if self.names_a_place_before(first.as_ref(), unit) {
                return Err(purged.into());
            }
            if since.is_none() {
                CLI.note(&purged.to_string());
            }
        }
        log = log.until_position(self.to.unwrap_or(i64::MAX));
        log = log.until_time(self.until.map_or(i64::MAX, |it| it.range(unit).1));
        if self.uncommitted {
            log = log.with_uncommitted();
        }
        let (mut events, mut last) = (log.events_near(from, since.unwrap_or(i64::MIN))?, 0);
        loop {
            while let Some(event) = events.read()? {
                last = event.position;
                let is_its = self.session.is_none_or(|id| event.session_id == Some(id));
                if is_its && event.position >= from && since.is_none_or(|it| event.time >= it) {
                    out.write_all(self.line(event, unit).as_bytes())?;
                }
            }
            out.flush()?;
            if !self.follow {
                break;
            }
            thread::park_timeout(FOLLOW_INTERVAL);
            if !events.refresh()? {
                return Ok(());
            }
        }
        let left_out = log.uncommitted_length();
        if left_out > 0
            && !self.uncommitted
            && (last < from || self.to.is_none() && self.until.is_none())
        {
            CLI.note(&format!(
                "{left_out} more bytes are not known to be committed; --uncommitted shows them"
            ));
        }
        Ok(())
    }

    /// Returns whether a flag names a position or a time before the first event that is kept.
    fn names_a_place_before(&self, first: Option<&Event>, unit: ClusterTimeUnit) -> bool {
        let (position, time) = first.map_or((i64::MAX, i64::MAX), |it| (it.position, it.time));
        let mut times = self.since.into_iter().chain(self.until);
        self.from.is_some()
            || self.to.is_some_and(|to| to < position)
            || times.any(|it| it.range(unit).1 < time)
    }

    fn line(&self, event: &Event, unit: ClusterTimeUnit) -> String {
        if !self.node.is_json() {
            let date = date::text(unit.to_millis(event.time));
            return format!("{:>12}  {date}  {event}\n", event.position);
        }
        let mut fields = vec![
            ("position", Cell::Number(event.position)),
            ("time", Cell::Number(event.time)),
            ("event", Cell::Text(event.kind.name().to_owned())),
        ];
        fields.extend(event.session_id.map(|id| ("session_id", Cell::Number(id))));
        // Programs such as jq round large numbers.
        fields.extend(
            event
                .session_id
                .map(|id| ("session", Cell::Text(id.to_string()))),
        );
        let payload = || Cell::Text(event.payload.escape_ascii().to_string());
        let version = |version: u16| ("version", Cell::Number(version.into()));
        match event.kind {
            EventKind::Message => fields.push(("payload", payload())),
            EventKind::Open => fields.push(("principal", payload())),
            EventKind::Close(why) => fields.push(("reason", Cell::Text(format!("{why:?}")))),
            EventKind::Timer(id) => fields.push(("timer_id", Cell::Number(id))),
            EventKind::Version(activated) => fields.push(version(activated)),
            EventKind::Term {
                id,
                leader,
                version: first,
                ..
            } => {
                fields.push(("leadership_term_id", Cell::Number(id)));
                fields.push(("leader", Cell::Number(leader.into())));
                fields.extend(first.map(version));
            }
            _ => {}
        }
        json::line(&Cell::Fields(fields))
    }
}

impl ShowSnapshot {
    pub(super) fn run(self) -> Result<ExitCode, NodeError> {
        let log = open(&self.node)?.with_service_id(self.service_id);
        let newest = log.snapshots().last().copied();
        let log = self
            .position
            .or(newest)
            .into_iter()
            .fold(log, RecordedLog::with_snapshot);
        let table = describe_snapshot(&log)?;
        if let Some(path) = &self.extract {
            extract(&log, path).map_err(|failure| match failure {
                Failure::Log(error) => NodeError::from(error),
                Failure::Output(cause) => of_file(path)(cause).into(),
            })?;
        }
        show(&table, self.node.is_json())
    }
}

fn extract(log: &RecordedLog, path: &Path) -> Result<(), Failure> {
    let file = create_new(OpenOptions::new().write(true), path)?;
    let (mut out, mut written) = (BufWriter::new(file), Ok(()));
    visit_service_pieces(log, |piece| {
        if written.is_ok() {
            let length = (piece.len() as u32).to_le_bytes();
            written = out.write_all(&length).and_then(|()| out.write_all(piece));
        }
    })?;
    Ok(written.and_then(|()| out.flush())?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_in_utc_is_parsed_and_any_other_is_refused() {
        assert_eq!(
            parse_date(&date::text(951_782_400_123)),
            Some(951_782_400_123)
        );
        assert_eq!(parse_date("2000-02-29T00:00:00.5Z"), Some(951_782_400_500));
        for other in [
            "2001-02-29 00:00:00",
            "2000-02-29 00:00:00+01:00",
            "2000-02-29 00:00:00.5+01:00",
            "2000-02-29 00:00:00.0001",
            "2000-02-29",
            "9",
        ] {
            assert_eq!(parse_date(other), None, "{other}");
        }
    }

    #[test]
    fn a_time_may_be_a_date_or_an_age_and_a_compact_date_is_not_taken_for_a_number() {
        const DAY_MS: i64 = 86_400_000;
        for (text, expected) in [
            ("1970-01-02", Some(Time::EpochMs(DAY_MS))),
            ("1970-01-02 00:01", Some(Time::EpochMs(DAY_MS + 60_000))),
            ("5min", Some(Time::EpochMs(DAY_MS - 300_000))),
            ("1 d", Some(Time::EpochMs(0))),
            ("20261231", None),
            ("202612311930", None),
            ("20261231193000", None),
            ("1798745440", None),
            ("+20261231", Some(Time::Cluster(20_261_231))),
            ("1798675200000", Some(Time::Cluster(1_798_675_200_000))),
            ("5m", None),
            ("-5min", None),
        ] {
            assert_eq!(time_at(text, DAY_MS).ok(), expected, "{text}");
        }
    }
}
