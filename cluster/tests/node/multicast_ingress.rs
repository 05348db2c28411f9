//! Tests of clients that send to a multicast group instead of member endpoints (08 §4.5, 09 §6.1).

use std::{
    io,
    net::{Ipv4Addr, UdpSocket},
    time::Duration,
};

use taranis_cluster::{
    admin::local::{Control, Member},
    client::ClusterContext,
};
use taranis_runtime::testing::{peer::Peer, skip::left_out};
use taranis_transport::counters::type_id;

use crate::{
    bidder::{ClientDriver, connect, context},
    harness::{LONG_TIMEOUTS, Nodes, TIMEOUT, free_ports},
};

const GROUP: Ipv4Addr = Ipv4Addr::new(224, 20, 30, 39);

/// Checks that multicast works on the loopback interface. Some containers have no route for it.
fn loopback_carries_group(port: u16) -> io::Result<usize> {
    let member = UdpSocket::bind((GROUP, port))?;
    member.join_multicast_v4(&GROUP, &Ipv4Addr::LOCALHOST)?;
    member.set_read_timeout(Some(Duration::from_secs(5)))?;
    UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?.send_to(&[1], (GROUP, port))?;
    member.recv(&mut [0])
}

#[test]
fn java_sessions_on_one_egress_endpoint_reach_the_current_leader_by_multicast() {
    let ports = free_ports(2);
    if let Err(why) = loopback_carries_group(ports[0]) {
        return left_out(&format!("loopback carries no {GROUP}: {why}"));
    }
    let group = format!("{GROUP}:{}", ports[0]);
    let ingress = format!("aeron:udp?endpoint={group}|interface=127.0.0.1|term-length=64k");
    let egress = format!("aeron:udp?endpoint=127.0.0.1:{}", ports[1]);
    let setting = format!("ingress_channel = \"{ingress}\"");
    let own = [
        ("cluster", &*setting),
        ("cluster", "session_timeout = \"60s\""),
    ];
    let nodes = Nodes::start("node-multicast", 3, &[&LONG_TIMEOUTS[..], &own].concat());
    let leader = nodes.await_first_leader();

    let driver = ClientDriver::start("node-multicast");
    let context = ClusterContext {
        ingress_channel: ingress.clone(),
        ..context("")
    };
    let mut ours = connect(driver.client(), context);
    assert_eq!(ours.session().unwrap().leader_member_id(), leader as i32);
    ours.close();
    for id in 0..3 {
        let counters = nodes.counters(id).unwrap();
        let listens = counters.iter().any(|it| {
            it.type_id() == type_id::RECEIVE_CHANNEL_STATUS && it.label().contains(&group)
        });
        assert_eq!(listens, id == leader, "followers would send clients away");
    }

    let dir = nodes.driver_dir(0).with_file_name("java-client");
    let arguments = [&ingress, &egress, dir.to_str().unwrap()];
    let Some(mut java) = Peer::java("tests/peers/SessionsPeer.java", &arguments) else {
        return;
    };
    java.ready(TIMEOUT).unwrap();
    let mut bid_at = |leader: usize| {
        let term = nodes.counter(leader, type_id::LEADERSHIP_TERM_ID).unwrap();
        java.send(&term.to_string()).unwrap();
        assert_eq!(java.line(TIMEOUT).unwrap(), "ANSWERED");
    };
    bid_at(leader);
    let member = Member::find(&nodes.driver_dir(leader), None).unwrap();
    member.transfer(None, &Control::default(), TIMEOUT).unwrap();
    bid_at(nodes.await_leader());
    assert!(nodes.await_bids(6).iter().all(|auction| auction.count == 6));
    println!(
        "peer-row: peer=java-cluster-client direction=three-sessions-by-multicast transport=udp messages=6 bytes=192"
    );
}
