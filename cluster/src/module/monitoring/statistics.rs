//! The counters that a consensus module publishes only for monitoring: its heartbeat, whether it is
//! impaired, its latest snapshot, the other members' progress, the commit latency, and the roster.
//! Aeron has none of them.

/// The epoch time of the last slow tick, in milliseconds, or 0 before the first. The key's
/// parameter is the age in milliseconds from which the module counts as stalled.
pub const HEARTBEAT: i32 = 2_130;
/// 1 while the member is impaired, and 0 otherwise.
pub const IMPAIRED: i32 = 2_131;
/// The cluster time of the latest snapshot, in epoch milliseconds, or 0 if there is none.
pub(crate) const SNAPSHOT_TIME: i32 = 2_132;
/// The log position of the latest snapshot, or 0 if there is none.
pub(crate) const SNAPSHOT_POSITION: i32 = 2_133;
/// On the leader, the committed bytes that the member in the key's parameter has not reported.
pub(crate) const MEMBER_LAG: i32 = 2_134;
/// On the leader, the milliseconds since a message from the member in the key's parameter.
pub(crate) const MEMBER_SILENCE: i32 = 2_135;
/// The sum of all sampled commit latencies, in nanoseconds.
pub(crate) const LATENCY_SUM: i32 = 2_136;
/// The number of samples in one bucket. The key's parameter is its upper bound in nanoseconds.
pub(crate) const LATENCY_BUCKET: i32 = 2_137;
/// The [`MemberRole`](crate::module::membership::member_role::MemberRole) of the member in the key's parameter. A static member has no such counter.
pub(crate) const MEMBER_ROLE: i32 = 2_138;
/// The version of the roster, or 0 if there is none yet. A static member has no such counter.
pub(crate) const ROSTER_VERSION: i32 = 2_139;
/// The milliseconds since a backup has kept up. It exists once the member knows one.
pub(crate) const BACKUP_BEHIND: i32 = 2_141;
/// The places for sessions and for callers that are in use. The key's parameter is their limit.
pub(crate) const SESSIONS_USED: i32 = 2_142;
pub(crate) const CALLERS_USED: i32 = 2_143;

/// The value of a member's lag or silence if this node does not know it.
pub(crate) const UNKNOWN: i64 = -1;
/// The upper bounds of the commit latency's buckets, in nanoseconds.
pub(crate) const BOUNDS_NS: [i64; 16] = [
    25_000,
    50_000,
    100_000,
    250_000,
    500_000,
    1_000_000,
    2_500_000,
    5_000_000,
    10_000_000,
    25_000_000,
    50_000_000,
    100_000_000,
    250_000_000,
    1_000_000_000,
    10_000_000_000,
    i64::MAX,
];

/// The key of every counter in this file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Key {
    pub(crate) cluster_id: i32,
    /// The member that publishes the counter.
    pub(crate) member_id: i32,
    /// A value whose meaning depends on the counter's type.
    pub(crate) parameter: i64,
}

impl Key {
    pub(in crate::module) fn encode(self) -> Vec<u8> {
        let ids = [self.cluster_id, self.member_id].map(i32::to_le_bytes);
        [ids.as_flattened(), &self.parameter.to_le_bytes()].concat()
    }

    pub(crate) fn decode(key: &[u8]) -> Option<Self> {
        let (cluster_id, rest) = key.split_first_chunk()?;
        let (member_id, rest) = rest.split_first_chunk()?;
        Some(Self {
            cluster_id: i32::from_le_bytes(*cluster_id),
            member_id: i32::from_le_bytes(*member_id),
            parameter: i64::from_le_bytes(*rest.first_chunk()?),
        })
    }
}
