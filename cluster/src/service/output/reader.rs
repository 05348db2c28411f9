//! Reads the output stream from the member's archive, through a replay.

use taranis_archive::client::Replay;
use taranis_transport::{
    client::{Adding, Aeron, Image, ImageHandlers, Subscription},
    log::Action,
};

use super::Failure;
use crate::{
    archive_ops::{
        link::ArchiveLink,
        orders::{Kind, Order},
    },
    consensus::output::{Record, TERM_LENGTH},
};

const CHANNEL: &str = "aeron:ipc";
const STREAM_ID: i32 = 110;
const FRAGMENT_LIMIT: usize = 1_024;
/// How long a replay may deliver nothing while it is polled.
const TIMEOUT_NS: i64 = 10_000_000_000;

/// The recording of the stream, and the session with its archive.
pub(super) struct Recording<'a> {
    pub(super) link: &'a mut ArchiveLink,
    pub(super) id: i64,
    pub(super) start_position: i64,
}

/// A replay, which is stopped when this value is dropped.
#[derive(Debug)]
pub(super) struct Reader {
    order: Order,
    subscription: Option<Adding<Subscription>>,
    image: Option<Image>,
    /// The end of the last message that was read.
    position: i64,
    progress_ns: i64,
}

impl Reader {
    /// Prepares a replay that includes `position`. It begins with a term, because only there is a
    /// message known to begin.
    pub(super) fn around(position: i64, recording: &Recording<'_>, now_ns: i64) -> Self {
        Self {
            order: Order::new(Kind::Replay),
            subscription: None,
            image: None,
            position: (position & -TERM_LENGTH).max(recording.start_position),
            progress_ns: now_ns,
        }
    }

    /// Passes each record to `handler`, with the positions before and after it, until that returns
    /// `false`. Returns the work count.
    pub(super) fn poll(
        &mut self,
        recording: &mut Recording<'_>,
        aeron: &Aeron,
        now_ns: i64,
        mut handler: impl FnMut(Record<'_>, [i64; 2]) -> bool,
    ) -> Result<usize, Failure> {
        if self.image.is_none() {
            self.connect(recording, aeron)?;
        }
        let position = &mut self.position;
        let polled = self.image.as_mut().map_or(0, |image| {
            image.controlled_poll(FRAGMENT_LIMIT, |it| {
                let (hash, message) = (it.header.reserved_value, it.payload);
                let previous = std::mem::replace(position, it.header.position);
                if handler(Record { hash, message }, [previous, *position]) {
                    Action::Continue
                } else {
                    Action::Break
                }
            })
        });
        if polled > 0 {
            self.progress_ns = now_ns;
            return Ok(polled);
        }
        recording.link.check(&self.order)?;
        if self.image.as_ref().is_some_and(Image::is_closed)
            || now_ns - self.progress_ns > TIMEOUT_NS
        {
            let (id, position) = (recording.id, self.position);
            return Err(Failure(format!(
                "the replay of recording {id} has stopped at position {position}"
            )));
        }
        Ok(0)
    }

    fn connect(&mut self, recording: &mut Recording<'_>, aeron: &Aeron) -> Result<(), Failure> {
        let replay = Replay {
            recording_id: recording.id,
            position: self.position,
            length: -1,
            channel: CHANNEL,
            stream_id: STREAM_ID,
            limit_counter_id: None,
        };
        let link = &mut *recording.link;
        let Some(replay_id) = link.start(&mut self.order, |it| it.replay(&replay))? else {
            return Ok(());
        };
        // The low 32 bits of a replay session id are the Aeron session id of its image.
        let session_id = replay_id as i32;
        let Some(subscription) = &mut self.subscription else {
            let channel = format!("{CHANNEL}?session-id={session_id}");
            let pending =
                aeron.async_add_subscription(&channel, STREAM_ID, ImageHandlers::default());
            self.subscription = Some(Adding::Pending(pending?));
            return Ok(());
        };
        let added = subscription.poll_mut()?;
        self.image = added.and_then(|it| it.take_image_by_session_id(session_id));
        Ok(())
    }
}
