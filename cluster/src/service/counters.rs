//! The counters that a service container publishes, such as its error count and duty cycle time
//! (08 §6).

use taranis_runtime::cycle_time::CycleTime;
use taranis_transport::{
    client::{Adding, Aeron, ClientError, Counter},
    counters::type_id,
};

use super::context::ServiceContext;

/// The type id of the counter of rejected events. A container adds it with its first rejection.
pub const REJECTIONS: i32 = 2_172;

/// The counters for errors, duty cycle times and snapshot durations. Updates are dropped for a
/// counter that the driver has not yet allocated or has refused.
#[derive(Debug)]
pub(crate) struct ServiceCounters {
    errors: Slot,
    max_cycle: Slot,
    exceeded: Slot,
    cycle_time: CycleTime,
    max_snapshot: Slot,
    snapshots_exceeded: Slot,
    longest_snapshot_ns: i64,
    snapshot_threshold_ns: i64,
    rejections: Option<Slot>,
    /// The value of that counter.
    rejected: i64,
}

/// One counter, or `None` if the driver has refused it.
#[derive(Debug)]
struct Slot(Option<Adding<Counter>>);

impl ServiceCounters {
    /// Requests the counters from the driver, without waiting.
    pub(super) fn add(aeron: &Aeron, context: &ServiceContext) -> Result<Self, ClientError> {
        let (cluster_id, service_id) = (context.cluster_id, context.service_id);
        let key = [cluster_id, service_id].map(i32::to_le_bytes);
        let ids = format!(" - clusterId={cluster_id} serviceId={service_id}");
        let version = concat!(" version=", env!("CARGO_PKG_VERSION"), " commit=taranis");
        let (threshold, of_snapshots) = (context.cycle_threshold, context.snapshot_threshold);
        let add = |type_id, label: String| {
            aeron
                .async_add_counter(type_id, key.as_flattened(), &label)
                .map(|pending| Slot(Some(Adding::Pending(pending))))
        };
        Ok(Self {
            errors: add(
                type_id::CLUSTERED_SERVICE_ERRORS,
                format!("Cluster Container Errors{ids}{version}"),
            )?,
            max_cycle: add(
                type_id::SERVICE_MAX_CYCLE_TIME,
                format!("Cluster container max cycle time in ns{ids}"),
            )?,
            exceeded: add(
                type_id::SERVICE_CYCLE_TIME_EXCEEDED,
                format!(
                    "Cluster container work cycle time exceeded count: threshold={threshold}{ids}"
                ),
            )?,
            cycle_time: CycleTime::new(threshold.0),
            max_snapshot: add(
                type_id::SERVICE_SNAPSHOT_MAX_DURATION,
                format!("Clustered service max snapshot duration in ns{ids}"),
            )?,
            snapshots_exceeded: add(
                type_id::SERVICE_SNAPSHOT_DURATION_EXCEEDED,
                format!(
                    "Clustered service max snapshot duration exceeded count: threshold={of_snapshots}{ids}"
                ),
            )?,
            longest_snapshot_ns: 0,
            snapshot_threshold_ns: of_snapshots.0,
            rejections: None,
            rejected: 0,
        })
    }

    /// Records the time since the start of the previous duty cycle. Call it when a cycle begins.
    #[inline]
    pub(super) fn on_duty_cycle(&mut self, now_ns: i64) {
        let cycled = self.cycle_time.turn(now_ns);
        if let Some(longest_ns) = cycled.longest_ns {
            self.max_cycle.with(|counter| counter.set(longest_ns));
        }
        if cycled.exceeds {
            self.exceeded.with(Counter::increment);
        }
    }

    pub(super) fn on_snapshot(&mut self, took_ns: i64) {
        if took_ns > self.longest_snapshot_ns {
            self.longest_snapshot_ns = took_ns;
            self.max_snapshot.with(|counter| counter.set(took_ns));
        }
        if took_ns > self.snapshot_threshold_ns {
            self.snapshots_exceeded.with(Counter::increment);
        }
    }

    /// Shows the number of rejected events, and returns whether that is done.
    #[inline]
    pub(super) fn show_rejections(
        &mut self,
        count: i64,
        aeron: &Aeron,
        context: &ServiceContext,
    ) -> bool {
        if count != self.rejected {
            let slot = self.rejections.get_or_insert_with(|| {
                let (cluster_id, service_id) = (context.cluster_id, context.service_id);
                let key = [cluster_id, service_id].map(i32::to_le_bytes);
                let label = format!(
                    "Cluster container rejections - clusterId={cluster_id} serviceId={service_id}"
                );
                let pending = aeron.async_add_counter(REJECTIONS, key.as_flattened(), &label);
                Slot(pending.ok().map(Adding::Pending))
            });
            slot.with(|counter| counter.set(count));
            if !matches!(slot.0, Some(Adding::Pending(_))) {
                self.rejected = count;
            }
        }
        count == self.rejected
    }

    pub(super) fn on_error(&mut self) {
        self.errors.with(Counter::increment);
    }
}

impl Slot {
    fn with<T>(&mut self, act: impl FnOnce(&Counter) -> T) {
        match self.0.as_mut().map_or(Ok(None), Adding::poll_mut) {
            Ok(Some(counter)) => _ = act(counter),
            Ok(None) => {}
            Err(_) => self.0 = None,
        }
    }
}
