//! Tests of clients that connect while the leader changes or is slow, or whose Aeron client closes.

use super::*;
use taranis_cluster::node::simulated::internals::{self, add_agent};

/// Admits each client this many milliseconds after its request.
#[derive(Default)]
struct Slow<const MS: i64>(BTreeMap<i64, i64>);

impl<const MS: i64> Authenticator for Slow<MS> {
    fn on_connect_request(&mut self, id: i64, _: &[u8], now_ms: i64) {
        self.0.insert(id, now_ms + MS);
    }

    fn on_connected_session(&mut self, id: i64, now_ms: i64) -> Verdict {
        if now_ms < self.0[&id] {
            return Verdict::Undecided;
        }
        Verdict::Authenticated(Vec::new())
    }
}

/// Lets a client begin to connect to a cluster that admits it after `MS`. Returns the leader too.
fn begin_slow_connect<const MS: i64>() -> (Stage, usize) {
    let mut stage = Stage::new(1);
    stage.prepare = |builder| {
        builder.set_cluster_access_control(AccessControl {
            authenticator: Some(Box::new(Slow::<MS>::default())),
            ..AccessControl::default()
        });
    };
    let leader = stage.start_all();
    stage.call(0);
    stage.calls.left.set(1);
    (stage, leader)
}

/// Returns the number of a leader's sessions, including those that are still connecting.
fn sessions(stage: &Stage, leader: usize) -> usize {
    let counters = stage.counters(leader);
    let all = counters.iter();
    all.filter(|it| it.type_id() == type_id::CLUSTER_SESSION)
        .count()
}

#[test]
fn a_client_that_is_redirected_to_a_dead_leader_finds_the_next_one() {
    let (mut stage, leader) = Stage::new(1).started();
    stage.kill(leader);
    stage.call(1);
}

/// The leader discards the request when it steps down, and the client's publication to it stays
/// connected.
#[test]
fn a_request_that_meets_an_election_is_repeated() {
    let (mut stage, leader) = begin_slow_connect::<300>();
    stage.until("the request is there", |stage| sessions(stage, leader) == 1);
    stage.until("another leads", |stage| {
        let now_leading = stage.leader();
        if now_leading == Some(leader) {
            stage.request_transfer(None);
        }
        now_leading.is_some_and(|it| it != leader)
    });
    assert_eq!(stage.count(), 0);
    stage.until("it is answered", |stage| stage.calls.left.get() == 0);
}

#[test]
fn repeated_connect_requests_to_a_slow_leader_open_one_session() {
    let (mut stage, leader) = begin_slow_connect::<3_500>();
    stage.until("it is answered", |stage| {
        assert!(sessions(stage, leader) <= 1);
        stage.calls.left.get() == 0
    });
}

#[test]
fn a_reconnector_continues_on_a_new_aeron_client() {
    let (mut stage, _) = Stage::new(1).started();
    let mut machine = Machine::new(&mut stage.cluster.simulation, "mover", CLIENT + 1);
    let mut context = stage.context();
    context.egress_channel = format!("aeron:udp?endpoint=10.0.0.{}:0", CLIENT + 1);
    let mut client = ClusterClient::new(context).unwrap();
    client.begin(&[0; 8], stage.cluster.simulation.now_of(machine.host));
    let (reconnections, answered) = (Shared::default(), Shared::default());
    let settings = configs::driver();
    let started = machine.start(&mut stage.cluster.simulation, &settings, |builder| {
        builder.add_driver(&settings)?;
        let mut aerons = Vec::new();
        for role in ["client", "other-client"] {
            let (aeron, conductor) = internals::connect(builder, &settings, role)?;
            add_agent(builder, role, Box::new(conductor));
            aerons.push(aeron);
        }
        let (reconnections, answered) = (reconnections.clone(), answered.clone());
        // It makes one request through each Aeron client, and closes each after its response.
        let mover = agent("mover", move |cycle| {
            let Some(aeron) = aerons.last() else {
                return 0;
            };
            let polled = client.poll(aeron, cycle.now, |event| {
                if let ClientEvent::Reconnected(reconnection) = event {
                    assert!(reconnection.why.contains("media driver"), "{reconnection}");
                    reconnections.add(1);
                }
            });
            if polled.unwrap().is_some() {
                answered.add(1);
                aerons.pop().unwrap().close();
                client.begin(&[0; 8], cycle.now);
            }
            0
        });
        add_agent(builder, "mover", Box::new(mover));
        Ok(())
    });
    started.unwrap();
    stage.until("both are answered", |_| answered.get() == 2);
    assert_eq!(reconnections.get(), 1);
}
