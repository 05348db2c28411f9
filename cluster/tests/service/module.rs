//! A consensus module that does what a test says, over a driver of ours: both ends of these conversations are ours.

use std::{
    sync::mpsc::{Receiver, Sender, channel},
    thread,
    time::Duration,
};

use taranis_cluster::{
    codecs::{
        CloseReason, ClusterTimeUnit, EgressMessage, ModuleControl, SessionMessageHeader,
        log::{NewLeadershipTermEvent, SessionCloseEvent, SessionOpenEvent, TimerEvent},
        service::{JoinLog, RequestServiceAck, ServiceAck, ServiceTerminationPosition},
    },
    service::{
        ClientSession, Cluster, ClusteredService, NotSent, Role, ServiceContext, ServiceError,
    },
};
use taranis_runtime::{sbe::Message, testing::FreshDir};
use taranis_transport::{
    client::{Client, Counter, ExclusivePublication, Publication, Subscription},
    counters::type_id,
    uri::ChannelUri,
};

use crate::harness::{OurContainer, OurDriver, TIMEOUT, until, wait_for};

/// Stream and channel of the sessions' answers.
const EGRESS: (&str, i32) = ("aeron:ipc?term-length=64k", 900);
pub(crate) const LIVE: i64 = i64::MAX;
pub(crate) const TERM: i64 = 4;

/// A driver of ours, and the streams and counters of a consensus module.
pub(crate) struct ScriptedModule {
    control: Publication,
    acks: Subscription,
    egress: Subscription,
    /// The module's own way to the clients, which is open before a session is (09 §6.3); the services' are the same stream.
    _answers: Publication,
    commit: Option<Counter>,
    _recovery: Counter,
    log: Option<ExclusivePublication>,
    /// Stays open until the one after the next is opened.
    log_before: Option<ExclusivePublication>,
    client: Client,
    driver: OurDriver,
    fresh: FreshDir,
}

impl ScriptedModule {
    /// Starts without a snapshot, at position 0.
    pub(crate) fn start(test: &str) -> Self {
        Self::recovering(test, -1, 0)
    }

    pub(crate) fn recovering(test: &str, term: i64, position: i64) -> Self {
        let fresh = FreshDir::in_shm(test);
        let driver = OurDriver::start(test);
        let mut client = driver.client();
        let control = "aeron:ipc?term-length=128k";
        let mut key = [term, position, 0].map(i64::to_le_bytes).concat();
        key.extend_from_slice(&[0; 8]);
        let egress = client.add_subscription(EGRESS.0, EGRESS.1).unwrap();
        let answers = client.add_publication(EGRESS.0, EGRESS.1).unwrap();
        wait_for("clients are there", || answers.is_connected());
        Self {
            control: client.add_publication(control, 104).unwrap(),
            acks: client.add_subscription(control, 105).unwrap(),
            egress,
            _answers: answers,
            commit: Some(
                client
                    .add_counter(type_id::COMMIT_POSITION, &[0; 4], "Cluster commit-pos:")
                    .unwrap(),
            ),
            _recovery: client
                .add_counter(type_id::RECOVERY_STATE, &key, "Cluster recovery")
                .unwrap(),
            log: None,
            log_before: None,
            client,
            driver,
            fresh,
        }
    }

    /// A container with a recorder in it.
    pub(crate) fn container(&self, behave: Behave) -> (OurContainer, Receiver<String>) {
        let context = ServiceContext {
            cluster_dir: self.fresh.join("cluster"),
            ..ServiceContext::default()
        };
        let (tell, told) = channel();
        let service = Box::new(Recorder { tell, behave });
        (
            OurContainer::start(&self.driver.dir, context, service),
            told,
        )
    }

    /// A container that has started, and has acked it.
    pub(crate) fn started(&mut self, behave: Behave) -> (OurContainer, Receiver<String>) {
        let (container, told) = self.container(behave);
        let ack = self.ack();
        let expected = (0, 0, container.client_id);
        assert_eq!((ack.ack_id, ack.log_position, ack.relevant_id), expected);
        (container, told)
    }

    /// Opens another log from a position on, and has services join it.
    pub(crate) fn join(&mut self, position: i64, role: i32, is_startup: bool) {
        self.log_before = self.log.take();
        let mut channel =
            ChannelUri::parse("aeron:ipc?term-length=64k|mtu=1408|alias=log").unwrap();
        channel.set_initial_position(position, 0, 64 << 10).unwrap();
        let log = self
            .client
            .add_exclusive_publication(&channel.to_string(), 100)
            .unwrap();
        assert_eq!(log.position(), position);
        self.say(&JoinLog {
            log_position: position,
            max_log_position: LIVE,
            member_id: 3,
            log_session_id: log.session_id(),
            log_stream_id: 100,
            is_startup,
            role,
            is_standby: false,
            log_channel: &format!("aeron:ipc?session-id={}|alias=log", log.session_id()),
        });
        self.log = Some(log);
    }

    /// As [`Self::join`], up to the ack.
    pub(crate) fn joined(&mut self, position: i64, role: i32) {
        self.join(position, role, false);
        self.await_joined(position);
    }

    /// The next ack is that a log was joined: it says which, where Aeron's say -1.
    pub(crate) fn await_joined(&mut self, position: i64) {
        let ack = self.ack();
        assert_eq!(ack.log_position, position);
        assert!(ack.relevant_id >= 0, "{ack:?}");
    }

    /// Has services join a log that never comes.
    pub(crate) fn join_nothing(&self, position: i64) {
        self.say(&JoinLog {
            log_position: position,
            max_log_position: LIVE,
            member_id: 3,
            log_session_id: 1,
            log_stream_id: 100,
            is_startup: false,
            role: 0,
            is_standby: false,
            log_channel: "aeron:ipc?session-id=1|alias=log",
        });
    }

    /// Closes the log.
    pub(crate) fn end_log(&mut self) {
        self.log = None;
    }

    /// Appends to the log; it is not committed yet. Returns the position behind it.
    pub(crate) fn append(&mut self, parts: &[&[u8]]) -> i64 {
        let log = self.log.as_mut().unwrap();
        until("the log takes it", || log.offer_parts(parts).ok())
    }

    /// Appends one fragment of a message.
    pub(crate) fn append_fragment(&mut self, bytes: &[u8], flags: u8) -> i64 {
        let log = self.log.as_mut().unwrap();
        until("somebody reads the log", || {
            log.is_connected().then_some(())
        });
        let mut claim = log.try_claim(bytes.len()).unwrap();
        claim.payload().copy_from_slice(bytes);
        claim.set_flags(flags);
        claim.commit()
    }

    pub(crate) fn append_term(&mut self, app_version: i32) -> i64 {
        let position = self.log.as_ref().unwrap().position() + 96;
        let event = NewLeadershipTermEvent {
            leadership_term_id: TERM,
            log_position: position,
            timestamp: 1_000,
            term_base_log_position: 0,
            leader_member_id: 3,
            log_session_id: 0,
            time_unit: ClusterTimeUnit::Millis,
            app_version,
        };
        assert_eq!(self.append(&[&encode(&event)]), position);
        position
    }

    pub(crate) fn append_open(&mut self, id: i64) -> i64 {
        self.append(&[&encode(&SessionOpenEvent {
            leadership_term_id: TERM,
            correlation_id: 77,
            cluster_session_id: id,
            timestamp: 2_000 + id,
            response_stream_id: EGRESS.1,
            response_channel: EGRESS.0,
            encoded_principal: b"me",
        })])
    }

    pub(crate) fn append_close(&mut self, id: i64) -> i64 {
        self.append(&[&encode(&SessionCloseEvent {
            leadership_term_id: TERM,
            cluster_session_id: id,
            timestamp: 3_000 + id,
            close_reason: CloseReason::ClientAction,
        })])
    }

    pub(crate) fn append_timer(&mut self, correlation_id: i64, timestamp: i64) -> i64 {
        self.append(&[&encode(&TimerEvent {
            leadership_term_id: TERM,
            correlation_id,
            timestamp,
        })])
    }

    pub(crate) fn append_message(&mut self, id: i64, message: &[u8]) -> i64 {
        let header = session_header(id);
        self.append(&[&header, message])
    }

    pub(crate) fn commit(&self, position: i64) {
        self.commit.as_ref().unwrap().set(position);
    }

    /// Takes the commit counter away.
    pub(crate) fn drop_commit_counter(&mut self) {
        self.commit = None;
    }

    pub(crate) fn say(&self, message: &impl Message) {
        let bytes = encode(message);
        until("the service takes it", || self.control.offer(&bytes).ok());
    }

    pub(crate) fn terminate_at(&self, log_position: i64, ack_required: bool) {
        self.say(&ServiceTerminationPosition {
            log_position,
            ack_required,
        });
    }

    /// Asks for an ack at a position and waits for it: the service has come there, and to nothing committed later.
    pub(crate) fn sync(&mut self, log_position: i64) -> ServiceAck {
        self.say(&RequestServiceAck { log_position });
        let ack = self.ack();
        assert_eq!((ack.log_position, ack.relevant_id), (log_position, -1));
        ack
    }

    /// The service's next ack.
    pub(crate) fn ack(&mut self) -> ServiceAck {
        until("the service acks", || self.poll_ack())
    }

    /// What the service sends next, but for acks.
    pub(crate) fn asked(&mut self) -> Vec<u8> {
        until("the service asks for something", || {
            let mut asked = None;
            self.acks.poll(1, |message| {
                if !matches!(
                    ModuleControl::decode(message.payload),
                    Ok(ModuleControl::ServiceAck(_))
                ) {
                    asked = Some(message.payload.to_vec());
                }
            });
            asked
        })
    }

    /// The session that the service wants closed next.
    pub(crate) fn closing(&mut self) -> i64 {
        until("the service has a session closed", || {
            let mut closing = None;
            self.acks.poll(1, |message| {
                match ModuleControl::decode(message.payload).unwrap() {
                    ModuleControl::CloseSession(close) => closing = Some(close.cluster_session_id),
                    other => panic!("{other:?}"),
                }
            });
            closing
        })
    }

    pub(crate) fn poll_ack(&mut self) -> Option<ServiceAck> {
        let mut ack = None;
        self.acks.poll(1, |message| {
            match ModuleControl::decode(message.payload).unwrap() {
                ModuleControl::ServiceAck(one) => ack = Some(one),
                other => panic!("{other:?}"),
            }
        });
        ack
    }

    /// What the client of a session gets next.
    pub(crate) fn answer(&mut self) -> (SessionMessageHeader, String) {
        until("the service answers", || self.poll_answer())
    }

    pub(crate) fn poll_answer(&mut self) -> Option<(SessionMessageHeader, String)> {
        let mut answer = None;
        self.egress.poll(1, |message| {
            match EgressMessage::decode(message.payload).unwrap() {
                EgressMessage::SessionMessage(one) => {
                    let text = String::from_utf8(one.payload.to_vec()).unwrap();
                    answer = Some((one.header, text));
                }
                other => panic!("{other:?}"),
            }
        });
        answer
    }
}

pub(crate) fn session_header(id: i64) -> Vec<u8> {
    encode(&SessionMessageHeader {
        leadership_term_id: TERM,
        cluster_session_id: id,
        timestamp: 2_500 + id,
    })
}

fn encode(message: &impl Message) -> Vec<u8> {
    let mut bytes = vec![0; message.encoded_len()];
    message.encode(&mut bytes).unwrap();
    bytes
}

/// What the recorder's service does besides telling.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Behave {
    /// Fails in this callback.
    pub(crate) fails_in: &'static str,
    /// Sends that many messages when a session opens.
    pub(crate) greetings: usize,
    /// Idles for ever in messages.
    pub(crate) hangs: bool,
    /// Waits no longer for a client.
    pub(crate) timeout: Option<Duration>,
    /// Takes so long before it sends anything.
    pub(crate) thinks_for: Duration,
}

/// A service that tells of its callbacks and answers messages.
struct Recorder {
    tell: Sender<String>,
    behave: Behave,
}

impl Recorder {
    fn tell(&self, callback: &str, what: &str) -> Result<(), ServiceError> {
        let _ = self.tell.send(format!("{callback}{what}"));
        if self.behave.fails_in == callback {
            return Err("on purpose".into());
        }
        Ok(())
    }

    fn send(
        &self,
        cluster: &mut Cluster<'_>,
        session: ClientSession,
        text: &str,
    ) -> Result<(), ServiceError> {
        if let Some(timeout) = self.behave.timeout {
            thread::park_timeout(self.behave.thinks_for);
            let is_sent = session.offer_within(cluster, timeout, text.as_bytes())?;
            return self.tell("sent: ", &is_sent.to_string());
        }
        loop {
            match session.offer(cluster, text.as_bytes()) {
                Ok(1) => return self.tell("mocked", ""),
                Ok(_) => return Ok(()),
                Err(not_sent) if not_sent.is_retryable() => cluster.idle()?,
                Err(not_sent) => return self.tell("not sent: ", &not_sent.to_string()),
            }
        }
    }
}

impl ClusteredService for Recorder {
    fn on_start(&mut self, cluster: &mut Cluster<'_>) -> Result<(), ServiceError> {
        let silent = cluster.offer(b"too early");
        let callback = "on_start";
        assert_eq!(silent, Err(NotSent::NotAllowed { callback }));
        assert_eq!(cluster.schedule_timer(1, 1), silent);
        assert_eq!(cluster.cancel_timer(1), silent);
        self.tell("start", "")
    }

    fn on_session_open(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: ClientSession,
        timestamp: i64,
    ) -> Result<(), ServiceError> {
        assert_eq!(session.encoded_principal(cluster), Some(&b"me"[..]));
        let id = session.id();
        self.tell("open", &format!(" {id} @{timestamp}"))?;
        for number in 0..self.behave.greetings {
            self.send(cluster, session, &format!("hello {id}.{number}"))?;
        }
        Ok(())
    }

    fn on_session_close(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: ClientSession,
        timestamp: i64,
        reason: CloseReason,
    ) -> Result<(), ServiceError> {
        let left: Vec<i64> = cluster.client_sessions().map(ClientSession::id).collect();
        self.tell(
            "close",
            &format!(" {} {reason:?} @{timestamp}, left {left:?}", session.id()),
        )
    }

    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        let text = String::from_utf8_lossy(message);
        let id = session.map(ClientSession::id);
        self.tell("message", &format!(" {id:?} {text} @{timestamp}"))?;
        if self.behave.hangs {
            loop {
                cluster.idle()?;
            }
        }
        match session {
            Some(session) => self.send(cluster, session, &format!("re {text}")),
            None => Ok(()),
        }
    }

    fn on_timer_event(
        &mut self,
        cluster: &mut Cluster<'_>,
        correlation_id: i64,
        timestamp: i64,
    ) -> Result<(), ServiceError> {
        assert_eq!(cluster.time(), timestamp);
        self.tell("timer", &format!(" {correlation_id} @{timestamp}"))?;
        cluster.schedule_timer(correlation_id + 1, timestamp + 500)?;
        cluster.cancel_timer(correlation_id + 2)?;
        cluster.offer(b"to all")?;
        for refused in [
            cluster.schedule_timer(i64::MAX, 0),
            cluster.schedule_timer(0, i64::MAX),
            cluster.cancel_timer(i64::MAX),
        ] {
            let Err(NotSent::Timer { name }) = refused else {
                panic!("{refused:?}");
            };
            self.tell("refused ", name)?;
        }
        Ok(())
    }

    fn on_role_change(&mut self, _: &mut Cluster<'_>, role: Role) -> Result<(), ServiceError> {
        self.tell("role", &format!(" {role:?}"))
    }

    fn on_new_leadership_term_event(
        &mut self,
        cluster: &mut Cluster<'_>,
        event: &NewLeadershipTermEvent,
    ) -> Result<(), ServiceError> {
        assert_eq!(cluster.time_unit(), Some(event.time_unit));
        self.tell(
            "term",
            &format!(" {} @{}", event.leadership_term_id, cluster.log_position()),
        )
    }

    fn on_terminate(&mut self, _: &mut Cluster<'_>) -> Result<(), ServiceError> {
        self.tell("terminate", "")
    }
}

/// What was told so far.
pub(crate) fn told(receiver: &Receiver<String>) -> Vec<String> {
    receiver.try_iter().collect()
}

/// The next thing told.
pub(crate) fn next(receiver: &Receiver<String>) -> String {
    receiver.recv_timeout(TIMEOUT).unwrap()
}
