//! The counters that show how much of its output stream a member lacks.

use taranis_transport::client::{Adding, Aeron, Counter};

use crate::{
    consensus::output::{AWAITED_BYTES, Gap, MISSING_BYTES},
    service::ServiceContext,
};

/// The counters are added with the first gap. A counter that the driver refuses is left out.
#[derive(Debug, Default)]
pub(super) struct GapCounters(Option<[Option<Adding<Counter>>; 2]>);

impl GapCounters {
    pub(super) fn show(&mut self, gap: Gap, aeron: &Aeron, context: &ServiceContext) {
        if self.0.is_none() && gap.missing > 0 {
            let (cluster_id, service_id) = (context.cluster_id, context.service_id);
            let key = [cluster_id, service_id].map(i32::to_le_bytes);
            let add = |(type_id, what)| {
                let label = format!(
                    "Cluster output bytes {what} - clusterId={cluster_id} serviceId={service_id}"
                );
                let pending = aeron.async_add_counter(type_id, key.as_flattened(), &label);
                pending.ok().map(Adding::Pending)
            };
            self.0 = Some([(MISSING_BYTES, "missing"), (AWAITED_BYTES, "awaited")].map(add));
        }
        for (slot, value) in self.0.iter_mut().flatten().zip([gap.missing, gap.awaited]) {
            match slot.as_mut().map_or(Ok(None), Adding::poll_mut) {
                Ok(Some(counter)) => counter.set(value),
                Ok(None) => {}
                Err(_) => *slot = None,
            }
        }
    }
}
