//! Reads the log as far as it is committed and recorded, and advances the commit position for the
//! services (09 §13.7). An established leader does not read its log.

use taranis_runtime::clock::Now;

use crate::{
    consensus::{election::Input, quorum::Committed},
    module::{
        component::{Component, Due, needs},
        control::Control,
        error::ModuleError,
        events::{Event, Outbox},
        log,
        monitoring::counters::ModuleCounters,
        node::Node,
        sessions::Sessions,
    },
};

needs! {
    struct LogReaderNeeds;
    node: &'a mut Node,
    sessions: &'a mut Sessions,
    counters: &'a mut ModuleCounters,
    outbox: &'a mut Outbox,
    control: &'a Control,
    bound: &'a Committed,
}

/// The component that applies the live log of a follower, or a replay.
#[derive(Debug)]
pub(crate) struct LogReader;

impl Component for LogReader {
    type Needs<'a> = LogReaderNeeds<'a>;

    fn new(_: &mut LogReaderNeeds<'_>) -> Self {
        Self
    }

    fn due(&self, _: &LogReaderNeeds<'_>) -> Due {
        Due::Idle
    }

    #[inline]
    fn has_input(&mut self, needs: &mut LogReaderNeeds<'_>, _: Now) -> bool {
        let node = &mut *needs.node;
        let Some(reading) = node.log.reading.as_ref() else {
            return false;
        };
        let limit = needs.bound.up_to(node.recording.recorded().position());
        let position = reading.image.position();
        let is_behind = position < limit.position().min(reading.end) || position > node.applied;
        let is_unshown = needs.bound.up_to(node.applied).position() > needs.counters.commit();
        (is_behind || is_unshown) && needs.control.reads_log()
    }

    fn poll(&mut self, needs: &mut LogReaderNeeds<'_>) -> Result<usize, ModuleError> {
        let node = &mut *needs.node;
        if !needs.control.reads_log() || node.log.reading.is_none() {
            return Ok(0);
        }
        let before = (node.applied, needs.counters.commit());
        let limit = needs.bound.up_to(node.recording.recorded().position());
        let read = node.read_log(limit.position(), needs.sessions)?;
        needs
            .counters
            .propose_commit(needs.bound.up_to(node.applied));
        match read.event {
            Some(log::Event::Term(event)) => {
                needs.counters.set_term(event.term);
                needs.outbox.submit(Input::TermEvent(event));
            }
            Some(log::Event::Action(action)) => needs.outbox.publish(Event::Action(action)),
            None => {}
        }
        let has_moved = before != (node.applied, needs.counters.commit());
        Ok(read.fragments.max(has_moved.into()))
    }

    /// The `Prepare` task closes the image.
    fn on_election(&mut self, _: i64, _: &mut LogReaderNeeds<'_>) {}
}
