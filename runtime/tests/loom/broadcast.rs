//! Loom models of the broadcast buffer (spec 01 §4).

use loom::thread;
use taranis_runtime::mem::{
    Region,
    broadcast::{ReceiveError, Receiver, TRAILER_LEN, Transmitter},
};

use crate::explore;

/// Sends more messages than the buffer holds while a receiver reads. Each arrives intact and in
/// order, or the receiver gets a `Lapped` error.
///
/// Fails if the transmitter announces a write (the tail intent) only after the record, if the
/// transmitter's or the receiver's fence is removed, if the tail is relaxed, or if the receiver
/// does not validate its copy.
#[test]
fn messages_are_intact_and_in_order_or_the_receiver_is_lapped() {
    explore(3, || {
        let region = Region::heap(32 + TRAILER_LEN);
        let mut receiver = Receiver::open(region.clone()).unwrap();
        let mut transmitter = Transmitter::open(region).unwrap();
        let sending = thread::spawn(move || {
            for number in 1..=3_i32 {
                transmitter.transmit(number, &number.to_ne_bytes()).unwrap();
            }
        });
        let (mut last, mut was_lapped) = (0, false);
        let mut receive = || {
            let outcome = receiver.receive(|type_id, bytes| {
                assert_eq!(bytes, type_id.to_ne_bytes(), "torn");
                assert!(type_id == last + 1 || was_lapped && type_id > last);
                last = type_id;
            });
            match outcome {
                Ok(more) => more,
                Err(ReceiveError::Lapped) => {
                    was_lapped = true;
                    true
                }
                Err(error) => panic!("{error}"),
            }
        };
        for _ in 0..2 {
            receive();
        }
        sending.join().unwrap();
        while receive() {}
        assert!(last == 3 || was_lapped);
    });
}

/// A receiver that opens while messages are being sent starts at a complete message.
///
/// Fails if the trailer's `latest` position is accessed with relaxed ordering.
#[test]
fn a_late_receiver_begins_with_a_whole_message() {
    explore(3, || {
        let region = Region::heap(64 + TRAILER_LEN);
        let mut transmitter = Transmitter::open(region.clone()).unwrap();
        let sending = thread::spawn(move || {
            for number in 1..=2_i32 {
                transmitter.transmit(number, &number.to_ne_bytes()).unwrap();
            }
        });
        let mut receiver = Receiver::open(region).unwrap();
        let received = receiver.receive(|type_id, bytes| assert_eq!(bytes, type_id.to_ne_bytes()));
        received.unwrap();
        sending.join().unwrap();
    });
}
