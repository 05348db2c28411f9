//! Slows a process's clocks, so that its periodic work is as rare under Valgrind as it is without.
//!
//! Loaded with `LD_PRELOAD`, this library replaces `clock_gettime`. The clocks run normally until the
//! process reads the clock `SIGNAL`, which the kernel does not have.
//!
//! `bench/counts` compiles this file with `rustc`. It is not a module of `taranis-bench`, which forbids
//! exporting a symbol.

use std::{
    ffi::{c_char, c_int, c_void},
    mem, ptr,
    sync::OnceLock,
};

/// `bench/src/part/members/counts.rs` has this number too.
const SIGNAL: c_int = 1_000;
/// `CLOCK_REALTIME` and `CLOCK_MONOTONIC`, whose ids are also their indices here.
const CLOCKS: [c_int; 2] = [0, 1];
const FACTOR: i64 = 5_000;
const SECOND: i64 = 1_000_000_000;

/// The seconds and the nanoseconds of a `timespec`.
type Time = [i64; 2];
type ReadClock = extern "C" fn(c_int, &mut Time) -> c_int;

static REAL: OnceLock<ReadClock> = OnceLock::new();
/// The clocks' values at the signal.
static STARTS: OnceLock<[i64; 2]> = OnceLock::new();

unsafe extern "C" {
    fn dlsym(handle: *mut c_void, name: *const c_char) -> *mut c_void;
}

#[unsafe(no_mangle)]
pub extern "C" fn clock_gettime(clock: c_int, time: &mut Time) -> c_int {
    // SAFETY: the handle is `RTLD_NEXT`, which finds the C library's function of this type.
    let real = REAL.get_or_init(|| unsafe {
        mem::transmute(dlsym(
            ptr::without_provenance_mut(usize::MAX),
            c"clock_gettime".as_ptr(),
        ))
    });
    if clock == SIGNAL {
        STARTS.get_or_init(|| {
            CLOCKS.map(|clock| {
                real(clock, time);
                time[0] * SECOND + time[1]
            })
        });
        return 0;
    }
    let result = real(clock, time);
    if let Some(start) = STARTS.get().and_then(|starts| starts.get(clock as usize)) {
        let ns = start + (time[0] * SECOND + time[1] - start) / FACTOR;
        *time = [ns / SECOND, ns % SECOND];
    }
    result
}
