//! Tests of a service that is slower than its clients (09 §19.4 L 5).

use std::cell::Cell;

use super::*;

const FLOOD_NS: i64 = 4 * SECOND_NS.cast_signed();

thread_local! {
    /// The virtual time, which the clients' agent keeps for the service.
    static NOW_NS: Cell<i64> = const { Cell::new(0) };
    static COST_NS: Cell<i64> = const { Cell::new(0) };
    /// The time that the callbacks have taken. Each ends at the first reading of the clock after its cost.
    static BUSY_NS: Cell<i64> = const { Cell::new(0) };
}

/// The simulator runs no service within another one's callback, so only the leader's takes time.
fn slow(counting: Counting) -> Service {
    handling(counting, |counting, cluster, session, time, message| {
        let began_ns = NOW_NS.get();
        while cluster.role() == Role::Leader && NOW_NS.get() < began_ns + COST_NS.get() {
            cluster.idle()?;
        }
        BUSY_NS.set(BUSY_NS.get() + NOW_NS.get() - began_ns);
        counting.on_session_message(cluster, session, time, message)
    })
}

/// What the clients have seen during the flood.
#[derive(Clone, Default)]
struct Seen {
    longest_ns: Shared,
    is_over: Shared,
}

/// Runs two sessions. The first floods the cluster, and the second has one request at a time.
fn clients(aeron: Aeron, mut connects: [Connect; 2], seen: Seen) -> impl Agent {
    let (mut sessions, mut began_ns, mut sent_ns) = (Vec::new(), None, None);
    agent("clients", move |cycle| {
        let now = cycle.now;
        NOW_NS.set(now.mono_ns);
        cycle
            .wake
            .at(now.mono_ns + COST_NS.get().min(MS.cast_signed()) / 4);
        if let Some(connect) = connects.get_mut(sessions.len()) {
            sessions.extend(connect.poll(&aeron, now).unwrap());
            return 0;
        }
        if now.mono_ns - *began_ns.get_or_insert(now.mono_ns) > FLOOD_NS {
            seen.is_over.set(1);
            return 0;
        }
        while sessions[0].offer(&[0; 100], now).is_ok() {}
        if sent_ns.is_none() && sessions[1].offer(&[1; 100], now).is_ok() {
            sent_ns = Some(now.mono_ns);
        }
        let waited_ns = now.mono_ns - sent_ns.unwrap_or(now.mono_ns);
        seen.longest_ns.set(seen.longest_ns.get().max(waited_ns));
        let mut on_egress = |egress: Egress<'_>| {
            if let Egress::Message { payload, .. } = egress {
                sent_ns.take_if(|_| payload.ends_with(&[1]));
            }
        };
        let poll = |session: &mut ClusterSession| session.poll(now, &mut on_egress).unwrap();
        sessions.iter_mut().map(poll).sum()
    })
}

#[test]
fn beside_a_flood_a_second_client_waits_under_a_second_and_the_service_stays_busy() {
    for cost_ns in [100_000, 1_000_000, 4_000_000, 20_000_000] {
        COST_NS.set(cost_ns);
        let mut stage = Stage::with_service(slow);
        (stage.mode, stage.log_channel) = (ThreadingMode::Dedicated, "aeron:udp?term-length=4m");
        stage.set = |settings| {
            let cluster = &mut settings.cluster.context;
            cluster.leader_heartbeat_timeout = Nanos(10 * SECOND_NS.cast_signed());
            cluster.startup_canvass_timeout = Nanos(20 * SECOND_NS.cast_signed());
        };
        let (leader, seen) = (stage.start_all(), Seen::default());
        let mut context = stage.context();
        "aeron:udp?term-length=1m".clone_into(&mut context.ingress_channel);
        let second = Connect::new(context.clone(), stage.client_now()).unwrap();
        stage.start_client(context, |aeron, first| {
            clients(aeron, [first, second], seen.clone())
        });
        stage.until("the flood is over", |_| seen.is_over.get() == 1);

        let (longest_ns, busy_ns) = (seen.longest_ns.get(), BUSY_NS.take());
        assert!(
            longest_ns < SECOND_NS.cast_signed(),
            "{cost_ns}: {longest_ns}"
        );
        assert!(busy_ns > FLOOD_NS * 9 / 10, "{cost_ns}: {busy_ns}");
        assert_eq!(stage.leader(), Some(leader));
    }
}
