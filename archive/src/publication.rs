//! A publication that the archive has asked the media driver to add. The request is retried while
//! the driver is still closing an earlier one.

use taranis_transport::client::{Aeron, ClientError, ExclusivePublication, RetriedRequest};

/// A publication that the driver has been asked to add. The request is repeated after a temporary
/// error, such as while an earlier publication on the channel is closing (06 §5.3, 07 §7.2).
#[derive(Debug)]
pub(crate) struct PendingPublication {
    aeron: Aeron,
    channel: String,
    stream_id: i32,
    request: RetriedRequest<ExclusivePublication>,
}

impl PendingPublication {
    pub(crate) fn ask(aeron: &Aeron, channel: String, stream_id: i32) -> Result<Self, ClientError> {
        let mut request = RetriedRequest::unsent();
        request.send(|| aeron.async_add_exclusive_publication(&channel, stream_id))?;
        Ok(Self {
            aeron: aeron.clone(),
            channel,
            stream_id,
            request,
        })
    }

    /// Returns the publication once the driver has added it.
    pub(crate) fn poll(&mut self) -> Result<Option<ExclusivePublication>, ClientError> {
        let (aeron, channel) = (&self.aeron, &self.channel);
        let add = || aeron.async_add_exclusive_publication(channel, self.stream_id);
        match self.request.poll(add) {
            // The client's request queue is full, so the next poll sends the request.
            Err(error) if error.is_temporary() => Ok(None),
            polled => polled,
        }
    }
}
