//! Measures latency at fixed rates, as `taranis-bench load` does, in a program that builds its own
//! requests or pairs the responses itself.
//!
//! ```text
//!   Schedule ─► Recorder: what is due ─► your requests ─► your responses ─► Recorder: latencies
//!                  ▲                                                            │
//!                  └────────── begin ────────── Sweep ◄──────── finish ─────────┘
//!                                                 └─► RateResult, table, .hlog, .hgrm, charts
//! ```
//!
//! A latency runs from the time at which its request was due, so a stall counts for every request
//! that it has delayed. Read [`Sweep`] first. Here, a queue stands for the service:
//!
//! ```
//! use std::{collections::VecDeque, time::Duration};
//!
//! use taranis_bench::load::{Schedule, Sweep};
//!
//! let (warmup, duration) = (Duration::from_millis(10), Duration::from_millis(50));
//! let (mut sweep, mut service) = (Sweep::new(), VecDeque::new());
//! for rate in [1_000, 10_000] {
//!     let mut recorder = sweep.begin(Schedule::new(rate, warmup, duration))?;
//!     while !recorder.try_end(Duration::from_secs(5)) {
//!         if let Some(number) = recorder.due() {
//!             // Under back pressure, leave out `on_sent`. The request then stays due.
//!             service.push_back(number);
//!             recorder.on_sent();
//!         }
//!         while let Some(number) = service.pop_front() {
//!             recorder.on_response(number);
//!         }
//!     }
//!     assert_eq!(sweep.finish(recorder)?.lost(), 0);
//! }
//! print!("{}", sweep.table());
//! # Ok::<(), taranis_bench::BenchError>(())
//! ```

mod charts;
pub(crate) mod command;
mod interval_log;
mod intervals;
mod pairing;
pub(crate) mod plot;
mod recorder;
mod requests;
mod schedule;
mod sender;
mod stages;
mod step;
mod sweep;
mod workload;

pub use self::{
    recorder::{RateResult, Recorder},
    schedule::Schedule,
    sweep::Sweep,
};
