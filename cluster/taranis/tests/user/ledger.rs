//! Runs the example `ledger`, whose gateway is an agent in each member.

#[path = "../../examples/ledger/main.rs"]
#[expect(dead_code, reason = "the test passes the arguments itself")]
mod example;

use std::{
    io::{BufRead as _, BufReader, Write as _},
    net::{Shutdown, TcpStream},
};

use taranis::cluster::ClientDriver;
use taranis::runtime::{
    signals,
    testing::{TIMEOUT, wait_for},
};
use taranis_cluster::__private::AgentTable;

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
    let text = project.read("dev.txt");
    let driver = text
        .split_whitespace()
        .find(|it| it.ends_with("/node-0,"))
        .unwrap();
    let times = AgentTable::open(driver.trim_end_matches(',').as_ref())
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
