//! Tests of our clients on our driver. They show that the two agree, not that they match Aeron.

use std::{ffi::OsStr, fs, os::unix::ffi::OsStrExt as _, path::PathBuf, sync::mpsc::channel};

use taranis_runtime::{
    config::Nanos,
    mem::{RegionMapper, broadcast::Receiver},
    testing::FreshDir,
};
use taranis_transport::{
    client::{Client, Context, Handlers, ImageChange, Refused},
    cnc::{CNC_FILE, CncProbe, probe_cnc},
    command::Event,
    driver::DriverSettings,
};

use crate::{
    content::Content,
    harness::{OurDriver, run, until},
    held_files::mappings_below,
};

const MESSAGES: u32 = 2_000;
const SEED: u64 = 7;
const LEFT: u32 = 500;

fn exchange(test: &str, channel: &str) {
    let driver = OurDriver::start(test);
    let mut client = driver.client();
    let mut subscription = client.add_subscription(channel, 1001).unwrap();
    let channel = until("the channel is active", || {
        subscription.try_resolve_channel_endpoint_port()
    });
    let mut publication = client.add_exclusive_publication(&channel, 1001).unwrap();
    let (mut sent, mut received) = (Content::new(SEED), Content::new(SEED));
    let (mut next, mut number) = (0, 0);
    until("all messages arrived", || {
        while next < MESSAGES {
            match publication.offer(sent.message(next)) {
                Ok(_) => next += 1,
                Err(refused) => {
                    assert!(refused.is_temporary(), "message {next}: {refused:?}");
                    break;
                }
            }
        }
        subscription.poll(64, |message| {
            assert_eq!(
                message.payload,
                received.message(number),
                "message {number}"
            );
            number += 1;
        });
        (number == MESSAGES).then_some(())
    });
    publication.close();
    assert!(matches!(publication.offer(&[1]), Err(Refused::Closed)));
    until("the image is gone", || {
        (!subscription.is_connected()).then_some(())
    });
    drop((publication, subscription, client));
    assert_eq!(driver.stop(), "done");
}

/// A driver that stops right after its clients still sends their remaining messages and the end of
/// the stream, so the receiver does not have to wait for a timeout.
#[test]
fn a_driver_that_stops_after_its_clients_sends_their_remaining_data_and_end_of_stream() {
    let (ending, reading) = (
        OurDriver::start("own-ending"),
        OurDriver::start("own-reading"),
    );
    let mut reader = reading.client();
    let channel = "aeron:udp?endpoint=127.0.0.1:0";
    let mut subscription = reader.add_subscription(channel, 1001).unwrap();
    subscription.track_images();
    let channel = until("the channel is active", || {
        subscription.try_resolve_channel_endpoint_port()
    });
    let mut client = ending.client();
    let mut publication = client.add_exclusive_publication(&channel, 1001).unwrap();
    until("a reader", || publication.is_connected().then_some(()));
    // All messages fit in the receiver window, so they can be read after the driver has stopped.
    for number in 0..LEFT {
        until("the publication takes it", || {
            publication.offer(&number.to_le_bytes()).ok()
        });
    }
    drop((publication, client));
    assert_eq!(ending.stop(), "done");
    let mut number = 0;
    let last = until("the end of the stream", || {
        subscription.poll(64, |message| {
            assert_eq!(message.payload, u32::to_le_bytes(number));
            number += 1;
        });
        match subscription.next_image_change() {
            Some(ImageChange::Unavailable(last)) => Some(last),
            Some(ImageChange::Available(_)) | None => None,
        }
    });
    assert_eq!(number, LEFT);
    assert!(last.is_end_of_stream());
    drop((subscription, reader));
    reading.stop();
}

/// Log buffer paths must be absolute, because clients have their own working directories (02 §1.2).
#[test]
fn a_driver_in_a_relative_directory_gives_absolute_paths() {
    let fresh = FreshDir::in_shm("own-relative");
    fs::create_dir(fresh.join("publications")).unwrap();
    let up = std::env::current_dir().unwrap();
    let up: PathBuf = up.iter().skip(1).map(|_| "..").collect();
    let relative = up.join(fresh.path().strip_prefix("/").unwrap());
    let runners = run(DriverSettings::default(), &relative);
    let Ok(CncProbe::Found(cnc)) = probe_cnc(&RegionMapper::of_files(), &relative.join(CNC_FILE))
    else {
        panic!("the driver's file is there");
    };
    let mut events = Receiver::open(cnc.to_clients().clone()).unwrap();
    let mut client = Client::launch(Context::new(&relative), Handlers::default()).unwrap();
    let publication = client.add_publication("aeron:ipc?term-length=64k", 1001);
    let mut log_file = None;
    while log_file.is_none() {
        let read = events.receive(|type_id, message| {
            if let Ok(Some(Event::PublicationReady(ready))) = Event::decode(type_id, message) {
                log_file = Some(PathBuf::from(OsStr::from_bytes(ready.log_file)));
            }
        });
        read.unwrap();
    }
    let log_file = log_file.unwrap();
    assert!(log_file.is_absolute(), "{}", log_file.display());
    assert!(log_file.exists(), "{}", log_file.display());
    drop((publication, client));
    runners.stop("test", "done");
}

/// Images that become unavailable before their subscription is polled are unmapped. Otherwise they
/// would stay mapped until the subscription closes.
#[test]
fn images_that_close_before_the_first_poll_do_not_stay_mapped() {
    let driver = OurDriver::start("own-unpolled");
    let context = Context {
        resource_linger: Nanos(0),
        ..driver.context()
    };
    let mut client = Client::launch(context, Handlers::default()).unwrap();
    let mut subscription = client.add_subscription("aeron:ipc", 1001).unwrap();
    for _ in 0..200 {
        let publication = client.add_publication("aeron:ipc?term-length=64k", 1001);
        drop(publication.unwrap());
    }
    // Up to 64 images may stay mapped, because that many fit in the queue from the client conductor
    // to the polling thread.
    until("the others are unmapped", || {
        (mappings_below(&driver.dir.join("publications")) <= 64).then_some(())
    });
    let last = client.add_publication("aeron:ipc?term-length=64k", 1001);
    until("the last is connected", || {
        subscription.is_connected().then_some(())
    });
    drop((last, subscription, client));
    driver.stop();
}

/// When a client is dropped inside one of its own handlers, its thread must not try to join itself
/// (05 §1.10).
#[test]
fn a_client_may_be_dropped_in_its_own_handler() {
    let driver = OurDriver::start("own-handler");
    let (give, given) = channel::<Client>();
    let (event_tx, event_rx) = channel();
    let handlers = Handlers {
        available_image: Some(Box::new(move |_| drop(given.recv().unwrap()))),
        close: Some(Box::new(move || event_tx.send("closed").unwrap())),
        ..Handlers::default()
    };
    let mut client = Client::launch(driver.context(), handlers).unwrap();
    let subscription = client.add_subscription("aeron:ipc", 1001).unwrap();
    give.send(client).unwrap();
    let mut other = driver.client();
    let _publication = other.add_publication("aeron:ipc", 1001).unwrap();
    assert_eq!(event_rx.recv(), Ok("closed"));
    assert!(subscription.is_closed());
    drop(other);
    driver.stop();
}

#[test]
fn our_clients_exchange_messages_over_ipc() {
    exchange("own-ipc", "aeron:ipc");
}

#[test]
fn our_clients_exchange_messages_over_udp() {
    exchange("own-udp", "aeron:udp?endpoint=127.0.0.1:0|linger=0");
}
