//! Tests of the program on the crate's front page.
#![expect(dead_code, reason = "the program's `main` binds a fixed port")]
#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a program prints"
)]

include!("../../examples/ping_pong/program.rs");

#[test]
fn the_pinned_agents_exchange_all_numbers() {
    let port = taranis_runtime::testing::free_ports(1)[0];
    let why = on_pinned_threads(([127, 0, 0, 1], port).into()).unwrap();
    assert_eq!(why, "all numbers have come back");
}

#[test]
fn a_port_in_use_stops_both_agents_with_the_cause() {
    #[expect(clippy::disallowed_types, reason = "the socket only holds a port")]
    let holder = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let why = on_pinned_threads(holder.local_addr().unwrap()).unwrap();
    assert!(why.contains("in use"), "{why}");
}

#[test]
fn the_seed_decides_the_simulated_run() {
    let [first, again, other] = [1, 1, 2].map(|seed| from_seed(seed).unwrap());
    assert_eq!(first, again);
    assert_ne!(first, other);
}
