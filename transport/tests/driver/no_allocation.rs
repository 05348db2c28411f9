//! Tests that a driver does not allocate in the steady state.

use taranis_runtime::{config::Nanos, io::BackendChoice, testing::allocations};

use super::turns::SteppedDriver;

const MESSAGE: [u8; 300] = [7; 300];
const MESSAGES: u32 = 10_000;

#[test]
fn a_steady_stream_is_sent_and_received_without_allocating() {
    let mut turns = SteppedDriver::new("no-allocation");
    let (mut publication, mut subscription) = turns.stream("aeron:udp?endpoint=127.0.0.1:0");
    let mut exchange = |turns: &mut SteppedDriver, count: u32| {
        let (mut offered, mut received) = (0, 0);
        while received < count {
            while offered < count && publication.offer(&MESSAGE).is_ok() {
                offered += 1;
            }
            turns.turn();
            subscription.poll(64, |_| received += 1);
        }
    };
    exchange(&mut turns, 2_000);
    assert!(turns.allocated > 0, "setting the stream up allocates");
    turns.allocated = 0;
    let copied = turns.work().copied_bytes;
    exchange(&mut turns, MESSAGES);
    assert_eq!(turns.allocated, 0);
    // Messages are sent directly from the log. Only control frames such as status messages are
    // copied.
    let payload = u64::from(MESSAGES) * MESSAGE.len() as u64;
    let copied = turns.work().copied_bytes - copied;
    assert!(copied * 50 < payload, "{copied} of {payload} bytes");
}

#[test]
fn the_conductors_periodic_checks_of_streams_and_clients_do_not_allocate() {
    let mut settings = SteppedDriver::settings(1 << 16);
    settings.timer_interval = Nanos(1_000);
    let mut turns = SteppedDriver::with("no-allocation-checks", settings, BackendChoice::Plain);
    let _streams = ["aeron:udp?endpoint=127.0.0.1:0", "aeron:ipc"].map(|it| turns.stream(it));
    let mut count = || allocations(|| (0..200).for_each(|_| turns.cycle_driver())).here;
    // The first cycles may still finish the set-up of the streams.
    assert!((0..10).any(|_| count() == 0));
}
