//! Finds the first event of each term in the local log recording, so that the term history can be
//! checked against the log (09 §19.4 R).

use taranis_transport::{
    client::{Aeron, Image, Pending, Subscription},
    log::Fragment,
};

use super::replay::{session_of, start, subscribe};
use crate::{
    archive_ops::{
        link::ArchiveLink,
        orders::{Kind, Order},
    },
    consensus::{codecs::LogEvent, term_history::TermEvent},
    module::{context::ModuleContext, error::ModuleError},
};

/// The length of a `NewLeadershipTermEvent` frame in the log, in bytes.
const EVENT_LENGTH: i64 = 96;
/// The maximum number of fragments read per duty cycle.
const FRAGMENT_LIMIT: usize = 256;

/// A task that scans a range of the log for the first event of each leadership term.
#[derive(Debug)]
pub(crate) struct Scan {
    from: i64,
    to: i64,
    session_id: i32,
    found: Vec<TermEvent>,
    order: Order,
    step: Step,
}

#[derive(Debug)]
enum Step {
    Start,
    Subscribe(Pending<Subscription>),
    Image(Box<Subscription>),
    /// Reading the image. The subscription is held to keep the image open.
    Read(Box<Image>, Box<Subscription>),
    /// A placeholder while the step is moved out to be advanced.
    Transition,
}

impl Scan {
    /// Creates a scan of the range from `from` to `to`.
    pub(in crate::module) fn between(from: i64, to: i64) -> Self {
        Self {
            from,
            to,
            session_id: 0,
            found: Vec::new(),
            order: Order::new(Kind::Replay),
            step: Step::Start,
        }
    }

    /// Creates a scan of the single frame at `position`, in a log that ends at `append`.
    pub(crate) fn at(position: i64, append: i64) -> Self {
        Self::between(position, append.min(position.saturating_add(EVENT_LENGTH)))
    }

    /// Advances the scan. Returns the events found, in log order, once the whole range is read.
    pub(crate) fn poll(
        &mut self,
        aeron: &Aeron,
        context: &ModuleContext,
        archive: &mut ArchiveLink,
        recording_id: Option<i64>,
    ) -> Result<Option<Vec<TermEvent>>, ModuleError> {
        if !matches!(self.step, Step::Start) {
            archive.check(&self.order)?;
        }
        self.step = match std::mem::replace(&mut self.step, Step::Transition) {
            Step::Start if self.from >= self.to => return Ok(Some(Vec::new())),
            Step::Start => match start(
                archive,
                context,
                &mut self.order,
                recording_id,
                self.from..self.to,
            )? {
                Some(replay_id) => {
                    self.session_id = session_of(replay_id);
                    Step::Subscribe(subscribe(aeron, context, self.session_id)?.1)
                }
                None => Step::Start,
            },
            Step::Subscribe(mut pending) => match pending.poll()? {
                Some(subscription) => Step::Image(Box::new(subscription)),
                None => Step::Subscribe(pending),
            },
            Step::Image(mut subscription) => {
                match subscription.take_image_by_session_id(self.session_id) {
                    Some(image) => Step::Read(Box::new(image), subscription),
                    None => Step::Image(subscription),
                }
            }
            Step::Read(mut image, subscription) => {
                if self.read(&mut image)? {
                    return Ok(Some(std::mem::take(&mut self.found)));
                }
                Step::Read(image, subscription)
            }
            Step::Transition => Step::Transition,
        };
        Ok(None)
    }

    /// Reads fragments, and returns whether the end of the range was reached. A replay that ends
    /// early is an error, because the unread part may hold events needed to check the term history.
    fn read(&mut self, image: &mut Image) -> Result<bool, ModuleError> {
        let found = &mut self.found;
        image.poll_fragments(FRAGMENT_LIMIT, |fragment| {
            found.extend(first_of_term(&fragment))
        });
        let (position, end) = (image.position(), self.to);
        if position < end && image.is_closed() {
            return Err(ModuleError::ReplayEnded { position, end });
        }
        Ok(position >= end)
    }
}

/// Decodes a fragment as the first event of a leadership term.
///
/// A fragment of a client message could look like one, so the event must be unfragmented and lie at
/// the term base position that it states, or just after the padding of a term buffer that had no
/// room for it.
pub(crate) fn first_of_term(fragment: &Fragment<'_>) -> Option<TermEvent> {
    let header = &fragment.header;
    let LogEvent::NewLeadershipTermEvent(event) = LogEvent::decode(fragment.payload).ok()? else {
        return None;
    };
    let begin = header.frame_position();
    let base = event.term_base_log_position;
    let is_whole = header.is_begin() && header.is_end();
    let had_no_room =
        header.term_offset == 0 && (1..EVENT_LENGTH).contains(&begin.saturating_sub(base));
    (is_whole && (base == begin || had_no_room)).then_some(TermEvent {
        term: event.leadership_term_id,
        base,
    })
}
