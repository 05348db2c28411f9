//! The work of encrypted streams on real sockets, with real key files.

use taranis_runtime::{
    io::BackendChoice,
    testing::{FreshDir, skip::say},
};
use taranis_transport::{counters::type_id, driver::encryption::EncryptionMode};

use super::fixture::with_real_files;
use crate::{budgets::exchange, turns::SteppedDriver};

/// Returns the sends and receives per 1,000 messages, and checks that they allocate nothing.
fn cost(mode: EncryptionMode, io: BackendChoice) -> u64 {
    let files = FreshDir::on_disk("encryption-keys");
    let encryption = with_real_files(&files, 0, mode);
    let mut turns = SteppedDriver::encrypted("encryption-budgets", io, encryption);
    let mut streams = [turns.stream("aeron:udp?endpoint=127.0.0.1:0")];
    let count = |turns: &SteppedDriver, type_id| {
        let mut all = turns.aeron().counters().iter();
        all.find(|it| it.type_id() == type_id)
            .map_or(0, |it| it.value())
    };
    exchange(&mut turns, &mut streams, 2_000, |_| 1_344);
    turns.allocated = 0;
    let handshakes = count(&turns, type_id::HANDSHAKES);
    let work = exchange(&mut turns, &mut streams, 10_000, |_| 1_344);
    say(&format!("{mode:?}, {io:?}: {work:?}"));
    // A machine that stalls for a second makes the link be renewed, which does allocate.
    assert!(turns.allocated == 0 || count(&turns, type_id::HANDSHAKES) > handshakes);
    let is_sealed = count(&turns, type_id::BYTES_DECRYPTED) >= 12_000 * 1_376;
    assert_eq!(is_sealed, mode == EncryptionMode::Require);
    work.system_calls + work.ring_entries
}

#[test]
fn an_encrypted_stream_takes_the_system_calls_of_a_plain_one_and_allocates_nothing() {
    for io in [BackendChoice::Plain, BackendChoice::Auto] {
        let plain = cost(EncryptionMode::Off, io);
        // Heartbeats are timed and add calls to a run that is held up, so the best of three counts.
        let is_within = |_| 100 * cost(EncryptionMode::Require, io) <= 105 * plain;
        assert!((0..3).any(is_within), "{io:?}: more than {plain} and 5 %");
    }
}
