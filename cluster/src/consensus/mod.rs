//! The cluster's messages, and its rules as state machines without clock, socket or file.
//!
//! Start with `rules`, and then read `protocol` and `term_history`. `identity` and `roster` decide
//! whose messages reach `protocol`. `read_index`, `exactly_once` and `output` serve clients.
//! `recorded`, `proposed` and `quorum` hold the proof types on which safety depends.

pub(crate) mod checkpoint;
pub mod codecs;
pub mod diverged;
pub(crate) mod dropped;
pub(crate) mod egress_channel;
pub mod evidence;
pub mod exactly_once;
pub mod identity;
pub(crate) mod known_nodes;
pub(crate) mod lateness;
pub mod members;
pub(crate) mod message_queue;
pub mod output;
pub mod proposed;
pub mod protocol;
pub mod quorum;
pub mod read_index;
pub mod recorded;
pub mod roster;
pub mod rules;
pub mod term_history;
pub(crate) mod time_unit;
pub(crate) mod types;
pub mod versions;

/// How long a member may be absent, as during a restart or a first start, before the log warns of that.
pub(crate) const ROUTINE_WAIT_NS: i64 = 60_000_000_000;
