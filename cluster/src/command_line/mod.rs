//! Command-line conventions that `taranis` and the benchmark tool `taranis-bench` share.
//!
//! Results go to standard output, and everything else goes to standard error. A message about
//! invalid input names the input and the allowed values, and suggests a correction if one is known.
//! Start with [`CliOutput`], which formats a command's messages and chooses its exit status.

pub(crate) mod columns;
mod figures;
mod flags;
#[cfg(feature = "cli")]
mod hexadecimal;
mod output;
mod progress;
mod result_file;

pub(crate) use columns::columns;
pub use figures::{bytes, time};
pub use flags::number;
#[cfg(feature = "cli")]
pub use hexadecimal::from_hex;
pub use output::{CliOutput, OutputError, write_and_flush};
pub use progress::Progress;
pub use result_file::ResultFile;
pub use taranis_transport::tools::stat::grouped;
