//! Tests of the descriptors that an application's agent waits for, on the real backends.

use std::{
    io::{ErrorKind, Read as _, Write as _},
    os::unix::net::UnixStream,
    sync::Arc,
};

use taranis_runtime::io::{Interest, Outcome, Ticket};

use super::Make;
use crate::seat::ScriptedAgents;

/// Has an agent watch one end of a new connection, and takes the event that says that it is writable.
fn watched(seats: &mut ScriptedAgents, seat: usize) -> (Ticket, Arc<UnixStream>, UnixStream) {
    let (own, peer) = UnixStream::pair().unwrap();
    own.set_nonblocking(true).unwrap();
    peer.set_nonblocking(true).unwrap();
    let own = Arc::new(own);
    let shared = Arc::clone(&own);
    let ticket = seats.turn(seat, |cycle| cycle.net.watch(shared));
    assert!(matches!(seats.outcome(seat, ticket), Outcome::Done));
    (ticket, own, peer)
}

fn is_closed(mut peer: &UnixStream) -> bool {
    // A child process of another test may hold a copy for a moment.
    peer.set_nonblocking(false).unwrap();
    peer.read(&mut [0]).is_ok_and(|count| count == 0)
}

pub(crate) fn each_change_of_a_watched_descriptor_reaches_its_agent_alone(make: Make) {
    let mut seats = ScriptedAgents::new(2, make(None));
    let (_, _quiet, _peer) = watched(&mut seats, 0);
    let (ticket, own, mut peer) = watched(&mut seats, 1);
    // The plain backend finds the readable sockets in another way if it has several.
    for round in 0..6 {
        peer.write_all(&[round]).unwrap();
        if round % 2 == 0 {
            seats.park();
        }
        (0..3).for_each(|_| _ = seats.cycle());
        assert_eq!((seats.ended(0), seats.ended(1)), (vec![], vec![ticket]));
        seats.outcome(1, ticket);
        assert_eq!((&*own).read(&mut [0; 2]).unwrap(), 1);
        if round % 2 == 1 {
            seats.bind(0, Interest::Receive);
        }
    }
    let full = loop {
        if let Err(error) = (&*own).write(&[0; 4096]) {
            break error.kind();
        }
    };
    assert_eq!(full, ErrorKind::WouldBlock);
    while peer.read(&mut [0; 65_536]).is_ok() {}
    assert!(matches!(seats.outcome(1, ticket), Outcome::Done));
    assert_eq!((&*own).write(&[0]).unwrap(), 1);
}

pub(crate) fn a_descriptor_is_closed_when_its_watch_or_its_agent_ends(make: Make) {
    let mut seats = ScriptedAgents::new(2, make(None));
    let [(ticket, _, first), (_, _, second), (_, _, third)] =
        [0, 1, 0].map(|seat| watched(&mut seats, seat));
    assert!((&first).read(&mut [0]).is_err(), "the backend holds it");
    seats.turn(0, move |cycle| [ticket; 2].map(|it| cycle.net.unwatch(it)));
    assert!(is_closed(&first));
    seats.finish(1);
    assert!(is_closed(&second));
    let (ticket, _, peer) = watched(&mut seats, 0);
    drop(peer);
    assert!(matches!(seats.outcome(0, ticket), Outcome::Done));
    drop(seats);
    assert!(is_closed(&third));
}
