//! The reads of verified data that the repairs have asked the archive for.

use std::{collections::VecDeque, ops::Range};

use taranis_archive::conductor::inspector::{Damage, RepairLink, Request};

use crate::consensus::{codecs::repair::OutputQuery, output::Cursor};

/// The most reads whose results are awaited. The queues to and from the archive hold no more.
const READS_MAX: usize = 64;

/// What a read is for.
#[derive(Debug)]
pub(crate) enum Purpose {
    /// A member's query for the log, which came after this number of elections.
    Log {
        member_id: i32,
        elections: u32,
    },
    /// The own copy of an unverified tail.
    OwnTail,
    /// The own frames before a damaged end.
    LostEnd,
    /// This member's comparison of its tail.
    Tail {
        member_id: i32,
    },
    Output(OutputPurpose),
}

/// Why the archive reads a range of an output stream.
#[derive(Debug)]
pub(crate) enum OutputPurpose {
    /// It looks for the cursor with which `wanted` is asked for. `range` is the part that is being read.
    Search {
        wanted: Damage,
        damage_end: i64,
        range: Range<i64>,
    },
    /// It reads the header that must have a query's cursor.
    Compare(OutputQuery, Cursor),
    Supply(OutputQuery),
}

/// The reads that the archive has not answered. A lost one does no harm, because queries are repeated.
#[derive(Debug, Default)]
pub(super) struct Reads {
    pending: VecDeque<(i64, Purpose)>,
    last_token: i64,
}

impl Reads {
    /// Sends a read of a recording, or of the output stream with this format, and returns its token.
    pub(super) fn send(
        &mut self,
        link: &RepairLink,
        recording_id: Option<i64>,
        format: i32,
        range: Range<i64>,
        purpose: Purpose,
    ) -> Option<i64> {
        self.last_token += 1;
        let token = self.last_token;
        let request = Request::Read {
            token,
            recording_id,
            range,
            format,
        };
        link.send(request).then(|| {
            if self.pending.len() > READS_MAX {
                self.pending.pop_front();
            }
            self.pending.push_back((token, purpose));
            token
        })
    }

    pub(super) fn take(&mut self, token: i64) -> Option<Purpose> {
        let index = self.pending.iter().position(|it| it.0 == token)?;
        self.pending.remove(index).map(|it| it.1)
    }
}
