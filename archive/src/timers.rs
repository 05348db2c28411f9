//! The alignment of periodic timers.

/// Returns the first multiple of `interval_ns` after `now_ns`. Timers that use this fire together,
/// so an idle archive wakes once for its heartbeat and all its pings.
pub(crate) fn next_period_ns(now_ns: i64, interval_ns: i64) -> i64 {
    let interval_ns = interval_ns.max(1);
    (now_ns - now_ns.rem_euclid(interval_ns)).saturating_add(interval_ns)
}
