//! Linearizable reads beside the log (09 §19.4 Q).
//!
//! ```text
//!   ingress ──► Intake ──► unconfirmed ── read index ──► ready ── control stream ──► service
//!                  └──────────── Level::AtLeast ───────────┘
//! ```
//!
//! [`ReadProtocol`] makes every decision on which linearizability depends. The service's container
//! waits for the log position, and answers the client. An election or a timeout drops a query, and
//! the client asks again.

mod pipeline;
mod refusal;

use taranis_runtime::clock::Now;

use self::pipeline::Pipeline;
use crate::{
    consensus::read_index::{ReadProtocol, View},
    module::{
        component::{Component, Due, needs},
        error::ModuleError,
        events::Event,
    },
};

/// The time after which an open question or round is presumed lost.
const RETRY_NS: i64 = 20_000_000;

needs! {
    struct ReadsNeeds;
    mut: peers, rng, faults;
    ref: context, own, services, now, election, comparison;
    sessions: QueryAccess;
}

impl<'a> ReadsNeeds<'a> {
    fn view(&self) -> View<'a> {
        View::of(
            self.own.id,
            self.context.rules,
            self.election.common(),
            self.election.state(),
            self.now.mono_ns,
        )
    }
}

/// The component that takes queries to the services. It has no state until the first read.
#[derive(Debug, Default)]
pub(crate) struct Reads(Option<Box<Pipeline>>);

impl Reads {
    fn pipeline(&mut self, needs: &mut ReadsNeeds<'_>) -> &mut Pipeline {
        self.0.get_or_insert_with(|| {
            // The generator is seeded from the time since boot, which can recur.
            let first_nonce = needs.rng.i64(..) ^ needs.now.epoch_ns;
            Box::new(Pipeline::new(ReadProtocol::new(first_nonce, RETRY_NS)))
        })
    }
}

impl Component for Reads {
    type Needs<'a> = ReadsNeeds<'a>;

    #[inline]
    fn due(&self, needs: &ReadsNeeds<'_>) -> Due {
        match &self.0 {
            _ if needs.sessions.has_queries() => Due::Busy,
            Some(pipeline) => pipeline.due(needs),
            None => Due::Idle,
        }
    }

    #[inline]
    fn is_urgent(&mut self, needs: &mut ReadsNeeds<'_>, _: Now) -> bool {
        self.due(needs) != Due::Idle
    }

    fn poll(&mut self, needs: &mut ReadsNeeds<'_>) -> Result<usize, ModuleError> {
        if self.0.is_none() && !needs.sessions.has_queries() {
            return Ok(0);
        }
        self.pipeline(needs).poll(needs)
    }

    fn on_election(&mut self, _: i64, needs: &mut ReadsNeeds<'_>) {
        if let Some(pipeline) = &mut self.0 {
            pipeline.drop_queries(&mut needs.sessions);
        }
    }

    fn on_event(
        &mut self,
        event: &Event<'_>,
        needs: &mut ReadsNeeds<'_>,
    ) -> Result<(), ModuleError> {
        if let Event::Read(message) = event {
            self.pipeline(needs).on_message(message, needs);
        }
        Ok(())
    }
}
