//! A test scenario in which sources send numbered records to record stores, which may be killed.

use std::{
    collections::BTreeSet,
    net::SocketAddr,
    path::{Path, PathBuf},
};

use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    cycle::{Cycle, Queues},
    io::{
        BlockingOp, BlockingOps, Durability, File, FileAccess, Interest, Opening, Outcome, Socket,
        SocketOptions, Ticket, completions,
    },
    mem::{Pages, Region, Word64},
    sim::{Delay, HostId, ProcessId, Settings, Simulation, Words},
};

use crate::script::{SECOND_NS, at, ip, start};

/// The length of a record, which holds its number and a payload derived from it.
pub(crate) const RECORD: usize = 32;
/// The maximum number of unacknowledged records.
const WINDOW: u32 = 16;
/// How long the source waits for a new acknowledgement before it retransmits.
const RESEND_NS: i64 = 2_000_000;

fn record(number: u32, flip: bool) -> [u8; RECORD] {
    let mut record = [number as u8; RECORD];
    record[..4].copy_from_slice(&number.to_le_bytes());
    record[RECORD - 1] ^= u8::from(flip);
    record
}

/// Returns the number of intact records at the start of a file.
pub(crate) fn whole_records(bytes: &[u8]) -> u32 {
    let records = (0u32..).zip(bytes.chunks(RECORD));
    let whole = records.take_while(|(number, bytes)| {
        **bytes == record(*number, false) || **bytes == record(*number, true)
    });
    whole.count() as u32
}

/// An agent that sends records until all are acknowledged, and publishes that count in shared
/// memory.
pub(crate) struct Source {
    total: u32,
    flip: Option<u32>,
    local: SocketAddr,
    to: SocketAddr,
    counter: PathBuf,
    acknowledged_word: Option<Word64>,
    socket: Option<Socket>,
    next: u32,
    acknowledged: u32,
    last_progress_ns: i64,
}

impl Source {
    pub(crate) fn new(total: u32, local: SocketAddr, to: SocketAddr, counter: &str) -> Self {
        Self {
            total,
            flip: None,
            local,
            to,
            counter: counter.into(),
            acknowledged_word: None,
            socket: None,
            next: 0,
            acknowledged: 0,
            last_progress_ns: 0,
        }
    }

    fn poll_input(&mut self, cycle: &mut Cycle<'_>) {
        for datagram in completions::datagrams(cycle.mail) {
            let count = u32::from_le_bytes(datagram.bytes.try_into().unwrap());
            if count > self.acknowledged {
                self.acknowledged = count;
                self.last_progress_ns = cycle.now.mono_ns;
            }
        }
        for completion in completions::drain(cycle.mail) {
            match completion.outcome {
                Outcome::Socket(token) => {
                    self.socket = Some(Socket::adopt(cycle.net, token, Interest::Receive).unwrap());
                }
                Outcome::Region(region) => self.acknowledged_word = region.word64(0).ok(),
                Outcome::Moved(_) | Outcome::Failed(_) => {}
                other => panic!("{other:?}"),
            }
        }
    }
}

impl Agent for Source {
    fn name(&self) -> &str {
        "source"
    }

    fn on_start(&mut self, cycle: &mut Cycle<'_>) -> Result<(), Fault> {
        let shared = BlockingOp::CreateShared {
            path: self.counter.clone(),
            len: 64,
            pages: Pages::Populated,
        };
        BlockingOps::of(cycle).ask(shared).map_err(Fault::stop)?;
        let bind = BlockingOp::Bind {
            local: self.local,
            options: SocketOptions::UNICAST,
        };
        BlockingOps::of(cycle).ask(bind).map_err(Fault::stop)?;
        Ok(())
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        self.poll_input(cycle);
        let (Some(socket), Some(word)) = (self.socket, &self.acknowledged_word) else {
            return Ok(WorkStatus::Worked(0));
        };
        word.store_release(self.acknowledged.into());
        if self.acknowledged == self.total {
            return Ok(WorkStatus::Finished);
        }
        if cycle.now.mono_ns - self.last_progress_ns > RESEND_NS {
            self.next = self.acknowledged;
            self.last_progress_ns = cycle.now.mono_ns;
        }
        self.next = self.next.max(self.acknowledged);
        let mut work = 0;
        while self.next < self.total.min(self.acknowledged + WINDOW) {
            let bytes = record(self.next, self.flip == Some(self.next));
            let sent = socket.send_copy(cycle.net, &bytes, Some(self.to));
            sent.map_err(Fault::stop)?;
            self.next += 1;
            work += 1;
        }
        cycle.wake.at(self.last_progress_ns + RESEND_NS);
        Ok(WorkStatus::Worked(work))
    }
}

/// An agent that writes records to a file in order, and acknowledges them up to the first gap.
/// After a restart it resumes from the file's content.
pub(crate) struct RecordStore {
    local: SocketAddr,
    path: PathBuf,
    durability: Durability,
    file: Option<File>,
    socket: Option<Socket>,
    /// The pending read of the file's existing content at start-up.
    reading: Option<(Ticket, Region)>,
    /// The buffers that hold records until their writes complete.
    slots: Region,
    writes: Vec<(Ticket, u32)>,
    done: BTreeSet<u32>,
    expected: u32,
    kept: u32,
}

impl RecordStore {
    pub(crate) fn new(local: SocketAddr, path: &str, durability: Durability) -> Self {
        Self {
            local,
            path: path.into(),
            durability,
            file: None,
            socket: None,
            reading: None,
            slots: Region::heap(2 * WINDOW as usize * RECORD),
            writes: Vec::new(),
            done: BTreeSet::new(),
            expected: 0,
            kept: 0,
        }
    }

    fn on_moved(&mut self, ticket: Ticket, count: usize) {
        if let Some((_, region)) = self.reading.take_if(|(reading, _)| *reading == ticket) {
            let mut bytes = vec![0; count];
            region.read(0, &mut bytes).unwrap();
            self.kept = whole_records(&bytes);
            self.expected = self.kept;
        }
        if let Some(at) = self.writes.iter().position(|(write, _)| *write == ticket) {
            assert_eq!(count, RECORD);
            self.done.insert(self.writes.swap_remove(at).1);
            while self.done.remove(&self.kept) {
                self.kept += 1;
            }
        }
    }

    fn take_completions(&mut self, cycle: &mut Cycle<'_>) {
        let Queues {
            mail, net, files, ..
        } = Queues::of(cycle);
        for completion in completions::drain(mail) {
            match completion.outcome {
                Outcome::Socket(token) => {
                    self.socket = Some(Socket::adopt(net, token, Interest::Receive).unwrap());
                }
                Outcome::File(token) => {
                    let len = token.len() as usize;
                    let file = files.adopt(token).unwrap();
                    self.file = Some(file);
                    if len > 0 {
                        let region = Region::heap(len);
                        let span = region.span(0, len).unwrap();
                        let ticket = files.read(file, span, 0).unwrap();
                        self.reading = Some((ticket, region));
                    }
                }
                Outcome::Moved(count) => self.on_moved(completion.ticket, count),
                Outcome::Failed(failure) => assert!(failure.is_would_block(), "{failure}"),
                other => panic!("{other:?}"),
            }
        }
    }
}

impl Agent for RecordStore {
    fn name(&self) -> &str {
        "keeper"
    }

    fn on_start(&mut self, cycle: &mut Cycle<'_>) -> Result<(), Fault> {
        let open = BlockingOp::OpenFile {
            path: self.path.clone(),
            access: FileAccess::Buffered,
            opening: Opening::OrEmpty,
        };
        BlockingOps::of(cycle).ask(open).map_err(Fault::stop)?;
        let bind = BlockingOp::Bind {
            local: self.local,
            options: SocketOptions::UNICAST,
        };
        BlockingOps::of(cycle).ask(bind).map_err(Fault::stop)?;
        Ok(())
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let before = self.kept;
        self.take_completions(cycle);
        let (Some(socket), Some(file), None) = (self.socket, self.file, &self.reading) else {
            return Ok(WorkStatus::Worked(0));
        };
        let mut source = None;
        let Queues { mail, files, .. } = Queues::of(cycle);
        for datagram in completions::datagrams(mail) {
            source = Some(datagram.from);
            let number = u32::from_le_bytes(datagram.bytes[..4].try_into().unwrap());
            if number != self.expected || self.expected - self.kept == WINDOW {
                continue;
            }
            let slot = (number % (2 * WINDOW)) as usize * RECORD;
            self.slots.write(slot, datagram.bytes).unwrap();
            let span = self.slots.span(slot, RECORD).unwrap();
            let at = u64::from(number) * RECORD as u64;
            let write = files.write(file, span, at, self.durability);
            self.writes.push((write.map_err(Fault::stop)?, number));
            self.expected += 1;
        }
        if let Some(source) = source {
            let count = self.kept.to_le_bytes();
            let sent = socket.send_copy(cycle.net, &count, Some(source));
            sent.map_err(Fault::stop)?;
        }
        let work = self.kept - before + u32::from(source.is_some());
        Ok(WorkStatus::Worked(work as usize))
    }
}

pub(crate) const LOG: &str = "/data/log";
pub(crate) const COUNTER: &str = "/shm/acknowledged";
const TOTAL: u32 = 150;

/// A simulation with two sources on one host, and a record store on each of two other hosts.
pub(crate) struct Scenario {
    pub(crate) simulation: Simulation,
    pub(crate) hosts: [HostId; 3],
    pub(crate) record_stores: [ProcessId; 2],
    durability: Durability,
    sources: Vec<ProcessId>,
}

pub(crate) fn settings(seed: u64) -> Settings {
    let mut settings = Settings::seeded(seed);
    settings.link.loss_ppm = 10_000;
    settings.link.duplicate_ppm = 5_000;
    settings.link.reorder_ppm = 20_000;
    settings.link.reorder = Delay::between(10_000, 400_000);
    settings.sockets.refused_ppm = 5_000;
    settings.disk.slow_ppm = 30_000;
    settings
}

impl Scenario {
    /// Builds the scenario. If `flip` is set, one payload bit of the record with that number is
    /// flipped.
    pub(crate) fn new(settings: Settings, durability: Durability, flip: Option<u32>) -> Self {
        let mut simulation = Simulation::new(settings);
        let hosts =
            [1, 2, 3].map(|number| simulation.add_host(&format!("host{number}"), &[ip(number)]));
        for host in hosts {
            for directory in ["/data", "/shm"] {
                simulation
                    .create_directory(host, Path::new(directory))
                    .unwrap();
            }
        }
        simulation.watch_created(Box::new(|_, _, _| {
            Some(Words {
                first: 0,
                stride: 8,
                count: 8,
            })
        }));
        let record_stores =
            [1, 2].map(|which| start_store(&mut simulation, hosts[which], which, durability));
        let sources = [1u8, 2].map(|which| {
            let counter = format!("{COUNTER}{which}");
            let (local, to) = (at(1, 100 + u16::from(which)), at(which + 1, 200));
            let mut source = Source::new(TOTAL, local, to, &counter);
            source.flip = flip;
            let agents: Vec<Box<dyn Agent>> = vec![Box::new(source)];
            start(&mut simulation, &format!("source{which}"), hosts[0], agents)
        });
        Self {
            simulation,
            hosts,
            record_stores,
            durability,
            sources: sources.into(),
        }
    }

    /// Returns the number of records acknowledged to the source of record store 0 or 1.
    pub(crate) fn acknowledged(&self, store: usize) -> u32 {
        let names = self.simulation.names(self.hosts[0]);
        let counter = names.open(Path::new(&format!("{COUNTER}{}", store + 1)));
        counter.map_or(0, |region| region.word64(0).unwrap().load_acquire() as u32)
    }

    /// Runs until both sources have received an acknowledgement.
    pub(crate) fn begin(&mut self) {
        while self.acknowledged(0) == 0 || self.acknowledged(1) == 0 {
            assert!(self.simulation.now_ns() < SECOND_NS, "nothing was kept");
            self.simulation.run_for(100_000);
        }
    }

    /// Returns the number of intact records in the file of record store 0 or 1.
    pub(crate) fn kept(&self, store: usize) -> u32 {
        let read = self
            .simulation
            .read_file(self.hosts[store + 1], Path::new(LOG));
        read.map_or(0, |bytes| whole_records(&bytes))
    }

    pub(crate) fn restart_store(&mut self, store: usize) {
        let (host, durability) = (self.hosts[store + 1], self.durability);
        self.record_stores[store] = start_store(&mut self.simulation, host, store + 1, durability);
    }

    /// Runs until all records are acknowledged, and checks that both files are complete.
    pub(crate) fn finish(&mut self) {
        let sources = self.sources.clone();
        self.simulation
            .run_until(20 * SECOND_NS, |simulation| {
                sources.iter().all(|source| !simulation.is_alive(*source))
            })
            .unwrap();
        assert_eq!((self.kept(0), self.kept(1)), (TOTAL, TOTAL));
        assert_eq!(self.simulation.take_faults(), []);
    }
}

fn start_store(
    simulation: &mut Simulation,
    host: HostId,
    which: usize,
    durability: Durability,
) -> ProcessId {
    let local = at(which as u8 + 1, 200);
    let agents: Vec<Box<dyn Agent>> = vec![Box::new(RecordStore::new(local, LOG, durability))];
    start(simulation, &format!("keeper{which}"), host, agents)
}
