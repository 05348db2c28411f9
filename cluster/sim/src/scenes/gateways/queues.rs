//! A client that stops reading delays no other, and gets its messages in order or loses its session.

use super::*;
use taranis_cluster::node::simulated::internals::sections;

/// A request: the number of responses of 1 KiB, and what follows them.
type Request = (u16, Then);

#[derive(Clone, Copy, Debug)]
enum Then {
    Nothing,
    Close,
    TooLong,
    Offer,
}

/// Numbers the responses to each request from 0.
fn flooding() -> Service {
    handling(Idle, |_, cluster, session, _, message| {
        let session = session.unwrap();
        let count = u16::from_le_bytes([message[0], message[1]]);
        let response = |number: u16| number.to_le_bytes().repeat(512);
        (0..count).try_for_each(|number| session.send(cluster, &response(number)))?;
        match [Then::Nothing, Then::Close, Then::TooLong, Then::Offer][usize::from(message[2])] {
            Then::Nothing => {}
            Then::Close => session.close(cluster)?,
            Then::TooLong => {
                session.send(cluster, &[0; 100_000])?;
                session.send(cluster, &response(count))?;
            }
            Then::Offer => {
                let timeout = std::time::Duration::from_secs(5);
                session.offer_within(cluster, timeout, &response(count))?;
            }
        }
        Ok(())
    })
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Heard {
    Response(u16),
    Event(String),
    Ended,
}

enum Command {
    Send(Request),
    Read(bool),
}

/// Two clients, which keep their sessions alive even while they do not read.
fn two_clients(
    clients: [ClusterClient; 2],
    commands: Receiver<(usize, Command)>,
    news: Sender<(usize, Heard)>,
) -> impl Script {
    let mut clients = clients.map(|client| (client, true));
    move |link, cycle| {
        let (now, mut work) = (cycle.now, 0);
        cycle.wake.at(now.mono_ns + MS as i64);
        let is_ready = clients.iter_mut().all(|it| it.0.session().is_some());
        for (at, command) in commands.try_iter().take(usize::from(is_ready)) {
            let (client, reads) = &mut clients[at];
            match command {
                Command::Send((count, then)) => {
                    let [low, high] = count.to_le_bytes();
                    client.offer(&[low, high, then as u8], now).unwrap();
                }
                Command::Read(wanted) => *reads = wanted,
            }
        }
        for (at, (client, reads)) in clients.iter_mut().enumerate().filter(|it| it.1.1) {
            let mut tell = |heard| {
                news.send((at, heard)).unwrap();
                work += 1;
            };
            let polled = client.poll(&link.aeron, now, |event| match event {
                ClientEvent::Message { payload, .. } => {
                    let number = u16::from_le_bytes([payload[0], payload[1]]);
                    tell(Heard::Response(number));
                }
                ClientEvent::Session { detail, .. } => tell(Heard::Event(detail.to_owned())),
                _ => {}
            });
            if polled.is_err() {
                tell(Heard::Ended);
                *reads = false;
            }
        }
        work
    }
}

struct Scene {
    stage: Stage,
    commands: Sender<(usize, Command)>,
    receiver: Receiver<(usize, Heard)>,
    heard: [Vec<Heard>; 2],
}

impl Scene {
    fn start(set: fn(&mut NodeSettings)) -> Self {
        let mut stage = Stage::with_service(|_| flooding());
        stage.set = set;
        stage.set_client = |it| it.driver.image_liveness_timeout = Nanos(1_000_000_000);
        stage.start_all();
        let (context, commands, heard) = (stage.context(), channel(), channel());
        let clients = [201, 202].map(|egress_stream_id| {
            let context = ClusterContext {
                egress_stream_id,
                new_leader_timeout: Some(Nanos(500_000_000)),
                ..context.clone()
            };
            ClusterClient::new(context).unwrap().without_reconnection()
        });
        let script = two_clients(clients, commands.1, heard.0);
        stage.start_script(context, "clients", script);
        Self {
            stage,
            commands: commands.0,
            receiver: heard.1,
            heard: Default::default(),
        }
    }

    fn command(&self, at: usize, command: Command) {
        self.commands.send((at, command)).unwrap();
    }

    /// Has a client stop reading, and then send a request.
    fn stall(&mut self, at: usize, request: Request) {
        self.command(at, Command::Read(false));
        self.command(at, Command::Send(request));
        self.stage.run_for(200 * MS);
    }

    /// Lets a client read until it has heard `last`, and returns all that it has heard.
    #[track_caller]
    fn read_until(&mut self, at: usize, last: &Heard) -> Vec<Heard> {
        self.command(at, Command::Read(true));
        self.stage.until("it has heard all", |_| {
            self.receiver
                .try_iter()
                .for_each(|(at, it)| self.heard[at].push(it));
            self.heard[at].contains(last)
        });
        std::mem::take(&mut self.heard[at])
    }

    /// Asserts that the second client is answered within 20 ms.
    #[track_caller]
    fn assert_served(&mut self) {
        let since_ns = self.stage.now_ns();
        self.command(1, Command::Send((3, Then::Nothing)));
        assert_eq!(self.read_until(1, &Heard::Response(2)), responses(3));
        assert!(self.stage.now_ns() - since_ns < 20 * MS);
    }

    /// Asserts that a client hears some of its responses without a gap, and then loses its session.
    #[track_caller]
    fn assert_cut_off(&mut self, at: usize, of: u16) {
        let mut heard = self.read_until(at, &Heard::Ended);
        heard.retain(|it| matches!(it, Heard::Response(_)));
        assert!(heard.len() < usize::from(of));
        assert_eq!(heard, responses(heard.len() as u16));
    }
}

fn responses(count: u16) -> Vec<Heard> {
    (0..count).map(Heard::Response).collect()
}

#[test]
fn a_client_that_does_not_read_delays_no_other_and_later_gets_everything_in_order() {
    let mut scene = Scene::start(|_| {});
    scene.stall(0, (1_000, Then::TooLong));
    scene.assert_served();
    let mut heard = scene.read_until(0, &Heard::Response(1_000));
    let error = heard.remove(1_000);
    let names_length = matches!(&error, Heard::Event(it) if it.contains("100000 bytes"));
    assert!(names_length, "{error:?}");
    assert_eq!(heard, responses(1_001));
}

#[test]
fn neither_an_offer_nor_the_close_of_the_session_overtakes_the_queue() {
    let mut scene = Scene::start(|_| {});
    scene.command(0, Command::Send((1_000, Then::Offer)));
    let heard = scene.read_until(0, &Heard::Response(1_000));
    assert_eq!(heard, responses(1_001));
    scene.stall(0, (1_000, Then::Close));
    let heard = scene.read_until(0, &Heard::Ended);
    assert_eq!(heard[..1_000], responses(1_000));
}

#[test]
fn only_the_session_whose_queue_overflows_is_closed() {
    let mut scene = Scene::start(|it| sections(it).output.session_queue_length = Bytes(512 << 10));
    scene.stall(0, (1_000, Then::Nothing));
    scene.assert_served();
    scene.assert_cut_off(0, 1_000);
    scene.stage.settle();
}

#[test]
fn a_client_whose_queue_overflows_in_a_burst_learns_that_its_session_is_closed() {
    let mut scene = Scene::start(|it| sections(it).output.session_queue_length = Bytes(512 << 10));
    scene.stall(0, (1_000, Then::Nothing));
    let heard = scene.read_until(0, &Heard::Ended);
    let closed = Heard::Event("SERVICE_ACTION".to_owned());
    assert!(heard.contains(&closed), "{:?}", heard.iter().rev().nth(1));
}

#[test]
fn beyond_the_total_the_longest_queue_is_dropped_and_not_the_one_that_grows() {
    let mut scene = Scene::start(|it| sections(it).output.total_queue_length = Bytes(1 << 20));
    scene.stall(0, (900, Then::Nothing));
    scene.stall(1, (400, Then::Nothing));
    assert_eq!(scene.read_until(1, &Heard::Response(399)), responses(400));
    scene.assert_cut_off(0, 900);
}
