//! A client that benchmarks recording and replay against a Taranis or Java archive.

use std::{
    collections::VecDeque,
    fs::{self, OpenOptions},
    io,
    path::Path,
    thread,
    time::Duration,
};

use nix::fcntl::{PosixFadviseAdvice::POSIX_FADV_DONTNEED, posix_fadvise};
use taranis_archive::{
    client::{Archive, ArchiveContext, Replay},
    client::{ReadError, RecordingReader},
    codecs::SourceLocation,
    recorder::RecPos,
};
use taranis_runtime::idle::IdleStrategy;
use taranis_transport::client::{Client, Context, ExclusivePublication, Handlers};

use super::{
    command::{Program, TimedPlan},
    print_line, serve,
    site::Site,
    timed::{MessageCount, format_latencies, round_trips_on_one_thread},
};
use crate::{
    aeron_wire::{FRAGMENTS, taken},
    error::{BenchError, STALL_TIMEOUT, check_stall},
    measured::Trips,
    pair::Pair,
    stopwatch::Stopwatch,
    wire::{Message, Wire, read},
};

const CHANNEL: &str = "aeron:ipc?term-length=16m";
/// The channel of each of several streams.
const SHORTER: &str = "aeron:ipc?term-length=2m";
/// The channel of each named recording.
const NAMED: &str = "aeron:ipc?term-length=64k";
/// The number of named recordings whose start is timed.
const TIMED_NAMES: usize = 100;
const RECORDED: i32 = 2001;
const REPLAYED: i32 = 2002;
/// The number of messages sent between two clock reads.
const BURST: u64 = 64;
/// The length of the recording to replay. It exceeds every buffer between archive and subscriber.
const REPLAY_BYTES: i64 = 1 << 30;
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Runs benchmark commands against the archive on `channel` until standard input closes.
pub(super) fn client(site: &Site, channel: &str) -> Result<(), BenchError> {
    let launch = || Client::launch(Context::new(&site.aeron_dir), Handlers::default());
    let (mut requests, streams) = (launch()?, launch()?);
    let context = ArchiveContext {
        control_channel: channel.to_owned(),
        control_response_channel: "aeron:udp?endpoint=127.0.0.1:0".to_owned(),
        ..ArchiveContext::default()
    };
    let mut archive_client = ArchiveBenchmark {
        archive: Archive::connect(&mut requests, context)?,
        streams,
        clock: Stopwatch::new(),
        replay_source: None,
    };
    serve(|command| match command.program {
        Program::Replay if command.case == "disk" => {
            archive_client.replay_from_disk(&site.disk, command.plan)
        }
        Program::Replay => archive_client.replay(command.plan),
        Program::Rtt => archive_client.time_to_record(command.plan),
        Program::Names => archive_client.time_to_name(command.amount / command.divisor),
        Program::ReplayInPlace => archive_client.read_in_place(&site.disk, command.plan),
        _ => archive_client.record(command.plan, command.amount),
    })
}

struct ArchiveBenchmark<'c> {
    archive: Archive<'c>,
    streams: Client,
    clock: Stopwatch,
    replay_source: Option<ReplaySource>,
}

/// The recording that replay benchmarks read.
#[derive(Clone, Copy)]
struct ReplaySource {
    recording_id: i64,
    length: i64,
    messages: u64,
}

/// Streams that one subscription records.
struct ActiveRecordings {
    publications: Vec<ExclusivePublication>,
    subscription_id: i64,
}

/// A publication whose messages count as answered once they are recorded.
struct RecordedPings<'p> {
    publication: &'p mut ExclusivePublication,
    counter: RecPos,
    /// The end position, number and due time of each message that is not recorded yet.
    unrecorded: VecDeque<(i64, (u64, u64))>,
    message: Message,
}

impl Wire for RecordedPings<'_> {
    fn send(&mut self, message: &[u8]) -> Result<bool, BenchError> {
        let is_taken = taken(self.publication.offer(message))?;
        let (end, stamp) = (self.publication.position(), read(message));
        self.unrecorded
            .extend(stamp.filter(|_| is_taken).map(|it| (end, it)));
        Ok(is_taken)
    }

    fn receive(&mut self, mut take: impl FnMut(&[u8])) -> Result<usize, BenchError> {
        let recorded = self.counter.recorded().ok_or_else(no_recording)?.position();
        let count = self.unrecorded.partition_point(|(end, _)| *end <= recorded);
        for (_, (number, due_ns)) in self.unrecorded.drain(..count) {
            take(self.message.write(number, due_ns));
        }
        Ok(count)
    }
}

fn no_recording() -> BenchError {
    BenchError::Failed("the archive has no such recording".to_owned())
}

impl ArchiveBenchmark<'_> {
    /// Starts `count` recordings.
    fn begin(&mut self, count: usize) -> Result<ActiveRecordings, BenchError> {
        let channel = if count == 1 { CHANNEL } else { SHORTER };
        let subscription_id =
            (self.archive).start_recording(channel, RECORDED, SourceLocation::Local)?;
        let mut publications = Vec::new();
        for _ in 0..count {
            let publication = self.streams.add_exclusive_publication(channel, RECORDED)?;
            self.archive.await_recorded(publication.session_id(), 0)?;
            publications.push(publication);
        }
        Ok(ActiveRecordings {
            publications,
            subscription_id,
        })
    }

    /// Waits for the recordings to catch up, stops them and returns their ids.
    fn end(&mut self, recorded: ActiveRecordings) -> Result<Vec<i64>, BenchError> {
        let each = recorded.publications.iter();
        let ids = each.map(|it| self.archive.await_recorded(it.session_id(), it.position()));
        let ids = ids.collect::<Result<_, _>>()?;
        self.archive.stop_recording(recorded.subscription_id)?;
        Ok(ids)
    }

    /// Returns the counter of a publication's recorded position.
    fn counter_of(&mut self, publication: &ExclusivePublication) -> Result<RecPos, BenchError> {
        let (counters, archive_id) = (
            self.streams.aeron().counters(),
            self.archive.session().archive_id(),
        );
        let found = RecPos::find_by_session(counters, archive_id, publication.session_id());
        Ok(found.ok_or_else(no_recording)?.1)
    }

    /// Measures the time from a message's scheduled offer until the recorded position has passed it.
    fn time_to_record(&mut self, plan: TimedPlan) -> Result<String, BenchError> {
        let mut recorded = self.begin(1)?;
        let pings = RecordedPings {
            counter: self.counter_of(&recorded.publications[0])?,
            publication: &mut recorded.publications[0],
            unrecorded: VecDeque::new(),
            message: Message::of(plan.longest()),
        };
        let pair = Pair {
            cores: None,
            idle: IdleStrategy::Yielding,
            clock: self.clock,
            watch: &|| Ok(()),
        };
        let result = round_trips_on_one_thread(&pair, plan, || Ok(pings))?;
        self.end_and_purge(recorded)?;
        Ok(result)
    }

    /// Records one message under each of `count` names, and then measures the time to start further recordings.
    fn time_to_name(&mut self, count: usize) -> Result<String, BenchError> {
        (0..count).try_for_each(|number| self.record_named(number).map(drop))?;
        print_line("STEADY")?;
        let (clock, mut trips) = (Stopwatch::new(), Trips::new());
        for number in count..count + TIMED_NAMES {
            trips.record(self.record_named(number)?);
        }
        let total = (count + TIMED_NAMES) as u64;
        Ok(format_latencies(&trips, total, clock.ns()))
    }

    /// Records one message under a new name, and returns the time that the recording took to start.
    fn record_named(&mut self, number: usize) -> Result<u64, BenchError> {
        let (name, start_ns) = (format!("instrument-{number:05}"), self.clock.ns());
        let mut publication = (self.archive).add_recorded_publication(
            &name,
            NAMED,
            RECORDED,
            SourceLocation::Local,
        )?;
        let took_ns = self.clock.ns() - start_ns;
        while !taken(publication.offer(name.as_bytes()))? {
            self.check_timeout(start_ns)?;
            thread::yield_now();
        }
        Ok(took_ns)
    }

    /// Measures the throughput of `count` recordings at their publisher. It is a window ahead of the
    /// recorder, both before and after the steady phase.
    fn record(&mut self, plan: TimedPlan, count: usize) -> Result<String, BenchError> {
        let mut recorded = self.begin(count)?;
        let mut message = Message::of(plan.longest());
        let (start_ns, mut put) = (self.clock.ns(), MessageCount::default());
        let mut steady: Option<(MessageCount, u64)> = None;
        let result = loop {
            let now_ns = self.clock.ns() - start_ns;
            match steady {
                None if now_ns >= plan.warmup_ns => {
                    print_line("STEADY")?;
                    steady = Some((put, now_ns));
                }
                Some((before, since_ns))
                    if now_ns >= plan.warmup_ns + plan.steady_ns && put.next > before.next =>
                {
                    let (messages, bytes) = (put.next - before.next, put.bytes - before.bytes);
                    let elapsed_ns = now_ns - since_ns;
                    break format!(
                        "messages={messages} bytes={bytes} elapsed_ns={elapsed_ns} total={}",
                        put.next
                    );
                }
                _ => {}
            }
            let before = put.next;
            for publication in &mut recorded.publications {
                for _ in 0..BURST {
                    let size = plan.size(put.next);
                    if !taken(publication.offer(&message.write(put.next, 0)[..size]))? {
                        break;
                    }
                    put.next += 1;
                    put.bytes += size as u64;
                }
            }
            if put.next - before < BURST {
                thread::yield_now();
            }
        };
        self.end_and_purge(recorded)?;
        Ok(result)
    }

    fn end_and_purge(&mut self, recorded: ActiveRecordings) -> Result<(), BenchError> {
        self.end(recorded)?
            .into_iter()
            .try_for_each(|id| self.purge(id))
    }

    /// Purges a recording to free its disk space.
    fn purge(&mut self, recording_id: i64) -> Result<(), BenchError> {
        let start_ns = self.clock.ns();
        loop {
            let request = self.archive.session().purge_recording(recording_id)?;
            // The archive rejects the purge until the recorder has closed its file.
            match self.archive.wait("purge", request) {
                Ok(_) => return Ok(()),
                Err(error) if self.check_timeout(start_ns).is_err() => return Err(error.into()),
                Err(_) => thread::park_timeout(POLL_INTERVAL),
            }
        }
    }

    /// Measures the throughput of replaying a whole recording from the page cache.
    fn replay(&mut self, plan: TimedPlan) -> Result<String, BenchError> {
        let source = self.cached_source(plan)?;
        self.replay_whole(source, || print_line("STEADY"))
    }

    /// Measures the same after the files in `dir` have been removed from the page cache.
    fn replay_from_disk(&mut self, dir: &Path, plan: TimedPlan) -> Result<String, BenchError> {
        let source = self.replay_source(plan)?;
        let evict = |path| {
            Ok(posix_fadvise(
                OpenOptions::new().read(true).open(path)?,
                0,
                0,
                POSIX_FADV_DONTNEED,
            )?)
        };
        // The files of a purged recording may vanish meanwhile.
        let of_source = |it: &fs::DirEntry| {
            it.file_name()
                .to_string_lossy()
                .starts_with(&format!("{}-", source.recording_id))
        };
        let files = fs::read_dir(dir).and_then(Iterator::collect::<io::Result<Vec<_>>>);
        let evicted = files.and_then(|all| {
            all.into_iter()
                .filter(of_source)
                .try_for_each(|it| evict(it.path()))
        });
        evicted.map_err(BenchError::system(dir.display().to_string()))?;
        self.replay_whole(source, || print_line("STEADY"))
    }

    /// Returns the recording that replay benchmarks read, after a replay has put it into the page cache.
    fn cached_source(&mut self, plan: TimedPlan) -> Result<ReplaySource, BenchError> {
        let source = self.replay_source(plan)?;
        self.replay_whole(source, || Ok(())).map(|_| source)
    }

    fn replay_whole(
        &mut self,
        replay_source: ReplaySource,
        on_first: impl Fn() -> Result<(), BenchError>,
    ) -> Result<String, BenchError> {
        let replay = Replay {
            recording_id: replay_source.recording_id,
            position: -1,
            length: replay_source.length,
            channel: CHANNEL,
            stream_id: REPLAYED,
            limit_counter_id: None,
        };
        let mut subscription = self.archive.replay(&replay)?;
        let (mut replayed, mut is_ordered) = (MessageCount::default(), true);
        let (mut since_ns, mut end_ns) = (self.clock.ns(), 0);
        while is_ordered && replayed.next < replay_source.messages {
            let is_first = replayed.next == 0;
            let work = subscription.poll(FRAGMENTS, |fragment| {
                is_ordered &= replayed.take(fragment.payload);
            });
            if work == 0 {
                self.check_timeout(since_ns.max(end_ns))?;
                thread::yield_now();
                continue;
            }
            if is_first {
                on_first()?;
                since_ns = self.clock.ns();
            }
            end_ns = self.clock.ns();
        }
        if !is_ordered {
            return Err(BenchError::Disordered(replayed.next));
        }
        let (messages, bytes) = (replayed.next, replayed.bytes);
        let elapsed_ns = end_ns - since_ns;
        Ok(format!(
            "messages={messages} bytes={bytes} elapsed_ns={elapsed_ns} total={messages}"
        ))
    }

    /// Measures the throughput of reading the same recording from the archive's directory.
    fn read_in_place(&mut self, dir: &Path, plan: TimedPlan) -> Result<String, BenchError> {
        let source = self.cached_source(plan)?;
        let listed = self.archive.list_recordings(source.recording_id, 1)?;
        let failed = |error: ReadError| BenchError::Failed(error.to_string());
        print_line("STEADY")?;
        let clock = Stopwatch::new();
        let recording = listed.first().ok_or_else(no_recording)?;
        let mut reader = RecordingReader::open(dir, recording, 0).map_err(failed)?;
        reader.advance_limit(source.length).map_err(failed)?;
        let (mut read, mut is_ordered) = (MessageCount::default(), true);
        while !reader.is_at_limit() {
            let polled = reader.poll(FRAGMENTS, |message| {
                is_ordered &= read.take(message.payload)
            });
            polled.map_err(failed)?;
        }
        let (messages, bytes, elapsed_ns) = (read.next, read.bytes, clock.ns());
        read.check(is_ordered && messages == source.messages)?;
        Ok(format!(
            "messages={messages} bytes={bytes} elapsed_ns={elapsed_ns} total={messages}"
        ))
    }

    /// Returns the recording that replay benchmarks read, and creates it on first use.
    fn replay_source(&mut self, plan: TimedPlan) -> Result<ReplaySource, BenchError> {
        if let Some(replay_source) = self.replay_source {
            return Ok(replay_source);
        }
        let mut recorded = self.begin(1)?;
        let publication = &mut recorded.publications[0];
        let (mut message, mut messages) = (Message::of(plan.longest()), 0);
        while publication.position() < REPLAY_BYTES {
            let size = plan.size(messages);
            if taken(publication.offer(&message.write(messages, 0)[..size]))? {
                messages += 1;
            } else {
                thread::yield_now();
            }
        }
        let replay_source = ReplaySource {
            length: publication.position(),
            recording_id: self.end(recorded)?[0],
            messages,
        };
        self.replay_source = Some(replay_source);
        Ok(replay_source)
    }

    fn check_timeout(&self, since_ns: u64) -> Result<(), BenchError> {
        check_stall("the archive", self.clock.ns() - since_ns, STALL_TIMEOUT)
    }
}
