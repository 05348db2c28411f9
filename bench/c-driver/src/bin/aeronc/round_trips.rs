//! The round-trip latency benchmark. Each message is timed from its scheduled send time.

use std::{sync::mpsc, thread, time::Instant};

use rusteron_client::{AeronExclusivePublication, AeronSubscription};

use crate::{
    Failure, both,
    command::Command,
    streams::{Streams, offer, poll},
    trips::Trips,
};

/// The sentinel timestamp that marks the last message of a run.
const LAST: u64 = u64::MAX;

pub(crate) fn measure(dir: &str, command: &Command) -> Result<String, Failure> {
    let (there, there_channel) = mpsc::channel::<String>();
    let (back, back_channel) = mpsc::channel::<String>();
    both(
        move || {
            command.pin(0)?;
            let streams = Streams::connect(dir)?;
            let (subscription, channel) =
                streams.subscribe(&command.channel, command.stream + 1)?;
            back.send(channel)?;
            let publication = streams.publish(&there_channel.recv()?, command.stream)?;
            ping(command, &publication, &subscription)
        },
        move || {
            command.pin(1)?;
            let streams = Streams::connect(dir)?;
            let (subscription, channel) = streams.subscribe(&command.channel, command.stream)?;
            there.send(channel)?;
            let publication = streams.publish(&back_channel.recv()?, command.stream + 1)?;
            echo(&subscription, &publication)?;
            Ok(String::new())
        },
    )
}

fn due_of(message: &[u8]) -> u64 {
    let mut due = [0; 8];
    due.copy_from_slice(&message[..8]);
    u64::from_le_bytes(due)
}

fn echo(
    subscription: &AeronSubscription,
    publication: &AeronExclusivePublication,
) -> Result<(), Failure> {
    let (mut is_over, mut failure) = (false, None);
    while !is_over {
        let work = poll(subscription, |message| {
            is_over = due_of(message) == LAST;
            while !is_over && failure.is_none() {
                match offer(publication, message) {
                    Ok(true) => break,
                    Ok(false) => thread::yield_now(),
                    Err(error) => failure = Some(error),
                }
            }
        })?;
        if let Some(error) = failure {
            return Err(error);
        }
        if work == 0 {
            thread::yield_now();
        }
    }
    Ok(())
}

fn ping(
    command: &Command,
    publication: &AeronExclusivePublication,
    subscription: &AeronSubscription,
) -> Result<String, Failure> {
    let clock = Instant::now();
    let now_ns = || clock.elapsed().as_nanos() as u64;
    let (warm_ns, end_ns) = (
        command.warmup.as_nanos() as u64,
        (command.warmup + command.steady).as_nanos() as u64,
    );
    let mut message = command.message();
    let (mut sent, mut back, mut trips) = (0_u64, 0_u64, Trips::new());
    let mut is_steady = false;
    loop {
        let now = now_ns();
        if !is_steady && now >= warm_ns {
            println!("STEADY");
            is_steady = true;
        }
        if now >= end_ns && sent == back {
            break;
        }
        let due_ns = match command.rate {
            None => (sent == back).then_some(now),
            Some(rate) => Some(sent * 1_000_000_000 / rate).filter(|due_ns| now >= *due_ns),
        };
        let mut work = 0;
        if let Some(due_ns) = due_ns.filter(|due_ns| *due_ns < end_ns) {
            message[..8].copy_from_slice(&due_ns.to_le_bytes());
            if offer(publication, &message[..command.size(sent)])? {
                sent += 1;
                work += 1;
            }
        }
        work += poll(subscription, |message| {
            let due_ns = due_of(message);
            back += 1;
            if due_ns >= warm_ns {
                trips.record(now_ns() - due_ns);
            }
        })?;
        if work == 0 {
            thread::yield_now();
        }
    }
    message[..8].copy_from_slice(&LAST.to_le_bytes());
    while !offer(publication, &message)? {
        thread::yield_now();
    }
    Ok(format!(
        "messages={} elapsed_ns={} total={back} trips={trips}",
        trips.count(),
        now_ns() - warm_ns
    ))
}
