//! The errors that a member records at the end of its duty cycle.

use super::error::ModuleError;

/// The errors that have not been recorded yet. Only one for which [`ModuleError::ends_node`] holds
/// stops the node.
#[derive(Debug, Default)]
pub(crate) struct Faults(Vec<ModuleError>);

impl Faults {
    pub(crate) fn report(&mut self, error: impl Into<ModuleError>) {
        self.0.push(error.into());
    }

    /// Reports the error of `result`, if it has one.
    pub(crate) fn check<T>(&mut self, result: Result<T, impl Into<ModuleError>>) {
        self.0.extend(result.err().map(Into::into));
    }

    /// Takes the errors, oldest first.
    pub(crate) fn drain(&mut self) -> impl Iterator<Item = ModuleError> {
        self.0.drain(..)
    }
}
