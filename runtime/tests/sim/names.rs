//! Tests of simulated name resolution, with hosts that change address and a slow name server.

use std::path::PathBuf;

use crossbeam_channel::unbounded;
use taranis_runtime::{
    agent::WorkStatus,
    io::{BlockingOp, BlockingOps, Outcome, completions},
    sim::{Delay, HostId, Settings, Simulation},
};

use crate::script::{SECOND_NS, Script, at, bind, ip, start};

/// Submits blocking operations in one duty cycle. Returns the outcomes that arrive within ten
/// seconds, in order of completion.
fn outcomes(
    simulation: &mut Simulation,
    host: HostId,
    blocking_ops: Vec<BlockingOp>,
) -> Vec<Outcome> {
    let (tx, rx) = unbounded();
    let mut blocking_ops = Some(blocking_ops);
    let agent = Script::agent(move |cycle| {
        for blocking_op in blocking_ops.take().into_iter().flatten() {
            BlockingOps::of(cycle).ask(blocking_op).unwrap();
        }
        for completion in completions::drain(cycle.mail) {
            tx.send(completion.outcome).unwrap();
        }
        Ok(WorkStatus::Worked(0))
    });
    start(simulation, "asks", host, vec![agent]);
    simulation.run_for(10 * SECOND_NS);
    rx.try_iter().collect()
}

#[test]
fn a_slow_name_server_delays_no_other_blocking_op() {
    let mut settings = Settings::seeded(3);
    settings.unknown_name = Delay::between(5 * SECOND_NS, 5 * SECOND_NS + 1);
    let mut simulation = Simulation::new(settings);
    let host = simulation.add_host("one", &[ip(1)]);
    let path = PathBuf::from("/made");
    let unknown = BlockingOp::Resolve {
        host: "nobody".to_owned(),
    };
    let blocking_ops = vec![unknown, BlockingOp::CreateDirectory { path }];
    let outcomes = outcomes(&mut simulation, host, blocking_ops);
    assert!(
        matches!(outcomes[..], [Outcome::Done, Outcome::Failed(_)]),
        "{outcomes:?}"
    );
}

#[test]
fn a_moved_host_has_only_its_new_address_and_its_name_resolves_to_it() {
    let mut simulation = Simulation::new(Settings::seeded(4));
    let hosts = [1, 2].map(|host| simulation.add_host(&format!("host{host}"), &[ip(host)]));
    simulation.move_host(hosts[0], &[ip(9)]);
    let lookup = BlockingOp::Resolve {
        host: "host1".to_owned(),
    };
    let blocking_ops = vec![lookup, bind(at(1, 7)), bind(at(9, 7))];
    let [mut found, mut refused, mut bound] = [false; 3];
    for outcome in outcomes(&mut simulation, hosts[0], blocking_ops) {
        match outcome {
            Outcome::Addresses(addresses) => found = addresses == [ip(9)],
            Outcome::Failed(failure) => refused = failure.errno == libc::EADDRNOTAVAIL,
            Outcome::Socket(socket) => bound = socket.local_address() == at(9, 7),
            other => panic!("{other:?}"),
        }
    }
    assert!(found && refused && bound, "{found} {refused} {bound}");
    // Another host can take over the old address.
    simulation.move_host(hosts[1], &[ip(1)]);
}
