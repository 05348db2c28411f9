//! Runs Aeron's C media driver: `aeronmd [--dir DIR]`.
//!
//! All other settings come from the `AERON_*` variables, with the C driver's own defaults. The
//! program prints `READY` once the driver is running, and exits on SIGTERM or SIGINT.

use std::{
    env,
    error::Error,
    ffi::CString,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use rusteron_media_driver::{AeronCError, AeronDriver, AeronDriverContext};

fn main() -> Result<(), Box<dyn Error>> {
    let is_over = Arc::new(AtomicBool::new(false));
    let ending = Arc::clone(&is_over);
    ctrlc::set_handler(move || ending.store(true, Ordering::Release))?;

    let context = AeronDriverContext::new()?;
    let arguments: Vec<_> = env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => {}
        ["--dir", dir] => {
            context.set_dir(&CString::new(dir)?)?;
        }
        _ => return Err("usage: aeronmd [--dir DIR]".into()),
    }
    // Apply the CPU affinity variables, as Aeron's own `aeronmd` does.
    context.apply_cgroup_cpuset_affinity()?;
    context.set_thread_affinity_on_start();
    let driver = AeronDriver::new(&context).map_err(AeronCError::capture_errmsg)?;
    driver.start(true).map_err(AeronCError::capture_errmsg)?;
    println!("READY {}", context.get_dir());
    while !is_over.load(Ordering::Acquire) {
        let work = driver.main_do_work().map_err(AeronCError::capture_errmsg)?;
        driver.main_idle_strategy(work);
    }
    Ok(())
}
