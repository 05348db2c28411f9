//! A stand-in for the consensus module, which a test drives step by step to exercise our service
//! container. It runs on our driver, so both ends of the protocol are our code.

use std::{
    sync::mpsc::{Receiver, Sender, channel},
    thread,
    time::Duration,
};

use taranis_cluster::{
    consensus::codecs::{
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

/// The channel and stream id of the sessions' egress.
const EGRESS: (&str, i32) = ("aeron:ipc?term-length=64k", 900);
pub(crate) const LIVE: i64 = i64::MAX;
pub(crate) const TERM: i64 = 4;

/// Our driver, together with the streams and counters of a consensus module.
pub(crate) struct ScriptedModule {
    control: Publication,
    acks: Subscription,
    egress: Subscription,
    /// The module's own egress publication, which is connected before a session opens (09 §6.3).
    /// Services publish to the same stream.
    _answers: Publication,
    commit: Option<Counter>,
    _recovery: Counter,
    log: Option<ExclusivePublication>,
    /// The previous log publication. It stays open until the next `join`.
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

    /// Starts a container with a `Recorder` service. Returns it with the receiver of the service's
    /// events.
    pub(crate) fn container(&self, behaviour: Behaviour) -> (OurContainer, Receiver<String>) {
        let context = ServiceContext {
            cluster_dir: self.fresh.join("cluster"),
            ..ServiceContext::default()
        };
        let (report, reported) = channel();
        let service = Box::new(Recorder { report, behaviour });
        (
            OurContainer::start(&self.driver.dir, context, service),
            reported,
        )
    }

    /// Starts a container and waits for its startup ack.
    pub(crate) fn started(&mut self, behaviour: Behaviour) -> (OurContainer, Receiver<String>) {
        let (container, reported) = self.container(behaviour);
        let ack = self.ack();
        let expected = (0, 0, container.client_id);
        assert_eq!((ack.ack_id, ack.log_position, ack.relevant_id), expected);
        (container, reported)
    }

    /// Opens a new log publication at `position`, and tells the service to join it.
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
        self.send_control(&JoinLog {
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

    /// Opens a new log publication at `position`, tells the service to join it, and waits for the
    /// ack.
    pub(crate) fn joined(&mut self, position: i64, role: i32) {
        self.join(position, role, false);
        self.await_joined(position);
    }

    /// Waits for the ack of a join. Our container identifies the log in the ack's `relevant_id`,
    /// whereas Aeron's container sends -1 there.
    pub(crate) fn await_joined(&mut self, position: i64) {
        let ack = self.ack();
        assert_eq!(ack.log_position, position);
        assert!(ack.relevant_id >= 0, "{ack:?}");
    }

    /// Tells the service to join a log that is never published.
    pub(crate) fn join_nothing(&self, position: i64) {
        self.send_control(&JoinLog {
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

    /// Appends a message to the log without committing it, and returns its end position.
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

    /// Closes the commit position counter.
    pub(crate) fn drop_commit_counter(&mut self) {
        self.commit = None;
    }

    pub(crate) fn send_control(&self, message: &impl Message) {
        let bytes = encode(message);
        until("the service takes it", || self.control.offer(&bytes).ok());
    }

    pub(crate) fn terminate_at(&self, log_position: i64, ack_required: bool) {
        self.send_control(&ServiceTerminationPosition {
            log_position,
            ack_required,
        });
    }

    /// Requests an ack at `log_position` and waits for it. The service has then applied the log
    /// exactly up to that position.
    pub(crate) fn sync(&mut self, log_position: i64) -> ServiceAck {
        self.send_control(&RequestServiceAck { log_position });
        let ack = self.ack();
        assert_eq!((ack.log_position, ack.relevant_id), (log_position, -1));
        ack
    }

    /// Waits for the service's next ack.
    pub(crate) fn ack(&mut self) -> ServiceAck {
        until("the service acks", || self.poll_ack())
    }

    /// Waits for the service's next message that is not an ack.
    pub(crate) fn await_request(&mut self) -> Vec<u8> {
        until("the service asks for something", || {
            let mut request = None;
            self.acks.poll(1, |message| {
                if !matches!(
                    ModuleControl::decode(message.payload),
                    Ok(ModuleControl::ServiceAck(_))
                ) {
                    request = Some(message.payload.to_vec());
                }
            });
            request
        })
    }

    /// Waits for the service's next request to close a session, and returns the session id.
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

    /// Waits for the next egress message to a client.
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

/// Options that control how the `Recorder` service behaves.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Behaviour {
    /// The name of the callback that returns an error.
    pub(crate) fails_in: &'static str,
    /// The number of messages to send when a session opens.
    pub(crate) greetings: usize,
    /// Whether the service idles forever in the message callback.
    pub(crate) hangs: bool,
    /// The maximum time to wait for a client to accept a message.
    pub(crate) timeout: Option<Duration>,
    /// Replaces `timeout` for the first message, which also waits for the publication to connect.
    pub(crate) first_timeout: Option<Duration>,
    /// The delay before each send. It applies only if `timeout` is set.
    pub(crate) send_delay: Duration,
}

/// A service that reports its callbacks to the test and answers messages.
struct Recorder {
    report: Sender<String>,
    behaviour: Behaviour,
}

impl Recorder {
    fn report(&self, callback: &str, what: &str) -> Result<(), ServiceError> {
        let _ = self.report.send(format!("{callback}{what}"));
        if self.behaviour.fails_in == callback {
            return Err("on purpose".into());
        }
        Ok(())
    }

    fn send(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: ClientSession,
        text: &str,
    ) -> Result<(), ServiceError> {
        if let Some(timeout) = self
            .behaviour
            .first_timeout
            .take()
            .or(self.behaviour.timeout)
        {
            thread::park_timeout(self.behaviour.send_delay);
            let is_sent = session.offer_within(cluster, timeout, text.as_bytes())?;
            return self.report("sent: ", &is_sent.to_string());
        }
        loop {
            match session.offer(cluster, text.as_bytes()) {
                Ok(1) => return self.report("mocked", ""),
                Ok(_) => return Ok(()),
                Err(not_sent) if not_sent.is_retryable() => cluster.idle()?,
                Err(not_sent) => return self.report("not sent: ", &not_sent.to_string()),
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
        self.report("start", "")
    }

    fn on_session_open(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: ClientSession,
        timestamp: i64,
    ) -> Result<(), ServiceError> {
        assert_eq!(session.encoded_principal(cluster), Some(&b"me"[..]));
        let id = session.id();
        self.report("open", &format!(" {id} @{timestamp}"))?;
        for number in 0..self.behaviour.greetings {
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
        self.report(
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
        self.report("message", &format!(" {id:?} {text} @{timestamp}"))?;
        if self.behaviour.hangs {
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
        self.report("timer", &format!(" {correlation_id} @{timestamp}"))?;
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
            self.report("refused ", name)?;
        }
        Ok(())
    }

    fn on_role_change(&mut self, _: &mut Cluster<'_>, role: Role) -> Result<(), ServiceError> {
        self.report("role", &format!(" {role:?}"))
    }

    fn on_new_leadership_term_event(
        &mut self,
        cluster: &mut Cluster<'_>,
        event: &NewLeadershipTermEvent,
    ) -> Result<(), ServiceError> {
        assert_eq!(cluster.time_unit(), Some(event.time_unit));
        self.report(
            "term",
            &format!(" {} @{}", event.leadership_term_id, cluster.log_position()),
        )
    }

    fn on_terminate(&mut self, _: &mut Cluster<'_>) -> Result<(), ServiceError> {
        self.report("terminate", "")
    }
}

/// Returns the events that the service has reported so far.
pub(crate) fn reported(receiver: &Receiver<String>) -> Vec<String> {
    receiver.try_iter().collect()
}

/// Waits for the next event that the service reports.
pub(crate) fn next(receiver: &Receiver<String>) -> String {
    receiver.recv_timeout(TIMEOUT).unwrap()
}
