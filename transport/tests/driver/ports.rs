//! Tests of port ranges for channels that specify port 0 (04 §1.6).

use taranis_transport::client::ImageHandlers;

use crate::{
    names::{publish, subscribe},
    world::{MS, World},
};

const ANY: &str = "aeron:udp?endpoint=10.0.0.1:0";

#[test]
fn receivers_get_the_free_ports_of_their_range_in_turn() {
    let mut world = World::of_two(&[("receiver_wildcard_port_range", "65533 65535")]);
    let _named = subscribe(&mut world, 0, "aeron:udp?endpoint=10.0.0.1:65534");
    let [first, second] = [(); 2].map(|()| subscribe(&mut world, 0, ANY));
    assert_eq!(first.local_socket_addresses(), ["10.0.0.1:65533"]);
    assert_eq!(second.local_socket_addresses(), ["10.0.0.1:65535"]);
    let aeron = &world.drivers[0].aeron;
    let mut third = aeron
        .async_add_subscription(ANY, 1, ImageHandlers::default())
        .unwrap();
    let refusal = world.until("a refusal", |_| third.poll().err()).to_string();
    assert!(
        refusal.contains("no available ports in range 65533 65535"),
        "{refusal}"
    );

    drop(second);
    world.run_for(50 * MS);
    let manual = subscribe(&mut world, 0, "aeron:udp?control-mode=manual");
    world.answer(manual.async_add_destination(ANY).unwrap());
    assert_eq!(manual.local_socket_addresses(), ["10.0.0.1:65535"]);
}

#[test]
fn only_senders_with_a_control_address_take_from_their_range() {
    let mut world = World::of_two(&[("sender_wildcard_port_range", "20702 20702")]);
    let _plain = publish(&mut world, 0, "aeron:udp?endpoint=10.0.0.2:20000");
    let dynamic = publish(
        &mut world,
        0,
        "aeron:udp?control=10.0.0.1:0|control-mode=dynamic",
    );
    assert_eq!(dynamic.local_socket_addresses(), ["10.0.0.1:20702"]);
}
