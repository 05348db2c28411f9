//! The records of their types that a leader's services want in the log (09 §19.4 Y 7).

use std::collections::VecDeque;

use taranis_runtime::sbe::Decode as _;

use crate::{
    consensus::{codecs::ClusterAction, types::TypesPart},
    module::sessions::{LogPublisher, NotAppended},
};

/// The most parts that wait. A record that has lost one does not count.
const PARTS_MAX: usize = 4_096;

/// The parts that have yet to be appended.
#[derive(Clone, Debug, Default)]
pub(crate) struct TypeParts {
    waiting: VecDeque<Vec<u8>>,
    /// All that the services have sent in this term.
    sent: Vec<Vec<u8>>,
    /// Whether a part has been appended that no entry of Aeron's follows yet. A service's position advances only
    /// with those, so it would never reach the end of the log.
    is_open: bool,
}

impl TypeParts {
    pub(crate) fn push(&mut self, part: &[u8]) {
        if self.sent.len() < PARTS_MAX {
            self.sent.push(part.to_vec());
        }
        if self.waiting.len() < PARTS_MAX {
            self.waiting.push_back(part.to_vec());
        }
    }

    /// Has the records of this term appended again, and returns whether there are any. Those of an earlier version do
    /// not count.
    pub(crate) fn repeat(&mut self) -> bool {
        let last = self.sent.last().and_then(|it| TypesPart::decode(it).ok());
        let is_whole = last.is_some_and(|it| it.index + 1 == it.count);
        if is_whole {
            self.waiting.extend(self.sent.iter().cloned());
        }
        is_whole
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && !self.is_open
    }

    /// Appends what waits, until the log refuses an entry.
    #[cold]
    pub(super) fn append(
        &mut self,
        log: &mut LogPublisher,
        timestamp: i64,
    ) -> Result<(), NotAppended> {
        while let Some(part) = self.waiting.front() {
            log.offer(&[part])?;
            self.is_open = true;
            self.waiting.pop_front();
        }
        if self.is_open {
            log.append_cluster_action(timestamp, ClusterAction::Resume, 0)?;
            self.is_open = false;
        }
        Ok(())
    }
}
