//! A simulated gateway with a window of [`Orders`], and a consumer of their fills. They check that every
//! order is applied once and in order, and that each response and each fill is accounted for.

use std::sync::mpsc::{Receiver, Sender, channel};

use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    clock::Now,
    config::Nanos,
    cycle::Cycle,
    mem::Word64,
};
use taranis_transport::client::Aeron;

use super::orders::{Fill, Orders};
use taranis_cluster::client::{
    ClientEvent, ClusterClient, ClusterContext, ClusterError, Consumer, Cursor,
};

const WINDOW: usize = 64;
/// The clients give up their sessions sooner than some faults end.
const SESSION_TIMEOUT: Nanos = Nanos(2_000_000_000);
/// One in this many fills is long.
const LONG_EVERY: u64 = 16;

/// What a scenario tells the gateway to do.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Command {
    /// Send orders up to this id. The long ones among their fills have this length.
    Send(u64, usize),
    /// Go on as a new process would. The former client keeps running.
    Resume,
    /// Replace the consumer with one that starts at this cursor and this member.
    Consume(Cursor, Option<i32>),
    /// Stop or continue to poll the consumer.
    #[cfg(test)]
    PauseConsumer(bool),
}

/// What the gateway and the consumer have seen so far.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Report {
    pub(crate) committed: u64,
    /// The id of the last order that is answered, and its log position if this process has had the response.
    pub(crate) answered: u64,
    position: i64,
    /// The number of orders that have shared their log entry with a later one.
    pub(crate) packed: u64,
    /// The number of former clients that were shut out.
    pub(crate) superseded: u64,
    /// The ids of the first and the last fill of the current consumer.
    pub(crate) fills: Option<(u64, u64)>,
    pub(crate) cursor: Cursor,
    pub(crate) member_id: Option<i32>,
    /// The consumer's error, after which it waits for a command.
    pub(crate) refusal: Option<Refusal>,
    pub(crate) violation: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    Purged(Cursor),
    UnknownCursor,
    Other(String),
}

/// Another cluster at a voter's address. A new client belongs to no cluster yet, so it waits until that one is gone.
struct Impostor {
    is_there: Word64,
    /// Until when an attempt to connect that has met one may fail.
    excuses_until_ns: i64,
}

impl Impostor {
    fn is_there(&self) -> bool {
        self.is_there.load_relaxed() != 0
    }

    /// Returns whether a client has failed because only an impostor has answered in time.
    fn explains(&self, error: &ClusterError, now: Now) -> bool {
        matches!(error, ClusterError::OtherCluster { .. }) && now.mono_ns <= self.excuses_until_ns
    }
}

/// A scenario's handle to the gateway.
pub(crate) struct GatewayControl {
    commands: Sender<Command>,
    reports: Receiver<Report>,
    report: Report,
    has_impostor: Word64,
}

pub(crate) struct Gateway {
    aeron: Aeron,
    context: ClusterContext,
    /// Whether a power failure may lose committed messages.
    may_lose_data: bool,
    client: ClusterClient,
    former: Option<ClusterClient>,
    /// The id of the last order that was offered, once the client knows where to begin.
    offered: Option<u64>,
    allowed: (u64, usize),
    consumer: Consumer,
    is_paused: bool,
    impostor: Impostor,
    /// The number of clients so far. Each has an egress stream of its own.
    clients: i32,
    commands: Receiver<Command>,
    reports: Sender<Report>,
    report: Report,
}

impl GatewayControl {
    pub(crate) fn command(&self, command: Command) {
        // Sending fails only if the gateway's process has ended, which is reported as such.
        let _ = self.commands.send(command);
    }

    /// Says whether another cluster may answer at a voter's address.
    pub(crate) fn set_impostor(&self, is_there: bool) {
        self.has_impostor.store_relaxed(is_there.into());
    }

    /// Replaces the consumer, and forgets what the former one has reported.
    pub(crate) fn consume(&mut self, cursor: Cursor, member_id: Option<i32>) {
        self.report();
        (self.report.fills, self.report.refusal) = (None, None);
        self.command(Command::Consume(cursor, member_id));
    }

    pub(crate) fn report(&mut self) -> &Report {
        if let Some(latest) = self.reports.try_iter().last() {
            self.report = latest;
        }
        &self.report
    }
}

fn client(context: &ClusterContext, number: i32) -> ClusterClient {
    let context = ClusterContext {
        message_timeout: SESSION_TIMEOUT,
        new_leader_timeout: Some(SESSION_TIMEOUT),
        egress_stream_id: 200 + number,
        client_name: "gateway".to_owned(),
        ..context.clone()
    };
    ClusterClient::new(context).expect("the simulated channels are valid")
}

impl Gateway {
    pub(crate) fn new(
        aeron: Aeron,
        context: ClusterContext,
        may_lose_data: bool,
    ) -> (Self, GatewayControl) {
        let (commands, reports) = (channel(), channel());
        let gateway = Self {
            aeron,
            may_lose_data,
            client: client(&context, 0).with_window(WINDOW),
            former: None,
            offered: None,
            allowed: (0, 0),
            consumer: Consumer::new(client(&context, 1), Cursor::START),
            is_paused: false,
            impostor: Impostor {
                is_there: Word64::alone(0),
                excuses_until_ns: i64::MIN,
            },
            clients: 2,
            context,
            commands: commands.1,
            reports: reports.0,
            report: Report::default(),
        };
        let control = GatewayControl {
            commands: commands.0,
            reports: reports.1,
            has_impostor: gateway.impostor.is_there.clone(),
            report: Report::default(),
        };
        (gateway, control)
    }

    fn next_client(&mut self) -> ClusterClient {
        self.clients += 1;
        client(&self.context, self.clients)
    }

    /// Replaces the client with one that resumes it or begins again, and returns the former one.
    fn replace_client(&mut self, resumes: bool) -> ClusterClient {
        let next = match self.client.caller_id().filter(|_| resumes) {
            Some(id) => self.next_client().resume(id, WINDOW),
            None => self.next_client().with_window(WINDOW),
        };
        self.offered = None;
        std::mem::replace(&mut self.client, next)
    }

    fn on_command(&mut self, command: Command, now: Now) {
        match command {
            Command::Send(last_id, length) => self.allowed = (last_id, length),
            Command::Resume if self.offered.is_some() => {
                self.former = Some(self.replace_client(true))
            }
            Command::Resume => {}
            Command::Consume(cursor, member_id) => {
                let mut next = Consumer::new(self.next_client(), cursor);
                if let Some(member_id) = member_id {
                    next = next.with_member(member_id);
                }
                std::mem::replace(&mut self.consumer, next).close(now);
                (self.report.fills, self.report.refusal) = (None, None);
            }
            #[cfg(test)]
            Command::PauseConsumer(is_paused) => self.is_paused = is_paused,
        }
    }

    fn poll_client(&mut self, now: Now) -> Result<usize, String> {
        if self.impostor.is_there() {
            self.impostor.excuses_until_ns = now.mono_ns + 2 * SESSION_TIMEOUT.0;
            if self.offered.is_none() {
                return Ok(0);
            }
        }
        let (report, mut checked) = (&mut self.report, Ok(()));
        let polled = self.client.poll(&self.aeron, now, |event| {
            checked = checked.clone().and_then(|()| report.on_event(event));
        });
        checked?;
        match polled.map(drop) {
            Ok(()) | Err(ClusterError::ExactlyOnceUnavailable { .. }) => {}
            Err(error @ (ClusterError::RolledBack { .. } | ClusterError::Expired))
                if self.may_lose_data =>
            {
                // After `Expired`, the cluster may have lost only this client's resume.
                let is_unknown = matches!(error, ClusterError::Expired) && self.offered.is_none();
                self.replace_client(!is_unknown).close(now);
            }
            Err(error) if self.impostor.explains(&error, now) => {
                self.replace_client(true).close(now)
            }
            Err(error) => return Err(format!("the gateway has failed: {error}")),
        }
        let Some(committed) = self.client.committed() else {
            return Ok(0);
        };
        if self.offered.is_none() {
            (self.report.answered, self.report.position) = (committed, 0);
        }
        self.report.committed = committed;
        let (offered, (last_id, long)) = (self.offered.get_or_insert(committed), self.allowed);
        let before = *offered;
        while *offered < last_id {
            let id = *offered + 1;
            let order = Orders::order(id, if id % LONG_EVERY == 0 { long } else { 0 });
            if self.client.offer(&order, now).is_err() {
                break;
            }
            *offered = id;
        }
        Ok((*offered - before) as usize)
    }

    fn poll_former(&mut self, now: Now) -> Result<(), String> {
        let polled = self
            .former
            .as_mut()
            .map(|it| it.poll(&self.aeron, now, |_| {}).map(drop));
        match polled {
            None | Some(Ok(()) | Err(ClusterError::ExactlyOnceUnavailable { .. })) => return Ok(()),
            Some(Err(ClusterError::Superseded)) => self.report.superseded += 1,
            Some(Err(ClusterError::RolledBack { .. } | ClusterError::Expired))
                if self.may_lose_data => {}
            Some(Err(error)) if self.impostor.explains(&error, now) => {}
            Some(Err(error)) => return Err(format!("a former gateway has failed: {error}")),
        }
        self.former.take().into_iter().for_each(|it| it.close(now));
        Ok(())
    }

    fn poll_consumer(&mut self, now: Now) -> Result<usize, String> {
        let waits = self.report.fills.is_none() && self.impostor.is_there();
        if self.is_paused || waits || self.report.refusal.is_some() {
            return Ok(0);
        }
        let (report, mut checked) = (&mut self.report, Ok(()));
        let is_first = self.consumer.cursor() == Cursor::START;
        let polled = self.consumer.poll(&self.aeron, now, |message, _| {
            checked = checked
                .clone()
                .and_then(|()| report.on_fill(message, is_first));
        });
        (report.cursor, report.member_id) = (self.consumer.cursor(), self.consumer.member_id());
        let error = (polled.as_ref().err()).filter(|it| !self.impostor.explains(it, now));
        report.refusal = error.map(|error| match error {
            ClusterError::OutputPurged { oldest, .. } => Refusal::Purged(*oldest),
            ClusterError::UnknownCursor { .. } => Refusal::UnknownCursor,
            error => Refusal::Other(error.to_string()),
        });
        checked.map(|()| polled.unwrap_or(1))
    }
}

impl Report {
    fn on_event(&mut self, event: ClientEvent<'_>) -> Result<(), String> {
        let next = self.answered + 1;
        match event {
            ClientEvent::Message { payload, .. } => {
                let (fill, position) = (Fill::decode(payload), Orders::position(payload));
                if fill.is_none_or(|it| (it.id, it.count) != (next, next))
                    || position <= self.position
                {
                    return Err(format!(
                        "order {next} has the response {fill:?} from position {position}"
                    ));
                }
                self.packed += u64::from(position % 32 != 0);
                (self.answered, self.position) = (next, position);
            }
            ClientEvent::ResponsesLost { first, last, .. } => {
                return Err(format!("the responses {first} to {last} are lost"));
            }
            _ if event.may_have_lost() => return Err(format!("{event:?} may have lost orders")),
            _ => {}
        }
        Ok(())
    }

    /// `is_first` is whether the consumer was at the start of the stream when its poll began.
    fn on_fill(&mut self, message: &[u8], is_first: bool) -> Result<(), String> {
        let fill = Fill::decode(message);
        let next = self
            .fills
            .map(|(_, last)| last + 1)
            .or_else(|| is_first.then_some(1));
        match fill {
            Some(Fill { id, count }) if id == count && next.is_none_or(|next| next == id) => {
                self.fills = Some((self.fills.map_or(id, |(first, _)| first), id));
                Ok(())
            }
            _ => Err(format!(
                "the consumer has got {fill:?}; expected fill {next:?}"
            )),
        }
    }
}

impl Agent for Gateway {
    fn name(&self) -> &str {
        "gateway"
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let (now, before) = (cycle.now, self.report.clone());
        while let Ok(command) = self.commands.try_recv() {
            self.on_command(command, now);
        }
        let polled = self.poll_former(now).and_then(|()| self.poll_client(now));
        let work = polled.and_then(|work| Ok(work + self.poll_consumer(now)?));
        let violation = self.report.violation.take();
        self.report.violation = violation.or_else(|| work.clone().err());
        let has_news = self.report != before;
        if has_news {
            // The scenario may already have ended and dropped the receiver.
            let _ = self.reports.send(self.report.clone());
        }
        Ok(WorkStatus::Worked(
            work.unwrap_or(0) + usize::from(has_news),
        ))
    }
}
