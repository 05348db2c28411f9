//! Reads an output stream, or the end of a backup's log, from an archive, through a replay.

use taranis_archive::client::Replay;
use taranis_transport::{
    client::{Adding, Aeron, Image, ImageHandlers, Subscription},
    log::Action,
    uri::{ChannelUri, keys},
};

use super::{Extent, Failure};
use crate::{
    archive_ops::{
        link::ArchiveLink,
        orders::{Kind, Order},
    },
    consensus::output::{Cursor, Record, TERM_LENGTH},
};

const STREAM_ID: i32 = 110;
const FRAGMENT_LIMIT: usize = 1_024;
/// How long a replay may deliver nothing while it is polled.
const TIMEOUT_NS: i64 = 10_000_000_000;

/// A recording of the stream, and the session with its archive.
pub(crate) struct Recording<'a> {
    link: &'a mut ArchiveLink,
    aeron: &'a Aeron,
    id: i64,
    /// The channel on which another node's archive replays.
    channel: Option<&'a ChannelUri>,
}

impl<'a> Recording<'a> {
    pub(crate) const fn own(link: &'a mut ArchiveLink, aeron: &'a Aeron, id: i64) -> Self {
        Self {
            link,
            aeron,
            id,
            channel: None,
        }
    }

    /// Returns a recording of another node, whose archive replays it on `channel`.
    pub(crate) const fn remote(
        link: &'a mut ArchiveLink,
        aeron: &'a Aeron,
        id: i64,
        channel: &'a ChannelUri,
    ) -> Self {
        Self {
            link,
            aeron,
            id,
            channel: Some(channel),
        }
    }
}

/// A replay, which is stopped when this value is dropped.
#[derive(Debug)]
pub(crate) struct Reader {
    order: Order,
    subscription: Option<Adding<Subscription>>,
    image: Option<Image>,
    /// The end of the last message that was read.
    position: i64,
    progress_ns: i64,
    limit_counter_id: Option<i32>,
}

impl Reader {
    /// Prepares a replay from a position at which a message or a term begins.
    pub(crate) const fn at(position: i64, now_ns: i64) -> Self {
        Self {
            order: Order::new(Kind::Replay),
            subscription: None,
            image: None,
            position,
            progress_ns: now_ns,
            limit_counter_id: None,
        }
    }

    /// Keeps the replay from passing the value of a counter in the archive's driver.
    pub(crate) const fn bounded_by(mut self, counter_id: i32) -> Self {
        self.limit_counter_id = Some(counter_id);
        self
    }

    /// Prepares a replay that includes `position`, of a recording that begins at `start`. It begins
    /// with a term, because only there is a message known to begin.
    pub(crate) fn around(position: i64, start: i64, now_ns: i64) -> Self {
        Self::at((position & -TERM_LENGTH).max(start), now_ns)
    }

    /// Returns whether all frames before `position` have been read. The last ones may be padding, or
    /// a part of a message.
    pub(crate) fn has_reached(&self, position: i64) -> bool {
        self.image.as_ref().map_or(self.position, Image::position) >= position
    }

    /// Passes each record before `limit` to `handler`, with the positions before and after it, until
    /// that returns `false`. Returns the work count.
    pub(crate) fn poll(
        &mut self,
        recording: &mut Recording<'_>,
        limit: i64,
        now_ns: i64,
        mut handler: impl FnMut(Record<'_>, [i64; 2]) -> bool,
    ) -> Result<usize, Failure> {
        if self.image.is_none() {
            let local = Replay {
                recording_id: recording.id,
                position: self.position,
                length: -1,
                channel: "aeron:ipc",
                stream_id: STREAM_ID,
                limit_counter_id: self.limit_counter_id,
            };
            match recording.channel {
                Some(channel) => self.connect_remotely(recording, channel, local)?,
                None => self.connect(recording, local)?,
            }
        }
        let position = &mut self.position;
        let polled = self.image.as_mut().map_or(0, |image| {
            image.bounded_controlled_poll(limit, FRAGMENT_LIMIT, |it| {
                let (hash, message) = (it.header.reserved_value, it.payload);
                let previous = std::mem::replace(position, it.header.position);
                if handler(Record { hash, message }, [previous, *position]) {
                    Action::Continue
                } else {
                    Action::Break
                }
            })
        });
        if polled > 0 || self.has_reached(limit) {
            self.progress_ns = now_ns;
            return Ok(polled);
        }
        recording.link.check(&self.order)?;
        if self.image.as_ref().is_some_and(Image::is_closed)
            || now_ns - self.progress_ns > TIMEOUT_NS
        {
            let (id, position) = (recording.id, self.position);
            return Err(Failure::ReplayStopped { id, position });
        }
        Ok(0)
    }

    fn connect(
        &mut self,
        recording: &mut Recording<'_>,
        replay: Replay<'_>,
    ) -> Result<(), Failure> {
        let link = &mut *recording.link;
        let Some(replay_id) = link.start(&mut self.order, |it| it.replay(&replay))? else {
            return Ok(());
        };
        if self.subscription.is_none() {
            let channel = format!("aeron:ipc?session-id={}", replay_id as i32);
            self.subscribe(recording.aeron, &channel)?;
        }
        self.take_image(replay_id)
    }

    /// Subscribes first, because the request names the port or the subscription.
    fn connect_remotely(
        &mut self,
        recording: &mut Recording<'_>,
        channel: &ChannelUri,
        local: Replay<'_>,
    ) -> Result<(), Failure> {
        let is_response = channel.has_control_mode_response();
        let Some(adding) = &mut self.subscription else {
            let mut channel = channel.clone();
            if !is_response {
                // Other replays may arrive at the same port.
                channel.set_session_id(recording.aeron.next_correlation_id() as i32)?;
            }
            return self.subscribe(recording.aeron, &channel.to_string());
        };
        let Some(subscription) = adding.poll_mut()? else {
            return Ok(());
        };
        let (link, order) = (&mut *recording.link, &mut self.order);
        let granted = if is_response {
            let channel = subscription.channel();
            let replay = Replay { channel, ..local };
            link.replay_as_response(order, subscription.registration_id(), &replay)?
        } else if let Some(channel) = subscription.try_resolve_channel_endpoint_port() {
            // A tag means something only in this node's driver.
            let mut channel = ChannelUri::parse(&channel)?;
            channel.remove(keys::TAGS);
            let channel = &channel.to_string();
            link.start(order, |it| it.replay(&Replay { channel, ..local }))?
        } else {
            None
        };
        granted.map_or(Ok(()), |replay_id| self.take_image(replay_id))
    }

    fn subscribe(&mut self, aeron: &Aeron, channel: &str) -> Result<(), Failure> {
        let pending = aeron.async_add_subscription(channel, STREAM_ID, ImageHandlers::default())?;
        self.subscription = Some(Adding::Pending(pending));
        Ok(())
    }

    /// The low 32 bits of a replay session id are the Aeron session id of its image.
    fn take_image(&mut self, replay_id: i64) -> Result<(), Failure> {
        let added = self
            .subscription
            .as_mut()
            .map_or(Ok(None), Adding::poll_mut)?;
        self.image = added.and_then(|it| it.take_image_by_session_id(replay_id as i32));
        Ok(())
    }
}

/// Finds the cursor after a recording's last whole message before a limit.
#[derive(Debug)]
pub(crate) struct Probe {
    reader: Reader,
    limit: i64,
    last: Option<Cursor>,
}

impl Probe {
    pub(crate) fn new(extent: &Extent, limit: i64, now_ns: i64) -> Self {
        Self {
            // The first message of a term ends within its first quarter.
            reader: Reader::around(limit - TERM_LENGTH / 4, extent.start, now_ns),
            limit,
            last: None,
        }
    }

    /// Returns the cursor once it is known, and fails if there is no such message.
    pub(crate) fn poll(
        &mut self,
        recording: &mut Recording<'_>,
        now_ns: i64,
    ) -> Result<Option<Cursor>, Failure> {
        let (id, limit) = (recording.id, self.limit);
        self.reader
            .poll(recording, limit, now_ns, |record, [position, _]| {
                let hash = record.hash;
                self.last = Some(Cursor { position, hash }.after(record.message));
                true
            })?;
        let position = limit;
        let last = self.last.ok_or(Failure::ReplayStopped { id, position });
        self.reader.has_reached(limit).then_some(last).transpose()
    }
}
