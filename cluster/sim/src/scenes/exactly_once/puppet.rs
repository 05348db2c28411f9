//! A client that a test steers request by request.

use super::*;

type Command = Box<dyn FnOnce(&mut Hand, Now) + Send>;

/// What the test's commands act on.
pub(super) struct Hand {
    aeron: Aeron,
    pub(super) client: Option<ClusterClient>,
    /// Earlier clients, which keep their sessions.
    earlier: Vec<ClusterClient>,
    /// The client is not polled until this time.
    deaf_until_ns: i64,
}

/// The test's handle to the client.
pub(super) struct Puppet {
    commands: Sender<Command>,
    outcomes: Receiver<Result<Vec<u8>, ClusterError>>,
    /// Whether each new leader or session has lost offers.
    losses: Receiver<bool>,
}

/// Returns a stage whose members will run a [`Tally`].
pub(super) fn stage() -> Stage {
    Stage::with_service(|_| Box::new(Tally::default()))
}

/// Starts members with these settings and a client, and returns the leader too.
pub(super) fn started(set: fn(&mut NodeSettings)) -> (Stage, Puppet, usize) {
    let mut stage = stage();
    stage.set = set;
    let (leader, client) = (stage.start_all(), Puppet::start(&mut stage));
    (stage, client, leader)
}

/// Returns the settings of a client that gives its session up after a second without a leader.
pub(super) fn context(stage: &Stage) -> ClusterContext {
    ClusterContext {
        message_timeout: Nanos(1_000_000_000),
        new_leader_timeout: Some(Nanos(1_000_000_000)),
        keep_alive_interval: Nanos(100_000_000),
        ..stage.context()
    }
}

impl Puppet {
    pub(super) fn start(stage: &mut Stage) -> Self {
        Self::start_with(stage, context(stage))
    }

    pub(super) fn start_with(stage: &mut Stage, context: ClusterContext) -> Self {
        let client = ClusterClient::new(context.clone()).unwrap().exactly_once();
        let (commands, outcomes, losses) = (channel::<Command>(), channel(), channel());
        stage.start_client(context, |aeron, _| {
            let mut hand = Hand {
                aeron,
                client: Some(client),
                earlier: Vec::new(),
                deaf_until_ns: i64::MIN,
            };
            agent("puppet", move |cycle| {
                let (now, mut work) = (cycle.now, 0);
                cycle.wake.at(now.mono_ns + MS as i64);
                while let Ok(command) = commands.1.try_recv() {
                    command(&mut hand, now);
                    work += 1;
                }
                for client in &mut hand.earlier {
                    client.poll(&hand.aeron, now, |_| {}).unwrap();
                }
                let listens = now.mono_ns >= hand.deaf_until_ns;
                if let Some(client) = hand.client.as_mut().filter(|_| listens) {
                    let polled = client.poll(&hand.aeron, now, |event| {
                        if let ClientEvent::NewLeader { .. } | ClientEvent::Reconnected(_) = event {
                            losses.0.send(event.may_have_lost()).unwrap();
                        }
                    });
                    if let Some(outcome) = polled.map(|it| it.map(<[u8]>::to_vec)).transpose() {
                        outcomes.0.send(outcome).unwrap();
                    }
                }
                work
            })
        });
        Self {
            commands: commands.0,
            outcomes: outcomes.1,
            losses: losses.1,
        }
    }

    pub(super) fn command(&self, command: impl FnOnce(&mut Hand, Now) + Send + 'static) {
        self.commands.send(Box::new(command)).unwrap();
    }

    /// Goes on with a further client.
    pub(super) fn add(&self, context: ClusterContext) {
        let new = ClusterClient::new(context).unwrap().exactly_once();
        self.command(|hand, _| hand.earlier.extend(hand.client.replace(new)));
    }

    pub(super) fn stop_polling_for(&self, ns: u64) {
        self.command(move |hand, now| hand.deaf_until_ns = now.mono_ns + ns.cast_signed());
    }

    pub(super) fn begin(&self, request: Vec<u8>) {
        self.command(move |hand, now| hand.client.as_mut().unwrap().begin(&request, now));
    }

    pub(super) fn offer(&self, message: Vec<u8>) {
        self.command(move |hand, now| {
            hand.client.as_mut().unwrap().offer(&message, now).unwrap();
        });
    }

    /// Begins a request, and waits until the leader has committed it or a part of it.
    pub(super) fn begin_and_commit(&self, stage: &mut Stage, request: Vec<u8>) {
        let leader = stage.settle();
        let before = stage.counter(leader, COMMIT_POSITION);
        self.begin(request);
        stage.until("it is committed", |it| {
            it.counter(leader, COMMIT_POSITION) > before
        });
    }

    /// Has a request answered, throws the answer away, and then does not poll for `ns`.
    pub(super) fn lose_answer_and_pause(&self, stage: &mut Stage, id: i64, ns: u64) {
        self.begin(Tally::request(id, false, 0));
        self.command(|hand, now| {
            let client = hand.client.as_mut().unwrap();
            assert_eq!(client.poll(&hand.aeron, now, |_| {}).unwrap(), None);
        });
        self.stop_polling_for(ns);
        stage.run_for(20 * MS);
        self.command(|hand, now| {
            let session = hand.client.as_mut().unwrap().session().unwrap();
            assert_eq!(session.poll(now, |_| {}).unwrap(), 1);
        });
    }

    #[track_caller]
    pub(super) fn outcome(&self, stage: &mut Stage) -> Result<Vec<u8>, ClusterError> {
        stage.receive("the client has news", &self.outcomes)
    }

    /// Takes the outcomes that have arrived.
    pub(super) fn outcomes(&self) -> impl Iterator<Item = Result<Vec<u8>, ClusterError>> {
        self.outcomes.try_iter()
    }

    /// Waits for the next change of leader or session, and returns whether it has lost offers.
    #[track_caller]
    pub(super) fn has_lost(&self, stage: &mut Stage) -> bool {
        stage.receive("the client has news", &self.losses)
    }

    /// Waits for the answer to request `id`, and asserts that `sum` requests were applied, once.
    #[track_caller]
    pub(super) fn expect(&self, stage: &mut Stage, last_id: i64, sum: i64) {
        let answer = Tally::decode(&self.outcome(stage).unwrap());
        let answer = answer.map(|it| (it.last_id, it.sum, it.twice));
        assert_eq!(answer, Some((last_id, sum, 0)));
    }

    /// Makes a request that closes its session, and asserts that it is applied but has no answer.
    #[track_caller]
    pub(super) fn ask_to_close(&self, stage: &mut Stage, id: i64) {
        self.begin(Tally::request(id, true, 0));
        let outcome = self.outcome(stage);
        let is_applied = matches!(outcome, Err(ClusterError::AppliedUnanswered));
        assert!(is_applied, "{outcome:?}");
    }

    /// Has a request committed, loses its answer, and restarts all members from a snapshot.
    pub(super) fn lose_answer_and_restart(&self, stage: &mut Stage, id: i64) {
        stage.lose_egress();
        self.begin_and_commit(stage, Tally::request(id, false, 0));
        stage.snapshot(&ALL);
        stage.kill_each(ALL);
        stage.mend_wire();
        stage.start_all();
    }

    #[track_caller]
    pub(super) fn ask(&self, stage: &mut Stage, id: i64, sum: i64) {
        self.begin(Tally::request(id, false, 0));
        self.expect(stage, id, sum);
    }
}
