//! A publication, subscription or counter that has been requested from the driver, and is either
//! still pending or ready.

use taranis_transport::client::{ClientError, Pending};

/// A publication, subscription or counter that is being added.
#[derive(Debug)]
pub(crate) enum Adding<T> {
    /// The driver has not responded yet.
    Pending(Pending<T>),
    /// The resource is ready to use.
    Added(T),
}

impl<T> Adding<T> {
    /// Polls for the driver's response. Takes `self` by value because a failed request cannot be
    /// polled again.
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
