//! An operator that changes the members of a simulated cluster, through the control stream of each
//! member's consensus module, as `taranis cluster` does.

use std::sync::mpsc::{Receiver, Sender, channel};

use taranis_cluster::node::simulated::internals::{self, add_agent};
use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    cycle::Cycle,
    sbe::{Decode as _, Message as _},
    sim::{HostId, Simulation},
};
use taranis_transport::client::{Adding, Aeron, ImageHandlers, Publication, Subscription};

use super::cluster::edit_record;
use taranis_cluster::{
    admin::local::{MemberChanges, PendingChange},
    consensus::{
        codecs::roster::{ChangeAnswer, ChangeVerdict},
        roster::{Change, Incarnation, Roster, Standing, Stored},
    },
    node::{Members, NodeBuilder, NodeError, NodeSettings},
};

/// The interval at which a request is repeated.
const REPEAT_NS: u64 = 15_000_000;

/// The correlation id, the verdict and the text of an answer.
type Answered = (i64, ChangeVerdict, String);

/// Stores the proposal of a cluster on the first of `members`, as a founder's first start does.
pub(super) fn found(simulation: &mut Simulation, host: HostId, members: &Members, random: u64) {
    let (mut members, incarnation) = (members.iter(), Incarnation::drawn(random));
    let founder = members.next().expect("a list of members is never empty");
    let standing = Standing::Known(Roster::founded(founder.clone(), incarnation, members));
    let stored = Stored {
        incarnation,
        standing,
    };
    edit_record(simulation, host, |record| record.roster = Some(stored));
}

/// The operator's end of all members' control streams.
pub(crate) struct Operator {
    /// The queue of encoded requests to each process that has been started.
    requests: Vec<Sender<Vec<u8>>>,
    answers: (Sender<Answered>, Receiver<Answered>),
    /// The roles of the relay's client and of the relay. They are those of an additional service,
    /// for which every threading mode has a thread.
    roles: (&'static str, &'static str),
    correlation_id: i64,
    pending: Option<PendingChange>,
    next_ns: u64,
    /// The text of the latest answer.
    pub(super) text: String,
}

impl Operator {
    pub(super) fn new() -> Self {
        Self {
            requests: Vec::new(),
            answers: channel(),
            roles: ("service-8-client", "service-8"),
            correlation_id: 0,
            pending: None,
            next_ns: 0,
            text: String::new(),
        }
    }

    /// Creates an operator whose requests differ from those of the one that [`Self::new`] creates.
    pub(super) fn second() -> Self {
        Self {
            roles: ("service-9-client", "service-9"),
            correlation_id: 1 << 32,
            ..Self::new()
        }
    }

    /// Adds the agent that passes on requests and answers to a member's process.
    pub(super) fn attach(
        &mut self,
        builder: &mut NodeBuilder,
        settings: &NodeSettings,
    ) -> Result<(), NodeError> {
        let (aeron, conductor) = internals::connect(builder, settings, "operator")?;
        let (context, (sender, requests)) = (&settings.cluster.context, channel());
        let (control, handlers) = (&context.control_channel, ImageHandlers::default());
        let publication = aeron.async_add_publication(control, context.consensus_module_stream_id);
        let subscription =
            aeron.async_add_subscription(control, context.service_stream_id, handlers);
        let relay = Relay {
            publication: Adding::Pending(publication?),
            subscription: Adding::Pending(subscription?),
            _aeron: aeron,
            requests,
            answers: self.answers.0.clone(),
        };
        self.requests.push(sender);
        add_agent(builder, self.roles.0, Box::new(conductor));
        add_agent(builder, self.roles.1, Box::new(relay));
        Ok(())
    }

    /// Begins a request, and abandons any earlier one.
    pub(super) fn begin(&mut self, changes: &[Change]) {
        let changes = (changes.iter().cloned()).fold(MemberChanges::default(), MemberChanges::with);
        let pending = PendingChange::new(&changes, [].into_iter(), usize::MAX);
        self.resume(pending.expect("a simulated request is valid"));
    }

    /// Stops repeating the request, as if its tool were paused.
    #[cfg(test)]
    pub(super) fn suspend(&mut self) -> PendingChange {
        self.pending.take().unwrap()
    }

    /// Goes on with a request, and abandons any other. Answers that are on their way are lost.
    pub(super) fn resume(&mut self, pending: PendingChange) {
        self.correlation_id += 1;
        self.pending = Some(pending);
        self.text.clear();
    }

    /// Repeats the request, to each member in turn. Returns whether it has taken effect, once it
    /// has or has been refused.
    pub(super) fn poll(&mut self, now_ns: u64) -> Option<bool> {
        let pending = self.pending.as_mut()?;
        for (correlation_id, verdict, text) in self.answers.1.try_iter() {
            if correlation_id != self.correlation_id {
                continue;
            }
            self.text = text;
            match pending.on_answer(verdict, self.text.as_bytes()) {
                Ok(None) => {}
                ended => return Some(ended.is_ok()),
            }
        }
        while now_ns >= self.next_ns && !self.requests.is_empty() {
            let request = pending.request(self.correlation_id);
            // The queue of a process that has ended is closed.
            let queue = self.requests.remove(0);
            if queue.send(request.to_vec()).is_ok() {
                self.requests.push(queue);
                self.next_ns = now_ns + REPEAT_NS;
            }
        }
        None
    }
}

struct Relay {
    /// Dropping the client would close its streams.
    _aeron: Aeron,
    publication: Adding<Publication>,
    subscription: Adding<Subscription>,
    requests: Receiver<Vec<u8>>,
    answers: Sender<Answered>,
}

impl Agent for Relay {
    fn name(&self) -> &str {
        "operator"
    }

    fn do_work(&mut self, _: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        // The client is closed when its node stops.
        let polled = (self.publication.poll_mut(), self.subscription.poll_mut());
        let (Ok(Some(publication)), Ok(Some(subscription))) = polled else {
            return Ok(WorkStatus::Worked(0));
        };
        let requests = self.requests.try_iter();
        let sent = requests.filter(|it| publication.offer(it).is_ok()).count();
        let received = subscription.poll(16, |message| {
            if let Ok(answer) = ChangeAnswer::decode(message.payload) {
                let text = String::from_utf8_lossy(answer.text).into_owned();
                // The operator outlives every process.
                let _ = self
                    .answers
                    .send((answer.correlation_id, answer.verdict, text));
            }
        });
        Ok(WorkStatus::Worked(sent + received))
    }
}
