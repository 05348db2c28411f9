//! Tests of offers in flight during a leadership transfer. With a window, every message that was offered
//! successfully must be applied once and in order.

use super::*;

const PACE_NS: i64 = 100_000;

/// The controls and statistics that a test shares with its [`numbering`] client.
#[derive(Clone, Default)]
struct Stream {
    /// The maximum number of messages that the client offers.
    allowed: Shared,
    /// Setting this makes the client stop polling its egress for that many nanoseconds, while it
    /// keeps offering.
    deaf_ns: Shared,
    offered: Shared,
    answered: Shared,
    /// The numbers of messages that were applied earlier, and later, than their sequence number
    /// implies.
    early: Shared,
    late: Shared,
    /// The number of leader changes, and the number of those in which messages may have been lost.
    leaders: Shared,
    doubts: Shared,
}

/// A client that offers numbered messages at a steady rate. Some messages span several frames.
fn numbering(stream: Stream, aeron: Aeron, mut client: ClusterClient) -> impl Agent {
    let (mut due_ns, mut deaf_until_ns) = (0, 0);
    agent("streamer", move |cycle| {
        let now = cycle.now;
        cycle.wake.at(now.mono_ns + PACE_NS);
        let number = stream.offered.get();
        let is_due = number < stream.allowed.get() && now.mono_ns >= due_ns;
        let is_offered = is_due && client.offer(&message(number), now).is_ok();
        if is_offered {
            stream.offered.add(1);
            due_ns = now.mono_ns + PACE_NS;
        }
        if stream.deaf_ns.get() > 0 {
            deaf_until_ns = now.mono_ns + stream.deaf_ns.get();
            stream.deaf_ns.set(0);
        }
        let polled = (now.mono_ns >= deaf_until_ns).then(|| stream.poll(&mut client, &aeron, now));
        polled.unwrap_or(0) + usize::from(is_offered)
    })
}

fn message(number: i64) -> Vec<u8> {
    let words = if number % 37 == 0 { 400 } else { 1 };
    number.to_le_bytes().repeat(words)
}

impl Stream {
    fn poll(&self, client: &mut ClusterClient, aeron: &Aeron, now: Now) -> usize {
        let mut events = 0;
        let polled = client.poll(aeron, now, |event| {
            events += 1;
            self.doubts.add(i64::from(event.may_have_lost()));
            match event {
                ClientEvent::Message { payload, .. } => {
                    let word =
                        |at: usize| i64::from_le_bytes(*payload[at..].first_chunk().unwrap());
                    self.early.add(i64::from(word(0) < word(8)));
                    self.late.add(i64::from(word(0) > word(8)));
                    self.answered.add(1);
                }
                ClientEvent::NewLeader { .. } => self.leaders.add(1),
                _ => {}
            }
        });
        polled.unwrap();
        events
    }

    /// Starts the cluster and then the client, and waits for the first answers.
    fn start(mut stage: Stage, has_window: bool) -> (Stage, Self) {
        stage.log_channel = "aeron:udp?term-length=1m";
        stage.start_all();
        let context = ClusterContext {
            ingress_channel: "aeron:udp?term-length=256k".to_owned(),
            ..stage.context()
        };
        let stream = Self::default();
        stream.allowed.set(i64::MAX);
        let mut client = ClusterClient::new(context.clone()).unwrap();
        if has_window {
            client = client.with_window(1_024);
        }
        stage.start_client(context, |aeron, _| numbering(stream.clone(), aeron, client));
        stream.await_progress(&mut stage, 0);
        (stage, stream)
    }

    /// Waits until the client has seen this many leader changes, and then for more answers.
    #[track_caller]
    fn await_progress(&self, stage: &mut Stage, leaders: i64) {
        stage.until("it has its leader", |_| self.leaders.get() >= leaders);
        let enough = self.answered.get() + 100;
        stage.until("it is answered", |_| self.answered.get() >= enough);
    }

    #[track_caller]
    fn hand_over(&self, stage: &mut Stage, to: Option<usize>) {
        let leaders = self.leaders.get();
        stage.until("all follow", |it| it.are_settled(ALL));
        // The leader refuses a successor that has only just joined, and whose service is still behind.
        stage.pass(20 * MS);
        let to = to.map(|step| (stage.leader().unwrap() + step) as i32 % 3);
        stage.request_transfer(to).unwrap();
        self.await_progress(stage, leaders + 1);
    }

    #[track_caller]
    fn has_lost_nothing(&self, stage: &mut Stage) {
        let found = (self.lost(stage), self.early.get(), self.doubts.get());
        assert_eq!(found, (0, 0, 0), "lost, out of order, in doubt");
    }

    /// Stops the client, and returns how many of its messages were never applied.
    #[track_caller]
    fn lost(&self, stage: &mut Stage) -> i64 {
        self.allowed.set(0);
        stage.run_for(300 * MS);
        stage.settle();
        assert_eq!(self.late.get(), 0, "applied twice, or behind a later one");
        self.offered.get() - stage.count()
    }
}

#[test]
fn every_offer_is_applied_and_answered_once_and_in_order() {
    for (seed, loss_ppm, mode) in [
        (1, 0, ThreadingMode::OneCore),
        (2, 0, ThreadingMode::Dedicated),
        (3, 10_000, ThreadingMode::OneCore),
        (4, 10_000, ThreadingMode::Shared),
    ] {
        let mut stage = Stage::losing(seed, loss_ppm);
        stage.mode = mode;
        let (mut stage, stream) = Stream::start(stage, true);
        for to in [Some(1), None, Some(2), Some(2), None] {
            stream.hand_over(&mut stage, to);
        }
        stream.has_lost_nothing(&mut stage);
        assert_eq!(stream.answered.get(), stream.offered.get(), "seed {seed}");
    }
}

/// Transfers leadership while the client keeps offering but does not poll. The pause begins
/// `before_ms` before the request and lasts until the new leader has contacted the client.
fn hand_over_unheard(seed: u64, before_ms: u64) {
    let (mut stage, stream) = Stream::start(Stage::new(seed), true);
    stream.deaf_ns.set(((before_ms + 40) * MS).cast_signed());
    stage.run_for(before_ms * MS);
    stream.hand_over(&mut stage, None);
    stream.has_lost_nothing(&mut stage);
}

#[test]
fn a_new_leader_is_not_followed_before_the_old_one_is_read() {
    hand_over_unheard(5, 0);
}

/// The client stops polling, so its egress fills after 70 ms. By then the leader has announced the
/// transfer but is still serving. Its final message to the client is back pressured, and it must
/// retry it so that nothing is lost.
#[test]
fn the_final_handover_notice_is_retried_when_the_egress_is_back_pressured() {
    hand_over_unheard(10, 62);
}

#[test]
fn an_orderly_shutdown_of_the_leader_loses_nothing() {
    let (mut stage, stream) = Stream::start(Stage::new(6), true);
    let leader = stage.leader().unwrap();
    stage.terminate(leader);
    stream.await_progress(&mut stage, 1);
    stage.start(leader);
    stream.has_lost_nothing(&mut stage);
}

/// If the leader is killed, a client without a window must report that messages may have been lost. This holds
/// even if the leader has announced a transfer and its successor has contacted the client.
#[test]
fn a_client_reports_possible_loss_when_the_leader_is_killed() {
    for is_announced in [false, true] {
        let (mut stage, stream) = Stream::start(Stage::new(7), false);
        let leader = stage.leader().unwrap();
        if is_announced {
            stage.request_transfer(None).unwrap();
            stage.run_for(15 * MS);
        }
        stage.kill(leader);
        stream.await_progress(&mut stage, 1);
        stage.start(leader);
        assert!(stream.lost(&mut stage) > 0);
        assert_eq!(stream.doubts.get(), 1);
    }
}

/// Without a window, a session must not send the new leader the messages that the
/// old one missed. Such a client resends them itself, so they would be applied twice.
#[test]
fn nothing_is_sent_again_without_a_window() {
    let (mut stage, stream) = Stream::start(Stage::new(8), false);
    stream.deaf_ns.set(40 * MS as i64);
    stream.hand_over(&mut stage, None);
    assert!(stream.lost(&mut stage) > 0);
    assert_eq!(stream.doubts.get(), 1);
}

/// This client resends its request after a leader change, so the session must not send it to the
/// new leader as well.
#[test]
fn a_session_does_not_repeat_a_request_that_its_client_resends() {
    let mut stage = Stage::new(9);
    stage.log_channel = "aeron:udp?term-length=1m";
    stage.start_all();
    let context = stage.context();
    let answered = Shared::default();
    stage.start_script(context, "asker", asker(message, answered.clone()));
    for _ in 0..4 {
        let enough = answered.get() + 100;
        stage.until("it is answered", |_| answered.get() >= enough);
        let before = stage.request_transfer(None);
        stage.until("another leads", |it| ![None, before].contains(&it.leader()));
    }
}
