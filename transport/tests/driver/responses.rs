//! Tests of response channels, in which a server on the first driver answers each client separately
//! (03 §4.14, 04 §2.12).

use std::{cell::Cell, rc::Rc};

use taranis_runtime::{
    config::Nanos,
    sim::{Fate, OnWire, Settings},
};
use taranis_transport::{
    client::{ExclusivePublication, Subscription},
    command::CommandBody,
    counters::{SystemCounter, type_id},
    frame::Frame,
};

use crate::{
    refusals::{assert_not_published, recorded, refusal},
    world::{MS, SECOND, World},
};

const REQUESTS: i32 = 2;
const RESPONSES: i32 = 1;

/// The request channel and the response channel.
type Channels = [&'static str; 2];

const UDP: Channels = [
    "aeron:udp?endpoint=10.0.0.1:20000",
    "aeron:udp?control-mode=response|control=10.0.0.1:20001",
];
const IPC: Channels = [
    "aeron:ipc?term-length=64k",
    "aeron:ipc?control-mode=response|term-length=64k",
];

pub(crate) fn naming(channel: &str, id: impl std::fmt::Display) -> String {
    format!("{channel}|response-correlation-id={id}")
}

struct Server {
    world: World,
    channels: Channels,
    requests: Subscription,
}

struct Caller {
    requests: ExclusivePublication,
    responses: Subscription,
    /// The channel on which the server responds to this client.
    channel: String,
}

impl Server {
    fn new(settings: Settings, channels: Channels) -> Self {
        let mut world = World::new(settings, 2, |settings| {
            settings.timer_interval = Nanos(50 * MS as i64);
            settings.publication_linger_timeout = Nanos(500 * MS as i64);
            settings.image_liveness_timeout = Nanos(2 * SECOND as i64);
        });
        let requests = world.subscribe(0, channels[0], REQUESTS);
        Self {
            world,
            channels,
            requests,
        }
    }

    /// Adds a client, and waits until the server has its request image. `options` is appended to
    /// the channel of its response subscription.
    fn caller(&mut self, driver: usize, options: &str) -> Caller {
        let [there, back] = self.channels;
        let responses = self
            .world
            .subscribe(driver, &format!("{back}{options}"), RESPONSES);
        let there = naming(there, responses.registration_id());
        let requests = self.world.publish(driver, &there, REQUESTS);
        let channel = naming(back, self.image_of(&requests));
        Caller {
            requests,
            responses,
            channel,
        }
    }

    fn image_of(&mut self, requests: &ExclusivePublication) -> i64 {
        self.world.until("requests have an image", |_| {
            let mut images = self.requests.images().iter().map(|image| image.info());
            let image = images.find(|one| one.session_id() == requests.session_id())?;
            Some(image.correlation_id())
        })
    }

    /// Sends `caller` more responses than the log holds, and checks that all of them arrive.
    fn answer(&mut self, caller: &mut Caller) -> ExclusivePublication {
        let mut responses = self.world.publish(0, &caller.channel, RESPONSES);
        let message = |number: u32| format!("{number} {}", caller.channel).repeat(20);
        let (mut offered, mut read) = (0, 0);
        self.world.until("all responses are read", |_| {
            while offered < 150 && responses.offer(message(offered).as_bytes()).is_ok() {
                offered += 1;
            }
            caller.responses.poll(64, |response| {
                assert_eq!(response.payload, message(read).as_bytes());
                read += 1;
            });
            (read == 150).then_some(())
        });
        responses
    }

    /// Counts the RSP_SETUP frames from now on, and drops the first `lost` of them.
    fn watch_setups(&mut self, lost: u32) -> Rc<Cell<u32>> {
        let seen = Rc::new(Cell::new(0));
        let count = Rc::clone(&seen);
        let wire = move |datagram: &mut OnWire<'_>| {
            let is_setup = matches!(Frame::decode(datagram.bytes), Ok(Frame::ResponseSetup(_)));
            count.set(count.get() + u32::from(is_setup));
            if is_setup && count.get() <= lost {
                Fate::Lose
            } else {
                Fate::Pass
            }
        };
        self.world.simulation.set_wire(Some(Box::new(wire)));
        seen
    }

    /// Returns the number of open sockets in both drivers.
    fn sockets(&self) -> usize {
        let nodes = self.world.drivers.iter();
        let counters = nodes.flat_map(|node| node.aeron.counters().iter());
        counters
            .filter(|one| one.type_id() == type_id::LOCAL_SOCKET_ADDRESS)
            .count()
    }
}

#[test]
fn each_client_reads_its_own_responses_and_no_resources_are_left() {
    for (channels, far, loss_ppm) in [(UDP, 1, 0), (UDP, 1, 200_000), (IPC, 0, 0)] {
        let mut settings = Settings::seeded(1);
        settings.link.loss_ppm = loss_ppm;
        let mut server = Server::new(settings, channels);
        let sockets = server.sockets();
        let mut unanswered = server.caller(far, "");
        let mut callers = [far, far, 0].map(|driver| server.caller(driver, ""));
        let responses = callers.each_mut().map(|caller| server.answer(caller));
        for caller in &mut callers {
            assert_eq!(caller.responses.images().len(), 1);
        }
        assert!(!unanswered.responses.is_connected());
        drop((unanswered, callers, responses));
        server.world.run_for(6 * SECOND);
        assert_eq!(server.sockets(), sockets);
        for driver in 0..2 {
            assert_eq!(server.world.log_buffers(driver), 0);
            assert_eq!(recorded(&server.world, driver), []);
            assert_eq!(server.world.counter(driver, SystemCounter::ShortSends), 0);
        }
    }
}

#[test]
fn a_removed_ipc_destination_loses_the_images_of_all_its_responses() {
    let [there, back] = IPC;
    let mut server = Server::new(Settings::seeded(8), IPC);
    let manual = "aeron:udp?control-mode=manual";
    let responses = server.world.subscribe(0, manual, RESPONSES);
    let added = responses.async_add_destination(back).unwrap();
    server.world.answer(added);
    let there = naming(there, responses.registration_id());
    let requests = server.world.publish(0, &there, REQUESTS);
    let channel = naming(back, server.image_of(&requests));
    let mut caller = Caller {
        requests,
        responses,
        channel,
    };
    let _answers = [server.answer(&mut caller), server.answer(&mut caller)];
    assert_eq!(caller.responses.images().len(), 2);
    let removed = caller.responses.async_remove_destination(back).unwrap();
    server.world.answer(removed);
    server.world.run_for(SECOND);
    assert!(caller.responses.images().is_empty());
}

#[test]
fn the_session_is_told_at_once_and_until_the_client_has_it_however_busy_it_is() {
    let mut server = Server::new(Settings::seeded(2), UDP);
    let mut caller = server.caller(1, "");
    let setups = server.watch_setups(2);
    let responses = server.world.publish(0, &caller.channel, RESPONSES);
    server.world.run_for(5 * MS);
    assert_eq!(setups.get(), 1);
    for _ in 0..100 {
        caller
            .requests
            .offer(&[0; 2_016])
            .or_else(|_| caller.requests.offer(&[0; 2_016]))
            .unwrap();
        server.requests.poll(64, |_| {});
        server.world.run_for(10 * MS);
    }
    assert!(responses.is_connected());
    assert_eq!(setups.get(), 3);
}

#[test]
fn responses_that_are_gone_are_told_of_no_more() {
    let mut server = Server::new(Settings::seeded(3), UDP);
    let caller = server.caller(1, "");
    let setups = server.watch_setups(u32::MAX);
    let channel = format!("{}|linger=0", caller.channel);
    drop(server.world.publish(0, &channel, RESPONSES));
    server.world.run_for(SECOND);
    assert!(setups.take() > 0);
    server.world.run_for(SECOND);
    assert_eq!(setups.get(), 0);
}

#[test]
fn a_waiting_response_subscription_and_a_prototype_keep_their_sockets() {
    let mut server = Server::new(Settings::seeded(4), UDP);
    let prototype = naming(UDP[1], "prototype") + "|term-length=16m|mtu=16k";
    let prototype = server.world.publish(0, &prototype, RESPONSES);
    assert!(
        server
            .world
            .log_buffer(0, prototype.registration_id())
            .len()
            < 4 << 16
    );
    let mut waiting = server.caller(1, "");
    let sockets = server.sockets();
    let mut other = server.caller(1, "");
    drop((server.answer(&mut other), other));
    server.world.run_for(2 * SECOND);
    assert_eq!(server.sockets(), sockets);
    server.answer(&mut waiting);
    assert!(!prototype.is_connected());
    let dynamic = UDP[1].replace("response", "dynamic");
    assert_not_published(&mut server.world, &dynamic, "isResponse=false");
}

#[test]
fn response_publications_are_shared_only_with_the_same_correlation_id() {
    for channels in [UDP, IPC] {
        let mut server = Server::new(Settings::seeded(5), channels);
        let callers = [0, 0].map(|driver| server.caller(driver, ""));
        let aeron = server.world.drivers[0].aeron.clone();
        let [first, again, second] = [0, 0, 1].map(|at| {
            let pending = aeron.async_add_publication(&callers[at].channel, RESPONSES);
            server.world.answer(pending.unwrap())
        });
        assert_eq!(first.session_id(), again.session_id());
        assert_ne!(first.session_id(), second.session_id());
    }
}

#[test]
fn a_subscription_that_names_a_session_takes_no_other() {
    for channels in [UDP, IPC] {
        let mut server = Server::new(Settings::seeded(6), channels);
        let mut right = server.caller(0, "|session-id=7");
        right.channel += "|session-id=7";
        server.answer(&mut right);
        let mut wrong = server.caller(0, "|session-id=8");
        wrong.channel += "|session-id=9";
        let aeron = &server.world.drivers[0].aeron;
        let mut pending = aeron
            .async_add_publication(&wrong.channel, RESPONSES)
            .unwrap();
        server.world.run_for(SECOND);
        assert_eq!(pending.poll().is_err(), channels == IPC);
        assert!(!wrong.responses.is_connected());
        let errors = recorded(&server.world, 0);
        let words = "does not match `session-id=9` of the response publication";
        assert!(
            matches!(&errors[..], [(1, text)] if text.contains(words)),
            "{errors:?}"
        );
    }
}

#[test]
fn a_missing_or_invalid_response_correlation_id_is_refused() {
    let [there, back] = UDP;
    let mut server = Server::new(Settings::seeded(7), UDP);
    let plain = server.world.publish(1, there, REQUESTS);
    let image = server.image_of(&plain);
    let before = (server.sockets(), server.world.log_buffers(0));
    for (channel, words) in [
        (back.to_owned(), "no response-correlation-id set"),
        (naming(back, 999), "image.correlationId=999 not found"),
        (naming(back, image), "did not request a response channel"),
        (naming(there, 999), "unable to find response subscription"),
        (naming(there, "prototype"), "unable to find response"),
    ] {
        assert_not_published(&mut server.world, &channel, words);
    }
    let channel = &format!("{there}|control-mode=response");
    let body = CommandBody::AddSubscription {
        stream_id: REQUESTS,
        channel,
    };
    let (_, text) = refusal(&mut server.world, body);
    let words = format!("isResponse=true existingChannel={there} channel={channel}");
    assert!(text.contains(&words), "{text}");
    assert_eq!((server.sockets(), server.world.log_buffers(0)), before);
}
