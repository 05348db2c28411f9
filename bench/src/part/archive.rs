//! A client that benchmarks recording and replay against a Taranis or Java archive.

use std::{path::Path, thread, time::Duration};

use taranis_archive::{
    client::{Archive, ArchiveContext, Replay},
    client::{ReadError, RecordingReader},
    codecs::SourceLocation,
};
use taranis_transport::client::{Client, Context, ExclusivePublication, Handlers};

use super::{
    command::{Program, TimedPlan},
    print_line, serve,
    site::Site,
    timed::MessageCount,
};
use crate::{
    aeron_wire::{FRAGMENTS, taken},
    error::BenchError,
    stopwatch::Stopwatch,
    wire::Message,
};

const CHANNEL: &str = "aeron:ipc?term-length=16m";
const RECORDED: i32 = 2001;
const REPLAYED: i32 = 2002;
/// The number of messages sent between two clock reads.
const BURST: u64 = 64;
/// The length of the recording to replay. It exceeds every buffer between archive and subscriber.
const REPLAY_BYTES: i64 = 1 << 30;
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// The maximum time without progress before the measurement fails.
const TIMEOUT_NS: u64 = 20_000_000_000;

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
        Program::Replay => archive_client.replay(command.plan),
        Program::ReplayInPlace => archive_client.read_in_place(&site.disk, command.plan),
        _ => archive_client.record(command.plan),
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

/// A stream that is being recorded.
struct ActiveRecording {
    publication: ExclusivePublication,
    subscription_id: i64,
}

impl ArchiveBenchmark<'_> {
    fn begin(&mut self) -> Result<ActiveRecording, BenchError> {
        let subscription_id =
            self.archive
                .start_recording(CHANNEL, RECORDED, SourceLocation::Local)?;
        let publication = self.streams.add_exclusive_publication(CHANNEL, RECORDED)?;
        self.until(|| publication.is_connected().then_some(()))?;
        Ok(ActiveRecording {
            publication,
            subscription_id,
        })
    }

    /// Waits for the recording to catch up, stops it and returns its id.
    fn end(&mut self, recorded: ActiveRecording) -> Result<i64, BenchError> {
        let session_id = recorded.publication.session_id();
        let position = recorded.publication.position();
        let found =
            self.archive
                .find_last_matching_recording(0, "aeron:ipc", RECORDED, session_id)?;
        let recording_id = found
            .ok_or_else(|| BenchError::Settings("the archive has no such recording".to_owned()))?;
        let start_ns = self.clock.ns();
        while self
            .archive
            .recording_position(recording_id)?
            .is_some_and(|at| at < position)
        {
            self.check_timeout(start_ns)?;
            thread::park_timeout(POLL_INTERVAL);
        }
        self.archive.stop_recording(recorded.subscription_id)?;
        Ok(recording_id)
    }

    /// Measures recording throughput at the publisher, which is at most one window ahead of the
    /// recorder.
    fn record(&mut self, plan: TimedPlan) -> Result<String, BenchError> {
        let mut recorded = self.begin()?;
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
            for _ in 0..BURST {
                let size = plan.size(put.next);
                if !taken(
                    recorded
                        .publication
                        .offer(&message.write(put.next, 0)[..size]),
                )? {
                    thread::yield_now();
                    break;
                }
                put.next += 1;
                put.bytes += size as u64;
            }
        };
        let recording_id = self.end(recorded)?;
        self.purge(recording_id)?;
        Ok(result)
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

    /// Measures the throughput of replaying a whole recording.
    fn replay(&mut self, plan: TimedPlan) -> Result<String, BenchError> {
        let replay_source = self.replay_source(plan)?;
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
                print_line("STEADY")?;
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
        let source = self.replay_source(plan)?;
        let listed = self.archive.list_recordings(source.recording_id, 1)?;
        let missing = || BenchError::Settings("the archive has no such recording".to_owned());
        let failed = |error: ReadError| BenchError::Failed(error.to_string());
        print_line("STEADY")?;
        let clock = Stopwatch::new();
        let recording = listed.first().ok_or_else(missing)?;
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
        let mut recorded = self.begin()?;
        let (mut message, mut messages) = (Message::of(plan.longest()), 0);
        while recorded.publication.position() < REPLAY_BYTES {
            let size = plan.size(messages);
            if taken(
                recorded
                    .publication
                    .offer(&message.write(messages, 0)[..size]),
            )? {
                messages += 1;
            } else {
                thread::yield_now();
            }
        }
        let replay_source = ReplaySource {
            length: recorded.publication.position(),
            recording_id: self.end(recorded)?,
            messages,
        };
        self.replay_source = Some(replay_source);
        Ok(replay_source)
    }

    fn until<T>(&self, mut condition: impl FnMut() -> Option<T>) -> Result<T, BenchError> {
        let start_ns = self.clock.ns();
        loop {
            if let Some(value) = condition() {
                return Ok(value);
            }
            self.check_timeout(start_ns)?;
            thread::park_timeout(POLL_INTERVAL);
        }
    }

    fn check_timeout(&self, since_ns: u64) -> Result<(), BenchError> {
        if self.clock.ns() - since_ns < TIMEOUT_NS {
            return Ok(());
        }
        Err(BenchError::Stalled {
            side: "the archive",
            seconds: TIMEOUT_NS / 1_000_000_000,
        })
    }
}
