//! Opens, polls and closes the ingress subscriptions, on which a member receives messages from
//! clients (09 §6.1).

use taranis_runtime::{clock::Now, retry_backoff::RetryBackoff};
use taranis_transport::client::{ImageHandlers, Pending, Subscription};

use crate::module::{
    channels,
    commands::toggles::Toggle,
    component::{Component, Create, Due, needs},
    control::Activity,
    error::ModuleError,
    events::Event,
    monitoring::alarm::late_ns,
    sessions::{
        Ingress, SessionRole,
        ingress::{
            Ipc,
            throttle::{Progress, Throttle, WAIT_MAX_NS},
        },
    },
};

const IPC: &str = "aeron:ipc";
/// The backoff before a refused ingress subscription is retried.
const BACKOFF: RetryBackoff = RetryBackoff::new(100_000_000, 5_000_000_000);

needs! {
    struct ClientIngressNeeds;
    mut: leader_log, notices, faults;
    ref: aeron, context, own, local_stream_id, services, log, now, control, counters, election,
        comparison, members, peers;
    sessions: IngressAccess;
}

/// The component that receives the clients' messages.
#[derive(Debug)]
pub(crate) struct ClientIngress {
    stream: Stream,
    backoff: RetryBackoff,
    throttle: Throttle,
}

/// The state of the ingress subscription, which is open between elections.
#[derive(Debug)]
enum Stream {
    None,
    Adding(Pending<Subscription>),
    There(Box<Ingress>),
    /// The driver refused the subscription, perhaps because another process still holds the
    /// address.
    Refused,
}

impl ClientIngressNeeds<'_> {
    /// A follower polls the ingress too, to redirect clients to the leader. A leader takes no requests while
    /// it is open whether its services have diverged.
    #[inline]
    fn may_poll(&self) -> bool {
        let admits = self.control.admits_clients() && !self.comparison.is_split();
        self.election.is_closed() && (admits || !self.election.leads())
    }

    /// Returns an IPC subscription that has yet to be added, with its stream id. An elected leader listens
    /// on IPC if that is enabled, and any member listens to the clients in its own process.
    #[inline]
    fn missing_ipc(&self, ingress: &Ingress) -> Option<(Ipc, i32)> {
        if let Some(stream_id) = *self.local_stream_id
            && ingress.lacks_second_subscription(Ipc::Local)
        {
            return Some((Ipc::Local, stream_id));
        }
        let is_missing = self.context.ingress_ipc_allowed
            && ingress.lacks_second_subscription(Ipc::Public)
            && self.election.leads();
        is_missing.then_some((Ipc::Public, self.context.ingress_stream_id))
    }
}

impl Create for ClientIngress {
    fn new(needs: &mut ClientIngressNeeds<'_>) -> Self {
        // Overload alone must not make a member late.
        let wait_ns = WAIT_MAX_NS.min(late_ns(needs.election.settings()) / 2);
        Self {
            stream: Stream::None,
            backoff: BACKOFF,
            throttle: Throttle::new(wait_ns),
        }
    }
}

impl Component for ClientIngress {
    type Needs<'a> = ClientIngressNeeds<'a>;

    const IS_ON_DATA_PATH: bool = true;

    #[inline]
    fn due(&self, needs: &ClientIngressNeeds<'_>) -> Due {
        match &self.stream {
            Stream::None => Due::Idle,
            Stream::Adding(_) => Due::Busy,
            Stream::There(ingress) if needs.missing_ipc(ingress).is_some() => Due::Busy,
            // The throttle also watches the services between the clients' messages.
            Stream::There(_) if needs.election.leads() && !needs.sessions.is_empty() => {
                Due::Periodic
            }
            Stream::There(_) => Due::Idle,
            Stream::Refused => Due::By(self.backoff.again_ns()),
        }
    }

    #[inline]
    fn has_input(&mut self, needs: &mut ClientIngressNeeds<'_>, _: Now) -> bool {
        match &mut self.stream {
            Stream::There(ingress) => needs.may_poll() && ingress.has_work(),
            Stream::None | Stream::Adding(_) | Stream::Refused => false,
        }
    }

    fn poll(&mut self, needs: &mut ClientIngressNeeds<'_>) -> Result<usize, ModuleError> {
        let work = self.subscribe(needs);
        let Stream::There(ingress) = &mut self.stream else {
            return Ok(work);
        };
        if let Some((which, stream_id)) = needs.missing_ipc(ingress) {
            // If the driver refuses it, the error is reported once, with no retry in this term.
            let aeron = needs.aeron;
            let added = ingress.add_second_subscription(which, || {
                aeron.async_add_subscription(IPC, stream_id, ImageHandlers::default())
            });
            needs.faults.check(added);
        }
        if !needs.may_poll() {
            return Ok(work);
        }
        let changes = usize::from(ingress.has_image_changes());
        let (sessions, time) = (&mut needs.sessions, needs.log.time(*needs.now));
        let mut role = needs.leader_log.session_role(needs.election.leads());
        if let SessionRole::Leader(log) = &mut role {
            let progress = Progress {
                appended: log.position(),
                committed: needs.log.applied(),
                now_ns: time.mono_ns,
            };
            let slowest = || needs.services.least_position(progress.committed);
            let allowance = self.throttle.allowance(progress, log.messages(), slowest);
            let may_pack = needs.log.format().has_packs && needs.members.roster().is_some();
            log.admit(allowance, may_pack);
        }
        sessions.set_names_keys(needs.peers.all_name_keys());
        let polled = sessions.poll_ingress(ingress, role, time);
        // An authorised client requests a snapshot as an operator would.
        for request in sessions.take_snapshot_requests() {
            let is_taken = needs
                .counters
                .swap_toggle(Toggle::Neutral as i64, Toggle::Snapshot);
            sessions.answer_snapshot_request(request, is_taken);
        }
        Ok(work + changes + polled)
    }

    /// The successor in a leadership transfer keeps its ingress, because it has already invited the
    /// clients to connect to it.
    fn on_election(&mut self, _: i64, needs: &mut ClientIngressNeeds<'_>) {
        self.throttle.reset();
        if !needs.control.has(Activity::Succession) {
            self.stream = Stream::None;
        }
    }

    fn on_event(
        &mut self,
        event: &Event<'_>,
        needs: &mut ClientIngressNeeds<'_>,
    ) -> Result<(), ModuleError> {
        match event {
            Event::Elected { .. } => self.open(needs),
            Event::SuccessionBegan => needs.sessions.get_ready(match &self.stream {
                Stream::There(ingress) => Some(ingress.subscription().registration_id()),
                Stream::None | Stream::Adding(_) | Stream::Refused => None,
            }),
            Event::SuccessionExpired => {
                if !needs.election.is_closed() {
                    self.stream = Stream::None;
                }
                needs.sessions.stand_down();
            }
            _ => {}
        }
        Ok(())
    }
}

impl ClientIngress {
    /// Advances the subscription until it is added, and returns the work count.
    fn subscribe(&mut self, needs: &mut ClientIngressNeeds<'_>) -> usize {
        match &mut self.stream {
            Stream::Adding(pending) => match pending.poll() {
                Ok(Some(added)) => self.stream = Stream::There(Box::new(Ingress::new(added))),
                Ok(None) => return 0,
                Err(error) => self.refuse(error.into(), needs),
            },
            Stream::Refused if self.backoff.is_due(needs.now.mono_ns) => self.open(needs),
            Stream::Refused | Stream::There(_) | Stream::None => return 0,
        }
        1
    }

    /// Subscribes to the ingress channel. With multicast ingress only the leader subscribes,
    /// because followers would redirect every client that the leader accepts.
    fn open(&mut self, needs: &mut ClientIngressNeeds<'_>) {
        let context = needs.context;
        if matches!(self.stream, Stream::There(_)) {
            return;
        }
        if !needs.election.leads() && channels::is_multicast(&context.ingress_channel) {
            self.stream = Stream::None;
            return;
        }
        let pending = channels::ingress_subscription(&context.ingress_channel, needs.own)
            .map_err(ModuleError::from)
            .and_then(|channel| {
                let (stream_id, handlers) = (context.ingress_stream_id, ImageHandlers::default());
                Ok(needs
                    .aeron
                    .async_add_subscription(&channel, stream_id, handlers)?)
            });
        match pending {
            Ok(pending) => self.stream = Stream::Adding(pending),
            Err(error) => self.refuse(error, needs),
        }
    }

    fn refuse(&mut self, error: ModuleError, needs: &mut ClientIngressNeeds<'_>) {
        let now_ns = needs.now.mono_ns;
        needs.faults.report(error);
        needs.notices.on_retry(now_ns, "listening for clients");
        self.stream = Stream::Refused;
        self.backoff.failed(now_ns);
    }
}
