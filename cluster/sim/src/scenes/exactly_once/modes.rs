//! Crosses every kind of client with every way to lose a leader or a session, while a message is
//! applied and its response is lost.

use super::*;

#[derive(Clone, Copy, Debug)]
enum Mode {
    Plain,
    PlainOnOneSession,
    /// It begins with a session that is already open.
    PlainFromSession,
    /// The cluster's rules are not strict.
    PlainUncounted,
    AtLeastOnce,
    AtLeastOnceOnOneSession,
    ExactlyOnce,
    ExactlyOnceOnOneSession,
    Window,
}

#[derive(Clone, Copy, Debug)]
enum Loss {
    /// The session continues with the next leader.
    LeaderDies,
    /// The cluster times the session out.
    ClientIsCutOff,
    /// The client gives the session up.
    MajorityIsAway,
    ClusterRestarts,
}

/// What a client tells its application.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum News {
    /// A response, with the number of messages that the service had applied.
    Answer(i64),
    ResponseLost,
    OutcomeUnknown,
    Reconnected {
        resends_request: bool,
    },
    Closed,
}

enum Client {
    Connecting,
    Current(Box<ClusterClient>),
    Closed,
}

struct Application {
    mode: Mode,
    client: Client,
    ids: Receiver<i64>,
    unsent: Option<Vec<u8>>,
    news: Sender<News>,
}

impl Application {
    fn poll(&mut self, link: &mut Link, now: Now) -> Result<(), ClusterError> {
        let next = || Some(Tally::request(self.ids.try_recv().ok()?, false, 0));
        self.unsent = self.unsent.take().or_else(next);
        let tell = |news| self.news.send(news).unwrap();
        let answered = |bytes: &[u8]| tell(News::Answer(Tally::decode(bytes).unwrap().sum));
        let reconnected = |resends_request| tell(News::Reconnected { resends_request });
        match (&mut self.client, self.mode) {
            (Client::Connecting, _) => {
                if let Some(session) = link.connect.poll(&link.aeron, now)? {
                    self.client = Client::Current(Box::new(session.into()));
                }
            }
            (Client::Current(client), mode) => {
                let has_window = matches!(mode, Mode::Window);
                if has_window {
                    self.unsent.take_if(|it| client.offer(it, now).is_ok());
                } else {
                    self.unsent.take().inspect(|it| client.begin(it, now));
                }
                let handler = |event: ClientEvent<'_>| match event {
                    ClientEvent::Message { payload, .. } if has_window => answered(payload),
                    ClientEvent::ResponsesLost { .. } => tell(News::ResponseLost),
                    ClientEvent::Reconnected(it) => reconnected(it.resends_request),
                    _ => {}
                };
                match client.poll(&link.aeron, now, handler) {
                    Err(ClusterError::OutcomeUnknown) => tell(News::OutcomeUnknown),
                    polled => polled?.into_iter().for_each(answered),
                }
            }
            (Client::Closed, _) => {}
        }
        Ok(())
    }
}

fn start(stage: &mut Stage, mode: Mode) -> (Sender<i64>, Receiver<News>) {
    let (context, ids, news) = (context(stage), channel(), channel());
    let client = ClusterClient::new(context.clone()).unwrap();
    let client = match mode {
        Mode::Plain | Mode::PlainUncounted => Some(client),
        Mode::AtLeastOnce => Some(client.at_least_once()),
        Mode::AtLeastOnceOnOneSession => Some(client.at_least_once().without_reconnection()),
        Mode::PlainOnOneSession => Some(client.without_reconnection()),
        Mode::ExactlyOnce => Some(client.exactly_once()),
        Mode::ExactlyOnceOnOneSession => Some(client.exactly_once().without_reconnection()),
        Mode::Window => Some(client.with_window(4)),
        Mode::PlainFromSession => None,
    };
    let mut application = Application {
        mode,
        client: client.map_or(Client::Connecting, |it| Client::Current(Box::new(it))),
        ids: ids.1,
        unsent: None,
        news: news.0,
    };
    stage.start_script(context, "application", move |link, cycle| {
        cycle.wake.at(cycle.now.mono_ns + MS as i64);
        if let Err(error) = application.poll(link, cycle.now) {
            assert!(matches!(error, ClusterError::Closed { .. }), "{error}");
            application.news.send(News::Closed).unwrap();
            application.client = Client::Closed;
        }
        0
    });
    (ids.0, news.1)
}

/// Returns the news up to the end of the pending message.
fn outcome(stage: &mut Stage, news: &Receiver<News>) -> Vec<News> {
    let mut all = Vec::new();
    stage.until("the message has ended", |_| {
        all.extend(news.try_iter());
        all.iter().any(|it| !matches!(it, News::Reconnected { .. }))
    });
    all
}

fn inflict(stage: &mut Stage, loss: Loss, leader: usize) {
    let links = |stage: &mut Stage, act: fn(_, _) -> Act| {
        let client = stage.client.host;
        for member in ALL.map(|it| stage.host(it)) {
            stage.act(act(client, member));
            stage.act(act(member, client));
        }
    };
    let killed = match loss {
        Loss::LeaderDies => vec![leader],
        Loss::ClientIsCutOff => vec![],
        Loss::MajorityIsAway => vec![leader, (leader + 1) % 3],
        Loss::ClusterRestarts => ALL.to_vec(),
    };
    killed.iter().for_each(|it| stage.kill(*it));
    stage.mend_wire();
    if killed.is_empty() {
        links(stage, Act::Cut);
    }
    if !matches!(loss, Loss::LeaderDies) {
        stage.run_for(8_000 * MS);
    }
    links(stage, Act::Heal);
    killed.iter().for_each(|it| stage.start(*it));
}

fn cross_with_all_losses(mode: Mode, with_session: &[News], without_session: &[News]) {
    use Loss::{ClientIsCutOff, ClusterRestarts, LeaderDies, MajorityIsAway};
    for loss in [LeaderDies, ClientIsCutOff, MajorityIsAway, ClusterRestarts] {
        let mut stage = stage();
        stage.set = |it| it.cluster.context.session_timeout = Nanos(1_000_000_000);
        if matches!(mode, Mode::PlainUncounted) {
            stage.set = |it| {
                it.cluster.context.session_timeout = Nanos(1_000_000_000);
                it.cluster.context.rules = Rules::Mixed;
            };
        }
        stage.set_client = |it| it.driver.image_liveness_timeout = Nanos(2_000_000_000);
        stage.start_all();
        let (ids, news) = start(&mut stage, mode);
        ids.send(1).unwrap();
        assert_eq!(outcome(&mut stage, &news), [News::Answer(1)]);

        let leader = stage.settle();
        let before = stage.counter(leader, COMMIT_POSITION);
        stage.lose_egress();
        ids.send(2).unwrap();
        stage.until("it is committed", |it| {
            it.counter(leader, COMMIT_POSITION) > before
        });
        inflict(&mut stage, loss, leader);
        let expected = match loss {
            LeaderDies => with_session,
            ClientIsCutOff | MajorityIsAway | ClusterRestarts => without_session,
        };
        let mut reported = outcome(&mut stage, &news);
        if reported.len() < expected.len() {
            reported.push(stage.receive("the new session is reported", &news));
        }
        assert_eq!(reported, expected, "{mode:?} {loss:?}");

        let applied = match expected.last() {
            Some(News::Closed) => continue,
            Some(News::Answer(applied)) => *applied,
            _ => 2,
        };
        ids.send(3).unwrap();
        let last = outcome(&mut stage, &news);
        assert_eq!(last, [News::Answer(applied + 1)], "{mode:?} {loss:?}");
    }
}

#[test]
fn every_kind_of_client_keeps_its_promise_after_every_loss() {
    use News::{Answer, Closed, Reconnected};
    let (once, twice) = (Answer(2), Answer(3));
    let [kept, resent] = [false, true].map(|resends_request| Reconnected { resends_request });
    for (mode, with_session, without_session) in [
        (Mode::Plain, once, &[kept, once][..]),
        (Mode::PlainOnOneSession, once, &[Closed]),
        (Mode::PlainFromSession, once, &[kept, once]),
        (Mode::AtLeastOnce, twice, &[resent, twice]),
        (Mode::AtLeastOnceOnOneSession, twice, &[Closed]),
        (Mode::ExactlyOnce, once, &[kept, once]),
        (Mode::ExactlyOnceOnOneSession, once, &[Closed]),
        (Mode::Window, once, &[once, kept]),
    ] {
        cross_with_all_losses(mode, &[with_session], without_session);
    }
}

#[test]
fn a_request_is_not_sent_again_after_any_loss_if_the_cluster_does_not_count() {
    let kept = News::Reconnected {
        resends_request: false,
    };
    let unknown = News::OutcomeUnknown;
    cross_with_all_losses(Mode::PlainUncounted, &[unknown], &[unknown, kept]);
}
