//! Bugs that can be injected into the simulation, to prove that each of its checks is able to fail.

use std::{
    fmt,
    net::{IpAddr, SocketAddr},
    ops::RangeBounds,
    str::FromStr,
};

use taranis_runtime::{
    mem::counters::METADATA_RECORD_LEN,
    sim::{CutBug, Fate, Memory, Simulation, Wire},
};
use taranis_transport::{
    cnc::layout::Section,
    counters::type_id::{COMMIT_POSITION, LEADERSHIP_TERM_ID},
};

use super::{
    configs::{self, CLIENT, CONSENSUS_PORT, INGRESS_PORT, LOG_PORT},
    machine::Machine,
};

/// The type of a frame with a message.
const DATA: u8 = 1;
/// Where a frame has its message's template, and where the message's fields begin.
const TEMPLATE_AT: usize = 32 + 2;
const FIELDS_AT: usize = 32 + 8;
/// Templates (08 §1.3, §1.4, §1.8).
const SESSION_MESSAGE: u8 = 1;
const TIMER_EVENT: u8 = 20;
const APPEND_POSITION: u8 = 54;
/// Of a session message's fields; and of a bid behind them, where what services send each other is shorter.
const SESSION_FIELDS: usize = 24;
const BID_MIN: usize = 32;
/// An answer begins with the id of its bid.
const BID_ID_LENGTH: usize = 8;
/// A high byte of a timer event's id, and one of its time.
const TIMER_ID_AT: usize = 8 + 6;
const TIMER_TIME_AT: usize = 16 + 6;
/// Where an append position has its member.
const FOLLOWER_AT: usize = 16;
/// Where a counter's record has its type.
const TYPE_AT: usize = 4;
/// So many reports to the second leader come through.
const HEARD_REPORTS: usize = 14;

/// Something that no real world may do, and no cluster survives. There is one for each check of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Bug {
    /// Disks say that they have synced, and have not. After a blackout a leader lacks what was committed.
    LyingDisks,
    /// The network changes a bit of bids on their way to followers. Digests differ.
    FlippedBits,
    /// It does so on their way to the leader. All members agree, but not with the client.
    FlippedBids,
    /// It changes the ids of timers on their way to followers. Timers fire that nobody asked for.
    FlippedTimers,
    /// It changes the times at which they fired. The digests of errands differ.
    FlippedTimes,
    /// It changes what services send each other. Their messages come out of turn.
    FlippedErrands,
    /// It soon wipes out what followers report to the second leader. A healthy leader is deposed.
    MutedFollowers,
    /// Links that are cut carry on. The client is answered by a leader that counts as deposed.
    LeakyCuts,
    /// Links that are healed stay cut. A member is waited for in vain.
    LastingCuts,
    /// Memory keeps the first term. Two members lead it.
    StuckTerms,
    /// Memory wipes out a commit position once it is high. It goes back.
    WipedCommits,
    /// Memory forgets commit positions that services have seen. They are ahead of it.
    LostCommits,
    /// Each member's process records a stream that nothing names. The recording is never deleted.
    StrayRecordings,
    /// The network gives later answers the contents of the first. The history is not linearizable.
    StaleAnswers,
}

impl Bug {
    /// In the order of their declaration.
    const NAMES: [(Self, &str); 14] = [
        (Self::LyingDisks, "lying-disks"),
        (Self::FlippedBits, "flipped-bits"),
        (Self::FlippedBids, "flipped-bids"),
        (Self::FlippedTimers, "flipped-timers"),
        (Self::FlippedTimes, "flipped-times"),
        (Self::FlippedErrands, "flipped-errands"),
        (Self::MutedFollowers, "muted-followers"),
        (Self::LeakyCuts, "leaky-cuts"),
        (Self::LastingCuts, "lasting-cuts"),
        (Self::StuckTerms, "stuck-terms"),
        (Self::WipedCommits, "wiped-commits"),
        (Self::LostCommits, "lost-commits"),
        (Self::StrayRecordings, "stray-recordings"),
        (Self::StaleAnswers, "stale-answers"),
    ];

    pub(super) fn plant(self, world: &mut Simulation, members: &[Machine]) {
        let flip_timer = |at: usize| wire(LOG_PORT, TIMER_EVENT, move |event| event[at] ^= 1);
        match self {
            Self::LyingDisks => members.iter().for_each(|it| world.let_disk_lie(it.host)),
            Self::FlippedBits => world.set_wire(Some(flip_last(LOG_PORT, BID_MIN..))),
            Self::FlippedBids => world.set_wire(Some(flip_last(INGRESS_PORT, 2 * BID_MIN..))),
            Self::FlippedErrands => world.set_wire(Some(flip_last(LOG_PORT, 1..BID_MIN))),
            Self::FlippedTimers => world.set_wire(Some(flip_timer(TIMER_ID_AT))),
            Self::FlippedTimes => world.set_wire(Some(flip_timer(TIMER_TIME_AT))),
            Self::MutedFollowers => world.set_wire(Some(mute())),
            Self::LeakyCuts => world.let_cuts_fail(CutBug::Leaks),
            Self::LastingCuts => world.let_cuts_fail(CutBug::Lasts),
            Self::StuckTerms => {
                world.let_memory_fail(memory(LEADERSHIP_TERM_ID, |term| term.min(0)))
            }
            Self::WipedCommits => {
                world.let_memory_fail(memory(
                    COMMIT_POSITION,
                    |at| if at < 4_096 { at } else { 0 },
                ))
            }
            Self::LostCommits => world.let_memory_fail(memory(COMMIT_POSITION, |at| at.min(4_096))),
            Self::StaleAnswers => world.set_wire(Some(repeat_first_answer())),
            // The story plants it whenever it starts a member.
            Self::StrayRecordings => {}
        }
    }
}

/// Changes the fields of a datagram's first message, if it goes to that port and is of that template.
fn wire(port: u16, template: u8, change: impl FnMut(&mut [u8]) + 'static) -> Wire {
    wire_to(move |to| to.port() == port, template, change)
}

/// Does the same for any destination that `is_target` accepts.
fn wire_to(
    is_target: impl Fn(SocketAddr) -> bool + 'static,
    template: u8,
    mut change: impl FnMut(&mut [u8]) + 'static,
) -> Wire {
    Box::new(move |datagram| {
        if is_target(datagram.to)
            && let [a, b, c, d, _, _, DATA, ..] = *datagram.bytes
            && datagram.bytes.get(TEMPLATE_AT) == Some(&template)
            && let Some(fields) = datagram
                .bytes
                .get_mut(FIELDS_AT..u32::from_le_bytes([a, b, c, d]) as usize)
        {
            change(fields);
        }
        Fate::Pass
    })
}

/// The last byte of session messages with a payload of such a length.
fn flip_last(port: u16, lengths: impl RangeBounds<usize> + 'static) -> Wire {
    wire(port, SESSION_MESSAGE, move |message| {
        if lengths.contains(&message.len().saturating_sub(SESSION_FIELDS)) {
            message[message.len() - 1] ^= 1;
        }
    })
}

/// Each answer keeps the id of its bid, and gets the rest from the first answer.
fn repeat_first_answer() -> Wire {
    let mut first = None;
    let is_client = |to: SocketAddr| to.ip() == IpAddr::from(configs::ip(CLIENT));
    wire_to(is_client, SESSION_MESSAGE, move |message| {
        if let Some(contents) = message.get_mut(SESSION_FIELDS + BID_ID_LENGTH..) {
            let first: &Vec<u8> = first.get_or_insert_with(|| contents.to_vec());
            let length = first.len().min(contents.len());
            contents[..length].copy_from_slice(&first[..length]);
        }
    })
}

/// A report of no member is dropped.
fn mute() -> Wire {
    let (mut first, mut second, mut heard) = (None, None, 0);
    wire(CONSENSUS_PORT, APPEND_POSITION, move |report| {
        let term = report[0];
        let first = *first.get_or_insert(term);
        if term > first && term == *second.get_or_insert(term) {
            heard += 1;
            if heard > HEARD_REPORTS {
                report[FOLLOWER_AT] = u8::MAX;
            }
        }
    })
}

/// What is kept of stores to counters of a type.
fn memory(type_id: i32, kept: fn(i64) -> i64) -> Memory {
    let records = configs::cnc_lengths()
        .section(Section::CountersMetadata)
        .start;
    Box::new(move |store| {
        let its_type = store
            .region
            .word32(records + store.index * METADATA_RECORD_LEN + TYPE_AT);
        if its_type.is_ok_and(|word| word.load_acquire() == type_id) {
            kept(store.value)
        } else {
            store.value
        }
    })
}

impl fmt::Display for Bug {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(Self::NAMES[*self as usize].1)
    }
}

impl FromStr for Bug {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let found = Self::NAMES.into_iter().find(|(_, its)| *its == name);
        found.map(|(bug, _)| bug).ok_or_else(|| {
            let all = Self::NAMES.map(|(_, name)| name).join(", ");
            format!("`{name}` is no bug; expected one of {all}")
        })
    }
}
