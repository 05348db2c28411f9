//! Tests of members with three services that run at different speeds. Their messages and timers
//! must survive the kill of any member (09 §8, §9).

use super::*;

const MEMBERS: usize = 3;
const SERVICES: usize = 3;
/// The number of messages that a service sends each time its timer fires, and in total.
const BURST: i64 = 5;
const LAST: i64 = 30 * BURST;
/// A timer's id modulo this value is the id of the service that owns the timer.
const IDS: i64 = 16;

/// A service's progress: the number of the last message from each service, and a digest of all
/// events in order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Progress {
    numbers: [i64; SERVICES],
    digest: i64,
}

/// What a service reports to the test: who it is, its progress, and whether it has just loaded a
/// snapshot.
type ProgressReport = ((usize, usize), Progress, bool);

/// Sends a burst of messages whenever its timer fires, and schedules the next timer when the last
/// of them has arrived.
struct Chain {
    seen: Progress,
    awaits_timer: bool,
    /// The member index and the service id.
    who: (usize, usize),
    report_sender: Sender<ProgressReport>,
}

impl Chain {
    fn report(&self, is_loaded: bool) -> Handled {
        Ok(self.report_sender.send((self.who, self.seen, is_loaded))?)
    }

    /// Records an event, and then idles so that other agents run. Services with higher ids idle
    /// longer.
    fn see(&mut self, cluster: &mut Cluster<'_>, event: i64) -> Handled {
        for word in [event, cluster.log_position()] {
            self.seen.digest = (self.seen.digest ^ word).wrapping_mul(0x100_0000_01b3);
        }
        self.report(false)?;
        for _ in 0..self.who.1 * 20 {
            cluster.idle()?;
        }
        Ok(())
    }

    fn own(&self) -> i64 {
        i64::from(u8::try_from(self.who.1).unwrap())
    }

    fn set_timer(&mut self, cluster: &mut Cluster<'_>) -> Handled {
        let id = self.seen.numbers[self.who.1] * IDS + self.own();
        cluster.schedule_timer(id, cluster.time() + 150)?;
        self.awaits_timer = true;
        Ok(())
    }
}

impl ClusteredService for Chain {
    fn on_new_leadership_term_event(
        &mut self,
        cluster: &mut Cluster<'_>,
        event: &NewLeadershipTermEvent,
    ) -> Handled {
        // Start the timer in the log's first term. That term is recognised by its position, because
        // its id is not 0 if earlier elections failed.
        if event.term_base_log_position == 0 {
            self.set_timer(cluster)?;
        }
        Ok(())
    }

    fn on_timer_event(&mut self, cluster: &mut Cluster<'_>, id: i64, _: i64) -> Handled {
        self.see(cluster, -id)?;
        if id % IDS != self.own() {
            return Ok(());
        }
        let last = self.seen.numbers[self.who.1];
        if !std::mem::take(&mut self.awaits_timer) || id / IDS != last {
            return Err(format!("timer {id} has fired behind message {last}").into());
        }
        for number in last + 1..=last + BURST {
            cluster.offer(&[self.own(), number].map(i64::to_le_bytes).concat())?;
        }
        Ok(())
    }

    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        _: Option<ClientSession>,
        _: i64,
        message: &[u8],
    ) -> Handled {
        let [from, number] = words(message);
        let before = &mut self.seen.numbers[usize::try_from(from)?];
        if number != *before + 1 {
            return Err(format!("message {number} of service {from} came behind {before}").into());
        }
        *before = number;
        self.see(cluster, number * IDS + from)?;
        if from == self.own() && number % BURST == 0 && number < LAST {
            self.set_timer(cluster)?;
        }
        Ok(())
    }

    fn on_take_snapshot(&mut self, _: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        let [first, second, third] = self.seen.numbers;
        let awaits_timer = self.awaits_timer.into();
        let words = [first, second, third, self.seen.digest, awaits_timer];
        let piece = words.map(i64::to_le_bytes).concat();
        Ok(Snapshot::InPieces(Box::new(iter::once(piece))))
    }

    fn on_load_snapshot(
        &mut self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotReader<'_>,
    ) -> Handled {
        let piece = snapshot.read(cluster)?.ok_or("an empty snapshot")?;
        let [first, second, third, digest, awaits_timer] = words(piece);
        let numbers = [first, second, third];
        self.seen = Progress { numbers, digest };
        self.awaits_timer = awaits_timer == 1;
        self.report(true)
    }
}

fn words<const N: usize>(bytes: &[u8]) -> [i64; N] {
    let mut words = bytes.chunks_exact(8);
    [(); N].map(|()| i64::from_le_bytes(words.next().unwrap().try_into().unwrap()))
}

struct World {
    cluster: SimCluster,
    mode: ThreadingMode,
    report_sender: Sender<ProgressReport>,
    reports: Receiver<ProgressReport>,
    /// The number of times a service has started from a snapshot.
    loaded: usize,
    seen: [[Progress; SERVICES]; MEMBERS],
}

impl World {
    fn start(seed: u64, mode: ThreadingMode) -> Self {
        let (report_sender, reports) = channel();
        let mut world = Self {
            cluster: SimCluster::new(configs::world(seed), MEMBERS),
            mode,
            report_sender,
            reports,
            loaded: 0,
            seen: Default::default(),
        };
        (0..MEMBERS).for_each(|member| world.start_member(member));
        world
    }

    fn start_member(&mut self, member: usize) {
        let mut settings = configs::node(&configs::members(MEMBERS), member, self.mode);
        settings.cluster.context.service_count = SERVICES;
        settings.cluster.context.snapshot_interval = Nanos(2_000_000_000);
        let chain = |id| {
            Box::new(Chain {
                seen: Progress::default(),
                awaits_timer: false,
                who: (member, id),
                report_sender: self.report_sender.clone(),
            })
        };
        self.cluster.start_with(member, &settings, |builder| {
            add_member(builder, &settings, chain(0))?;
            builder.add_service_as(&settings, 2, chain(2))?;
            builder.add_service_as(&settings, 1, chain(1))
        });
    }

    fn kill(&mut self, member: usize, steps: u64) {
        self.cluster.kill(member, steps);
        self.seen[member] = Default::default();
    }

    fn run_until(&mut self, what: &str, mut holds: impl FnMut(&mut Self) -> bool) {
        let until_ns = self.cluster.now_ns() + 120 * SECOND_NS;
        loop {
            self.cluster.run_for(SECOND_NS / 20);
            for ((member, service), seen, is_loaded) in self.reports.try_iter() {
                self.seen[member][service] = seen;
                self.loaded += usize::from(is_loaded);
            }
            if holds(self) {
                return;
            }
            let all_live = (0..MEMBERS).all(|member| self.cluster.is_alive(member));
            if !all_live || self.cluster.now_ns() > until_ns {
                panic!("{what}: {:?}\n{:?}", self.cluster.take_faults(), self.seen);
            }
        }
    }

    fn has_settled(&mut self) -> bool {
        self.cluster.are_settled(0..MEMBERS)
    }
}

/// Asserts that every message arrives exactly once despite kills. Returns how many times a service
/// started from a snapshot.
fn messages_come_once(seed: u64, mode: ThreadingMode) -> usize {
    let mut rng = Rng::with_seed(seed);
    let mut world = World::start(seed, mode);
    world.run_until("a first leader", World::has_settled);
    for round in 0..5 {
        world.cluster.run_for(rng.u64(..SECOND_NS));
        let leader = world.cluster.leader().unwrap_or(0);
        let killed = match round % 3 {
            0 | 1 => vec![leader],
            _ => (0..MEMBERS).collect(),
        };
        for member in &killed {
            world.kill(*member, rng.u64(..2_000));
        }
        if killed.len() == 1 {
            world.cluster.run_for(rng.u64(..3 * SECOND_NS));
        }
        killed.iter().for_each(|member| world.start_member(*member));
        world.run_until("all are back", World::has_settled);
    }
    world.run_until("all services have all messages", |world| {
        let mut all = world.seen.iter().flatten();
        let first = world.seen[0][0];
        first.numbers == [LAST; SERVICES] && all.all(|seen| *seen == first)
    });
    world.loaded
}

#[test]
#[ignore = "long"]
fn messages_and_timers_of_each_service_are_delivered_once_across_kills() {
    let loaded = [1, 2].map(|seed| messages_come_once(seed, ThreadingMode::Dedicated));
    assert!(loaded.iter().sum::<usize>() >= SERVICES, "{loaded:?}");
}

#[test]
#[ignore = "long"]
fn on_one_thread_an_idling_service_delays_no_message_of_another() {
    messages_come_once(4, ThreadingMode::OneCore);
}
