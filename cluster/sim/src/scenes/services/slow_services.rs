//! Tests of the leader's back pressure on clients that are faster than a service (09 §19.4 L 5).

use std::cell::Cell;

use taranis_transport::{client::ImageHandlers, log::Fragment};

use super::*;
use taranis_cluster::{
    client::PROTOCOL_VERSION,
    consensus::codecs::{
        EgressMessage, EventCode,
        ingress::{SessionConnectRequest, SessionKeepAlive},
    },
};

const COST_4_MS: i64 = 4_000_000;
const BATCH: i64 = 5_000;

thread_local! {
    /// The virtual time, which the clients' agent keeps for the service.
    static NOW_NS: Cell<i64> = const { Cell::new(0) };
    static COST_NS: Cell<i64> = const { Cell::new(0) };
    /// The additional cost of the next message.
    static PAUSE_NS: Cell<i64> = const { Cell::new(0) };
    /// The time that the callbacks have taken. Each ends at the first reading of the clock after its cost.
    static BUSY_NS: Cell<i64> = const { Cell::new(0) };
}

/// The simulator runs no service within another one's callback, so only the leader's takes time. It answers
/// only the messages that begin with 1.
fn slow(counting: Counting) -> Service {
    handling(counting, |counting, cluster, session, time, message| {
        if cluster.role() == Role::Leader {
            let (began_ns, cost_ns) = (NOW_NS.get(), COST_NS.get() + PAUSE_NS.take());
            while NOW_NS.get() < began_ns + cost_ns {
                cluster.idle()?;
            }
            BUSY_NS.set(BUSY_NS.get() + NOW_NS.get() - began_ns);
        }
        if message[0] == 1 {
            return counting.on_session_message(cluster, session, time, message);
        }
        counting.count.add(1);
        Ok(())
    })
}

/// Returns a fixture with a slow service, and a log that holds a whole batch.
fn slow_stage(cost_ns: i64, set: fn(&mut NodeSettings)) -> Stage {
    COST_NS.set(cost_ns);
    // While a callback idles, time advances only by duty cycles, so short ones would make the tests slow.
    let mut stage = Stage::in_world(1, |world| world.turn = Delay::between(4_000, 8_000));
    (stage.mode, stage.log_channel) = (ThreadingMode::Dedicated, "aeron:udp?term-length=4m");
    (stage.service, stage.set) = (slow, set);
    stage
}

/// Tells the service the time, and has the calling agent run often enough for that.
fn keep_time(cycle: &mut Cycle<'_>) {
    let now_ns = cycle.now.mono_ns;
    NOW_NS.set(now_ns);
    let interval_ns = (COST_NS.get() / 4).clamp(25_000, 1_000_000);
    cycle.wake.at(now_ns + interval_ns);
}

/// Two sessions. The first sends batches, and the second has one request at a time once a batch has begun.
#[derive(Clone, Default)]
struct Clients {
    sessions: Shared,
    unsent: Shared,
    /// The second session's longest wait, including the current one.
    longest_ns: Shared,
}

impl Clients {
    fn start(stage: &mut Stage) -> Self {
        let (clients, mut context) = (Self::default(), stage.context());
        "aeron:udp?term-length=4m".clone_into(&mut context.ingress_channel);
        let second = Connect::new(context.clone(), stage.client_now()).unwrap();
        stage.start_client(context, |aeron, first| {
            clients.clone().agent(aeron, [first, second])
        });
        stage.until("both are connected", |_| clients.sessions.get() == 2);
        clients
    }

    fn agent(self, aeron: Aeron, mut connects: [Connect; 2]) -> impl Agent {
        let (mut sessions, mut has_begun, mut sent_ns) = (Vec::new(), false, None);
        agent("clients", move |cycle| {
            let now = cycle.now;
            keep_time(cycle);
            if let Some(connect) = connects.get_mut(sessions.len()) {
                sessions.extend(connect.poll(&aeron, now).unwrap());
                self.sessions.set(sessions.len() as i64);
                return 0;
            }
            has_begun |= self.unsent.get() > 0;
            while self.unsent.get() > 0 && sessions[0].offer(&[0; 100], now).is_ok() {
                self.unsent.add(-1);
            }
            if has_begun && sent_ns.is_none() && sessions[1].offer(&[1; 100], now).is_ok() {
                sent_ns = Some(now.mono_ns);
            }
            let waited_ns = now.mono_ns - sent_ns.unwrap_or(now.mono_ns);
            self.longest_ns.set(self.longest_ns.get().max(waited_ns));
            let mut on_egress = |egress: Egress<'_>| {
                // A request to an earlier leader may be lost.
                sent_ns.take_if(|_| !matches!(egress, Egress::Session { .. }));
            };
            let poll = |session: &mut ClusterSession| session.poll(now, &mut on_egress).unwrap();
            sessions.iter_mut().map(poll).sum()
        })
    }

    /// Runs for three seconds beyond a stall, and asserts that the service was busy and the second session served.
    #[track_caller]
    fn assert_served(&self, stage: &mut Stage, stall_ns: u64) {
        let (leader, began_ns) = (stage.leader(), stage.now_ns());
        BUSY_NS.set(0);
        stage.run_for(stall_ns + 3 * SECOND_NS);
        let [longest_ns, busy_ns] = [self.longest_ns.get(), BUSY_NS.get()].map(i64::cast_unsigned);
        let (cost_ns, free_ns) = (COST_NS.get(), stage.now_ns() - began_ns - stall_ns);
        assert!(longest_ns < stall_ns + SECOND_NS, "{cost_ns}: {longest_ns}");
        assert!(busy_ns > free_ns * 9 / 10, "{cost_ns}: {busy_ns}");
        assert_eq!(stage.leader(), leader);
    }
}

#[test]
fn beside_a_flood_a_second_client_waits_under_a_second_and_the_service_stays_busy() {
    for cost_ns in [100_000, 1_000_000, COST_4_MS, 20_000_000] {
        let (mut stage, _) = slow_stage(cost_ns, be_patient).started();
        let clients = Clients::start(&mut stage);
        clients.unsent.set(i64::MAX);
        clients.assert_served(&mut stage, 0);
    }
}

#[test]
fn a_batch_that_begins_while_the_leaders_disk_stalls_is_held_back() {
    let (mut stage, leader) = slow_stage(COST_4_MS, be_patient).started();
    let clients = Clients::start(&mut stage);
    stage.stall_disk(leader, 300 * MS);
    clients.unsent.set(BATCH);
    clients.assert_served(&mut stage, 300 * MS);
}

#[test]
fn a_batch_that_begins_while_the_leaders_network_stalls_is_held_back() {
    let (mut stage, leader) = slow_stage(COST_4_MS, be_patient).started();
    let clients = Clients::start(&mut stage);
    stage.set_links(leader, Act::Cut);
    clients.unsent.set(BATCH);
    stage.run_for(300 * MS);
    stage.set_links(leader, Act::Heal);
    clients.assert_served(&mut stage, 300 * MS);
}

#[test]
fn a_batch_is_held_back_during_a_long_callback_of_one_of_two_services() {
    let mut stage = slow_stage(COST_4_MS, |settings| {
        be_patient(settings);
        settings.cluster.context.service_count = 2;
    });
    stage.start_with_second_services(ALL, |_| Idle);
    stage.settle();
    let clients = Clients::start(&mut stage);
    PAUSE_NS.set(1_500_000_000);
    clients.unsent.set(BATCH);
    clients.assert_served(&mut stage, 1_500 * MS);
}

#[test]
fn a_batch_is_held_back_by_a_new_leader_and_across_a_snapshot() {
    let (mut stage, leader) = slow_stage(COST_4_MS, be_patient).started();
    let clients = Clients::start(&mut stage);
    clients.unsent.set(i64::MAX);
    stage.run_for(SECOND_NS);
    stage.transfer_to((leader + 1) % 3);
    stage.run_for(200 * MS);
    clients.longest_ns.set(0);
    assert!(stage.request_snapshot().is_some());
    clients.assert_served(&mut stage, 500 * MS);
    assert_eq!(stage.snapshots((leader + 1) % 3).len(), 1);
}

/// Runs two sessions on one publication, as Aeron's Java client does with `isIngressExclusive(false)`. The
/// first sends a batch, and both send keep-alives. `open` counts the sessions that are open.
fn sharing_clients(aeron: Aeron, ingress: &str, open: Shared) -> impl Agent + use<> {
    let egress = format!("aeron:udp?endpoint=10.0.0.{CLIENT}:9020|term-length=64k");
    let ingress = format!("aeron:udp?endpoint={ingress}|term-length=4m");
    let mut adding = (
        aeron.async_add_publication(&ingress, 101).unwrap(),
        (aeron.async_add_subscription(&egress, 102, ImageHandlers::default())).unwrap(),
    );
    let (mut publication, mut subscription, mut sessions) = (None, None, Vec::new());
    let (mut requests, mut unsent, mut keep_alive_ns) = (0, BATCH, 0);
    agent("clients", move |cycle| {
        assert!(!aeron.is_closed());
        keep_time(cycle);
        publication = publication.take().or_else(|| adding.0.poll().unwrap());
        subscription = subscription.take().or_else(|| adding.1.poll().unwrap());
        let (Some(publication), Some(subscription)) = (&publication, &mut subscription) else {
            return 0;
        };
        let request = SessionConnectRequest {
            correlation_id: requests,
            response_stream_id: 102,
            version: PROTOCOL_VERSION,
            response_channel: &egress,
            encoded_credentials: &[],
            client_info: "",
        };
        requests += i64::from(requests < 2 && publication.offer(&request.to_vec()).is_ok());
        if let [(leadership_term_id, cluster_session_id), _] = sessions[..] {
            let header = SessionMessageHeader {
                leadership_term_id,
                cluster_session_id,
                timestamp: 0,
            };
            while unsent > 0
                && publication
                    .offer(&[header.to_vec(), vec![0; 100]].concat())
                    .is_ok()
            {
                unsent -= 1;
            }
        }
        if cycle.now.mono_ns >= keep_alive_ns {
            keep_alive_ns = cycle.now.mono_ns + 100_000_000;
            for &(leadership_term_id, cluster_session_id) in &sessions {
                let keep_alive = SessionKeepAlive {
                    leadership_term_id,
                    cluster_session_id,
                };
                let _ = publication.offer(&keep_alive.to_vec());
            }
        }
        subscription.poll(10, |fragment: Fragment<'_>| {
            match EgressMessage::decode(fragment.payload) {
                Ok(EgressMessage::SessionEvent(event)) if event.code == EventCode::Ok => {
                    sessions.push((event.leadership_term_id, event.cluster_session_id));
                    open.add(1);
                }
                Ok(EgressMessage::SessionEvent(_)) => open.add(-1),
                _ => {}
            }
        })
    })
}

#[test]
fn a_session_stays_open_behind_the_batch_of_another_that_shares_its_ingress() {
    let stage = slow_stage(COST_4_MS, |settings| {
        be_patient(settings);
        settings.cluster.context.session_timeout = Nanos(1_000_000_000);
    });
    let ((mut stage, leader), open) = (stage.started(), Shared::default());
    let ingress = stage.members.get(leader as i32).unwrap().ingress.clone();
    stage.start_client(stage.context(), |aeron, _| {
        sharing_clients(aeron, &ingress, open.clone())
    });
    stage.until("both are open", |_| open.get() == 2);
    stage.run_for(3 * SECOND_NS);
    assert!((500..BATCH).contains(&stage.count_of(leader)));
    assert_eq!(open.get(), 2);
}

#[test]
fn distant_members_with_a_short_heartbeat_timeout_take_all_messages_for_an_idle_service() {
    let mut stage = slow_stage(0, |settings| {
        let cluster = &mut settings.cluster.context;
        cluster.leader_heartbeat_timeout = Nanos(1_000_000_000);
        cluster.election_timeout = Nanos(1_000_000_000);
        // The transport's window must not be the limit.
        cluster.log_channel = "aeron:udp?term-length=4m|rcv-wnd=2m|so-rcvbuf=2m".to_owned();
    });
    stage.set_delay(&ALL, &ALL, 70 * MS);
    let leader = stage.start_all();
    let clients = Clients::start(&mut stage);
    let mut send_for_a_second = || {
        let before = stage.count_of(leader);
        for step in 0..1_000 {
            // Even an idle service is now and then kept from its core.
            if step % 50 == 0 {
                PAUSE_NS.set(5_000_000);
            }
            // What the ingress refuses is dropped.
            clients.unsent.set(8);
            stage.run_for(MS);
        }
        stage.count_of(leader) - before
    };
    let applied = [(); 3].map(|()| send_for_a_second());
    assert!(applied[1] > 7_900 && applied[2] > 7_900, "{applied:?}");
    assert_eq!(stage.leader(), Some(leader));
}
