//! Tests that the simulated network behaves like Linux.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use crossbeam_channel::{Receiver, Sender, unbounded};
use taranis_runtime::{
    agent::{Agent, WorkStatus},
    cycle::Cycle,
    io::{
        BlockingOp, BlockingOps, Interest, Multicast, Outcome, Socket, SocketOptions, completions,
    },
    mem::Region,
    sim::{Act, Delay, Fate, HostId, MILLION, Settings, SimAction, Simulation},
};

use crate::script::{SECOND_NS, Script, at, ip, start};

#[derive(Clone, Debug, PartialEq, Eq)]
enum SocketEvent {
    Bound(SocketAddr),
    Got(SocketAddr, Vec<u8>),
    Moved(usize),
    Failed(i32),
}

/// Returns an agent that binds a socket, calls `then` with it once, and reports every event.
fn endpoint(
    local: SocketAddr,
    options: SocketOptions,
    tx: Sender<SocketEvent>,
    then: impl FnOnce(&mut Cycle<'_>, Socket) + Send + 'static,
) -> Box<dyn Agent> {
    let mut then = Some(then);
    let mut bind = Some(BlockingOp::Bind { local, options });
    Script::agent(move |cycle| {
        if let Some(bind) = bind.take() {
            BlockingOps::of(cycle).ask(bind).unwrap();
        }
        for datagram in completions::datagrams(cycle.mail) {
            let got = SocketEvent::Got(datagram.from, datagram.bytes.to_vec());
            tx.send(got).unwrap();
        }
        let completions: Vec<_> = completions::drain(cycle.mail).collect();
        for completion in completions {
            match completion.outcome {
                Outcome::Socket(token) => {
                    tx.send(SocketEvent::Bound(token.local_address())).unwrap();
                    let socket = Socket::adopt(cycle.net, token, Interest::Receive).unwrap();
                    if let Some(then) = then.take() {
                        then(cycle, socket);
                    }
                }
                Outcome::Moved(bytes) => tx.send(SocketEvent::Moved(bytes)).unwrap(),
                Outcome::Failed(failure) => tx.send(SocketEvent::Failed(failure.errno)).unwrap(),
                Outcome::Done => {}
                other => panic!("{other:?}"),
            }
        }
        Ok(WorkStatus::Worked(0))
    })
}

struct Net {
    simulation: Simulation,
    hosts: [HostId; 3],
    processes: u32,
}

impl Net {
    fn new(change: impl FnOnce(&mut Settings)) -> Self {
        let mut settings = Settings::seeded(11);
        change(&mut settings);
        let mut simulation = Simulation::new(settings);
        let hosts = [1, 2, 3].map(|host| simulation.add_host(&format!("{host}"), &[ip(host)]));
        Self {
            simulation,
            hosts,
            processes: 0,
        }
    }

    /// Starts an agent on host 1, 2 or 3 that binds a socket and calls `then` with it. Returns the
    /// channel on which the agent reports its socket's events.
    fn endpoint(
        &mut self,
        host: u8,
        local: SocketAddr,
        options: &SocketOptions,
        then: impl FnOnce(&mut Cycle<'_>, Socket) + Send + 'static,
    ) -> Receiver<SocketEvent> {
        let (tx, seen) = unbounded();
        let agent = endpoint(local, options.clone(), tx, then);
        let name = format!("endpoint{}", self.processes);
        self.processes += 1;
        let host = self.hosts[usize::from(host) - 1];
        start(&mut self.simulation, &name, host, vec![agent]);
        self.simulation.run_for(2_000_000);
        seen
    }

    fn listen(&mut self, host: u8, port: u16) -> Receiver<SocketEvent> {
        self.endpoint(host, at(host, port), &SocketOptions::UNICAST, |_, _| {})
    }
}

fn all(seen: &Receiver<SocketEvent>) -> Vec<SocketEvent> {
    seen.try_iter().collect()
}

fn payloads(seen: &Receiver<SocketEvent>) -> Vec<Vec<u8>> {
    let got = seen.try_iter().filter_map(|seen| match seen {
        SocketEvent::Got(_, bytes) => Some(bytes),
        SocketEvent::Bound(_) | SocketEvent::Moved(_) | SocketEvent::Failed(_) => None,
    });
    got.collect()
}

#[test]
fn addresses_and_ports_belong_to_one_socket_of_one_host() {
    let mut net = Net::new(|_| {});
    let plain = SocketOptions::UNICAST;
    assert_eq!(all(&net.listen(1, 7)), [SocketEvent::Bound(at(1, 7))]);
    let any = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 7));
    let taken = [net.listen(1, 7), net.endpoint(1, any, &plain, |_, _| {})];
    net.simulation.run_for(SECOND_NS);
    for seen in taken {
        assert_eq!(all(&seen), [SocketEvent::Failed(libc::EADDRINUSE)]);
    }
    assert_eq!(all(&net.listen(2, 7)), [SocketEvent::Bound(at(2, 7))]);
    let foreign = net.endpoint(1, at(2, 8), &plain, |_, _| {});
    assert_eq!(all(&foreign), [SocketEvent::Failed(libc::EADDRNOTAVAIL)]);
    let ports = [net.listen(3, 0), net.listen(3, 0)].map(|seen| all(&seen));
    assert_ne!(ports[0], ports[1]);
    let loopback = SocketAddr::from((Ipv4Addr::LOCALHOST, 7));
    let own = net.endpoint(1, loopback, &plain, |_, _| {});
    assert_eq!(all(&own), [SocketEvent::Bound(loopback)]);
}

#[test]
fn a_bind_waits_a_moment_for_an_address_in_use() {
    let mut net = Net::new(|_| {});
    let (tx, first) = unbounded();
    let first_there = endpoint(at(1, 7), SocketOptions::UNICAST, tx, |_, _| {});
    let process = start(
        &mut net.simulation,
        "first",
        net.hosts[0],
        vec![first_there],
    );
    net.simulation.run_for(2_000_000);
    assert_eq!(all(&first), [SocketEvent::Bound(at(1, 7))]);
    let second = net.listen(1, 7);
    assert_eq!(all(&second), []);
    net.simulation.act(Act::Kill(process));
    net.simulation.run_for(10_000_000);
    assert_eq!(all(&second), [SocketEvent::Bound(at(1, 7))]);
}

#[test]
fn a_socket_that_was_dropped_or_released_frees_its_port() {
    let mut net = Net::new(|_| {});
    net.endpoint(1, at(1, 7), &SocketOptions::UNICAST, |cycle, socket| {
        socket.release(cycle.net);
    });
    assert_eq!(all(&net.listen(1, 7)), [SocketEvent::Bound(at(1, 7))]);
    let dropping = Script::agent({
        let mut is_submitted = false;
        move |cycle| {
            if !std::mem::replace(&mut is_submitted, true) {
                BlockingOps::of(cycle)
                    .ask(crate::script::bind(at(1, 8)))
                    .unwrap();
            }
            // Dropping the token closes the socket.
            completions::drain(cycle.mail).for_each(drop);
            Ok(WorkStatus::Worked(0))
        }
    });
    start(
        &mut net.simulation,
        "dropping",
        net.hosts[0],
        vec![dropping],
    );
    net.simulation.run_for(2_000_000);
    assert_eq!(all(&net.listen(1, 8)), [SocketEvent::Bound(at(1, 8))]);
}

#[test]
fn a_full_send_buffer_fails_all_later_sends_with_eagain() {
    let mut net = Net::new(|_| {});
    let there = net.listen(2, 7);
    let small = SocketOptions {
        send_buffer_bytes: 4096,
        ..SocketOptions::UNICAST
    };
    let here = net.endpoint(1, at(1, 7), &small, |cycle, socket| {
        for number in 0..8 {
            let sent = socket.send_copy(cycle.net, &[number; 1024], Some(at(2, 7)));
            sent.unwrap();
        }
    });
    let seen = all(&here);
    let ends = &seen[1..];
    let moved = ends
        .iter()
        .take_while(|seen| **seen == SocketEvent::Moved(1024));
    let moved = moved.count();
    let refused = &ends[moved..];
    assert!((4..8).contains(&moved), "{seen:?}");
    assert_eq!(refused, vec![SocketEvent::Failed(libc::EAGAIN); 8 - moved]);
    assert_eq!(payloads(&there).len(), moved);
}

#[test]
fn a_full_receive_buffer_drops_what_comes() {
    let mut net = Net::new(|_| {});
    let small = SocketOptions {
        receive_buffer_bytes: 4 * (1024 + 256),
        ..SocketOptions::UNICAST
    };
    let there = net.endpoint(2, at(2, 7), &small, |_, _| {});
    net.endpoint(1, at(1, 7), &SocketOptions::UNICAST, |cycle, socket| {
        for number in 0..100 {
            let sent = socket.send_copy(cycle.net, &[number; 1024], Some(at(2, 7)));
            sent.unwrap();
        }
    });
    let got = payloads(&there);
    assert!((4..100).contains(&got.len()), "{} arrived", got.len());
    assert!(got.is_sorted(), "in order");
}

#[test]
fn a_connected_socket_receives_only_from_its_peer() {
    let mut net = Net::new(|_| {});
    let connected = SocketOptions {
        connect: Some(at(2, 7)),
        ..SocketOptions::UNICAST
    };
    let here = net.endpoint(1, at(1, 7), &connected, |cycle, socket| {
        socket.send_copy(cycle.net, &[1], None).unwrap();
    });
    assert_eq!(
        all(&here),
        [SocketEvent::Bound(at(1, 7)), SocketEvent::Moved(1)]
    );
    net.endpoint(3, at(3, 7), &SocketOptions::UNICAST, |cycle, socket| {
        socket.send_copy(cycle.net, &[2], Some(at(1, 7))).unwrap();
    });
    assert_eq!(all(&here), []);
    net.endpoint(2, at(2, 7), &SocketOptions::UNICAST, |cycle, socket| {
        socket.send_copy(cycle.net, &[3], Some(at(1, 7))).unwrap();
    });
    assert_eq!(all(&here), [SocketEvent::Got(at(2, 7), vec![3])]);
}

/// Returns the error numbers of sends to a closed port, one in each millisecond.
fn errors_of_refused_sends(is_limited: bool, for_ns: u64) -> Vec<i32> {
    let mut net = Net::new(|_| {});
    SimAction::LimitRefusals(is_limited).apply(&mut net.simulation);
    let options = SocketOptions {
        connect: Some(at(2, 7)),
        ..SocketOptions::UNICAST
    };
    let (tx, rx) = unbounded();
    let (mut socket, mut next_ns) = (None, 0);
    let mut bind = Some(BlockingOp::Bind {
        local: at(1, 7),
        options,
    });
    let agent = Script::agent(move |cycle| {
        if let Some(bind) = bind.take() {
            BlockingOps::of(cycle).ask(bind).unwrap();
        }
        for completion in completions::drain(cycle.mail) {
            match completion.outcome {
                Outcome::Socket(token) => {
                    socket = Some(Socket::adopt(cycle.net, token, Interest::Receive).unwrap());
                }
                Outcome::Failed(failure) => tx.send(failure.errno).unwrap(),
                _ => tx.send(0).unwrap(),
            }
        }
        if let (Some(socket), true) = (socket, cycle.now.mono_ns >= next_ns) {
            socket.send_copy(cycle.net, &[1], None).unwrap();
            next_ns = cycle.now.mono_ns + 1_000_000;
        }
        Ok(WorkStatus::Worked(0))
    });
    start(&mut net.simulation, "connected", net.hosts[0], vec![agent]);
    net.simulation.run_for(for_ns);
    rx.try_iter().collect()
}

#[test]
fn a_send_to_a_closed_port_fails_the_next_send_of_a_connected_socket() {
    let errors = errors_of_refused_sends(false, 3_500_000);
    assert_eq!(errors[..3], [0, libc::ECONNREFUSED, 0]);
}

#[test]
fn limited_refusals_come_in_a_burst_of_six_and_then_once_per_second() {
    let errors = errors_of_refused_sends(true, 2_500_000_000);
    assert_eq!(errors.iter().filter(|it| **it != 0).count(), 6 + 2);
}

#[test]
fn a_multicast_datagram_reaches_the_group_members_on_all_hosts() {
    let mut net = Net::new(|_| {});
    let group = IpAddr::V4(Ipv4Addr::new(224, 20, 30, 39));
    let options = |host: u8| SocketOptions {
        reuse_address: true,
        multicast: Some(Multicast {
            join: Some(group),
            interface: ip(host),
            interface_index: 0,
            ttl: 0,
        }),
        ..SocketOptions::UNICAST
    };
    let to = SocketAddr::new(group, 7);
    let members: Vec<_> = [1, 1, 2]
        .into_iter()
        .map(|host| net.endpoint(host, to, &options(host), |_, _| {}))
        .collect();
    let non_member = net.listen(3, 7);
    net.endpoint(
        1,
        at(1, 9),
        &SocketOptions::UNICAST,
        move |cycle, socket| {
            socket.send_copy(cycle.net, b"all", Some(to)).unwrap();
        },
    );
    for member in &members {
        let expected = [
            SocketEvent::Bound(to),
            SocketEvent::Got(at(1, 9), b"all".to_vec()),
        ];
        assert_eq!(all(member), expected);
    }
    assert_eq!(payloads(&non_member), Vec::<Vec<u8>>::new());
}

/// As on Linux, multicast group membership is per interface, so a datagram sent to a group over
/// loopback reaches no other host.
#[test]
fn what_is_sent_to_a_group_over_loopback_stays_on_its_host() {
    let mut net = Net::new(|_| {});
    let group = IpAddr::V4(Ipv4Addr::new(224, 20, 30, 39));
    let on = |interface| SocketOptions {
        reuse_address: true,
        multicast: Some(Multicast {
            join: Some(group),
            interface,
            interface_index: 0,
            ttl: 0,
        }),
        ..SocketOptions::UNICAST
    };
    let (to, localhost) = (SocketAddr::new(group, 7), Ipv4Addr::LOCALHOST.into());
    let members = [(1, localhost), (1, ip(1)), (2, localhost)];
    let members =
        members.map(|(host, interface)| net.endpoint(host, to, &on(interface), |_, _| {}));
    let any = SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), 9);
    net.endpoint(1, any, &on(localhost), move |cycle, socket| {
        socket.send_copy(cycle.net, b"here", Some(to)).unwrap();
    });
    let heard = members.map(|member| payloads(&member).len());
    assert_eq!(heard, [1, 0, 0]);
}

#[test]
fn segments_arrive_as_datagrams_with_and_without_segmentation_offload() {
    for without_segments_ppm in [0, MILLION] {
        let mut net = Net::new(|settings| {
            settings.sockets.without_segments_ppm = without_segments_ppm;
        });
        let there = net.listen(2, 7);
        let region = Region::heap(4096);
        let bytes: Vec<u8> = (0..250).collect();
        region.write(0, &bytes).unwrap();
        let here = net.endpoint(
            1,
            at(1, 7),
            &SocketOptions::UNICAST,
            move |cycle, socket| {
                let span = region.span(0, 250).unwrap();
                let sent = socket.send_segments(cycle.net, span, 100, Some(at(2, 7)));
                sent.unwrap();
            },
        );
        assert!(all(&here).contains(&SocketEvent::Moved(250)));
        let expected: Vec<_> = bytes.chunks(100).map(<[u8]>::to_vec).collect();
        assert_eq!(payloads(&there), expected);
    }
}

#[test]
fn links_duplicate_reorder_and_drop_as_configured_and_otherwise_keep_the_order() {
    let numbers = |change: fn(&mut Settings)| {
        let mut net = Net::new(change);
        let there = net.listen(2, 7);
        net.endpoint(1, at(1, 7), &SocketOptions::UNICAST, |cycle, socket| {
            for number in 0..100 {
                socket
                    .send_copy(cycle.net, &[number], Some(at(2, 7)))
                    .unwrap();
            }
        });
        payloads(&there).concat()
    };
    let in_order: Vec<u8> = (0..100).collect();
    let quiet = numbers(|settings| settings.link.delay = Delay::between(1_000, 500_000));
    assert_eq!(quiet, in_order);
    let mut shuffled = numbers(|settings| settings.link.reorder_ppm = 300_000);
    assert_ne!(shuffled, in_order);
    shuffled.sort_unstable();
    assert_eq!(shuffled, in_order);
    let repeated = numbers(|settings| settings.link.duplicate_ppm = 500_000);
    assert!((120..180).contains(&repeated.len()), "{}", repeated.len());
    let lossy = numbers(|settings| settings.link.loss_ppm = 500_000);
    assert!((20..80).contains(&lossy.len()) && lossy.is_sorted());
}

#[test]
fn a_wire_hook_can_alter_and_drop_datagrams() {
    let mut net = Net::new(|_| {});
    net.simulation.set_wire(Some(Box::new(|on_wire| {
        on_wire.bytes[0] ^= 0x80;
        match on_wire.bytes[0] & 1 {
            0 => Fate::Pass,
            _ => Fate::Lose,
        }
    })));
    let there = net.listen(2, 7);
    net.endpoint(1, at(1, 7), &SocketOptions::UNICAST, |cycle, socket| {
        for number in 0..6 {
            socket
                .send_copy(cycle.net, &[number], Some(at(2, 7)))
                .unwrap();
        }
    });
    assert_eq!(payloads(&there).concat(), [0x80, 0x82, 0x84]);
}

#[test]
fn host_names_resolve_from_a_table_that_may_change() {
    let mut net = Net::new(|_| {});
    let ask = |net: &mut Net, name: &str| {
        let (tx, rx) = unbounded();
        let mut host = Some(name.to_owned());
        let agent = Script::agent(move |cycle| {
            if let Some(host) = host.take() {
                BlockingOps::of(cycle)
                    .ask(BlockingOp::Resolve { host })
                    .unwrap();
            }
            let Some(completion) = completions::drain(cycle.mail).next() else {
                return Ok(WorkStatus::Worked(0));
            };
            let answer = match completion.outcome {
                Outcome::Addresses(ips) => Some(ips),
                _ => None,
            };
            tx.send(answer).unwrap();
            Ok(WorkStatus::Finished)
        });
        start(&mut net.simulation, "asking", net.hosts[0], vec![agent]);
        let answered = |_: &mut Simulation| !rx.is_empty();
        net.simulation.run_until(SECOND_NS, answered).unwrap();
        rx.recv().unwrap()
    };
    assert_eq!(ask(&mut net, "2"), Some(vec![ip(2)]));
    assert_eq!(
        ask(&mut net, "10.9.8.7"),
        Some(vec![IpAddr::from([10, 9, 8, 7])])
    );
    assert_eq!(ask(&mut net, "node"), None);
    net.simulation.set_name("node", &[ip(3)]);
    assert_eq!(ask(&mut net, "node"), Some(vec![ip(3)]));
    net.simulation.set_name("node", &[]);
    assert_eq!(ask(&mut net, "node"), None);
}
