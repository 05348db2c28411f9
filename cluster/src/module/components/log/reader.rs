//! Reads the log as far as it is committed and recorded, and advances the commit position for the
//! services (09 §13.7). An established leader does not read its log.

use taranis_runtime::clock::Now;

use crate::{
    consensus::protocol::ExecutorInput,
    module::{
        component::{Component, Due, needs},
        error::ModuleError,
        events::Event,
        log,
    },
};

needs! {
    struct LogReaderNeeds;
    mut: requests, recording, log, counters, outbox;
    ref: control, bound;
    sessions: LogAccess;
}

/// The component that applies the live log of a follower, or a replay.
#[derive(Debug, Default)]
pub(crate) struct LogReader;

impl Component for LogReader {
    type Needs<'a> = LogReaderNeeds<'a>;

    const IS_ON_DATA_PATH: bool = true;

    #[inline]
    fn due(&self, _: &LogReaderNeeds<'_>) -> Due {
        Due::Idle
    }

    #[inline]
    fn has_input(&mut self, needs: &mut LogReaderNeeds<'_>, _: Now) -> bool {
        let Some(reading) = needs.log.reading() else {
            return false;
        };
        let limit = needs.bound.up_to(needs.recording.recorded().position());
        let position = reading.image.position();
        let is_behind =
            position < limit.position().min(reading.end) || position > needs.log.applied();
        let is_unshown =
            needs.bound.up_to(needs.log.applied()).position() > needs.counters.commit();
        (is_behind || is_unshown) && needs.control.reads_log()
    }

    fn poll(&mut self, needs: &mut LogReaderNeeds<'_>) -> Result<usize, ModuleError> {
        if !needs.control.reads_log() || needs.log.reading().is_none() {
            return Ok(0);
        }
        let before = (needs.log.applied(), needs.counters.commit());
        let limit = needs.bound.up_to(needs.recording.recorded().position());
        let read = needs
            .log
            .read(limit.position(), &mut needs.sessions, needs.requests)?;
        needs
            .counters
            .propose_commit(needs.bound.up_to(needs.log.applied()));
        match read.event {
            Some(log::Event::Term(event)) => {
                needs.counters.set_term(event.term);
                needs.outbox.submit(ExecutorInput::TermEvent(event));
            }
            Some(log::Event::Action(action)) => needs.outbox.publish(Event::Action(action)),
            None => {}
        }
        let has_moved = before != (needs.log.applied(), needs.counters.commit());
        Ok(read.fragments.max(has_moved.into()))
    }

    /// The `Prepare` task closes the image.
    fn on_election(&mut self, _: i64, _: &mut LogReaderNeeds<'_>) {}
}
