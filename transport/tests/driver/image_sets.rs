//! A set of many images polls only those that have received data.

use taranis_transport::client::{Action, ExclusivePublication, ImageSet, Subscription};

use super::turns::SteppedDriver;

const STREAMS: usize = 40;

fn streams(
    turns: &mut SteppedDriver,
    channel: &str,
) -> (Vec<(ExclusivePublication, Subscription)>, ImageSet) {
    let mut streams: Vec<_> = (0..STREAMS).map(|_| turns.stream(channel)).collect();
    let mut set = ImageSet::new(&streams[0].1);
    for (publication, subscription) in &mut streams {
        set.insert(
            subscription
                .take_image_by_session_id(publication.session_id())
                .unwrap(),
        );
    }
    (streams, set)
}

fn read(turns: &mut SteppedDriver, set: &mut ImageSet, count: usize) -> Vec<u8> {
    let mut read = Vec::new();
    while read.len() < count {
        turns.turn();
        if set.has_data() {
            set.poll_in_place(count, 1, |_, message| {
                read.push(message.payload[0]);
                Action::Continue
            });
        }
    }
    read
}

#[test]
fn idle_udp_images_are_not_polled_and_miss_no_message() {
    let mut turns = SteppedDriver::new("image-set-udp");
    let (mut streams, mut set) = streams(&mut turns, "aeron:udp?endpoint=127.0.0.1:0");
    assert!(!set.has_data());
    assert_eq!(set.polled_count(), 0);
    for at in [31, 2, 31] {
        streams[at].0.offer(&[at as u8]).unwrap();
        assert_eq!(read(&mut turns, &mut set, 1), [at as u8]);
    }
    assert_eq!(set.polled_count(), 2);

    // More datagrams arrive than the journal holds. The first one must not be forgotten.
    streams[7].0.offer(&[7]).unwrap();
    for _ in 0..300 {
        let before = turns.work().receives;
        streams[8].0.offer(&[8]).unwrap();
        while turns.work().receives == before {
            turns.turn();
        }
    }
    let read = read(&mut turns, &mut set, 301);
    assert!(
        read[..2].contains(&7),
        "a busy image must not starve another"
    );
}

#[test]
fn ipc_images_are_always_polled() {
    let mut turns = SteppedDriver::new("image-set-ipc");
    let (mut streams, mut set) = streams(&mut turns, "aeron:ipc");
    assert!(!set.has_data());
    streams[20].0.offer(&[20]).unwrap();
    assert!(set.has_data());
    set.remove(streams[20].0.registration_id());
    assert!(!set.has_data());
    assert_eq!(set.polled_count(), STREAMS - 1);
}
