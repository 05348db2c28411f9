//! What a message costs over IPC, in instructions: a budget that no busy machine exceeds.

use taranis_runtime::{
    io::BackendChoice,
    testing::{
        instructions,
        skip::{left_out, say},
    },
};
use taranis_transport::driver::DriverSettings;

use super::turns::{TERM_LENGTH, Turns};

const MESSAGE: [u8; 32] = [7; 32];
const MESSAGES: usize = 32;

/// How many there may be for one message, in an optimised build; others have to show that there is an end to it.
fn budget(optimised: u64) -> u64 {
    if cfg!(debug_assertions) {
        100 * optimised
    } else {
        optimised
    }
}

#[test]
fn a_message_over_ipc_keeps_its_budget_of_instructions() {
    keeps_budget(false, 65);
}

/// The messages fill what is zeroed at once, so each has its share of that.
#[test]
fn a_publisher_that_cleans_keeps_its_budget_of_instructions() {
    keeps_budget(true, 85);
}

fn keeps_budget(clean_ahead: bool, of_an_offer: u64) {
    let settings = DriverSettings {
        clean_ahead,
        ..Turns::settings(TERM_LENGTH)
    };
    let mut turns = Turns::with("instructions", settings, BackendChoice::Plain);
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
    assert!(offered <= budget(of_an_offer), "{offered}");
    assert!(polled <= budget(80), "{polled}");
}
