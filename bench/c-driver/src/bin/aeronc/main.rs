//! A benchmark client built on Aeron's C client. Run it as `aeronc DIR [COMMAND]`, where DIR is the
//! directory of a running driver.
//!
//! Without a command argument, it prints `READY` and reads one command per line until its standard
//! input closes:
//!
//! ```text
//! throughput channel=aeron:ipc size=32 warmup_ms=500 steady_ms=2000
//! rtt channel=aeron:udp?endpoint=127.0.0.1:0 size=64 rate=10000
//! ```
//!
//! For each command it prints `STEADY` after the warm-up and `DONE key=value …` at the end. One
//! thread sends, and the other receives or echoes. Each thread has its own client and yields when
//! it is idle.

mod command;
mod flow;
mod round_trips;
mod streams;
mod trips;

use std::{env, error::Error, io, process::ExitCode, thread};

use command::{Command, Program};

type Failure = Box<dyn Error + Send + Sync>;

fn main() -> ExitCode {
    let mut arguments = env::args().skip(1);
    let done = match arguments.next() {
        None => Err("usage: aeronc DIR [COMMAND]".into()),
        Some(dir) => {
            let words: Vec<_> = arguments.collect();
            if words.is_empty() {
                serve(&dir)
            } else {
                run(&dir, &words.join(" "))
            }
        }
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("aeronc: {error}");
            ExitCode::FAILURE
        }
    }
}

fn serve(dir: &str) -> Result<(), Failure> {
    println!("READY");
    for line in io::stdin().lines() {
        run(dir, &line?)?;
    }
    Ok(())
}

fn run(dir: &str, line: &str) -> Result<(), Failure> {
    let command = Command::parse(line)?;
    let result = match command.program {
        Program::Throughput => flow::measure(dir, &command)?,
        Program::RoundTrip => round_trips::measure(dir, &command)?,
    };
    println!("DONE {result}");
    Ok(())
}

/// Runs the sending side (`near`) and the receiving or echoing side (`far`) on two threads, and
/// concatenates their results. Fails if either fails.
fn both(
    near: impl FnOnce() -> Result<String, Failure> + Send,
    far: impl FnOnce() -> Result<String, Failure> + Send,
) -> Result<String, Failure> {
    thread::scope(|scope| {
        let far = scope.spawn(far);
        let near = scope.spawn(near);
        let far = far.join().map_err(|_| "the far thread panicked")?;
        let near = near.join().map_err(|_| "the near thread panicked")?;
        Ok(far? + &near?)
    })
}
