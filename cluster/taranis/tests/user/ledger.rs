//! Runs the example `ledger`, whose gateway is an agent in each member.

#[path = "../../examples/ledger/main.rs"]
#[expect(dead_code, reason = "the test passes the arguments itself")]
mod example;

use std::{
    io::{BufRead as _, BufReader, Write as _},
    net::{Shutdown, TcpListener, TcpStream},
    thread,
    time::Duration,
};

use rustix::event::{PollFd, PollFlags, poll};
use taranis::client::{Context, Handlers, SharedClient};
use taranis::{
    Now,
    typed::{decode, encode},
};
use taranis_cluster::connection::{ClientDriver, client_of};
use taranis_cluster::node::metrics::agents::AgentTable;
use taranis_runtime::{
    signals,
    testing::{TIMEOUT, wait_for},
};

use crate::dev_cluster::{Project, run_child};

#[test]
#[ignore = "run by the test below, in a process of its own"]
fn child() {
    run_child(example::run);
}

fn connect(project: &Project, member: usize) -> BufReader<TcpStream> {
    let entry = project.endpoints.split(',').nth(member).unwrap();
    let stream = TcpStream::connect(entry.split_once('=').unwrap().1).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    BufReader::new(stream)
}

fn first_driver(project: &Project) -> String {
    let text = project.read("dev.txt");
    let word = text.split_whitespace().find(|it| it.ends_with("/node-0,"));
    word.unwrap().trim_end_matches(',').to_owned()
}

fn ask(connection: &mut BufReader<TcpStream>, text: &str) -> String {
    connection.get_mut().write_all(text.as_bytes()).unwrap();
    let mut line = String::new();
    connection.read_line(&mut line).unwrap();
    line
}

#[test]
fn each_member_serves_tcp_clients_on_both_backends_and_a_consumer_gets_the_transfers() {
    let mut project = Project::new("ledger");
    project.start_dev("dev --dir data");
    let [mut first, mut second] = [0, 1].map(|member| connect(&project, member));
    assert_eq!(ask(&mut first, "0 1 100\n"), "-100\n");
    assert_eq!(ask(&mut second, "1 2 30\r\n1 2 500\n1 2"), "70\n");
    assert!(ask(&mut second, "").contains("insufficient funds"));
    assert_eq!(
        ask(&mut connect(&project, 1), "thunder\n"),
        "",
        "it is closed"
    );
    assert_eq!(ask(&mut second, " 5\n"), "65\n");
    first.get_mut().write_all(b"0 1").unwrap();
    first.get_mut().shutdown(Shutdown::Write).unwrap();
    assert_eq!(ask(&mut first, ""), "", "it is closed after half a line");
    drop((first, second));
    let times = AgentTable::open(first_driver(&project).as_ref())
        .unwrap()
        .read();
    let [gateway, service] =
        ["gateway", "service"].map(|role| times.iter().find(|it| it.role == role).unwrap());
    assert_eq!(gateway.thread, service.thread);
    assert!(
        (1..gateway.busy_ns).contains(&gateway.longest_ns),
        "{gateway:?}"
    );

    assert!(project.stop_dev());
    project
        .start_dev("dev --dir data --set process.io=plain --set process.threading_mode=DEDICATED");
    assert_eq!(ask(&mut connect(&project, 2), "2 1 35\n"), "0\n");

    let mut consumer = project.start(&format!("consume {}", project.endpoints), "events.txt");
    wait_for("the consumer has all transfers", || {
        project.read("events.txt").matches("Transfer {").count() == 4
    });
    signals::terminate(&mut consumer).unwrap();
    assert_eq!(
        consumer.wait().unwrap().code(),
        None,
        "a client leaves signals alone"
    );
    assert!(
        project
            .read("events.txt")
            .ends_with("Transfer { from: 2, to: 1, amount: 35 }\n")
    );
    assert!(project.stop_dev());
    // This removes the files of the driver that the consumer had started.
    ClientDriver::find_or_start().unwrap();
}

/// Serves one connection as the example's agent does, but in a `poll` loop on the member's driver.
fn serve_in_a_loop(mut connection: BufReader<TcpStream>, project: &Project) {
    let shared =
        SharedClient::launch(Context::new(first_driver(project)), Handlers::default()).unwrap();
    let (aeron, mut client) = (
        shared.aeron(),
        client_of(&project.endpoints).unwrap().exactly_once(),
    );
    loop {
        let timeout = client.prepare_to_wait(aeron, Now::read()).try_into().ok();
        let own = PollFd::from_borrowed_fd(client.descriptor().unwrap(), PollFlags::IN);
        let mut both = [PollFd::new(connection.get_ref(), PollFlags::IN), own];
        poll(&mut both, timeout.as_ref()).unwrap();
        if !both[0].revents().is_empty() {
            let mut line = String::new();
            connection.read_line(&mut line).unwrap();
            let numbers: Vec<u32> = line
                .split_whitespace()
                .map(|it| it.parse().unwrap())
                .collect();
            let [from, to, amount] = numbers[..] else {
                return;
            };
            client.begin(&encode(&(from, to, amount)).unwrap(), Now::read());
        }
        if let Some(bytes) = client.poll(aeron, Now::read(), |_| {}).unwrap() {
            let reply = format!("{}\n", decode::<i128>(bytes).unwrap());
            connection.get_mut().write_all(reply.as_bytes()).unwrap();
        }
    }
}

#[test]
#[ignore = "prints figures"]
fn figures_of_the_gateway_and_of_a_poll_loop() {
    let mut project = Project::new("ledger");
    project.start_dev("dev --dir data");
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let near = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    thread::scope(|scope| {
        scope.spawn(|| serve_in_a_loop(BufReader::new(listener.accept().unwrap().0), &project));
        let mut sides = [connect(&project, 0), BufReader::new(near)].map(|it| (it, Vec::new()));
        for turn in 0..4_000 {
            let (connection, trips) = &mut sides[turn % 2];
            // The pause lets all threads fall asleep.
            thread::park_timeout(Duration::from_millis(2));
            let began_ns = Now::read().mono_ns;
            assert_eq!(ask(connection, "0 1 1\n"), format!("-{}\n", turn + 1));
            trips.push((Now::read().mono_ns - began_ns) / 1_000);
        }
        let [agent, separate] = sides.map(|(_, mut trips)| *trips.select_nth_unstable(1_000).1);
        println!("p50 in µs: the agent {agent}, a poll loop {separate}");
    });
}
