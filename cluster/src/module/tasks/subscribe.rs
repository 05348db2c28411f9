//! The task that subscribes a follower to its leader's live log or catch-up replay (09 §13.4).

use taranis_transport::client::{ImageHandlers, Pending, Subscription};

use super::{Polled, Progress};
use crate::{
    consensus::election::{Outcome, Source},
    module::{
        channels::{self, Tags},
        error::ModuleError,
        node::Node,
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

    pub(super) fn poll(&mut self, node: &mut Node) -> Polled {
        self.step = match std::mem::replace(&mut self.step, Step::Transition) {
            Step::Begin => Step::Add(self.subscribe(node)?),
            Step::Add(mut pending) => match pending.poll()? {
                Some(subscription) => {
                    let destination = match self.source {
                        Source::Live => {
                            channels::live_destination(&node.context.log_channel, &node.own)?
                        }
                        Source::Catchup => catchup_destination(node)?,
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
                if self.source == Source::Catchup && !resolve(node, &subscription) {
                    self.step = Step::Resolve(subscription, destination);
                    return Ok(Progress::Pending);
                }
                node.log.subscription = Some(*subscription);
                node.log.destinations = vec![destination];
                return Ok(Progress::Done(Outcome::Done));
            }
            Step::Transition => Step::Transition,
        };
        Ok(Progress::Pending)
    }

    fn subscribe(&self, node: &mut Node) -> Result<Pending<Subscription>, ModuleError> {
        let tags = Tags {
            channel: node.aeron.next_correlation_id(),
            entity: node.aeron.next_correlation_id(),
        };
        node.log.session_id = self.session_id;
        node.log.tags = Some(tags);
        let log_channel = &node.context.log_channel;
        let channel = channels::follower_subscription(log_channel, tags, self.session_id)?;
        let stream_id = node.context.log_stream_id;
        let handlers = ImageHandlers::default();
        Ok(node
            .aeron
            .async_add_subscription(&channel, stream_id, handlers)?)
    }
}

/// Returns the destination on which this member receives a catch-up replay. Port 0 in the
/// configured endpoint picks a free port.
pub(crate) fn catchup_destination(node: &Node) -> Result<String, ModuleError> {
    let log_channel = &node.context.log_channel;
    Ok(channels::log_destination(log_channel, &node.own.catchup)?)
}

/// Stores the catch-up endpoint to send to the leader. Returns `false` until its port is known.
fn resolve(node: &mut Node, subscription: &Subscription) -> bool {
    let Some(host) = node.own.catchup.strip_suffix(":0") else {
        node.catchup_endpoint.clone_from(&node.own.catchup);
        return true;
    };
    let addresses = subscription.local_socket_addresses();
    let Some((_, port)) = addresses
        .first()
        .and_then(|address| address.rsplit_once(':'))
    else {
        return false;
    };
    node.catchup_endpoint = format!("{host}:{port}");
    true
}
