//! The session with another node's archive, from which an output stream is read.

use taranis_archive::client::Connect;
use taranis_runtime::clock::Now;
use taranis_transport::{client::Aeron, uri::ChannelUri};

use super::{Extent, Failure, Listing, Recording};
use crate::archive_ops::{link::ArchiveLink, replication::Origin};

/// The session is closed when this value is dropped.
#[derive(Debug)]
pub(crate) struct Remote {
    pub(crate) origin: Origin,
    connect: Connect,
    link: Option<ArchiveLink>,
    /// The channel on which the archive replays.
    channel: ChannelUri,
}

impl Remote {
    pub(crate) fn new(connect: Connect, origin: Origin) -> Result<Box<Self>, Failure> {
        let channel = origin.response_channel.as_ref();
        let channel = ChannelUri::parse(channel.unwrap_or(&origin.replication_channel))?;
        Ok(Box::new(Self {
            origin,
            connect,
            link: None,
            channel,
        }))
    }

    /// Connects or takes the responses, and returns whether the session is open.
    pub(crate) fn poll(&mut self, aeron: &Aeron, now: Now) -> Result<bool, Failure> {
        if let Some(link) = &mut self.link {
            link.poll(drop)?;
            link.forget_signals();
        } else {
            self.link = self.connect.poll(aeron, now)?.map(ArchiveLink::new);
        }
        Ok(self.link.is_some())
    }

    pub(crate) fn list(
        &mut self,
        listing: &mut Listing,
        alias: &str,
    ) -> Result<Option<Vec<Extent>>, Failure> {
        let link = self.link.as_mut();
        link.map_or(Ok(None), |link| listing.poll(link, alias))
    }

    pub(crate) fn recording<'a>(
        &'a mut self,
        aeron: &'a Aeron,
        id: i64,
    ) -> Result<Recording<'a>, Failure> {
        let link = self.link.as_mut().ok_or(Failure::Disconnected)?;
        Ok(Recording::remote(link, aeron, id, &self.channel))
    }
}

impl Drop for Remote {
    fn drop(&mut self) {
        if let Some(mut link) = self.link.take() {
            link.close();
            link.into_session().close();
        }
    }
}
