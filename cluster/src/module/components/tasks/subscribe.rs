//! The task that subscribes a follower to its leader's live log or catch-up replay (09 §13.4).

use taranis_transport::client::{ImageHandlers, Pending, Subscription};

use super::{Polled, Progress, TaskNeeds};
use crate::{
    consensus::protocol::{Outcome, Source},
    module::{
        channels::{self, Tags},
        error::ModuleError,
    },
};

/// A task that subscribes to the session of the leader's log, on either the live or the catch-up
/// destination.
#[derive(Debug)]
pub(crate) struct SubscribeLog {
    source: Source,
    session_id: i32,
    step: Step,
}

#[derive(Debug)]
enum Step {
    Begin,
    Add(Pending<Subscription>),
    Destination(Box<Subscription>, String, Pending<()>),
    Resolve(Box<Subscription>, String),
    /// A placeholder while the step is moved out to be advanced.
    Transition,
}

impl SubscribeLog {
    pub(crate) const fn new(source: Source, session_id: i32) -> Self {
        Self {
            source,
            session_id,
            step: Step::Begin,
        }
    }

    pub(super) fn poll(&mut self, needs: &mut TaskNeeds<'_>) -> Polled {
        self.step = match std::mem::replace(&mut self.step, Step::Transition) {
            Step::Begin => Step::Add(self.subscribe(needs)?),
            Step::Add(mut pending) => match pending.poll()? {
                Some(subscription) => {
                    let (log_channel, own) = (&needs.context.log_channel, needs.own);
                    let destination = match self.source {
                        Source::Live => channels::live_destination(log_channel, own)?,
                        Source::Catchup => channels::destination(log_channel, &own.catchup)?,
                    };
                    let pending = subscription.async_add_destination(&destination)?;
                    Step::Destination(Box::new(subscription), destination, pending)
                }
                None => Step::Add(pending),
            },
            Step::Destination(subscription, destination, mut pending) => match pending.poll()? {
                Some(()) => Step::Resolve(subscription, destination),
                None => Step::Destination(subscription, destination, pending),
            },
            Step::Resolve(subscription, destination) => {
                if self.source == Source::Catchup && !resolve(needs, &subscription) {
                    self.step = Step::Resolve(subscription, destination);
                    return Ok(Progress::Pending);
                }
                needs.log.on_subscribed(*subscription, destination);
                return Ok(Progress::Done(Outcome::Done));
            }
            Step::Transition => Step::Transition,
        };
        Ok(Progress::Pending)
    }

    fn subscribe(&self, needs: &mut TaskNeeds<'_>) -> Result<Pending<Subscription>, ModuleError> {
        let tags = Tags {
            channel: needs.aeron.next_correlation_id(),
            entity: needs.aeron.next_correlation_id(),
        };
        needs.log.set_session_id(self.session_id);
        let log_channel = &needs.context.log_channel;
        let channel = channels::follower_subscription(log_channel, tags, self.session_id)?;
        let stream_id = needs.context.log_stream_id;
        let handlers = ImageHandlers::default();
        Ok(needs
            .aeron
            .async_add_subscription(&channel, stream_id, handlers)?)
    }
}

/// Stores the catch-up endpoint to send to the leader. Port 0 in the configured endpoint picks a
/// free port, so this returns `false` until the port is known.
fn resolve(needs: &mut TaskNeeds<'_>, subscription: &Subscription) -> bool {
    let Some(host) = needs.own.catchup.strip_suffix(":0") else {
        needs.log.set_catchup_endpoint(needs.own.catchup.clone());
        return true;
    };
    let addresses = subscription.local_socket_addresses();
    let Some((_, port)) = addresses
        .first()
        .and_then(|address| address.rsplit_once(':'))
    else {
        return false;
    };
    needs.log.set_catchup_endpoint(format!("{host}:{port}"));
    true
}
