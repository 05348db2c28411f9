//! The former names of released items, which keep older programs compiling.

use crate::BenchError;

impl BenchError {
    #[doc(hidden)]
    #[deprecated(note = "use `is_config_error`")]
    pub fn is_of_settings(&self) -> bool {
        self.is_config_error()
    }
}
