//! Has the archive save the end of the log, and only then lets the election cut it off. Every cut that
//! may hit committed entries goes this way.

use taranis_archive::conductor::inspector::Request;

use super::RepairNeeds;
use crate::{consensus::protocol::ExecutorInput, module::monitoring::alarm::STALL_NS};

/// A cut that waits for its copy. The member abstains meanwhile.
#[derive(Debug)]
pub(super) struct Cut {
    position: i64,
    input: ExecutorInput,
    /// When the archive is asked again. It may have failed, as on a full disk.
    request_ns: i64,
}

impl Cut {
    /// A cut that takes place at once, and makes the member impaired.
    pub(super) const fn at(position: i64) -> Self {
        Self {
            position,
            input: ExecutorInput::Misframed { position },
            request_ns: i64::MIN,
        }
    }

    /// The cut of a tail that may be torn, which takes place once a leader can supply it.
    pub(super) const fn of_torn_tail(position: i64) -> Self {
        Self {
            position,
            input: ExecutorInput::TailUnconfirmed,
            request_ns: i64::MIN,
        }
    }

    pub(super) fn request(&mut self, needs: &RepairNeeds<'_>) {
        let (now_ns, range) = (
            needs.now.mono_ns,
            self.position..needs.election.append().position(),
        );
        if let (Some(link), Some(id)) = (needs.repair_start.link(), needs.recording.id())
            && now_ns >= self.request_ns
            && link.send(Request::Save(id, range))
        {
            self.request_ns = now_ns + STALL_NS;
        }
    }

    /// Gives the cut to the election, if it is the one whose range has been saved.
    pub(super) fn on_saved(cut: &mut Option<Self>, position: i64, needs: &mut RepairNeeds<'_>) {
        if let Some(cut) = cut.take_if(|it| it.position == position) {
            needs.outbox.submit(cut.input);
        }
    }
}
