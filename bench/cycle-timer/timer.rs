//! Times the duty cycles of any dynamically linked build of Taranis, including a released one.
//!
//! A thread with the `yield` idle strategy calls `sched_yield` once after each duty cycle without
//! work. Loaded with `LD_PRELOAD`, this library replaces that function with a count, so that the
//! thread spins. It appends the mean time of each batch of cycles to the file that `CYCLES_FILE`
//! names, as nanoseconds in a little-endian `u64`.
//!
//! `taranis-bench compare` compiles this file with `rustc`. It is not a module of that crate, which
//! forbids exporting a symbol.

use std::{
    cell::{Cell, RefCell},
    env,
    fs::OpenOptions,
    io::Write as _,
    time::Instant,
};

/// The number of cycles between two clock reads.
const BATCH: u64 = 100;
/// The number of bytes that are written together. Threads that seldom yield never have so many.
const WRITTEN_TOGETHER: usize = 512;

thread_local! {
    static CYCLES: Cell<u64> = const { Cell::new(0) };
    static BATCH_START: Cell<Option<Instant>> = const { Cell::new(None) };
    static RECORDS: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

#[unsafe(no_mangle)]
pub extern "C" fn sched_yield() -> i32 {
    if CYCLES.replace(CYCLES.get() + 1) % BATCH == 0 {
        end_batch();
    }
    0
}

#[cold]
fn end_batch() {
    if let Some(start) = BATCH_START.get() {
        let ns = start.elapsed().as_nanos() as u64 / BATCH;
        // The records are gone if the thread is exiting.
        let _ = RECORDS.try_with(|records| record(&mut records.borrow_mut(), ns));
    }
    BATCH_START.set(Some(Instant::now()));
}

fn record(records: &mut Vec<u8>, ns: u64) {
    records.extend(ns.to_le_bytes());
    if records.len() >= WRITTEN_TOGETHER {
        let path = env::var_os("CYCLES_FILE").unwrap_or_default();
        let file = OpenOptions::new().create(true).append(true).open(path);
        // The reader reports it if no records arrive.
        let _ = file.and_then(|mut file| file.write_all(records));
        records.clear();
    }
}
