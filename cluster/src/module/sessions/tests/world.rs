//! A test fixture with one member's sessions, a driver and a client conductor, all on the test's
//! thread. The test controls the sessions' clock.

use taranis_archive::client::ArchiveContext;
use taranis_runtime::{sbe::Message, testing::FreshDir};
use taranis_transport::{
    client::{Aeron, ExclusivePublication, ImageHandlers, Pending, Subscription},
    log::{Action, Fragment},
};

use crate::{
    consensus::{
        codecs::{
            AdminRequestType, EgressMessage, LogEvent, SessionMessageHeader,
            ingress::{
                AdminRequest, ChallengeResponse, SessionCloseRequest, SessionConnectRequest,
                SessionKeepAlive,
            },
        },
        quorum::Committed,
    },
    module::{
        context::ModuleContext,
        sessions::{Ingress, LogPublisher, SessionRole, Sessions, TermBeginning, Time},
    },
    test_driver::{CYCLES_MAX, TestDriver},
};

pub(super) const TERM: i64 = 5;
pub(super) const SECOND: i64 = 1_000_000_000;
pub(super) const NOTHING: [&str; 0] = [];
const MEMBERS: &str = "0,a:1,a:2,a:3,a:4,a:5|1,b:2,b:3,b:4,b:5,b:6";
const LOG: &str = "aeron:ipc?term-length=64k|mtu=1408";
pub(super) const IPC: &str = "aeron:ipc?term-length=64k";

pub(super) struct World {
    pub(super) sessions: Sessions,
    pub(super) log: LogPublisher,
    pub(super) ingress: Ingress,
    pub(super) time: Time,
    /// The client's ingress publication.
    pub(super) client: Option<ExclusivePublication>,
    pub(super) aeron: Aeron,
    kept: Option<ExclusivePublication>,
    log_reader: Subscription,
    egress: Subscription,
    turns: TestDriver,
    _fresh: FreshDir,
}

impl World {
    /// Creates a leader whose term's first event is in the log.
    pub(super) fn leader(test: &str) -> Self {
        let mut world = Self::new(test);
        world.sessions.lead(TERM, world.time);
        world.log.begin_term(&beginning()).unwrap();
        world
    }

    pub(super) fn new(test: &str) -> Self {
        let fresh = FreshDir::in_shm(test);
        let (mut turns, aeron) = TestDriver::start(&fresh);
        let log = turns.wait(aeron.async_add_exclusive_publication(LOG, 100).unwrap());
        let log_reader = turns.wait(subscribe(&aeron, LOG, 100));
        let ingress = turns.wait(subscribe(&aeron, IPC, 101));
        let egress = turns.wait(subscribe(&aeron, IPC, 102));
        let client = turns.wait(aeron.async_add_exclusive_publication(IPC, 101).unwrap());
        let context = ModuleContext {
            member_id: 1,
            egress_channel: IPC.to_owned(),
            ingress_ipc_allowed: true,
            max_sessions: 2,
            ..ModuleContext::default()
        };
        let (archive, members) = (ArchiveContext::default(), MEMBERS.parse().unwrap());
        let mut world = Self {
            sessions: Sessions::new(&context, &archive, &members, aeron.clone()),
            log: LogPublisher::new(log, TERM),
            ingress: Ingress::new(ingress),
            time: Time {
                mono_ns: 100 * SECOND,
                timestamp: 7_000,
            },
            client: Some(client),
            aeron,
            kept: None,
            log_reader,
            egress,
            turns,
            _fresh: fresh,
        };
        world.turn();
        world
    }

    pub(super) fn turn(&mut self) {
        for _ in 0..3 {
            self.turns.turn();
        }
    }

    /// Runs duty cycles until `look` returns a value.
    pub(super) fn until<T>(
        &mut self,
        what: &str,
        mut look: impl FnMut(&mut Self) -> Option<T>,
    ) -> T {
        for _ in 0..CYCLES_MAX {
            if let Some(found) = look(self) {
                return found;
            }
            self.turns.turn();
        }
        panic!("timed out waiting for: {what}");
    }

    pub(super) fn send_message(&mut self, message: &impl Message) {
        self.offer(&message.to_vec());
    }

    pub(super) fn offer(&mut self, bytes: &[u8]) {
        let client = self.client.as_mut().unwrap();
        // Retry once, because an offer fails when it reaches the end of a term buffer.
        let offered = client.offer(bytes).or_else(|_| client.offer(bytes));
        offered.unwrap();
    }

    /// Sends an application message.
    pub(super) fn send(&mut self, term: i64, id: i64, payload: &[u8]) {
        let mut bytes = SessionMessageHeader {
            leadership_term_id: term,
            cluster_session_id: id,
            timestamp: 0,
        }
        .to_vec();
        bytes.extend_from_slice(payload);
        self.offer(&bytes);
    }

    /// Opens a session over an ingress stream with a larger term length than the log's.
    pub(super) fn open_with_long_terms(&mut self) -> i64 {
        self.switch_publication("aeron:ipc?term-length=1m");
        self.open(1)
    }

    /// Switches the client to a new ingress publication. The previous one stays open.
    pub(super) fn switch_publication(&mut self, channel: &str) {
        let pending = self.aeron.async_add_exclusive_publication(channel, 101);
        self.kept = self.client.replace(self.turns.wait(pending.unwrap()));
        self.turn();
    }

    /// Goes back to the stream before the last [`Self::switch_publication`]. Both streams stay
    /// open.
    pub(super) fn swap_streams(&mut self) {
        std::mem::swap(&mut self.client, &mut self.kept);
    }

    pub(super) fn keep_alive(&mut self, term: i64, id: i64) {
        self.send_message(&SessionKeepAlive {
            leadership_term_id: term,
            cluster_session_id: id,
        });
    }

    pub(super) fn request(&mut self, correlation_id: i64) {
        self.send_message(&connect_request(correlation_id));
    }

    pub(super) fn answer_challenge(&mut self, id: i64, correlation_id: i64, credentials: &[u8]) {
        self.send_message(&ChallengeResponse {
            correlation_id,
            cluster_session_id: id,
            encoded_credentials: credentials,
        });
    }

    pub(super) fn request_snapshot(&mut self, id: i64, correlation_id: i64) {
        self.send_message(&AdminRequest {
            leadership_term_id: TERM,
            cluster_session_id: id,
            correlation_id,
            request_type: Some(AdminRequestType::Snapshot),
            payload: &[],
        });
    }

    pub(super) fn request_close(&mut self, id: i64) {
        self.send_message(&SessionCloseRequest {
            leadership_term_id: TERM,
            cluster_session_id: id,
        });
    }

    /// Closes a session as the leader's service does.
    pub(super) fn close_by_service(&mut self, id: i64) {
        let role = SessionRole::Leader(&mut self.log);
        self.sessions.on_service_close(id, role, self.time);
    }

    /// Runs one duty cycle of the leader: the ingress poll and the periodic work on sessions.
    pub(super) fn lead(&mut self) -> usize {
        let polled = self.sessions.poll_ingress(
            &mut self.ingress,
            SessionRole::Leader(&mut self.log),
            self.time,
        );
        let answered = self.sessions.send_answers(self.time);
        polled + answered + self.sessions.check(&mut self.log, self.time)
    }

    /// Advances the commit position.
    pub(super) fn commit(&mut self, position: i64) {
        self.sessions.sweep(Committed::read_by_service(position));
    }

    pub(super) fn follow(&mut self) {
        self.sessions
            .poll_ingress(&mut self.ingress, SessionRole::Follower, self.time);
        self.sessions.send_answers(self.time);
    }

    /// Opens a session, drains the resulting events, and returns the session id.
    pub(super) fn open(&mut self, correlation_id: i64) -> i64 {
        self.request(correlation_id);
        let id = self.until("a session", |world| {
            world.lead();
            let id = world.sessions.ids.next() - 1;
            world.sessions.open.get(id).map(|session| session.id())
        });
        assert_eq!(self.faults(), NOTHING);
        self.events();
        self.heard();
        id
    }

    pub(super) fn pass(&mut self, seconds: i64) {
        self.time.mono_ns += seconds * SECOND;
        self.time.timestamp += seconds * 1_000;
    }

    pub(super) fn faults(&mut self) -> Vec<String> {
        let faults = self.sessions.take_faults();
        faults.map(|fault| fault.to_string()).collect()
    }

    /// Returns the log events appended since the last call, with their positions.
    pub(super) fn events(&mut self) -> Vec<(i64, String)> {
        let mut events = Vec::new();
        let mut read = |fragment: Fragment<'_>| {
            let event = LogEvent::decode(fragment.payload).unwrap();
            events.push((fragment.header.position, format!("{event:?}")));
            Action::Continue
        };
        while self.log_reader.controlled_poll(1_000, &mut read) > 0 {}
        self.turn();
        events
    }

    /// Collects the number at the start of each message in the log, skipping timer events.
    pub(super) fn read_messages(&mut self, numbers: &mut Vec<u32>) {
        self.log_reader.controlled_poll(1_000, |fragment| {
            if let Ok(LogEvent::SessionMessage(message)) = LogEvent::decode(fragment.payload) {
                let number = message.payload.first_chunk().unwrap();
                numbers.push(u32::from_le_bytes(*number));
            }
            Action::Continue
        });
    }

    /// Returns the egress messages received since the last call.
    pub(super) fn heard(&mut self) -> Vec<String> {
        let mut heard = Vec::new();
        self.egress.controlled_poll(1_000, |fragment| {
            let message = EgressMessage::decode(fragment.payload).unwrap();
            heard.push(format!("{message:?}"));
            Action::Continue
        });
        self.turn();
        heard
    }

    /// Closes the client's egress subscription.
    pub(super) fn close_egress(&mut self) {
        let other = self.turns.wait(subscribe(&self.aeron, IPC, 999));
        self.egress = other;
        self.turn();
    }

    /// Closes the client's ingress publication and opens another. The member has not polled the
    /// change yet when this returns.
    pub(super) fn replace_client(&mut self) {
        let mut witness = self.turns.wait(subscribe(&self.aeron, IPC, 101));
        assert!(witness.is_connected());
        self.client = None;
        self.until("the stream ends", |_| {
            (!witness.is_connected()).then_some(())
        });
        let pending = self.aeron.async_add_exclusive_publication(IPC, 101);
        self.client = Some(self.turns.wait(pending.unwrap()));
        self.turn();
    }
}

pub(super) fn beginning() -> TermBeginning {
    TermBeginning {
        timestamp: 6_000,
        term_base_log_position: 0,
        leader_member_id: 1,
        time_unit: crate::consensus::codecs::ClusterTimeUnit::Millis,
        app_version: 1,
    }
}

pub(super) fn connect_request(correlation_id: i64) -> SessionConnectRequest<'static> {
    SessionConnectRequest {
        correlation_id,
        response_stream_id: 102,
        version: 3 << 8,
        response_channel: IPC,
        encoded_credentials: &[],
        client_info: "name=test",
    }
}

fn subscribe(aeron: &Aeron, channel: &str, stream_id: i32) -> Pending<Subscription> {
    let pending = aeron.async_add_subscription(channel, stream_id, ImageHandlers::default());
    pending.unwrap()
}
