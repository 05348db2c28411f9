//! What admin commands print: tables, figures in readable units, and the progress of a long operation.
//!
//! Results go to standard output, and everything else goes to standard error.

pub(crate) mod columns;
mod figures;
mod progress;
mod table;
mod writing;

pub(crate) use columns::columns;
pub(crate) use figures::bytes;
pub use figures::time;
pub use progress::Progress;
pub use table::{Cell, Table};
pub use taranis_transport::tools::stat::grouped;
pub use writing::{OutputError, deliver, has_reader, write_and_flush};
