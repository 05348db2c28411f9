//! The service and the clients of the measurements with a window, with queued responses, and with an
//! output stream.

use taranis::typed::{Context, Data, Service, Typed};
use taranis_cluster::{
    cli::echo::Echo,
    client::{ClientEvent, ClusterClient, ClusterContext, Consumer, Cursor, QueryOptions, typed},
    connection::client_of,
    service::{
        ClientSession, Cluster, ClusteredService, Query, QueryError, Rejection, ServiceError,
        Snapshot, SnapshotReader, SnapshotWriter,
    },
};
use taranis_runtime::clock::Now;
use taranis_transport::client::Aeron;

use super::orders::{self, Orders};
use crate::error::BenchError;

/// The offset of the byte that says what the service does with a message. Other values than these
/// bits ask for a plain echo.
const KIND_AT: usize = 16;
const MARK: u8 = 0xF0;
const SEND: u8 = 1;
const PUBLISH: u8 = 2;
/// Responds as the plain flood does. That flood has no window, so it would overflow a queue.
const ECHO: u8 = 4;
const TYPED: u8 = 8;
/// The query for the end of the output stream.
const END: &[u8] = b"end";
const MEMBERS: i32 = 3;
/// More than a flood keeps in flight.
const WINDOW: usize = 1 << 16;
/// The first requests of a client that does not read. Their responses fill its window during the warm-up.
const FILLING: [u8; 1_024] = [MARK | SEND; 1_024];
const FILLING_COUNT: usize = 64;

/// Returns a request that [`MarkedEcho`] decodes.
pub(super) fn typed_request() -> [u8; 32] {
    let mut request = [0; 32];
    request[KIND_AT] = MARK | TYPED;
    request
}

/// [`Echo`], which also queues, publishes or decodes the messages that ask for it.
#[derive(Default)]
pub(super) struct MarkedEcho(Typed<TypedEcho>, Orders);

#[derive(Clone, Default, Data)]
struct TypedEcho;

/// The fields as which a message of 32 bytes is read. They encode to the same bytes.
type Order = ([u8; 17], u64, i64, u32, u8, [u16; 11]);

impl Service for TypedEcho {
    type Request = Order;
    type Response = Order;
    type Query = ();
    type Answer = ();
    type Event = ();

    fn apply(&mut self, _: &mut Context<'_, '_, Self>, order: Order) -> Result<Order, Rejection> {
        Ok(order)
    }
}

impl ClusteredService for MarkedEcho {
    #[inline]
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        let kind = match (message.get(KIND_AT), session) {
            (Some(&kind @ MARK..), _) => kind,
            (Some(&kind @ orders::BYTES..=orders::INLINE), Some(session)) => {
                return self.1.on_message(cluster, session, kind, message);
            }
            _ => return Echo.on_session_message(cluster, session, timestamp, message),
        };
        if let Some(session) = session.filter(|_| kind & SEND != 0) {
            session.send(cluster, message)?;
        }
        if kind & TYPED != 0 {
            self.0
                .on_session_message(cluster, session, timestamp, message)?;
        }
        if kind & PUBLISH != 0 {
            cluster.publish(message)?;
        }
        if kind & ECHO != 0 {
            Echo.on_session_message(cluster, session, timestamp, message)?;
        }
        Ok(())
    }

    fn on_query(&self, query: &Query<'_>, answer: &mut Vec<u8>) -> Result<(), QueryError> {
        if query.bytes != END {
            return Echo.on_query(query, answer);
        }
        answer.extend(query.output_cursor.to_string().bytes());
        Ok(())
    }

    fn on_take_snapshot(&mut self, cluster: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        Echo.on_take_snapshot(cluster)
    }

    fn write_snapshot(
        &mut self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotWriter<'_>,
    ) -> Result<(), ServiceError> {
        Echo.write_snapshot(cluster, snapshot)
    }

    fn on_load_snapshot(
        &mut self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotReader<'_>,
    ) -> Result<(), ServiceError> {
        Echo.on_load_snapshot(cluster, snapshot)
    }
}

/// The clients of one measurement.
pub(super) struct Gateways {
    context: ClusterContext,
    /// The byte at `KIND_AT`.
    kind: u8,
    sender: ClusterClient,
    /// A client that sends a request beside each of the sender's, and reads nothing.
    stalled: Option<ClusterClient>,
    stalled_requests: usize,
    /// The end of the output stream when the measurement began.
    start: Option<Cursor>,
    /// The number of members that must still answer a query before a consumer is added.
    unsettled: i32,
    consumers: Vec<Consumer>,
    /// The number of consumers that are wanted, and of those among them that go on reading.
    counts: (usize, usize),
    /// Whether the first consumer's messages count as the responses.
    is_consumed: bool,
    is_ready: bool,
    message: Vec<u8>,
    /// What is sent behind the beginning of each message, in place of its rest.
    order: Option<Vec<u8>>,
}

impl Gateways {
    pub(super) fn new(case: &str, context: ClusterContext) -> Result<Self, BenchError> {
        let (kind, counts) = match case {
            "window" => (0, (0, 0)),
            "typed" => (MARK | TYPED, (0, 0)),
            "order-bytes" => (orders::BYTES, (0, 0)),
            "order" => (orders::TYPED, (0, 0)),
            "order-inline" => (orders::INLINE, (0, 0)),
            "order-responded" => (orders::RESPONDED, (0, 0)),
            "order-notified" => (orders::NOTIFIED, (0, 0)),
            "send" | "slow-client" | "untyped" => (MARK | SEND, (0, 0)),
            "publish" | "catch-up" => (MARK | ECHO | PUBLISH, (0, 0)),
            "consumer" => (MARK | PUBLISH, (1, 1)),
            "consumers" => (MARK | ECHO | PUBLISH, (50, 40)),
            _ => return Err(BenchError::Settings(format!("unknown case {case:?}"))),
        };
        let mut sender = client(&context, 0, false)?;
        let is_order = case.starts_with("order");
        if is_order || matches!(case, "window" | "typed" | "untyped") {
            sender = sender.with_window(WINDOW);
        }
        if is_order {
            typed::declare_gateway(&mut sender, 1);
        }
        sender.begin_query(QueryOptions::default(), END, Now::read());
        Ok(Self {
            kind,
            sender,
            stalled: (case == "slow-client")
                .then(|| client(&context, 1, true))
                .transpose()?,
            stalled_requests: 0,
            start: None,
            unsettled: 0,
            consumers: Vec::new(),
            counts,
            is_consumed: case == "consumer",
            is_ready: false,
            message: Vec::new(),
            order: is_order.then(orders::order),
            context,
        })
    }

    /// Returns whether all clients are connected. From then on, the stalled ones are not polled.
    pub(super) fn is_ready(&mut self) -> bool {
        self.is_ready = self.start.is_some()
            && self.consumers.len() == self.counts.0
            && self.consumers.iter().all(|it| it.member_id().is_some())
            && self
                .stalled
                .as_mut()
                .is_none_or(|it| it.session().is_some());
        self.is_ready
    }

    /// Adds a consumer of all that the measurement has published, whose messages count as responses.
    /// It begins when all members have applied the flood, because a late follower would take its core.
    pub(super) fn begin_catch_up(&mut self) {
        (self.counts, self.is_consumed, self.unsettled) = ((1, 1), true, MEMBERS);
        self.ask_unsettled(Now::read());
    }

    fn ask_unsettled(&mut self, now: Now) {
        if self.unsettled > 0 {
            let options = QueryOptions::default().with_member(self.unsettled - 1);
            self.sender.begin_query(options, END, now);
        }
    }

    pub(super) fn offer(&mut self, message: &[u8], now: Now) -> bool {
        let mut offered = message;
        if self.kind != 0 {
            message.clone_into(&mut self.message);
            self.message.resize(message.len().max(KIND_AT + 1), 0);
            self.message[KIND_AT] = self.kind;
            if let Some(order) = &self.order {
                self.message.truncate(KIND_AT + 1);
                self.message.extend(&order[KIND_AT + 1..]);
            }
            offered = &self.message;
        }
        let is_taken = self.sender.offer(offered, now).is_ok();
        if let Some(stalled) = self.stalled.as_mut().filter(|_| is_taken) {
            let is_full = self.stalled_requests >= FILLING_COUNT;
            let request = if is_full { offered } else { &FILLING };
            self.stalled_requests += usize::from(stalled.offer(request, now).is_ok());
        }
        is_taken
    }

    /// Polls the clients, and passes the responses to `take`. Returns the work count.
    pub(super) fn receive(
        &mut self,
        aeron: &Aeron,
        now: Now,
        mut take: impl FnMut(&[u8]),
    ) -> Result<usize, BenchError> {
        let mut work = 0;
        self.sender.poll(aeron, now, |event| {
            if let ClientEvent::Message { payload, .. } = event
                && (self.order.is_none() || payload.get(KIND_AT) == Some(&self.kind))
            {
                take(payload);
                work += 1;
            }
        })?;
        if let Some(answer) = self.sender.poll_query(now)? {
            let end = String::from_utf8_lossy(answer.bytes).parse()?;
            self.start.get_or_insert(end);
            self.unsettled = (self.unsettled - 1).max(0);
            self.ask_unsettled(now);
        }
        if let Some(stalled) = self.stalled.as_mut().filter(|_| !self.is_ready) {
            stalled.poll(aeron, now, |_| {})?;
        }
        let count = self.consumers.len();
        if let Some(start) = self
            .start
            .filter(|_| count < self.counts.0 && self.unsettled == 0)
            && self
                .consumers
                .last()
                .is_none_or(|it| it.member_id().is_some())
        {
            let client = client(&self.context, 2 + count, !self.is_consumed)?;
            self.consumers.push(Consumer::new(client, start));
        }
        let reading = if self.is_ready {
            self.counts.1
        } else {
            usize::MAX
        };
        for consumer in self.consumers.iter_mut().take(reading) {
            work += consumer.poll(aeron, now, |message, _| {
                if self.is_consumed {
                    take(message);
                }
            })?;
        }
        Ok(work)
    }

    pub(super) fn close(self, now: Now) {
        self.stalled
            .into_iter()
            .chain([self.sender])
            .for_each(|it| it.close(now));
        self.consumers.into_iter().for_each(|it| it.close(now));
    }
}

/// Creates the client of a typed gateway that is given only the members' endpoints.
pub(super) fn with_defaults(endpoints: &str) -> Result<ClusterClient, BenchError> {
    let mut client = client_of(endpoints)?.with_window(WINDOW);
    typed::declare_gateway(&mut client, 1);
    Ok(client)
}

/// Creates a client with an egress stream of its own. `is_small` gives it a window that soon fills.
fn client(
    context: &ClusterContext,
    number: usize,
    is_small: bool,
) -> Result<ClusterClient, BenchError> {
    let mut context = context.clone();
    context.egress_stream_id = 200 + number as i32;
    context.ingress_channel += &format!("|alias=gateway-{number}");
    if is_small {
        context.egress_channel = context.egress_channel.replace("length=1m", "length=64k");
        context.ingress_channel = context.ingress_channel.replace("length=1m", "length=64k");
    }
    Ok(ClusterClient::new(context)?)
}
