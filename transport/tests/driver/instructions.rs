//! Budgets for the CPU instructions per IPC message. Unlike time, they do not depend on machine
//! load.

use taranis_runtime::{
    io::BackendChoice,
    testing::{
        instructions,
        skip::{left_out, say},
    },
};

use super::turns::{SteppedDriver, TERM_LENGTH};

const MESSAGE: [u8; 32] = [7; 32];
const MESSAGES: usize = 32;

/// Returns the instruction budget per message. Unoptimised builds get a very loose bound.
fn budget(optimised: u64) -> u64 {
    if cfg!(debug_assertions) {
        100 * optimised
    } else {
        optimised
    }
}

/// The publisher zeroes the log ahead of itself 2 KiB at a time. The measured messages fill exactly
/// 2 KiB, so the count per message includes an even share of that work.
#[test]
fn a_message_over_ipc_keeps_its_budget_of_instructions() {
    let settings = SteppedDriver::settings(TERM_LENGTH);
    let mut turns = SteppedDriver::with("instructions", settings, BackendChoice::Plain);
    let (mut publication, mut subscription) = turns.stream("aeron:ipc");
    for _ in 0..MESSAGES {
        publication.offer(&MESSAGE).unwrap();
    }
    let polled = instructions(|| {
        let mut bytes = 0;
        subscription.poll(MESSAGES, |message| bytes += message.payload.len());
        assert_eq!(bytes, MESSAGES * MESSAGE.len());
    });
    let offered = instructions(|| {
        for _ in 0..MESSAGES {
            publication.offer(&MESSAGE).unwrap();
        }
    });
    let (Some(polled), Some(offered)) = (polled, offered) else {
        return left_out("no process may be stepped through");
    };
    let (polled, offered) = (polled / MESSAGES as u64, offered / MESSAGES as u64);
    say(&format!(
        "instructions per message: {offered} to offer, {polled} to poll"
    ));
    assert!(offered <= budget(85), "{offered}");
    assert!(polled <= budget(80), "{polled}");
}
