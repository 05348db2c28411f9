//! A publication, subscription or counter that has been requested from the driver, and is either
//! still pending or ready.

use taranis_transport::client::{ClientError, Pending};

/// A publication, subscription or counter on its way.
#[derive(Debug)]
pub(crate) enum Adding<T> {
    /// Asked for.
    Pending(Pending<T>),
    /// There.
    Added(T),
}

impl<T> Adding<T> {
    /// Looks whether it has come. By value: after an error there is nothing left to look for.
    pub(crate) fn poll(self) -> Result<Self, ClientError> {
        Ok(match self {
            Self::Pending(mut pending) => match pending.poll()? {
                Some(added) => Self::Added(added),
                None => Self::Pending(pending),
            },
            Self::Added(added) => Self::Added(added),
        })
    }
}
