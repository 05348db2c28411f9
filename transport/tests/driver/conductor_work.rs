//! Tests that the conductor reports work whenever it unblocks another party. Otherwise its thread
//! would sleep while a publisher waits for its limit.

use taranis_transport::client::{ExclusivePublication, Subscription};

use super::turns::{SteppedDriver, TERM_LENGTH};

const MESSAGE: [u8; 1_000] = [7; 1_000];
/// The length of each test stream, as a multiple of `WINDOW`, which is half a term.
const WINDOWS: i64 = 200;
const WINDOW: i64 = TERM_LENGTH as i64 / 2;

/// The conductor's work for one stream of `WINDOWS` windows.
struct ConductorWork {
    /// The number of duty cycles that raised the publisher limit.
    raised: usize,
    /// The number of duty cycles that raised the limit but reported no work.
    idle: usize,
    /// The sum of the work counts of all duty cycles.
    work: usize,
}

fn stream(
    turns: &mut SteppedDriver,
    mut publication: ExclusivePublication,
    mut subscription: Subscription,
) -> ConductorWork {
    let mut needed = ConductorWork {
        raised: 0,
        idle: 0,
        work: 0,
    };
    let end = publication.position() + WINDOWS * WINDOW;
    while publication.position() < end {
        while publication.position() < end && publication.offer(&MESSAGE).is_ok() {}
        subscription.poll(usize::MAX, |_| {});
        let before = publication.position_limit();
        let work = turns.turn();
        needed.work += work;
        if publication.position_limit() > before {
            needed.raised += 1;
            needed.idle += usize::from(work == 0);
        }
    }
    needed
}

#[test]
fn raising_the_limit_of_an_ipc_publication_is_work() {
    let mut turns = SteppedDriver::new("ipc-limit");
    let (publication, subscription) = turns.stream("aeron:ipc");
    let needed = stream(&mut turns, publication, subscription);
    assert!(needed.raised > 0);
    assert_eq!(needed.idle, 0, "of {}", needed.raised);
}

/// By default, the IPC publication window is the whole term for terms of up to 1 MiB. With only
/// half of a 64 KiB term, a publisher would have to stop every few microseconds.
#[test]
fn the_ipc_window_is_the_whole_of_a_short_term_unless_the_channel_sets_less() {
    let mut turns = SteppedDriver::new("ipc-window");
    for (channel, window) in [
        ("aeron:ipc", TERM_LENGTH),
        ("aeron:ipc?pub-wnd=32k", TERM_LENGTH / 2),
        ("aeron:ipc?pub-wnd=4k", 4 * 1024),
        ("aeron:ipc?term-length=4m", 2 << 20),
    ] {
        let (publication, _subscription) = turns.stream(channel);
        assert_eq!(
            publication.available_window(),
            Some(window as i64),
            "{channel}"
        );
    }
}

/// The conductor reports work when it advances the receiver window or the publisher limit, because
/// the sender waits for the former and the publisher for the latter.
#[test]
fn advancing_the_publisher_limit_or_the_receiver_window_counts_as_work() {
    let mut turns = SteppedDriver::new("network-limit");
    let (publication, subscription) = turns.stream("aeron:udp?endpoint=127.0.0.1:0");
    let needed = stream(&mut turns, publication, subscription);
    assert!(needed.raised > 0);
    assert_eq!(needed.idle, 0, "of {}", needed.raised);
    let promises = WINDOWS as usize - 1;
    assert!(
        needed.work >= needed.raised + promises,
        "{} of {} and {promises}",
        needed.work,
        needed.raised
    );
}
