//! Bugs that can be injected into the simulation, to prove that each of its checks is able to fail.

use std::{
    net::{IpAddr, SocketAddr},
    ops::RangeBounds,
    str::FromStr,
};

use taranis_runtime::{
    mem::counters::METADATA_RECORD_LEN,
    sbe::Message as _,
    sim::{CutBug, Fate, Memory, Simulation, Wire},
};
use taranis_transport::{
    cnc::layout::Section,
    counters::type_id::{COMMIT_POSITION, LEADERSHIP_TERM_ID},
};

use super::{
    configs::{self, CLIENT, CONSENSUS_PORT, INGRESS_PORT, LOG_PORT},
    plan::listed,
};
use taranis_cluster::{
    consensus::codecs::query::Query, module::monitoring::problem::Area, node::simulated::Machine,
};

/// The type of an Aeron data frame.
const DATA: u8 = 1;
/// The offsets in a frame of the message's SBE template id and of its first field.
const TEMPLATE_AT: usize = 32 + 2;
const FIELDS_AT: usize = 32 + 8;
/// SBE template ids (08 §1.3, §1.4, §1.8).
const SESSION_MESSAGE: u8 = 1;
const TIMER_EVENT: u8 = 20;
const APPEND_POSITION: u8 = 54;
/// The length of a session message's fields, and the minimum length of a bid (a client's request)
/// that follows them. Messages from services are shorter than a bid.
const SESSION_FIELDS: usize = 24;
const BID_MIN: usize = 32;
/// The length of the bid id with which each answer begins.
const BID_ID_LENGTH: usize = 8;
/// The offsets of a high byte of a timer event's correlation id and of its timestamp.
const TIMER_ID_AT: usize = 8 + 6;
const TIMER_TIME_AT: usize = 16 + 6;
/// The offset of the follower's member id in an `AppendPosition` message.
const FOLLOWER_AT: usize = 16;
/// The offset of the flag `is_linearizable` in a `Query` message.
const LINEARIZABLE_AT: usize = 28;
/// The offset of the type id in a counter's metadata record.
const TYPE_AT: usize = 4;
/// The number of `AppendPosition` messages that reach the second leader intact with
/// `Bug::MutedFollowers`.
const INTACT_REPORTS: usize = 14;

listed! {
    /// A deliberate defect in the simulated environment that the cluster is not designed to tolerate.
    /// There is one for each check of a run, to show that the check can fail.
    #[non_exhaustive]
    pub enum Bug {
        /// Disks acknowledge an fsync without performing it. After a power failure, a leader lacks
        /// committed entries.
        LyingDisks,
        /// The network flips a bit in bids sent to followers, so the members' digests differ.
        FlippedBits,
        /// The network flips a bit in bids sent to the leader. The members agree with each other, but
        /// not with the client.
        FlippedBids,
        /// The network corrupts timer ids sent to followers, so timers fire that were never scheduled.
        FlippedTimers,
        /// The network corrupts the timestamps of timer events, so the timer workload's digests differ.
        FlippedTimes,
        /// The network corrupts messages from the services, so they appear to arrive out of order.
        FlippedTasks,
        /// The network corrupts all but the first few position reports that followers send to the
        /// second leader, so a healthy leader is deposed.
        MutedFollowers,
        /// Links that were cut still deliver, so a leader that should be isolated answers the client.
        LeakyCuts,
        /// Links stay cut after a partition ends, so the wait for a member times out.
        LastingCuts,
        /// The leadership term counter stays at the first term, so two members appear to lead that
        /// term.
        StuckTerms,
        /// The commit position counter is reset to zero once it reaches 4,096, so it appears to go
        /// back.
        WipedCommits,
        /// The commit position counter stops at 4,096, so services appear to be ahead of it.
        LostCommits,
        /// Each member's process makes a recording that nothing refers to and that is never deleted.
        StrayRecordings,
        /// The network replaces the contents of later answers with those of the first, so the history
        /// is not linearizable.
        StaleAnswers,
        /// The network turns linearizable queries into ones that may be stale, so a follower answers
        /// before it has applied a bid that was already answered.
        StaleReads,
        /// The exactly-once client sends an unanswered request again without asking the cluster, so the
        /// request is applied twice.
        BlindResends,
        /// All members have the same key and the same entropy, as if they were resumed from one memory
        /// snapshot, so they repeat nonces.
        ClonedMachines,
        /// The log channel of an encrypted cluster turns its encryption off.
        PlainLog,
        /// The counter of commit problems stays at zero, so a leader that cannot commit looks healthy.
        HiddenStalls,
        /// The members keep no checksums, while their disks damage their files.
        UnverifiedDisks,
        /// A production member's record of its cluster is lost with its data disk, so a founder that
        /// receives no message from another member founds a second cluster.
        LostRecords,
        /// The settings of a production cluster's founder list no other member, so it serves alone.
        UnlistedMembers,
    }
}

impl Bug {
    /// Returns whether the bug changes the stores to counters, which the simulator must then watch.
    pub(super) const fn is_in_memory(self) -> bool {
        matches!(
            self,
            Self::StuckTerms | Self::WipedCommits | Self::LostCommits | Self::HiddenStalls
        )
    }

    pub(super) fn plant(self, world: &mut Simulation, members: &[Machine]) {
        let flip_timer = |at: usize| wire(LOG_PORT, TIMER_EVENT, move |event| event[at] ^= 1);
        match self {
            Self::LyingDisks => members.iter().for_each(|it| world.let_disk_lie(it.host)),
            Self::FlippedBits => world.set_wire(Some(flip_last(LOG_PORT, BID_MIN..))),
            Self::FlippedBids => world.set_wire(Some(flip_last(INGRESS_PORT, 2 * BID_MIN..))),
            Self::FlippedTasks => world.set_wire(Some(flip_last(LOG_PORT, 1..BID_MIN))),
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
            Self::HiddenStalls => world.let_memory_fail(memory(Area::Commits.type_id(), |_| 0)),
            Self::StaleAnswers => world.set_wire(Some(repeat_first_answer())),
            Self::StaleReads => world.set_wire(Some(weaken_queries())),
            // The scenario injects these bugs each time it starts a member.
            Self::StrayRecordings
            | Self::UnverifiedDisks
            | Self::LostRecords
            | Self::UnlistedMembers => {}
            // The scenario injects this bug when it starts the client.
            Self::BlindResends => {}
            // These bugs are injected when the run's encryption is set up.
            Self::ClonedMachines | Self::PlainLog => {}
        }
    }
}

/// Returns a network hook that applies `change` to the fields of a datagram's first message, if the
/// datagram goes to `port` and the message has this template id.
fn wire(port: u16, template: u8, change: impl FnMut(&mut [u8]) + 'static) -> Wire {
    wire_to(move |to| to.port() == port, template, change)
}

/// Like `wire`, but for any destination that `is_target` accepts.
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

/// Returns a network hook that flips a bit in the last byte of each session message whose payload
/// length is in `lengths`.
fn flip_last(port: u16, lengths: impl RangeBounds<usize> + 'static) -> Wire {
    wire(port, SESSION_MESSAGE, move |message| {
        if lengths.contains(&message.len().saturating_sub(SESSION_FIELDS)) {
            message[message.len() - 1] ^= 1;
        }
    })
}

/// Returns a network hook that overwrites each answer, except for its bid id, with the first
/// answer.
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

/// Returns a network hook that clears the flag `is_linearizable` of a datagram's first query.
fn weaken_queries() -> Wire {
    let [template, _] = Query::TEMPLATE_ID.to_le_bytes();
    wire(INGRESS_PORT, template, |query| query[LINEARIZABLE_AT] = 0)
}

/// Returns a network hook that puts an unknown member id into the later position reports of the
/// second term, so that the leader drops them.
fn mute() -> Wire {
    let (mut first, mut second, mut heard) = (None, None, 0);
    wire(CONSENSUS_PORT, APPEND_POSITION, move |report| {
        let term = report[0];
        let first = *first.get_or_insert(term);
        if term > first && term == *second.get_or_insert(term) {
            heard += 1;
            if heard > INTACT_REPORTS {
                report[FOLLOWER_AT] = u8::MAX;
            }
        }
    })
}

/// Returns a memory hook that passes each value stored to a counter of this type through `kept`.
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

impl FromStr for Bug {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let found = Self::ALL.iter().find(|bug| bug.to_string() == name);
        found.copied().ok_or_else(|| {
            let all = Vec::from_iter(Self::ALL.iter().map(Self::to_string)).join(", ");
            format!("`{name}` is not a known bug; expected one of {all}")
        })
    }
}
