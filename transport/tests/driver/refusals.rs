//! Tests how the driver rejects invalid channels, and what it records in its error log. Unlike
//! Aeron, it rejects an invalid `cc` or `nak-delay` as soon as the channel is added (deviation
//! D-12).

use taranis_runtime::{
    mem::{broadcast::Receiver, error_log::ErrorLogReader},
    sim::Settings,
};
use taranis_transport::{
    client::ImageHandlers,
    command::{CommandBody, ErrorCode, Event},
    counters::{SystemCounter, type_id},
};

use crate::{
    loss::{CHANNEL, StreamFixture},
    world::{MS, World},
};

const UDP: &str = "aeron:udp?endpoint=10.0.0.1:20000";

#[test]
fn invalid_image_options_are_refused_before_an_image_exists() {
    let mut world = World::new(Settings::seeded(1), 1, |_| {});
    for key in ["cc", "nak-delay"] {
        for (_, text) in refusals(&mut world, &format!("{UDP}|{key}=odd")) {
            assert!(text.contains("odd"), "{text}");
        }
    }
}

/// Sends a raw command, which our client might never send, and returns the driver's error response.
pub(crate) fn refusal(world: &mut World, body: CommandBody<'_>) -> (ErrorCode, String) {
    let mut events = Receiver::open(world.cnc(0).to_clients().clone()).unwrap();
    let request_id = world.command(0, 77, body);
    world.until("a refusal", |_| {
        let mut answer = None;
        let read =
            events.receive(
                |type_id, message| match Event::decode(type_id, message).unwrap() {
                    Some(Event::Error {
                        correlation_id,
                        code,
                        text,
                    }) if correlation_id == request_id => {
                        answer = Some((code, String::from_utf8(text.to_vec()).unwrap()));
                    }
                    _ => {}
                },
            );
        read.unwrap();
        answer
    })
}

/// Asserts that adding a publication on `channel` fails with a message that contains `words`.
pub(crate) fn assert_not_published(world: &mut World, channel: &str, words: &str) {
    let (_, text) = refusal(
        world,
        CommandBody::AddPublication {
            stream_id: 1,
            channel,
        },
    );
    assert!(text.contains(words), "{text}");
}

/// Returns the errors for adding a publication and a subscription on `channel`.
pub(crate) fn refusals(world: &mut World, channel: &str) -> [(ErrorCode, String); 2] {
    let stream_id = 1;
    [
        CommandBody::AddPublication { stream_id, channel },
        CommandBody::AddSubscription { stream_id, channel },
    ]
    .map(|body| refusal(world, body))
}

/// An error message is truncated to 8,192 bytes (04 §2.2), but never inside a character.
#[test]
fn a_long_refusal_ends_with_a_whole_character() {
    let mut world = World::new(Settings::seeded(3), 1, |_| {});
    for letters in ["", "x", "xy"] {
        let strategy = letters.to_owned() + &"€".repeat(1_353);
        let channel = format!("aeron:udp?control-mode=manual|fc={strategy}");
        let body = CommandBody::AddPublication {
            stream_id: 1,
            channel: &channel,
        };
        let (_, text) = refusal(&mut world, body);
        assert!(text.len() > 8_000 && text.ends_with('€'), "{text}");
    }
}

/// A malformed channel is rejected once, with the location of the mistake, and leaves nothing
/// behind.
#[test]
fn malformed_channels_are_refused_and_leave_nothing() {
    let mut world = World::new(Settings::seeded(4), 1, |_| {});
    let counters = world.drivers[0].aeron.counters().iter().count();
    let too_long = format!("aeron:ipc?alias={}", "x".repeat(4_080));
    let malformed = [
        ("aeron:ipcsdfgfdhfgf", ErrorCode::InvalidChannel),
        (
            "aeron:udp?endpoint=localhost:4652|-~@{]|=??#s!£$%====",
            ErrorCode::InvalidChannel,
        ),
        ("aeron:ipc|sparse=true", ErrorCode::InvalidChannel),
        ("aeron:ipc?sparse=maybe", ErrorCode::GenericError),
        ("aeron:ipc?term-length=", ErrorCode::InvalidChannel),
        ("aeron:ipc?term-length=64k|", ErrorCode::InvalidChannel),
        (&too_long, ErrorCode::InvalidChannel),
    ];
    for (count, (channel, expected)) in (1..).zip(malformed) {
        for (code, text) in refusals(&mut world, channel) {
            assert_eq!(code, expected, "{text}");
            let truncated = &channel[..channel.len().min(4_095)];
            let names_it = text.contains(truncated) || text.contains("sparse=maybe");
            assert!(names_it, "{text}");
        }
        assert_eq!(world.counter(0, SystemCounter::Errors), 2 * count);
    }
    assert_eq!(world.log_buffers(0), 0);
    assert_eq!(world.drivers[0].aeron.counters().iter().count(), counters);
}

/// An unknown channel parameter is ignored, and gets one entry in the error log.
#[test]
fn an_unknown_parameter_is_ignored_with_a_warning() {
    let mut world = World::new(Settings::seeded(5), 1, |_| {});
    let channel = "aeron:udp?control=10.0.0.1:21000|control-mode=dynamic|fcx=min";
    for _ in 0..2 {
        let aeron = &world.drivers[0].aeron;
        let publication = aeron.async_add_publication(channel, 1).unwrap();
        world.answer(publication);
    }
    let mut counters = world.drivers[0].aeron.counters().iter();
    assert!(!counters.any(|counter| counter.type_id() == type_id::FLOW_CONTROL_RECEIVERS));
    let text = format!("WARNING: unknown parameter fcx is ignored: channel={channel}\n");
    assert_eq!(recorded(&world, 0), [(2, text)]);
    assert_eq!(world.counter(0, SystemCounter::Errors), 0);
}

/// Returns the entries of a driver's error log, each with its observation count.
pub(crate) fn recorded(world: &World, driver: usize) -> Vec<(i32, String)> {
    let mut all = Vec::new();
    ErrorLogReader::new(world.cnc(driver).error_log().clone())
        .read(0, |seen| all.push((seen.count, seen.lossy_text())));
    all
}

/// The rejection of an image is recorded in the error log even for an IPC stream, because operators
/// look for it there (04 §2.14).
#[test]
fn the_rejection_of_an_ipc_image_is_recorded_in_the_error_log() {
    let mut world = World::new(Settings::seeded(9), 1, |_| {});
    let aeron = world.drivers[0].aeron.clone();
    let subscription = aeron.async_add_subscription("aeron:ipc", 7, ImageHandlers::default());
    let mut subscription = world.answer(subscription.unwrap());
    let publication = aeron.async_add_publication("aeron:ipc", 7).unwrap();
    let publication = world.answer(publication);
    world.until("an image", |_| subscription.is_connected().then_some(()));
    let body = CommandBody::RejectImage {
        image_correlation_id: publication.registration_id(),
        position: 0,
        reason: b"not for us",
    };
    world.command(0, aeron.client_id(), body);
    world.run_for(10 * MS);
    let [(1, text)] = &recorded(&world, 0)[..] else {
        panic!("{:?}", recorded(&world, 0));
    };
    let id = publication.registration_id();
    let begin = format!("onPublicationError: registrationId={id}, destinationRegistrationId=-1, ");
    assert!(text.contains(&begin), "{text}");
    let end = "streamId=7, receiverId=-1, groupId=-1, errorCode=13, errorMessage=not for us";
    assert!(text.contains(end), "{text}");
    assert_eq!(world.counter(0, SystemCounter::Errors), 1);
}

/// The counter that holds an added destination's socket address must carry the subscription's
/// registration id, because clients look up the port by that id (04 §3.5).
#[test]
fn the_address_counter_of_an_added_destination_has_the_id_of_its_subscription() {
    let mut world = World::new(Settings::seeded(10), 1, |_| {});
    let aeron = world.drivers[0].aeron.clone();
    let manual = "aeron:udp?control-mode=manual";
    let subscription = aeron.async_add_subscription(manual, 7, ImageHandlers::default());
    let subscription = world.answer(subscription.unwrap());
    let added = subscription.async_add_destination("aeron:udp?endpoint=10.0.0.1:0");
    world.answer(added.unwrap());
    let mut counters = aeron.counters().iter();
    let address = counters.find(|one| one.type_id() == type_id::LOCAL_SOCKET_ADDRESS);
    let address = address.unwrap();
    assert_eq!(address.registration_id(), subscription.registration_id());
}

/// The receiver window is checked against the requested socket buffer size, not the granted one,
/// because default OS limits often grant less than was requested (03 §6.5).
#[test]
fn a_socket_buffer_smaller_than_requested_causes_a_warning_and_no_refusal() {
    let mut settings = Settings::seeded(8);
    settings.sockets.largest_buffer_bytes = 212_992;
    let wide = format!("{CHANNEL}|so-rcvbuf=1m|rcv-wnd=1m");
    let mut line = StreamFixture::new(settings, CHANNEL, &wide);
    line.exchange(100);
    let text = "WARNING: Could not get desired SO_RCVBUF: attempted=1048576, actual=212992\n";
    assert_eq!(recorded(&line.world, 1), [(1, text.to_owned())]);
    assert_eq!(line.got(SystemCounter::Errors), 0);
    // If no size is requested, the window is compared with the OS default.
    let body = CommandBody::AddSubscription {
        stream_id: 1,
        channel: &format!("{UDP}|so-rcvbuf=0|rcv-wnd=1m"),
    };
    let (_, text) = refusal(&mut line.world, body);
    assert!(text.contains("rcv-wnd=1048576 so-rcvbuf=212992"), "{text}");
}

/// Channels that share a socket must have the same buffer sizes (03 §6.5.4).
#[test]
fn other_socket_buffers_on_a_shared_endpoint_are_refused() {
    let mut world = World::new(Settings::seeded(6), 1, |_| {});
    let aeron = world.drivers[0].aeron.clone();
    let publication = aeron.async_add_publication(&format!("{UDP}|so-sndbuf=64k"), 1);
    let _publication = world.answer(publication.unwrap());
    let subscription = aeron.async_add_subscription(UDP, 1, ImageHandlers::default());
    let _subscription = world.answer(subscription.unwrap());
    let [publication, subscription] = refusals(&mut world, &format!("{UDP}|so-sndbuf=256k"));
    let rest = format!("existingChannel={UDP}|so-sndbuf=64k channel={UDP}|so-sndbuf=256k");
    let text = format!("so-sndbuf=262144 does not match existing value of 65536: {rest}");
    assert!(publication.1.contains(&text), "{}", publication.1);
    let text = "so-sndbuf=262144 does not match existing value of OS default: ";
    assert!(subscription.1.contains(text), "{}", subscription.1);
    // A publication that specifies no buffer size matches any.
    let publication = aeron.async_add_publication(UDP, 2).unwrap();
    world.answer(publication);
}

/// The MTU is checked against the requested send buffer size, whatever the OS grants (03 §6.6).
#[test]
fn an_mtu_is_compared_with_the_requested_send_buffer_size() {
    let mut settings = Settings::seeded(11);
    settings.sockets.largest_buffer_bytes = 4_096;
    let mut world = World::new(settings, 1, |_| {});
    let narrow = format!("{UDP}|so-sndbuf=1k|mtu=1056");
    assert_not_published(&mut world, &narrow, "for channel: mtu=1056 so-sndbuf=1024");
    let _wide = world.publish(0, &format!("{UDP}|so-sndbuf=6k|mtu=6k"), 2);
    let wider = format!("{UDP}|mtu=8k");
    assert_not_published(&mut world, &wider, "for endpoint: mtu=8192 so-sndbuf=6144");
}
