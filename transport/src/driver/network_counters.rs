//! The system counters that the sender and the receiver update (spec 02 §7.3). Both agents write to
//! some of them, so all increments are atomic.

use taranis_runtime::mem::counters::AtomicCounter;

use super::conductor::counters::DriverCounters;
use crate::counters::SystemCounter;

macro_rules! counters {
    ($(#[$doc:meta])* $name:ident { $($field:ident: $counter:ident),* $(,)? }) => {
        $(#[$doc])*
        #[derive(Debug)]
        pub(crate) struct $name {
            $(pub(crate) $field: AtomicCounter,)*
        }

        impl $name {
            pub(crate) fn of(counters: &DriverCounters) -> Self {
                Self { $($field: counters.system(SystemCounter::$counter).clone(),)* }
            }

            /// Creates standalone counters on the heap.
            #[cfg(test)]
            pub(crate) fn for_test() -> Self {
                use taranis_runtime::mem::{Region, counters::CountersManager};
                let (values, metadata) = (Region::heap(64 * 128), Region::heap(64 * 512));
                let mut manager = CountersManager::new(values, metadata, 0)
                    .expect("the lengths are multiples of a record's");
                $(
                    let id = manager.allocate(0, 0, &[], stringify!($field));
                    let $field = manager
                        .atomic(id.expect("there is room for 64 counters"))
                        .expect("it was just allocated");
                )*
                Self { $($field,)* }
            }
        }
    };
}

counters! {
    /// The system counters that the sender updates.
    SenderSystem {
        bytes_sent: BytesSent,
        naks_received: NakMessagesReceived,
        status_messages_received: StatusMessagesReceived,
        status_messages_rejected: StatusMessagesRejected,
        heartbeats_sent: HeartbeatsSent,
        retransmits_sent: RetransmitsSent,
        retransmitted_bytes: RetransmittedBytes,
        retransmit_overflow: RetransmitOverflow,
        invalid_packets: InvalidPackets,
        short_sends: ShortSends,
        flow_control_limits: SenderFlowControlLimits,
        errors_received: ErrorFramesReceived,
    }
}

counters! {
    /// The system counters that the receiver updates.
    ReceiverSystem {
        bytes_received: BytesReceived,
        naks_sent: NakMessagesSent,
        status_messages_sent: StatusMessagesSent,
        heartbeats_received: HeartbeatsReceived,
        under_runs: FlowControlUnderRuns,
        over_runs: FlowControlOverRuns,
        invalid_packets: InvalidPackets,
        loss_gap_fills: LossGapFills,
        ttl_asymmetry: PossibleTtlAsymmetry,
        errors_sent: ErrorFramesSent,
        images_revoked: PublicationImagesRevoked,
        short_sends: ShortSends,
    }
}
