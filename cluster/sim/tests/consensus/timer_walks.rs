//! Randomised model tests of the members' timers and pending service messages (09 §8, §9).
//!
//! The log is assumed to behave as the consensus tests show: committed entries stay, and an
//! election keeps an arbitrary prefix of the rest. Each consensus module and service reads the log
//! at its own pace, and can restart from any member's snapshot.

use taranis_cluster::module::{
    service_messages::{PENDING_MAX, ServiceMessages},
    timers::Timers,
};
use taranis_runtime::{cycle::Rng, testing::skip::say};

use crate::walks::walks;

const MEMBERS: usize = 3;
/// The number of timer ids. It is small, so that an id is reused before all members have read its
/// last event.
const IDS: usize = 3;
const STEPS: usize = 300;

/// A bug injected into the model's consensus module, which the test must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Planted {
    KeepsUncommitted,
    SavesNoTimers,
    SavesNoMessages,
    ForgetsUnread,
}

/// A log entry, which occupies one position.
#[derive(Clone, Copy)]
enum Entry {
    Bid { id: usize, deadline: i64 },
    Timer { id: i64, timestamp: i64 },
    Message { id: i64, number: u8 },
}

/// A model service. A `Bid` entry schedules a timer unless it is already pending, and an expired
/// timer sends a service message.
#[derive(Clone, Copy, Debug, Default)]
struct Service {
    applied: usize,
    deadlines: [Option<i64>; IDS],
    sent: u8,
    received: u8,
}

#[derive(Clone)]
struct Member {
    timers: Timers,
    messages: ServiceMessages,
    read: usize,
    service: Service,
}

impl Member {
    fn new() -> Self {
        Self {
            timers: Timers::default(),
            messages: ServiceMessages::new(0, PENDING_MAX),
            read: 0,
            service: Service::default(),
        }
    }

    fn read(&mut self, log: &[Entry]) {
        for entry in log.iter().skip(self.read) {
            self.read += 1;
            match *entry {
                Entry::Bid { .. } => {}
                Entry::Timer { id, timestamp } => {
                    self.timers.on_event(id, timestamp, self.read as i64)
                }
                Entry::Message { id, .. } => self.messages.on_log_message(id, self.read as i64),
            }
        }
    }

    fn apply(&mut self, log: &[Entry]) -> Result<(), String> {
        let service = &mut self.service;
        for entry in log.iter().skip(service.applied) {
            service.applied += 1;
            match *entry {
                Entry::Bid { id, deadline } if service.deadlines[id].is_none() => {
                    service.deadlines[id] = Some(deadline);
                    self.timers
                        .schedule(id as i64, deadline, Some(service.applied as i64));
                }
                Entry::Bid { .. } => {}
                Entry::Timer { id, timestamp } => {
                    let due = service.deadlines[id as usize].take_if(|at| *at <= timestamp);
                    due.ok_or_else(|| format!("timer {id} fired at {timestamp}: {service:?}"))?;
                    self.messages.on_message(0, &[service.sent]).unwrap();
                    service.sent += 1;
                }
                Entry::Message { number, .. } if number == service.received => {
                    service.received += 1
                }
                Entry::Message { number, .. } => {
                    return Err(format!("message {number} came: {service:?}"));
                }
            }
        }
        Ok(())
    }

    /// Returns the member as it would be after restarting from a snapshot taken now.
    fn saved(&self, planted: Option<Planted>) -> Self {
        let mut saved = Self {
            read: self.read,
            service: self.service,
            ..Self::new()
        };
        if planted != Some(Planted::SavesNoTimers) {
            self.timers
                .pending()
                .for_each(|(id, at)| saved.timers.load(id, at));
        }
        saved.messages.load(&self.messages.tracker());
        if planted != Some(Planted::SavesNoMessages) {
            self.messages
                .messages()
                .for_each(|it| saved.messages.load_message(&it).unwrap());
        }
        saved
    }
}

struct Walk {
    rng: Rng,
    planted: Option<Planted>,
    log: Vec<Entry>,
    committed: usize,
    now: i64,
    leader: usize,
    members: Vec<Member>,
    snapshots: Vec<Member>,
}

impl Walk {
    fn step(&mut self) -> Result<(), String> {
        self.now += self.rng.i64(0..2);
        let who = self.rng.usize(..MEMBERS);
        let (member, follows) = (&mut self.members[who], who != self.leader);
        let committed = &self.log[..self.committed];
        let some = &committed[..self.committed.saturating_sub(self.rng.usize(..3))];
        match self.rng.u8(..24) {
            0..3 => self.log.push(Entry::Bid {
                id: self.rng.usize(..IDS),
                deadline: self.now + self.rng.i64(-2..5),
            }),
            3..7 => self.append(),
            7..10 => {
                let position = self.rng.usize(self.committed..=self.log.len());
                self.commit(position);
            }
            // A service never reads further than its consensus module has.
            10..16 => member.apply(&some[..some.len().min(member.read)])?,
            16 if self.planted == Some(Planted::ForgetsUnread) => {
                member.timers.forget(member.read as i64)
            }
            16 => member.timers.forget(member.service.applied as i64),
            17 => self.elect(who),
            18 if follows => {
                member.read(committed);
                member.apply(committed)?;
                self.snapshots.push(member.saved(self.planted));
            }
            19 if follows => *member = self.rng.choice(&self.snapshots).unwrap().clone(),
            _ if follows => member.read(some),
            _ => {}
        }
        Ok(())
    }

    fn append(&mut self) {
        let (
            Member {
                timers, messages, ..
            },
            timestamp,
        ) = (&mut self.members[self.leader], self.now);
        while let Some(id) = timers.next_due(timestamp) {
            self.log.push(Entry::Timer { id, timestamp });
            timers.on_event(id, timestamp, self.log.len() as i64);
        }
        while let Some((id, &[number])) = messages.next_to_append() {
            self.log.push(Entry::Message { id, number });
            messages.on_appended(self.log.len() as i64);
        }
    }

    fn commit(&mut self, position: usize) {
        let leader = &mut self.members[self.leader];
        (self.committed, leader.read) = (position, position);
        leader.messages.sweep(position as i64);
    }

    fn elect(&mut self, next: usize) {
        if self.planted != Some(Planted::KeepsUncommitted) {
            for member in &mut self.members {
                member.timers.take_back(member.read as i64);
                member.messages.take_back(member.read as i64);
            }
        }
        self.committed = self.rng.usize(self.committed..=self.log.len());
        self.log.truncate(self.committed);
        self.leader = next;
        self.members[next].read(&self.log);
    }

    /// Runs without faults until all timers and messages should have arrived, and checks that none
    /// is missing. Returns the number of messages received.
    fn calm(&mut self) -> Result<u64, String> {
        for _ in 0..4 {
            self.now += 10;
            self.append();
            self.commit(self.log.len());
            self.members[self.leader].apply(&self.log)?;
        }
        let service = self.members[self.leader].service;
        if service.deadlines != [None; IDS] || service.received != service.sent {
            return Err(format!("something is lost: {service:?}"));
        }
        Ok(service.received.into())
    }
}

fn walk(seed: u64, planted: Option<Planted>) -> Result<u64, String> {
    let mut walk = Walk {
        rng: Rng::with_seed(seed),
        planted,
        log: Vec::new(),
        committed: 0,
        now: 0,
        leader: 0,
        members: vec![Member::new(); MEMBERS],
        snapshots: vec![Member::new()],
    };
    (0..STEPS).try_for_each(|_| walk.step())?;
    walk.calm()
}

#[test]
fn each_timer_and_message_comes_once_across_elections_and_snapshots() {
    let walks = 5 * walks();
    let each =
        (0..walks).map(|seed| walk(seed, None).unwrap_or_else(|why| panic!("seed {seed}: {why}")));
    let timer_workload: u64 = each.sum();
    say(&format!(
        "{walks} walks, {timer_workload} timers and as many messages"
    ));
    assert!(timer_workload > 5 * walks);
}

#[test]
fn planted_faults_are_found() {
    for planted in [
        Planted::KeepsUncommitted,
        Planted::SavesNoTimers,
        Planted::SavesNoMessages,
        Planted::ForgetsUnread,
    ] {
        let is_found = (0..200).any(|seed| walk(seed, Some(planted)).is_err());
        assert!(is_found, "{planted:?} is not found");
    }
}
