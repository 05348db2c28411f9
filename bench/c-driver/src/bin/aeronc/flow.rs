//! The throughput benchmark, which counts the messages received in a fixed time.

use std::{sync::mpsc, thread, time::Instant};

use rusteron_client::{AeronExclusivePublication, AeronSubscription};

use crate::{
    Failure, both,
    command::Command,
    streams::{Streams, offer, poll},
};

/// The number of messages sent between two clock reads.
const BURST: u64 = 64;

pub(crate) fn measure(dir: &str, command: &Command) -> Result<String, Failure> {
    let (resolved, channel) = mpsc::channel::<String>();
    let (connected, start) = mpsc::channel();
    both(
        move || {
            command.pin(0)?;
            let streams = Streams::connect(dir)?;
            // The receiving thread sends its resolved channel URI. If none arrives, that thread has
            // failed and reports the error itself.
            let Ok(channel) = channel.recv() else {
                return Ok(String::new());
            };
            let publication = streams.publish(&channel, command.stream)?;
            let start = Instant::now();
            connected.send(start)?;
            put(command, &publication, start)?;
            Ok(String::new())
        },
        move || {
            command.pin(1)?;
            let streams = Streams::connect(dir)?;
            let (subscription, channel) = streams.subscribe(&command.channel, command.stream)?;
            resolved.send(channel)?;
            match start.recv() {
                Ok(start) => take(command, &subscription, start),
                Err(_) => Ok(String::new()),
            }
        },
    )
}

fn put(
    command: &Command,
    publication: &AeronExclusivePublication,
    start: Instant,
) -> Result<(), Failure> {
    let mut message = command.message();
    let (until, mut number) = (command.warmup + command.steady, 0_u64);
    loop {
        if start.elapsed() >= until {
            return Ok(());
        }
        for _ in 0..BURST {
            message[..8].copy_from_slice(&number.to_le_bytes());
            if !offer(publication, &message[..command.size(number)])? {
                thread::yield_now();
                break;
            }
            number += 1;
        }
    }
}

fn take(
    command: &Command,
    subscription: &AeronSubscription,
    start: Instant,
) -> Result<String, Failure> {
    let (mut next, mut bytes, mut is_ordered) = (0_u64, 0_u64, true);
    let mut steady = None;
    loop {
        let work = poll(subscription, |message| {
            is_ordered &= message[..8] == next.to_le_bytes();
            next += 1;
            bytes += message.len() as u64;
        })?;
        if !is_ordered {
            return Err(format!("another message arrived before message {next}").into());
        }
        let elapsed = start.elapsed();
        match steady {
            None if elapsed >= command.warmup => {
                println!("STEADY");
                steady = Some((next, bytes, start.elapsed()));
            }
            Some((messages, payload, since)) if elapsed >= command.warmup + command.steady => {
                return Ok(format!(
                    "messages={} bytes={} elapsed_ns={} total={next}",
                    next - messages,
                    bytes - payload,
                    (elapsed - since).as_nanos()
                ));
            }
            _ => {}
        }
        if work == 0 {
            thread::yield_now();
        }
    }
}
