//! Tests that the sender and the receiver do not allocate in the steady state.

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
