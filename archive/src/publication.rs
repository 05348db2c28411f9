//! A publication that the archive has asked the media driver to add. The request is retried while
//! the driver is still closing an earlier one.

use taranis_transport::client::{Aeron, ClientError, ExclusivePublication, Pending};

/// A publication that the driver has been asked to add. The request is repeated after a temporary
/// error, such as while an earlier publication on the channel is closing (06 §5.3, 07 §7.2).
#[derive(Debug)]
pub(crate) struct PendingPublication {
    aeron: Aeron,
    channel: String,
    stream_id: i32,
    /// The outstanding request, or `None` if it must be sent again.
    asked: Option<Pending<ExclusivePublication>>,
}

impl PendingPublication {
    pub(crate) fn ask(aeron: &Aeron, channel: String, stream_id: i32) -> Result<Self, ClientError> {
        let asked = aeron.async_add_exclusive_publication(&channel, stream_id)?;
        Ok(Self {
            aeron: aeron.clone(),
            channel,
            stream_id,
            asked: Some(asked),
        })
    }

    /// Returns the publication once the driver has added it.
    pub(crate) fn poll(&mut self) -> Result<Option<ExclusivePublication>, ClientError> {
        match self.try_poll() {
            Err(error) if error.is_temporary() => {
                self.asked = None;
                Ok(None)
            }
            polled => polled,
        }
    }

    fn try_poll(&mut self) -> Result<Option<ExclusivePublication>, ClientError> {
        if let Some(asked) = &mut self.asked {
            return asked.poll();
        }
        let (channel, stream_id) = (&self.channel, self.stream_id);
        let asked = self
            .aeron
            .async_add_exclusive_publication(channel, stream_id)?;
        self.asked = Some(asked);
        Ok(None)
    }
}
